//! What became of the savings that findings promise. A saving is *found* while its finding is open,
//! *applied* once the cluster has changed, and *realised* once less is paid for.

use crate::finding_record::{FindingRecord, FindingState};
use crate::requests::Requested;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The check that names the nodes which could go. Its findings have no amount, which would count
/// the money of the advice twice.
pub const SPARE_NODES_CHECK: &str = "spare-nodes";

impl FindingRecord {
    /// Returns true for a way to save money, in any currency. Other findings are risks.
    #[must_use]
    pub fn is_saving(&self) -> bool {
        let progress = self.progress.as_deref();
        self.finding.monthly_saving_usd.is_some()
            || self.finding.check == SPARE_NODES_CHECK
            || progress.is_some_and(|progress| progress.found + progress.applied > 0.0)
    }
}

/// Returns the present findings about spare nodes: that of each cluster, and then those of its nodes.
pub fn spare_nodes<'a>(records: impl Iterator<Item = &'a FindingRecord>) -> Vec<&'a FindingRecord> {
    let mut found: Vec<_> = records
        .filter(|record| record.finding.check == SPARE_NODES_CHECK && record.gone_at.is_none())
        .collect();
    found.sort_by_key(|&record| (&record.cluster, &record.finding.subject));
    found
}

/// The course of one finding's saving. Amounts are per month.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavingProgress {
    /// What the subject held before anything was applied.
    pub before: Holding,
    /// The least that the cluster's nodes offered before anything was applied.
    pub nodes_before: Option<Holding>,
    /// The least that the bill charged for the cluster's nodes before anything was applied.
    pub billed_before: Option<f64>,
    pub applied_at: Option<Timestamp>,
    pub currency: String,
    /// The words that follow a figure, such as `at default prices`.
    pub prices: String,
    /// What following the advice would still save.
    pub found: f64,
    pub applied: f64,
    /// A part of `applied`.
    pub realised: f64,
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
    pub resource: Requested,
    pub request: Option<f64>,
    /// The start of the first day.
    pub start: Timestamp,
    /// The CPU use of each day's busiest hour, or its memory peak. `None` if nothing was measured.
    pub days: Vec<Option<f64>>,
}

/// Amounts per month, in one currency. What is applied is no longer found.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SavingAmounts {
    pub currency: String,
    /// The prices that the amounts rest on, each as the words that follow a figure.
    pub prices: BTreeSet<String>,
    pub found: f64,
    pub applied: f64,
    pub realised: f64,
}

impl SavingAmounts {
    fn of(record: &FindingRecord, now: Timestamp) -> Self {
        let mut amounts = match record.progress.as_deref() {
            Some(progress) => Self {
                currency: progress.currency.clone(),
                prices: BTreeSet::from([progress.prices.clone()]),
                found: progress.found,
                applied: progress.applied,
                realised: progress.realised,
            },
            None => Self {
                currency: "USD".to_owned(),
                found: record.finding.monthly_saving_usd.unwrap_or(0.0),
                ..Self::default()
            },
        };
        if record.state(now) != FindingState::Open {
            amounts.found = 0.0;
        }
        amounts
    }

    /// Returns for example `at default prices`, or nothing if the prices are unknown.
    #[must_use]
    pub fn prices_in_words(&self) -> String {
        Vec::from_iter(self.prices.iter().map(String::as_str)).join(" and ")
    }
}

/// The findings that save something or have, the largest first.
#[derive(Debug)]
pub struct SavingsReport<'a> {
    /// One for each currency.
    pub totals: Vec<SavingAmounts>,
    pub rows: Vec<(&'a FindingRecord, SavingAmounts)>,
}

impl<'a> SavingsReport<'a> {
    /// Of the open findings on one subject only the largest counts as found, because they would
    /// free the same resources.
    #[must_use]
    pub fn of(records: impl Iterator<Item = &'a FindingRecord>, now: Timestamp) -> Self {
        let rows = records.map(|record| (record, SavingAmounts::of(record, now)));
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by(|(_, a), (_, b)| b.found.total_cmp(&a.found));
        let size = |amounts: &SavingAmounts| amounts.found + amounts.applied;
        let mut subjects = BTreeSet::new();
        rows.retain_mut(|(record, amounts)| {
            if !subjects.insert((record.cluster.clone(), record.finding.subject.clone())) {
                amounts.found = 0.0;
            }
            size(amounts) > 0.0
        });
        rows.sort_by(|(_, a), (_, b)| size(b).total_cmp(&size(a)));
        let mut totals = BTreeMap::<String, SavingAmounts>::new();
        for (_, amounts) in &rows {
            let total = totals.entry(amounts.currency.clone()).or_default();
            total.currency.clone_from(&amounts.currency);
            total.prices.extend(amounts.prices.iter().cloned());
            total.found += amounts.found;
            total.applied += amounts.applied;
            total.realised += amounts.realised;
        }
        let totals = totals.into_values().collect();
        Self { totals, rows }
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
            "progress": (subject == "done").then(|| json!({"currency": "EUR", "found": 1.0, "applied": 9.0, "realised": 4.0})),
        });
        record[more.0] = more.1;
        serde_json::from_value(record).unwrap()
    }

    #[test]
    fn totals_count_each_open_subject_once_and_keep_currencies_apart() {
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
        let totals = report.totals.iter();
        let totals = totals.map(|one| {
            (
                one.currency.as_str(),
                [one.found, one.applied, one.realised],
            )
        });
        let expected = [("EUR", [0.0, 9.0, 4.0]), ("USD", [27.0, 0.0, 0.0])];
        assert_eq!(Vec::from_iter(totals), expected);
        let subjects = report.rows.iter().map(|(one, _)| &one.finding.subject);
        assert_eq!(Vec::from_iter(subjects), ["twice", "done", "once"]);
    }
}
