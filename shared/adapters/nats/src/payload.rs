//! Encodes batches for the bus, and decodes every form that a release of Picket has written.

mod binary;
#[cfg(test)]
mod tests;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use picket_core::config::TelemetryPayload;
use picket_core::ports::StoredBatch;
use picket_core::signal::{Signal, SignalBatch};
use std::io::{Read, Write};
use std::sync::Arc;

/// A payload without this header is plain JSON.
pub(super) const ENCODING_HEADER: &str = "Content-Encoding";
/// JSON, compressed with gzip.
const GZIP: &str = "gzip";
/// The [`binary`] form, compressed with Snappy.
const BINARY: &str = "picket-1";
/// The maximum decompressed size. The gateway's batches have at most 512 KiB.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;

/// Returns the binary form of a batch, without compression.
///
/// # Errors
/// Returns an error if a signal cannot be serialized.
pub fn write_binary(batch: &SignalBatch) -> Result<Vec<u8>, String> {
    binary::write(batch)
}

/// Reads what [`write_binary`] has returned.
///
/// # Errors
/// Returns an error if the bytes are invalid, or the batch is too large for the bus.
pub fn read_binary(bytes: &[u8]) -> Result<SignalBatch, String> {
    binary::read(bytes, DECOMPRESSED_BYTES_MAX)
}

/// Returns the value of [`ENCODING_HEADER`] and the payload.
pub(super) fn encode(
    batch: &SignalBatch,
    form: TelemetryPayload,
) -> Result<(&'static str, Vec<u8>), String> {
    if form.is_binary() {
        let packed = snap::raw::Encoder::new().compress_vec(&binary::write(batch)?);
        return Ok((BINARY, packed.map_err(|error| error.to_string())?));
    }
    // The encoder clears its output buffer on every write, so it gets the JSON in one piece.
    let json = serde_json::to_vec(batch).map_err(|error| error.to_string())?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    let packed = gzip.write_all(&json).and_then(|()| gzip.finish());
    Ok((GZIP, packed.map_err(|error| error.to_string())?))
}

/// Decodes a payload. Publishers can send anything, so an error indicates bad input and not a
/// failure of the bus.
pub(super) fn decode(payload: &[u8], encoding: Option<&str>) -> Result<SignalBatch, String> {
    let from_json = |json: &[u8]| serde_json::from_slice(json).map_err(|error| error.to_string());
    match encoding {
        Some(BINARY) => read_binary(&decompress_snappy(payload)?),
        Some(GZIP) => from_json(&decompress_gzip(payload)?),
        Some(other) => from_json(payload).map_err(|_| {
            format!("the encoding `{other:.40}` is unknown: upgrade the program that reads it")
        }),
        None => from_json(payload),
    }
}

/// A message of the telemetry stream.
pub(super) struct StoredMessage(pub async_nats::Message);

impl StoredMessage {
    fn encoding(&self) -> Option<&str> {
        Some(self.0.headers.as_ref()?.get(ENCODING_HEADER)?.as_str())
    }
}

impl StoredBatch for StoredMessage {
    fn batch(&self) -> Result<Arc<SignalBatch>, String> {
        decode(&self.0.payload, self.encoding()).map(Arc::new)
    }

    fn lend_signals(&self, each: &mut dyn FnMut(&Signal)) -> Result<(), String> {
        if self.encoding() == Some(BINARY) {
            let bytes = decompress_snappy(&self.0.payload)?;
            return binary::lend(&bytes, DECOMPRESSED_BYTES_MAX, each);
        }
        self.batch()?.signals.iter().for_each(each);
        Ok(())
    }
}

fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > DECOMPRESSED_BYTES_MAX {
        return Err(format!(
            "the payload decompresses to more than {DECOMPRESSED_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

fn decompress_snappy(payload: &[u8]) -> Result<Vec<u8>, String> {
    check_size(snap::raw::decompress_len(payload).map_err(|error| error.to_string())?)?;
    let bytes = snap::raw::Decoder::new().decompress_vec(payload);
    bytes.map_err(|error| error.to_string())
}

fn decompress_gzip(payload: &[u8]) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    GzDecoder::new(payload)
        .take(DECOMPRESSED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut text)
        .map_err(|error| error.to_string())?;
    check_size(text.len())?;
    Ok(text)
}
