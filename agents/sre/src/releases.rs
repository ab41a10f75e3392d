//! Judges a release by comparing its pods with the old ones, and with their own first requests.

use picket_agent_runtime::causes::{DiagnosticSignEvaluator, Observation};
use picket_core::clues::{Difference, RequestCounts};
use picket_core::evidence::EvidenceSource;
use picket_core::incident::ChangeKind;
use picket_core::time::Timestamp;

fn released_at(signs: &DiagnosticSignEvaluator<'_>) -> Option<Timestamp> {
    let changes = signs.context.changes.iter();
    let own = changes.filter(|c| c.kind == ChangeKind::Deployment && &c.service == signs.service);
    own.map(|change| change.at).max()
}

fn good_start(signs: &DiagnosticSignEvaluator<'_>) -> Option<RequestCounts> {
    signs.clues()?.good_start_since(released_at(signs)?)
}

pub fn observe_revisions(signs: &DiagnosticSignEvaluator<'_>) -> Observation {
    let contrast = signs.clues().and_then(|clues| clues.contrast());
    let Some(contrast) = contrast.filter(|one| one.by != Difference::OldRevision) else {
        return signs.observation_without_data("the requests by revision");
    };
    let (is_new, text) = (contrast.by == Difference::NewRevision, contrast.to_string());
    signs.observation_from_condition(is_new, EvidenceSource::Facts, None, text.clone(), text)
}

pub fn served_until_dependency_failed(signs: &DiagnosticSignEvaluator<'_>) -> bool {
    signs.dependency_outage().is_some() && good_start(signs).is_some()
}

/// Returns what else may have broken the pods of a release.
pub fn reason_to_doubt_release(signs: &DiagnosticSignEvaluator<'_>) -> Option<String> {
    if let Some(callee) = signs.dependency_outage() {
        return Some(format!("{}, which it calls, fails too", callee.name));
    }
    let clues = signs.clues()?;
    if clues
        .contrast()
        .is_some_and(|one| one.by == Difference::NewRevision)
    {
        return None;
    }
    // A callee is faster than its caller.
    let may_be_callee = |other| {
        let theirs = signs
            .context
            .readings
            .get(other)
            .and_then(|r| r.clues.as_ref());
        theirs.is_some_and(|theirs| {
            !theirs.is_well(theirs.recent()) && theirs.usual_ms < clues.usual_ms
        })
    };
    let has_worse_neighbour =
        clues.callees_unknown && signs.incident.services.iter().any(may_be_callee);
    let why = match () {
        () if good_start(signs).is_some() => "the new pods served well at first",
        () if released_at(signs).is_some_and(|at| clues.old_pods_fail_too(at)) => {
            "the old pods do no better"
        }
        () if signs.follows_neighbour() || has_worse_neighbour => {
            "a workload that it may call fails too"
        }
        () if clues.is_amid_shared_fault => "unrelated workloads suffer at the same time",
        () => return None,
    };
    Some(why.to_owned())
}
