//! The entry point of the state machine: checks a command and dispatches it.

use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::propose::{Ask, propose};
use crate::reply::{Reply, Response};
use crate::state::{State, fault_hooks};
use crate::token::COUNTER_MAX;
use crate::{
    approval, authority, automation, bounds, claim, confinement, containment, epochs, expiry,
    facts, fleet, foreign, grade, history_limits, hold, members, obstacles, phase, plan, policy,
    queue, registry, report, restore, restrictions, roles, sharing, standing, steering, stop,
    suggesters, undo, validation, withdraw,
};
use picket_core::any_proposal;
use picket_core::coordination::{AttributedRequest, Command};
use picket_core::limits::LimitRule;
use picket_core::time::Timestamp;

/// Executes one command. `at` is the leader's clock when it proposed the command.
///
/// A retry (same principal, same request id) gets the first answer and changes nothing. A command
/// of a deposed leader changes nothing, and its answer is not stored, so the client can send the
/// same request again to the new leader.
#[must_use]
pub fn apply(state: &mut State, attributed: &AttributedRequest, at: Timestamp) -> Response {
    let (principal, request, command) = (
        &attributed.principal,
        &attributed.request.request_id,
        &attributed.request.command,
    );
    let nothing = |answer| Response {
        answer,
        changed: Vec::new(),
    };
    fault_hooks::save_state_for_stale_read_fault(state);
    if state.clock.is_deposed(attributed.proposer)
        && !(is_planted(Fault::ExpiryByDeposed) && matches!(command, Command::Tick))
    {
        return nothing(Reply::refused(
            LimitRule::Deposed,
            state.wording().leader_changed(),
        ));
    }
    let at = fault_hooks::node_local_time_if_planted(state, at);
    let (proposer, jump_ms) = (attributed.proposer, state.settings.clock_jump_ms);
    let mut extension_ms = 0;
    if state.rule_level() >= RuleLevel::LEADER_CLOCK_JUMPS {
        extension_ms = state.clock.allow_for_jump(proposer, at, jump_ms);
    }
    extension_ms += state.clock.advance(proposer, command, at, jump_ms);
    if extension_ms > 0 {
        state.leases.extend_expiries(extension_ms);
        state.waiting.extend_expiries(extension_ms);
        sharing::extend_expiries(state, extension_ms);
    }
    if let Some(first) = state.dedupe.find(principal, request) {
        return nothing(first.clone());
    }
    if let Err(violation) = validation::check_request_id(request) {
        return nothing(Reply::Refused {
            violations: state.worded([violation]),
        });
    }
    let now = state.now();
    // These commands are idempotent. Caching their answers would only use up room in the cache.
    let idempotent = matches!(command, Command::Tick | Command::ForgetAnswers { .. });
    if !idempotent
        && let Err(full) =
            state
                .dedupe
                .ensure_capacity(principal, now, &state.settings, state.wording())
    {
        return nothing(Reply::Refused {
            violations: vec![full],
        });
    }
    let before = state.internal_violation_count();
    // Expire everything that is overdue before running the command.
    expiry::expire_overdue(state);
    let checked = roles::check_in_force(state, principal, command)
        .and_then(|()| authority::authorize(state, principal, command))
        .and_then(|()| sharing::check_lease(state, request))
        .and_then(|()| confinement::check_sender(state, principal, command))
        .and_then(|()| registry::check_names(state, principal, command))
        .and_then(|()| validation::check_command(command, state.rule_level()));
    let answer = match checked {
        Err(violation) => Reply::Refused {
            violations: state.worded([violation]),
        },
        Ok(()) if state.tokens.is_exhausted() && needs_fencing_token(command) => {
            bounds::capacity_refusal(
                state
                    .wording()
                    .tokens_exhausted(COUNTER_MAX as usize, COUNTER_MAX as usize),
            )
        }
        Ok(()) => roles::dispatch_if_allowed(state, attributed),
    };
    if state.rule_level() >= RuleLevel::QUEUEING && may_end_a_wait(state, command) {
        obstacles::serve_queued_entries(state);
    } else {
        queue::grant_free_scopes(state);
    }
    if may_end_a_wait(state, command) {
        plan::advance_all(state);
    }
    phase::demote_agents_if_invariant_violated(state, before);
    // Do not cache `Waiting`: a queued client polls by repeating the same request, and needs a
    // fresh answer each time.
    if !idempotent && !matches!(answer, Reply::Waiting { .. }) {
        state.dedupe.insert(principal, request, &answer, now);
    }
    Response {
        answer,
        changed: state.end_command(),
    }
}

/// Returns true if the limits of queued entries are worth checking again after this command. The
/// frequent commands of other automation are not, and the next tick covers them.
fn may_end_a_wait(state: &State, command: &Command) -> bool {
    !state.changed.is_empty()
        || matches!(
            command,
            Command::Tick
                | Command::PostFacts { .. }
                | Command::PostChanges { .. }
                | Command::Refresh { .. }
                | Command::SetPolicy { .. }
                | Command::SetPolicyWithSelectors { .. }
        )
}

const fn needs_fencing_token(command: &Command) -> bool {
    matches!(
        command,
        any_proposal!(_)
            | Command::RequestAction { .. }
            | Command::Suggest { .. }
            | Command::Register
            | Command::ShareClusters { .. }
            | Command::AcquireLease { .. }
            | Command::QueueLease { .. }
    )
}

pub(crate) fn dispatch(state: &mut State, attributed: &AttributedRequest) -> Reply {
    let who = &attributed.principal;
    match &attributed.request.command {
        command @ any_proposal!(proposal) => {
            let ruled = match command {
                Command::ProposeRuled { ruled, .. } => Some(&**ruled),
                _ => None,
            };
            propose(state, who, Ask::Proposal(proposal), ruled)
        }
        Command::RequestAction {
            request,
            stop_epoch,
            ruled,
        } => propose(
            state,
            who,
            Ask::Request(request, *stop_epoch),
            ruled.as_deref(),
        ),
        Command::Suggest { suggestion, ruled } => {
            propose(state, who, Ask::Suggestion(suggestion), ruled.as_deref())
        }
        Command::Refresh {
            entry,
            digest,
            evidence_echo,
        } => approval::decide_after_evidence_refresh(state, entry, digest, *evidence_echo),
        Command::Approve {
            entry,
            digest,
            stop_epoch,
        } => approval::approve(state, who, entry, digest, *stop_epoch),
        Command::Deny { entry, why } => approval::deny(state, who, entry, why),
        Command::Withdraw {
            entry,
            actuator_epoch,
            why,
        } => withdraw::withdraw(state, who, entry, *actuator_epoch, why),
        Command::Note { note } => crate::activity::record_note(state, note),
        Command::Preview { entry, update } => crate::preview::record(state, entry, update),
        Command::ShareClusters { request } => sharing::share(state, who, request),
        Command::Register => epochs::register(state, who),
        Command::DeclareAbilities { epoch, abilities } => {
            epochs::declare_abilities(state, who, *epoch, abilities)
        }
        Command::ResumeSuggester { owner } => suggesters::resume(state, owner),
        Command::PostFacts { facts } => facts::store_full_cluster_facts(state, facts),
        Command::PostChanges { facts, since, gone } => {
            facts::apply_cluster_facts_update(state, facts, *since, gone)
        }
        Command::Claim { claim } => claim::claim_permit(state, claim),
        Command::Report {
            entry,
            actuator_epoch,
            report,
        } => report::handle_report(state, entry, *actuator_epoch, report),
        Command::FenceRaised {
            actuator_epoch,
            stop_epoch,
        } => epochs::record_fence_raised(state, who, *actuator_epoch, *stop_epoch),
        Command::ForeignEvidence {
            entry,
            observer_epoch,
            evidence,
        } => foreign::record_manual_change_evidence(state, entry, *observer_epoch, evidence),
        Command::Grade {
            entry,
            observer_epoch,
            outcome,
        } => {
            let before = state.entry(entry).and_then(|known| known.outcome.clone());
            let reply = grade::record_grade(state, entry, *observer_epoch, outcome);
            if reply == Reply::Done {
                standing::follow_grade(state, entry, outcome);
                suggesters::count_grade(state, entry, before.as_ref(), outcome);
            }
            reply
        }
        Command::Undo { entry, stop_epoch } => {
            let reply = undo::begin_undo_on_request(state, entry, *stop_epoch);
            containment::follow_undo(state, who, entry, reply)
        }
        Command::Resolve { entry, resolution } => undo::resolve_entry(state, entry, *resolution),
        Command::Stop { keep_undos } => stop::set_stop(state, who, *keep_undos),
        Command::Resume { stop_epoch } => stop::resume(state, who, *stop_epoch),
        Command::SetPhase {
            agent,
            phase,
            stop_epoch,
            why,
        } => phase::set_phase(state, who, *agent, *phase, *stop_epoch, why),
        Command::ChangePhase {
            agent,
            from,
            phase,
            stop_epoch,
            why,
        } => phase::stale_phase_refusal(state, *agent, *from, *phase)
            .unwrap_or_else(|| phase::set_phase(state, who, *agent, *phase, *stop_epoch, why)),
        Command::Adjudicate { adjudication } => {
            phase::record_adjudication(state, who, adjudication)
        }
        Command::ReportViolation {
            invariant,
            agent,
            detail,
        } => phase::record_reported_violation(state, who, *invariant, *agent, detail),
        Command::AcquireLease { scopes, ttl_ms } => {
            automation::acquire_lease(state, who, scopes, *ttl_ms)
        }
        Command::QueueLease {
            scopes,
            ttl_ms,
            priority,
        } => automation::acquire_or_queue(
            state,
            who,
            &attributed.request.request_id,
            scopes,
            *ttl_ms,
            *priority,
        ),
        Command::RenewLease {
            scope,
            token,
            ttl_ms,
        } => automation::renew_lease(state, who, scope, *token, *ttl_ms),
        Command::ReleaseLease { scope, token } => {
            automation::release_lease(state, who, scope, *token)
        }
        Command::ForgetAnswers { requests } => {
            state.dedupe.remove_acknowledged(who, requests);
            Reply::Done
        }
        Command::Steer { step } => steering::steer(state, who, step),
        Command::ControlPlaybook {
            playbook,
            service,
            step,
        } => standing::control(state, who, playbook, service, step),
        Command::Restrict { rule } => restrictions::add(state, who, rule),
        Command::EndRestriction { id } => restrictions::end(state, who, id),
        Command::SetPolicy { .. }
            if state.rule_level() < RuleLevel::PLAIN_SAVES && state.policy().has_selectors() =>
        {
            let why = state.wording().save_would_drop_selectors();
            Reply::refused(LimitRule::NotAllowed, why)
        }
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy::set_policy(state, who, policy)
        }
        Command::RestartEvidence { agent, why } => {
            phase::reset_accuracy_record(state, who, *agent, why)
        }
        Command::UploadJournal {
            actuator_epoch,
            acts,
            last,
        } => restore::process_journal_page(state, who, *actuator_epoch, acts, *last),
        Command::BackupTaken { revision } => restore::record_backup(state, *revision),
        Command::WaiveJournal { cluster, .. } => restore::waive_journal(state, cluster),
        Command::RetireCluster { cluster, .. } => restore::retire_cluster(state, cluster),
        Command::ResetBreaker { cluster, .. } => history_limits::reset_breaker(state, who, cluster),
        Command::ChangeMembers { change } => members::record_member_change(state, who, change),
        Command::RegisterAgent { manifest } => registry::register(state, who, manifest),
        Command::ChangeAccess { change } => roles::change_access(state, attributed, change),
        Command::ChangeFleet { change } => fleet::change(state, attributed, change),
        Command::Hold {
            service,
            duration_ms,
            why,
        } => hold::start(state, who, service, *duration_ms, why),
        Command::LiftHold { service } => hold::lift(state, service),
        Command::Configure { first, current } => {
            crate::configured::apply_edits(state, who, first, current)
        }
        Command::RaiseRules { level } => raise_rule_level(state, *level),
        Command::Tick => {
            expiry::prune_old_records(state);
            fleet::retire_removed_clusters(state);
            Reply::Done
        }
    }
}

/// Switches to a newer version of the state machine's logic, starting with the next command. The
/// level never decreases.
pub(crate) fn raise_rule_level(state: &mut State, level: u16) -> Reply {
    registry::upgrade_manifests(state, RuleLevel(level));
    facts::follow_new_level(state, RuleLevel(level));
    let before = state.rule_level;
    state.rule_level = before.max(RuleLevel(level));
    if before < RuleLevel::RESTORED_ACCESS {
        crate::restore_gate::suspend_access(state);
    }
    Reply::Done
}
