//! Reads text files in UTF-8 or UTF-16, with or without a byte-order mark, with the line ends of
//! any system.

use std::borrow::Cow;
use std::io::{Error, ErrorKind, Read as _};
use std::path::Path;

/// Maximum size of a file, unless its reader names another limit. The largest usual file, a
/// system's bundle of CA certificates, has a quarter of this size.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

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
    let wide = |text: Result<String, _>| text.map(Cow::Owned).map_err(|_| DecodeError::Utf16);
    let text = match bytes {
        // Without a byte-order mark, a zero byte in the first character indicates UTF-16.
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0xff, 0, ..] => wide(String::from_utf16le(rest))?,
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0xff, ..] => wide(String::from_utf16be(rest))?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => Cow::Borrowed(decode_utf8(rest)?),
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
/// does not contain text, and `FileTooLarge` if it exceeds [`FILE_BYTES_MAX`].
pub fn read_text(path: impl AsRef<Path>) -> std::io::Result<String> {
    read_text_up_to(path, FILE_BYTES_MAX)
}

/// Reads a text file that may have up to `bytes_max` bytes.
///
/// # Errors
/// As for [`read_text`].
pub fn read_text_up_to(path: impl AsRef<Path>, bytes_max: u64) -> std::io::Result<String> {
    decode(&read_bytes(path.as_ref(), bytes_max)?)
        .map(Cow::into_owned)
        .map_err(|error| Error::new(ErrorKind::InvalidData, error))
}

/// Reads certificates or keys. Returns the bytes unchanged if they are not text, because bundles
/// may contain comments in any encoding.
///
/// # Errors
/// Returns an error if the file cannot be read or exceeds [`FILE_BYTES_MAX`].
pub fn read_pem(path: impl AsRef<Path>) -> std::io::Result<Vec<u8>> {
    let bytes = read_bytes(path.as_ref(), FILE_BYTES_MAX)?;
    let text = decode(&bytes).map(|text| text.into_owned().into_bytes());
    Ok(text.unwrap_or(bytes))
}

fn read_bytes(path: &Path, bytes_max: u64) -> std::io::Result<Vec<u8>> {
    let file = std::fs::File::open(path)?;
    if file.metadata()?.len() <= bytes_max {
        // A pipe has no size, so the read needs a bound of its own.
        let mut bytes = Vec::new();
        file.take(bytes_max + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 <= bytes_max {
            return Ok(bytes);
        }
    }
    let limit = match bytes_max >> 20 {
        0 => format!("{} KiB", bytes_max >> 10),
        mebibytes => format!("{mebibytes} MiB"),
    };
    Err(Error::new(
        ErrorKind::FileTooLarge,
        format!("the file is larger than the limit of {limit}"),
    ))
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
    fn refuses_file_over_the_limit_without_reading_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(FILE_BYTES_MAX).unwrap();
        assert!(read_text(file.path()).is_ok());
        file.as_file().set_len(1 << 36).unwrap();
        // The device has no size and no end.
        for path in [file.path(), Path::new("/dev/zero")] {
            for error in [read_text(path).unwrap_err(), read_pem(path).unwrap_err()] {
                assert_eq!(
                    error.to_string(),
                    "the file is larger than the limit of 1 MiB"
                );
            }
        }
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
