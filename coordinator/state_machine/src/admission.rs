//! Checks the limits against the current state: when an action is proposed, when its scope is
//! granted, after an approval, and when it is claimed.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{
    agent_limits, approval_wait, budget, change, confinement, containment, cooldown, facts,
    first_cluster, guard, history_limits, obstacles, origin, playbook, restore_gate, shared_revert,
};
use picket_core::action::RemediationKind;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::{
    LimitRule, RolloutCost, Violation, check_age, check_confidence, check_cooldown, check_target,
    cost_pods, is_left_to_approver,
};
use picket_core::origin::NeededApproval;
use picket_core::severity::{Severity, assess_severity};

/// Returns the method for counting the pods that a rollout takes down. It depends on the group's
/// rule level.
fn disrupted_pods_counting_method(state: &State) -> RolloutCost {
    if state.rule_level() < RuleLevel::ROLLOUT_COST {
        RolloutCost::Quarter
    } else if state.rule_level() < RuleLevel::BUDGET_SHARES {
        RolloutCost::MaxUnavailable
    } else {
        RolloutCost::Strategy
    }
}

/// Returns the number of pods that the action would make unavailable, based on the newest cluster
/// facts. An undo keeps the cost of the action that it reverses [M14].
pub(crate) fn current_pod_cost(state: &State, entry: &Entry) -> u32 {
    if entry.is_undo() {
        return entry.view.cost_pods;
    }
    let action = entry.view.work.action();
    if action.kind() == RemediationKind::Change {
        return change::first_share(state, entry).map_or(0, |(_, pods)| pods);
    }
    facts::of_service(state, &action.service).map_or(0, |facts| {
        cost_pods(disrupted_pods_counting_method(state), action, facts)
    })
}

/// Returns the highest of three severities: the agent's assessment, the coordinator's own from the
/// newest cluster facts, and that of the incident's other open entries [M6].
pub(crate) fn current_severity(state: &State, entry: &Entry) -> Severity {
    let proposal = &entry.view.proposal;
    let facts = facts::of_service(state, &proposal.action.service);
    let own = assess_severity(
        &proposal.symptoms,
        proposal.services_degraded as usize,
        facts,
    );
    let before = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.view.proposal.incident == proposal.incident)
        .filter(|e| !e.view.is_only_suggested() && !e.is_step());
    before
        .map(|e| {
            // While a person decides about one action, no other of its incident needs less.
            if e.id() == entry.id() {
                e.view.severity
            } else {
                e.view.policy_severity()
            }
        })
        .fold(entry.view.severity.more_severe(own), Severity::more_severe)
}

/// Returns true if an operator must approve the action: because of its origin, the phase or
/// the severity, because it reverses an action of the last hour, because its workload is protected
/// (I13) or on hold, because of its remedy, or because the same action has no good grade in another
/// cluster.
pub(crate) fn needs_approval(state: &State, entry: &Entry) -> bool {
    origin::needs_approval(state, entry)
        || state.settings.needs_approval(entry.view.severity)
        || agent_limits::needs_approval(state, entry)
        || history_limits::oscillation_violation(state, entry).is_some()
        || guard::needs_approval(state, entry)
        || !containment::approval_reasons(state, entry).is_empty()
        || first_cluster::approval_reason(state, entry).is_some()
}

/// Returns how many different operators must approve at the current severity.
pub(crate) fn approvers_needed(state: &State, entry: &Entry) -> usize {
    let listed = &state.settings.two_person_severities;
    // An action without a diagnosis needs as many approvers as an offer, which counts as severity 2.
    if listed.contains(&entry.view.policy_severity().number())
        || (listed.contains(&2) && origin::rules(state, entry).lacks_diagnosis)
    {
        2
    } else {
        1
    }
}

/// Returns true if a needed approval is missing. A rising severity can make one approval
/// insufficient.
pub(crate) fn lacks_approval(state: &State, entry: &Entry) -> bool {
    (needs_approval(state, entry) || !beyond_standing_approval(state, entry).is_empty())
        && !has_approval(state, entry)
}

/// Returns the waived limits of an entry that could run under a standing approval. That waives
/// nothing, because nobody would see the violation.
pub(crate) fn beyond_standing_approval(state: &State, entry: &Entry) -> Vec<Violation> {
    match origin::rules(state, entry).approval {
        NeededApproval::UnlessStanding => waived_violations(state, entry),
        _ => Vec::new(),
    }
}

/// Returns true if enough operators approved exactly this action, and no STOP was set since.
pub(crate) fn has_approval(state: &State, entry: &Entry) -> bool {
    entry.is_approved_in_stop_epoch(state.stop.epoch)
        && entry.approver_count() >= approvers_needed(state, entry)
}

/// Returns every limit that the entry violates. For an undo, only STOP and a pending restore are
/// checked here: it inherits the original action's disruption budget, and cooldowns and autonomy
/// phases do not apply. The age of the cluster facts is checked when the undo is claimed.
pub(crate) fn limit_violations(state: &State, entry: &Entry) -> Vec<Violation> {
    let mut broken = named_violations(state, entry);
    broken.retain(|violation| !is_waived_by_approval(state, entry, violation));
    broken.extend(playbook::violation(state, entry));
    broken
}

/// Returns the violated limits that do not deny the action, because its approver decides.
pub(crate) fn waived_violations(state: &State, entry: &Entry) -> Vec<Violation> {
    let mut broken = named_violations(state, entry);
    broken.retain(|violation| is_waived_by_approval(state, entry, violation));
    broken
}

fn is_waived_by_approval(state: &State, entry: &Entry, violation: &Violation) -> bool {
    let proposal = &entry.view.proposal;
    let known = facts::of_service(state, &proposal.action.service);
    let rules = origin::rules(state, entry);
    // An unattended run waits for the warm-up, which is no reason to wake a person.
    let is_offered_playbook = rules.approval == NeededApproval::UnlessStanding
        && (violation.rule != LimitRule::ColdStart
            || needs_approval(state, entry)
            || has_approval(state, entry));
    state.rule_level() >= RuleLevel::WAIVERS
        && is_left_to_approver(
            violation.rule,
            proposal,
            rules.lacks_diagnosis || is_offered_playbook,
            known,
        )
}

fn named_violations(state: &State, entry: &Entry) -> Vec<Violation> {
    let broken = check_limits(state, entry);
    if state.rule_level() < RuleLevel::NAMED_SETTINGS {
        return broken;
    }
    let kind = entry.view.work.action().kind();
    let mut named: Vec<_> = broken
        .into_iter()
        .map(|violation| violation.with_setting_name(kind, state.wording()))
        .collect();
    for own in agent_limits::find_violations(state, entry) {
        if named.iter().all(|mesh| mesh.rule != own.rule) {
            named.push(own);
        }
    }
    named
}

/// Refuses a revert whose digest the newest facts do not list, so that no agent chooses its values.
fn missing_offer_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let action = entry.view.work.action();
    let digest = action.remediation.revert()?.digest();
    let known = facts::of_service(state, &action.service)?;
    let forgotten =
        is_planted(Fault::OfferOnlyAtProposal) && entry.view.state == EntryState::Permitted;
    (!forgotten && !known.reverts.contains(&digest)).then(|| {
        let why = state.wording().revert_not_offered(&action.service);
        Violation::new(LimitRule::NotPossible, None, why)
    })
}

fn check_limits(state: &State, entry: &Entry) -> Vec<Violation> {
    let now = state.now();
    let rules = &state.settings.limits;
    let mut broken = Vec::new();
    broken.extend(restore_gate::blocking_violation(state));
    if state.stop.set
        && !(entry.is_undo() && state.stop.keep_undos)
        && !is_planted(Fault::ClaimWithoutStopEpoch)
    {
        broken.push(Violation::new(
            LimitRule::Stopped,
            Some(Invariant::I9),
            state.wording().stopped(&state.stop.by),
        ));
    }
    if entry.is_undo() {
        return broken;
    }
    let (proposal, action, cluster) = (
        &entry.view.proposal,
        entry.view.work.action(),
        entry.cluster(),
    );
    let kind = action.kind();
    broken.extend(origin::violation(state, entry));
    broken.extend(check_confidence(
        rules,
        kind,
        proposal.confidence,
        state.wording(),
    ));
    broken.extend(history_limits::find_violations(state, entry));
    let cooling = cooldown::ends_at(state, entry);
    broken.extend(check_cooldown(
        kind,
        &action.service,
        cooling,
        now,
        state.wording(),
    ));
    let (cooling, max) = (state.cooldowns.len(), state.settings.cooldowns_max);
    if cooling >= max && !state.cooldowns.contains_key(&action.service) {
        let why = state.wording().too_many_cooldowns(cooling, max);
        broken.push(Violation::new(
            LimitRule::Capacity,
            Some(Invariant::I5),
            why,
        ));
    }
    let Some(facts) = state.clusters.get(cluster).and_then(|b| b.facts.as_ref()) else {
        broken.push(Violation::new(
            LimitRule::StaleFacts,
            Some(Invariant::I11),
            state.wording().no_facts(cluster),
        ));
        return broken;
    };
    let read_at = origin::evidence_read_at(state, entry).unwrap_or(now);
    let too_old = check_age(rules, read_at, facts.echo, now);
    broken.extend(state.worded(too_old));
    broken.extend(confinement::gap_violation(state, entry));
    // Evidence that is about to expire would get a permit that the actuator cannot claim.
    if approval_wait::has_first_evidence(state, entry)
        && broken.iter().all(|v| v.rule != LimitRule::StaleEvidence)
    {
        broken.extend(obstacles::request_for_evidence(state, entry));
    }
    broken.extend(first_cluster::wait_violation(state, entry));
    broken.extend(check_target(
        rules,
        facts,
        action,
        disrupted_pods_counting_method(state),
        state.wording(),
    ));
    broken.extend(missing_offer_violation(state, entry));
    broken.extend(change::violations(state, facts, action));
    broken.extend(shared_revert::violation(state, entry));
    // Leave the entry's own reserved pods out of the total, so that they are not counted twice.
    let reserved = if is_planted(Fault::BudgetOutsideCommand) {
        budget::stale_reservations(state, cluster, Some(entry.id()))
    } else {
        budget::total_reservations(state, cluster, Some(entry.id()))
    };
    let (part, pods) = budget::demand(state, facts, entry);
    broken.extend(budget::find_violations(
        state, facts, &part, pods, &reserved,
    ));
    if reserved.open_actions >= rules.max_open_actions {
        let why = state.wording().too_many_open_actions(
            reserved.open_actions,
            cluster,
            rules.max_open_actions,
        );
        broken.push(Violation::new(
            LimitRule::OpenActions,
            Some(Invariant::I4),
            why,
        ));
    }
    broken
}
