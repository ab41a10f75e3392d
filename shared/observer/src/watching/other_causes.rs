//! Finds what else explains harm after a saving or a hardening: someone else's change, or a
//! dependency that fails. The harm then reaches a person as an incident of its own.

use crate::Observer;
use crate::grading::WatchedAction;
use crate::suffering::OWN_WRITE_MS;
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::change::{ChangedObject, ObjectChange};
use picket_core::ids::ServiceId;
use picket_core::outcome::Outcome;
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::time::Timestamp;

fn describe(change: &ObjectChange) -> String {
    let ChangedObject { kind, name, .. } = &change.object;
    format!("someone else has changed {kind} {name} since")
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Returns why a regression does not count against a preventive action. Until it has its first
    /// grade, all harm counts against a hardening or a person's request.
    pub(super) fn other_cause_of(
        &self,
        grade: &Outcome,
        target: &ServiceId,
        watch: &WatchedAction,
        is_settled: bool,
    ) -> Option<String> {
        let is_on_trial =
            !is_settled && (watch.kind == RemediationKind::Harden || watch.is_requested);
        if !matches!(grade, Outcome::Regressed { .. }) || !watch.is_preventive() || is_on_trial {
            return None;
        }
        let last = watch.after.last()?;
        let pods = last.pods.map(|(_, pods)| pods);
        // Whoever begins to call a workload without pods, only its return helps.
        if pods.is_some_and(|pods| pods.desired == 0) {
            return None;
        }
        let since = watch.applied_at.plus_ms(OWN_WRITE_MS);
        let own_change = self.change_of(target, since);
        // Another workload's change does not explain that this one lacks memory.
        let is_killed = pods.is_some_and(|pods| pods.current.oom_killed_at > Some(since));
        if own_change.is_some() || is_killed {
            return own_change;
        }
        // A caller's change explains only the harm of that caller.
        let is_target_well = !last.target.suffers(&watch.before.target)
            && pods.is_none_or(|pods| pods.lacking() == 0);
        let callers = last.callers.iter().filter(|(caller, now)| {
            let then = watch.before.callers.get(*caller);
            is_target_well && then.is_some_and(|then| now.suffers(then))
        });
        let callers: Vec<_> = callers.map(|(caller, _)| caller).collect();
        let dependencies = self.dependencies_of(target);
        let mut others = dependencies.iter().chain(callers.iter().copied());
        let mut failing = callers.iter().copied().chain([target]);
        others
            .find_map(|workload| self.change_of(workload, since))
            .or_else(|| failing.find_map(|workload| self.suspect_of(workload, since)))
            .or_else(|| {
                let samples = watch.after.iter();
                let mut down = samples.filter_map(|sample| sample.outages.dependency.as_ref());
                let known = watch.before.outages.dependency.as_ref();
                let dependency = down.find(|dependency| Some(*dependency) != known)?;
                Some(format!("its dependency {dependency} went down"))
            })
            .or_else(|| {
                let anomaly = self.active.iter().find(|anomaly| {
                    matches!(
                        anomaly.symptom,
                        Symptom::ErrorRateHigh | Symptom::LatencyHigh
                    ) && !anomaly.is_harmless()
                        && anomaly.onset >= watch.applied_at
                        && dependencies.contains(&anomaly.service)
                })?;
                Some(format!(
                    "its dependency {} fails or is slow",
                    anomaly.service
                ))
            })
    }

    /// Describes a change of the workload, of its Services, or of a ConfigMap or Secret that it reads.
    fn change_of(&self, workload: &ServiceId, since: Timestamp) -> Option<String> {
        let secret = self.detector.last_secret_change(workload);
        if let Some((name, _)) = secret.filter(|(_, at)| *at > since) {
            return Some(format!("someone else has changed Secret {name} since"));
        }
        let source = self.activity.as_ref()?.source.as_ref()?;
        let config_maps = source.config_maps_of(workload);
        let readings = self.published.readings(workload);
        let wiring = readings.and_then(|known| known.wiring.as_ref());
        let is_its_own = |object: &ChangedObject| match object.kind.as_str() {
            "ConfigMap" => config_maps.contains(&object.name),
            "Service" => wiring.is_some_and(|wiring| wiring.hosts.contains(&object.name)),
            kind => {
                kind == workload.kind().unwrap_or("Deployment")
                    && object.name == workload.workload_name()
            }
        };
        let changes = source.changes_since(&workload.namespace, since);
        let mut by_others = changes
            .iter()
            .filter(|change| change.is_by_others_after(since));
        by_others
            .find(|change| is_its_own(&change.object))
            .map(describe)
    }

    /// Describes a change of any other kind that fits the workload's failure, such as a NetworkPolicy.
    fn suspect_of(&self, workload: &ServiceId, since: Timestamp) -> Option<String> {
        let suspects = self.failures.of(workload)?.suspects.iter();
        let mut changes = suspects.map(|suspect| &suspect.change);
        changes
            .find(|change| change.is_by_others_after(since))
            .map(describe)
    }
}

#[cfg(test)]
mod tests;
