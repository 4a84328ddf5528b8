//! Any bytes as a token, as the signed parts of one, as an issuer's document and as a key set: nobody gets in without a
//! signature, a signed token counts only on its issuer's terms, and fetched keys can be read again once they are stored.
//!
//! Input: a header, a zero byte, the claims. All of it is also a token, a document and a key set.
#![cfg_attr(not(test), no_main)]

use std::sync::LazyLock;

use aws_lc_rs::hmac;
use data_encoding::BASE64URL_NOPAD;
use quorate_access::{Algorithm, Applicant, Changes, Fingerprint, Identity, Policy, WallTime};
use quorate_server::access::issuers::{Issuers, document, looks_like_token, public_key};
use serde_json::{Value, json};

const NOW: WallTime = WallTime(1_000);
const SECRET: &[u8] = b"a secret that no input has signed with";

static ISSUERS: LazyLock<Issuers> = LazyLock::new(Issuers::default);

static POLICY: LazyLock<Policy> = LazyLock::new(|| {
    let file = std::env::temp_dir().join(format!("quorate-fuzz-{}-secret", std::process::id()));
    std::fs::write(&file, SECRET).unwrap();
    let secrets = json!([{ "fingerprint": Fingerprint::of_secret(SECRET).to_string() }]);
    // The public key of RFC 8037, A.2.
    let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo" });
    let documents = [
        (
            "shared",
            json!({ "algorithm": "HS256", "roles_claim": "a.b", "secret_file": file, "secrets": secrets }),
        ),
        ("public", json!({ "algorithm": "EdDSA", "iss": "idp", "keys": [key] })),
    ];
    let issuers =
        documents.map(|(name, text)| (name.parse().unwrap(), Some(document::issuer(&text).unwrap())));
    let mut policy = Policy::default();
    policy.apply(Changes { issuers: issuers.into(), ..Changes::default() }).unwrap();
    // The first token reads the file, and nothing reads it again.
    let token = sign(br#"{"alg":"HS256"}"#, br#"{"sub":"bob","exp":1001}"#, SECRET);
    ISSUERS.verify(&policy, token.as_bytes(), NOW).unwrap();
    std::fs::remove_file(&file).unwrap();
    policy
});

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    looks_like_token(input);
    assert!(ISSUERS.verify(&POLICY, input, NOW).is_err());
    let mut parts = input.splitn(2, |byte| *byte == 0);
    check_signed(parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    check_document(input);
    check_key_set(input);
}

fn sign(header: &[u8], claims: &[u8], secret: &[u8]) -> String {
    let text = format!("{}.{}", BASE64URL_NOPAD.encode(header), BASE64URL_NOPAD.encode(claims));
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), text.as_bytes());
    format!("{text}.{}", BASE64URL_NOPAD.encode(mac.as_ref()))
}

fn check_signed(header: &[u8], claims: &[u8]) {
    assert!(ISSUERS.verify(&POLICY, sign(header, claims, b"another secret").as_bytes(), NOW).is_err());
    let Ok(identity) = ISSUERS.verify(&POLICY, sign(header, claims, SECRET).as_bytes(), NOW) else { return };
    let [header, claims] = [header, claims].map(|part| serde_json::from_slice::<Value>(part).unwrap());
    let Identity::Token { subject, issuer, until, .. } = &identity else { panic!("{identity:?}") };
    assert_eq!(header["alg"], "HS256");
    assert_eq!(issuer.as_str(), "shared");
    assert_eq!(claims["sub"], subject.as_str());
    assert!(claims["iss"] != "idp" && claims.get("aud").is_none());
    assert!(NOW < *until && until.0 as f64 <= claims["exp"].as_f64().unwrap());
    let rights =
        POLICY.admit(&Applicant { identity: &identity, client_id: "c", address: None }, NOW).unwrap();
    assert_eq!(rights.until(), *until);
}

/// Only reads the document: nothing opens the file or the URL that it names.
fn check_document(input: &[u8]) {
    let Ok(written) = serde_json::from_slice::<Value>(input) else { return };
    let stored = document::to_store(&written, None);
    if document::issuer(&written).is_ok() {
        assert!(document::issuer(&stored).is_ok());
        assert_eq!(document::to_store(&written, Some(&stored)), stored);
    }
}

fn check_key_set(input: &[u8]) {
    for algorithm in [Algorithm::Rs256, Algorithm::Es256, Algorithm::Es384, Algorithm::EdDsa] {
        let Ok(keys) = public_key::read_set(input, algorithm) else { continue };
        let stored = json!({ "algorithm": algorithm.name(), "jwks_url": "https://idp.example/", "fetched_keys": keys });
        assert_eq!(document::issuer(&stored).unwrap().keys.len(), keys.len());
    }
}
