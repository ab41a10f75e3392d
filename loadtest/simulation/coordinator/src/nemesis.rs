//! Injects faults, chosen by the seed, and heals all of them at the end.

use crate::disk::DiskBehavior;
use crate::events::SimEvent;
use crate::executor::{self, NO_HOST_NODE};
use crate::network::NetworkConditions;
use crate::world::{self, World};
use openraft::BasicNode;
use picket_coordinator::membership;
use picket_core::ids::Principal;
use picket_core::membership::{MemberChange, MemberRequest};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum clock offset. The length of a run plus twice this offset must stay below the
/// coordinator's retention of request ids, or a retried command could take effect twice.
const CLOCK_OFFSET_MS_MAX: i64 = 60_000;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    /// A node is cut off from the others, in one or both directions.
    Isolate,
    /// The nodes are split into two groups. Sometimes the links are cut in one direction only.
    Split,
    /// Messages are lost, duplicated, delayed and reordered.
    Storm,
    /// Clients cannot reach a node.
    Unreachable,
    /// A process dies; its page cache survives.
    KillProcess,
    /// A machine loses power.
    PowerFailure,
    /// The leader dies, usually by a power failure.
    KillLeader,
    /// The power fails in the middle of a disk operation.
    Fuse,
    /// All machines lose power.
    Blackout,
    SlowDisk,
    FailingSync,
    /// A process is paused and later resumed.
    Stop,
    ClockJump,
    /// A node builds a snapshot now and purges its log.
    Snapshot,
    /// A node starts an election although there is a leader.
    Elect,
    /// An operator transfers the leadership to another node.
    HandOver,
    /// The Raft group's membership changes under load. Only runs with spare nodes have this fault.
    Members,
}

const FAULTS: [FaultKind; 17] = [
    FaultKind::Isolate,
    FaultKind::Split,
    FaultKind::Storm,
    FaultKind::Unreachable,
    FaultKind::KillProcess,
    FaultKind::PowerFailure,
    FaultKind::KillLeader,
    FaultKind::Fuse,
    FaultKind::Blackout,
    FaultKind::SlowDisk,
    FaultKind::FailingSync,
    FaultKind::Stop,
    FaultKind::ClockJump,
    FaultKind::Snapshot,
    FaultKind::Elect,
    FaultKind::HandOver,
    FaultKind::Members,
];

/// The faults to choose from in the seeds that test the disk.
const DISK_FAULTS: [FaultKind; 6] = [
    FaultKind::Fuse,
    FaultKind::Fuse,
    FaultKind::FailingSync,
    FaultKind::FailingSync,
    FaultKind::PowerFailure,
    FaultKind::SlowDisk,
];

/// Injects faults until the time is up.
pub async fn inject_faults(world: &Arc<World>, seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x6e_656d_6573_6973);
    restart_failed_nodes(world, &mut rng);
    // Each seed uses only some kinds of faults, so that frequent kinds do not
    // hide the effects of others.
    let mut kinds: Vec<_> = FAULTS
        .into_iter()
        .filter(|_| rng.random_bool(0.5))
        .collect();
    let has_spares = world.options.nodes > world.options.voters;
    kinds.retain(|kind| *kind != FaultKind::Members || has_spares);
    if has_spares && !kinds.contains(&FaultKind::Members) {
        kinds.push(FaultKind::Members);
    }
    let mut pause_ms_max = rng.random_range(400..3_000);
    // Torn writes and failed syncs matter only if a crash follows at the right moment, so every
    // fourth seed injects only disk faults.
    if seed % 4 == 1 {
        kinds = DISK_FAULTS.to_vec();
        pause_ms_max = pause_ms_max.min(700);
    }
    let until = executor::elapsed_ms() + world.options.chaos_ms;
    executor::sleep_ms(rng.random_range(500..2_500)).await;
    while executor::elapsed_ms() < until {
        if !kinds.is_empty() {
            let fault = kinds[rng.random_range(0..kinds.len())];
            inject_fault(world, fault, &mut rng).await;
        }
        executor::sleep_ms(world.options.fault_gap_ms + rng.random_range(50..pause_ms_max)).await;
    }
}

/// Heals all faults and restarts all nodes.
pub async fn heal_all_faults(world: &Arc<World>) {
    world.trace(format_args!("healed"));
    world.network().conditions = NetworkConditions::healthy();
    for id in world.machine_ids() {
        if let Some(machine_disk) = world.machine_disk(id) {
            machine_disk.set_behavior(DiskBehavior::HEALTHY);
        }
        world.set_clock_offset(id, 0);
        resume_node(id);
        if world.has_failed(id) {
            world.kill_node(id, false);
        }
        world.start_node(id);
    }
}

/// Restarts dead processes, as a process supervisor does, and processes whose log has failed.
fn restart_failed_nodes(world: &Arc<World>, rng: &mut ChaCha8Rng) {
    for id in world.machine_ids() {
        let (world, mut rng) = (world.clone(), ChaCha8Rng::seed_from_u64(rng.random()));
        executor::spawn_on_node(NO_HOST_NODE, async move {
            loop {
                executor::sleep_ms(rng.random_range(50..2_500)).await;
                if world.has_failed(id) {
                    world.kill_node(id, false);
                }
                world.start_node(id);
            }
        });
    }
}

fn resume_node(id: u64) {
    if executor::resume_tasks(id) > 0 {
        world::count_event(SimEvent::Paused);
    }
}

fn run_after_delay(ms: u64, work: impl FnOnce() + Send + 'static) {
    executor::spawn_on_node(NO_HOST_NODE, async move {
        executor::sleep_ms(ms).await;
        work();
    });
}

async fn inject_fault(world: &Arc<World>, fault: FaultKind, rng: &mut ChaCha8Rng) {
    let ids = world.machine_ids();
    let id = ids[rng.random_range(0..ids.len())];
    let lasts_ms = rng.random_range(200..4_000);
    world.trace(format_args!("{fault:?} of {id} for {lasts_ms} ms"));
    match fault {
        FaultKind::Isolate => {
            let id = if rng.random_bool(0.4) {
                world.leader().unwrap_or(id)
            } else {
                id
            };
            let (receives, sends) =
                [(false, false), (true, false), (false, true)][rng.random_range(0..3)];
            let others = || ids.iter().filter(move |other| **other != id);
            let cuts = others().flat_map(|other| {
                let to = (!sends).then_some((id, *other));
                let from = (!receives).then_some((*other, id));
                to.into_iter().chain(from)
            });
            cut_links_temporarily(world, cuts.collect(), lasts_ms);
        }
        FaultKind::Split => {
            let sides: Vec<bool> = ids.iter().map(|_| rng.random_bool(0.5)).collect();
            let one_way = rng.random_bool(0.3);
            let pairs = ids
                .iter()
                .enumerate()
                .flat_map(|(i, a)| ids.iter().enumerate().map(move |(j, b)| (i, *a, j, *b)));
            let cuts =
                pairs.filter(|(i, _, j, _)| sides[*i] != sides[*j] && (!one_way || sides[*i]));
            cut_links_temporarily(world, cuts.map(|(_, a, _, b)| (a, b)).collect(), lasts_ms);
        }
        FaultKind::Unreachable => {
            let both = rng.random_bool(0.5);
            cut_links_temporarily(
                world,
                if both {
                    vec![(0, id), (id, 0)]
                } else {
                    vec![(id, 0)]
                },
                lasts_ms,
            );
        }
        FaultKind::Storm => degrade_network(world, rng, lasts_ms),
        FaultKind::KillProcess => world.kill_node(id, false),
        FaultKind::PowerFailure => world.kill_node(id, true),
        FaultKind::KillLeader => {
            world.kill_node(world.leader().unwrap_or(id), rng.random_bool(0.7))
        }
        FaultKind::Fuse => degrade_disk(
            world,
            id,
            DiskBehavior {
                power_fails_after: Some(rng.random_range(0..40)),
                ..DiskBehavior::HEALTHY
            },
            lasts_ms,
        ),
        FaultKind::Blackout => ids.iter().for_each(|id| world.kill_node(*id, true)),
        FaultKind::SlowDisk => {
            let sync_us_max = rng.random_range(5_000..600_000);
            degrade_disk(
                world,
                id,
                DiskBehavior {
                    sync_us_max,
                    ..DiskBehavior::HEALTHY
                },
                lasts_ms,
            );
        }
        FaultKind::FailingSync => degrade_disk(
            world,
            id,
            DiskBehavior {
                fail_next_sync: true,
                ..DiskBehavior::HEALTHY
            },
            lasts_ms,
        ),
        FaultKind::Stop => {
            let id = if rng.random_bool(0.4) {
                world.leader().unwrap_or(id)
            } else {
                id
            };
            executor::pause_tasks(id);
            run_after_delay(lasts_ms, move || resume_node(id));
        }
        FaultKind::ClockJump => world.set_clock_offset(
            id,
            rng.random_range(-CLOCK_OFFSET_MS_MAX..=CLOCK_OFFSET_MS_MAX),
        ),
        FaultKind::Snapshot => trigger_snapshot_or_election(world, id, false),
        FaultKind::Elect => trigger_snapshot_or_election(world, id, true),
        FaultKind::HandOver => transfer_leadership(world, rng.random()),
        FaultKind::Members => {
            let mut members = ids.clone();
            while members.len() as u64 > world.options.voters {
                members.swap_remove(rng.random_range(0..members.len()));
            }
            change_members(world, members);
        }
    }
}

/// Cuts links and restores them later.
fn cut_links_temporarily(world: &Arc<World>, links: Vec<(u64, u64)>, lasts_ms: u64) {
    world.network().conditions.cut.extend(links.iter().copied());
    let world = world.clone();
    run_after_delay(lasts_ms, move || {
        let mut network = world.network();
        for link in links {
            network.conditions.cut.remove(&link);
        }
    });
}

fn degrade_network(world: &Arc<World>, rng: &mut ChaCha8Rng, lasts_ms: u64) {
    {
        let mut network = world.network();
        let conditions = &mut network.conditions;
        conditions.loss_percent = rng.random_range(0..30);
        conditions.twice_percent = rng.random_range(0..20);
        conditions.late_percent = rng.random_range(0..30);
        conditions.late_ms_max = rng.random_range(1..1_500);
        conditions.delay_us_max = rng.random_range(1_000..60_000);
    }
    let world = world.clone();
    run_after_delay(lasts_ms, move || {
        let mut network = world.network();
        let cut = std::mem::take(&mut network.conditions.cut);
        network.conditions = NetworkConditions {
            cut,
            ..NetworkConditions::healthy()
        };
    });
}

fn degrade_disk(world: &Arc<World>, id: u64, behavior: DiskBehavior, lasts_ms: u64) {
    let Some(machine_disk) = world.machine_disk(id) else {
        return;
    };
    machine_disk.set_behavior(behavior);
    run_after_delay(lasts_ms, move || {
        machine_disk.set_behavior(DiskBehavior::HEALTHY)
    });
}

/// Asks a node to build a snapshot or start an election. Does not wait for it.
fn trigger_snapshot_or_election(world: &Arc<World>, id: u64, election: bool) {
    let Some(node) = world.running_node(id) else {
        return;
    };
    executor::spawn_on_node(id, async move {
        // This fails if the node is shutting down.
        let _ = if election {
            node.raft.trigger().elect(false).await
        } else {
            node.raft.trigger().snapshot().await
        };
    });
}

/// Asks the leader to transfer its leadership to the most up-to-date voter. The transfer may be
/// rejected or fail.
fn transfer_leadership(world: &Arc<World>, number: u32) {
    let Some(node) = world.leader().and_then(|id| world.running_node(id)) else {
        return;
    };
    executor::spawn_on_node(node.id, async move {
        let request = MemberRequest {
            request_id: format!("hand-over-{number}").into(),
            change: MemberChange::Transfer { to: None },
        };
        if membership::change_members(&node, Principal::Human("nemesis".into()), request)
            .await
            .is_ok()
        {
            world::count_event(SimEvent::HandedOver);
        }
    });
}

/// Asks the leader to change the members. New nodes first join as learners. If the leader fails
/// halfway, a later change continues from there.
///
/// As in the coordinator, a leader never asks for its own removal, and changes nothing more once it
/// has completed a removal that an earlier leader began.
fn change_members(world: &Arc<World>, members: Vec<u64>) {
    let Some(node) = world.leader().and_then(|id| world.running_node(id)) else {
        return;
    };
    world.trace(format_args!("changing members to {members:?}"));
    executor::spawn_on_node(node.id, async move {
        let mut members: BTreeSet<u64> = members.into_iter().collect();
        if members.insert(node.id) {
            let other = members.iter().copied().find(|id| *id != node.id);
            members.retain(|id| Some(*id) != other);
        }
        for id in &members {
            if !membership::is_member(&node, node.id)
                || node
                    .raft
                    .add_learner(*id, BasicNode::new(format!("n{id}")), false)
                    .await
                    .is_err()
            {
                return;
            }
        }
        // This fails if the node lost its leadership or another change is in progress. A
        // later fault tries again.
        if membership::is_member(&node, node.id)
            && node.raft.change_membership(members, false).await.is_ok()
        {
            world::count_event(SimEvent::MembersChanged);
        }
    });
}
