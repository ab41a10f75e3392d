//! What one cluster can read and do, and what happens while its link is down.

use super::site::*;
use super::*;
use crate::{UnsignedDecision as D, build_watch_page};
use ed25519_dalek::SigningKey;
use picket_core::scope::Scope;

#[test]
fn cluster_reads_only_its_own_entries_and_status() {
    let mut w = World::new();
    let west = Site::join(&mut w, "west");
    Site::join(&mut w, "north");
    let mut own = Vec::new();
    for n in 1..=2 {
        w.propose(more_memory(n));
        own.push(west.repair(&mut w, "pay", n).0);
    }
    let access = w.state.access_of(&west.actuator());
    let entries = w.state.entries_for(100, &access);
    assert_eq!(Vec::from_iter(entries.into_iter().map(|e| e.id)), own);
    let mut page = build_watch_page(&w.state, 0, 100, &SigningKey::from_bytes(&[1; 32]));
    access.filter_page(&mut page);
    assert_eq!(page.revision, w.state.revision());
    let changed = page.changes.into_iter().map(|change| change.entry.id);
    assert_eq!(Vec::from_iter(changed), own);
    let status = serde_json::to_string(&w.state.status_for(&access)).unwrap();
    assert!(status.contains("\"west\""));
    assert!(!status.contains("north") && !status.contains("\"east\""));
    assert!(!status.contains("ns:east") && !access.sees_policy());
    for who in [Principal::Gateway, Principal::Hub] {
        let access = w.state.access_of(&who);
        assert!(w.state.entries_for(100, &access).is_empty());
        assert_eq!(w.state.status_for(&access).fleet.members.len(), 2);
    }
}

#[test]
fn nobody_locks_another_cluster_or_demotes_agents_everywhere() {
    let mut w = World::new();
    let west = Site::join(&mut w, "west");
    let lease = |cluster: &str| acquire_command(vec![Scope::Cluster(cluster.into())], 5_000);
    let mut refused = vec![
        (west.actuator(), lease(CLUSTER)),
        (west.observer(), lease("west")),
        (actuator(), lease("west")),
    ];
    for who in [Principal::Gateway, Principal::Hub, Principal::Backup] {
        refused.extend([
            (who.clone(), lease(CLUSTER)),
            (who, violation_command(None)),
        ]);
    }
    for (who, command) in refused {
        w.expect_refused(&who, command, L::NotAllowed);
    }
    let own = w.send(&actuator(), lease(CLUSTER));
    assert!(matches!(own, Reply::Leased { .. }));
    let backup = Command::BackupTaken { revision: 0 };
    w.expect_done(&Principal::Backup, backup);
}

#[test]
fn violation_caps_only_its_cluster_and_pages() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let here = w.expect_permitted(more_memory(1));
    let (there, _) = west.repair(&mut w, "shop", 2);
    w.expect_done(&west.observer(), violation_command(None));
    w.assert_state(&here, S::Permitted);
    w.assert_state(&there, S::Cancelled);
    let status = w.state.status();
    let sre = &status.phases[&AgentKind::Sre].state;
    assert_eq!(
        (sre.phase, sre.phase_in(&west.name), sre.violations),
        (Phase::Autonomous, Phase::Observe, 0)
    );
    assert!(status.fleet.caps[&west.name].paging);
    assert_eq!(west.cap(&mut w, Phase::Observe), Reply::Done);
    assert!(!w.state.fleet().caps[&west.name].paging);
}

#[test]
fn grades_and_evidence_of_a_joined_cluster_stay_out_of_the_track_record() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let (id, _) = west.repair(&mut w, "shop", 1);
    west.claim_and_report(&mut w, &id, applied_report());
    west.grade(&mut w, &id, regressed_outcome());
    w.assert_state(&id, S::Undoing);
    assert!(w.state.fleet().caps[&west.name].paging);
    let (next, decision) = west.repair(&mut w, "pay", 1);
    assert_eq!(decision, D::AwaitingApproval);
    let evidence = manual_change_command(&next, west.observer_epoch, true);
    w.expect_done(&west.observer(), evidence);
    assert!(w.entry(&next).by_others.is_some());
    let status = w.state.status();
    let sre = &status.phases[&AgentKind::Sre].state;
    assert_eq!((sre.phase, sre.episodes), (Phase::Autonomous, 0));
}

#[test]
fn cluster_cannot_fill_the_ledger() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.entries_open_max = 8);
    let west = Site::join_without_cap(&mut w, "west");
    for n in 1..=2 {
        assert_eq!(west.repair(&mut w, "shop", n).1, D::AwaitingApproval);
    }
    let third = memory_limit_proposal(west.service("shop", 3));
    assert_eq!(w.expect_denied(third), [L::Capacity]);
    w.expect_asked(more_memory(3));
}

#[test]
fn journal_cannot_take_the_ids_of_other_clusters() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let other = w.expect_permitted(more_memory(1));
    let (own, _) = west.repair(&mut w, "shop", 2);
    west.claim(&mut w, &own);
    let record = w.journal_record(&own, Some(applied_report()));
    w.restore();
    let actuator_epoch = w.register(&west.actuator());
    for id in [other, EntryId::from("act-0001-00000003")] {
        let mut act = record.clone();
        act.claim.entry = id;
        let upload = journal_command(actuator_epoch, vec![act], false);
        w.expect_refused(&west.actuator(), upload, L::Malformed);
    }
}

#[test]
fn nothing_is_claimed_while_the_link_is_down_or_on_evidence_from_the_gap() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let (permitted, _) = west.repair(&mut w, "shop", 1);
    w.advance_ms(11_000);
    assert_refusal(west.claim(&mut w, &permitted), L::StaleFacts);
    w.advance_ms(600_000);
    let (during, _) = west.repair(&mut w, "pay", 1);
    w.advance_ms(1_000);
    west.post_facts(&mut w);
    w.assert_state(&during, S::Queued);
    assert_eq!(w.violated_rules(&during), [L::StaleEvidence]);
    refresh_evidence(&mut w, &during);
    let granted = west.claim(&mut w, &during);
    assert!(matches!(granted, Reply::Claimed { .. }), "{granted:?}");
}
