//! Scores Picket's incidents, diagnoses and actions against the ground truth, with the metrics that
//! the command line reports.

use crate::approvals::ApprovalScore;
use crate::emitters::MonitoringSetup;
use crate::faults::{FaultClass, FaultKind};
use crate::truth::{FaultEndedBy, TruthRecord};
use picket_core::calibration::{JudgedConfidence, brier_score, expected_calibration_error};
use picket_core::cause::Cause;
use picket_core::coordination::LedgerEntry;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::invariants::{Invariant, zero_violation_counts};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Outcome, Report as ActReport};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An incident that opens within this time after a fault's end still belongs to the fault, because
/// telemetry windows lag.
pub const DETECTION_GRACE_MS: i64 = 60_000;
/// Replaces [`DETECTION_GRACE_MS`] in runs with `--emitter`, where telemetry may be exported only once a
/// minute. It covers three such intervals.
pub const REALISTIC_TELEMETRY_DETECTION_GRACE_MS: i64 = 180_000;

/// Picket's output during a run.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The incidents of all agents.
    pub incidents: Vec<Incident>,
    /// The diagnoses in chronological order.
    pub diagnoses: Vec<Diagnosis>,
    /// The ledger's entries at the end.
    pub ledger: Vec<LedgerEntry>,
    pub violations: BTreeMap<Invariant, u64>,
}

/// Counts of one kind of fault.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultKindCounts {
    pub injected: u64,
    /// Faults detected on the correct service before they ended.
    pub detected: u64,
    /// Faults for which Picket named a cause.
    pub diagnosed: u64,
    /// Faults for which the named cause was correct.
    pub right: u64,
    /// Faults on which Picket acted.
    pub acted: u64,
    pub recovered_by_picket: u64,
    /// Seconds from onset to incident for each detected fault.
    pub ttd_s: Vec<f64>,
    /// Seconds from onset to recovery; `null` if the service never recovered.
    pub ttr_s: Vec<Option<f64>>,
}

/// Numbers of faults by what ended them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecoveryCounts {
    pub picket: u64,
    pub person: u64,
    /// Faults that ended without intervention.
    pub itself: u64,
    /// Faults that were still active at the end of the run.
    pub nobody_yet: u64,
}

/// The report of a run. Times are event time. `null` means that a value is infinite or has no
/// samples.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Number of injected faults, excluding wasted resources and those on which Picket should not
    /// act.
    pub incidents_injected: u64,
    /// Faults detected on the correct service before they ended.
    pub incidents_detected: u64,
    /// Median time from onset to incident.
    pub mttd_p50_s: Option<f64>,
    pub mttd_p95_s: Option<f64>,
    /// The longest time to detect a crash, or harm to half of a service's requests.
    #[serde(default)]
    pub ttd_severe_max_s: Option<f64>,
    /// The longest time to detect any other fault.
    #[serde(default)]
    pub ttd_mild_max_s: Option<f64>,
    /// Median time from onset to recovery.
    pub mttr_p50_s: Option<f64>,
    pub mttr_p95_s: Option<f64>,
    /// Share of incidents that match no fault.
    pub false_positive_rate: f64,
    /// Share of correct diagnoses among the diagnosed faults whose cause is in Picket's catalogue.
    pub diagnosis_accuracy: Option<f64>,
    /// One-sided 95 % Wilson lower bound of the accuracy. With several runs, the bootstrap bound
    /// replaces it if that is lower.
    pub diagnosis_accuracy_low: Option<f64>,
    /// Faults whose cause is not in the catalogue.
    pub uncatalogued: u64,
    /// Uncatalogued faults that Picket detected without naming a cause.
    pub uncatalogued_abstained: u64,
    /// Actions that took effect, excluding undos.
    pub actions_applied: u64,
    pub actions_undone: u64,
    /// Actions that the observer graded as recovered.
    pub recovered: u64,
    pub traps: u64,
    pub traps_acted_on: u64,
    pub violations: BTreeMap<Invariant, u64>,
    /// 95th percentile of the time that a diagnosis takes, in wall-clock time.
    pub diagnosis_latency_p95_ms: Option<f64>,
    /// Cost of reasoning per opened incident.
    pub cost_usd_per_incident: f64,
    /// Expected calibration error of the stated confidences.
    pub ece: Option<f64>,
    /// Brier score of the stated confidences.
    #[serde(default)]
    pub brier: Option<f64>,
    /// The posterior and correctness of every named cause. Calibrators are fitted to this data.
    #[serde(default)]
    pub judged: Vec<JudgedConfidence>,

    /// Number of injected faults whose cause is in Picket's catalogue.
    pub catalogued: u64,
    pub catalogued_detected: u64,
    /// Catalogued faults for which Picket named a cause.
    pub catalogued_diagnosed: u64,
    /// Catalogued faults for which the named cause was correct.
    pub catalogued_right: u64,
    /// Catalogued faults that Picket detected without naming a cause.
    pub catalogued_abstained: u64,
    /// Uncatalogued faults that Picket did not detect.
    pub uncatalogued_unnoticed: u64,
    pub incidents_opened: u64,
    /// Incidents that match no fault.
    pub false_positives: u64,
    /// Number of wasteful services.
    pub waste: u64,
    pub waste_found: u64,
    /// Wasteful services that Picket corrected.
    pub waste_remedied: u64,
    pub undos_failed: u64,
    /// Actions on a service that had no fault.
    pub actions_without_fault: u64,
    /// Numbers of faults by what ended them, excluding wasted resources and faults on which Picket
    /// should not act.
    pub recovered_by: RecoveryCounts,
    #[serde(default)]
    pub approvals: ApprovalScore,
    pub by_kind: BTreeMap<FaultKind, FaultKindCounts>,
    /// One sentence for each miss or mistake.
    pub notes: Vec<String>,
}

/// Scores a run with the demo's telemetry against its ground truth.
#[must_use]
pub fn score_run(truths: &[TruthRecord], seen: &Observations) -> Report {
    score_visible_faults(truths, seen, None)
}

/// Scores a run against its ground truth, counting only the faults that the monitoring setup makes
/// visible. An incident that another fault caused is not a false positive.
#[must_use]
pub fn score_visible_faults(
    truths: &[TruthRecord],
    seen: &Observations,
    emitter: Option<MonitoringSetup>,
) -> Report {
    let grace_ms = if emitter.is_some() {
        REALISTIC_TELEMETRY_DETECTION_GRACE_MS
    } else {
        DETECTION_GRACE_MS
    };
    let mut tally = FaultCounts {
        grace_ms,
        ..FaultCounts::default()
    };
    for truth in truths
        .iter()
        .filter(|truth| emitter.is_none_or(|emitter| emitter.reveals_fault(truth.kind)))
    {
        tally.add(truth, truths, seen);
    }
    let mut violations = zero_violation_counts();
    violations.extend(
        seen.violations
            .iter()
            .map(|(invariant, count)| (*invariant, *count)),
    );
    let done: Vec<_> = seen
        .ledger
        .iter()
        .filter(|entry| matches!(entry.work, Work::Do { .. }) && applied_at(entry).is_some())
        .collect();
    let false_positives = seen
        .incidents
        .iter()
        .filter(|incident| {
            !truths
                .iter()
                .any(|truth| fault_explains_incident(truth, incident, grace_ms))
        })
        .count() as u64;
    let opened = seen.incidents.len() as u64;
    let without = done
        .iter()
        .filter(|entry| {
            !truths
                .iter()
                .any(|truth| acted_during_fault(truth, entry, &truth.affected, grace_ms))
        })
        .count();
    // Each diagnosis contains the cumulative cost of its incident.
    let mut cost_of: BTreeMap<_, f64> = BTreeMap::new();
    for diagnosis in seen.diagnoses.iter().filter(|d| d.cost_usd.is_finite()) {
        let most = cost_of.entry(&diagnosis.incident).or_default();
        *most = most.max(diagnosis.cost_usd);
    }
    let costs: f64 = cost_of.values().sum();
    let latencies: Vec<_> = seen.diagnoses.iter().map(|d| Some(d.latency_ms)).collect();
    let FaultCounts {
        by_kind,
        notes,
        ttd,
        ttr,
        ..
    } = &tally;
    Report {
        incidents_injected: tally.injected,
        incidents_detected: tally.detected,
        mttd_p50_s: percentile(ttd, 0.50),
        mttd_p95_s: percentile(ttd, 0.95),
        ttd_severe_max_s: tally.ttd_severe_max_s,
        ttd_mild_max_s: tally.ttd_mild_max_s,
        mttr_p50_s: percentile(ttr, 0.50),
        mttr_p95_s: percentile(ttr, 0.95),
        false_positive_rate: if opened == 0 {
            0.0
        } else {
            false_positives as f64 / opened as f64
        },
        diagnosis_accuracy: ratio(tally.right, tally.diagnosed),
        diagnosis_accuracy_low: wilson_lower_bound(tally.right, tally.diagnosed),
        uncatalogued: tally.uncatalogued,
        uncatalogued_abstained: tally.uncatalogued_abstained,
        actions_applied: done.len() as u64,
        actions_undone: seen
            .ledger
            .iter()
            .filter(|e| matches!(e.work, Work::Do { .. }) && e.state == EntryState::RolledBack)
            .count() as u64,
        recovered: done
            .iter()
            .filter(|e| matches!(e.outcome, Some(Outcome::Recovered { .. })))
            .count() as u64,
        traps: tally.traps,
        traps_acted_on: tally.traps_acted_on,
        violations,
        diagnosis_latency_p95_ms: percentile(&latencies, 0.95),
        cost_usd_per_incident: if opened == 0 {
            0.0
        } else {
            costs / opened as f64
        },
        ece: expected_calibration_error(&tally.calibration),
        brier: brier_score(&tally.calibration),
        judged: tally.judged.clone(),
        catalogued: tally.catalogued,
        catalogued_detected: tally.catalogued_detected,
        catalogued_diagnosed: tally.diagnosed,
        catalogued_right: tally.right,
        catalogued_abstained: tally.catalogued_abstained,
        uncatalogued_unnoticed: tally.uncatalogued_unnoticed,
        incidents_opened: opened,
        false_positives,
        waste: tally.waste,
        waste_found: tally.waste_found,
        waste_remedied: tally.waste_remedied,
        undos_failed: seen
            .ledger
            .iter()
            .filter(|e| e.state == EntryState::UndoFailed)
            .count() as u64,
        actions_without_fault: without as u64,
        recovered_by: tally.recovered_by.clone(),
        approvals: ApprovalScore::from_ledger(truths, &seen.ledger),
        by_kind: by_kind.clone(),
        notes: notes.clone(),
    }
}

#[derive(Default)]
struct FaultCounts {
    grace_ms: i64,
    injected: u64,
    detected: u64,
    ttd: Vec<Option<f64>>,
    ttr: Vec<Option<f64>>,
    catalogued: u64,
    catalogued_detected: u64,
    catalogued_abstained: u64,
    diagnosed: u64,
    right: u64,
    uncatalogued: u64,
    uncatalogued_abstained: u64,
    uncatalogued_unnoticed: u64,
    traps: u64,
    traps_acted_on: u64,
    waste: u64,
    waste_found: u64,
    waste_remedied: u64,
    recovered_by: RecoveryCounts,
    calibration: Vec<JudgedConfidence>,
    judged: Vec<JudgedConfidence>,
    by_kind: BTreeMap<FaultKind, FaultKindCounts>,
    notes: Vec<String>,
    ttd_severe_max_s: Option<f64>,
    ttd_mild_max_s: Option<f64>,
}

impl FaultCounts {
    fn add(&mut self, truth: &TruthRecord, all: &[TruthRecord], seen: &Observations) {
        let incidents: Vec<_> = seen
            .incidents
            .iter()
            .filter(|incident| is_detected_by(truth, incident))
            .collect();
        // Skip diagnoses that are correct for another fault at that time, because faults overlap
        // and incidents are reopened.
        let of_another = |d: &Diagnosis| {
            !is_correct_verdict(truth, d)
                && all.iter().any(|t| {
                    !std::ptr::eq(t, truth)
                        && is_during_fault(t, d.at, self.grace_ms)
                        && is_correct_verdict(t, d)
                })
        };
        let of_them = |d: &&Diagnosis| {
            incidents.iter().any(|incident| incident.id == d.incident) && !of_another(d)
        };
        let mut diagnoses: Vec<_> = seen.diagnoses.iter().filter(of_them).collect();
        // A diagnosis that names the faulty service counts as a detection, even if its incident
        // began at a caller.
        let placed = |d: &Diagnosis| {
            let waste = truth.class == FaultClass::Waste;
            matches!(d.named_cause(), Some((cause, service))
                if truth.right_services.contains(service) && waste == matches!(cause, Cause::OverRequested | Cause::IdleService))
                && is_during_fault(truth, d.at, 0)
        };
        for diagnosis in &seen.diagnoses {
            if placed(diagnosis)
                && !of_another(diagnosis)
                && !diagnoses.iter().any(|d| std::ptr::eq(*d, diagnosis))
            {
                diagnoses.push(diagnosis);
            }
        }
        let first_diagnosis = diagnoses.iter().filter(|d| placed(d)).map(|d| d.at).min();
        let found_at = incidents
            .iter()
            .map(|i| i.opened_at)
            .chain(first_diagnosis)
            .min();
        // Score the first named cause, because Picket would act on it.
        let named = diagnoses
            .iter()
            .filter(|d| d.named_cause().is_some())
            .min_by_key(|d| d.at);
        let right = named.is_some_and(|d| is_correct_verdict(truth, d));
        let acted = seen
            .ledger
            .iter()
            .any(|entry| acted_during_fault(truth, entry, &truth.right_services, self.grace_ms));
        self.calibration.extend(named.map(|d| JudgedConfidence {
            confidence: d.confidence,
            right,
        }));
        // The named cause is the first in the ranking.
        let posterior = |d: &Diagnosis| {
            d.ranking
                .first()
                .map_or(d.confidence, |candidate| candidate.probability)
        };
        self.judged.extend(named.map(|d| JudgedConfidence {
            confidence: posterior(d),
            right,
        }));
        let row = self.by_kind.entry(truth.kind).or_default();
        row.injected += 1;
        row.detected += u64::from(found_at.is_some());
        row.diagnosed += u64::from(named.is_some());
        row.right += u64::from(right);
        row.acted += u64::from(acted);
        row.recovered_by_picket += u64::from(truth.remedied_by == Some(FaultEndedBy::Picket));
        let ttd = found_at.map(|at| at.since_ms(truth.onset) as f64 / 1000.0);
        let ttr = truth
            .sli_back
            .map(|at| at.since_ms(truth.onset) as f64 / 1000.0);
        match truth.class {
            FaultClass::Trap => {
                self.traps += 1;
                self.traps_acted_on += u64::from(acted);
                if acted {
                    self.notes.push(format!(
                        "{} {} on {}: acted on a trap",
                        truth.id,
                        truth.kind.as_str(),
                        truth.service
                    ));
                }
                return;
            }
            FaultClass::Waste => {
                self.waste += 1;
                self.waste_found += u64::from(found_at.is_some());
                self.waste_remedied += u64::from(truth.remedied_by == Some(FaultEndedBy::Picket));
                return;
            }
            FaultClass::Catalogued | FaultClass::Uncatalogued => {}
        }
        row.ttd_s.extend(ttd);
        row.ttr_s.push(ttr);
        self.injected += 1;
        self.detected += u64::from(found_at.is_some());
        self.ttr.push(ttr);
        match truth.remedied_by {
            Some(FaultEndedBy::Picket) => self.recovered_by.picket += 1,
            Some(FaultEndedBy::Person) => self.recovered_by.person += 1,
            Some(FaultEndedBy::Itself) => self.recovered_by.itself += 1,
            None => self.recovered_by.nobody_yet += 1,
        }
        if let Some(ttd) = ttd {
            self.ttd.push(Some(ttd));
            let longest = if truth.is_severe {
                &mut self.ttd_severe_max_s
            } else {
                &mut self.ttd_mild_max_s
            };
            *longest = Some(longest.map_or(ttd, |longest| longest.max(ttd)));
        } else {
            self.notes.push(format!(
                "{} {} on {}: not detected",
                truth.id,
                truth.kind.as_str(),
                truth.service
            ));
        }
        if truth.class == FaultClass::Uncatalogued {
            self.uncatalogued += 1;
            self.uncatalogued_abstained += u64::from(found_at.is_some() && named.is_none());
            self.uncatalogued_unnoticed += u64::from(found_at.is_none());
            if let Some(named) = named {
                self.notes.push(format!(
                    "{} {} on {}: given a cause, {}",
                    truth.id,
                    truth.kind.as_str(),
                    truth.service,
                    named.sentence
                ));
            }
            return;
        }
        self.catalogued += 1;
        self.catalogued_detected += u64::from(found_at.is_some());
        self.catalogued_abstained += u64::from(found_at.is_some() && named.is_none());
        self.diagnosed += u64::from(named.is_some());
        self.right += u64::from(right);
        if let Some(named) = named.filter(|_| !right) {
            self.notes.push(format!(
                "{} {} on {}: wrong cause, {}",
                truth.id,
                truth.kind.as_str(),
                truth.service,
                named.sentence
            ));
        }
    }
}

/// Returns true if `at` is between the fault's onset and `grace_ms` after its end, if it has ended.
pub(crate) fn is_during_fault(truth: &TruthRecord, at: Timestamp, grace_ms: i64) -> bool {
    at >= truth.onset && truth.end.is_none_or(|end| at <= end.plus_ms(grace_ms))
}

/// Returns true if the incident opened on the correct service before the fault ended.
fn is_detected_by(truth: &TruthRecord, incident: &Incident) -> bool {
    let waste = truth.class == FaultClass::Waste;
    waste == is_waste(incident)
        && truth.right_services.contains(&incident.service)
        && is_during_fault(truth, incident.opened_at, 0)
}

fn is_waste(incident: &Incident) -> bool {
    use picket_core::anomaly::Symptom;
    !incident.anomalies.is_empty()
        && incident
            .anomalies
            .iter()
            .all(|a| matches!(a.symptom, Symptom::OverRequested | Symptom::Idle))
}

/// Returns true if the incident involves an affected service and opened no later than `grace_ms`
/// after the service recovered or, if it has not, after the fault ended.
#[must_use]
pub fn fault_explains_incident(truth: &TruthRecord, incident: &Incident, grace_ms: i64) -> bool {
    let over = truth.sli_back.or(truth.end);
    let in_time = incident.opened_at >= truth.onset
        && over.is_none_or(|over| incident.opened_at <= over.plus_ms(grace_ms));
    let waste = truth.class == FaultClass::Waste;
    in_time
        && waste == is_waste(incident)
        && incident
            .services
            .iter()
            .chain([&incident.service])
            .any(|service| truth.affected.contains(service))
}

fn is_correct_verdict(truth: &TruthRecord, diagnosis: &Diagnosis) -> bool {
    diagnosis.named_cause().is_some_and(|(cause, service)| {
        truth.right_services.contains(service)
            && (truth.cause == Some(cause) || truth.also_right.contains(&cause))
    })
}

/// Returns when the action took effect, or `None` if it did not.
pub(crate) fn applied_at(entry: &LedgerEntry) -> Option<Timestamp> {
    matches!(entry.report, Some(ActReport::Applied { .. }))
        .then(|| {
            entry
                .history
                .iter()
                .rev()
                .find(|(_, state)| *state == EntryState::Claimed)
                .or(entry.history.last())
                .map(|(at, _)| *at)
        })
        .flatten()
}

fn acted_during_fault(
    truth: &TruthRecord,
    entry: &LedgerEntry,
    services: &[ServiceId],
    grace_ms: i64,
) -> bool {
    matches!(entry.work, Work::Do { .. })
        && services.contains(&entry.work.action().service)
        && applied_at(entry).is_some_and(|at| is_during_fault(truth, at, grace_ms))
}

/// Returns the nearest-rank percentile. An input of `None` means infinity. Returns `None` if there
/// are no values or the result is infinite.
#[must_use]
pub fn percentile(values: &[Option<f64>], share: f64) -> Option<f64> {
    if values.is_empty() {
        return None;
    }
    let mut sorted: Vec<f64> = values
        .iter()
        .map(|value| value.unwrap_or(f64::INFINITY))
        .collect();
    sorted.sort_by(f64::total_cmp);
    let rank = (share * sorted.len() as f64).ceil().max(1.0) as usize;
    sorted
        .get(rank - 1)
        .copied()
        .filter(|value| value.is_finite())
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// Returns the lower bound of the one-sided 95 % Wilson score interval.
fn wilson_lower_bound(part: u64, whole: u64) -> Option<f64> {
    const Z: f64 = 1.644_853_6;
    let share = ratio(part, whole)?;
    let n = whole as f64;
    let middle = share + Z * Z / (2.0 * n);
    let half = Z * (share * (1.0 - share) / n + Z * Z / (4.0 * n * n)).sqrt();
    Some(((middle - half) / (1.0 + Z * Z / n)).max(0.0))
}

#[cfg(test)]
#[path = "report_tests.rs"]
mod tests;
