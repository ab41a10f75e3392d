//! Quarantines, hardening and holds.

use super::*;
use picket_core::facts::ServiceFacts;
use picket_core::hold::QUARANTINE_HOLD_MS;
use picket_core::limits::BlastRadius;
use picket_core::outcome::Containment;

fn cart() -> ServiceId {
    service("shop", 1)
}

fn carry_out(w: &mut World, proposal: Proposal, result: Containment) -> EntryId {
    let id = w.propose_and_apply(proposal);
    assert_eq!(w.grade(&id, result.because("probed")), Reply::Done);
    w.advance_and_post_facts();
    id
}

/// Returns why the proposal waits for approval.
fn expect_asked(w: &mut World, proposal: Proposal) -> (EntryId, Vec<L>) {
    let id = w.expect_asked(proposal);
    let rules = w.violated_rules(&id);
    (id, rules)
}

fn world_with(change: impl FnOnce(&mut ServiceFacts)) -> World {
    let mut w = World::new();
    w.edit_facts(&cart(), change);
    w
}

#[test]
fn nothing_of_it_applies_below_level_eleven() {
    let mut w = World::at_level(RuleLevel(10));
    for (who, command) in [
        (
            SECOPS,
            propose_command(deny_traffic_proposal(cart(), false)),
        ),
        (
            SECOPS,
            propose_command(quarantine_pod_proposal(cart(), "a")),
        ),
        (SECOPS, propose_command(harden_proposal(cart()))),
        (human(), hold_command(cart(), 1000)),
        (human(), Command::LiftHold { service: cart() }),
    ] {
        w.expect_refused(&who, command, L::NotAllowed);
    }
    w.advance_and_post_facts();
    w.expect_permitted(quarantine_proposal(cart()));
    assert!(w.state.status().holds.is_empty());
    assert!(!w.stored().contains("security_rules"));
}

#[test]
fn refuses_malformed_remedies_and_holds() {
    let mut w = World::new();
    let mut empty = harden_proposal(cart());
    empty.action.remediation = Remediation::Harden { changes: vec![] };
    for proposal in [
        empty,
        quarantine_pod_proposal(cart(), ""),
        quarantine_pod_proposal(cart(), "a/b"),
    ] {
        w.expect_refused(&SECOPS, propose_command(proposal), L::Malformed);
    }
    for (command, rule) in [
        (hold_command(cart(), 0), L::Malformed),
        (hold_command(cart(), i64::MAX), L::Malformed),
        (hold_command(service("shop", 99), 1000), L::UnknownService),
        (Command::LiftHold { service: cart() }, L::NotAllowed),
    ] {
        w.expect_refused(&human(), command, rule);
    }
    w.expect_refused(&SECOPS, hold_command(cart(), 1000), L::NotAllowed);
}

#[test]
fn steps_follow_each_other_without_a_cooldown_but_do_not_repeat() {
    let mut w = World::new();
    for cluster_wide in [false, true] {
        let step = deny_traffic_proposal(cart(), cluster_wide);
        carry_out(&mut w, step, Containment::Prepared);
    }
    for pod in ["a", "b"] {
        let step = quarantine_pod_proposal(cart(), pod);
        carry_out(&mut w, step, Containment::Isolated);
    }
    assert_eq!(
        w.expect_denied(quarantine_pod_proposal(cart(), "b")),
        [L::Cooldown]
    );
}

#[test]
fn containment_needs_a_person_with_one_security_rule() {
    for proposal in [
        deny_traffic_proposal(cart(), false),
        quarantine_pod_proposal(cart(), "a"),
        quarantine_proposal(cart()),
    ] {
        let mut w = world_with(|known| known.security_rules = 1);
        assert_eq!(expect_asked(&mut w, proposal).1, [L::NeedsPerson]);
        assert!(w.state.status().holds.is_empty());
    }
}

#[test]
fn approver_of_a_containment_learns_that_the_webhook_token_is_missing() {
    let mut w = world_with(|known| known.lacks_webhook_token = true);
    let (id, _) = expect_asked(&mut w, quarantine_proposal(cart()));
    w.assert_reason(&id, "no webhook token");
}

#[test]
fn unknown_callers_need_a_person_only_if_they_would_notice() {
    let unknown = || world_with(|known| known.callers_unknown = true);
    let mut w = unknown();
    assert_eq!(
        expect_asked(&mut w, quarantine_proposal(cart())).1,
        [L::NeedsPerson]
    );
    unknown().expect_permitted(memory_limit_proposal(cart()));

    let mut w = unknown();
    w.edit_state(|state| state.settings.limits.blast_radius = BlastRadius::Cluster);
    w.expect_permitted(quarantine_proposal(cart()));

    let mut w = World::at_level(RuleLevel(13));
    w.facts_of(&cart()).callers_unknown = true;
    w.advance_and_post_facts();
    w.expect_permitted(quarantine_proposal(cart()));
    assert!(!w.stored().contains("callers_unknown"));
}

#[test]
fn a_pod_that_the_workload_cannot_spare_needs_a_person() {
    for (mut w, rule) in [
        (world_with(|known| known.ready = 1), L::LastReadyPod),
        (
            world_with(|known| known.disruptions_allowed = Some(0)),
            L::DisruptionBudget,
        ),
    ] {
        let (id, rules) = expect_asked(&mut w, quarantine_pod_proposal(cart(), "a"));
        assert_eq!((rules, w.entry(&id).cost_pods), (vec![rule], 1));
    }
}

#[test]
fn hardening_always_needs_a_person_and_gives_way_to_a_repair() {
    let mut w = World::new();
    let lock = w.propose_and_apply(more_memory(2));
    let (entry, rules) = expect_asked(&mut w, harden_proposal(cart()));
    assert_eq!(rules, [L::NeedsPerson]);
    w.approve_and_refresh(&entry);
    let (repair, _) = w.expect_queued(more_memory(3));
    w.grade(&lock, recovered_outcome());
    w.advance_and_post_facts();
    let states = [&repair, &entry].map(|id| w.entry_state(id));
    assert_eq!(states, [S::Permitted, S::Queued]);
}

fn apply_hardening(w: &mut World) -> EntryId {
    let (id, _) = expect_asked(w, harden_proposal(cart()));
    w.approve_and_refresh(&id);
    w.carry_out(&id);
    id
}

#[test]
fn harmful_hardening_is_undone_at_once_before_its_grade() {
    let mut w = World::new();
    let id = apply_hardening(&mut w);
    w.grade(&id, regressed_outcome());
    w.assert_state(&id, S::Undoing);
}

#[test]
fn harm_after_a_good_grade_leaves_the_undo_of_a_hardening_to_a_person() {
    let harmed_later = |mut w: World| {
        let id = apply_hardening(&mut w);
        w.grade(&id, recovered_outcome());
        w.advance_and_post_facts();
        assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
        (w, id)
    };
    let (old, id) = harmed_later(World::at_level(RuleLevel::PLAIN_SAVES));
    assert!(old.entry(&id).child.is_some() && !old.entry(&id).paging);

    let (mut kept, id) = harmed_later(World::new());
    assert!(kept.entry(&id).child.is_none() && kept.entry(&id).paging);
    assert_eq!(kept.resolve(&id, Resolution::Settled), Reply::Done);
    let again = kept.grade(&id, regressed_outcome());
    assert_refusal(again, L::NotAllowed);
    assert!(kept.entry(&id).child.is_none() && !kept.entry(&id).paging);

    let (mut undone, id) = harmed_later(World::new());
    assert_eq!(undone.undo(&id), Reply::Done);
    let undo = undone.entry(&id).child.unwrap();
    undone.carry_out(&undo);
    assert!(!undone.entry(&id).paging);
}

#[test]
fn a_quarantine_holds_other_agents_until_the_hold_expires() {
    let mut w = World::new();
    let step = w.expect_permitted(quarantine_pod_proposal(cart(), "a"));
    let (asked, rules) = expect_asked(&mut w, restart_proposal(cart()));
    assert_eq!(rules, [L::Held]);
    let reason = w.entry(&asked).safeguard().unwrap().reason.clone();
    assert_eq!(
        reason,
        format!("agent:secops has put east/shop/s1 on hold ({step})")
    );
    w.advance_ms(QUARANTINE_HOLD_MS - 1);
    assert_eq!(w.state.status().holds.len(), 1);
    w.advance_and_post_facts();
    w.expect_permitted(restart_proposal(cart()));
}

#[test]
fn a_hold_stops_a_permit_but_no_approved_action_and_no_undo() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(cart()));
    w.expect_done(&human(), hold_command(cart(), 3_600_000));
    let refused = w.try_claim(w.claim_request(&id));
    assert!(refused.unwrap_err().contains(&L::Held));
    w.wait_ms(120_000);
    let (id, _) = expect_asked(&mut w, memory_limit_proposal(cart()));
    w.approve_and_refresh(&id);
    w.carry_out(&id);
    w.grade(&id, regressed_outcome());
    w.claim(&w.entry(&id).child.unwrap());
}

#[test]
fn only_a_user_takes_over_or_ends_a_users_hold_also_during_stop() {
    let mut w = World::new();
    w.send(&human(), hold_command(cart(), 60_000));
    let (id, rules) = expect_asked(&mut w, deny_traffic_proposal(cart(), false));
    assert_eq!(rules, [L::Held]);
    w.approve_and_refresh(&id);
    let hold = &w.state.status().holds[&cart()];
    assert_eq!(
        (hold.agent, hold.until.since_ms(w.state.now())),
        (None, QUARANTINE_HOLD_MS)
    );
    w.stop(false);
    let lift = Command::LiftHold { service: cart() };
    w.expect_refused(&SECOPS, lift.clone(), L::NotAllowed);
    w.expect_done(&human(), lift);
    assert!(w.state.status().holds.is_empty());
}

#[test]
fn a_user_lifts_a_quarantine_for_good_in_a_busy_ledger_without_budget() {
    for result in [Containment::Isolated, Containment::NotVerified] {
        let mut w = World::with(|settings| settings.entries_ended_max = 4);
        let id = carry_out(&mut w, quarantine_pod_proposal(cart(), "a"), result);
        for _ in 0..10 {
            w.expect_denied(restart_proposal(service("shop", 99)));
        }
        w.facts_of(&service("pay", 1)).disrupted_by_others = 100;
        w.wait_ms(400_000);
        assert!(w.entry(&id).is_quarantine_in_force(None));
        assert_eq!(w.undo(&id), Reply::Done);
        let undo = w.entry(&id).child.unwrap();
        w.carry_out(&undo);
        assert!(!w.entry(&id).is_quarantine_in_force(Some(&w.entry(&undo))));
        let rules = w.expect_denied(quarantine_pod_proposal(cart(), "b"));
        assert!(rules.contains(&L::DeniedBefore), "{rules:?}");
    }
}

#[test]
fn quarantine_that_may_cut_off_replicas_needs_approval() {
    let mut w = world_with(|facts| (facts.security_rules, facts.shares_network_rules) = (2, true));
    let (id, _) = expect_asked(&mut w, quarantine_pod_proposal(cart(), "cart-1"));
    let mut reasons = w.entry(&id).violations.into_iter();
    assert!(reasons.any(|why| why.reason.contains("healthy replicas")));
}
