//! The rules for Picket's own model.

use super::suggestion_samples::suggestion;
use super::*;
use picket_core::approval::ApprovalReason;
use picket_core::preview::Preview;

fn repair(approval_reasons: Vec<ApprovalReason>) -> Proposal {
    Proposal {
        awaits_model: true,
        approval_reasons,
        ..more_memory(1)
    }
}

#[test]
fn only_an_unattended_repair_waits_for_the_model() {
    let mut w = World::new();
    let proposal = Box::new(Proposal {
        evidence_echo: w.state.now(),
        ..repair(Vec::new())
    });
    assert_eq!(
        w.send(&SRE, Command::Propose { proposal }),
        Reply::AwaitsModel
    );
    assert!(w.state.entries.is_empty());
    w.expect_asked(repair(vec![ApprovalReason::ModelWarns]));

    // Earlier nodes ignore the field, so this one must too.
    let mut w = World::at_level(RuleLevel::APPROVAL_REASONS);
    let (id, _) = w.propose(repair(Vec::new()));
    w.assert_state(&id, S::Permitted);
    assert!(!w.entry(&id).proposal.awaits_model);
}

#[test]
fn approving_the_offer_or_the_suggestion_ends_the_other() {
    for chosen in [0, 1] {
        let mut w = World::with_suggestions(&json!({ "two_person_severities": [] }));
        let offer = repair(vec![ApprovalReason::ModelWarns]);
        let mut other = suggestion(2, Remediation::RolloutRestart);
        other.request.incident = Some(offer.incident.clone());
        let (offered, _) = w.propose(offer);
        let Reply::Decided { entry, .. } = w.send(&SRE, other.into_command()) else {
            panic!("the suggestion was refused")
        };
        w.send_preview(&entry, Preview::default());
        let both = [offered, entry];
        assert_eq!(w.approve(&both[chosen]), Reply::Done);
        assert_ne!(w.entry_state(&both[chosen]), S::Cancelled);
        w.assert_state(&both[1 - chosen], S::Cancelled);
    }
}

/// Proposes a repair of a workload that git may deploy, and answers with `preview`.
fn previewed_repair(w: &mut World, preview: Preview) -> EntryId {
    w.edit_all_facts(|known| known.needs_preview = true);
    let (id, _) = w.propose(repair(Vec::new()));
    assert!(w.entry(&id).awaits_preview() && !w.entry(&id).awaits_model());
    w.send_preview(&id, preview);
    id
}

#[test]
fn a_previewed_repair_waits_until_its_agent_has_heard_the_model() {
    let mut w = World::new();
    let id = previewed_repair(&mut w, Preview::default());
    w.wait_ms(40_000);
    assert!(w.entry(&id).awaits_model() && w.leases().is_empty());
    w.refresh(&id);
    w.assert_state(&id, S::Permitted);
    assert!(!w.entry(&id).proposal.awaits_model);

    let mut w = World::at_level(RuleLevel(29));
    let id = previewed_repair(&mut w, Preview::default());
    w.assert_state(&id, S::Permitted);
}

#[test]
fn the_wait_ends_if_the_agent_does_not_end_it() {
    let mut w = World::new();
    let id = previewed_repair(&mut w, Preview::default());
    w.wait_ms(60_000);
    assert!(!w.entry(&id).awaits_model() && !w.entry(&id).is_over());
}

#[test]
fn a_preview_for_a_person_waits_for_no_model() {
    let mut w = World::new();
    let for_person = Preview {
        needs_approval: true,
        ..Preview::default()
    };
    let id = previewed_repair(&mut w, for_person);
    w.assert_state(&id, S::AwaitingApproval);
    assert!(!w.entry(&id).proposal.awaits_model);
}
