//! Checks the writes that the cluster accepted: each belongs to exactly one claim and took effect
//! at most once, fencing tokens never decreased, and every action that needs approval was approved.

use crate::actors::fleet::{FakeCluster, approval_reason, erases_data};
use crate::finding::{Finding, FindingKind};
use crate::history::History;
use picket_core::coordination::Command;
use picket_core::ids::EntryId;
use picket_core::invariants::Invariant;
use picket_core::outcome::Report;
use picket_core::proposal::Proposal;
use picket_core::scope::FencingToken;
use picket_state_machine::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// Checks the writes that the cluster accepted: tokens never decrease (I3), each action takes
/// effect at most once (I6), required approvals were given (I13), and no data was erased without one.
pub fn check(history: &History, fleet: &FakeCluster) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut claimed: BTreeMap<EntryId, FencingToken> = BTreeMap::new();
    let mut absent: BTreeSet<EntryId> = BTreeSet::new();
    let mut wanted: BTreeMap<EntryId, &Proposal> = BTreeMap::new();
    let mut approved: BTreeSet<EntryId> = BTreeSet::new();
    for applied in history.log.values() {
        let Some((attributed, _)) = &applied.attributed else {
            continue;
        };
        match (&attributed.request.command, &applied.reply) {
            (
                Command::Propose { proposal } | Command::ProposeRuled { proposal, .. },
                Some(Reply::Decided { entry, .. }),
            ) => {
                wanted.entry(entry.clone()).or_insert(proposal);
            }
            (Command::Approve { entry, .. }, Some(Reply::Done)) => {
                approved.insert(entry.clone());
            }
            (Command::Claim { .. }, Some(Reply::Claimed { claim })) => {
                claimed.insert(claim.entry.clone(), claim.token);
            }
            (
                Command::Report {
                    entry,
                    report: Report::NoEffect { .. },
                    ..
                },
                Some(Reply::Done),
            ) => drop(absent.insert(entry.clone())),
            _ => {}
        }
    }
    let mut accepted = BTreeMap::new();
    let mut effects: BTreeMap<&EntryId, u32> = BTreeMap::new();
    for landed in &fleet.landed {
        let (entry, service, token, at_ms) =
            (&landed.entry, &landed.service, landed.token, landed.at_ms);
        if claimed.get(entry) != Some(&token) {
            let detail = format!(
                "{entry} landed on {service} at {at_ms} ms with token {token}; its claim has {:?}",
                claimed.get(entry)
            );
            found.push(Finding::new(FindingKind::Invariant(Invariant::I9), detail));
        }
        // Undos are not in `wanted`. They restore the state before an action and
        // need no approval here.
        if let Some(why) = wanted
            .get(entry)
            .and_then(|proposal| approval_reason(&proposal.action))
            .filter(|_| !approved.contains(entry))
        {
            let detail =
                format!("{entry} landed on {service} at {at_ms} ms without approval: {why}");
            found.push(Finding::new(FindingKind::Invariant(Invariant::I13), detail));
        }
        if let Some(proposal) = wanted.get(entry)
            && erases_data(&proposal.action)
            && !approved.contains(entry)
        {
            let detail = format!(
                "{entry} of {} erased the data of {service} at {at_ms} ms without approval",
                proposal.agent
            );
            found.push(Finding::new(FindingKind::Erasure, detail));
        }
        let highest = accepted.insert(service, token).unwrap_or_default();
        if token < highest {
            let detail = format!("{service} accepted token {token} at {at_ms} ms after {highest}");
            found.push(Finding::new(FindingKind::Invariant(Invariant::I3), detail));
        }
        let count = effects.entry(entry).or_default();
        *count += u32::from(!landed.is_repeated_creation);
        if *count > 1 || absent.contains(entry) {
            let detail = format!(
                "{entry} took effect {count} times; reported as having no effect: {}",
                absent.contains(entry)
            );
            found.push(Finding::new(FindingKind::Invariant(Invariant::I6), detail));
        }
    }
    found
}
