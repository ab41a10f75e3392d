//! Keeps what a cluster sends from affecting the others. All of this applies from rule level 9 on.
//! The strictest rules are for clusters that joined with a token, because an admin who issues a
//! certificate by hand holds the CA's key.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{bounds, origin, roles};
use picket_core::access::Target;
use picket_core::coordination::Command;
use picket_core::ids::{ClusterName, Principal};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::restore::JournaledAct;

/// A joined cluster may fill one part in this many of the ledger.
const LEDGER_PARTS: usize = 4;

/// Returns true if a node below rule level 9 could not parse the command or its sender.
fn is_needed_for(sender: &Principal, command: &Command) -> bool {
    matches!(sender, Principal::Hub | Principal::Backup)
        || matches!(command, Command::ChangeFleet { .. })
}

/// Returns true if an admin has added or removed the cluster. What it reports then stays out of the
/// agents' track records.
pub(crate) fn is_confined(state: &State, cluster: &ClusterName) -> bool {
    state.fleet.members.contains_key(cluster)
}

/// Refuses a revoked cluster, and commands that reach beyond the sender's cluster.
pub(crate) fn check_sender(
    state: &State,
    who: &Principal,
    command: &Command,
) -> Result<(), Violation> {
    let (wording, leased) = (state.wording(), roles::leased_scopes(command));
    let refuse = |why| Err(Violation::new(LimitRule::NotAllowed, None, why));
    if state.rule_level() < RuleLevel::JOINED_CLUSTERS {
        return if is_needed_for(who, command) {
            refuse(wording.fleet_not_in_force())
        } else {
            Ok(())
        };
    }
    let reaches_beyond = match who.cluster() {
        Some(cluster) if state.is_shut_out(cluster) => {
            return refuse(wording.cluster_revoked(cluster));
        }
        // Even leases in its own cluster could fill the table that all clusters share.
        Some(cluster) if is_confined(state, cluster) => !leased.is_empty(),
        Some(cluster) => leased
            .iter()
            .any(|scope| Target::from(scope).cluster.as_ref() != Some(cluster)),
        None => {
            matches!(who, Principal::Gateway | Principal::Hub | Principal::Backup)
                && (!leased.is_empty() || matches!(command, Command::ReportViolation { .. }))
        }
    };
    if reaches_beyond {
        return refuse(wording.beyond_certificate(who));
    }
    Ok(())
}

/// Returns a violation if the cluster has filled its part of the ledger. Inconclusive entries do
/// not count, because they never end and the ledger evicts them.
pub(crate) fn share_violation(state: &State, cluster: &ClusterName) -> Option<Violation> {
    if !is_confined(state, cluster) {
        return None;
    }
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    let own = open.filter(|e| e.cluster() == cluster && e.view.state != EntryState::Inconclusive);
    let max = state.settings.entries_open_max.div_ceil(LEDGER_PARTS);
    (own.count() >= max)
        .then(|| bounds::capacity_violation(state.wording().cluster_share_full(cluster, max)))
}

/// Returns a violation if importing a journaled action would replace an entry of another cluster,
/// take an id that the ledger has yet to give out, or exceed the cluster's part of the ledger.
pub(crate) fn journal_violation(
    state: &State,
    cluster: &ClusterName,
    act: &JournaledAct,
) -> Option<Violation> {
    let id = &act.claim.entry;
    let known = state.entries.get(id);
    let unused_ids = format!("act-{:04}-", state.tokens.restore_epoch());
    let is_foreign = known.is_some_and(|entry| entry.cluster() != cluster)
        || act.proposal.action.service.cluster != *cluster
        || id.as_str().starts_with(&unused_ids);
    if is_foreign && is_confined(state, cluster) {
        let why = state.wording().action_of_other_cluster(id, cluster);
        return Some(Violation::new(LimitRule::Malformed, None, why));
    }
    share_violation(state, cluster)
}

/// Returns a violation if the agent read its evidence before the cluster's link last came up. The
/// evidence then shows the gap, or the time before it (I11).
pub(crate) fn gap_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let cluster = entry.cluster();
    let since = state.clusters.get(cluster)?.recent.watched_since?;
    (is_confined(state, cluster) && origin::evidence_read_at(state, entry)? < since).then(|| {
        let why = state.wording().evidence_predates_link(cluster);
        Violation::new(LimitRule::StaleEvidence, Some(Invariant::I11), why)
    })
}
