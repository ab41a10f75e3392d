//! Fills every collection of the state. One more item is refused with the name of the bound, or it
//! displaces the oldest.

use super::*;
use picket_core::claim::ClaimRequest;
use picket_core::ids::RequestId;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};

#[track_caller]
fn assert_refused_as_full(reply: Reply, name: &str) {
    assert_refusal(reply.clone(), L::Capacity);
    assert_refusal_says(reply, name);
}

fn numbered_scopes(n: usize) -> Vec<Scope> {
    vec![Scope::External("git".into(), format!("{n:04}"))]
}

fn acquire_lease(w: &mut World, n: usize) -> Reply {
    w.send(&human(), acquire_command(numbered_scopes(n), 5_000))
}

fn queue_for_lease(w: &mut World, id: &str, n: usize) -> Reply {
    let command = queue_command(numbered_scopes(n), 5_000, Default::default());
    w.send_as(&human(), id, command)
}

#[test]
fn bounds_leases_and_waiters() {
    let mut w = World::with(|settings| {
        settings.leases_max = 3;
        settings.waiters_max = 2;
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
    w.expect_permitted(more_memory(1));
}

#[test]
fn tokens_increase_after_scope_is_evicted() {
    let mut w = World::with(|settings| settings.tokens_remembered_max = 4);
    let mut last = FencingToken(0);
    for n in 0..40 {
        let scope = numbered_scopes(n % 8);
        let Reply::Leased { tokens, .. } = acquire_lease(&mut w, n % 8) else {
            panic!()
        };
        assert!(tokens[&scope[0]] > last);
        last = tokens[&scope[0]];
        w.send(&human(), release_command(scope[0].clone(), last));
        assert!(w.state.leases.free_scope_token_count() <= 4);
    }
    assert_eq!(w.state.leases.free_scope_token_count(), 4);
}

#[test]
fn bounds_token_counter() {
    let (mut w, id) = World::applied();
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
    w.restore();
    assert!(!w.state.tokens.is_exhausted());
}

#[test]
fn bounds_open_entries_and_histories() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.entries_open_max = 1);
    w.propose(more_memory(1));
    let (id, _) = w.propose(more_memory(2));
    w.assert_reason(&id, "`entries_open_max`");
    let (mut w, id) = World::graded(regressed_outcome());
    let refused = loop {
        let child = w.entry(&id).child.unwrap();
        w.claim(&child);
        w.report(&child, no_effect_report("changed"));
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
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
}

#[test]
fn inconclusive_entries_do_not_fill_ledger() {
    let mut w = World::with(|settings| {
        settings.entries_open_max = 4;
        settings.limits.breaker_failures = 100;
    });
    for n in 0..12 {
        w.advance_and_post_facts();
        let id = w.propose_and_apply(more_memory(n));
        w.grade(&id, inconclusive_outcome());
    }
    assert!(w.state.entries(0).len() <= 3);
}

#[test]
fn bounds_cooldowns() {
    let mut w = World::with(|settings| settings.cooldowns_max = 2);
    for n in 0..2 {
        let id = w.propose_and_apply(more_memory(n));
        w.grade(&id, recovered_outcome());
        w.advance_and_post_facts();
    }
    let (id, _) = w.propose(more_memory(2));
    w.assert_reason(&id, "`cooldowns_max`");
    w.wait_ms(5 * 60_000);
    w.expect_permitted(more_memory(2));
}

#[test]
fn bounds_clusters() {
    let mut w = World::with(|settings| settings.clusters_max = 2);
    w.register(&Principal::Actuator("west".into()));
    w.register(&Principal::Observer("west".into()));
    assert_refused_as_full(
        w.send(&Principal::Actuator("north".into()), Command::Register),
        "clusters_max",
    );
    w.send(&human(), retire_command("west"));
    w.register(&Principal::Actuator("north".into()));
}

#[test]
fn limits_remembered_judged_incidents() {
    let mut w = World::with(|settings| settings.episodes_max = 2);
    let judge =
        |w: &mut World, episode: &str| w.judge(verdict(format!("inc-{episode}"), episode, true));
    for episode in ["a", "b", "a"] {
        assert_eq!(judge(&mut w, episode), Reply::Done, "{episode}");
    }
    assert_refused_as_full(judge(&mut w, "c"), "episodes_max");
    w.advance_ms(24 * 3_600_000);
    assert_eq!(judge(&mut w, "c"), Reply::Done);
}

/// Sends a command that is refused, but whose answer is kept.
fn ask(w: &mut World, who: usize, n: usize) -> Reply {
    let command = release_command(numbered_scopes(0).remove(0), FencingToken(0));
    w.send_as(&person(&format!("p{who}")), &format!("q{n}"), command)
}

#[test]
fn bounds_cached_answers() {
    let mut w = World::with(|settings| {
        settings.requests_max = 20;
        settings.requests_total_max = 40;
        settings.principals_max = 8;
    });
    let kept = w.state.cached_answer_count();
    for n in 0..20 {
        assert_refusal(ask(&mut w, 1, n), L::NotAllowed);
    }
    assert_refused_as_full(ask(&mut w, 1, 20), "requests_max");
    for n in 0..20 - kept {
        assert_eq!(
            refusal_rules(ask(&mut w, 2, n)),
            [L::NotAllowed],
            "each principal has its own limit"
        );
    }
    assert_refused_as_full(ask(&mut w, 3, 0), "requests_total_max");
    // A client that acknowledges its answers frees room in the answer cache.
    let forget = Command::ForgetAnswers {
        requests: (0..20).map(|n| RequestId(format!("q{n}"))).collect(),
    };
    w.expect_done(&person("p1"), forget);
    assert_eq!(w.state.cached_answer_count(), 20);
    assert_refusal(ask(&mut w, 1, 20), L::NotAllowed);
    let many = Command::ForgetAnswers {
        requests: vec!["x".into(); 1025],
    };
    assert_refused_as_full(w.send(&person("p1"), many), "answers to forget");
    for n in 3.. {
        match ask(&mut w, n, 0) {
            Reply::Refused { violations } if violations[0].rule == L::NotAllowed => assert!(n < 20),
            other => return assert_refused_as_full(other, "principals_max"),
        }
    }
}

#[test]
fn bounds_journal_uploads() {
    let mut w = World::new();
    w.restore();
    w.actuator = w.register(&actuator());
    let (lost, id) = World::claimed();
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
    let upload =
        |w: &mut World, acts| w.send(&actuator(), journal_command(w.actuator, acts, false));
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
    let reply = w.send(&observer(), facts_command(w.facts.clone()));
    assert_refusal(reply.clone(), L::Malformed);
    assert_refusal_says(reply, "10001 services, 10000 are allowed");
    let many = (0..17).flat_map(numbered_scopes).collect();
    let reply = w.send(&human(), acquire_command(many, 5_000));
    assert_refusal_says(reply, "1 to 16 scopes");
}
