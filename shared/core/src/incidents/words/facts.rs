//! The evidence of a diagnosis as plain facts.

use super::figures::{format_ms, format_percent};
use super::reading::Reading;
use super::{SENTENCE_BYTES_MAX, clip_middle, describe_deviation, keep_news};
use crate::anomaly::{Anomaly, Symptom};
use crate::cause::Cause;
use crate::details::Details;
use crate::evidence::{Evidence, EvidenceSource};
use crate::revert::BAD_CHANGE;

const FACTS_MAX: usize = 5;
/// Evidence of less weight comes after what the cluster's API shows.
const TELLING_WEIGHT_MIN: f64 = 1.5;
/// Telemetry shows a release up to this long after the API does.
const SAME_RELEASE_MS: i64 = 120_000;

/// Words a piece of evidence for people, with the figures at the diagnosis and their units.
#[must_use]
pub fn describe_evidence(evidence: &Evidence, details: &Details) -> String {
    match details.measurements.get(&evidence.id) {
        Some(then) => with_figures(&then.claim, &then.anomaly, then.anomaly.value),
        None => evidence.text.clone(),
    }
}

fn with_figures(claim: &str, anomaly: &Anomaly, value: f64) -> String {
    use Symptom as S;
    let figures = describe_deviation(anomaly, value, anomaly.expected);
    match (
        anomaly.symptom,
        anomaly.object.as_ref().or(anomaly.pod.as_ref()),
    ) {
        _ if anomaly.alert_level().is_some() || anomaly.is_about_connections() => {
            format!("{claim} ({figures})")
        }
        // These values are counts that the impact shows, or flags.
        (
            S::OomKilled | S::Restarts | S::CrashLoop | S::SecurityFinding | S::ReplicasUnavailable,
            _,
        ) => claim.to_owned(),
        (_, Some(whose)) => format!("{claim} ({whose}: {figures})"),
        (_, None) => format!("{claim} ({figures})"),
    }
}

impl Reading<'_> {
    /// Returns the facts that `told` does not state already.
    pub fn facts(&self, mut told: String) -> Vec<String> {
        let mut weighed = self.plain_evidence();
        if let Some(release) = self.release_dated_by_api() {
            weighed.retain(|one| {
                one.source != EvidenceSource::Change
                    || one.at.since_ms(release.change.at).abs() > SAME_RELEASE_MS
            });
        }
        // Two claims can rest on one measurement. The leading alert has facts of its own.
        let mut seen = Vec::new();
        seen.extend(
            self.alert_text()
                .and(self.leading_alert())
                .map(|(alert, _)| alert),
        );
        weighed.retain(|one| {
            self.anomaly_behind(one).is_none_or(|anomaly| {
                let is_new = !seen.contains(&anomaly) && !self.has_figure_in(anomaly, &told);
                seen.push(anomaly);
                is_new
            })
        });
        // Without a cause, the weights are those of a guess.
        let is_telling = |one: &&Evidence| self.cause.is_some() && one.weight >= TELLING_WEIGHT_MIN;
        let (telling, rest) = weighed.split_at(weighed.partition_point(is_telling));
        let worded = |one: &&Evidence| self.tell_evidence(one);
        let mut reasons = Vec::from_iter(telling.iter().filter_map(worded));
        // A remark that stood alone would pass for the reason.
        if reasons.is_empty() && self.api_remarks().next().is_some() {
            let strongest = telling
                .first()
                .and_then(|one| self.details.measurements.get(&one.id));
            reasons.extend(strongest.map(|one| one.claim.clone()));
        }
        let observations = match self.assessed {
            Some(assessment) => assessment.observations.clone(),
            None => Vec::from_iter(self.details.first_failure.clone()),
        };
        let all = (self.new_error().into_iter())
            .chain(self.alert_facts())
            .chain(self.harm_counts())
            .chain(reasons)
            .chain(observations)
            .chain(self.api_remarks())
            .chain(rest.iter().filter_map(worded));
        let all = all.map(|fact| clip_middle(&self.capitalise(&fact), SENTENCE_BYTES_MAX));
        keep_news(&mut told, all, FACTS_MAX)
    }

    /// Returns the evidence of what has happened, the strongest first. It leaves out scores,
    /// citations, the long texts of plans, and what the words for the cause say.
    pub fn plain_evidence(&self) -> Vec<&Evidence> {
        use EvidenceSource as Source;
        let is_said = |one: &Evidence| match self.cause {
            Some(Cause::BadDeployment | Cause::CrashLoop) => one.source == Source::Change,
            Some(Cause::LoadSurge) => self.load().is_some_and(|load| one.text.contains(&load)),
            cause => cause == Some(BAD_CHANGE) && one.weight > 0.0,
        };
        // What speaks for a mere guess is often that something is as usual.
        let is_for_guess = |one: &Evidence| {
            self.cause.is_none() && one.weight > 0.0 && one.source == Source::Facts
        };
        let mut plain = Vec::from_iter(self.evidence.iter().filter(|one| {
            one.weight >= 0.0
                && !self.record.is_from_api()
                && !one.id.starts_with(['k', 'p', 'r'])
                && !matches!(
                    one.source,
                    Source::Absence | Source::Graph | Source::Knowledge
                )
                && !is_said(one)
                && !is_for_guess(one)
        }));
        plain.sort_by(|a, b| b.weight.total_cmp(&a.weight));
        plain
    }

    fn anomaly_behind(&self, evidence: &Evidence) -> Option<&Anomaly> {
        let then = self.details.measurements.get(&evidence.id)?;
        self.incident.anomalies.iter().find(|one| then.is_of(one))
    }

    /// Words evidence with the incident's own figures, because those at the diagnosis would
    /// contradict the title and the chart. Returns `None` if the title or the impact has them.
    pub fn tell_evidence(&self, evidence: &Evidence) -> Option<String> {
        use Symptom as S;
        let Some(then) = self.details.measurements.get(&evidence.id) else {
            return Some(evidence.text.clone());
        };
        let now = self.anomaly_behind(evidence)?;
        let is_shown = match now.symptom {
            _ if now.alert_level().is_some() => false,
            S::ErrorRateHigh | S::LatencyHigh | S::TrafficHigh => {
                self.headline(now.symptom) == Some(now)
            }
            S::OomKilled
            | S::Restarts
            | S::MemoryHigh
            | S::DiskFilling
            | S::CertificateExpiring
            | S::OverRequested
            | S::Idle
            | S::SecurityFinding => now.service == *self.place,
            S::Named(_) if now.harm.is_some() => {
                self.worst_harm(self.place) == Some(now) && self.assessed.is_none()
            }
            // A check has described its own symptom better than the symptom's name does.
            S::Named(_) if now.series.contains(' ') => return Some(now.series.clone()),
            _ => false,
        };
        let (namespace, name) = (&now.service.namespace, &now.service.name);
        let mut others = self
            .incident
            .services
            .iter()
            .filter(|one| **one != now.service);
        let claim = match others.any(|one| one.name == *name) {
            true => format!("in {namespace}, {}", then.claim),
            false => then.claim.clone(),
        };
        (!is_shown).then(|| with_figures(&claim, now, self.value(now)))
    }

    fn has_figure_in(&self, anomaly: &Anomaly, told: &str) -> bool {
        let figure = match anomaly.symptom {
            Symptom::ErrorRateHigh | Symptom::DependencyErrorsHigh => {
                format_percent(self.value(anomaly))
            }
            Symptom::LatencyHigh | Symptom::DependencyLatencyHigh => format_ms(self.value(anomaly)),
            _ => return false,
        };
        told.split(". ")
            .any(|one| one.contains(&figure) && one.contains(&anomaly.service.name))
    }
}
