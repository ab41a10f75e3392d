//! Formats a scan for a terminal.

use super::report::{PlacedFinding, ScanReport, UnknownResult, printable};
use picket_core::finding::Finding;
use picket_inventory::pluralise;
use picket_inventory::suspects::quote_for_shell;

/// Further findings get one line each.
const DETAILED_MAX: usize = 20;
const INDENT: &str = "          ";

impl ScanReport {
    /// Returns the lines, without a break after the last one.
    pub fn to_text(&self, details_all: bool) -> String {
        let mut lines = Vec::new();
        let all = self.results.findings.iter();
        let (apart, open): (Vec<_>, Vec<_>) = all.partition(|one| one.finding.is_set_apart());
        let (excepted, system): (Vec<_>, Vec<_>) = apart
            .into_iter()
            .partition(|one| one.finding.exception.is_some());
        let detailed = if details_all {
            open.len()
        } else {
            open.len().min(DETAILED_MAX)
        };
        for (heading, findings, has_details) in [
            (None, &open[..detailed], true),
            (
                Some("Further findings, whose details --all prints:"),
                &open[detailed..],
                false,
            ),
            (
                Some("System components, which need their privileges:"),
                &system[..],
                details_all,
            ),
            (Some("Exceptions:"), &excepted[..], details_all),
        ] {
            lines.extend(heading.filter(|_| !findings.is_empty()).map(str::to_owned));
            for placed in findings {
                describe(placed, has_details, &mut lines);
            }
            if !has_details && !findings.is_empty() {
                lines.push(String::new());
            }
        }
        for UnknownResult { check, why } in &self.results.unknown {
            lines.push(format!("UNKNOWN   {check}: {why}"));
        }
        lines.push(self.summary());
        let lines = lines.into_iter().map(|line| printable(&line));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn summary(&self) -> String {
        let mut parts = vec![pluralise(self.workloads, "workload")];
        let open = self.results.open().count();
        match (open, self.results.unknown.len()) {
            (0, 0) if self.workloads == 0 => parts.push("so there was nothing to check".into()),
            (0, 0) => parts.push("no findings".into()),
            (0, _) => {}
            (findings, _) => parts.push(pluralise(findings, "finding")),
        }
        if let count @ 1.. = self.results.findings.len() - open {
            parts.push(format!("{count} listed apart"));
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

fn describe(
    PlacedFinding { finding, place }: &PlacedFinding,
    has_details: bool,
    lines: &mut Vec<String>,
) {
    let severity = finding.severity.to_string().to_uppercase();
    let place = place.as_ref().map_or(String::new(), |at| format!("  {at}"));
    let (subject, agent, check) = (&finding.subject, finding.agent, &finding.check);
    let container = finding.container.as_ref().filter(|_| !has_details);
    let container = container.map_or(String::new(), |name| format!(" ({name})"));
    lines.push(format!(
        "{severity:8}  {subject}{container}  {agent}/{check}{place}"
    ));
    if let Some(exception) = &finding.exception {
        let until = exception.expires.to_rfc3339();
        lines.push(format!("{INDENT}until {until}: {}", exception.reason));
    }
    if !has_details {
        return;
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
    let mut words = vec!["kubectl", "patch"];
    match finding.subject.splitn(3, '/').collect::<Vec<_>>()[..] {
        [namespace, _, _] => {
            words.extend(["-n", namespace, &finding.subject[namespace.len() + 1..]])
        }
        _ => words.push(&finding.subject),
    }
    words.extend(["--type", kind, "-p", patch]);
    let words: Vec<_> = words.into_iter().map(quote_for_shell).collect();
    Some(words.join(" "))
}
