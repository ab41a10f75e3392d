//! The record of current and former nodes.

use super::world::*;
use crate::{Reply, RestoreParams, State};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule as L;
use picket_core::membership::MemberChange;
use std::collections::BTreeMap;

fn set_members(w: &mut World, ids: &[u64]) {
    let nodes: BTreeMap<u64, String> = ids.iter().map(|id| (*id, format!("h:{id}"))).collect();
    w.state.set_members(nodes.clone());
    w.twin.set_members(nodes);
}

fn world_with_three_members() -> World {
    let mut w = World::new();
    set_members(&mut w, &[1, 2, 3]);
    w
}

fn request_member_change(w: &mut World, change: MemberChange) -> Reply {
    w.send(&human(), Command::ChangeMembers { change })
}

fn add_member_change(id: u64) -> MemberChange {
    MemberChange::Add {
        id,
        address: format!("h:{id}"),
    }
}

#[test]
fn never_reuses_member_id() {
    let mut w = world_with_three_members();
    assert_eq!(
        request_member_change(&mut w, add_member_change(4)),
        Reply::Done
    );
    set_members(&mut w, &[1, 2, 3, 4]);
    set_members(&mut w, &[1, 2, 3]);
    assert_eq!(w.state.removed_members(), [4]);
    assert_eq!(
        refusal_rules(request_member_change(&mut w, add_member_change(4))),
        [L::NotAllowed]
    );
    let elsewhere = MemberChange::Add {
        id: 4,
        address: "other:1".into(),
    };
    assert_eq!(
        refusal_rules(request_member_change(&mut w, elsewhere)),
        [L::NotAllowed]
    );
    for gone in [
        MemberChange::Promote { id: 4 },
        MemberChange::Transfer { to: Some(4) },
        MemberChange::Replace { old: 1, new: 4 },
    ] {
        assert_eq!(
            refusal_rules(request_member_change(&mut w, gone.clone())),
            [L::NotAllowed],
            "{gone}"
        );
    }
    // A snapshot contains the former members, and so does a group that was restored from a backup.
    let backup: State = serde_json::from_slice(&serde_json::to_vec(&w.state).unwrap()).unwrap();
    let mut restored = backup
        .restore(&RestoreParams {
            by: human(),
            restore_epoch: 1,
            at: w.now,
        })
        .unwrap();
    restored.set_members(BTreeMap::from([(5, "h:5".to_owned())]));
    assert_eq!(restored.removed_members(), [1, 2, 3, 4]);
    assert_eq!(restored.current_and_former_members(), [1, 2, 3, 4, 5]);
}

#[test]
fn accepts_repeated_changes_and_rejects_conflicts() {
    let mut w = world_with_three_members();
    for holds in [
        add_member_change(2),
        MemberChange::Remove { id: 2 },
        MemberChange::Replace { old: 1, new: 2 },
        MemberChange::Transfer { to: None },
    ] {
        assert_eq!(
            request_member_change(&mut w, holds.clone()),
            Reply::Done,
            "{holds}"
        );
    }
    set_members(&mut w, &[1, 2]);
    assert_eq!(
        request_member_change(&mut w, MemberChange::Remove { id: 3 }),
        Reply::Done,
        "removing a node that was already removed should succeed"
    );
    for no in [
        MemberChange::Add {
            id: 2,
            address: "other:1".into(),
        },
        MemberChange::Promote { id: 9 },
        MemberChange::Remove { id: 9 },
        MemberChange::Replace { old: 9, new: 2 },
        MemberChange::Replace { old: 2, new: 2 },
    ] {
        assert_eq!(
            refusal_rules(request_member_change(&mut w, no.clone())),
            [L::NotAllowed],
            "{no}"
        );
    }
    set_members(&mut w, &[1]);
    assert_eq!(
        refusal_rules(request_member_change(
            &mut w,
            MemberChange::Remove { id: 1 }
        )),
        [L::NotAllowed],
        "removing the only member should be refused"
    );
    let long = MemberChange::Add {
        id: 9,
        address: "h".repeat(300),
    };
    assert_eq!(
        refusal_rules(request_member_change(&mut w, long)),
        [L::Malformed]
    );
}

#[test]
fn records_recent_changes_by_operators() {
    let mut w = world_with_three_members();
    for who in [
        Principal::Agent(AgentKind::Sre),
        observer(),
        actuator(),
        Principal::Node(1),
        Principal::Dashboard,
    ] {
        assert_eq!(
            refusal_rules(w.send(
                &who,
                Command::ChangeMembers {
                    change: add_member_change(4)
                }
            )),
            [L::NotAllowed],
            "{who}"
        );
    }
    assert_eq!(w.state.member_changes(), []);
    for _ in 0..100 {
        assert_eq!(
            request_member_change(&mut w, MemberChange::Transfer { to: None }),
            Reply::Done
        );
    }
    let records = w.state.member_changes();
    assert_eq!(records.len(), 64, "bounded");
    assert!(
        records
            .iter()
            .all(|r| r.by == human().to_string() && r.at == w.state.now())
    );
}

#[test]
fn bounds_member_ids() {
    let mut w = world_with_three_members();
    set_members(&mut w, &(1..=4096).collect::<Vec<_>>());
    set_members(&mut w, &[1, 2, 3]);
    let Reply::Refused { violations } = request_member_change(&mut w, add_member_change(5000))
    else {
        panic!()
    };
    assert!(
        violations[0].rule == L::Capacity && violations[0].reason.contains("former members"),
        "{violations:?}"
    );
}
