//! Formats a scan for a terminal.

use super::groups::{INDENT, Listed, describe_groups};
use super::report::{PlacedFinding, ScanReport, UnknownResult, printable};
use picket_core::finding::Finding;
use picket_inventory::pluralise;
use picket_inventory::suspects::quote_for_shell;

impl ScanReport {
    /// Returns the lines, without a break after the last one.
    pub fn to_text(&self, lists_all: bool) -> String {
        let mut lines = if lists_all {
            self.each_finding()
        } else {
            self.each_check()
        };
        for UnknownResult { check, why } in &self.results.unknown {
            lines.push(format!("UNKNOWN   {check}: {why}"));
        }
        lines.push(self.summary());
        let lines = lines.into_iter().map(|line| printable(&line));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn each_check(&self) -> Vec<String> {
        let listed = self.results.findings.iter().map(|one| Listed {
            finding: &one.finding,
            name: one.finding.subject.clone(),
            label: one.place.as_ref().map(ToString::to_string),
        });
        let mut lines = describe_groups(&Vec::from_iter(listed));
        lines.extend(
            (!lines.is_empty())
                .then(|| "--all lists each finding with its fields and its patch".to_owned()),
        );
        lines
    }

    fn each_finding(&self) -> Vec<String> {
        let section = |finding: &Finding| match (&finding.exception, finding.is_system) {
            (Some(_), _) => Some("Exceptions:"),
            (None, true) => Some("System components, which need their privileges:"),
            (None, false) => None,
        };
        let mut all = Vec::from_iter(&self.results.findings);
        all.sort_by_key(|one| section(&one.finding));
        let mut lines = Vec::new();
        for findings in all.chunk_by(|a, b| section(&a.finding) == section(&b.finding)) {
            lines.extend(section(&findings[0].finding).map(str::to_owned));
            findings.iter().for_each(|one| describe(one, &mut lines));
        }
        lines
    }

    fn summary(&self) -> String {
        let mut parts = vec![pluralise(self.workloads, "workload")];
        let open = self.results.open().count();
        match (open, self.results.unknown.len()) {
            (0, 0) if self.workloads == 0 && !self.skipped.is_empty() => {}
            (0, 0) if self.workloads == 0 => parts.push("so there was nothing to check".into()),
            (0, 0) => parts.push("no findings".into()),
            (0, _) => {}
            (findings, _) => parts.push(pluralise(findings, "finding")),
        }
        if let count @ 1.. = self
            .results
            .findings
            .iter()
            .filter(|one| one.finding.is_set_apart())
            .count()
        {
            parts.push(format!("{count} listed apart"));
        }
        if let count @ 1.. = self.results.unknown.len() {
            parts.push(format!("{} could not run", pluralise(count, "check")));
        }
        if let count @ 1.. = self.skipped.len() {
            parts.push(format!("{} not checked", pluralise(count, "input")));
        }
        parts.join(", ")
    }
}

fn describe(
    PlacedFinding {
        finding,
        place,
        source,
    }: &PlacedFinding,
    lines: &mut Vec<String>,
) {
    let severity = finding.severity.to_string().to_uppercase();
    let place = place.as_ref().map_or(String::new(), |at| format!("  {at}"));
    let (subject, agent, check) = (&finding.subject, finding.agent, &finding.check);
    let source = source
        .as_ref()
        .map_or(String::new(), |at| format!(", deployed by {at}"));
    lines.push(format!(
        "{severity:8}  {subject}  {agent}/{check}{place}{source}"
    ));
    lines.extend(
        finding
            .part_of
            .iter()
            .map(|other| format!("{INDENT}The finding about {other} has the same cause")),
    );
    if let Some(exception) = &finding.exception {
        let until = exception.expires.to_rfc3339();
        lines.push(format!("{INDENT}until {until}: {}", exception.reason));
    }
    // The summary of an attack path may be the path itself.
    let chain = Some(finding.chain.join(" → ")).filter(|chain| !finding.summary.contains(chain));
    let details = [&finding.summary]
        .into_iter()
        .chain(&chain)
        .chain(&finding.evidence);
    lines.extend(details.map(|line| format!("{INDENT}{line}")));
    lines.extend(finding.paths.iter().map(|path| format!("       at {path}")));
    lines.extend(finding.fix.iter().map(|fix| format!("       -> {fix}")));
    lines.extend(patch_command(finding).map(|command| format!("{INDENT}{command}")));
    lines.push(String::new());
}

/// Returns the command that applies a finding's patch.
pub fn patch_command(finding: &Finding) -> Option<String> {
    let (patch, kind) = finding.patch.as_ref().zip(finding.patch_type())?;
    let (mut target, mut is_fixed) = (vec![finding.subject.as_str()], false);
    if let [namespace, kind, _] = finding.subject.splitn(3, '/').collect::<Vec<_>>()[..] {
        target = vec!["-n", namespace, &finding.subject[namespace.len() + 1..]];
        is_fixed = matches!(kind, "Job" | "Pod");
    }
    let target = Vec::from_iter(target.into_iter().map(quote_for_shell)).join(" ");
    let patch = format!("--type {kind} -p {}", quote_for_shell(patch));
    // The API server refuses to change these, so the command prints the manifest of a new one.
    Some(match is_fixed {
        true => {
            format!("kubectl get {target} -o yaml | kubectl patch --local -f - -o yaml {patch}")
        }
        false => format!("kubectl patch {target} {patch}"),
    })
}
