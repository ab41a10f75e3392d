//! Fills every collection of the state. One more item is refused with the name of the bound, or it
//! displaces the oldest.

use super::world::*;
use crate::{Reply, RestoreParams, Settings};
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Command, Request, Resolution};
use picket_core::ids::{AgentKind, Principal, RequestId};
use picket_core::ledger::EntryState as S;
use picket_core::limits::{LimitRule as L, LimitRules};
use picket_core::outcome::{Adjudication, Report};
use picket_core::phase::Phase;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;

fn assert_refused_as_full(reply: Reply, name: &str) {
    let Reply::Refused { violations } = reply else {
        panic!("{name}: {reply:?}")
    };
    assert_eq!(violations.len(), 1, "{violations:?}");
    assert_eq!(violations[0].rule, L::Capacity);
    assert!(
        violations[0].reason.contains(name),
        "{}",
        violations[0].reason
    );
}

fn world_with(settings: Settings) -> World {
    World::with_settings_and_phase(settings, Phase::Autonomous)
}

fn numbered_scopes(n: usize) -> Vec<Scope> {
    vec![Scope::External("git".into(), format!("{n:04}"))]
}

fn acquire_lease(w: &mut World, n: usize) -> Reply {
    w.send(
        &human(),
        Command::AcquireLease {
            scopes: numbered_scopes(n),
            ttl_ms: 5_000,
        },
    )
}

fn queue_for_lease(w: &mut World, id: &str, n: usize) -> Reply {
    let command = Command::QueueLease {
        scopes: numbered_scopes(n),
        ttl_ms: 5_000,
        priority: Default::default(),
    };
    w.send_request(
        &human(),
        Request {
            request_id: id.into(),
            command,
        },
    )
    .answer
}

#[test]
fn bounds_leases_and_waiters() {
    let mut w = world_with(Settings {
        leases_max: 3,
        waiters_max: 2,
        ..demo_settings()
    });
    for n in 0..3 {
        assert!(matches!(acquire_lease(&mut w, n), Reply::Leased { .. }));
    }
    assert_refused_as_full(acquire_lease(&mut w, 3), "leases_max");
    assert_refused_as_full(queue_for_lease(&mut w, "x", 3), "leases_max");
    w.advance_ms(5_000);
    assert!(matches!(acquire_lease(&mut w, 0), Reply::Leased { .. }));
    for id in ["a", "b", "a"] {
        assert!(matches!(
            queue_for_lease(&mut w, id, 0),
            Reply::Waiting { .. }
        ));
    }
    assert_refused_as_full(queue_for_lease(&mut w, "c", 0), "waiters_max");
    // Ledger entries do not count towards these limits, because `entries_open_max` already bounds
    // their leases and queue slots.
    w.expect_permitted(memory_limit_proposal(service("shop", 1)));
}

#[test]
fn tokens_increase_after_scope_is_evicted() {
    let mut w = world_with(Settings {
        tokens_remembered_max: 4,
        ..demo_settings()
    });
    let mut last = FencingToken(0);
    for n in 0..40 {
        let scope = numbered_scopes(n % 8);
        let Reply::Leased { tokens, .. } = acquire_lease(&mut w, n % 8) else {
            panic!()
        };
        assert!(tokens[&scope[0]] > last);
        last = tokens[&scope[0]];
        w.send(
            &human(),
            Command::ReleaseLease {
                scope: scope[0].clone(),
                token: last,
            },
        );
        assert!(w.state.leases.free_scope_token_count() <= 4);
    }
    assert_eq!(w.state.leases.free_scope_token_count(), 4);
}

#[test]
fn bounds_token_counter() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.state.tokens.exhaust_counter();
    w.twin = w.state.clone();
    assert_refused_as_full(acquire_lease(&mut w, 0), "tokens");
    assert_refused_as_full(w.send(&observer(), Command::Register), "tokens");
    w.grade(&id, regressed_outcome());
    assert_eq!(
        w.entry_state(&w.entry(&id).child.unwrap()),
        S::Permitted,
        "actions in progress still get tokens"
    );
    let state = w
        .state
        .clone()
        .restore(&RestoreParams {
            by: human(),
            restore_epoch: 1,
            at: w.now,
        })
        .unwrap();
    assert!(!state.tokens.is_exhausted());
}

#[test]
fn bounds_open_entries_and_histories() {
    let mut w = World::with_settings_and_phase(
        Settings {
            entries_open_max: 1,
            ..demo_settings()
        },
        Phase::Assist,
    );
    w.propose(memory_limit_proposal(service("shop", 1)));
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 2)));
    assert!(
        w.entry(&id).violations[0]
            .reason
            .contains("`entries_open_max`")
    );
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    let refused = loop {
        let child = w.entry(&id).child.unwrap();
        w.claim(&child);
        w.report(
            &child,
            Report::NoEffect {
                why: "changed".into(),
            },
        );
        w.advance_and_post_facts();
        let again = w.resolve_by_undo(&id);
        if again != Reply::Done {
            break again;
        }
    };
    assert_refused_as_full(refused, "history");
    assert!(
        (64..=66).contains(&w.entry(&id).history.len()),
        "each undo attempt should add two states to the history"
    );
    assert_eq!(
        w.send(
            &human(),
            Command::Resolve {
                entry: id,
                resolution: Resolution::Settled
            }
        ),
        Reply::Done
    );
}

#[test]
fn inconclusive_entries_do_not_fill_ledger() {
    let limits = LimitRules {
        breaker_failures: 100,
        ..LimitRules::default()
    };
    let mut w = world_with(Settings {
        entries_open_max: 4,
        limits,
        ..demo_settings()
    });
    for n in 0..12 {
        w.advance_and_post_facts();
        let id = w.propose_and_apply(memory_limit_proposal(service("shop", n)));
        w.grade(
            &id,
            picket_core::outcome::Outcome::Inconclusive {
                why: "no data".into(),
            },
        );
    }
    assert!(w.state.entries(0).len() <= 3);
}

#[test]
fn bounds_cooldowns() {
    let mut w = world_with(Settings {
        cooldowns_max: 2,
        ..demo_settings()
    });
    for n in 0..2 {
        let id = w.propose_and_apply(memory_limit_proposal(service("shop", n)));
        w.grade(&id, recovered_outcome());
        w.advance_and_post_facts();
    }
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 2)));
    assert!(
        w.entry(&id).violations[0]
            .reason
            .contains("`cooldowns_max`"),
        "{:?}",
        w.entry(&id).violations
    );
    w.advance_ms(5 * 60_000);
    w.advance_and_post_facts();
    w.expect_permitted(memory_limit_proposal(service("shop", 2)));
}

#[test]
fn bounds_clusters() {
    let mut w = world_with(Settings {
        clusters_max: 2,
        ..demo_settings()
    });
    w.register(&Principal::Actuator("west".into()));
    w.register(&Principal::Observer("west".into()));
    assert_refused_as_full(
        w.send(&Principal::Actuator("north".into()), Command::Register),
        "clusters_max",
    );
    w.send(
        &human(),
        Command::RetireCluster {
            cluster: "west".into(),
            why: "gone".into(),
        },
    );
    w.register(&Principal::Actuator("north".into()));
}

#[test]
fn limits_remembered_judged_incidents() {
    let mut w = world_with(Settings {
        episodes_max: 2,
        ..demo_settings()
    });
    let judge = |w: &mut World, episode: &str| {
        let adjudication = Adjudication {
            incident: format!("inc-{episode}").into(),
            opened_at: None,
            agent: AgentKind::Sre,
            episode: episode.into(),
            correct: true,
            diagnosed: true,
            stated: None,
            by: String::new(),
            at: Timestamp(0),
        };
        w.send(&human(), Command::Adjudicate { adjudication })
    };
    assert_eq!(
        (judge(&mut w, "a"), judge(&mut w, "b"), judge(&mut w, "a")),
        (Reply::Done, Reply::Done, Reply::Done)
    );
    assert_refused_as_full(judge(&mut w, "c"), "episodes_max");
    w.advance_ms(24 * 3_600_000);
    assert_eq!(judge(&mut w, "c"), Reply::Done);
}

fn human_principal(n: usize) -> Principal {
    Principal::Human(format!("p{n}"))
}

fn send_numbered_request(w: &mut World, who: &Principal, n: usize) -> Reply {
    let command = Command::ReleaseLease {
        scope: numbered_scopes(0)[0].clone(),
        token: FencingToken(0),
    };
    w.send_request(
        who,
        Request {
            request_id: format!("q{n}").into(),
            command,
        },
    )
    .answer
}

#[test]
fn bounds_cached_answers() {
    let mut w = world_with(Settings {
        requests_max: 20,
        requests_total_max: 40,
        principals_max: 8,
        ..demo_settings()
    });
    let kept = w.state.cached_answer_count();
    for n in 0..20 {
        assert_eq!(
            refusal_rules(send_numbered_request(&mut w, &human_principal(1), n)),
            [L::NotAllowed]
        );
    }
    assert_refused_as_full(
        send_numbered_request(&mut w, &human_principal(1), 20),
        "requests_max",
    );
    for n in 0..20 - kept {
        assert_eq!(
            refusal_rules(send_numbered_request(&mut w, &human_principal(2), n)),
            [L::NotAllowed],
            "each principal has its own limit"
        );
    }
    assert_refused_as_full(
        send_numbered_request(&mut w, &human_principal(3), 0),
        "requests_total_max",
    );
    // A client that acknowledges its answers frees room in the answer cache.
    let forget = Command::ForgetAnswers {
        requests: (0..20).map(|n| RequestId(format!("q{n}"))).collect(),
    };
    assert_eq!(w.send(&human_principal(1), forget), Reply::Done);
    assert_eq!(w.state.cached_answer_count(), 20);
    assert_eq!(
        refusal_rules(send_numbered_request(&mut w, &human_principal(1), 20)),
        [L::NotAllowed]
    );
    let many = Command::ForgetAnswers {
        requests: vec!["x".into(); 1025],
    };
    assert_refused_as_full(w.send(&human_principal(1), many), "answers to forget");
    for n in 3.. {
        match send_numbered_request(&mut w, &human_principal(n), 0) {
            Reply::Refused { violations } if violations[0].rule == L::NotAllowed => assert!(n < 20),
            other => return assert_refused_as_full(other, "principals_max"),
        }
    }
}

#[test]
fn bounds_journal_uploads() {
    let mut w = World::new();
    let state = w
        .state
        .clone()
        .restore(&RestoreParams {
            by: human(),
            restore_epoch: 1,
            at: w.now,
        })
        .unwrap();
    w.replace_state(state);
    w.actuator = w.register(&actuator());
    let mut lost = World::new();
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    lost.claim(&id);
    let first = lost.journal_record(&id, Some(applied_report()));
    let page = |from: usize, to: usize| {
        let claim = |n| ClaimRequest {
            entry: format!("act-{n}").into(),
            ..first.claim.clone()
        };
        (from..to)
            .map(|n| JournaledAct {
                claim: claim(n),
                ..first.clone()
            })
            .collect::<Vec<_>>()
    };
    let upload = |w: &mut World, acts| {
        let actuator_epoch = w.actuator;
        w.send(
            &actuator(),
            Command::UploadJournal {
                actuator_epoch,
                acts,
                last: false,
            },
        )
    };
    assert_refused_as_full(upload(&mut w, page(0, 257)), "journal page");
    assert_eq!(upload(&mut w, page(0, 256)), Reply::Done);
    let seen = w.state.status().restore.unwrap();
    assert_eq!(
        (seen.unknown_acts.len(), seen.unknown_acts_total),
        (64, 256)
    );
    assert_eq!(upload(&mut w, page(256, 512)), Reply::Done);
    assert_refused_as_full(upload(&mut w, page(512, 513)), "entries_open_max");
    let resolved = w.resolve(&"act-0".into(), Resolution::Settled);
    assert_eq!(
        (resolved, upload(&mut w, page(512, 513))),
        (Reply::Done, Reply::Done),
        "the journal upload should continue once the ledger has room"
    );
}

#[test]
fn bounds_facts_and_scopes_per_command() {
    let mut w = World::new();
    let one = w.facts.services.values().next().unwrap().clone();
    w.facts.services = (0..10_001)
        .map(|n| (service("shop", n), one.clone()))
        .collect();
    w.facts.seq += 1;
    let facts = Box::new(w.facts.clone());
    let Reply::Refused { violations } = w.send(&observer(), Command::PostFacts { facts }) else {
        panic!()
    };
    assert!(
        violations[0].rule == L::Malformed
            && violations[0]
                .reason
                .contains("10001 services, 10000 are allowed")
    );
    let many = (0..17).flat_map(numbered_scopes).collect();
    let Reply::Refused { violations } = w.send(
        &human(),
        Command::AcquireLease {
            scopes: many,
            ttl_ms: 5_000,
        },
    ) else {
        panic!()
    };
    assert!(violations[0].reason.contains("1 to 16 scopes"));
}
