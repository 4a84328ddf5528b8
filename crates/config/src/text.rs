//! From the bytes of a configuration file to its text.
//!
//! Owns: saying in which encoding a file was saved that is not UTF-8. Does not: convert it: other tools read the file too.
//! Invariants: a byte order mark of UTF-8 does no harm; the place of a wrong byte is given as line and column.

use std::path::Path;

use crate::error::ConfigError;

/// The text, or what is wrong with the bytes.
pub fn decoded(file: &Path, bytes: Vec<u8>) -> Result<String, ConfigError> {
    let error = |line: usize, column: usize, message: String, hint: String| ConfigError {
        file: file.to_owned(),
        line,
        column,
        message,
        hint,
    };
    if let Some(encoding) = utf_16(&bytes) {
        let hint = format!(
            "save it as UTF-8: in the editor, or with iconv -f {encoding} -t UTF-8 {0} > new.toml",
            file.display()
        );
        return Err(error(
            1,
            1,
            format!("the file is in {encoding}, which Windows programs call \"Unicode\""),
            hint,
        ));
    }
    String::from_utf8(bytes).map_err(|wrong| {
        let at = wrong.utf8_error().valid_up_to();
        let bytes = wrong.as_bytes();
        let before = String::from_utf8_lossy(bytes.get(..at).unwrap_or_default());
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
        let byte = bytes.get(at).copied().unwrap_or(0);
        error(
            line,
            column,
            format!("the file is not UTF-8: the byte 0x{byte:02x} is invalid"),
            "save it as UTF-8; it may be in an older encoding, such as Windows-1252 (iconv -f WINDOWS-1252 -t UTF-8)".to_owned(),
        )
    })
}

/// By its mark, or by the zero bytes that letters have there.
fn utf_16(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0xff, 0xfe, ..] => Some("UTF-16"),
        [0xfe, 0xff, ..] => Some("UTF-16"),
        [first, 0, second, 0, ..] if *first != 0 && *second != 0 => Some("UTF-16LE"),
        [0, first, 0, second, ..] if *first != 0 && *second != 0 => Some("UTF-16BE"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bytes: Vec<u8>, place: (usize, usize), words: &str) {
        let error = decoded(Path::new("q.toml"), bytes).unwrap_err();
        assert_eq!((error.line, error.column), place, "{error}");
        assert!(error.to_string().contains(words), "{error}");
    }

    #[test]
    fn encoding_is_named() {
        let utf_16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
        check(utf_16("\u{feff}[node]\n"), (1, 1), "iconv -f UTF-16 -t UTF-8 q.toml");
        check(utf_16("[node]\n"), (1, 1), "in UTF-16LE");
        check(b"[node]\nzone = \"K\xf6ln\"\n".to_vec(), (2, 10), "0xf6");
        let marked =
            decoded(Path::new("q.toml"), b"\xef\xbb\xbf[node]\r\nname = \"n1\"\r\n".to_vec()).unwrap();
        assert!(crate::parse(Path::new("q.toml"), &marked).is_ok(), "a mark and CRLF do no harm");
    }
}
