//! Formats a scan as SARIF 2.1.0.

use super::STDIN_NAME;
use super::report::{PlacedFinding, ScanReport};
use picket_agent_runtime::AgentProfile;
use picket_core::finding::FindingSeverity;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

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
    results: &'a [PlacedFinding],
}

/// Converts one finding at a time, because all results together would take much memory.
fn write_results<S: Serializer>(findings: &[PlacedFinding], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(findings.iter().map(to_result))
}

pub fn to_sarif<'a>(report: &'a ScanReport, agents: &[AgentProfile]) -> Sarif<'a> {
    let rules = agents.iter().flat_map(|agent| {
        agent.checks.iter().map(|check| {
            let tags = [&[agent.kind.as_str()][..], check.controls].concat();
            json!({"id": check.name, "properties": {"tags": tags}})
        })
    });
    let note = |level: &str, text: String| json!({"level": level, "message": {"text": text}});
    let unknown = (report.results.unknown.iter())
        .map(|one| note("error", format!("{} is unknown: {}", one.check, one.why)));
    let skipped = (report.skipped.iter())
        .map(|one| note("warning", format!("skipped {}: {}", one.place, one.why)));
    let run = Run {
        tool: json!({"driver": {
            "name": "picket",
            "version": env!("CARGO_PKG_VERSION"),
            "rules": Value::from_iter(rules),
        }}),
        invocations: json!([{
            "executionSuccessful": report.results.unknown.is_empty(),
            "toolExecutionNotifications": Value::from_iter(unknown.chain(skipped)),
        }]),
        results: &report.results.findings,
    };
    Sarif {
        schema: "https://json.schemastore.org/sarif-2.1.0.json",
        version: "2.1.0",
        runs: [run],
    }
}

fn to_result(PlacedFinding { finding, place }: &PlacedFinding) -> Value {
    let level = match finding.severity {
        // Not every code host knows suppressions.
        _ if finding.is_set_apart() => "note",
        FindingSeverity::Low => "note",
        FindingSeverity::Medium => "warning",
        FindingSeverity::High | FindingSeverity::Critical => "error",
    };
    let mut location = json!({"logicalLocations": [{"fullyQualifiedName": finding.subject}]});
    if let Some(place) = place.as_ref().filter(|place| place.file != STDIN_NAME) {
        location["physicalLocation"] = json!({
            "artifactLocation": {"uri": to_uri(&place.file)},
            "region": {"startLine": place.line.unwrap_or(1)},
        });
    }
    let fix = (finding.fix.as_ref()).map_or(String::new(), |fix| format!(" {fix}."));
    let suppression = match &finding.exception {
        Some(exception) => Some(json!({"kind": "inSource", "justification": exception.reason})),
        None => (finding.is_system)
            .then(|| json!({"kind": "external", "justification": "A system component"})),
    };
    json!({
        "ruleId": finding.check,
        "level": level,
        "message": {"text": format!("{}: {}.{fix}", finding.subject, finding.summary)},
        "locations": [location],
        "partialFingerprints": {"picketFinding/v1": finding.id},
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

fn to_uri(path: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    let scheme = if path.starts_with('/') { "file://" } else { "" };
    let encoded: String = path.trim_start_matches("./").bytes().map(encode).collect();
    format!("{scheme}{encoded}")
}
