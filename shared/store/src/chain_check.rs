//! Checks the hash chains of the stored audit records. The records may arrive in any order.

use crate::RedactedAuditRecord;
use crate::audit::shows_redaction;
use picket_core::action::Digest;
use picket_core::audit::{AuditRecord, genesis_hash};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The records of one cluster.
#[derive(Debug, Default)]
pub struct ChainCheck {
    /// The time, position and predecessor of each record, by its hash.
    links: BTreeMap<Digest, (Timestamp, u64, Digest)>,
    /// Records whose content cannot be compared with their hash, because secrets were removed.
    pub redacted: u64,
    changed: Option<u64>,
}

impl ChainCheck {
    pub fn add(&mut self, copy: RedactedAuditRecord) {
        let AuditRecord {
            seq,
            prev,
            entry,
            hash,
        } = copy.record;
        let (at, is_redacted) = (entry.at, shows_redaction(&entry.detail));
        if AuditRecord::link(seq, prev.clone(), entry).hash != hash {
            if is_redacted {
                self.redacted += 1;
            } else {
                self.changed.get_or_insert(seq);
            }
        }
        self.links.insert(hash, (at, seq, prev));
    }

    #[must_use]
    pub fn records(&self) -> u64 {
        self.links.len() as u64
    }

    /// Returns the hash of the newest record.
    #[must_use]
    pub fn head(&self) -> Option<&Digest> {
        let newest = self
            .links
            .iter()
            .max_by_key(|(_, (at, seq, _))| (*at, *seq));
        newest.map(|(hash, _)| hash)
    }

    /// Returns the first fault. The oldest record may lack its predecessor, which has expired, and
    /// an actuator on a new disk begins a new chain.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if let Some(seq) = self.changed {
            return Some(format!(
                "record {seq} was changed: its content does not match its hash"
            ));
        }
        let mut links: Vec<_> = self.links.values().collect();
        links.sort_unstable();
        let genesis = genesis_hash();
        let (_, seq, _) = links.into_iter().skip(1).find(|(_, seq, prev)| {
            let before = self.links.get(prev).map(|(_, seq, _)| *seq);
            before.or((*prev == genesis).then_some(0)) != seq.checked_sub(1)
        })?;
        Some(format!(
            "the record before record {seq} is missing or was replaced"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::audit::AuditEntry;
    use serde_json::json;

    fn chain() -> Vec<RedactedAuditRecord> {
        let mut prev = genesis_hash();
        let link = |seq| {
            let entry = AuditEntry {
                at: Timestamp(7),
                actor: "actuator:east".to_owned(),
                kind: "applied".to_owned(),
                subject: format!("act-{seq}"),
                detail: if seq == 2 {
                    json!({ "/spec/replicas": 3 })
                } else {
                    json!({})
                },
            };
            let record = AuditRecord::link(seq, prev.clone(), entry);
            prev = record.hash.clone();
            RedactedAuditRecord::from_record("east".into(), record)
        };
        (1..=5).map(link).collect()
    }

    fn check(change: impl FnOnce(&mut Vec<RedactedAuditRecord>)) -> ChainCheck {
        let (mut records, mut check) = (chain(), ChainCheck::default());
        change(&mut records);
        records.into_iter().rev().for_each(|copy| check.add(copy));
        check
    }

    #[test]
    fn finds_changed_and_missing_records_but_accepts_expired_and_redacted_ones() {
        let whole = check(|_| {});
        assert_eq!(
            (whole.problem(), whole.redacted, whole.records()),
            (None, 1, 5)
        );
        assert_eq!(whole.head(), Some(&chain()[4].record.hash));
        assert_eq!(check(|records| drop(records.remove(0))).problem(), None);
        let missing = check(|records| drop(records.remove(2))).problem().unwrap();
        assert!(missing.contains("before record 4"), "{missing}");
        let changed = check(|records| records[2].record.entry.actor.clear());
        assert!(changed.problem().unwrap().contains("record 3 was changed"));
    }
}
