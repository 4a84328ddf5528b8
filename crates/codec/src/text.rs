//! UTF-8 strings on the wire, shared without copying.
//!
//! Owns: the rules of MQTT's UTF-8 encoded strings.
//! Does not: normalise. A byte order mark and composed characters stay as they are [MQTT-1.5.4-3].
//! Invariants: well-formed UTF-8 (so no surrogates [MQTT-1.5.4-1]), no U+0000 [MQTT-1.5.4-2].
//! Limits: `TEXT_BYTES_MAX`. Control characters and non-characters are accepted: the specification leaves it open,
//! and clients use them. Whoever writes a text to a log escapes it.
//! Spec: MQTT 5, 1.5.4; MQTT 3.1.1, 1.5.3.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, Range};

use bytes::Bytes;
use bytestring::ByteString;
use thiserror::Error;

use crate::limits::TEXT_BYTES_MAX;

/// A UTF-8 string that shares the bytes it was decoded from. Never holds U+0000 [MQTT-1.5.4-2].
///
/// A text keeps the whole buffer alive that it was decoded from: copy what is kept for long.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Text(ByteString);

/// Why bytes are not a [`Text`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum TextError {
    /// Not well-formed UTF-8 [MQTT-1.5.4-1].
    #[error("text is not well-formed UTF-8 at byte {at}")]
    Utf8 {
        /// Number of well-formed bytes before.
        at: usize,
    },
    /// Holds the null character [MQTT-1.5.4-2].
    #[error("text contains the null character")]
    Null,
    /// Longer than its two bytes of length can say.
    #[error("text of {bytes} bytes is longer than {TEXT_BYTES_MAX}")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
}

impl Text {
    /// Checks bytes, without copying them.
    ///
    /// # Errors
    /// [`TextError`] for each rule that they break.
    pub fn new(bytes: Bytes) -> Result<Self, TextError> {
        check_length(&bytes)?;
        let text =
            ByteString::try_from(bytes).map_err(|error| TextError::Utf8 { at: error.valid_up_to() })?;
        check_null(text.as_bytes())?;
        Ok(Self(text))
    }

    /// Copies a string.
    ///
    /// # Errors
    /// [`TextError::Null`] and [`TextError::TooLong`].
    pub fn parse(text: &str) -> Result<Self, TextError> {
        check_length(text.as_bytes())?;
        check_null(text.as_bytes())?;
        Ok(Self(ByteString::from(text)))
    }

    /// A text of the program itself, without copying it.
    ///
    /// # Panics
    /// If it holds U+0000 or is too long; in a constant this is found at compile time.
    pub const fn from_static(text: &'static str) -> Self {
        assert!(text.len() <= TEXT_BYTES_MAX, "the text is too long");
        let mut rest = text.as_bytes();
        while let Some((first, after)) = rest.split_first() {
            assert!(*first != 0, "the text holds the null character");
            rest = after;
        }
        Self(ByteString::from_static(text))
    }

    /// A copy with storage of its own, which keeps no buffer alive.
    #[must_use]
    pub fn copied(&self) -> Self {
        Self(ByteString::from(self.as_str()))
    }

    /// The string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bytes, to be shared.
    pub fn as_bytes(&self) -> &Bytes {
        self.0.as_bytes()
    }

    /// The bytes.
    pub fn into_bytes(self) -> Bytes {
        self.0.into_bytes()
    }

    /// Length in bytes, at most `TEXT_BYTES_MAX`.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The part of the text in this range of bytes, shared.
    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        Self(self.0.slice(range))
    }
}

fn check_length(bytes: &[u8]) -> Result<(), TextError> {
    if bytes.len() > TEXT_BYTES_MAX { Err(TextError::TooLong { bytes: bytes.len() }) } else { Ok(()) }
}

fn check_null(bytes: &[u8]) -> Result<(), TextError> {
    if bytes.contains(&0) { Err(TextError::Null) } else { Ok(()) }
}

impl TryFrom<Bytes> for Text {
    type Error = TextError;

    fn try_from(bytes: Bytes) -> Result<Self, TextError> {
        Self::new(bytes)
    }
}

impl TryFrom<&str> for Text {
    type Error = TextError;

    fn try_from(text: &str) -> Result<Self, TextError> {
        Self::parse(text)
    }
}

impl TryFrom<String> for Text {
    type Error = TextError;

    fn try_from(text: String) -> Result<Self, TextError> {
        Self::new(Bytes::from(text))
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Text {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

/// Like `str`, as [`Borrow`] demands.
impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), formatter)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), formatter)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::hash::{DefaultHasher, Hasher as _};

    use super::*;

    #[test]
    fn text_of_wrong_bytes_is_refused() {
        let check =
            |bytes: &'static [u8], error| assert_eq!(Text::new(Bytes::from_static(bytes)), Err(error));
        check(b"a\xc3\x28", TextError::Utf8 { at: 1 }); // [MQTT-1.5.4-1]
        check(b"a\xed\xa0\x80", TextError::Utf8 { at: 1 }); // A surrogate [MQTT-1.5.4-1].
        check(b"a\xc0\x80", TextError::Utf8 { at: 1 }); // U+0000 in two bytes.
        check(b"ab\0", TextError::Null); // [MQTT-1.5.4-2]
        check(&[b'a'; 65_536], TextError::TooLong { bytes: 65_536 });
    }

    #[test]
    fn text_keeps_byte_order_mark_and_control_characters() {
        for text in ["", "\u{feff}a", "e\u{301}", "\u{7f}\u{1}", "\u{fffe}"] {
            assert_eq!(Text::parse(text).unwrap().as_str(), text, "[MQTT-1.5.4-3]");
        }
    }

    #[test]
    fn text_borrowed_as_str_hashes_and_compares_like_str() {
        const NAME: Text = Text::from_static("name");
        let mut as_text = DefaultHasher::new();
        NAME.hash(&mut as_text);
        let mut as_str = DefaultHasher::new();
        "name".hash(&mut as_str);
        assert_eq!(as_text.finish(), as_str.finish());
        assert_eq!(BTreeMap::from([(NAME, 1)]).get("name"), Some(&1));
    }
}
