//! Reads OOM kills and crashes from the cluster's API, which shows them within seconds and needs no
//! exporter.

use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// How long a crash counts once the pods are ready again. It covers the delay of metrics, with
/// which it must be compared.
const CRASH_HOLD_MS: i64 = 60_000;
/// How long it counts while a pod is not ready: the kubelet's longest back-off, and a slow start.
const BACK_OFF_HOLD_MS: i64 = 7 * 60_000;
/// The longest time that a crash counts if no telemetry can show a recovery. A crash after more
/// than half of this is a single event, whatever the count of restarts.
const UNMEASURED_HOLD_MS_MAX: i64 = 2 * 60 * 60_000;
/// The kubelet begins to delay restarts with this one.
const CRASH_LOOP_RESTARTS_MIN: u32 = 2;
/// The score of every anomaly that needs no statistics.
const DIRECT_SCORE: f64 = 10.0;

/// Returns the crashes of a workload's current pods. Those of old pods would be blamed on the
/// release that replaces them. Crashes from before Picket's first scan are left to the observer.
/// So is the first crash of a workload without telemetry: only the second shows that crashes
/// repeat, and how often.
pub(crate) fn crash_anomalies(
    service: &ServiceId,
    known: &Readings,
    is_measured: impl FnOnce() -> bool,
    now: Timestamp,
) -> Vec<Anomaly> {
    let Some(pods) = known.pods.filter(|_| !known.was_crashing_before) else {
        return Vec::new();
    };
    let history = &known.circumstances.history;
    let has_served = history.first_ready_at.is_some() || history.revisions.len() > 1;
    let lost = (has_served && pods.desired > 0 && pods.ready() == 0).then_some(pods.desired);
    let pods = pods.current;
    let is_down = pods.ready < pods.total;
    let is_looping = pods.restarts >= CRASH_LOOP_RESTARTS_MIN;
    let is_blind = pods.crashed_at.is_some() && !is_measured();
    let quiet_ms = pods.quiet_needed_ms().filter(|_| is_blind);
    if is_blind && (!is_looping || quiet_ms > Some(UNMEASURED_HOLD_MS_MAX)) {
        return Vec::new();
    }
    let hold_ms = if is_down {
        BACK_OFF_HOLD_MS
    } else {
        CRASH_HOLD_MS
    };
    let hold_ms = hold_ms.max(quiet_ms.unwrap_or(0));
    let anomaly = |(symptom, at): (Symptom, Option<Timestamp>)| {
        let at = at.filter(|at| now.since_ms(*at) <= hold_ms)?.min(now);
        Some(Anomaly {
            service: service.clone(),
            pod: None,
            symptom,
            detector: DetectorKind::Direct,
            series: "container restarts in the cluster's API".to_owned(),
            score: DIRECT_SCORE,
            direction: Direction::Up,
            value: f64::from(pods.restarts.max(1)),
            expected: 0.0,
            onset: at,
            last_seen: if is_down || is_blind { now } else { at },
            peer: None,
            object: None,
            alert: None,
            fault: None,
            harm: None,
        })
    };
    // The detector follows only the replicas of workloads with telemetry. Without this, the page
    // would be less grave than the observer's, which would then page again.
    let outage = lost.filter(|_| is_blind).and_then(|desired| {
        Some(Anomaly {
            series: "ready pods in the cluster's API".to_owned(),
            direction: Direction::Down,
            value: 0.0,
            expected: f64::from(desired),
            ..anomaly((Symptom::ReplicasUnavailable, pods.crashed_at))?
        })
    });
    [
        (Symptom::OomKilled, pods.oom_killed_at),
        (Symptom::Restarts, pods.crashed_at),
        (Symptom::CrashLoop, pods.crashed_at.filter(|_| is_looping)),
    ]
    .into_iter()
    .filter_map(anomaly)
    .chain(outage)
    .collect()
}

/// The workloads without telemetry that have crashed, and whose pods have not yet run long enough
/// to show a recovery. The pods that replace them know nothing of the crashes.
#[derive(Debug, Default)]
pub(crate) struct UnprovenRecoveries(BTreeMap<ServiceId, QuietPeriod>);

#[derive(Copy, Clone, Debug)]
struct QuietPeriod {
    since: Timestamp,
    needed_ms: i64,
}

impl UnprovenRecoveries {
    pub fn update(
        &mut self,
        readings: &BTreeMap<ServiceId, Readings>,
        is_measured: impl Fn(&ServiceId) -> bool,
        now: Timestamp,
    ) {
        let next = |(service, known): (&ServiceId, &Readings)| {
            let (pods, earlier) = (known.pods?, self.0.get(service).copied());
            let all = pods.current.merge(pods.old);
            let mut quiet = match all.crashed_at {
                Some(at) => QuietPeriod {
                    since: earlier.map_or(at, |earlier| earlier.since.max(at)),
                    needed_ms: all.quiet_needed_ms().unwrap_or(0),
                },
                None => earlier?,
            };
            if pods.is_rolling_out || pods.lacking() > 0 {
                quiet.since = now;
            }
            let needed_ms = quiet.needed_ms.clamp(CRASH_HOLD_MS, UNMEASURED_HOLD_MS_MAX);
            let lasts = now.since_ms(quiet.since) < needed_ms && !is_measured(service);
            lasts.then(|| (service.clone(), quiet))
        };
        self.0 = readings.iter().filter_map(next).collect();
    }

    /// Returns true for a crash that may not be over.
    pub fn covers(&self, anomaly: &Anomaly) -> bool {
        let crashes = [Symptom::OomKilled, Symptom::Restarts, Symptom::CrashLoop];
        crashes.contains(&anomaly.symptom) && self.0.contains_key(&anomaly.service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::pods::{PodGroup, WorkloadPods};

    #[test]
    fn new_pods_prove_a_recovery_only_by_running_twice_as_long() {
        let service = ServiceId::new("east", "shop", "cart");
        let crashed = PodGroup {
            total: 1,
            crashed_at: Some(Timestamp(0)),
            ran_ms: Some(100_000),
            ..PodGroup::default()
        };
        let ready = PodGroup {
            total: 1,
            ready: 1,
            ..PodGroup::default()
        };
        let (mut unproven, none) = (UnprovenRecoveries::default(), PodGroup::default());
        for (now_s, current, old, lasts) in [
            (5, crashed, none, true),
            (900, none, crashed, true),
            (905, ready, none, true),
            (1099, ready, none, true),
            (1100, ready, none, false),
        ] {
            let pods = Some(WorkloadPods {
                current,
                old,
                ..WorkloadPods::default()
            });
            let known = Readings {
                pods,
                ..Readings::default()
            };
            let readings = [(service.clone(), known)].into();
            unproven.update(&readings, |_| false, Timestamp(now_s * 1000));
            assert_eq!(unproven.0.contains_key(&service), lasts, "at {now_s} s");
        }
    }

    #[test]
    fn reports_recent_crashes_of_current_pods() {
        use Symptom::{CrashLoop, OomKilled, Restarts};
        let killed = |ready, restarts| PodGroup {
            total: 2,
            ready,
            restarts,
            crashed_at: Some(Timestamp(0)),
            oom_killed_at: Some(Timestamp(0)),
            ran_ms: Some(100_000),
            hangs_since: None,
        };
        let found = |current, was_crashing_before, is_measured, now_s: i64| {
            let pods = WorkloadPods {
                current,
                old: killed(0, 9),
                ..WorkloadPods::default()
            };
            let known = Readings {
                pods: Some(pods),
                was_crashing_before,
                ..Readings::default()
            };
            let service = ServiceId::new("east", "shop", "cart");
            let found = crash_anomalies(&service, &known, || is_measured, Timestamp(now_s * 1000));
            found.iter().map(|a| a.symptom).collect::<Vec<_>>()
        };
        let blind = |current, now_s| found(current, false, false, now_s).len();
        assert_eq!(blind(killed(2, 1), 5), 0);
        assert_eq!((blind(killed(2, 2), 200), blind(killed(2, 2), 201)), (3, 0));
        let rare = PodGroup {
            ran_ms: Some(86_400_000),
            ..killed(2, 2)
        };
        assert_eq!(blind(rare, 5), 0);
        let symptoms = |current, was_crashing, now_s| found(current, was_crashing, true, now_s);
        assert_eq!(symptoms(killed(2, 1), false, 5), [OomKilled, Restarts]);
        assert_eq!(symptoms(killed(2, 1), false, 90), []);
        assert_eq!(
            symptoms(killed(1, 4), false, 300),
            [OomKilled, Restarts, CrashLoop]
        );
        assert_eq!(symptoms(killed(1, 4), true, 300), []);
        assert_eq!(symptoms(PodGroup::default(), false, 5), []);
    }
}
