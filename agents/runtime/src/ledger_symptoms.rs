//! Filters the symptoms in a proposal. During a rolling upgrade, all coordinator nodes apply the
//! same log, and an older node stops if it cannot parse a symptom.

use picket_core::anomaly::Symptom;

/// The last symptom that the first release knows; newer ones follow it.
const LAST_OF_FIRST_RELEASE: Symptom = Symptom::MetricUnusual;

/// Leaves out the symptoms that a coordinator node of an earlier release cannot read.
pub(super) fn backward_compatible(mut symptoms: Vec<Symptom>) -> Vec<Symptom> {
    symptoms.retain(|symptom| *symptom <= LAST_OF_FIRST_RELEASE);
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
        ];
        assert_eq!(
            backward_compatible(all),
            [Symptom::LatencyHigh, Symptom::MetricUnusual]
        );
    }
}
