//! Formats a scan as SARIF 2.1.0, with all that GitHub's code scanning requires.

use super::files::{canonical, repository_of};
use super::report::{PlacedFinding, ScanReport};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use picket_agent_runtime::AgentProfile;
use picket_core::finding::{FindingSeverity, title_of};
use picket_core::ids::AgentKind;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::path::Path;

/// GitHub refuses a run or a rule with more.
const RESULTS_MAX: usize = 25_000;
const TAGS_MAX: usize = 20;

#[derive(Serialize)]
pub struct Sarif<'a> {
    #[serde(rename = "$schema")]
    schema: &'static str,
    version: &'static str,
    runs: [Run<'a>; 1],
}

#[derive(Serialize)]
struct Run<'a> {
    tool: Value,
    invocations: Value,
    #[serde(serialize_with = "write_results")]
    results: Vec<&'a PlacedFinding>,
}

/// Converts one finding at a time, because all results together would take much memory.
fn write_results<S: Serializer>(findings: &[&PlacedFinding], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(findings.iter().copied().map(to_result))
}

pub fn to_sarif<'a>(report: &'a ScanReport, agents: &[AgentProfile]) -> Sarif<'a> {
    let own = report
        .results
        .findings
        .iter()
        .filter(|one| one.finding.part_of.is_none());
    let mut results = Vec::from_iter(own);
    let rules: Value = (agents.iter())
        .flat_map(|agent| {
            agent
                .checks
                .iter()
                .map(|check| to_rule(agent.kind, check, &results))
        })
        .collect();
    let left_out = results.drain(RESULTS_MAX.min(results.len())..).count();
    let note = |level: &str, text: String| json!({"level": level, "message": {"text": text}});
    let unknown = (report.results.unknown.iter())
        .map(|one| note("error", format!("{} is unknown: {}", one.check, one.why)));
    let skipped = (report.skipped.iter())
        .map(|one| note("warning", format!("skipped {}: {}", one.place, one.why)));
    let cut = (left_out > 0).then(|| {
        note(
            "warning",
            format!("{left_out} less important findings are left out"),
        )
    });
    let run = Run {
        tool: json!({"driver": {
            "name": "picket",
            "version": env!("CARGO_PKG_VERSION"),
            "rules": rules,
        }}),
        invocations: json!([{
            "executionSuccessful": report.results.unknown.is_empty(),
            "toolExecutionNotifications": Value::from_iter(unknown.chain(skipped).chain(cut)),
        }]),
        results,
    };
    Sarif {
        schema: "https://json.schemastore.org/sarif-2.1.0.json",
        version: "2.1.0",
        runs: [run],
    }
}

/// A check has no text but that of its findings, so its worst one is the example.
fn to_rule(agent: AgentKind, check: &picket_agent_runtime::Check, all: &[&PlacedFinding]) -> Value {
    let own = all
        .iter()
        .map(|one| &one.finding)
        .filter(|one| one.check == check.name);
    let worst = own
        .rev()
        .max_by_key(|one| (one.needs_attention(), one.severity));
    let about = format!(
        "Picket's {agent} agent reports this with its check {}.",
        check.name
    );
    let example = worst.map_or(String::new(), |one| {
        format!(" For example: {:.800}.", one.summary)
    });
    let help = worst.and_then(|one| one.fix.clone());
    let kind = if agent == AgentKind::SecOps {
        "security"
    } else {
        "reliability"
    };
    let tags = [agent.as_str(), kind]
        .into_iter()
        .chain(check.controls.iter().copied());
    let mut properties = json!({"tags": Value::from_iter(tags.take(TAGS_MAX))});
    if agent == AgentKind::SecOps {
        properties["security-severity"] = json!(match worst.map(|one| one.severity) {
            Some(FindingSeverity::Critical) => "9.5",
            Some(FindingSeverity::High) => "8.0",
            Some(FindingSeverity::Medium) | None => "5.5",
            Some(FindingSeverity::Low) => "2.0",
        });
    }
    json!({
        "id": check.name,
        "name": check.name,
        "shortDescription": {"text": title_of(check.name)},
        "fullDescription": {"text": format!("{about}{example}")},
        "help": {"text": help.unwrap_or(about)},
        "properties": properties,
    })
}

fn to_result(
    PlacedFinding {
        finding,
        place,
        source,
    }: &PlacedFinding,
) -> Value {
    let level = match finding.severity {
        // Not every code host knows suppressions.
        _ if finding.is_set_apart() => "note",
        FindingSeverity::Low => "note",
        FindingSeverity::Medium => "warning",
        FindingSeverity::High | FindingSeverity::Critical => "error",
    };
    // GitHub refuses a result without a file, so an object of a cluster stands in for one.
    let uri = to_uri(place.as_ref().map_or(&finding.subject, |place| &place.file));
    let line = place.as_ref().and_then(|place| place.line).unwrap_or(1);
    let location = json!({
        "logicalLocations": [{"fullyQualifiedName": finding.subject}],
        "physicalLocation": {
            "artifactLocation": {"uri": uri},
            "region": {"startLine": line, "startColumn": 1, "endLine": line, "endColumn": 2},
        },
    });
    let within = source
        .as_ref()
        .map_or(String::new(), |source| format!(" in {source}"));
    let fix = (finding.fix.as_ref()).map_or(String::new(), |fix| format!(" {fix}."));
    let suppression = match &finding.exception {
        Some(exception) => Some(json!({"kind": "inSource", "justification": exception.reason})),
        None => (finding.is_system)
            .then(|| json!({"kind": "external", "justification": "A system component"})),
    };
    json!({
        "ruleId": finding.check,
        "level": level,
        "message": {"text": format!("{}{within}: {}.{fix}", finding.subject, finding.summary)},
        "locations": [location],
        "partialFingerprints": {"picketFinding/v1": finding.id, "primaryLocationLineHash": format!("{}{within}", finding.id)},
        "suppressions": Value::from_iter(suppression),
        "properties": {
            "controls": finding.controls,
            "paths": finding.paths,
            "patch": finding.patch,
            "rank": finding.rank,
            "chain": finding.chain,
        },
    })
}

/// All but `/` and the characters that RFC 3986 calls unreserved.
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Code hosts resolve a path from the root of the repository.
fn to_uri(path: &str) -> String {
    let real = canonical(Path::new(path));
    let inside = repository_of(&real)
        .filter(|_| real.is_absolute())
        .and_then(|root| real.strip_prefix(root).ok()?.to_str());
    let path = inside.unwrap_or(path.trim_matches(['<', '>']));
    let scheme = if path.starts_with('/') { "file://" } else { "" };
    let encoded = utf8_percent_encode(path.trim_start_matches("./"), ESCAPED_IN_PATH);
    format!("{scheme}{encoded}")
}
