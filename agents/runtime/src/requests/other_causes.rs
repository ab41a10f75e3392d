//! Finds what else explains a sign of harm in the week after Picket has lowered requests.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::{ObjectChange, PathStep};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::requests::RequestRecord;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The time from a change to the harm that it explains. Telemetry comes in windows, so the harm can
/// seem to come first. A peak that comes much later is what the watch is for.
const EXPLAINS_MS: RangeInclusive<i64> = -60_000..=3_600_000;
/// The revision of Picket's own step is created before the ledger shows the step.
const OWN_REVISION_LEAD_MS: i64 = 60_000;

/// What a workload needs, beyond what its readings show.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    pub dependencies: Vec<ServiceId>,
    pub last_secret_change: Option<(String, Timestamp)>,
}

/// A sign of harm that began at `onset`.
pub(super) struct Inquiry<'a> {
    pub record: &'a RequestRecord,
    pub known: &'a BTreeMap<ServiceId, Readings>,
    pub needs: Needs,
    pub onset: Timestamp,
}

impl Inquiry<'_> {
    fn is_in_time(&self, change_at: Timestamp) -> bool {
        change_at > self.record.changed_at && EXPLAINS_MS.contains(&self.onset.since_ms(change_at))
    }

    /// Returns when the workload's pod template has changed since the step, the oldest first.
    fn releases_of(&self, workload: &ServiceId) -> Vec<Timestamp> {
        let since = self.record.changed_at.plus_ms(-OWN_REVISION_LEAD_MS);
        let known = self.known.get(workload).into_iter();
        let pairs = known.flat_map(|known| known.circumstances.history.revisions.windows(2));
        let mut times: Vec<_> = pairs
            .filter(|pair| pair[0].template != pair[1].template)
            .filter_map(|pair| pair[0].created.filter(|at| *at >= since))
            .collect();
        times.sort_unstable();
        times
    }

    /// Describes a change that can make the workload need more memory: a release, or another
    /// suspect such as a ConfigMap.
    pub fn own_change(&self) -> Option<String> {
        let workload = &self.record.service;
        // The first is Picket's step, which through git arrives late and under another name.
        let mut releases = self.releases_of(workload).into_iter().skip(1);
        if releases.any(|at| self.is_in_time(at)) {
            return Some(format!("a release of {workload}"));
        }
        let failure = self.known.get(workload)?.failure.as_ref()?;
        let mut changes = failure.suspects.iter().map(|suspect| &suspect.change);
        let change = changes.find(|change| {
            change.is_by_others_after(self.record.changed_at)
                && self.is_in_time(change.at)
                && !sets_requests(change)
        })?;
        Some(format!(
            "a change of {} {}",
            change.object.kind, change.object.name
        ))
    }

    /// Describes anything else that can make the workload slow.
    pub fn cause_of_delay(&self, anomalies: &[Anomaly]) -> Option<String> {
        let secret = self.needs.last_secret_change.as_ref();
        if let Some((name, _)) = secret.filter(|(_, at)| self.is_in_time(*at)) {
            return Some(format!("a change of Secret {name}"));
        }
        let is_troubled = |dependency: &&ServiceId| {
            let mut own = anomalies
                .iter()
                .filter(|anomaly| anomaly.service == **dependency);
            let mut releases = self.releases_of(dependency).into_iter();
            own.any(|anomaly| {
                matches!(
                    anomaly.symptom,
                    Symptom::LatencyHigh | Symptom::ErrorRateHigh | Symptom::ReplicasUnavailable
                )
            }) || releases.any(|at| self.is_in_time(at))
        };
        let dependency = self.needs.dependencies.iter().find(is_troubled);
        dependency
            .map(|dependency| format!("its dependency {dependency}"))
            .or_else(|| self.own_change())
    }
}

fn sets_requests(change: &ObjectChange) -> bool {
    let requests = PathStep::Key("requests".to_owned());
    let mut paths = change.fields.iter().map(|field| &field.path.0);
    paths.any(|path| path.contains(&requests))
}
