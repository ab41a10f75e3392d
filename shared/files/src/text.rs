//! Reads text files in UTF-8 or UTF-16, with or without a byte-order mark, with the line ends of
//! any system.

use std::borrow::Cow;
use std::path::Path;

/// The reason why bytes are not valid text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not valid UTF-8. Old Windows programs often write other encodings.
    #[error("is not valid UTF-8 at byte {byte} (line {line}): save it as UTF-8")]
    Utf8 { byte: usize, line: usize },
    /// The bytes start like UTF-16, but are not valid UTF-16.
    #[error("looks like UTF-16 but is invalid: save it as UTF-8")]
    Utf16,
}

/// Returns the text without its byte-order mark, and with `\n` at the end of each line.
///
/// # Errors
/// Returns an error if the bytes are neither UTF-8 nor UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => Cow::Owned(decode_utf16(rest, u16::from_le_bytes)?),
        [0xfe, 0xff, rest @ ..] => Cow::Owned(decode_utf16(rest, u16::from_be_bytes)?),
        // Without a byte-order mark, a zero byte in the first character indicates UTF-16.
        [first, 0, ..] if *first != 0 => Cow::Owned(decode_utf16(bytes, u16::from_le_bytes)?),
        [0, second, ..] if *second != 0 => Cow::Owned(decode_utf16(bytes, u16::from_be_bytes)?),
        _ => Cow::Borrowed(decode_utf8(
            bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes),
        )?),
    };
    Ok(if text.contains('\r') {
        Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n"))
    } else {
        text
    })
}

/// Reads a file and decodes it with [`decode`]. Use this function instead of
/// `std::fs::read_to_string` for every file that people write.
///
/// # Errors
/// Returns an error if the file cannot be read. The error has the kind `InvalidData` if the file
/// does not contain text.
pub fn read_text(path: impl AsRef<Path>) -> std::io::Result<String> {
    let bytes = std::fs::read(path)?;
    decode(&bytes)
        .map(Cow::into_owned)
        .map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidData, error))
}

fn decode_utf8(bytes: &[u8]) -> Result<&str, DecodeError> {
    std::str::from_utf8(bytes).map_err(|error| {
        let byte = error.valid_up_to();
        DecodeError::Utf8 {
            byte,
            line: 1 + bytes[..byte].iter().filter(|b| **b == b'\n').count(),
        }
    })
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, DecodeError> {
    let pairs = bytes.chunks_exact(2);
    let is_whole = pairs.remainder().is_empty();
    let text: Result<String, _> =
        char::decode_utf16(pairs.map(|pair| unit([pair[0], pair[1]]))).collect();
    text.ok().filter(|_| is_whole).ok_or(DecodeError::Utf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_all_encodings_and_line_ends() {
        let text = "{\"a\": \"é\",\n\"b\": 1}\n";
        let wide =
            |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        let marked = |mark: &[u8], rest: &[u8]| [mark, rest].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            marked(b"\xef\xbb\xbf", text.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
            little,
            big,
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn reports_position_of_invalid_text() {
        assert_eq!(
            decode(b"ab\nc\xff"),
            Err(DecodeError::Utf8 { byte: 4, line: 2 })
        );
        assert_eq!(decode(b"\xff\xfe{\0\0"), Err(DecodeError::Utf16));
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ansi.csv");
        std::fs::write(&file, b"name\nCaf\xe9\n").unwrap();
        assert_eq!(
            read_text(&file).unwrap_err().to_string(),
            "is not valid UTF-8 at byte 8 (line 2): save it as UTF-8"
        );
    }
}
