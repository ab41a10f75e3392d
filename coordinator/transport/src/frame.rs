//! The frame format, little-endian: length of the rest (4 bytes), call number (8), kind (1), body.

use bytes::{Buf as _, Bytes, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Maximum frame size once the peer has identified itself in its first frame (the greeting).
pub const FRAME_MAX_BYTES: usize = 8 << 20;
/// Maximum size of a connection's first frame (the greeting), in which the peer identifies itself.
pub const GREETING_MAX_BYTES: usize = 4 << 10;
/// Size of everything before the body, including the length field.
pub const HEADER_BYTES: usize = 4 + 8 + 1;
/// Size of a new read buffer, and the space below which a new one is allocated. A frame that is
/// still in use keeps its whole buffer alive.
const READ_BUFFER_BYTES: usize = 64 << 10;
const READ_BUFFER_FREE_MIN_BYTES: usize = 4 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// A call and its answer have the same number.
    pub call: u64,
    /// Defines how to interpret the body.
    pub kind: u8,
    pub body: Bytes,
}

/// Why a frame cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The frame exceeds the size limit.
    #[error("a frame of {len} bytes is longer than {max}")]
    Long {
        len: usize,
        /// The size limit.
        max: usize,
    },
    /// The frame is shorter than its header.
    #[error("a frame of {0} bytes is shorter than its header")]
    Short(usize),
    /// The body could not be written.
    #[error("{0}")]
    Body(String),
}

/// Appends a frame to `out`; `write` appends the body. On failure, `out` is unchanged.
///
/// # Errors
/// Returns an error if the body cannot be written or is too long.
pub fn append_frame<E: std::fmt::Display>(
    out: &mut Vec<u8>,
    call: u64,
    kind: u8,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<(), FrameError> {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&call.to_le_bytes());
    out.push(kind);
    let written = write(out).map_err(|e| FrameError::Body(e.to_string()));
    let len = out.len().saturating_sub(start + 4);
    let fits = if len > FRAME_MAX_BYTES {
        Err(FrameError::Long {
            len,
            max: FRAME_MAX_BYTES,
        })
    } else {
        Ok(())
    };
    if let Err(error) = written.and(fits) {
        out.truncate(start);
        return Err(error);
    }
    out[start..start + 4].copy_from_slice(&(len as u32).to_le_bytes());
    Ok(())
}

/// Buffers received bytes and splits them into frames.
#[derive(Debug)]
pub struct FrameReader {
    bytes: BytesMut,
    max_bytes: usize,
}

impl FrameReader {
    /// Creates a reader for a new connection. It accepts only frames up to `GREETING_MAX_BYTES`.
    #[must_use]
    pub fn new() -> Self {
        Self {
            bytes: BytesMut::new(),
            max_bytes: GREETING_MAX_BYTES,
        }
    }

    /// Accepts frames up to `max_bytes` from the start.
    #[must_use]
    pub fn with_max_frame_bytes(max_bytes: usize) -> Self {
        Self {
            bytes: BytesMut::new(),
            max_bytes,
        }
    }

    /// Accepts frames up to `FRAME_MAX_BYTES` from now on.
    pub const fn allow_large_frames(&mut self) {
        self.max_bytes = FRAME_MAX_BYTES;
    }

    /// Reads available bytes; returns 0 at the end of the stream. Cancel safe.
    pub async fn fill_buffer(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        if self.bytes.capacity() - self.bytes.len() < READ_BUFFER_FREE_MIN_BYTES {
            self.bytes.reserve(READ_BUFFER_BYTES);
        }
        from.read_buf(&mut self.bytes).await
    }

    /// Returns the next frame if it is complete.
    ///
    /// # Errors
    /// Returns an error if the data is not a valid frame. The connection
    /// cannot be used any further.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(head) = self.bytes.first_chunk::<4>() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(*head) as usize;
        if len > self.max_bytes {
            return Err(FrameError::Long {
                len,
                max: self.max_bytes,
            });
        }
        if len < HEADER_BYTES - 4 {
            return Err(FrameError::Short(len));
        }
        if self.bytes.len() < 4 + len {
            return Ok(None);
        }
        let mut frame = self.bytes.split_to(4 + len).freeze();
        frame.advance(4);
        let (call, kind) = (frame.get_u64_le(), frame.get_u8());
        Ok(Some(Frame {
            call,
            kind,
            body: frame,
        }))
    }
}

impl Default for FrameReader {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body_writer(bytes: &[u8]) -> impl FnOnce(&mut Vec<u8>) -> Result<(), String> {
        |out| {
            out.extend_from_slice(bytes);
            Ok(())
        }
    }

    #[tokio::test]
    async fn reassembles_frames_split_at_any_offset() {
        let mut out = Vec::new();
        append_frame(&mut out, 1, 7, body_writer(b"")).unwrap();
        append_frame(&mut out, u64::MAX, 8, body_writer(b"some more")).unwrap();
        for cut in 0..=out.len() {
            let mut incoming = FrameReader::new();
            let mut found = Vec::new();
            for mut part in [&out[..cut], &out[cut..]] {
                while !part.is_empty() {
                    incoming.fill_buffer(&mut part).await.unwrap();
                }
                while let Some(frame) = incoming.next_frame().unwrap() {
                    found.push(frame);
                }
            }
            let expected = [
                Frame {
                    call: 1,
                    kind: 7,
                    body: Bytes::new(),
                },
                Frame {
                    call: u64::MAX,
                    kind: 8,
                    body: Bytes::from_static(b"some more"),
                },
            ];
            assert_eq!(
                found, expected,
                "frames split at byte {cut} should be reassembled"
            );
        }
    }

    #[tokio::test]
    async fn rejects_invalid_lengths_before_buffering() {
        for (len, greeted) in [
            (GREETING_MAX_BYTES + 1, false),
            (FRAME_MAX_BYTES + 1, true),
            (u32::MAX as usize, true),
            (3, true),
        ] {
            let mut incoming = FrameReader::new();
            if greeted {
                incoming.allow_large_frames();
            }
            incoming
                .fill_buffer(&mut &(len as u32).to_le_bytes()[..])
                .await
                .unwrap();
            assert!(incoming.next_frame().is_err(), "{len}");
        }
    }

    #[test]
    fn failed_write_leaves_buffer_unchanged() {
        let mut out = b"before".to_vec();
        let failed = append_frame(&mut out, 1, 1, |out: &mut Vec<u8>| {
            out.push(1);
            Err("no")
        });
        assert!(failed.is_err());
        assert!(
            append_frame(&mut out, 1, 1, |out: &mut Vec<u8>| {
                out.resize(FRAME_MAX_BYTES + 1_000, 0);
                Ok::<_, String>(())
            })
            .is_err()
        );
        assert_eq!(out, b"before");
    }
}
