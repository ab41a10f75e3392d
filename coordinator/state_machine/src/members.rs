//! Records the current and former nodes of the coordinator's group. Raft decides on the membership.
//!
//! Node ids are never reused, because a removed machine may come back with an old log and an old
//! vote.

use crate::bounds;
use crate::data::members::MembershipHistory;
use crate::reply::Reply;
use crate::state::State;
use picket_core::ids::Principal;
use picket_core::limits::{LimitRule, Message, Wording};
use picket_core::membership::{MemberChange, MemberRecord};
use std::collections::BTreeMap;

/// Maximum number of current and former members.
const MEMBER_IDS_MAX: usize = 4096;
/// Maximum number of requested membership changes that the history keeps.
const MEMBER_CHANGES_KEPT_MAX: usize = 64;

impl State {
    /// Records the nodes of a membership entry that was applied.
    pub fn set_members(&mut self, nodes: BTreeMap<u64, String>) {
        // Also record the previous members, because older versions did not add them to this
        // history.
        self.members
            .ever
            .extend(self.members.now.keys().chain(nodes.keys()));
        self.members.now = nodes;
    }

    /// Returns the ids of former members.
    #[must_use]
    pub fn removed_members(&self) -> Vec<u64> {
        self.members
            .ever
            .iter()
            .filter(|id| !self.members.now.contains_key(id))
            .copied()
            .collect()
    }

    /// Returns the ids of all current and former members, in order.
    #[must_use]
    pub fn current_and_former_members(&self) -> Vec<u64> {
        self.members.ever.iter().copied().collect()
    }

    /// Returns the most recent membership changes that operators requested, oldest first.
    #[must_use]
    pub fn member_changes(&self) -> Vec<MemberRecord> {
        self.members.changes.iter().cloned().collect()
    }
}

/// Records a requested membership change, unless it contradicts the current membership. The leader
/// carries it out afterwards. A change that is already in effect is accepted, because a client that
/// lost the answer repeats its request.
pub(crate) fn record_member_change(
    state: &mut State,
    who: &Principal,
    change: &MemberChange,
) -> Reply {
    if let Err(refused) = check_change(&state.members, change, state.wording()) {
        return refused;
    }
    let at = state.now();
    state.members.changes.push_back(MemberRecord {
        at,
        by: who.to_string(),
        change: change.clone(),
    });
    if state.members.changes.len() > MEMBER_CHANGES_KEPT_MAX {
        state.members.changes.pop_front();
    }
    Reply::Done
}

fn check_change(
    members: &MembershipHistory,
    change: &MemberChange,
    wording: Wording,
) -> Result<(), Reply> {
    let no = |why: Message| Err(Reply::refused(LimitRule::NotAllowed, why));
    let is_member = |id: &u64| match members.now.contains_key(id) {
        true => Ok(()),
        false if members.ever.contains(id) => no(wording.member_removed(id)),
        false => no(wording.not_a_member(id)),
    };
    match change {
        MemberChange::Add { id, address } => match members.now.get(id) {
            Some(known) if known == address => Ok(()),
            Some(known) => no(wording.member_elsewhere(id, known)),
            None if members.ever.contains(id) => no(wording.member_id_used(id)),
            None if members.ever.len() >= MEMBER_IDS_MAX => Err(bounds::capacity_refusal(
                wording.too_many_node_ids(members.ever.len(), MEMBER_IDS_MAX),
            )),
            None => Ok(()),
        },
        MemberChange::Promote { id } | MemberChange::Transfer { to: Some(id) } => is_member(id),
        MemberChange::Transfer { to: None } => Ok(()),
        MemberChange::Remove { id }
            if !members.now.contains_key(id) && members.ever.contains(id) =>
        {
            Ok(())
        }
        MemberChange::Remove { id } => {
            is_member(id)?;
            if members.now.len() == 1 {
                no(wording.last_member(id))
            } else {
                Ok(())
            }
        }
        MemberChange::Replace { old, new } => {
            is_member(new)?;
            if old == new {
                return no(wording.replaces_itself(old));
            }
            if members.ever.contains(old) {
                Ok(())
            } else {
                no(wording.not_a_member(old))
            }
        }
    }
}
