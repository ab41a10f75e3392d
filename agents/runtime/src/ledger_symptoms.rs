//! Filters the symptoms in a proposal. During a rolling upgrade, all coordinator nodes apply the
//! same log, and an older node stops if it cannot parse a symptom.

use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

/// The last symptom that the first release knows; newer ones follow it.
const LAST_SYMPTOM_OF_FIRST_RELEASE: Symptom = Symptom::MetricUnusual;

/// Leaves out the symptoms that a coordinator node of an earlier release cannot read. No such node
/// gets a proposal for a cause that is not built in, so that keeps all its symptoms.
pub(super) fn retain_symptoms_known_to_old_nodes(
    cause: Cause,
    mut symptoms: Vec<Symptom>,
) -> Vec<Symptom> {
    symptoms.retain(|symptom| !cause.is_built_in() || *symptom <= LAST_SYMPTOM_OF_FIRST_RELEASE);
    symptoms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_symptoms_stay_out_of_the_coordinators_log() {
        let all = vec![
            Symptom::LatencyHigh,
            Symptom::MetricUnusual,
            Symptom::AlertFiring,
            Symptom::NodeUnavailable,
            Symptom::AlertsSilent,
            Symptom::named("cold"),
        ];
        assert_eq!(
            retain_symptoms_known_to_old_nodes(Cause::named("stale_cache"), all.clone()),
            all
        );
        assert_eq!(
            retain_symptoms_known_to_old_nodes(Cause::MemoryLeak, all),
            [Symptom::LatencyHigh, Symptom::MetricUnusual]
        );
    }
}
