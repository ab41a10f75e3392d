//! Checks whether a rollout preceded the first harmful symptom.

use super::{DiagnosticSignEvaluator, Observation};
use crate::intervals::window_for_reports_ms;
use picket_core::anomaly::Anomaly;
use picket_core::evidence::EvidenceSource;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind};
use picket_core::ports::DiagnosisContext;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;

/// Timestamps of symptoms may be this much earlier than that of the change that caused them.
const CHANGE_TIMESTAMP_TOLERANCE_MS: i64 = 20_000;
/// A rollout at most this long before the first symptom is a likely cause.
pub const SUSPICIOUS_ROLLOUT_AGE_MAX_MS: i64 = 120_000;
/// A rollout at most this long before the first symptom is still a possible cause.
pub const RECENT_ROLLOUT_AGE_MAX_MS: i64 = 600_000;
/// A revision created within this time after one of Picket's actions is attributed to that action.
/// Telemetry may show it only once its first pod has started.
const OWN_ACTION_TO_REVISION_MAX_MS: i64 = 120_000;
/// Maximum length of a change's summary. It quotes versions from telemetry, which can be long, and
/// the coordinator limits the length of the diagnosis sentence.
const SUMMARY_CHARS_MAX: usize = 120;

/// Returns the newest change of this kind on a service within `least_ms` before `first`, or within
/// three of its reporting intervals if these are longer.
#[must_use]
pub fn latest_change_before<'a>(
    service: &ServiceId,
    kind: ChangeKind,
    first: Timestamp,
    least_ms: i64,
    context: &'a DiagnosisContext,
) -> Option<&'a ChangeEvent> {
    // A metric dates a symptom from the start of its interval, even if spans arrive more often.
    let readings = context.readings.get(service);
    let tolerance_ms = readings
        .and_then(|readings| readings.metrics_interval_ms)
        .map_or(CHANGE_TIMESTAMP_TOLERANCE_MS, |ms| {
            ms.max(CHANGE_TIMESTAMP_TOLERANCE_MS)
        });
    let within_ms = -window_for_reports_ms(tolerance_ms, 1, service, context)
        ..=window_for_reports_ms(least_ms, 3, service, context);
    context
        .changes
        .iter()
        .filter(|c| &c.service == service && c.kind == kind)
        .filter(|c| within_ms.contains(&first.since_ms(c.at)))
        .filter(|c| !(is_caused_by_own_action(c, context) || was_rolled_back(c, first, context)))
        .max_by_key(|c| c.at)
}

/// Returns true if an action of Picket made the new revision: restarts and new
/// limits also create revisions.
fn is_caused_by_own_action(change: &ChangeEvent, context: &DiagnosisContext) -> bool {
    let within_ms = -CHANGE_TIMESTAMP_TOLERANCE_MS
        ..=window_for_reports_ms(OWN_ACTION_TO_REVISION_MAX_MS, 2, &change.service, context);
    context
        .changes
        .iter()
        .filter(|c| {
            matches!(c.kind, ChangeKind::Picket | ChangeKind::PicketRollback)
                && c.service == change.service
        })
        .any(|c| within_ms.contains(&change.at.since_ms(c.at)))
}

/// Returns true if Picket has rolled this release back since, so that it cannot be the cause.
fn was_rolled_back(change: &ChangeEvent, first: Timestamp, context: &DiagnosisContext) -> bool {
    context
        .changes
        .iter()
        .filter(|c| c.kind == ChangeKind::PicketRollback && c.service == change.service)
        .any(|c| c.at > change.at && c.at < first)
}

impl<'a> DiagnosticSignEvaluator<'a> {
    pub(super) fn observe_rollout_before_harm(&self, least_ms: i64) -> Observation {
        let name = &self.service.name;
        let Some((change, first)) = self.rollout_before_first_harm(least_ms) else {
            let minutes = least_ms / 60_000;
            return self.absent_observation(format!(
                "no rollout of {name} in the {minutes} minutes before the trouble"
            ));
        };
        let before = first.since_ms(change.at).max(0) / 1000;
        let describe =
            |what: &str| format!("{name} was changed {before} s before the trouble: {what}");
        let short: String = change.what.chars().take(SUMMARY_CHARS_MAX).collect();
        Observation {
            summary: describe(&short),
            ..self.build_observation(
                true,
                describe(&change.what),
                EvidenceSource::Change,
                Some(change.at),
            )
        }
    }

    /// Returns the rollout and the onset of the harm after it. A caller's earlier hiccup, which the
    /// service did not show, does not clear a rollout that precedes all of the service's own harm.
    /// Nor does a delay that nobody notices.
    pub(super) fn rollout_before_first_harm(
        &self,
        least_ms: i64,
    ) -> Option<(&'a ChangeEvent, Timestamp)> {
        let own = |counts: fn(&Anomaly) -> bool| {
            let own = self.anomalies_of(self.service).filter(|a| counts(a));
            own.map(|a| a.onset).min()
        };
        let onsets = [
            self.first_harmful_symptom_onset(),
            own(|a| has_impact(a.symptom)),
            own(Anomaly::is_noticeable),
            // An incident keeps the onset of an earlier fault, which does not clear a release that fails.
            self.readings
                .and_then(|known| known.failed_release_at(self.context.now)),
        ];
        onsets.into_iter().flatten().find_map(|first| {
            let kind = ChangeKind::Deployment;
            let change = latest_change_before(self.service, kind, first, least_ms, self.context)?;
            Some((change, first))
        })
    }
}
