//! Finds services that have gone without requests for longer than their longest earlier pause.

use crate::price::{Prices, monthly_saving};
use picket_agent_runtime::{Found, FoundSymptom, UsageCheck, UsageResult, WorkloadUsage};
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::{Direction, Symptom};
use picket_core::finding::FindingSeverity;
use picket_core::time::DAY_MS;
use picket_detection::Idleness;

pub(super) const CHECK: UsageCheck = UsageCheck {
    name: "idle-workload",
    needs: "request metrics from all its pods",
    run: judge,
};

pub(super) const fn is_quiet(watched: &Idleness) -> bool {
    watched.quiet_ms >= DAY_MS
}

fn judge(usage: &WorkloadUsage<'_>) -> UsageResult {
    let (from, watched) = match (usage.readings.replicas_desired, usage.idleness) {
        (Some(0), _) => return UsageResult::Passed,
        (Some(replicas), Some(watched)) if watched.is_measured => (replicas, watched),
        _ => return UsageResult::Unknown,
    };
    if !is_quiet(&watched) || watched.quiet_ms <= watched.longest_pause_ms {
        return UsageResult::Passed;
    }
    let days = |ms: i64| ms as f64 / DAY_MS as f64;
    let (quiet, needed) = (days(watched.quiet_ms), days(watched.needed_ms));
    // The value is the number of idle days, and `expected` the number that an action requires.
    let symptom = FoundSymptom {
        expected: needed,
        direction: Direction::Down,
        series: "days without a request",
        lasted_ms: watched.quiet_ms,
        ..FoundSymptom::new(Symptom::Idle, quiet)
    };
    let text = match quiet.floor() {
        ..2.0 => "it has had no request for a day".to_owned(),
        whole => format!("it has had no request for {whole} days"),
    };
    let mut found = Found::new(usage.subject(), FindingSeverity::Low, text)
        .with_fix(format!(
            "scale it to zero if it has no request for {} days",
            needed.ceil()
        ))
        .with_symptom(usage.subject(), symptom);
    found.idle_pods = Some(from);
    let stop = Action {
        service: usage.service.clone(),
        remediation: Remediation::Scale { replicas: 0, from },
    };
    if let Some(saving) = monthly_saving(&stop, usage.readings, &Prices::of(usage.supplied)) {
        saving.add_to(&mut found);
    }
    UsageResult::Found(Box::new(found))
}
