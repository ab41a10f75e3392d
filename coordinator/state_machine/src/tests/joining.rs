//! Join tokens, caps and the removal of clusters.

use super::site::*;
use super::*;
use crate::UnsignedDecision as D;
use picket_core::access::{AccessChange, SecondAdmin};
use picket_core::action::Digest;
use picket_core::fleet::FleetChange;
use picket_core::ids::ClusterName;

fn join(w: &mut World, name: &str, token: &str, keys: &str) -> Reply {
    w.send(&Principal::Hub, join_command(name, token, keys, ""))
}

fn remove(w: &mut World, name: &str) -> Reply {
    let (cluster, why) = (name.into(), "stolen".to_owned());
    w.send(&human(), FleetChange::RemoveCluster { cluster, why }.into())
}

#[test]
fn token_works_once_for_its_own_name_until_it_expires() {
    let mut w = World::new();
    for (name, token) in [("west", "first"), ("west", "second"), ("north", "third")] {
        assert_eq!(add_cluster(&mut w, name, token), Reply::Done);
    }
    for (name, token) in [("west", "first"), ("west", "third"), ("south", "third")] {
        assert_refusal_says(join(&mut w, name, token, "a"), "does not let a cluster");
    }
    w.expect_refused(
        &human(),
        join_command("west", "second", "a", ""),
        L::NotAllowed,
    );
    for _ in 0..2 {
        assert_eq!(join(&mut w, "west", "second", "a"), Reply::Done);
    }
    assert_refusal_says(join(&mut w, "west", "second", "b"), "was used already");
    w.advance_ms(TOKEN_TTL_MS);
    assert_refusal_says(join(&mut w, "west", "second", "a"), "was used already");
    assert_refusal_says(join(&mut w, "north", "third", "c"), "has expired");
    let status = w.state.status();
    let keys = Digest::of(b"a");
    assert_eq!(status.fleet.keys_of(&"west".into()), Some(&keys));
    let shown = serde_json::to_string(&status).unwrap();
    assert!(!shown.contains(&Digest::of(b"third").0));
    w.reload_second_replica_from_snapshot();
}

#[test]
fn name_belongs_to_one_cluster_and_the_number_is_limited() {
    let mut w = World::with(|settings| settings.clusters_max = 2);
    Site::join(&mut w, "west");
    for name in ["eu.prod", "eu_prod", "West", "-a"] {
        assert_refusal_says(add_cluster(&mut w, name, "t"), "cannot be the name");
    }
    for name in [CLUSTER, "west"] {
        assert_refusal_says(add_cluster(&mut w, name, "t"), "exists already");
    }
    assert_refusal_says(add_cluster(&mut w, "north", "t"), "picket cluster limit");
    let limit = |clusters_max| Command::from(FleetChange::LimitClusters { clusters_max });
    assert_refusal_says(w.send(&human(), limit(1)), "between 2 and 200");
    w.expect_done(&human(), limit(3));
    assert_eq!(add_cluster(&mut w, "north", "t"), Reply::Done);
    let same_uid = join_command("north", "t", "other", "west");
    assert_refusal_says(w.send(&Principal::Hub, same_uid), "under another name");
}

#[test]
fn new_cluster_is_capped_until_an_admin_grants_assist_or_lifts_the_cap() {
    let mut w = World::new();
    let west = Site::join(&mut w, "west");
    assert_eq!(west.repair(&mut w, "shop", 1).1, D::Shadowed);
    w.expect_done(&human(), grant_assist("west", None, 0).into());
    let (asked, decision) = west.repair(&mut w, "shop", 2);
    assert_eq!(decision, D::AwaitingApproval);
    w.expect_done(&human(), revoke_assist("west").into());
    w.assert_state(&asked, S::Cancelled);
    assert_eq!(west.cap(&mut w, Phase::Autonomous), Reply::Done);
    assert_eq!(west.repair(&mut w, "shop", 3).1, D::Permitted);
}

#[test]
fn raising_a_cap_can_need_a_second_admin_but_lowering_never() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let required = SecondAdmin {
        raise_phase: true,
        ..SecondAdmin::default()
    };
    w.send(&human(), AccessChange::SetSecondAdmin { required }.into());
    assert_eq!(west.cap(&mut w, Phase::Observe), Reply::Done);
    let raised = west.cap(&mut w, Phase::Assist);
    assert!(matches!(raised, Reply::AwaitingSecondAdmin { .. }));
    assert_eq!(w.state.fleet().cap_of(&west.name), Phase::Observe);
}

#[test]
fn removal_revokes_at_once_and_frees_the_name_when_the_actions_have_ended() {
    let mut w = World::new();
    let west = Site::join_without_cap(&mut w, "west");
    let (claimed, _) = west.repair(&mut w, "shop", 1);
    let (permitted, _) = west.repair(&mut w, "pay", 1);
    let granted = west.claim(&mut w, &claimed);
    assert!(matches!(granted, Reply::Claimed { .. }));
    assert_eq!(remove(&mut w, "west"), Reply::Done);
    w.assert_state(&permitted, S::Cancelled);
    assert_refusal_says(w.send(&west.actuator(), Command::Register), "was removed");
    assert_eq!(w.state.access_of(&west.observer()).role(), None);
    assert!(!w.state.status().facts_age_ms.contains_key(&west.name));
    assert_refusal_says(join(&mut w, "west", "west", "keys"), "does not let");
    assert_refusal_says(add_cluster(&mut w, "west", "new"), "is still open");
    w.advance_ms(100_000);
    assert!(w.entry(&claimed).paging);
    assert_eq!(w.resolve(&claimed, Resolution::Failed), Reply::Done);
    w.advance_ms(1);
    assert!(w.state.status().fleet.is_empty());
    assert_eq!(add_cluster(&mut w, "west", "new"), Reply::Done);
    assert_refusal_says(w.send(&west.actuator(), Command::Register), "not joined");
    assert_eq!(join(&mut w, "west", "new", "other keys"), Reply::Done);
    assert_eq!(w.state.fleet().cap_of(&west.name), Phase::Observe);
}

#[test]
fn removed_cluster_with_a_certificate_issued_by_hand_cannot_register_again() {
    let mut w = World::new();
    assert_eq!(remove(&mut w, CLUSTER), Reply::Done);
    assert_refusal_says(w.send(&observer(), Command::Register), "was removed");
    assert_refusal(remove(&mut w, "typo"), L::NotAllowed);
}

#[test]
fn restore_keeps_joined_clusters_and_ends_tokens() {
    let mut w = World::new();
    let west = Site::join(&mut w, "west");
    add_cluster(&mut w, "north", "t");
    w.restore();
    assert_refusal_says(join(&mut w, "north", "t", "keys"), "has expired");
    w.register(&west.actuator());
    let seen = w.state.status_for(&w.state.access_of(&west.actuator()));
    let missing = seen.restore.unwrap().journals_missing;
    assert_eq!(missing, [ClusterName::from("west")]);
}

#[test]
fn new_commands_and_senders_need_rule_level_nine() {
    let mut w = World::new();
    w.replace_state(State::new(demo_settings()));
    w.raise_level(RuleLevel(8));
    let limit = FleetChange::LimitClusters { clusters_max: 3 };
    for (who, command) in [
        (human(), limit.into()),
        (Principal::Hub, join_command("west", "t", "keys", "")),
        (Principal::Backup, Command::BackupTaken { revision: 0 }),
    ] {
        assert_refusal_says(w.send(&who, command), "are upgraded");
    }
}
