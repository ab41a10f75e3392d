//! The report that `picket up` prints.

use super::cluster::WatchedCluster;
use super::conclusions::{self, Conclusions};
use super::mesh::cluster_name;
use crate::commands::scan::CheckResults;
use picket_core::change::{Suspect, WayBack};
use picket_core::investigation::Investigation;
use picket_core::redact::Redacted;
use picket_core::time::{Timestamp, format_duration_ms};
use picket_inventory::{Impact, Inventory, Kind, ListedProblem, SwitchedOff, Workload, pluralise};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The text names at most this many things that are switched off. The JSON has all of them.
const SWITCHED_OFF_SHOWN_MAX: usize = 10;

/// The state of a cluster, printed as text or JSON.
#[derive(Serialize)]
pub struct ClusterReport<'a> {
    context: &'a str,
    workloads: usize,
    /// Workloads with every pod ready.
    ready: usize,
    problems: Vec<ReportedProblem<'a>>,
    switched_off: Vec<SwitchedOff>,
    savings: FindingCount,
    risks: FindingCount,
    /// Kinds of objects that the credentials cannot list.
    not_visible: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    out_of_date_because: Option<&'a str>,
}

#[derive(Serialize)]
struct ReportedProblem<'a> {
    #[serde(flatten)]
    listed: &'a ListedProblem,
    /// The last log lines of the terminated container.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    last_lines: &'a [Redacted],
    /// The changes that may have caused it. The problem's evidence has their sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    suspects: Vec<Suspect>,
    #[serde(skip_serializing_if = "Option::is_none")]
    investigation: Option<Investigation>,
    /// Only `--once` with a model sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_investigated_because: Option<String>,
}

impl ReportedProblem<'_> {
    fn headline(&self) -> String {
        let problem = &self.listed.problem;
        format!("{} {}", problem.workload, problem.reason)
    }
}

/// How much `picket scan` would list.
#[derive(Serialize)]
struct FindingCount {
    findings: usize,
    /// The number of checks that could not read what they need.
    unknown: usize,
}

impl FindingCount {
    fn of(results: &CheckResults) -> Self {
        Self {
            findings: results.open().count(),
            unknown: results.unknown.len(),
        }
    }

    fn describe(&self, command: &str) -> String {
        let findings = pluralise(self.findings, "finding");
        let unknown = format!("{} could not run", pluralise(self.unknown, "check"));
        match (self.findings, self.unknown) {
            (0, 0) => format!("no findings from `{command}`"),
            (0, _) => format!("{unknown}; see `{command}`"),
            (_, 0) => format!("{findings}; see `{command}`"),
            _ => format!("{findings}, and {unknown}; see `{command}`"),
        }
    }
}

impl<'a> ClusterReport<'a> {
    /// Creates a report from the cluster's last refresh.
    pub fn new(context: &'a str, cluster: &'a WatchedCluster) -> Self {
        let workloads = cluster.view.inventory.workloads();
        let is_ready = |workload: &&Workload| workload.ready >= workload.desired;
        Self {
            context,
            workloads: workloads.len(),
            ready: workloads.iter().filter(is_ready).count(),
            problems: cluster
                .listing
                .current_problems()
                .into_iter()
                .map(|listed| ReportedProblem {
                    listed,
                    last_lines: cluster.last_lines.for_workload(&listed.problem.workload),
                    suspects: (listed.problem).suspects(&cluster.view.inventory, &context.into()),
                    investigation: None,
                    not_investigated_because: None,
                })
                .collect(),
            switched_off: cluster.view.inventory.switched_off(),
            savings: FindingCount::of(&cluster.savings),
            risks: FindingCount::of(&cluster.risks),
            not_visible: cluster
                .view
                .forbidden_kinds()
                .into_iter()
                .filter(|kind| Inventory::KINDS.contains(kind))
                .map(Kind::plural)
                .collect(),
            out_of_date_because: cluster.view.connection_error(),
        }
    }

    /// Puts each investigation under its problem.
    pub fn add_conclusions(&mut self, conclusions: &Conclusions) {
        let cluster = cluster_name(self.context).as_str().into();
        for entry in &mut self.problems {
            let workload = entry.listed.problem.workload.to_service_id(&cluster);
            entry.investigation = conclusions.about(&workload).cloned();
        }
    }

    /// Returns true if a problem has no investigation that has ended.
    pub fn awaits_conclusions(&self) -> bool {
        let mut runs = self.problems.iter().map(|entry| &entry.investigation);
        runs.any(|run| !run.as_ref().is_some_and(conclusions::has_ended))
    }

    /// Gives the reason to each problem that has no investigation.
    pub fn explain_missing_conclusions(&mut self, why: &str) {
        for entry in &mut self.problems {
            entry.not_investigated_because = entry.investigation.is_none().then(|| why.to_owned());
        }
    }

    /// Returns the headline and the model's lines for each investigation that has ended.
    pub fn ended_investigations(&self) -> BTreeSet<String> {
        let ended = self.problems.iter().filter_map(|entry| {
            let run = entry.investigation.as_ref();
            let lines = conclusions::describe(run.filter(|run| conclusions::has_ended(run))?);
            Some(format!("{}\n{lines}", entry.headline()))
        });
        ended.collect()
    }

    /// Returns one line per problem. The line is stable for as long as the problem lasts.
    pub fn problem_headlines(&self) -> BTreeSet<String> {
        self.problems
            .iter()
            .map(ReportedProblem::headline)
            .collect()
    }

    /// Returns the sentence about the most likely cause of the problem with this headline.
    pub fn suspect_of(&self, headline: &str) -> Option<String> {
        let subject = headline.split(' ').next()?;
        let mut all = self.problems.iter();
        let entry = all.find(|entry| entry.listed.problem.workload.to_string() == subject)?;
        Some(entry.suspects.first()?.sentence(entry.listed.problem.since))
    }

    /// Formats the report for a terminal.
    pub fn to_text(&self, now: Timestamp) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        _ = self.write(&mut text, now);
        text
    }

    fn write(&self, text: &mut String, now: Timestamp) -> std::fmt::Result {
        match self.problems.len() {
            0 => writeln!(
                text,
                "{}: {} workloads, no problem found",
                self.context, self.workloads
            )?,
            1 => writeln!(
                text,
                "{}: {} workloads, 1 problem",
                self.context, self.workloads
            )?,
            problems => writeln!(
                text,
                "{}: {} workloads, {problems} problems",
                self.context, self.workloads
            )?,
        }
        if let Some(why) = self.out_of_date_because {
            writeln!(text, "OUT OF DATE: the cluster does not answer ({why})")?;
        }
        for ReportedProblem {
            listed,
            last_lines,
            suspects,
            investigation,
            not_investigated_because,
        } in &self.problems
        {
            let problem = &listed.problem;
            let impact = match problem.impact {
                Impact::Down => "DOWN    ",
                Impact::Degraded => "DEGRADED",
                Impact::AtRisk => "AT RISK ",
            };
            write!(text, "\n{impact}  {}  {}", problem.workload, problem.reason)?;
            // An object without any timestamp gives the time 0.
            if problem.since != Timestamp::default() {
                write!(
                    text,
                    "  for {}",
                    format_duration_ms(now.since_ms(problem.since))
                )?;
            }
            writeln!(text)?;
            writeln!(text, "          {}", problem.summary)?;
            for evidence in &problem.evidence {
                writeln!(text, "          {evidence}")?;
            }
            for line in *last_lines {
                writeln!(text, "          | {line}")?;
            }
            writeln!(text, "       -> {}", problem.next_step)?;
            if let Some(WayBack::Command(way) | WayBack::Manifest(way)) =
                suspects.first().map(|best| &best.way_back)
            {
                writeln!(text, "       -> To take the change back:")?;
                for line in way.lines() {
                    writeln!(text, "          {}", line.replace(char::is_control, " "))?;
                }
            }
            text.extend(investigation.iter().map(conclusions::describe));
            if let Some(why) = not_investigated_because {
                writeln!(text, "       >> No conclusion: {why}.")?;
            }
        }
        self.write_switched_off(text, now)?;
        let savings = self.savings.describe("picket scan --agent finops");
        writeln!(text, "\nSavings:  {savings}")?;
        writeln!(text, "Risks:    {}", self.risks.describe("picket scan"))?;
        if !self.not_visible.is_empty() {
            writeln!(
                text,
                "\nThese credentials may not list {}, so related problems are not shown.",
                self.not_visible.join(", ")
            )?;
        }
        Ok(())
    }

    fn write_switched_off(&self, text: &mut String, now: Timestamp) -> std::fmt::Result {
        if !self.switched_off.is_empty() {
            writeln!(text, "\nSwitched off; check that this is still intended:")?;
        }
        for off in self.switched_off.iter().take(SWITCHED_OFF_SHOWN_MAX) {
            write!(text, "OFF       {}  {}", off.workload, off.reason)?;
            if let Some(by) = &off.by {
                write!(text, "  by {by}")?;
            }
            if let Some(since) = off.since {
                write!(text, "  for {}", format_duration_ms(now.since_ms(since)))?;
            }
            writeln!(text)?;
        }
        match self
            .switched_off
            .len()
            .saturating_sub(SWITCHED_OFF_SHOWN_MAX)
        {
            0 => Ok(()),
            more => writeln!(
                text,
                "          and {more} more, which `--once --json` lists"
            ),
        }
    }
}
