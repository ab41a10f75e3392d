//! A playbook that keeps repairing a workload hides a bug from its team.

use picket_agent_runtime::{Check, Found};
use picket_core::finding::FindingSeverity;
use picket_core::ids::ServiceId;
use picket_core::playbook::PlaybookRecord;
use picket_core::time::Timestamp;
use picket_inventory::ProblemSubject;
use std::collections::{BTreeMap, BTreeSet};

/// A weekly restart reaches this.
const RUNS_MIN: usize = 3;
const DAYS: i64 = 30;

pub const CHECK: Check = Check {
    name: "recurring-repair",
    controls: &[],
    kinds: &[],
    run: |inputs| {
        let records = inputs.supplied.get::<Vec<PlaybookRecord>>();
        records.map(|all| find(all, inputs.now)).unwrap_or_default()
    },
};

fn find(records: &[PlaybookRecord], now: Timestamp) -> Vec<Found> {
    let mut runs = BTreeMap::<&ServiceId, Vec<&str>>::new();
    for record in records {
        let recent = record
            .runs
            .iter()
            .filter(|run| now.since_ms(run.at) <= DAYS * 86_400_000);
        runs.entry(&record.service)
            .or_default()
            .extend(recent.map(|_| record.playbook.as_str()));
    }
    runs.retain(|_, names| names.len() >= RUNS_MIN);
    let found = runs.into_iter().map(|(service, names)| {
        let subject = ProblemSubject {
            namespace: service.namespace.clone(),
            kind: service.kind().unwrap_or("Deployment").to_owned(),
            name: service.workload_name().to_owned(),
        };
        let count = names.len();
        let names = Vec::from_iter(BTreeSet::from_iter(names)).join(", ");
        let summary =
            format!("It needed a playbook at least {count} times in {DAYS} days ({names})");
        Found::new(subject, FindingSeverity::Medium, summary)
            .with_fix("Find out from its incidents why the fault returns, and fix the cause")
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::playbook::PlaybookRun;

    #[test]
    fn reports_a_weekly_repair_until_it_has_stopped() {
        let day = |number: i64| Timestamp(number * 86_400_000);
        let runs = [0, 7, 14].map(|number| PlaybookRun {
            entry: "act-1".into(),
            at: day(number),
            is_unattended: true,
            result: None,
        });
        let records = [PlaybookRecord {
            runs: runs.into(),
            ..PlaybookRecord::default()
        }];
        assert_eq!([14, 31].map(|now| find(&records, day(now)).len()), [1, 0]);
    }
}
