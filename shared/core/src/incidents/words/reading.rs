//! Looks up the facts in an incident's record.

use super::figures::count;
use super::{split_at_first, upper_first};
use crate::anomaly::{Anomaly, Direction, Symptom};
use crate::blocker::Blocker;
use crate::case_decision::CaseDecision;
use crate::cause::Cause;
use crate::change::{PathStep, Suspect, WayBack};
use crate::cluster_problem::{ApiFacts, PodFacts};
use crate::details::Details;
use crate::diagnosis::{Diagnosis, Verdict};
use crate::evidence::Evidence;
use crate::ids::ServiceId;
use crate::incident::{Incident, IncidentStatus};
use crate::incident_record::{IncidentRecord, PodsNow};
use crate::mitigation::{Assessment, MITIGATION};
use crate::pages::Quiet;
use crate::redact::Redacted;

pub(super) struct Reading<'a> {
    pub record: &'a IncidentRecord,
    pub incident: &'a Incident,
    pub verdict: Option<&'a Verdict>,
    pub evidence: &'a [Evidence],
    pub details: &'a Details,
    /// At most one of `assessed` and `cause` explains the incident.
    pub assessed: Option<&'a Assessment>,
    pub cause: Option<Cause>,
    /// Where the fault lies, or else the incident's service.
    pub place: &'a ServiceId,
    pub is_over: bool,
    /// True once the harm has ended. The incident stays open for a while after that.
    pub is_past: bool,
}

impl<'a> Reading<'a> {
    pub fn new(record: &'a IncidentRecord) -> Self {
        let (incident, diagnosis) = (&record.incident, record.diagnosis.as_ref());
        let verdict = diagnosis.map(|one| &one.verdict);
        let cause = verdict.and_then(|verdict| match verdict {
            Verdict::Cause { cause, .. } | Verdict::Offer { cause, .. } => Some(*cause),
            Verdict::Abstained { .. } => None,
        });
        let assessed = diagnosis.and_then(Diagnosis::leading_assessment);
        let is_over = incident.status == IncidentStatus::Resolved
            && incident.merged_into.is_none()
            && !incident.has_given_way;
        let anomalies = &incident.anomalies;
        let has_harm_ended = record.quiet == Some(Quiet::Harmless)
            && record.with_pods(PodsNow::NotServing).next().is_none()
            && anomalies.iter().any(Anomaly::is_noticeable)
            && anomalies
                .iter()
                .all(|anomaly| anomaly.ongoing_harm().is_none());
        Self {
            record,
            incident,
            verdict,
            evidence: diagnosis.map_or(&[][..], |one| one.evidence.as_slice()),
            details: record.details(),
            assessed,
            cause: cause.filter(|cause| *cause != MITIGATION && assessed.is_none()),
            place: diagnosis
                .and_then(Diagnosis::place)
                .unwrap_or(&incident.service),
            is_over,
            is_past: is_over || has_harm_ended,
        }
    }

    /// A page is written before its record loses the reason for silence.
    pub fn for_page(record: &'a IncidentRecord) -> Self {
        let reading = Self::new(record);
        Self {
            is_past: reading.is_over,
            ..reading
        }
    }

    /// Returns true if what the record says of the pods at the place of the fault no longer holds.
    /// It keeps the diagnosis on which Picket has acted, and with it the state of the old pods.
    pub fn are_pods_past(&self) -> bool {
        let remedy = self.verdict.and_then(Verdict::remedy);
        let were_replaced = self.details.was_carried_out
            && remedy
                .is_some_and(|(_, action)| action.service == *self.place && action.replaces_pods());
        self.has_stopped_crashing(self.place)
            || were_replaced
            || self.api().is_some_and(|api| api.has_ended)
    }

    pub fn has_stopped_crashing(&self, workload: &ServiceId) -> bool {
        self.is_past
            || self
                .record
                .with_pods(PodsNow::Steady)
                .any(|steady| steady == workload)
    }

    pub fn tense_of_pods(&self, present: &'static str, past: &'static str) -> &'static str {
        if self.are_pods_past() { past } else { present }
    }

    pub fn has_repair(&self) -> bool {
        self.verdict.and_then(Verdict::remedy).is_some()
    }

    pub fn blocker(&self) -> Option<&Blocker> {
        let applies = self.has_repair() && self.incident.status == IncidentStatus::Open;
        self.details.blocker.as_ref().filter(|_| applies)
    }

    /// Returns the suspect release, if a remark of the API says how long before the trouble it came.
    /// Telemetry sees the trouble later, so a second figure would contradict that one.
    pub fn release_dated_by_api(&self) -> Option<&Suspect> {
        self.api()?.change.as_ref()?;
        let best = self.record.suspects.first();
        best.filter(|one| one.workload == *self.place && one.way_back == WayBack::OwnRemedy)
    }

    pub const fn tense(&self, present: &'static str, past: &'static str) -> &'static str {
        if self.is_past { past } else { present }
    }

    /// Begins a text with a capital letter, unless it begins with a name.
    pub fn capitalise(&self, text: &str) -> String {
        let (first, _) = split_at_first(text, &[" ", ":", ","]);
        let neighbours = self.incident.subgraph.iter().flat_map(|(a, b)| [a, b]);
        let target = self
            .verdict
            .and_then(Verdict::remedy)
            .map(|(_, action)| &action.service);
        let mut known = (self.incident.services.iter().chain([self.place]))
            .chain(neighbours)
            .chain(self.assessed.iter().flat_map(|one| &one.parties))
            .chain(target);
        if known.any(|one| one.workload_name() == first) || !first.chars().all(char::is_alphabetic)
        {
            text.to_owned()
        } else {
            upper_first(text)
        }
    }

    pub fn has(&self, service: &ServiceId, symptom: Symptom) -> bool {
        let mut anomalies = self.incident.anomalies.iter();
        anomalies.any(|one| one.service == *service && one.symptom == symptom)
    }

    /// Returns the anomalies that have figures. Those of alerts have none.
    pub fn measured(&self, symptom: Symptom) -> impl Iterator<Item = &'a Anomaly> + use<'a> {
        self.incident.anomalies.iter().filter(move |one| {
            one.symptom == symptom && one.alert_level().is_none() && !one.is_about_connections()
        })
    }

    pub fn measured_at(&self, service: &ServiceId, symptom: Symptom) -> Option<&'a Anomaly> {
        self.measured(symptom).find(|one| one.service == *service)
    }

    /// An anomaly keeps the last value of its series, which says little about an incident that has
    /// ended. The value at the diagnosis then counts, if it is worse.
    pub fn value(&self, anomaly: &Anomaly) -> f64 {
        if let Some(figure) = self.whole_figure(anomaly) {
            return figure;
        }
        let earlier = self.details.measurements.values();
        let values = earlier
            .filter(|one| self.is_past && one.is_of(anomaly))
            .map(|one| one.anomaly.value);
        match anomaly.direction {
            Direction::Up => values.fold(anomaly.value, f64::max),
            Direction::Down => values.fold(anomaly.value, f64::min),
        }
    }

    /// Returns what the cluster's API says, if that is about the place of the fault.
    pub fn api(&self) -> Option<&ApiFacts> {
        let api = self.details.api.as_deref();
        api.filter(|api| !api.summary.is_empty() && *self.place == self.incident.service)
    }

    pub fn pod_facts(&self) -> Option<&PodFacts> {
        self.api()?.pods.as_ref()
    }

    pub fn pods(&self) -> Option<String> {
        let summary = self.pod_facts().and(self.api().map(|api| &api.summary))?;
        Some(format!("{}{summary}", self.tense_of_pods("", "Earlier: ")))
    }

    /// Returns the state that the API shows, and the message of a program or a probe.
    pub fn state_and_message(&self) -> Option<(&str, Option<&str>)> {
        let text = self
            .pod_facts()
            .map_or(&self.api()?.summary, |pods| &pods.what);
        let (state, message) = text.split_once(": ").unzip();
        Some((state.unwrap_or(text), message))
    }

    pub fn output(&self) -> &[Redacted] {
        self.details.api.as_ref().map_or(&[], |api| &api.output)
    }

    pub fn log_lines(&self) -> impl Iterator<Item = String> {
        let patterns = self
            .details
            .assessment
            .iter()
            .flat_map(|one| &one.log_patterns);
        let patterns = patterns.map(|(service, pattern)| {
            let times = count(pattern.count.into(), "time");
            format!("New in {}, {times}: {}", service.name, pattern.text)
        });
        self.output()
            .iter()
            .map(ToString::to_string)
            .chain(patterns)
    }

    /// Returns the API's lines that are neither the pods' state nor their output.
    pub fn api_remarks(&self) -> impl Iterator<Item = String> {
        let lines = self
            .details
            .api
            .iter()
            .flat_map(|api| std::iter::once(&api.summary).chain(&api.remarks));
        let of_pods = self.pod_facts().and(self.api().map(|api| &api.summary));
        lines.filter(move |line| Some(*line) != of_pods).cloned()
    }

    pub fn memory_limit_bytes(&self) -> Option<f64> {
        let reported = self.pod_facts().and_then(|pods| pods.reached_limit_bytes);
        reported.or(self.details.reached_limit_bytes)
    }

    pub fn restarts(&self) -> Option<i64> {
        let seen = self
            .pod_facts()
            .and_then(|pods| pods.restarts)
            .map(i64::from);
        // An observer's own anomaly has the value 1, however many restarts there were.
        let counted = self.measured_at(self.place, Symptom::Restarts);
        let counted = counted.filter(|_| !self.record.is_from_api());
        seen.max(counted.map(|one| one.value as i64))
    }

    pub fn revision(&self) -> Option<i64> {
        self.details.release.as_ref()?.revision
    }

    /// Returns the newest suspect release at the place of the fault.
    pub fn release(&self) -> Option<&Suspect> {
        let own = self
            .record
            .suspects
            .iter()
            .filter(|one| one.workload == *self.place && one.way_back == WayBack::OwnRemedy);
        own.max_by_key(|one| one.change.at)
    }

    /// Returns the images before and after that release.
    pub fn images(&self) -> Option<(String, String)> {
        let release = self.release()?;
        let image = PathStep::Key("image".to_owned());
        let mut fields = release.change.fields.iter();
        let field = fields.find(|field| field.path.0.last() == Some(&image))?;
        let [before, after] =
            [&field.before, &field.after].map(|value| value.parsed()?.as_str().map(str::to_owned));
        before.zip(after)
    }

    /// Returns the image tags or the versions before and after the suspect release.
    pub fn versions(&self) -> Option<(String, String)> {
        let tags = self
            .images()
            .and_then(|(old, new)| changed_tags(&old, &new));
        tags.or_else(|| {
            let release = self.details.release.clone()?;
            release.previous_version.zip(release.version)
        })
    }

    pub fn version(&self) -> Option<String> {
        let tag = self.versions().map(|(_, new)| new);
        tag.or_else(|| self.details.release.as_ref()?.version.clone())
    }

    /// Returns the most telling new error, with the workload that reported it.
    pub fn telling_error(&self) -> Option<&'a (ServiceId, Redacted)> {
        let assessment = self.details.assessment.as_ref();
        let assessed = assessment.and_then(|found| found.error.as_ref());
        assessed.or(self.details.new_error.as_ref())
    }

    /// Returns the sentence that quotes that error.
    pub fn new_error(&self) -> Option<String> {
        let (service, error) = self.telling_error()?;
        Some(format!(
            "New error in {}: {}",
            service.name,
            super::quote(error)
        ))
    }

    /// An agent that has a repair also abstains if it cannot propose it. The reason then counts.
    pub fn decision(&self) -> Option<CaseDecision> {
        let sentence = self.record.decision.as_deref()?;
        // A process that closes an incident for its agent replaces only the sentence.
        let stored = self
            .details
            .decision
            .clone()
            .filter(|one| one.to_string() == sentence);
        Some(
            match stored.unwrap_or_else(|| CaseDecision::of_sentence(sentence)) {
                CaseDecision::Abstained(why) if self.has_repair() => *why,
                decision => decision,
            },
        )
    }
}

/// Returns the tags of two images, if both have one and they differ.
pub(super) fn changed_tags(old: &str, new: &str) -> Option<(String, String)> {
    let [old, new] = [old, new].map(|image| {
        let name = image.split('@').next()?.rsplit('/').next()?;
        name.split_once(':').map(|(_, tag)| tag.to_owned())
    });
    old.zip(new).filter(|(old, new)| old != new)
}
