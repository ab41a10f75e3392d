//! Injects the faults of a schedule.

use crate::clock;
use crate::group::NodeGroup;
use crate::schedule::{Fault, FaultTarget, ScheduledFault};
use picket_coordinator_client::CoordinatorClient;
use picket_core::ports::Coordinator as _;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// How to end a fault.
#[derive(Debug)]
enum FaultCleanup {
    Start,
    Resume(u64),
    HealLinks(Vec<(u64, u64)>),
}

/// The faults that were injected.
#[derive(Clone, Debug, Default)]
pub struct FaultSummary {
    /// How often each fault was injected.
    pub faults: BTreeMap<Fault, u64>,
    /// The leaders in order, with an entry for each change.
    pub leaders: Vec<u64>,
}

impl FaultSummary {
    fn record_leader(&mut self, leader: u64) {
        if self.leaders.last() != Some(&leader) {
            self.leaders.push(leader);
        }
    }
}

/// Returns the links in both directions.
fn links_between(a: u64, b: u64) -> [(u64, u64); 2] {
    [(a, b), (b, a)]
}

fn start_fault(
    group: &mut NodeGroup,
    scheduled: &ScheduledFault,
    node: u64,
) -> io::Result<FaultCleanup> {
    let others: Vec<u64> = group.ids().into_iter().filter(|id| *id != node).collect();
    let outside = NodeGroup::client_endpoint();
    let links: Vec<(u64, u64)> = match scheduled.fault {
        Fault::KillNine => {
            group.sigkill(node);
            return Ok(FaultCleanup::Start);
        }
        Fault::Blackout => {
            for id in group.ids() {
                group.sigkill(id);
            }
            return Ok(FaultCleanup::Start);
        }
        Fault::Pause => {
            group.pause(node);
            return Ok(FaultCleanup::Resume(node));
        }
        Fault::Isolated => others
            .iter()
            .copied()
            .chain([outside])
            .flat_map(|other| links_between(node, other))
            .collect(),
        Fault::Unheard => others.iter().map(|other| (node, *other)).collect(),
        Fault::Deaf => others.iter().map(|other| (*other, node)).collect(),
        Fault::Parted => {
            links_between(node, others[scheduled.lasts_ms as usize % others.len()]).to_vec()
        }
        Fault::Unreachable => links_between(node, outside).to_vec(),
    };
    group.cut_links(&links)?;
    Ok(FaultCleanup::HealLinks(links))
}

fn end_fault(group: &mut NodeGroup, recovery: &FaultCleanup) -> io::Result<()> {
    match recovery {
        // A blackout kills all nodes, so every node that is down is started.
        FaultCleanup::Start => group.ids().into_iter().for_each(|id| group.start_node(id)),
        FaultCleanup::Resume(node) => group.resume(*node),
        FaultCleanup::HealLinks(links) => group.heal_links(links)?,
    }
    Ok(())
}

async fn sleep_until(at_us: u64) {
    tokio::time::sleep(Duration::from_micros(at_us.saturating_sub(clock::now_us()))).await;
}

/// Injects the scheduled faults, prints each one, and heals everything at the end. `status_client`
/// finds out which node leads.
///
/// # Errors
/// Returns an error if a process or the network cannot be controlled.
pub async fn inject_faults(
    group: &mut NodeGroup,
    schedule: &[ScheduledFault],
    status_client: &CoordinatorClient,
    until_us: u64,
) -> io::Result<FaultSummary> {
    let began_us = clock::now_us();
    let mut pending: BTreeMap<(u64, u64), FaultCleanup> = BTreeMap::new();
    let mut done = FaultSummary::default();
    let mut ahead = (0..).zip(schedule).peekable();
    loop {
        let next_us = ahead
            .peek()
            .map(|(_, scheduled)| began_us + scheduled.at_ms * 1_000);
        let due = pending.first_key_value().map(|((at_us, _), _)| *at_us);
        match (next_us, due) {
            (_, Some(at_us)) if next_us.is_none_or(|next| at_us <= next) => {
                sleep_until(at_us).await;
                if let Some((_, recovery)) = pending.pop_first() {
                    end_fault(group, &recovery)?;
                }
            }
            (Some(at_us), _) => {
                let Some((number, scheduled)) = ahead.next() else {
                    continue;
                };
                sleep_until(at_us).await;
                let leader = status_client
                    .status()
                    .await
                    .ok()
                    .and_then(|status| status.leader);
                if let Some(leader) = leader {
                    done.record_leader(leader);
                }
                let node = match scheduled.target {
                    FaultTarget::Leader => leader.unwrap_or(1),
                    FaultTarget::Node(node) => node,
                };
                println!(
                    "{:>6} ms: {:?} of node {node}",
                    (clock::now_us() - began_us) / 1_000,
                    scheduled.fault
                );
                let recovery = start_fault(group, scheduled, node)?;
                *done.faults.entry(scheduled.fault).or_default() += 1;
                pending.insert(
                    (clock::now_us() + scheduled.lasts_ms * 1_000, number),
                    recovery,
                );
            }
            (None, None) => break,
            (None, Some(_)) => {}
        }
    }
    sleep_until(until_us).await;
    group.heal_all_faults()?;
    Ok(done)
}
