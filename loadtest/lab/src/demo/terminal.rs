//! Shows a run in the terminal: a progress bar, and a line for every event.

use super::collect::DemoReport;
use super::conflicts::Conflicts;
use super::layout::DemoLayout;
use super::oncall::is_left_to_visitor;
use super::story::Story;
use crate::score_table::ScoreTable;
use indicatif::{ProgressBar, ProgressStyle};
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::{AgentKind, EntryId, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_core::words::{IncidentWords, describe_state};
use picket_nats::JetStreamBus;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The terminal output of a run.
pub struct Terminal {
    bar: ProgressBar,
    started: Instant,
    quiet: bool,
}

impl Terminal {
    /// Creates the output. With `quiet`, nothing is printed.
    pub fn new(quiet: bool, length_s: u64) -> Self {
        let bar = if quiet {
            ProgressBar::hidden()
        } else {
            ProgressBar::new(length_s)
        };
        let style = ProgressStyle::with_template("{elapsed_precise} {wide_bar:.dim} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar());
        bar.set_style(style);
        // The time must run on during a slow step of the start, or the demo seems to hang.
        bar.enable_steady_tick(Duration::from_secs(1));
        Self {
            bar,
            started: Instant::now(),
            quiet,
        }
    }

    /// Prints a line.
    pub fn print_line(&self, line: &str) {
        if self.quiet {
            return;
        }
        if self.bar.is_hidden() {
            println!("{line}");
        } else {
            self.bar.println(line);
        }
    }

    /// Prints a line that only `-v` asks for.
    fn print_detail(&self, line: &str) {
        if tracing::enabled!(tracing::Level::DEBUG) {
            self.print_line(line);
        }
    }

    /// Shows a step of the start beside the progress bar.
    pub fn print_preparing(&self, what: &str) {
        self.show_status(&format!("preparing {what}"));
        self.print_detail(&format!("preparing  {what}"));
    }

    /// Shows a text beside the progress bar.
    fn show_status(&self, what: &str) {
        self.bar.set_message(what.to_owned());
    }

    /// Prints the addresses and folders once the mesh is running.
    pub fn print_addresses(&self, dashboard: &str, layout: &DemoLayout) {
        self.print_line(&format!("dashboard  {dashboard}"));
        self.print_line("Picket first learns what is usual. The faults begin after that.");
        self.print_detail(&format!("logs       {}", layout.dir.join("logs").display()));
    }

    /// Updates the progress bar.
    pub fn update_progress(&self) {
        self.bar.set_position(self.started.elapsed().as_secs());
    }

    /// Prints the report as a table.
    pub fn print_report(&self, report: &DemoReport) {
        self.bar.finish_and_clear();
        if !self.quiet {
            println!(
                "\nseed {}, scenario {}\n{}",
                report.seed,
                report.scenario,
                ScoreTable(&report.score)
            );
            report.earned.iter().for_each(|one| print!("{one}"));
        }
    }
}

/// Prints changes of incidents, ledger entries and autonomy phases, each only once.
#[derive(Default)]
pub struct EventPrinter {
    revision: u64,
    ledger: u64,
    incidents: BTreeMap<IncidentId, String>,
    entries: BTreeMap<EntryId, EntryState>,
    phases: BTreeMap<AgentKind, Phase>,
    conflicts: Conflicts,
    story: Story,
    /// Whether the scenario is about conflicts or phases, whose lines are otherwise details.
    shows_agents: bool,
    approvals_url: String,
    /// The newest entry that has asked for the visitor's approval.
    visitors_entry: Option<EntryId>,
}

impl EventPrinter {
    pub fn new(approvals_url: String, shows_agents: bool) -> Self {
        Self {
            shows_agents,
            approvals_url,
            ..Self::default()
        }
    }

    /// Prints what is new since the last call.
    ///
    /// # Errors
    /// Returns an error if the bus or the coordinator does not answer.
    pub async fn print_new_events(
        &mut self,
        bus: &JetStreamBus,
        reader: &CoordinatorClient,
        screen: &Terminal,
    ) -> anyhow::Result<()> {
        for value in bus
            .latest(IncidentRecord::TOPIC_PREFIX, self.revision)
            .await?
        {
            self.revision = self.revision.max(value.revision);
            if let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value) {
                self.story
                    .of_incident(&record)
                    .iter()
                    .for_each(|line| screen.print_line(line));
                self.print_incident(&record, screen);
                for line in self.conflicts.update(&record) {
                    self.print_about_agents(&line, screen);
                }
            }
        }
        let page = reader.watch(self.ledger, 0).await?;
        self.ledger = page.revision;
        for change in page.changes {
            let entry = change.entry;
            if self.entries.insert(entry.id.clone(), entry.state) == Some(entry.state) {
                continue;
            }
            self.story
                .of_entry(&entry)
                .iter()
                .for_each(|line| screen.print_line(line));
            let why = match (&entry.outcome, entry.violations.first()) {
                (Some(outcome), _) => format!(": {}", outcome.why()),
                (None, Some(violation)) => format!(": {}", violation.reason),
                _ => String::new(),
            };
            let undo = if entry.parent.is_some() { "undo " } else { "" };
            let is_containment = entry.work.action().kind().is_containment();
            let state = match entry.helped().filter(|_| !is_containment) {
                Some(true) => "repaired".to_owned(),
                Some(false) => "no effect".to_owned(),
                None => describe_state(entry.state).to_owned(),
            };
            screen.print_detail(&format!(
                "  {state:<19} {undo}{}{why}",
                entry.work.action().sentence()
            ));
            let service = &entry.work.action().service;
            if entry.state == EntryState::AwaitingApproval && is_left_to_visitor(service) {
                screen.print_line(&format!(
                    "your turn  the repair of {service} waits for your approval: {}",
                    self.approvals_url
                ));
                self.visitors_entry = Some(entry.id);
            }
        }
        for (agent, view) in reader.status().await?.phases {
            let phase = view.state.phase;
            if self.phases.insert(agent, phase) != Some(phase) {
                let line = format!("phase      {agent} is in {phase}: {}", view.state.because);
                self.print_about_agents(&line, screen);
            }
        }
        screen.show_status(&self.status());
        Ok(())
    }

    fn print_about_agents(&self, line: &str, screen: &Terminal) {
        if self.shows_agents {
            screen.print_line(line);
        } else {
            screen.print_detail(line);
        }
    }

    /// Repeats the invitation while it stands, because its line soon scrolls away.
    fn status(&self) -> String {
        let visitors = self.visitors_entry.as_ref();
        if visitors.and_then(|id| self.entries.get(id)) == Some(&EntryState::AwaitingApproval) {
            return format!("a repair waits for you: {}", self.approvals_url);
        }
        let (incidents, actions) = (self.incidents.len(), self.entries.len());
        format!("{incidents} incidents, {actions} actions")
    }

    fn print_incident(&mut self, record: &IncidentRecord, screen: &Terminal) {
        let (incident, words) = (&record.incident, IncidentWords::of(record));
        let (sentence, key) = match (&record.diagnosis, incident.status) {
            (_, IncidentStatus::Resolved) => (
                format!("resolved   {}", incident.service),
                "resolved".to_owned(),
            ),
            _ if record.needs_person_since.is_some() => (
                format!("person     {} needs a person", incident.service),
                "needs a person".to_owned(),
            ),
            (None, _) if incident.is_episode() => (
                format!("finding    {} {:?}", incident.service, incident.symptoms()),
                "open".to_owned(),
            ),
            (None, _) => (
                format!(
                    "incident   {} {} {:?}",
                    incident.severity,
                    incident.service,
                    incident.symptoms()
                ),
                "open".to_owned(),
            ),
            (Some(diagnosis), _) => match diagnosis.named_cause() {
                Some((cause, _)) => (
                    format!("diagnosis  {:.2} {}", diagnosis.confidence, words.text()),
                    cause.to_string(),
                ),
                None => (
                    format!("no cause   {}", words.text()),
                    "abstains".to_owned(),
                ),
            },
        };
        if self
            .incidents
            .insert(incident.id.clone(), key.clone())
            .as_ref()
            != Some(&key)
        {
            screen.print_detail(&sentence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_has_the_address_until_the_visitor_decides() {
        let mut view = EventPrinter::new("http://demo/approvals".to_owned(), false);
        let id = EntryId::from("entry");
        view.visitors_entry = Some(id.clone());
        view.entries
            .insert(id.clone(), EntryState::AwaitingApproval);
        assert!(view.status().ends_with("http://demo/approvals"));
        view.entries.insert(id, EntryState::Approved);
        assert_eq!(view.status(), "0 incidents, 1 actions");
    }
}
