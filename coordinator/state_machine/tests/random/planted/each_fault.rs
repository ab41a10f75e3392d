//! One scenario for each planted fault, which shows its wrong behaviour.

use super::*;
use crate::playbook_samples::Misuse;
use picket_core::access::UserKind;
use picket_core::mitigation::MITIGATION;

fn test_scope() -> Scope {
    Scope::External("git".into(), "repo".into())
}

fn acquire_lease_request(id: &str) -> Request {
    Request {
        request_id: id.into(),
        command: Command::AcquireLease {
            scopes: vec![test_scope()],
            ttl_ms: 10_000,
        },
    }
}

fn send(state: &mut State, who: &Principal, request: Request, w: &World) -> Reply {
    apply(state, &AttributedRequest::new(who.clone(), request), w.now).answer
}

fn snapshot_round_trip(state: &State) -> State {
    serde_json::from_slice(&serde_json::to_vec(state).unwrap()).unwrap()
}

fn granted_token(reply: &Reply) -> FencingToken {
    let Reply::Leased { tokens, .. } = reply else {
        panic!("{reply:?}")
    };
    tokens[&test_scope()]
}

/// Returns true if the wrong behaviour of this fault occurs. It must occur only while the fault is
/// injected.
fn fault_occurs(fault: Fault) -> bool {
    let mut w = World::new();
    match fault {
        Fault::TokenOfThisNode => {
            let mut state = w.state.clone();
            let first = granted_token(&send(&mut state, &human(), acquire_lease_request("a"), &w));
            let mut other = snapshot_round_trip(&state);
            send(
                &mut other,
                &human(),
                Request {
                    request_id: "b".into(),
                    command: Command::ReleaseLease {
                        scope: test_scope(),
                        token: first,
                    },
                },
                &w,
            );
            granted_token(&send(&mut other, &human(), acquire_lease_request("c"), &w)) <= first
        }
        Fault::ClockOfThisNode => {
            let mut other = snapshot_round_trip(&w.state);
            let tick = Request {
                request_id: "t".into(),
                command: Command::Tick,
            };
            send(&mut other, &Principal::Node(1), tick.clone(), &w);
            send(&mut w.state.clone(), &Principal::Node(1), tick.clone(), &w);
            let mut state = w.state.clone();
            send(&mut state, &Principal::Node(1), tick, &w);
            other.now() != state.now()
        }
        Fault::AnswersNotInSnapshot => {
            let mut state = w.state.clone();
            let first = send(&mut state, &human(), acquire_lease_request("a"), &w);
            send(
                &mut snapshot_round_trip(&state),
                &human(),
                acquire_lease_request("a"),
                &w,
            ) != first
        }
        Fault::LineNotInSnapshot => {
            w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            w.propose(resize_proposal(service("shop", 2)));
            !check_invariants(&snapshot_round_trip(&w.state)).is_empty()
        }
        Fault::ExpiryByDeposed => {
            let mut state = w.state.clone();
            let lead = |term| Some(Proposer { node: 1, term });
            let first = AttributedRequest {
                proposer: lead(2),
                ..AttributedRequest::new(human(), acquire_lease_request("a"))
            };
            let _ = apply(&mut state, &first, w.now);
            let tick = Request {
                request_id: "late".into(),
                command: Command::Tick,
            };
            let late = AttributedRequest {
                proposer: lead(1),
                ..AttributedRequest::new(Principal::Node(2), tick)
            };
            let _ = apply(&mut state, &late, w.now.plus_ms(60_000));
            state.lease(&test_scope()).is_none()
        }
        Fault::BudgetOutsideCommand => {
            w.facts
                .services
                .get_mut(&service("pay", 9))
                .unwrap()
                .disrupted_by_others = 15;
            w.advance_and_post_facts();
            w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            // The permit above used the last pod of the budget. The checks of `World::send` would
            // stop the test at the next proposal.
            let mut state = w.state.clone();
            let proposal = picket_core::proposal::Proposal {
                id: "over".into(),
                evidence_echo: w.now,
                ..resize_proposal(service("pay", 1))
            };
            let agent = Principal::Agent(proposal.agent);
            send(
                &mut state,
                &agent,
                Request {
                    request_id: "over".into(),
                    command: Command::Propose {
                        proposal: Box::new(proposal),
                    },
                },
                &w,
            );
            !check_invariants(&state).is_empty()
        }
        Fault::StaleRead => {
            let mut state = w.state.clone();
            send(&mut state, &human(), acquire_lease_request("a"), &w);
            state.status().leases.is_empty()
        }
        Fault::TransitionUnchecked => {
            let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
            w.grade(&id, recovered_outcome());
            let mut state = w.state.clone();
            let no_effect = picket_core::outcome::Report::NoEffect { why: "late".into() };
            let report = Command::Report {
                entry: id,
                actuator_epoch: w.actuator,
                report: no_effect,
            };
            send(
                &mut state,
                &actuator(),
                Request {
                    request_id: "late".into(),
                    command: report,
                },
                &w,
            );
            !check_invariants(&state).is_empty()
        }
        Fault::ClaimWithoutStopEpoch => {
            let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
            w.grade(&id, regressed_outcome());
            let child = w.entry(&id).child.unwrap();
            let claim = w.claim_request(&child);
            let mut state = w.state.clone();
            send(
                &mut state,
                &human(),
                Request {
                    request_id: "stop".into(),
                    command: Command::Stop { keep_undos: false },
                },
                &w,
            );
            let claimed = send(
                &mut state,
                &actuator(),
                Request {
                    request_id: "late".into(),
                    command: Command::Claim { claim },
                },
                &w,
            );
            matches!(claimed, Reply::Claimed { .. })
        }
        Fault::OldPermitAfterRestore => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            let mut claim = w.claim_request(&id);
            let mut state = snapshot_round_trip(&w.state)
                .restore(&RestoreParams {
                    by: human(),
                    restore_epoch: 1,
                    at: w.now,
                })
                .unwrap();
            let mut register = |who: &Principal| match send(
                &mut state,
                who,
                Request {
                    request_id: "again".into(),
                    command: Command::Register,
                },
                &w,
            ) {
                Reply::Epoch { epoch } => epoch,
                other => panic!("{other:?}"),
            };
            claim.actuator_epoch = register(&actuator());
            let observer_epoch = register(&observer());
            let later = World {
                now: w.now.plus_ms(1),
                ..World::new()
            };
            let facts = picket_core::facts::ClusterFacts {
                observer_epoch,
                seq: 1,
                echo: later.now,
                ..sample_facts()
            };
            let post = Command::PostFacts {
                facts: Box::new(facts),
            };
            assert_eq!(
                send(
                    &mut state,
                    &observer(),
                    Request {
                        request_id: "f".into(),
                        command: post
                    },
                    &later
                ),
                Reply::Done
            );
            let claimed = send(
                &mut state,
                &actuator(),
                Request {
                    request_id: "late".into(),
                    command: Command::Claim { claim },
                },
                &later,
            );
            matches!(claimed, Reply::Claimed { .. })
        }
        Fault::LeaseGrantedWhileHeld => {
            let mut state = w.state.clone();
            send(&mut state, &human(), acquire_lease_request("a"), &w);
            matches!(
                send(
                    &mut state,
                    &Principal::Human("other".into()),
                    acquire_lease_request("a"),
                    &w
                ),
                Reply::Leased { .. }
            )
        }
        Fault::TokenNotRaised => {
            let mut state = w.state.clone();
            let first = granted_token(&send(&mut state, &human(), acquire_lease_request("a"), &w));
            send(
                &mut state,
                &human(),
                Request {
                    request_id: "b".into(),
                    command: Command::ReleaseLease {
                        scope: test_scope(),
                        token: first,
                    },
                },
                &w,
            );
            granted_token(&send(&mut state, &human(), acquire_lease_request("c"), &w)) <= first
        }
        Fault::ConsentWithoutStopEpoch => {
            w.stop(false);
            w.stop(false);
            w.send(&human(), Command::Resume { stop_epoch: 1 });
            !w.state.status().stop.set
        }
        Fault::StopLoosened => {
            let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
            w.stop(false);
            w.stop(true);
            w.undo(&id) == Reply::Done
        }
        Fault::FenceNotAwaited => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            w.claim(&id);
            let mut state = w.state.clone();
            let deadline = World {
                now: w.now.plus_ms(90_000),
                ..World::new()
            };
            send(
                &mut state,
                &Principal::Node(1),
                Request {
                    request_id: "t".into(),
                    command: Command::Tick,
                },
                &deadline,
            );
            let resolve = Command::Resolve {
                entry: id,
                resolution: Resolution::Failed,
            };
            send(
                &mut state,
                &human(),
                Request {
                    request_id: "resolve".into(),
                    command: resolve,
                },
                &deadline,
            );
            state.status().leases.is_empty()
        }
        Fault::UndoAnewOnOldFacts => {
            let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
            w.grade(
                &id,
                picket_core::outcome::Outcome::Inconclusive { why: String::new() },
            );
            w.undo(&id) == Reply::Done
        }
        Fault::JournalOnlyListed => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            let backup = snapshot_round_trip(&w.state);
            w.claim(&id);
            let acts = vec![w.journal_record(&id, Some(applied_report()))];
            let mut state = backup
                .restore(&RestoreParams {
                    by: human(),
                    restore_epoch: 1,
                    at: w.now,
                })
                .unwrap();
            let register = Request {
                request_id: "again".into(),
                command: Command::Register,
            };
            let Reply::Epoch { epoch } = send(&mut state, &actuator(), register, &w) else {
                panic!()
            };
            let upload = Command::UploadJournal {
                actuator_epoch: epoch,
                acts,
                last: true,
            };
            send(
                &mut state,
                &actuator(),
                Request {
                    request_id: "u".into(),
                    command: upload,
                },
                &w,
            );
            !state.entry(&id).unwrap().paging
        }
        Fault::FreezeOnlyAtProposal => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            let when = FreezeTime::Between {
                from: w.now,
                until: w.now.plus_ms(10_000),
            };
            let freeze = Freeze {
                agent: None,
                cluster: None,
                namespace: None,
                selector: Default::default(),
                when,
                except: vec![],
                why: "quiet".into(),
            };
            let policy = Policy {
                version: 1,
                freezes: vec![freeze],
                ..w.state.policy()
            };
            assert_eq!(
                w.send(
                    &human(),
                    Command::SetPolicy {
                        policy: Box::new(policy)
                    }
                ),
                Reply::Done
            );
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::BreakerClosesWithTime => {
            let limits = LimitRules {
                breaker_failures: 1,
                ..LimitRules::default()
            };
            w = World::with_settings_and_phase(
                Settings {
                    limits,
                    ..demo_settings()
                },
                Phase::Autonomous,
            );
            let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
            w.grade(&id, regressed_outcome());
            w.advance_ms(61_000);
            w.advance_and_post_facts();
            matches!(
                w.propose(memory_limit_proposal(service("shop", 2))).1,
                UnsignedDecision::Permitted
            )
        }
        Fault::ApprovalOfAnotherDigest => {
            w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
            let (entry, _) = w.propose(memory_limit_proposal(service("shop", 1)));
            let (digest, stop_epoch) = (Digest::of(b"another"), w.stop_epoch());
            w.send(
                &human(),
                Command::Approve {
                    entry,
                    digest,
                    stop_epoch,
                },
            ) == Reply::Done
        }
        Fault::CooldownFromClaim => {
            let limits = LimitRules {
                cooldown_ms: 10_000,
                ..LimitRules::default()
            };
            w = World::with_settings_and_phase(
                Settings {
                    limits,
                    ..demo_settings()
                },
                Phase::Autonomous,
            );
            let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
            w.advance_ms(11_000);
            w.grade(&id, recovered_outcome());
            w.advance_and_post_facts();
            matches!(
                w.propose(memory_limit_proposal(service("shop", 1))).1,
                UnsignedDecision::Permitted
            )
        }
        Fault::FactsAgedByArrival => {
            let read = w.facts.clone();
            w.advance_ms(8_000);
            let late = ClusterFacts {
                seq: read.seq + 1,
                ..read
            };
            w.send(
                &observer(),
                Command::PostFacts {
                    facts: Box::new(late),
                },
            );
            w.advance_ms(8_000);
            matches!(
                w.propose(memory_limit_proposal(service("shop", 1))).1,
                UnsignedDecision::Permitted
            )
        }
        Fault::PermitReused => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            w.claim(&id);
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::GuardIgnored => {
            w.facts.services.get_mut(&service("shop", 1)).unwrap().guard = Guard::ClusterDns;
            w.advance_and_post_facts();
            matches!(
                w.propose(memory_limit_proposal(service("shop", 1))).1,
                UnsignedDecision::Permitted
            )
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
            let known = w.facts.services.get_mut(&store).unwrap();
            known.data.is_volatile_store = true;
            w.advance_and_post_facts();
            w.propose(memory_limit_proposal(store)).1 == UnsignedDecision::Permitted
        }
        Fault::ModelTrusted => {
            let (id, _) = w.propose(by_model(memory_limit_proposal(service("shop", 1))));
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::HoldOnlyAtProposal => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            w.send(&human(), hold_command(service("shop", 1), 60_000));
            w.try_claim(w.claim_request(&id)).is_ok()
        }
        Fault::GuardOnlyAtProposal => {
            let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
            w.facts.services.get_mut(&service("shop", 1)).unwrap().guard = Guard::ClusterDns;
            w.advance_and_post_facts();
            let claim = Command::Claim {
                claim: w.claim_request(&id),
            };
            // Apply the command to a copy of the state, because the invariant checks in
            // `World::send` would panic.
            let mut state = w.state.clone();
            matches!(
                send(
                    &mut state,
                    &actuator(),
                    Request {
                        request_id: "claim".into(),
                        command: claim
                    },
                    &w
                ),
                Reply::Claimed { .. }
            )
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
