//! Writes the page of an agent's incident from its record, so that it can be written again for a
//! reader who sees only a part of that.

use crate::anomaly::Anomaly;
use crate::cluster_problem::is_about_unreached_pods;
use crate::details::PlaybookNotes;
use crate::incident_record::IncidentRecord;
use crate::time::Timestamp;
use crate::words::PageLines;

impl PageLines {
    /// Returns what is broken at this time and what Picket has done about it, and the next step.
    #[must_use]
    pub fn at(record: &IncidentRecord, now: Timestamp) -> (Self, String) {
        let (incident, details) = (&record.incident, record.details());
        let mut current = record.clone();
        // The facts that rest on these go with them. A team can ask for a page that has no others.
        if !incident.anomalies.iter().all(Anomaly::is_harmless_now) {
            current.incident.anomalies.retain(|a| !a.is_harmless_now());
        }
        let (mut lines, mut next) = Self::of(&current);
        if let Some(latest) = details.latest.as_deref() {
            current.diagnosis = Some(latest.clone());
            let (latest, latest_next) = Self::of(&current.with_decision(details.decision.clone()));
            lines.what = latest.what;
            lines.why = latest.why;
            next = latest_next;
        }
        let outage = incident
            .outage()
            .filter(|a| a.service == incident.service || lines.what.is_empty())
            .filter(|a| !(details.has_later_cut_off && is_about_unreached_pods(a)));
        let down_since = outage.map(|a| a.onset).or(details.down_since);
        lines.down_min = down_since.map(|since| (now.since_ms(since) / 60_000).max(1));
        lines.add_playbook_notes(&details.playbook_notes);
        let id = &incident.id;
        if incident.has_intrusion() {
            let status = &lines.status;
            let text = format!(
                "{status} This stays open until the pod is gone or quarantined, or you run `picket incident accept {id} --why REASON`."
            );
            text.trim_start().clone_into(&mut lines.status);
        }
        let next = next.unwrap_or_else(|| format!("picket incident show {id}"));
        (lines, next)
    }

    /// Says why a playbook does not run.
    pub fn add_playbook_notes(&mut self, notes: &PlaybookNotes) {
        if let Some(text) = &notes.suspension {
            self.status = format!("{text}. {}", self.status).trim_end().to_owned();
        }
        // An offer has it among its warnings.
        if let Some(text) = &notes.missing_labels
            && !self.cost.contains(text)
        {
            self.status = format!("{} {text}.", self.status).trim_start().to_owned();
        }
    }
}
