//! Tests for actions that wait for the actuator's preview.

use super::*;
use picket_core::approval::ApprovalReason;
use picket_core::preview::{Preview, PreviewUpdate, PullRequestPreview};

fn waiting_entry() -> (World, EntryId) {
    let mut w = World::new();
    w.edit_all_facts(|known| known.needs_preview = true);
    let id = w.propose(more_memory(1)).0;
    w.advance_and_post_facts();
    assert!(w.entry(&id).awaits_preview() && w.leases().is_empty());
    (w, id)
}

fn update(w: &mut World, entry: &EntryId, update: PreviewUpdate) -> Reply {
    let entry = entry.clone();
    w.send(&actuator(), Command::Preview { entry, update })
}

fn impossible(why: &str) -> PreviewUpdate {
    PreviewUpdate::Impossible { why: why.into() }
}

fn ready(needs_approval: bool, request: Option<PullRequestPreview>) -> PreviewUpdate {
    let preview = Preview {
        note: "why".into(),
        needs_approval,
        request,
        ..Preview::default()
    };
    PreviewUpdate::Ready {
        preview: Box::new(preview),
    }
}

#[test]
fn the_actuators_only_preview_decides_the_next_state() {
    for (news, state) in [
        (ready(false, None), S::Permitted),
        (ready(true, None), S::AwaitingApproval),
        (impossible("pinned"), S::Cancelled),
    ] {
        let (mut w, id) = waiting_entry();
        let forged = Command::Preview {
            entry: id.clone(),
            update: news.clone(),
        };
        w.expect_refused(&SRE, forged, L::NotAllowed);
        assert_eq!(update(&mut w, &id, news), Reply::Done);
        assert_refusal(update(&mut w, &id, ready(false, None)), L::NotAllowed);
        w.assert_state(&id, state);
    }
}

#[test]
fn a_pull_request_holds_nothing_and_its_merge_is_graded() {
    let (mut w, id) = waiting_entry();
    let request = PullRequestPreview {
        url: "https://git.test/1".into(),
        number: 1,
        repository: String::new(),
        branch: String::new(),
        receipt: Default::default(),
        merged_by: None,
    };
    update(&mut w, &id, ready(false, Some(request)));
    assert_refusal(w.approve(&id), L::NotAllowed);
    assert_refusal(w.grade(&id, recovered_outcome()), L::NotAllowed);
    w.advance_ms(3_600_000);
    assert!(w.entry_state(&id) == S::AwaitingApproval && w.leases().is_empty());
    // The merge can end the incident before the actuator has seen it.
    let withdraw = Command::Withdraw {
        entry: id.clone(),
        actuator_epoch: 0,
        why: "over".into(),
    };
    w.expect_done(&SRE, withdraw);
    assert_eq!(w.entry(&id).deadline, Some(w.state.now().plus_ms(150_000)));
    let merged = PreviewUpdate::Merged {
        by: "ann".into(),
        after: Default::default(),
        at: w.state.now(),
    };
    assert_eq!(update(&mut w, &id, merged), Reply::Done);
    let all = w.state.access.activity.iter();
    let records = all.filter(|one| one.subject == id.0 && one.comment == "https://git.test/1");
    assert_eq!(
        Vec::from_iter(records.map(|one| format!("{} {}", one.by, one.kind))),
        [
            "actuator:east open_pull_request",
            "git:ann merge_pull_request"
        ]
    );
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (entry.state, entry.paging, entry.child),
        (S::Settled, true, None)
    );
}

#[test]
fn an_offer_reaches_a_person_after_the_actuators_check_or_a_short_wait() {
    let refusal = impossible("over its quota");
    for (news, state) in [
        (Some(ready(false, None)), S::AwaitingApproval),
        (Some(refusal), S::Cancelled),
        (None, S::AwaitingApproval),
    ] {
        let mut w = World::new();
        w.edit_all_facts(|known| known.checks_offers = true);
        let mut offer = more_memory(1);
        offer.approval_reasons = vec![ApprovalReason::SlowStart];
        let id = w.propose(offer).0;
        w.advance_ms(14_000);
        assert!(w.entry(&id).awaits_preview());
        match news {
            Some(news) => assert_eq!(update(&mut w, &id, news), Reply::Done),
            None => w.advance_ms(1_000),
        }
        w.assert_state(&id, state);
        w.advance_ms(60_000);
        w.assert_state(&id, state);

        w.advance_and_post_facts();
        let unattended = w.propose(more_memory(2)).0;
        assert!(!w.entry(&unattended).awaits_preview());
    }
}
