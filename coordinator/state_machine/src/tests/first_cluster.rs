//! The same action in several clusters runs in one first.

use super::site::*;
use super::*;
use crate::UnsignedDecision as D;
use picket_core::outcome::{Outcome, Report};
use picket_core::severity::Severity;

/// A repair that is permitted in the first cluster, and waits in two others.
struct Wave {
    w: World,
    first: EntryId,
    others: [(Site, EntryId); 2],
}

impl Wave {
    fn begin() -> Self {
        let (mut w, first) = World::permitted();
        let others = ["west", "north"].map(|name| {
            let site = Site::join_without_cap(&mut w, name);
            let (id, rules) = w.expect_queued(memory_limit_proposal(site.service("shop", 1)));
            assert_eq!(rules, [L::OtherCluster]);
            (site, id)
        });
        Self { w, first, others }
    }

    fn report_first(&mut self, report: Report) {
        self.w.claim(&self.first);
        assert_eq!(self.w.report(&self.first, report), Reply::Done);
    }

    fn states(&self) -> [S; 2] {
        self.others.each_ref().map(|(_, id)| self.w.entry_state(id))
    }
}

#[test]
fn others_follow_a_good_grade_and_go_to_a_person_after_any_other() {
    let why = String::new;
    for (outcome, expected) in [
        (recovered_outcome(), S::Permitted),
        (regressed_outcome(), S::AwaitingApproval),
        (Outcome::NoEffect { why: why() }, S::AwaitingApproval),
        (Outcome::Inconclusive { why: why() }, S::AwaitingApproval),
    ] {
        let mut wave = Wave::begin();
        wave.report_first(applied_report());
        assert_eq!(wave.states(), [S::Queued; 2]);
        assert_eq!(wave.w.grade(&wave.first, outcome), Reply::Done);
        assert_eq!(wave.states(), [expected; 2]);
        for (site, id) in &wave.others {
            let is_claimed = matches!(site.claim(&mut wave.w, id), Reply::Claimed { .. });
            assert_eq!(is_claimed, expected == S::Permitted);
        }
    }
}

#[test]
fn without_a_grade_in_time_a_person_decides() {
    let mut wave = Wave::begin();
    wave.report_first(applied_report());
    for _ in 0..wave.w.state.settings().monitor_window_ms / 5_000 {
        assert_eq!(wave.states(), [S::Queued; 2]);
        for (site, id) in &wave.others {
            site.post_facts(&mut wave.w);
            refresh_evidence(&mut wave.w, id);
        }
        wave.w.advance_ms(5_000);
    }
    assert_eq!(wave.states(), [S::AwaitingApproval; 2]);
    let (site, id) = &wave.others[0];
    let mut entry = wave.w.entry(id);
    assert!(entry.violations[0].reason.contains("ran in east first"));
    let access = wave.w.state.access_of(&site.actuator());
    access.filter_entry(&mut entry);
    assert!(!entry.violations[0].reason.contains("east"));
}

#[test]
fn if_the_first_has_no_effect_one_other_takes_its_place() {
    let mut wave = Wave::begin();
    wave.report_first(Report::NoEffect { why: String::new() });
    assert_eq!(wave.states(), [S::Permitted, S::Queued]);
}

#[test]
fn good_grade_of_an_earlier_fault_does_not_count() {
    let (mut w, earlier) = World::applied();
    w.grade(&earlier, recovered_outcome());
    w.advance_ms(1_000);
    let [west, north] = ["west", "north"].map(|name| Site::join_without_cap(&mut w, name));
    assert_eq!(west.repair(&mut w, "shop", 1).1, D::Permitted);
    let (_, rules) = w.expect_queued(memory_limit_proposal(north.service("shop", 1)));
    assert_eq!(rules, [L::OtherCluster]);
}

#[test]
fn other_workloads_containment_approved_actions_and_undos_do_not_wait() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let first = w.propose_and_apply(more_memory(1));
    w.expect_permitted(quarantine_proposal(service("pay", 1)));
    w.expect_permitted(quarantine_proposal(west.service("pay", 1)));
    let north = Site::join_without_cap(&mut w, "north");
    assert_eq!(north.repair(&mut w, "shop", 2).1, D::Permitted);
    let id = w.expect_asked(Proposal {
        severity: Severity::Two,
        ..memory_limit_proposal(west.service("shop", 1))
    });
    assert_eq!(w.approve(&id), Reply::Done);
    refresh_evidence(&mut w, &id);
    west.claim_and_report(&mut w, &id, applied_report());
    west.grade(&mut w, &id, regressed_outcome());
    w.grade(&first, regressed_outcome());
    for undone in [id, first] {
        let undo = w.entry(&undone).child.unwrap();
        w.assert_state(&undo, S::Permitted);
    }
}
