//! Peer certificates that end at a chosen second, which the program's own command cannot make.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType, date_time_ymd};

/// Replaces a node's certificate and key in a folder that also holds the authority.
///
/// # Errors
/// When the authority cannot be read, or the files cannot be written.
pub fn sign_until(tls: &Path, name: &str, end: SystemTime) -> Result<()> {
    let read = |file: &str| std::fs::read_to_string(tls.join(file)).with_context(|| format!("read {file}"));
    let issuer = Issuer::from_ca_cert_pem(&read("ca.pem")?, KeyPair::from_pem(&read("ca.key")?)?)?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.subject_alt_names = vec![SanType::DnsName(name.try_into()?)];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.not_after = date_time_ymd(1970, 1, 1) + end.duration_since(SystemTime::UNIX_EPOCH)?;
    params.not_before = params.not_after - Duration::from_secs(86_400);
    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, &issuer)?;
    std::fs::write(tls.join(format!("{name}.key")), key.serialize_pem())?;
    std::fs::write(tls.join(format!("{name}.pem")), certificate.pem())?;
    Ok(())
}
