//! The record of current and former nodes.

use super::*;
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

fn asking(change: MemberChange) -> Command {
    Command::ChangeMembers { change }
}

fn add(id: u64, address: &str) -> MemberChange {
    let address = address.to_owned();
    MemberChange::Add { id, address }
}

#[test]
fn never_reuses_member_id() {
    let mut w = world_with_three_members();
    w.expect_done(&human(), asking(add(4, "h:4")));
    set_members(&mut w, &[1, 2, 3, 4]);
    set_members(&mut w, &[1, 2, 3]);
    assert_eq!(w.state.removed_members(), [4]);
    for gone in [
        add(4, "h:4"),
        add(4, "other:1"),
        MemberChange::Promote { id: 4 },
        MemberChange::Transfer { to: Some(4) },
        MemberChange::Replace { old: 1, new: 4 },
    ] {
        w.expect_refused(&human(), asking(gone), L::NotAllowed);
    }
    // A snapshot contains the former members, and so does a group that was restored from a backup.
    w.restore();
    set_members(&mut w, &[5]);
    assert_eq!(w.state.removed_members(), [1, 2, 3, 4]);
    assert_eq!(w.state.current_and_former_members(), [1, 2, 3, 4, 5]);
}

#[test]
fn accepts_repeated_changes_and_rejects_conflicts() {
    let mut w = world_with_three_members();
    for holds in [
        add(2, "h:2"),
        MemberChange::Remove { id: 2 },
        MemberChange::Replace { old: 1, new: 2 },
        MemberChange::Transfer { to: None },
    ] {
        w.expect_done(&human(), asking(holds));
    }
    set_members(&mut w, &[1, 2]);
    assert_eq!(
        w.send(&human(), asking(MemberChange::Remove { id: 3 })),
        Reply::Done,
        "removing a node that was already removed should succeed"
    );
    for no in [
        add(2, "other:1"),
        MemberChange::Promote { id: 9 },
        MemberChange::Remove { id: 9 },
        MemberChange::Replace { old: 9, new: 2 },
        MemberChange::Replace { old: 2, new: 2 },
    ] {
        w.expect_refused(&human(), asking(no), L::NotAllowed);
    }
    set_members(&mut w, &[1]);
    assert_eq!(
        refusal_rules(w.send(&human(), asking(MemberChange::Remove { id: 1 }))),
        [L::NotAllowed],
        "removing the only member should be refused"
    );
    let long = add(9, &"h".repeat(300));
    w.expect_refused(&human(), asking(long), L::Malformed);
}

#[test]
fn records_recent_changes_by_operators() {
    let mut w = world_with_three_members();
    for who in [
        SRE,
        observer(),
        actuator(),
        Principal::Node(1),
        Principal::Dashboard,
    ] {
        w.expect_refused(&who, asking(add(4, "h:4")), L::NotAllowed);
    }
    assert_eq!(w.state.member_changes(), []);
    for _ in 0..100 {
        w.expect_done(&human(), asking(MemberChange::Transfer { to: None }));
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
    let reply = w.send(&human(), asking(add(5000, "h:5000")));
    assert_refusal(reply.clone(), L::Capacity);
    assert_refusal_says(reply, "former members");
}
