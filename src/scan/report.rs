//! Runs the checks, and formats their results.

use picket_agent_runtime::{AgentProfile, CheckInputs};
use picket_core::finding::{Finding, FindingSeverity};
use picket_core::time::Timestamp;
use picket_inventory::{ClusterObjects, pluralise};
use picket_manifests::{Manifests, Place, Skipped};
use serde::Serialize;
use std::cmp::Reverse;

/// What the checks of some agents found.
#[derive(Debug, Default, Serialize)]
pub struct CheckResults {
    /// The worst finding is first.
    pub findings: Vec<PlacedFinding>,
    pub unknown: Vec<UnknownResult>,
}

#[derive(Debug, Serialize)]
pub struct PlacedFinding {
    #[serde(flatten)]
    pub finding: Finding,
    /// Where the manifest of the subject starts.
    #[serde(skip)]
    pub place: Option<Place>,
}

/// A check that could not read what it needs.
#[derive(Debug, Serialize)]
pub struct UnknownResult {
    pub check: &'static str,
    pub why: String,
}

impl CheckResults {
    pub fn new(agents: &[AgentProfile], objects: &ClusterObjects, now: Timestamp) -> Self {
        let inputs = CheckInputs::new(None, objects, now);
        let (mut findings, mut unknown) = (Vec::new(), Vec::new());
        for agent in agents {
            for check in agent.checks {
                match check.evaluate(agent.kind, &inputs) {
                    Ok(found) => findings.extend(found),
                    Err(why) => unknown.push(UnknownResult {
                        check: check.name,
                        why,
                    }),
                }
            }
        }
        findings.sort_by_cached_key(|found| (Reverse(found.severity), found.subject.clone()));
        let placed = |finding| PlacedFinding {
            finding,
            place: None,
        };
        let findings = findings.into_iter().map(placed).collect();
        Self { findings, unknown }
    }
}

/// The result of a scan, printed as text, JSON or SARIF.
#[derive(Debug, Serialize)]
pub struct ScanReport {
    pub workloads: usize,
    #[serde(flatten)]
    pub results: CheckResults,
    pub skipped: Vec<Skipped>,
}

impl ScanReport {
    pub fn new(agents: &[AgentProfile], objects: &ClusterObjects, now: Timestamp) -> Self {
        Self {
            workloads: objects.workloads().count(),
            results: CheckResults::new(agents, objects, now),
            skipped: Vec::new(),
        }
    }

    /// Adds where the findings are, and what was skipped.
    pub fn with_sources(mut self, manifests: Manifests) -> Self {
        for placed in &mut self.results.findings {
            placed.place = manifests.places.get(&placed.finding.subject).cloned();
        }
        self.skipped = [manifests.skipped, manifests.unopened].concat();
        self
    }

    /// Formats the report for a terminal.
    pub fn to_text(&self) -> String {
        let mut lines = Vec::new();
        for PlacedFinding { finding, place } in &self.results.findings {
            let severity = match finding.severity {
                FindingSeverity::Low => "LOW",
                FindingSeverity::Medium => "MEDIUM",
                FindingSeverity::High => "HIGH",
                FindingSeverity::Critical => "CRITICAL",
            };
            let place = place.as_ref().map_or(String::new(), |at| format!("  {at}"));
            let (subject, agent, check) = (&finding.subject, finding.agent, &finding.check);
            lines.push(format!("{severity:8}  {subject}  {agent}/{check}{place}"));
            let details = [&finding.summary].into_iter().chain(&finding.evidence);
            lines.extend(details.map(|line| format!("          {line}")));
            lines.extend(finding.fix.iter().map(|fix| format!("       -> {fix}")));
            lines.push(String::new());
        }
        for UnknownResult { check, why } in &self.results.unknown {
            lines.push(format!("UNKNOWN   {check}: {why}"));
        }
        lines.push(self.summary());
        lines.iter().map(|line| printable(line) + "\n").collect()
    }

    fn summary(&self) -> String {
        let mut parts = vec![pluralise(self.workloads, "workload")];
        match (self.results.findings.len(), self.results.unknown.len()) {
            (0, 0) if self.workloads == 0 => parts.push("so there was nothing to check".into()),
            (0, 0) => parts.push("no findings".into()),
            (0, _) => {}
            (findings, _) => parts.push(pluralise(findings, "finding")),
        }
        if let count @ 1.. = self.results.unknown.len() {
            parts.push(format!("{} could not run", pluralise(count, "check")));
        }
        if let count @ 1.. = self.skipped.len() {
            parts.push(format!("{} skipped", pluralise(count, "input")));
        }
        parts.join(", ")
    }
}

/// Escapes the characters with which a manifest could control the terminal, forge a line or
/// reverse the text.
pub fn printable(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    for c in line.chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            text.extend(c.escape_default());
        } else {
            text.push(c);
        }
    }
    text
}
