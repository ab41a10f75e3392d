//! An incident in the few lines of a page. What Picket has ruled out stays on the incident's page.

use super::reading::Reading;
use super::{
    NO_CAUSE, TITLE_BYTES_MAX, clip, describe_decision, describe_repair, one_line, quote, repeats,
    split_at_first, to_sentence, with_full_stop,
};
use crate::action::RemediationKind;
use crate::case_decision::CaseDecision;
use crate::cause::Cause;
use crate::change::{FieldChange, WayBack};
use crate::cluster_problem::is_about_unreached_pods;
use crate::diagnosis::Verdict;
use crate::ids::EntryId;
use crate::incident_record::IncidentRecord;
use crate::ledger::EntryState;
use crate::redact::Redacted;
use crate::revert::BAD_CHANGE;
use crate::severity::Severity;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// A page lists this many other workloads.
const ALSO_MAX: usize = 8;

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
    /// The link of the leading alert.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub runbook: String,
    /// The other workloads that the same change has hit, with their offers.
    pub also: Vec<String>,
}

impl PageLines {
    /// The label of the only line that is a link.
    pub const RUNBOOK: &'static str = "Runbook";

    /// Returns the lines and the next step.
    #[must_use]
    pub fn of(record: &IncidentRecord) -> (Self, Option<String>) {
        let reading = Reading::for_page(record);
        let (title, sentences) = reading.title_and_reasons();
        let upgrade = reading.fields_of_upgrade();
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
            why: reading.why(&title, sentences, upgrade.is_some()),
            also: other_broken_workloads(record, repair.as_ref().and(record.entry.as_ref())),
            runbook: reading.runbook_link().unwrap_or_default().to_owned(),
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
        } else if let Some(wait) = reading.reason_to_wait() {
            lines.status = to_sentence(&wait);
        }
        let (step, command) = reading.next();
        // Whoever is paged can look, also while Picket is still at work.
        let command = command.or_else(|| reading.command_to_look().filter(|_| step.is_none()));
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

    /// Returns the lines of a page that has no more to say than these two.
    #[must_use]
    pub fn new(what: &str, why: &str) -> Self {
        Self {
            what: clip(what, TITLE_BYTES_MAX),
            why: why.to_owned(),
            ..Self::default()
        }
    }

    /// Returns the lines of a page that has only a summary. Its first clause is the title.
    #[must_use]
    pub fn of_summary(summary: &str) -> Self {
        let (what, _) = split_at_first(summary, &[": ", ". "]);
        let mut lines = Self::new(what, summary);
        if repeats(summary, &lines.what) {
            lines.why = to_sentence(NO_CAUSE);
        }
        lines
    }

    /// Returns the lines about a problem in the cluster's API. `record` is its own incident.
    #[must_use]
    pub fn of_problem(record: &IncidentRecord, why: &str) -> Self {
        let reading = Reading::for_page(record);
        let (title, sentences) = reading.title_and_reasons();
        // The heading names the workload.
        let named = format!("{}: ", reading.place.name);
        let what = title.strip_prefix(&named).unwrap_or(&title);
        let mut lines = Self::new(if what.is_empty() { why } else { what }, why);
        if reading.repeats(why, &lines.what) {
            let known = reading
                .api()
                .into_iter()
                .flat_map(|api| [&api.meaning, &api.change]);
            let mut facts: Vec<_> = known.flatten().cloned().collect();
            if facts.is_empty() {
                let mut seen = reading.api_remarks().chain(sentences.into_iter().flatten());
                let fact = seen.find(|fact| !reading.repeats(fact, &lines.what));
                facts.push(fact.unwrap_or_else(|| NO_CAUSE.to_owned()));
            }
            let facts = facts
                .iter()
                .map(|fact| to_sentence(&reading.capitalise(fact)));
            lines.why = facts.collect::<Vec<_>>().join(" ");
        }
        lines
    }

    /// Returns the whole page as text.
    #[must_use]
    pub fn text(&self, severity: Severity, workload: &dyn Display, next_step: &str) -> String {
        let labelled = self.labelled(next_step).into_iter();
        labelled.fold(self.heading(severity, workload), |page, (label, text)| {
            format!("{page}\n{:5} {text}", format!("{label}:"))
        })
    }

    /// Returns the title that all channels show.
    #[must_use]
    pub fn heading(&self, severity: Severity, workload: &dyn Display) -> String {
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
            (Self::RUNBOOK, self.runbook.clone()),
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

/// Lists the other workloads that the change still breaks, those with an offer first. Each command
/// appears once, and the page's next step has that for the entry `shown`.
fn other_broken_workloads(record: &IncidentRecord, shown: Option<&EntryId>) -> Vec<String> {
    let mut told: BTreeSet<_> = shown.into_iter().collect();
    let all = record.details().same_change.iter();
    let mut others: Vec<_> = all.filter(|broken| !broken.is_over).collect();
    others.sort_by_key(|broken| (broken.offer.is_none(), &broken.workload));
    // A plan gets one line, so that its workloads do not crowd out the command for another.
    let mut plans = BTreeMap::<_, Vec<_>>::new();
    others.retain(|&broken| match &broken.offer {
        Some(entry) if !told.insert(entry) => {
            plans
                .entry(entry)
                .or_default()
                .push(broken.workload.name.as_str());
            false
        }
        _ => true,
    });
    let mut lines: Vec<_> = others
        .iter()
        .take(ALSO_MAX)
        .map(|broken| match &broken.offer {
            Some(entry) => format!("{}: picket approve {entry}", broken.workload),
            None => format!("{} is hit by the same change", broken.workload),
        })
        .collect();
    if others.len() > lines.len() {
        let more = others.len() - lines.len();
        lines.push(format!("{more} more workloads on the dashboard"));
    }
    for (entry, names) in plans.iter().take(ALSO_MAX) {
        let shown = names[..names.len().min(ALSO_MAX)].join(", ");
        lines.push(match names.len().saturating_sub(ALSO_MAX) {
            0 => format!("{entry} also restores {shown}"),
            more => format!("{entry} also restores {shown} and {more} more"),
        });
    }
    lines
}

impl Reading<'_> {
    /// Returns the line Why. The title of an upgrade has its fields, which replace the `sentences`.
    fn why(&self, title: &str, sentences: Vec<Option<String>>, is_upgrade: bool) -> String {
        // Why Picket names no cause says nothing about the fault. The alert comes last.
        let alert = self.alert_text();
        let left_out = [self.doubt(), alert.clone()];
        let told = sentences
            .into_iter()
            .filter(|text| !left_out.contains(text));
        // A best guess needs what Picket has seen beside it.
        let count = if is_upgrade {
            0
        } else {
            1 + usize::from(self.assessed.is_some())
        };
        // The usual reasons of an error are on the incident's page.
        let gist = |text: String| text.split(", usually because").next().map(str::to_owned);
        let mut why: Vec<_> = told.flatten().take(count).filter_map(gist).collect();
        let error = self.quoted_error();
        if why.is_empty() && !is_upgrade && error.is_none() {
            why.extend(self.plainest_fact(title));
        }
        let release = self.fields_of_release().filter(|_| !is_upgrade);
        let release = release.filter(|fields| !why.concat().contains(fields));
        why.extend(release.map(|fields| format!("The release changed {fields}")));
        let change = self.suspected_change(&why.concat());
        why.extend(change.map(|(_, change)| change));
        why.extend(self.obstacle());
        let mut why: Vec<_> = why
            .iter()
            .map(|text| to_sentence(&self.capitalise(text)))
            .collect();
        let said = why.concat().to_lowercase();
        let is_new = |quoted: &String| {
            !said.contains(quoted.trim_matches(['“', '”']).to_lowercase().as_str())
        };
        let errors = self.error_behind_guess(error.as_deref());
        let errors = errors.into_iter().chain(error);
        why.extend(errors.map(|error| quote(&error)).filter(is_new));
        why.extend(alert.as_deref().map(to_sentence));
        if why.is_empty() && self.cause.is_none() {
            why.push(to_sentence(NO_CAUSE));
        }
        why.join(" ")
    }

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

    /// Returns what a blamed release has changed, unless its version says all of that.
    fn fields_of_release(&self) -> Option<String> {
        let remedy = self.verdict.and_then(Verdict::remedy);
        let is_blamed = matches!(self.cause, Some(Cause::BadDeployment | Cause::CrashLoop))
            || remedy.is_some_and(|(_, action)| action.kind() == RemediationKind::Rollback);
        let fields = &self.release().filter(|_| is_blamed)?.change.fields;
        let is_only_version =
            fields.len() == 1 && self.images().is_some() && self.version().is_some();
        let summary = FieldChange::summary(fields);
        (!is_only_version && !summary.is_empty()).then_some(summary)
    }

    /// Returns the error on which the best guess rests, unless it is `quoted` already. A program's
    /// last words may tell only what has followed from it.
    fn error_behind_guess(&self, quoted: Option<&str>) -> Option<String> {
        let found = self.assessed.filter(|found| found.meaning.is_some())?;
        let ((_, error), quoted) = (found.error.as_ref()?, quoted?);
        (*error != quoted && *error != Redacted::pattern(quoted)).then(|| error.to_string())
    }

    /// Returns the error that explains the most, as the program or the kubelet wrote it.
    fn quoted_error(&self) -> Option<String> {
        let logged = self.telling_error().map(|(_, text)| text.to_string());
        let output = self.details.api.as_ref().and_then(|api| api.last_words());
        let output = output.map(String::from);
        let message = self.state_and_message().and_then(|(_, message)| message);
        let message = message.map(str::to_owned);
        match self.pod_facts() {
            // What a program writes as it exits outweighs all that it has logged before.
            Some(pods) if pods.exit_code.is_some() => output.or(logged).or(message),
            // A killed program has not chosen its last line.
            Some(pods) if pods.killed_by.is_some() => logged.or(message),
            _ => logged.or(output).or(message),
        }
    }
}
