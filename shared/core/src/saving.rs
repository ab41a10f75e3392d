//! What became of the savings that findings promise. A saving is *found* while its finding is open,
//! *applied* once the cluster has changed, and *realised* once less is paid for.

use crate::finding_record::{FindingRecord, FindingState};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The course of one finding's saving. Amounts are per month.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavingProgress {
    /// What the subject held before anything was applied.
    pub before: Holding,
    /// The least that the cluster's nodes offered before anything was applied.
    pub nodes_before: Option<Holding>,
    /// The least that the bill charged for the cluster's nodes before anything was applied.
    pub billed_before_usd: Option<f64>,
    pub applied_at: Option<Timestamp>,
    pub applied_usd: f64,
    /// A part of `applied_usd`.
    pub realised_usd: f64,
    pub usage: Vec<UsageCurve>,
}

/// A number of equal things, such as pods, and the size of each. It holds no money, so that a
/// change of prices does not look like a saving.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Holding {
    pub count: f64,
    pub cores: f64,
    pub bytes: f64,
}

/// A container's daily use of one resource, and its present request, in cores or bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UsageCurve {
    pub container: String,
    pub resource: RequestedResource,
    pub request: Option<f64>,
    /// The start of the first day.
    pub start: Timestamp,
    /// The CPU use of each day's busiest hour, or its memory peak. `None` if nothing was measured.
    pub days: Vec<Option<f64>>,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RequestedResource {
    Cpu,
    Memory,
}

/// Amounts per month. What is applied is no longer found.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize)]
pub struct SavingAmounts {
    pub found_usd: f64,
    pub applied_usd: f64,
    pub realised_usd: f64,
}

/// The findings that save something or have, the largest first.
#[derive(Debug, Default)]
pub struct SavingsReport<'a> {
    pub total: SavingAmounts,
    pub rows: Vec<(&'a FindingRecord, SavingAmounts)>,
}

impl<'a> SavingsReport<'a> {
    /// Of the open findings on one subject only the largest counts as found, because they would
    /// free the same resources.
    #[must_use]
    pub fn of(records: impl Iterator<Item = &'a FindingRecord>, now: Timestamp) -> Self {
        let mut rows: Vec<_> = records.map(|one| (one, amounts_of(one, now))).collect();
        rows.sort_by(|(_, a), (_, b)| b.found_usd.total_cmp(&a.found_usd));
        let (mut total, mut subjects) = (SavingAmounts::default(), BTreeSet::new());
        for (record, amounts) in &mut rows {
            if !subjects.insert((record.cluster.clone(), record.finding.subject.clone())) {
                amounts.found_usd = 0.0;
            }
            total.found_usd += amounts.found_usd;
            total.applied_usd += amounts.applied_usd;
            total.realised_usd += amounts.realised_usd;
        }
        let size = |amounts: &SavingAmounts| amounts.found_usd + amounts.applied_usd;
        rows.retain(|(_, amounts)| size(amounts) > 0.0);
        rows.sort_by(|(_, a), (_, b)| size(b).total_cmp(&size(a)));
        Self { total, rows }
    }
}

fn amounts_of(record: &FindingRecord, now: Timestamp) -> SavingAmounts {
    let is_open = record.state(now) == FindingState::Open;
    let found = record.finding.monthly_saving_usd;
    let progress = record.progress.as_deref();
    SavingAmounts {
        found_usd: found.filter(|usd| is_open && *usd > 0.0).unwrap_or(0.0),
        applied_usd: progress.map_or(0.0, |progress| progress.applied_usd),
        realised_usd: progress.map_or(0.0, |progress| progress.realised_usd),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn record(subject: &str, saving: Option<f64>, more: (&str, Value)) -> FindingRecord {
        let mut record = json!({
            "id": "f-1", "agent": "finops", "check": "waste", "controls": [], "subject": subject,
            "severity": "low", "summary": "", "monthly_saving_usd": saving, "cluster": "east",
            "first_seen": 0, "updated_at": 0,
            "progress": (subject == "done").then(|| json!({"applied_usd": 9.0, "realised_usd": 4.0})),
        });
        record[more.0] = more.1;
        serde_json::from_value(record).unwrap()
    }

    #[test]
    fn found_counts_each_subject_once_and_only_while_it_is_open() {
        let open = || ("gone_at", Value::Null);
        let acceptance = json!({"until": 9, "by": "lee", "why": "needed", "at": 0});
        let records = [
            record("unpriced", None, open()),
            record("twice", Some(5.0), open()),
            record("once", Some(7.0), open()),
            record("twice", Some(20.0), open()),
            record("accepted", Some(50.0), ("accepted", acceptance)),
            record("done", Some(9.0), ("gone_at", json!(1))),
        ];
        let report = SavingsReport::of(records.iter(), Timestamp(2));
        let total = SavingAmounts {
            found_usd: 27.0,
            applied_usd: 9.0,
            realised_usd: 4.0,
        };
        assert_eq!(report.total, total);
        let subjects = report.rows.iter().map(|(one, _)| &one.finding.subject);
        assert_eq!(Vec::from_iter(subjects), ["twice", "done", "once"]);
    }
}
