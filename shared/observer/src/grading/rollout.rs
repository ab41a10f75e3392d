//! Follows the pods that an action creates, as the cluster's API shows them.
//!
//! Until they have all taken over, requests also reach old pods, which still suffer from the fault.
//! Request metrics then say nothing about the action.

use super::sufferers::RECOVERY_MS_MAX;
use super::{HealthSample, WatchedAction};
use picket_core::action::{Action, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::effects::Replicas;
use picket_core::outcome::Outcome;
use picket_core::pods::WorkloadPods;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;

/// One crash may be a race with a dependency at start-up.
pub(super) const CRASHES_MIN: u32 = 2;
/// A rollout that has taken ready pods away may go without progress for this multiple of the
/// workload's start-up time, and at least for the time that pulling an image can take.
const STARTUP_FACTOR: i64 = 3;
const PATIENCE_MS_MIN: i64 = 180_000;

/// Pods must run at least this long to count as repaired without telemetry.
pub(super) const QUIET_MS_MIN: i64 = 60_000;

/// What an action does to pods. Of several effects, the last one counts.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PodChange {
    None,
    Autoscaled,
    Scaled,
    Replaced,
}

impl PodChange {
    pub fn of(action: &Action) -> Self {
        let of_part = |part: &Action| {
            let effects = part.effects();
            match effects.replicas {
                _ if effects.replaces_pods => Self::Replaced,
                Replicas::Exactly { .. } => Self::Scaled,
                Replicas::Between { .. } | Replicas::EarlierAutoscaler => Self::Autoscaled,
                Replicas::Same => Self::None,
            }
        };
        action
            .parts()
            .iter()
            .map(of_part)
            .max()
            .unwrap_or(Self::None)
    }

    /// Returns true if the write itself sets off the change.
    pub const fn is_direct(self) -> bool {
        matches!(self, Self::Scaled | Self::Replaced)
    }
}

/// How far the pods of an action have come.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) enum Rollout {
    /// The action changes no pods, or the API does not show the workload.
    Unknown,
    InProgress {
        progressed_at: Timestamp,
    },
    Complete {
        at: Timestamp,
        ready: u32,
    },
}

impl WatchedAction {
    fn changes_pods(&self) -> bool {
        self.pod_change != PodChange::None
    }

    pub(super) fn replaces_pods(&self) -> bool {
        self.pod_change == PodChange::Replaced
    }

    /// Returns the readings of the pods that were taken after the action, oldest first.
    fn pod_readings(&self) -> impl DoubleEndedIterator<Item = (Timestamp, WorkloadPods)> {
        let readings = self.after.iter().filter_map(|sample| sample.pods);
        readings.filter(|(at, _)| *at > self.applied_at)
    }

    fn pods_before(&self) -> Option<WorkloadPods> {
        self.before.pods.map(|(_, pods)| pods)
    }

    pub(super) fn rollout(&self) -> Rollout {
        let is_shown = self.after.last().unwrap_or(&self.before).pods.is_some();
        if !self.changes_pods() || !is_shown {
            return Rollout::Unknown;
        }
        // Scaling does not repair pods that were broken before.
        let tolerated = match self.pods_before() {
            Some(before) if !self.replaces_pods() => before.lacking(),
            _ => 0,
        };
        let mut state = Rollout::InProgress {
            progressed_at: self.applied_at,
        };
        let (mut most_ready, mut most_desired) = (0, 0);
        for (at, pods) in self.pod_readings() {
            // An autoscaler adds pods only some time after its bounds have changed.
            let has_grown = self.pod_change == PodChange::Autoscaled && pods.desired > most_desired;
            if has_grown || matches!(state, Rollout::InProgress { .. }) {
                if !pods.is_rolling_out && pods.lacking() <= tolerated {
                    let ready = pods.ready();
                    state = Rollout::Complete { at, ready };
                } else if has_grown || pods.current.ready > most_ready {
                    state = Rollout::InProgress { progressed_at: at };
                }
            }
            most_ready = most_ready.max(pods.current.ready);
            most_desired = most_desired.max(pods.desired);
        }
        state
    }

    /// Returns whether pods crashed or were missing before the action. An undo would bring that
    /// back.
    pub fn were_pods_broken(&self) -> bool {
        let mut symptoms = self.symptoms.iter().chain(&self.before.target.active);
        !self.is_preventive()
            && symptoms.any(|symptom| {
                matches!(
                    symptom,
                    Symptom::OomKilled
                        | Symptom::CrashLoop
                        | Symptom::Restarts
                        | Symptom::ReplicasUnavailable
                )
            })
    }

    /// Returns the grade if the pods that the action created crash. The pods of a scale-up run the
    /// same template as the others, so their crashes belong to the fault.
    pub(super) fn grade_crashes(&self) -> Option<Outcome> {
        let is_disturbed = self.after.last().is_some_and(|s| s.is_amid_shared_fault);
        if is_disturbed || !(self.replaces_pods() || self.is_preventive()) {
            return None;
        }
        let new = self.pod_readings().next_back()?.1.current;
        // Workloads that come back together may crash until those that they need are up.
        let waits = !self.other_workloads.is_empty() && self.were_pods_broken();
        let since = self
            .applied_at
            .plus_ms(if waits { RECOVERY_MS_MAX } else { 0 });
        let is_new = |at: Option<Timestamp>| at.is_some_and(|at| at > since);
        let is_oom = is_new(new.oom_killed_at);
        let what = if is_oom {
            "a container was OOMKilled"
        } else if is_new(new.crashed_at) && new.restarts >= CRASHES_MIN {
            "a container is in a crash loop"
        } else {
            return None;
        };
        let is_limit_still_low = is_oom && self.kind == RemediationKind::SetMemoryLimit;
        Some(if self.were_pods_broken() || is_limit_still_low {
            Outcome::NoEffect {
                why: format!("{what} in the new pods too"),
            }
        } else {
            self.harmful(format!("{what}, which is new since the action"))
        })
    }

    /// Grades the repair of crashes if no telemetry shows the target. The outer option is `None` for
    /// other actions, and the inner one while it is too early.
    pub(super) fn grade_by_pods_alone(
        &self,
        rollout: Rollout,
        now: Timestamp,
        window_ms: i64,
    ) -> Option<Option<Outcome>> {
        let is_blind = self.after.last().unwrap_or(&self.before).is_blind;
        let crashes = [Symptom::OomKilled, Symptom::CrashLoop, Symptom::Restarts];
        let has_crashed = crashes.iter().any(|crash| self.symptoms.contains(crash));
        let (Rollout::Complete { at, .. }, true) = (rollout, is_blind && has_crashed && !self.undo)
        else {
            return None;
        };
        let (read_at, pods) = self.pod_readings().next_back()?;
        let is_broken = |(_, pods): &(Timestamp, WorkloadPods)| pods.lacking() > 0;
        let broken_at = self.pod_readings().rfind(is_broken).map(|(at, _)| at);
        let since = broken_at.max(pods.current.crashed_at).unwrap_or(at).max(at);
        let quiet_s = read_at.since_ms(since).max(0) / 1000;
        let needed_ms = self.before.quiet_needed_ms;
        let needed_s = needed_ms.map(|ms| ms.max(QUIET_MS_MIN) / 1000);
        if needed_s.is_some_and(|needed_s| quiet_s >= needed_s) {
            let why = format!("the pods are ready and have not restarted for {quiet_s} s");
            return Some(Some(Outcome::Recovered { why }));
        }
        let needed = needed_s.map_or(String::new(), |s| format!(", but {s} s are needed"));
        let why = format!(
            "the pods have run for {quiet_s} s{needed}. Without telemetry, Picket cannot tell \
             whether they will crash again; the change stays"
        );
        let is_over = now.since_ms(self.applied_at) >= window_ms;
        Some(is_over.then_some(Outcome::Inconclusive { why }))
    }

    /// Returns the grade of a rollout that has made no progress for too long.
    pub(super) fn grade_stall(&self, stalled_ms: i64, window_ms: i64) -> Option<Outcome> {
        let (before, now) = (self.pods_before(), self.pod_readings().next_back());
        let now = now.map(|(_, pods)| pods);
        let has_lost_pods = (!self.were_pods_broken() || self.has_stopped_target())
            && before.zip(now).is_some_and(|(before, now)| {
                before.lacking() == 0 && now.ready() < before.ready().min(now.desired)
            });
        // While the old pods serve, waiting costs nothing.
        let startup_ms = before.and_then(|pods| pods.startup_ms);
        let patience_ms = match startup_ms.filter(|_| has_lost_pods) {
            Some(ms) => (STARTUP_FACTOR * ms).max(PATIENCE_MS_MIN).min(window_ms),
            None => window_ms,
        };
        if stalled_ms < patience_ms {
            return None;
        }
        let what = format!("no new pod has become ready in {} s", stalled_ms / 1000);
        let was_well = before.is_some_and(|pods| pods.lacking() == 0)
            && !self.symptoms.iter().any(|symptom| has_impact(*symptom));
        Some(if now.is_some() && (has_lost_pods || was_well) {
            self.harmful(format!("{what}, although the old pods were ready"))
        } else {
            Outcome::Inconclusive {
                why: format!(
                    "{what}. An undo would bring the fault back, so the change stays; check the new pods"
                ),
            }
        })
    }

    /// Returns the worst state that the target and its callers showed while only old pods served.
    /// The fault may still have been growing, or not yet reported, when the action began.
    pub(super) fn state_without_action(&self) -> HealthSample {
        let mut worst = self.before.clone();
        let Some(before) = self.pods_before() else {
            return worst;
        };
        if self.is_preventive() || !self.changes_pods() {
            return worst;
        }
        let is_unchanged = |(_, pods): &(Timestamp, WorkloadPods)| {
            pods.ready() == before.ready() && (pods.current.ready == 0 || !self.replaces_pods())
        };
        let until = self.pod_readings().take_while(is_unchanged).last();
        let until = until.map_or(self.applied_at, |(at, _)| at);
        for sample in &self.after {
            worst.target.keep_worse(&sample.target, until);
            for (caller, health) in &mut worst.callers {
                if let Some(later) = sample.callers.get(caller) {
                    health.keep_worse(later, until);
                }
            }
        }
        worst
    }
}
