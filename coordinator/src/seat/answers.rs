//! A running node's answers to the questions about a seat.

use super::calls::{Admission, SeatAnswer, SeatRequest};
use crate::api::{Node, reads};
use crate::membership::{self, members_view};
use picket_core::membership::{MemberChange, MemberRole, MembersView, seat_of};
use std::collections::BTreeMap;

const CALL_NAME: &str = "seat";

/// Answers the JSON of a question from the node whose certificate names `seat`.
pub(crate) async fn answer_json(node: &Node, seat: u64, body: &[u8]) -> Vec<u8> {
    let reply = match serde_json::from_slice(body) {
        Ok(request) => answer(node, seat, request).await,
        Err(error) => SeatAnswer::Wait(format!("it cannot read the question: {error}")),
    };
    // Serialising this type cannot fail.
    serde_json::to_vec(&reply).unwrap_or_default()
}

pub(super) async fn answer(node: &Node, seat: u64, request: SeatRequest) -> SeatAnswer {
    let answered = try_answer(node, seat, request).await;
    answered.unwrap_or_else(SeatAnswer::Wait)
}

async fn try_answer(node: &Node, seat: u64, request: SeatRequest) -> Result<SeatAnswer, String> {
    let own_epoch = node.machine.read(|state| state.status().restore_epoch);
    let other_epoch = || format!("its group has restore epoch {own_epoch}");
    match request {
        SeatRequest::Id { restore_epoch, .. } if own_epoch < restore_epoch => Err(other_epoch()),
        SeatRequest::Vote { restore_epoch, .. } if own_epoch != restore_epoch => Err(other_epoch()),
        SeatRequest::Id {
            ticket,
            restore_epoch,
            is_added_by_hand,
        } => {
            let founder = node.founders.get().and_then(|tickets| tickets.get(&seat));
            let id = if founder == Some(&ticket) {
                seat
            } else {
                let current = reads::wait_for_read_index(node, CALL_NAME).await;
                current.map_err(|problem| problem.why)?;
                let is_free = is_number_free(&members_view(node), seat, is_added_by_hand);
                // The backup may not know every number that the lost group has used.
                if is_free && restore_epoch == 0 {
                    seat
                } else {
                    ticket
                }
            };
            check_seat(id, seat)?;
            Ok(SeatAnswer::Admitted(Admission {
                id,
                // The node may only now have received the snapshot of a restored group.
                restore_epoch: node.machine.read(|state| state.status().restore_epoch),
                settings: node.machine.settings_json().to_owned(),
            }))
        }
        SeatRequest::Vote { id, .. } => {
            check_seat(id, seat)?;
            let seats = node.peers.configured_addresses();
            membership::change_unattended(node, |view| next_change(view, &seats, id)).await?;
            Err("it leads, and is adding this node".to_owned())
        }
    }
}

fn check_seat(id: u64, seat: u64) -> Result<(), String> {
    if seat_of(id) == seat {
        return Ok(());
    }
    Err(format!(
        "node {seat} cannot take the id {id}: replace it with `picket member replace`"
    ))
}

/// Returns true if no node has ever voted under the seat's number.
fn is_number_free(view: &MembersView, seat: u64, is_added_by_hand: bool) -> bool {
    match view.member(seat) {
        // An admin may have added the node before it started.
        Some(member) => is_added_by_hand && member.role == MemberRole::Learner,
        None => !view.removed.contains(&seat),
    }
}

/// Returns the next change that brings node `id` closer to the vote of its seat, or `None` if it
/// votes. `seats` has the addresses in the leader's configuration.
fn next_change(
    view: &MembersView,
    seats: &BTreeMap<u64, String>,
    id: u64,
) -> Result<Option<MemberChange>, String> {
    let seat = seat_of(id);
    if view.removed.contains(&id) {
        return Err(format!("node {id} was removed from the group"));
    }
    let role = view.member(id).map(|member| member.role);
    if role == Some(MemberRole::Voter) {
        return Ok(None);
    }
    let predecessor = |role: MemberRole| {
        let mut members = view.members.iter();
        members.find(|m| m.id != id && seat_of(m.id) == seat && m.role == role)
    };
    let old = predecessor(MemberRole::Voter);
    let voters = view.members.iter().filter(|m| m.role == MemberRole::Voter);
    // Otherwise a node that an admin has replaced could come back as a further voter.
    let has_room = voters.count() < seats.len();
    let address = match (old, seats.get(&seat)) {
        (Some(old), configured) => configured.unwrap_or(&old.address),
        (None, Some(address)) if has_room => address,
        (None, _) => {
            return Err(format!(
                "its mesh.coordinators has no room for node {seat}: add it there, or run \
                 `picket member add`"
            ));
        }
    };
    Ok(Some(match (predecessor(MemberRole::Learner), role, old) {
        (Some(stale), _, _) => MemberChange::Remove { id: stale.id },
        (None, None, _) => MemberChange::Add {
            id,
            address: address.clone(),
        },
        (None, Some(_), Some(old)) => MemberChange::Replace {
            old: old.id,
            new: id,
        },
        (None, Some(_), None) => MemberChange::Promote { id },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::membership::{MemberView, successor_id};

    fn group(voters: &[u64], learners: &[u64]) -> MembersView {
        let member = |id: &u64| MemberView {
            id: *id,
            address: format!("h:{}", seat_of(*id)),
            role: if voters.contains(id) {
                MemberRole::Voter
            } else {
                MemberRole::Learner
            },
            behind: None,
            answered_ms_ago: None,
        };
        MembersView {
            members: voters.iter().chain(learners).map(member).collect(),
            removed: vec![9],
            ..MembersView::default()
        }
    }

    #[test]
    fn number_of_a_voter_or_former_member_is_not_given_again() {
        let view = group(&[1, 2, 3], &[4]);
        let free = |by_hand| [3, 4, 5, 9].map(|seat| is_number_free(&view, seat, by_hand));
        assert_eq!(free(false), [false, false, true, false]);
        assert_eq!(free(true), [false, true, true, false]);
    }

    #[test]
    fn successor_takes_only_the_vote_of_its_seat() {
        let seats: BTreeMap<u64, String> = (1..=3).map(|n| (n, format!("h:{n}"))).collect();
        let (lost, id) = (successor_id(3, 1), successor_id(3, 2));
        let next = |voters: &[u64], learners: &[u64]| {
            let change = next_change(&group(voters, learners), &seats, id);
            change.map(|change| change.map(|change| change.to_string()))
        };
        let step = |text: String| Ok::<_, String>(Some(text));
        assert_eq!(next(&[1, 2, 3], &[lost]), step(format!("remove {lost}")));
        assert_eq!(next(&[1, 2, 3], &[]), step(format!("add {id} at h:3")));
        assert_eq!(next(&[1, 2, 3], &[id]), step(format!("replace 3 by {id}")));
        assert_eq!(next(&[1, 2], &[id]), step(format!("promote {id}")));
        assert_eq!(next(&[1, 2, id], &[]), Ok(None));
        assert!(next(&[1, 2, 4], &[]).unwrap_err().contains("no room"));
        for stranger in [5, 9] {
            assert!(next_change(&group(&[1], &[]), &seats, stranger).is_err());
        }
    }
}
