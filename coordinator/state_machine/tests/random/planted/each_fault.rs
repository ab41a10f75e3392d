//! One scenario for each planted fault, which shows its wrong behaviour.

use super::*;
use crate::playbook_samples::Misuse;
use picket_core::access::UserKind;
use picket_core::ids::EntryId;
use picket_core::mitigation::MITIGATION;
use picket_core::proposal::Proposal;

fn test_scope() -> Scope {
    Scope::External("git".into(), "repo".into())
}

fn acquire() -> Command {
    acquire_command(vec![test_scope()], 10_000)
}

/// Returns true if a lease that is taken again gets no higher token.
fn token_repeats(mut w: World, meanwhile: fn(&mut World)) -> bool {
    let take = |w: &mut World| leased_tokens(w.send_unchecked(&human(), acquire()))[&test_scope()];
    let first = take(&mut w);
    meanwhile(&mut w);
    w.send_unchecked(&human(), release_command(test_scope(), first));
    take(&mut w) <= first
}

fn load_snapshot(w: &mut World) {
    w.state = snapshot_round_trip(&w.state);
}

/// Restores the first replica, without the checks that would stop the scenario.
fn restore_unchecked(w: &mut World, backup: &State) {
    w.state = snapshot_round_trip(backup)
        .restore(&w.restore_params(1))
        .unwrap();
    let register = |w: &mut World, who| match w.send_unchecked(&who, Command::Register) {
        Reply::Epoch { epoch } => epoch,
        other => panic!("{other:?}"),
    };
    w.actuator = register(w, actuator());
    w.observer = register(w, observer());
}

fn is_claimed(w: &mut World, id: &EntryId) -> bool {
    let claim = w.claim_request(id);
    let reply = w.send_unchecked(&actuator(), Command::Claim { claim });
    matches!(reply, Reply::Claimed { .. })
}

fn is_permitted(w: &mut World, proposal: Proposal) -> bool {
    w.propose(proposal).1 == UnsignedDecision::Permitted
}

/// Returns true if the wrong behaviour of this fault occurs. It must occur only while the fault is
/// injected.
fn fault_occurs(fault: Fault) -> bool {
    let mut w = World::new();
    match fault {
        Fault::TokenOfThisNode => token_repeats(w, load_snapshot),
        Fault::TokenNotRaised => token_repeats(w, |_| {}),
        Fault::ClockOfThisNode => {
            let tick = AttributedRequest::new(Principal::Node(1), with_id("t", Command::Tick));
            let mut other = snapshot_round_trip(&w.state);
            for state in [&mut w.state, &mut other] {
                let _ = apply(state, &tick, w.now);
            }
            other.now() != w.state.now()
        }
        Fault::AnswersNotInSnapshot => {
            let said = AttributedRequest::new(human(), with_id("a", acquire()));
            let first = apply(&mut w.state, &said, w.now).answer;
            load_snapshot(&mut w);
            apply(&mut w.state, &said, w.now).answer != first
        }
        Fault::LineNotInSnapshot => {
            w.expect_permitted(more_memory(1));
            w.propose(resize_proposal(service("shop", 2)));
            !check_invariants(&snapshot_round_trip(&w.state)).is_empty()
        }
        Fault::ExpiryByDeposed => {
            let leader = |term| Proposer { node: 1, term };
            let first = AttributedRequest::new(human(), with_id("a", acquire()));
            let _ = apply(&mut w.state, &first.proposed_by(leader(2)), w.now);
            let tick = AttributedRequest::new(Principal::Node(2), with_id("late", Command::Tick));
            let late = w.now.plus_ms(60_000);
            let _ = apply(&mut w.state, &tick.proposed_by(leader(1)), late);
            w.state.lease(&test_scope()).is_none()
        }
        Fault::BudgetOutsideCommand => {
            w.break_pods_elsewhere(15);
            // This permit uses the last pod of the budget.
            w.expect_permitted(more_memory(1));
            let mut over = resize_proposal(service("pay", 1));
            over.evidence_echo = w.now;
            w.send_unchecked(&FINOPS, propose_command(over));
            !check_invariants(&w.state).is_empty()
        }
        Fault::StaleRead => {
            w.send_unchecked(&human(), acquire());
            w.state.status().leases.is_empty()
        }
        Fault::TransitionUnchecked => {
            let (mut w, entry) = World::graded(recovered_outcome());
            let report = Command::Report {
                entry,
                actuator_epoch: w.actuator,
                report: no_effect_report("late"),
            };
            w.send_unchecked(&actuator(), report);
            !check_invariants(&w.state).is_empty()
        }
        Fault::ClaimWithoutStopEpoch => {
            let (mut w, _, undo) = World::undoing();
            w.send_unchecked(&human(), STOP);
            is_claimed(&mut w, &undo)
        }
        Fault::OldPermitAfterRestore => {
            let id = w.expect_permitted(more_memory(1));
            let backup = w.state.clone();
            restore_unchecked(&mut w, &backup);
            w.now = w.now.plus_ms(1);
            let facts = ClusterFacts {
                observer_epoch: w.observer,
                seq: 1,
                echo: w.now,
                ..sample_facts()
            };
            let posted = w.send_unchecked(&observer(), facts_command(facts));
            assert_eq!(posted, Reply::Done);
            is_claimed(&mut w, &id)
        }
        Fault::LeaseGrantedWhileHeld => {
            w.send_unchecked(&human(), acquire());
            let second = w.send_unchecked(&person("other"), acquire());
            matches!(second, Reply::Leased { .. })
        }
        Fault::ConsentWithoutStopEpoch => {
            w.stop(false);
            w.stop(false);
            w.send(&human(), Command::Resume { stop_epoch: 1 });
            !w.state.status().stop.set
        }
        Fault::StopLoosened => {
            let id = w.propose_and_apply(more_memory(1));
            w.stop(false);
            w.stop(true);
            w.undo(&id) == Reply::Done
        }
        Fault::FenceNotAwaited => {
            let (mut w, entry) = World::claimed();
            w.now = w.now.plus_ms(90_000);
            w.send_unchecked(&Principal::Node(1), Command::Tick);
            let resolution = Resolution::Failed;
            w.send_unchecked(&human(), Command::Resolve { entry, resolution });
            w.leases().is_empty()
        }
        Fault::UndoAnewOnOldFacts => {
            let id = w.propose_and_apply(more_memory(1));
            w.grade(&id, inconclusive_outcome());
            w.undo(&id) == Reply::Done
        }
        Fault::JournalOnlyListed => {
            let id = w.expect_permitted(more_memory(1));
            let backup = w.state.clone();
            w.claim(&id);
            let acts = vec![w.journal_record(&id, Some(applied_report()))];
            restore_unchecked(&mut w, &backup);
            w.send_unchecked(&actuator(), journal_command(w.actuator, acts, true));
            !w.entry(&id).paging
        }
        Fault::FreezeOnlyAtProposal => {
            let id = w.expect_permitted(more_memory(1));
            let freeze = freeze_between(w.now, w.now.plus_ms(10_000));
            w.edit_policy(|policy| policy.freezes = vec![freeze]);
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::BreakerClosesWithTime => {
            w = World::with(|settings| settings.limits.breaker_failures = 1);
            let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
            w.grade(&id, regressed_outcome());
            w.wait_ms(61_000);
            is_permitted(&mut w, more_memory(2))
        }
        Fault::ApprovalOfAnotherDigest => {
            w = World::in_phase(Phase::Assist);
            let (entry, _) = w.propose(more_memory(1));
            let approve = Command::Approve {
                entry,
                digest: Digest::of(b"another"),
                stop_epoch: w.stop_epoch(),
            };
            w.send(&human(), approve) == Reply::Done
        }
        Fault::CooldownFromClaim => {
            w = World::with(|settings| settings.limits.cooldown_ms = 10_000);
            let id = w.propose_and_apply(more_memory(1));
            w.advance_ms(11_000);
            w.grade(&id, recovered_outcome());
            w.advance_and_post_facts();
            is_permitted(&mut w, more_memory(1))
        }
        Fault::FactsAgedByArrival => {
            let read = w.facts.clone();
            w.advance_ms(8_000);
            let late = ClusterFacts {
                seq: read.seq + 1,
                ..read
            };
            w.send(&observer(), facts_command(late));
            w.advance_ms(8_000);
            is_permitted(&mut w, more_memory(1))
        }
        Fault::PermitReused => {
            let id = w.expect_permitted(more_memory(1));
            w.claim(&id);
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::GuardIgnored => {
            w.facts_of(&service("shop", 1)).guard = Guard::ClusterDns;
            w.advance_and_post_facts();
            is_permitted(&mut w, more_memory(1))
        }
        Fault::RoleScopeIgnored => role_faults::user_of_other_namespace_approves(),
        Fault::SecondPersonUnconfirmed => role_faults::two_users_approve(UserKind::Person),
        Fault::BothApproversInChat => role_faults::two_users_approve(UserKind::Chat),
        Fault::SecondAdminSkipped => role_faults::one_admin_grants_a_role(),
        Fault::AgentPassesAsPerson => role_faults::agent_acts_alone_in_assist(),
        Fault::StandingForOtherTarget => Misuse::Target.succeeds(),
        Fault::StandingForOtherValue => Misuse::Value.succeeds(),
        Fault::StandingForOtherTrigger => Misuse::Trigger.succeeds(),
        Fault::StandingAfterItsEnd => Misuse::Ended.succeeds(),
        Fault::ChangeTrusted
        | Fault::StepUnattested
        | Fault::StepRepeated
        | Fault::PlanOutlastsStop
        | Fault::HalfPlanSilent
        | Fault::StepsAtOnce
        | Fault::UnwrittenStepUndone => plan_faults::is_found(fault),
        Fault::AssistSurvivesStop => role_faults::assist_outlasts_stop(),
        Fault::OfferOnlyAtProposal => {
            w.trust_reverts(true);
            let proposal = w.offer(service("shop", 1), crate::revert_samples::SELECTOR);
            let id = w.expect_permitted(proposal);
            w.end_offer(&service("shop", 1));
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::MitigationTrusted => {
            let mut proposal = restart_proposal(service("shop", 1));
            proposal.cause = MITIGATION;
            w.propose(proposal).1 == UnsignedDecision::Permitted
        }
        Fault::SuggestionApproves => {
            let mut w = World::with_suggestions(&serde_json::json!({}));
            let id = w.suggest_and_preview(1, picket_core::action::Remediation::RolloutRestart);
            w.advance_and_post_facts();
            w.entry_state(&id) == picket_core::ledger::EntryState::Permitted
        }
        Fault::ErasureIgnored => {
            let store = service("shop", 1);
            let known = w.facts_of(&store);
            known.data.is_volatile_store = true;
            w.advance_and_post_facts();
            w.propose(memory_limit_proposal(store)).1 == UnsignedDecision::Permitted
        }
        Fault::ModelTrusted => {
            let (id, _) = w.propose(by_model(more_memory(1)));
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::HoldOnlyAtProposal => {
            let id = w.expect_permitted(more_memory(1));
            w.send(&human(), hold_command(service("shop", 1), 60_000));
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::GuardOnlyAtProposal => {
            let id = w.expect_permitted(more_memory(1));
            w.facts_of(&service("shop", 1)).guard = Guard::ClusterDns;
            w.advance_and_post_facts();
            is_claimed(&mut w, &id)
        }
    }
}

#[test]
fn each_fault_occurs_only_when_planted() {
    for fault in Fault::ALL {
        let with = {
            let _planted = PlantedFaultGuard::new(fault);
            fault_occurs(fault)
        };
        let without = fault_occurs(fault);
        assert_eq!((with, without), (true, false), "{fault:?}");
    }
}
