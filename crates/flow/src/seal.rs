//! Passwords that are stored in definitions, sealed with a key that only the nodes' files hold.
//!
//! A sealed password is Base64 of: 4 bytes that name the key, a nonce of 12, and the password under AES-256-GCM.
//! Invariants: no error quotes a key or a password.
//! Limits: `SEAL_KEY_CHARACTERS_MIN`. See: docs/operations/publisher.md.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use data_encoding::BASE64URL_NOPAD;

use crate::limits::SEAL_KEY_CHARACTERS_MIN;

const NAME_BYTES: usize = 4;

/// The keys of a file, one on each line. The first seals, and all open.
pub struct Keys(Vec<Key>);

struct Key {
    name: Vec<u8>,
    cipher: RandomizedNonceKey,
}

impl Keys {
    /// The password in the form in which it is stored. No two results are equal.
    ///
    /// # Errors
    /// If the system gives no random numbers.
    pub fn seal(&self, password: &str) -> Result<String, String> {
        let key = self.0.first().ok_or("there is no key")?;
        let mut sealed = password.as_bytes().to_vec();
        let nonce = key.cipher.seal_in_place_append_tag(Aad::empty(), &mut sealed);
        let nonce = nonce.map_err(|_| "the password cannot be sealed")?;
        Ok(BASE64URL_NOPAD.encode(&[&key.name[..], nonce.as_ref(), &sealed].concat()))
    }

    /// The password in what [`Keys::seal`] has made.
    ///
    /// # Errors
    /// None of the keys opens it.
    pub fn open(&self, sealed: &str) -> Result<String, String> {
        const DAMAGED: &str = "it is damaged; save the password again";
        let bytes = BASE64URL_NOPAD.decode(sealed.as_bytes()).map_err(|_| DAMAGED)?;
        let (name, rest) = bytes.split_at_checked(NAME_BYTES).ok_or(DAMAGED)?;
        let (nonce, secret) = rest.split_first_chunk::<NONCE_LEN>().ok_or(DAMAGED)?;
        let key = self.0.iter().find(|key| key.name == name).ok_or(
            "it was sealed with a key that this node's `secrets.key_file` lacks; add that key, or save the password again",
        )?;
        let mut secret = secret.to_vec();
        let opened = key.cipher.open_in_place(Nonce::from(nonce), Aad::empty(), &mut secret);
        Ok(String::from_utf8(opened.map_err(|_| DAMAGED)?.to_vec()).map_err(|_| DAMAGED)?)
    }

    pub(crate) fn parse(text: &str) -> Result<Keys, String> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let keys: Option<Vec<Key>> = lines.map(Key::derive).collect();
        keys.filter(|keys| !keys.is_empty()).map(Keys).ok_or_else(|| {
            format!("each line must be a key of at least {SEAL_KEY_CHARACTERS_MIN} characters; `openssl rand -hex 32` makes one")
        })
    }
}

impl Key {
    fn derive(line: &str) -> Option<Key> {
        let secret = (line.len() >= SEAL_KEY_CHARACTERS_MIN)
            .then(|| hmac::Key::new(hmac::HMAC_SHA256, line.as_bytes()))?;
        Some(Key {
            name: hmac::sign(&secret, b"name").as_ref().get(..NAME_BYTES)?.to_vec(),
            cipher: RandomizedNonceKey::new(&AES_256_GCM, hmac::sign(&secret, b"seal").as_ref()).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn password_opens_only_whole_and_with_its_key_on_any_line() {
        let sealed = Keys::parse(OLD).unwrap().seal(" märked\n").unwrap();
        let new = "n".repeat(40);
        let both = Keys::parse(&format!("# rotated\r\n{new}\r\n\r\n {OLD} ")).unwrap();
        assert_eq!(both.open(&sealed).unwrap(), " märked\n");
        assert!(Keys::parse(&new).unwrap().open(&sealed).unwrap_err().contains("lacks"));
        assert!(Keys::parse(OLD).unwrap().open(&both.seal("a").unwrap()).is_err());
        assert!((0..sealed.len()).all(|end| both.open(&sealed[..end]).is_err()));
        assert!(["", "short", &format!("{OLD}\nshort")].iter().all(|text| Keys::parse(text).is_err()));
    }

    /// Node.js has sealed it.
    #[test]
    fn stored_form_stays_readable() {
        assert_eq!(
            Keys::parse(OLD).unwrap().open("HQrmggcHBwcHBwcHBwcHB8Nwapx5qGB0msbK6XONhLZCtgls0VI").unwrap(),
            "marked"
        );
    }
}
