//! What a team may see, add and end.

use super::selectors::{decisions, freeze_in, policy_with};
use super::*;
use crate::build_rule_question;
use crate::restrictions::PER_TEAM_MAX;
use picket_core::access::{AccessChange, SecondAdmin, Target};
use picket_core::coordination::AttributedRequest;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::Value;
use std::cell::Cell;

const TEAMS: [&str; 6] = ["shop", "pay", "capital", "east", "west", "cost"];

pub(super) fn world_with_teams() -> World {
    let mut w = World::new();
    for (name, role, scope) in [
        ("shop", "operator", json!({ "namespaces": ["shop"] })),
        ("mate", "operator", json!({ "namespaces": ["shop"] })),
        ("boss", "admin", json!({ "namespaces": ["shop"] })),
        ("reader", "viewer", json!({ "namespaces": ["shop"] })),
        (
            "pay",
            "operator",
            json!({ "namespaces": ["pay", "pay-us"] }),
        ),
        ("capital", "operator", json!({ "namespaces": ["Shop"] })),
        ("east", "operator", json!({ "clusters": ["east"] })),
        ("west", "operator", json!({ "clusters": ["west"] })),
        (
            "cost",
            "operator",
            json!({ "namespaces": ["pay"], "agents": ["finops"] }),
        ),
    ] {
        let binding = json!({ "subject": format!("human:{name}"), "role": role, "scope": scope });
        let binding = serde_json::from_value(binding).unwrap();
        let grant = AccessChange::GrantRole { binding };
        w.expect_done(&human(), grant.into());
    }
    w
}

fn restrict(w: &mut World, name: &str, rule: Value) -> Reply {
    let rule = serde_json::from_value(rule).unwrap();
    w.send(&person(name), Command::Restrict { rule })
}

fn freeze(w: &mut World, name: &str, place: Value) -> Reply {
    restrict(w, name, json!({ "freeze": freeze_in(place) }))
}

fn end(w: &mut World, name: &str, index: usize) -> Reply {
    let found = w.state.policy_record.restrictions.get(index);
    let id = found.map_or_else(|| "none".to_owned(), |one| one.id.clone());
    w.send(&person(name), Command::EndRestriction { id })
}

#[test]
fn freeze_of_a_team_stays_in_its_scope_and_outlasts_a_policy_file() {
    let mut w = world_with_teams();
    let everywhere = json!({ "namespaces": "*" });
    assert_eq!(freeze(&mut w, "shop", everywhere), Reply::Done);
    assert_eq!(w.save(policy_with("file", json!("helm"))), Reply::Done);
    w.reload_second_replica_from_snapshot();
    assert_eq!(decisions(&mut w), [S::Denied, S::Permitted]);
    w.advance_ms(86_400_000);
    assert!(w.state.policy_record.restrictions.is_empty());
    assert_eq!(w.state.status().restrictions_version, Some(2));
}

#[test]
fn refuses_a_freeze_that_would_not_protect_all_that_it_names() {
    let mut w = world_with_teams();
    for (name, place, rule) in [
        ("shop", json!({ "namespace": "pay" }), L::Role),
        ("shop", json!({ "namespaces": ["shop", "p*"] }), L::Role),
        ("cost", json!({ "agent": "sre" }), L::Role),
        ("reader", json!({}), L::Role),
        ("shop", json!({ "workloads": "a,b" }), L::Malformed),
    ] {
        assert_eq!(refusal_rules(freeze(&mut w, name, place)), [rule], "{name}");
    }
}

#[test]
fn cap_of_a_team_cancels_its_permits_and_is_hidden_from_rules() {
    let mut w = world_with_teams();
    let proposal = restart_proposal(service("shop", 1));
    let own = w.expect_permitted(proposal.clone());
    let other = w.expect_permitted(restart_proposal(service("pay", 2)));
    restrict(&mut w, "shop", json!({ "cap": { "at_most": "observe" } }));
    w.assert_state(&own, S::Cancelled);
    w.assert_state(&other, S::Permitted);
    assert_eq!(
        build_rule_question(&w.state, &proposal).phase,
        Phase::Autonomous
    );
}

#[test]
fn only_the_team_or_an_admin_ends_a_freeze() {
    for (author, who_may) in [
        ("shop", "shop mate boss kim"),
        ("boss", "boss kim"),
        ("kim", "kim"),
    ] {
        let mut names = vec!["shop", "mate", "reader", "pay", "east", "boss", "kim"];
        names.retain(|name| {
            let mut w = world_with_teams();
            freeze(&mut w, author, json!({ "namespace": "shop" }));
            end(&mut w, name, 0) == Reply::Done
        });
        assert_eq!(names.join(" "), who_may);
    }
    let mut w = world_with_teams();
    let required = SecondAdmin {
        loosen_policy: true,
        ..SecondAdmin::default()
    };
    w.send(&human(), AccessChange::SetSecondAdmin { required }.into());
    freeze(&mut w, "shop", json!({}));
    assert!(matches!(
        end(&mut w, "kim", 0),
        Reply::AwaitingSecondAdmin { .. }
    ));
    assert_eq!(end(&mut w, "mate", 0), Reply::Done);
}

#[test]
fn team_fills_only_its_own_room() {
    let mut w = world_with_teams();
    for n in 0..PER_TEAM_MAX {
        let place = json!({ "workloads": format!("s{n}") });
        assert_eq!(freeze(&mut w, "shop", place), Reply::Done);
    }
    assert_refusal(freeze(&mut w, "mate", json!({})), L::Capacity);
    for name in ["pay", "east", "boss", "kim"] {
        assert_eq!(freeze(&mut w, name, json!({})), Reply::Done);
    }
}

#[test]
fn team_reads_what_concerns_it_and_no_name_of_another() {
    let mut w = world_with_teams();
    let both = json!({ "namespaces": ["shop", "pay"] });
    let mut policy = policy_with(
        "agents",
        json!({ "sre": {
        "settings": [{ "name": "any", "namespace": "pay", "value": 1 }],
        "places": [{ "namespaces": "pay*", "limits": {} }],
    } }),
    );
    policy.freezes = serde_json::from_value(json!([freeze_in(both.clone())])).unwrap();
    policy.rules = serde_json::from_value(json!({ "sre": "// pay" })).unwrap();
    assert_eq!(w.save(policy), Reply::Done);
    assert_eq!(freeze(&mut w, "east", both), Reply::Done);
    assert_eq!(freeze(&mut w, "pay", json!({})), Reply::Done);
    let access = w.state.access_of(&person("reader"));
    let (view, known) = (w.state.policy_view(&access), w.state.workloads_for(&access));
    let text = json!([view, known, w.state.activity(0, &access)]).to_string();
    assert!(!text.contains("pay"), "{text}");
    let shown = view.freezes_and_caps(w.now);
    assert_eq!((shown.len(), view.hidden_rules.len()), (2, 1));
    assert_eq!(
        shown[1].matched(&known).summary(),
        "20 workloads in east/shop"
    );
    assert_eq!(view.command_to_end(&shown[0]), None);
}

#[test]
fn ends_a_single_freeze_of_the_policy() {
    let mut w = World::new();
    let freezes = ["shop", "pay"].map(|name| freeze_in(json!({ "namespaces": name })));
    w.save(policy_with("freezes", json!(freezes)));
    let view = w.state.policy_view(&w.state.access_of(&human()));
    let command = view.command_to_end(&view.freezes_and_caps(w.now)[0]);
    w.expect_done(&human(), command.unwrap());
    assert_eq!(decisions(&mut w), [S::Permitted, S::Denied]);
}

fn any_rule() -> impl Strategy<Value = Value> {
    (
        subsequence(vec!["east", "west", "*"], 0..=1),
        subsequence(vec!["shop", "pay", "Shop", "*p*", "*"], 0..=2),
        subsequence(vec!["s1", "s2", "s*"], 0..=1),
        select(vec![None, None, Some("sre"), Some("finops")]),
        select(vec!["freeze", "observe", "assist", "autonomous"]),
    )
        .prop_map(|(clusters, namespaces, workloads, agent, what)| {
            let mut rule = json!({ "clusters": clusters, "namespaces": namespaces });
            rule["workloads"] = json!(workloads);
            rule["agent"] = json!(agent);
            if what == "freeze" {
                return json!({ "freeze": freeze_in(rule) });
            }
            rule["at_most"] = json!(what);
            json!({ "cap": rule })
        })
}

fn policy_of(rule: &Value) -> Policy {
    match rule.get("cap") {
        Some(cap) => policy_with("caps", json!([cap])),
        None => policy_with("freezes", json!([rule["freeze"]])),
    }
}

/// Returns how strictly a copy of the state decides on the proposal.
fn strictness(state: &State, proposal: &Proposal) -> usize {
    let (mut state, now) = (state.clone(), state.now());
    let sender = Principal::Agent(proposal.agent);
    let proposal = Proposal {
        evidence_echo: now,
        ..proposal.clone()
    };
    let request = with_id("probe", propose_command(proposal));
    let response = apply(&mut state, &AttributedRequest::new(sender, request), now);
    let decided = state.entry(&response.changed[0]).unwrap().state;
    let order = [S::Permitted, S::AwaitingApproval, S::Shadowed, S::Denied];
    order.iter().position(|one| *one == decided).unwrap()
}

#[test]
fn no_change_by_a_team_loosens_what_an_admin_set_or_reaches_another_scope() {
    let probes: Vec<Proposal> = [service("shop", 1), service("shop", 2), service("pay", 1)]
        .into_iter()
        .flat_map(|one| [restart_proposal(one.clone()), resize_proposal(one)])
        .collect();
    let decide = |w: &World| Vec::from_iter(probes.iter().map(|one| strictness(&w.state, one)));
    let (tightened, relaxed) = (Cell::new(0_u32), Cell::new(0_u32));
    let step = (select(TEAMS.to_vec()), 0..6_u8, any_rule());
    let config = Config {
        cases: 64,
        failure_persistence: None,
        ..Config::default()
    };
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[1; 32]);
    let run = |(of_policy, of_admin, steps): (Value, Value, Vec<(&str, u8, Value)>)| {
        let mut w = world_with_teams();
        assert_eq!(w.save(policy_of(&of_policy)), Reply::Done);
        restrict(&mut w, "boss", of_admin);
        let (in_force, floor) = (w.state.policy(), decide(&w));
        let mut before = floor.clone();
        for (team, choice, rule) in steps {
            let who = person(team);
            let of_others = |w: &World| {
                let mut all = w.state.policy_record.restrictions.clone();
                all.retain(|one| one.by != Some(who.to_string()));
                all
            };
            let kept = of_others(&w);
            match choice {
                0 => {
                    let next = Policy {
                        version: in_force.version + 1,
                        ..policy_of(&rule)
                    };
                    w.send(&who, next.into_command(&in_force));
                }
                1 | 2 => {
                    for index in (0..w.state.policy_record.restrictions.len()).rev() {
                        end(&mut w, team, index);
                    }
                }
                _ => {
                    restrict(&mut w, team, rule);
                }
            }
            assert_eq!(w.state.policy(), in_force);
            assert_eq!(of_others(&w), kept);
            let (after, access) = (decide(&w), w.state.access_of(&who));
            for (n, probe) in probes.iter().enumerate() {
                let target = Target::service(&probe.action.service).of_agent(probe.agent);
                assert!(after[n] >= floor[n], "{team} loosened {target}");
                assert!(
                    after[n] == before[n] || access.sees(&target),
                    "{team} reached {target}"
                );
                tightened.set(tightened.get() + u32::from(after[n] > before[n]));
                relaxed.set(relaxed.get() + u32::from(after[n] < before[n]));
            }
            before = after;
        }
        Ok(())
    };
    let cases = (any_rule(), any_rule(), vec(step, 10..30));
    TestRunner::new_with_rng(config, rng)
        .run(&cases, run)
        .unwrap();
    assert!(
        tightened.get() > 0 && relaxed.get() > 0,
        "the teams changed nothing"
    );
}
