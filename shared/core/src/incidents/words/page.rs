//! An incident in the few lines of a page. What Picket has ruled out stays on the incident's page.

use super::reading::Reading;
use super::{
    TITLE_BYTES_MAX, clip, clip_middle, describe_decision, describe_repair, one_line, to_sentence,
    with_full_stop,
};
use crate::case_decision::CaseDecision;
use crate::change::{FieldChange, WayBack};
use crate::cluster_problem::is_about_unreached_pods;
use crate::diagnosis::Verdict;
use crate::ids::ServiceId;
use crate::incident_record::IncidentRecord;
use crate::ledger::EntryState;
use crate::revert::BAD_CHANGE;
use crate::severity::Severity;
use serde::{Deserialize, Serialize};

/// A page quotes about one line of a terminal.
const QUOTE_BYTES_MAX: usize = 100;

/// The lines of a page, apart from its next step. An empty one is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageLines {
    /// For how many minutes the workload has been down.
    pub down_min: Option<i64>,
    /// Empty if it would only say that the workload is down.
    pub what: String,
    pub why: String,
    /// What Picket has tried, or what keeps it from acting.
    pub status: String,
    pub cost: String,
    /// Why a person must decide.
    pub doubts: String,
    /// The offers for other workloads that the same change has hit.
    pub also: Vec<String>,
}

impl PageLines {
    /// Returns the lines and the next step.
    #[must_use]
    pub fn of(record: &IncidentRecord) -> (Self, Option<String>) {
        let reading = Reading::new(record);
        let (title, sentences) = reading.title_and_explanation();
        let told = sentences
            .into_iter()
            .flatten()
            .filter(|text| *text != title);
        let upgrade = reading.fields_of_upgrade();
        // The usual reasons of an error are on the incident's page.
        let gist = |text: String| text.split(", usually because").next().map(str::to_owned);
        let mut why: Vec<_> = told
            .take(usize::from(upgrade.is_none()))
            .filter_map(gist)
            .collect();
        why.extend(reading.obstacle());
        let mut why: Vec<_> = why
            .iter()
            .map(|text| to_sentence(&reading.capitalise(text)))
            .collect();
        why.extend(
            reading
                .error_in_short()
                .filter(|_| !why.concat().contains('“')),
        );

        let repair = reading.verdict.and_then(Verdict::remedy);
        let repair = repair.map(|(_, action)| {
            let text = describe_repair(action, Some(record));
            if action.service == record.incident.service {
                text
            } else {
                format!("{text} ({})", action.service.name)
            }
        });
        let mut lines = Self {
            what: clip(&reading.capitalise(&title), TITLE_BYTES_MAX),
            why: why.join(" "),
            ..Self::default()
        };
        if let Some(fields) = upgrade {
            lines.what = format!("{} ({})", lines.what, clip(&fields, TITLE_BYTES_MAX));
        }
        let is_only_down = reading.harm(&record.incident.service).as_ref() == Some(&title)
            && record
                .incident
                .anomalies
                .iter()
                .all(|a| a.is_down() || !a.is_noticeable());
        if is_only_down
            && record
                .incident
                .outage()
                .is_some_and(|a| a.harm.is_none() && !is_about_unreached_pods(a))
        {
            lines.what.clear();
        }
        let decision = reading.decision();
        let is_offer = matches!(
            decision,
            Some(
                CaseDecision::Answered(EntryState::AwaitingApproval)
                    | CaseDecision::Reached(EntryState::AwaitingApproval, _)
            )
        );
        if let (Some(repair), Some(entry), true) = (&repair, &record.entry, is_offer) {
            let mut step = format!("{repair}: picket approve {entry}");
            if let Some(command) = &reading.details.needed_command {
                step = format!("It works only once you also run `{command}`. {step}");
            }
            // The next step has said what the warning with this command says.
            let is_new = |text: &&String| {
                reading
                    .details
                    .needed_command
                    .as_ref()
                    .is_none_or(|command| !text.contains(command))
            };
            let warnings = reading
                .details
                .warnings
                .iter()
                .filter(is_new)
                .map(|text| one_line(text));
            lines.cost = reading
                .costs()
                .into_iter()
                .chain(warnings)
                .collect::<Vec<_>>()
                .join(" ");
            lines.doubts = one_line(&reading.doubts().join("; "));
            return (lines, Some(one_line(&step)));
        }
        if repair.is_some() || !matches!(decision, Some(CaseDecision::Abstained(_))) {
            let parts = repair.into_iter().chain(describe_decision(record));
            lines.status = parts.map(with_full_stop).collect::<Vec<_>>().join(" ");
        }
        let (step, command) = reading.next();
        let next: Vec<_> = step
            .iter()
            .map(|step| step.trim_end_matches('.'))
            .chain(command.as_deref())
            .collect();
        (
            lines,
            (!next.is_empty()).then(|| one_line(&next.join(": "))),
        )
    }

    #[must_use]
    pub fn heading(&self, severity: Severity, workload: &ServiceId) -> String {
        match self.down_min {
            Some(minutes) => format!("{severity} Down: {workload}, for {minutes} min"),
            None => format!("{severity} {workload}: {}", self.what),
        }
    }

    /// Returns the lines below the heading, with their labels.
    #[must_use]
    pub fn labelled(&self, next_step: &str) -> Vec<(&'static str, String)> {
        let why = if self.down_min.is_some() && !self.what.is_empty() {
            format!("{}. {}", self.what, self.why).trim_end().to_owned()
        } else {
            self.why.clone()
        };
        let mut lines = vec![
            ("Why", why),
            ("Now", self.status.clone()),
            ("Do", next_step.to_owned()),
            ("Cost", self.cost.clone()),
            ("Risk", self.doubts.clone()),
            ("Also", self.also.join("; ")),
        ];
        lines.retain(|(_, text)| !text.is_empty());
        lines
    }

    /// Returns all lines that are about this workload as one paragraph.
    #[must_use]
    pub fn paragraph(&self) -> String {
        let down = self
            .down_min
            .map(|minutes| format!("Down for {minutes} min"));
        let doubts =
            (!self.doubts.is_empty()).then(|| format!("This needs approval: {}", self.doubts));
        let own = [&self.what, &self.why, &self.status, &self.cost].map(String::clone);
        let parts = down.into_iter().chain(own).chain(doubts);
        parts
            .filter(|part| !part.is_empty())
            .map(with_full_stop)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

impl Reading<'_> {
    /// Returns what a blamed Helm upgrade has changed in the workload itself.
    fn fields_of_upgrade(&self) -> Option<String> {
        let blamed = self
            .details
            .blamed_change
            .as_deref()
            .filter(|_| self.cause == Some(BAD_CHANGE))?;
        let suspect = self
            .record
            .suspects
            .iter()
            .find(|suspect| blamed.is_of(suspect))?;
        let is_own =
            suspect.way_back == WayBack::OwnRemedy && suspect.workload == self.incident.service;
        let change = &suspect.change;
        (is_own
            && change.is_by_helm()
            && !change.fields.is_empty()
            && self.incident.shared_fault().is_none())
        .then(|| FieldChange::summary(&change.fields))
    }

    fn error_in_short(&self) -> Option<String> {
        let assessed = self
            .details
            .assessment
            .as_ref()
            .and_then(|found| found.error.as_ref());
        let logged = assessed
            .or(self.details.new_error.as_ref())
            .map(|(_, text)| text.clone());
        let text = logged
            .or_else(|| self.details.api.as_ref()?.last_words())
            .map(String::from)
            .or_else(|| self.state_and_message()?.1.map(str::to_owned))?;
        Some(quote_in_short(&text))
    }
}

/// Quotes a program's error for a page.
#[must_use]
pub fn quote_in_short(text: &str) -> String {
    super::quote(&clip_middle(text, QUOTE_BYTES_MAX))
}
