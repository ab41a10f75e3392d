//! Encodes batches as gzipped JSON. Telemetry repeats its names, so it compresses to about a tenth.

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use picket_core::signal::SignalBatch;
use std::io::{Read, Write};

/// A payload without this header is plain JSON.
pub(super) const ENCODING_HEADER: &str = "Content-Encoding";
/// The only supported encoding.
pub(super) const GZIP: &str = "gzip";
/// The maximum decompressed size. The gateway's batches have at most 512 KiB.
const DECOMPRESSED_BYTES_MAX: u64 = 4 << 20;

pub(super) fn encode(batch: &SignalBatch) -> Result<Vec<u8>, String> {
    // The encoder clears its output buffer on every write, so it gets the JSON in one piece.
    let json = serde_json::to_vec(batch).map_err(|error| error.to_string())?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&json)
        .and_then(|()| gzip.finish())
        .map_err(|error| error.to_string())
}

/// Decodes a payload. Publishers can send anything, so an error indicates bad input and not a
/// failure of the bus.
pub(super) fn decode(payload: &[u8], gzip: bool) -> Result<SignalBatch, String> {
    if !gzip {
        return serde_json::from_slice(payload).map_err(|error| error.to_string());
    }
    let mut text = Vec::new();
    GzDecoder::new(payload)
        .take(DECOMPRESSED_BYTES_MAX + 1)
        .read_to_end(&mut text)
        .map_err(|error| error.to_string())?;
    if text.len() as u64 > DECOMPRESSED_BYTES_MAX {
        return Err(format!(
            "the payload decompresses to more than {DECOMPRESSED_BYTES_MAX} bytes"
        ));
    }
    serde_json::from_slice(&text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_invalid_payloads() {
        let batch = picket_adapters::conformance::gauge_batch("east", 7);
        assert_eq!(decode(&encode(&batch).unwrap(), true), Ok(batch.clone()));
        assert_eq!(
            decode(&serde_json::to_vec(&batch).unwrap(), false),
            Ok(batch)
        );
        assert!(decode(b"{", false).is_err());
        assert!(decode(b"{", true).is_err());
        let mut bomb = GzEncoder::new(Vec::new(), Compression::fast());
        bomb.write_all(&vec![b' '; 5 << 20]).unwrap();
        assert!(
            decode(&bomb.finish().unwrap(), true)
                .unwrap_err()
                .contains("decompresses")
        );
    }
}
