//! Runs the checks, and holds their results.

use picket_agent_runtime::{AgentProfile, CheckInputs, Supplied};
use picket_agent_secops::Standard;
use picket_core::finding::Finding;
use picket_core::time::Timestamp;
use picket_inventory::{ClusterObjects, ProblemSubject};
use picket_manifests::{Place, Skipped};
use serde::Serialize;

/// What the checks of some agents found.
#[derive(Debug, Default, Serialize)]
pub struct CheckResults {
    /// In the order of [`Finding::order`].
    pub findings: Vec<PlacedFinding>,
    pub unknown: Vec<UnknownResult>,
    /// The objects of manifests that the checks could not judge, each with the reason.
    #[serde(skip)]
    pub unchecked: Vec<(ProblemSubject, String)>,
}

#[derive(Debug, Serialize)]
pub struct PlacedFinding {
    #[serde(flatten)]
    pub finding: Finding,
    /// Where the manifest of the subject starts.
    #[serde(flatten)]
    pub place: Option<Place>,
    /// The overlay or the chart that deploys the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// A check that could not read what it needs.
#[derive(Debug, Serialize)]
pub struct UnknownResult {
    pub check: &'static str,
    pub why: String,
}

impl CheckResults {
    pub fn new(agents: &[AgentProfile], objects: &ClusterObjects, now: Timestamp) -> Self {
        Self::with_supplied(agents, objects, Supplied::none(), now)
    }

    pub fn with_supplied(
        agents: &[AgentProfile],
        objects: &ClusterObjects,
        supplied: &Supplied,
        now: Timestamp,
    ) -> Self {
        let mut inputs = CheckInputs::new(None, objects, now);
        inputs.supplied = supplied;
        let inputs = &inputs;
        let (mut findings, mut unknown) = (Vec::<Finding>::new(), Vec::new());
        for agent in agents {
            let first = findings.len();
            for check in agent.checks {
                match check.evaluate(agent.kind, inputs) {
                    Ok(found) => findings.extend(found),
                    Err(why) => unknown.push(UnknownResult {
                        check: check.name,
                        why,
                    }),
                }
            }
            let weights = (agent.weigh)(inputs);
            findings[first..]
                .iter_mut()
                .for_each(|one| one.weigh(&weights));
        }
        // A standard predicts Pod Security Admission, which reads no annotations.
        if supplied.get::<Standard>().is_some() {
            for finding in &mut findings {
                if finding.exception.take().is_some() {
                    finding.summary += "; --standard ignores its exception, as admission does";
                }
            }
        }
        findings.sort_by_cached_key(|found| (found.order(), found.subject.clone()));
        let placed = |finding| PlacedFinding {
            finding,
            place: None,
            source: None,
        };
        let findings = findings.into_iter().map(placed).collect();
        Self {
            findings,
            unknown,
            unchecked: Vec::new(),
        }
    }

    /// Returns the findings that need attention.
    pub fn open(&self) -> impl Iterator<Item = &Finding> {
        let all = self.findings.iter().map(|placed| &placed.finding);
        all.filter(|finding| finding.needs_attention())
    }
}

/// The result of a scan, printed as text, JSON or SARIF.
#[derive(Debug, Default, Serialize)]
pub struct ScanReport {
    pub workloads: usize,
    #[serde(skip)]
    pub objects: usize,
    #[serde(flatten)]
    pub results: CheckResults,
    pub skipped: Vec<Skipped>,
}

/// Escapes the characters with which a manifest could control the terminal, forge a line or
/// reverse the text.
pub fn printable(line: &str) -> String {
    // Most lines are plain ASCII, and a large scan prints hundreds of thousands.
    let mut rest = line.as_bytes();
    while let [b' '..=b'~', more @ ..] = rest {
        rest = more;
    }
    if rest.is_empty() {
        return line.to_owned();
    }
    let mut text = String::with_capacity(line.len());
    for c in line.chars() {
        if !picket_core::visible::is_visible(c) {
            text.extend(c.escape_default());
        } else {
            text.push(c);
        }
    }
    text
}
