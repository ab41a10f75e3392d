//! The format of a record: magic, length, `durable`, index, checksum, payload.
//!
//! `durable` is the number of bytes of the file that were synced when the record was written. It
//! distinguishes damage from a torn write: if a valid record follows an invalid one and was written
//! after the invalid one had been synced, the file is damaged. Otherwise a crash interrupted the
//! write.

use crate::planted::{Fault, is_planted};
use sha2::{Digest as _, Sha256};

const MAGIC: [u8; 4] = *b"PKL1";
/// Size of the header.
pub const HEADER_BYTES: usize = 4 + 4 + 8 + 8 + 16;
/// Maximum size of a payload. A larger length field is treated as damage.
pub const PAYLOAD_MAX_BYTES: usize = 64 << 20;

/// A decoded record.
#[derive(Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Bytes of the file that were durable when the record was written.
    pub durable: u64,
    /// Index in the log.
    pub index: u64,
    pub payload: &'a [u8],
}

impl Record<'_> {
    /// Returns the size of the record in the file.
    #[must_use]
    pub fn len_bytes(&self) -> usize {
        HEADER_BYTES + self.payload.len()
    }
}

fn checksum(head: &[u8], payload: &[u8]) -> [u8; 16] {
    let digest = Sha256::new()
        .chain_update(head)
        .chain_update(payload)
        .finalize();
    let mut out = [0; 16];
    out.copy_from_slice(&digest[..16]);
    out
}

pub fn encode(out: &mut Vec<u8>, durable: u64, index: u64, payload: &[u8]) {
    let start = out.len();
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&(u32::try_from(payload.len()).unwrap_or(u32::MAX)).to_le_bytes());
    out.extend_from_slice(&durable.to_le_bytes());
    out.extend_from_slice(&index.to_le_bytes());
    let sum = checksum(&out[start..], payload);
    out.extend_from_slice(&sum);
    out.extend_from_slice(payload);
}

/// Returns true if `bytes` starts with the magic number of a log record.
#[must_use]
pub fn starts_with_magic(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Decodes the record at the start of `bytes`.
///
/// # Errors
/// Returns what is wrong with the record.
pub fn decode(bytes: &[u8]) -> Result<Record<'_>, &'static str> {
    if bytes.len() < HEADER_BYTES {
        return Err("the record's header is cut off");
    }
    let (head, rest) = bytes.split_at(24);
    if head[..4] != MAGIC {
        return Err("no record begins here");
    }
    let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|i| head[at + i]));
    let len = u32::from_le_bytes(std::array::from_fn(|i| head[4 + i])) as usize;
    if len > PAYLOAD_MAX_BYTES {
        return Err("the record's length exceeds the limit");
    }
    let (sum, rest) = rest.split_at(16);
    let payload = rest.get(..len).ok_or("the record's payload is cut off")?;
    if checksum(head, payload) != sum && !is_planted(Fault::TornTailAccepted) {
        return Err("the record's checksum does not match");
    }
    Ok(Record {
        durable: word(8),
        index: word(16),
        payload,
    })
}

/// Returns true if a valid record after `offset` was written when the bytes at `offset` were
/// already durable.
#[must_use]
pub fn later_record_shows_offset_was_synced(file: &[u8], offset: usize) -> bool {
    let mut at = offset + 1;
    while let Some(found) = file
        .get(at..)
        .and_then(|rest| rest.windows(MAGIC.len()).position(|w| w == MAGIC))
    {
        at += found;
        if decode(&file[at..]).is_ok_and(|r| r.durable > offset as u64) {
            return true;
        }
        at += 1;
    }
    false
}
