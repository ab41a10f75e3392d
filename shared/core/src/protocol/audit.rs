//! Records of the append-only audit log, and the verification of their hash chain.

use crate::action::Digest;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// An event that is recorded before or after an action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Event time on the writer's clock.
    pub at: Timestamp,
    /// The user or component that caused the event.
    pub actor: String,
    /// The kind of event: `claim_intent`, `applied`, `undo`, `verdict`, `stop`, `approval`…
    pub kind: String,
    /// The id of the ledger entry or incident that the event concerns.
    pub subject: String,
    /// Further data, which depends on the kind.
    pub detail: serde_json::Value,
}

/// An audit entry with its position and hashes in the hash chain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// Position, starting at 1, without gaps.
    pub seq: u64,
    /// Hash of the previous record; 64 zeros for the first.
    pub prev: Digest,
    pub entry: AuditEntry,
    /// SHA-256 of `seq`, `prev` and `entry`.
    pub hash: Digest,
}

/// Returns the value of `prev` in the first record: 64 zeros.
#[must_use]
pub fn genesis_hash() -> Digest {
    Digest("0".repeat(64))
}

fn hash_record(seq: u64, prev: &Digest, entry: &AuditEntry) -> Digest {
    Digest::of(&serde_json::to_vec(&(seq, prev, entry)).expect("serialization cannot fail"))
}

impl AuditRecord {
    /// Creates the record that follows the one with hash `prev`.
    #[must_use]
    pub fn link(seq: u64, prev: Digest, entry: AuditEntry) -> Self {
        let hash = hash_record(seq, &prev, &entry);
        Self {
            seq,
            prev,
            entry,
            hash,
        }
    }
}

/// Why a chain is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenChain {
    #[error("record {seq} was changed: its content does not match its hash")]
    Changed {
        /// Position of the record.
        seq: u64,
    },
    #[error("record {expected} is missing or out of order: found {found} in its place")]
    Gap {
        /// The expected sequence number.
        expected: u64,
        found: u64,
    },
    #[error("record {seq} does not follow from the record before it")]
    Unlinked {
        /// Position of the record.
        seq: u64,
    },
}

/// Verifies records in order, starting with the first. Returns their number and the last hash.
///
/// # Errors
/// Returns [`BrokenChain`] for the first record that is wrong.
pub fn verify<'a>(
    records: impl IntoIterator<Item = &'a AuditRecord>,
) -> Result<(u64, Digest), BrokenChain> {
    let mut count = 0;
    let mut prev = genesis_hash();
    for record in records {
        if record.seq != count + 1 {
            return Err(BrokenChain::Gap {
                expected: count + 1,
                found: record.seq,
            });
        }
        if record.prev != prev {
            return Err(BrokenChain::Unlinked { seq: record.seq });
        }
        if hash_record(record.seq, &record.prev, &record.entry) != record.hash {
            return Err(BrokenChain::Changed { seq: record.seq });
        }
        count += 1;
        prev = record.hash.clone();
    }
    Ok((count, prev))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain_of_length(n: u64) -> Vec<AuditRecord> {
        let mut prev = genesis_hash();
        (1..=n)
            .map(|seq| {
                let entry = AuditEntry {
                    at: Timestamp(seq as i64),
                    actor: "a".into(),
                    kind: "k".into(),
                    subject: "s".into(),
                    detail: serde_json::json!({ "n": seq }),
                };
                let record = AuditRecord::link(seq, prev.clone(), entry);
                prev = record.hash.clone();
                record
            })
            .collect()
    }

    #[test]
    fn verify_detects_each_kind_of_tampering() {
        let good = chain_of_length(4);
        assert_eq!(verify(&good).unwrap().0, 4);
        let mut changed = good.clone();
        changed[1].entry.actor = "b".into();
        assert_eq!(verify(&changed), Err(BrokenChain::Changed { seq: 2 }));
        let mut dropped = good.clone();
        dropped.remove(1);
        assert_eq!(
            verify(&dropped),
            Err(BrokenChain::Gap {
                expected: 2,
                found: 3
            })
        );
        let mut relinked = good.clone();
        relinked[2] = AuditRecord::link(3, genesis_hash(), good[2].entry.clone());
        assert_eq!(verify(&relinked), Err(BrokenChain::Unlinked { seq: 3 }));
    }
}
