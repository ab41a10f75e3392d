//! The fifth step: what speaks against an action. Each remedy has a file; this one has what holds
//! for all of them.

mod capacity;
mod restart;
mod rollback;
mod waits;

use super::candidates::{Candidate, Ground};
use super::facts::Facts;
use crate::circumstances::{
    is_protected, reason_to_wait, step_on_template, unsupported_workload_kind_reason,
};
use crate::experience::repeated_failure;
use picket_core::action::RemediationKind as Kind;
use picket_core::anomaly::Symptom;
use picket_core::change::WayBack;
use picket_core::decided::{Question, Rule};
use picket_core::ids::ServiceId;
use picket_core::mitigation::MITIGATION;
use picket_core::rules;

/// A pod is taken out of its Service only after some failed probes, by default three in 30 s.
const READINESS_LAG_MS: i64 = 30_000;
/// A caller that served this long without a dependency does not fail for lack of it.
const OUTAGE_LEAD_MS_MAX: i64 = 30 * 60_000;
/// A change that came this much later than a crash has not caused it.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// The strongest first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Force {
    /// A veto by the runbook of the error, in its own sentence.
    Advice,
    /// The action would not help, or would do harm.
    Veto,
    /// It is too early to tell.
    Wait,
    /// Picket cannot rule this out, so a person decides.
    Doubt,
}

impl Force {
    pub const fn question(self) -> Question {
        match self {
            Self::Advice | Self::Veto => Question::Veto,
            Self::Wait => Question::Wait,
            Self::Doubt => Question::Doubt,
        }
    }

    pub fn raise(self, rule: &'static str, why: impl Into<String>) -> Objection {
        Objection {
            force: self,
            rule,
            why: why.into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Objection {
    pub force: Force,
    pub rule: &'static str,
    /// A clause, except that of a runbook.
    pub why: String,
}

type Rules = &'static [Rule<fn(&Facts<'_>, &Candidate) -> Option<String>>];
type Table = &'static [(Force, Rules)];

/// The engine has checked these for the remedy of a catalogued cause.
const OF_MITIGATIONS: Table = &[(
    Force::Veto,
    rules![cannot_be_done, did_not_help, suspect_explains_it],
)];
const OF_ALL: Table = &[(Force::Veto, rules![sibling_stands_out])];
const OF_NEW_PODS: Table = &[(Force::Veto, rules![dependency_failed_first])];

/// Returns the strongest first, and otherwise in the order of the rules.
pub(crate) fn objections_to(candidate: &Candidate, facts: &Facts<'_>) -> Vec<Objection> {
    const OF_RELEASE: &[Table] = &[OF_NEW_PODS, rollback::CLEAR_THE_RELEASE, rollback::RULES];
    let action = &candidate.action;
    let own: &[Table] = match action.kind() {
        Kind::RolloutRestart if is_leaking(facts, candidate) => &[restart::ALWAYS],
        Kind::RolloutRestart => &[OF_NEW_PODS, restart::UNLESS_LEAKING, restart::ALWAYS],
        Kind::Rollback => OF_RELEASE,
        Kind::Change if step_on_template(action, &action.service).is_some() => OF_RELEASE,
        Kind::Scale | Kind::SetReplicaBounds => &[capacity::RULES],
        _ => &[],
    };
    let tables = OF_MITIGATIONS.iter().filter(|_| !is_catalogued(candidate));
    let tables = tables.chain(OF_ALL).chain(own.iter().copied().flatten());
    raise(tables.chain(waits::RULES), candidate, facts)
}

/// Returns what clears a release of the blame. That matters even if no rollback is possible.
pub(crate) fn objections_to_blame(candidate: &Candidate, facts: &Facts<'_>) -> Vec<Objection> {
    let tables = [OF_ALL, OF_NEW_PODS, rollback::CLEAR_THE_RELEASE];
    raise(tables.into_iter().flatten(), candidate, facts)
}

fn raise(
    tables: impl Iterator<Item = &'static (Force, Rules)>,
    candidate: &Candidate,
    facts: &Facts<'_>,
) -> Vec<Objection> {
    let mut all = Vec::new();
    for &(force, rules) in tables {
        for rule in rules {
            all.extend((rule.test)(facts, candidate).map(|why| force.raise(rule.name, why)));
        }
    }
    all.sort_by_key(|objection| objection.force);
    all
}

/// A process that is seen to use up its memory is at fault, whatever happens around it.
fn is_leaking(facts: &Facts<'_>, candidate: &Candidate) -> bool {
    let memory = [Symptom::MemoryHigh, Symptom::OomKilled];
    is_catalogued(candidate) && facts.scene.shows(&candidate.action.service, &memory)
}

const fn is_catalogued(candidate: &Candidate) -> bool {
    matches!(candidate.ground, Ground::Cause(_))
}

fn cannot_be_done(facts: &Facts<'_>, Candidate { action, .. }: &Candidate) -> Option<String> {
    let (context, one) = (facts.scene.context, &action.service);
    let is_known = (context.facts.as_ref()).is_none_or(|all| all.services.contains_key(one));
    let is_job = matches!(one.kind(), Some("Job" | "CronJob" | "Pod" | "Node"));
    if !is_known || is_job || one.namespace.is_empty() || is_protected(one, context) {
        return Some("Picket may not change it".to_owned());
    }
    unsupported_workload_kind_reason(one)
        .or_else(|| reason_to_wait(action, context))
        .or_else(|| repeated_failure((MITIGATION, "such harm"), action, context))
}

fn did_not_help(facts: &Facts<'_>, Candidate { action, .. }: &Candidate) -> Option<String> {
    (facts.was_tried(action.kind(), &action.service)).then(|| "it has been tried already".into())
}

/// A change that only a person can take back explains the harm better than a guess does.
fn suspect_explains_it(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let context = facts.scene.context;
    let failure = context
        .readings
        .values()
        .find_map(|known| known.failure.as_deref())?;
    let best = failure.suspects.first().filter(|best| !best.is_hinted)?;
    let (object, action) = (&best.change.object, &candidate.action);
    let crashed_before = facts.scene.anomalies(&action.service).any(|a| {
        matches!(a.symptom, Symptom::CrashLoop | Symptom::Restarts)
            && best.change.at.since_ms(a.onset) > CLOCK_SKEW_MS_MAX
    });
    if crashed_before && best.repeated_by.is_none() {
        return None;
    }
    let is_better = match best.way_back {
        _ if failure.rival().is_some() => context.mitigations.tried.is_empty(),
        WayBack::Revert(_) | WayBack::Restore(_) | WayBack::OwnRemedy => false,
        // The template is not what has changed.
        _ if action.kind() == Kind::Rollback && action.service == best.workload => true,
        _ => match candidate.ground {
            Ground::Measured => false,
            Ground::Runbook => best.is_certain,
            _ => true,
        },
    };
    is_better.then(|| {
        format!(
            "the trouble began with a change of {} {:.80}",
            object.kind, object.name
        )
    })
}

fn sibling_stands_out(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let origin = facts.place.origin.workload_name();
    (facts.place.spared.as_ref() == Some(&candidate.action.service))
        .then(|| format!("{origin}, which shares its Service, is the one that stands out"))
}

/// New pods need their dependencies to start, so replacing the old ones can turn a partial outage
/// into a total one.
fn dependency_failed_first(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let (scene, caller) = (facts.scene, &candidate.action.service);
    // One bad image can stop a caller and its dependency together. Then each needs its rollback.
    let release = facts.release(caller).filter(|it| it.came_with_harm);
    // A workload that was applied again has no earlier revision that would date its release.
    let restored = step_on_template(&candidate.action, caller).map(|step| step.good_until);
    let released_at = release.map(|release| release.at).or(restored);
    let latest = match released_at.filter(|_| rollback::pods_fail(facts, candidate)) {
        Some(at) => at.plus_ms(-READINESS_LAG_MS),
        None => facts.harm.since.plus_ms(facts.blur_ms + READINESS_LAG_MS),
    };
    let in_time = facts.harm.since.plus_ms(-OUTAGE_LEAD_MS_MAX)..=latest;
    let failed_first = |callee: &ServiceId| {
        scene.down_since(callee).is_some_and(|since| {
            // Of two that call each other, one must get its step.
            let waits_for_caller = scene.callees(callee).contains(caller)
                && scene.down_since(caller).is_some_and(|own| own <= since);
            in_time.contains(&since) && !waits_for_caller
        })
    };
    let mut callees = scene.callees(caller);
    let is_untraced = scene.clues(caller).is_some_and(|c| c.callees_unknown);
    let root = &scene.incident.service;
    let mut calls = "calls";
    if is_untraced && callees.is_empty() && root != caller {
        callees.insert(root.clone());
        calls = "may call";
    }
    let repaired = candidate.action.workloads();
    callees.retain(|callee| callee == caller || !repaired.contains(callee));
    let callee = callees.into_iter().find(failed_first)?;
    Some(format!(
        "{}, which it {calls}, failed first and is still down",
        callee.workload_name()
    ))
}

/// Only a change, a comparison or a runbook can speak for an action in spite of this.
fn lies_outside(facts: &Facts<'_>, candidate: &Candidate) -> Option<String> {
    let why = match &facts.place.outside {
        Some(host) => format!("the fault is outside the cluster, at {host:.80}"),
        None if facts.place.has_unknown_callee => {
            "it waits for a service that Picket cannot see".to_owned()
        }
        None => return None,
    };
    (!matches!(candidate.ground, Ground::Measured | Ground::Runbook)).then_some(why)
}
