//! What happens to an edited policy before it is saved: validation and the preview.

use crate::schedule::compute_intervals;
use crate::{RuleError, RuleSet};
use picket_core::manifest::AgentManifest;
use picket_core::policy::{PastDecision, Policy, PolicyProblem, Preview, preview};
use picket_core::rules::{RuleAnswer, RuleQuestion};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Computes the intervals of the draft's new freezes in a time zone, and returns all that must be
/// corrected before it is saved. A problem that `in_force` has too is left out, so that it cannot
/// block an urgent change elsewhere.
#[must_use]
pub fn check_draft(
    in_force: &Policy,
    draft: &mut Policy,
    manifests: &[AgentManifest],
    now: Timestamp,
) -> Vec<PolicyProblem> {
    let (mut found, mut without_zone) = (Vec::new(), Vec::new());
    for (index, freeze) in draft.freezes.iter_mut().enumerate() {
        if !in_force.freezes.contains(freeze)
            && let Err(why) = compute_intervals(&mut freeze.when, now)
        {
            found.push(PolicyProblem::about(
                format!("freezes.{index}.when.timezone"),
                why,
            ));
            without_zone.push(format!("freezes.{index}.when"));
        }
    }
    let known = in_force.problems();
    let is_news = |one: &PolicyProblem| !known.contains(one) && !without_zone.contains(&one.key);
    found.extend(draft.problems().into_iter().filter(is_news));
    found.extend(draft.manifest_problems(in_force, manifests));
    for (agent, text) in &draft.rules {
        if in_force.rules.get(agent) != Some(text) {
            found.extend(RuleSet::problems(text, &format!("rules.{agent}")));
        }
    }
    found
}

/// Returns what a draft that has passed [`check_draft`] would have changed about past decisions.
/// See [`picket_core::policy::preview`] for the arguments. It runs Cedar twice per decision, so call
/// it where blocking is allowed.
#[must_use]
pub fn preview_draft(
    in_force: &Policy,
    draft: &Policy,
    decisions: &[PastDecision],
    is_shown: impl Fn(&PastDecision) -> bool,
) -> Preview {
    let texts = in_force.rules.values().chain(draft.rules.values());
    let sets: BTreeMap<&str, Result<RuleSet, RuleError>> = texts
        .map(|text| (text.as_str(), RuleSet::parse(text, 0)))
        .collect();
    let evaluate = |text: &str, question: &RuleQuestion| match &sets[text] {
        Ok(set) => set.evaluate(question),
        // The leader, too, denies an action if it cannot read the rules.
        Err(why) => RuleAnswer {
            policy_version: 0,
            allowed: false,
            by: Vec::new(),
            errors: vec![why.to_string()],
        },
    };
    preview(in_force, draft, decisions, is_shown, evaluate)
}
