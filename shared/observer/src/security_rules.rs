//! Counts the different rules of run-time sensors that have fired for each service.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A rule counts for longer than its anomaly lasts, so that it covers all steps of a containment.
const RULE_COUNTS_FOR_MS: i64 = 600_000;
const RULES_PER_SERVICE_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct FiredRules(BTreeMap<ServiceId, BTreeMap<String, Timestamp>>);

impl FiredRules {
    pub fn record(&mut self, active: &[Anomaly]) {
        for anomaly in active {
            if let (Symptom::SecurityFinding, Some(rule)) = (anomaly.symptom, &anomaly.object) {
                let rules = self.0.entry(anomaly.service.clone()).or_default();
                if rules.len() < RULES_PER_SERVICE_MAX || rules.contains_key(rule) {
                    rules.insert(rule.clone(), anomaly.last_seen);
                }
            }
        }
    }

    pub fn expire(&mut self, now: Timestamp) {
        self.0.retain(|_, rules| {
            rules.retain(|_, at| now.since_ms(*at) <= RULE_COUNTS_FOR_MS);
            !rules.is_empty()
        });
    }

    pub fn count(&self, service: &ServiceId) -> u32 {
        self.0.get(service).map_or(0, |rules| rules.len() as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_each_rule_once_for_ten_minutes() {
        let cart = ServiceId::new("east", "shop", "cart");
        let anomaly = |symptom, object: &str, at| Anomaly {
            object: Some(object.to_owned()),
            ..crate::samples::anomaly(cart.clone(), symptom, Timestamp(at))
        };
        let event = |rule, at| anomaly(Symptom::SecurityFinding, rule, at);
        let mut fired = FiredRules::default();
        fired.record(&[event("shell", 0), anomaly(Symptom::DiskFilling, "data", 0)]);
        fired.record(&[event("shell", 1)]);
        assert_eq!(fired.count(&cart), 1);
        fired.record(&[event("miner", 2)]);
        let counts = [1, 2, 3].map(|ms| {
            fired.expire(Timestamp(RULE_COUNTS_FOR_MS + ms));
            fired.count(&cart)
        });
        assert_eq!(counts, [2, 1, 0]);
    }
}
