//! Reads and decompresses request bodies, up to a size limit.

use super::accept::RequestRefusal;
use super::rejections::RejectionReason;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName};
use flate2::read::MultiGzDecoder;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use ruzstd::decoding::StreamingDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use std::io::{Error, ErrorKind, Read};
use std::time::Duration;

/// Timeout for receiving a body.
const BODY_DEADLINE: Duration = Duration::from_secs(15);
/// Maximum window size of a zstd frame. The Collector uses this size at its highest compression
/// level.
const ZSTD_WINDOW_BYTES_MAX: u64 = 32 << 20;

/// The compression of a body.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum BodyEncoding {
    Plain,
    Gzip,
    Zstd,
}

impl BodyEncoding {
    /// Accepted encodings, as sent to clients.
    pub(super) const ACCEPTED_ENCODINGS: &str = "gzip,zstd,identity";

    /// Reads the compression from the header `name`.
    pub(super) fn from_header(
        headers: &HeaderMap,
        name: &HeaderName,
    ) -> Result<Self, RequestRefusal> {
        let value = headers
            .get(name)
            .map(|value| value.to_str().unwrap_or("?").trim().to_ascii_lowercase())
            .unwrap_or_default();
        match value.as_str() {
            "" | "identity" | "none" => Ok(Self::Plain),
            "gzip" | "x-gzip" => Ok(Self::Gzip),
            "zstd" => Ok(Self::Zstd),
            _ => Err(RequestRefusal::new(
                RejectionReason::UnsupportedEncoding,
                format!("`{value}` is not supported: use gzip, zstd or no compression"),
            )),
        }
    }

    /// Decompresses a body. Refuses bodies that have more than `bytes_max` bytes after
    /// decompression.
    pub(super) fn decompress(
        self,
        packed: Bytes,
        bytes_max: usize,
    ) -> Result<Bytes, RequestRefusal> {
        let unpacked = match self {
            Self::Plain => {
                return if packed.len() > bytes_max {
                    Err(too_large_refusal(bytes_max))
                } else {
                    Ok(packed)
                };
            }
            Self::Gzip => read_up_to(MultiGzDecoder::new(packed.as_ref()), bytes_max),
            Self::Zstd => decompress_zstd(&packed, bytes_max),
        };
        let unpacked = unpacked.map_err(|error| {
            RequestRefusal::new(
                RejectionReason::Malformed,
                format!("{self:?}: {error}").to_lowercase(),
            )
        })?;
        if unpacked.len() > bytes_max {
            Err(too_large_refusal(bytes_max))
        } else {
            Ok(unpacked.into())
        }
    }
}

/// Decompresses all zstd frames in a body. Like [`read_up_to`], returns more than `bytes_max` bytes
/// if the body is too large.
fn decompress_zstd(mut packed: &[u8], bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let mut unpacked = Vec::new();
    while !packed.is_empty() && unpacked.len() <= bytes_max {
        let skipped =
            match StreamingDecoder::new_with_max_window_size(&mut packed, ZSTD_WINDOW_BYTES_MAX) {
                Ok(frame) => {
                    unpacked.append(&mut read_up_to(frame, bytes_max - unpacked.len())?);
                    0
                }
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => length as usize,
                Err(error) => return Err(Error::other(error)),
            };
        packed = packed.get(skipped..).ok_or(ErrorKind::UnexpectedEof)?;
    }
    Ok(unpacked)
}

/// Reads at most `bytes_max` bytes and one more. The additional byte shows the caller that the
/// limit is exceeded.
fn read_up_to(reader: impl Read, bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let mut unpacked = Vec::new();
    reader
        .take(
            u64::try_from(bytes_max)
                .unwrap_or(u64::MAX)
                .saturating_add(1),
        )
        .read_to_end(&mut unpacked)?;
    Ok(unpacked)
}

/// Reads a body without decompressing it.
pub(super) async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes, RequestRefusal> {
    let collected =
        tokio::time::timeout(BODY_DEADLINE, Limited::new(body, bytes_max).collect()).await;
    match collected {
        Err(_) => Err(RequestRefusal::too_slow("the body did not arrive in time")),
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.downcast_ref::<LengthLimitError>().is_some() => {
            Err(too_large_refusal(bytes_max))
        }
        Ok(Err(error)) => Err(RequestRefusal::new(
            RejectionReason::Malformed,
            error.to_string(),
        )),
    }
}

pub(super) fn too_large_refusal(bytes_max: usize) -> RequestRefusal {
    RequestRefusal::new(
        RejectionReason::TooLarge,
        format!(
            "a request may have at most {bytes_max} bytes after decompression: send smaller \
             batches, or raise gateway.body_max_bytes"
        ),
    )
}
