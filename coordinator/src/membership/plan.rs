//! Decides the next step of a membership change and whether it is safe now. Pure functions.

use picket_core::membership::{MemberChange, MemberRole, MemberView, MembersView};
use std::collections::BTreeSet;

/// A node at most this many entries behind counts as up to date: it receives the rest before a
/// change is committed.
pub const LAG_ENTRIES_MAX: u64 = 1_000;
/// A node that has not answered the leader for longer than this counts as down. A node that fails
/// just before a change can still delay it.
pub const UNRESPONSIVE_AFTER_MS: u64 = 1_500;

/// The next step that the leader takes to carry out a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipStep {
    /// The change is already in effect.
    Nothing,
    AddLearner {
        id: u64,
        address: String,
    },
    /// Make these the voters. Every other voter stops being a member.
    Voters(BTreeSet<u64>),
    /// Remove a learner.
    DropLearner(u64),
    /// Transfer leadership.
    Lead {
        to: u64,
        /// True if the new leader must continue the change, because a leader cannot remove itself.
        continue_change: bool,
    },
}

/// Decides the next step of `change`. `me` is the leader.
///
/// # Errors
/// Returns why the change is not possible now, and what to do first.
pub fn next_step(
    view: &MembersView,
    me: u64,
    change: &MemberChange,
) -> Result<MembershipStep, String> {
    let voters: BTreeSet<u64> = view
        .members
        .iter()
        .filter(|m| m.role == MemberRole::Voter)
        .map(|m| m.id)
        .collect();
    match change {
        MemberChange::Add { id, address } => match view.member(*id) {
            None => Ok(MembershipStep::AddLearner {
                id: *id,
                address: address.clone(),
            }),
            Some(known) if known.address == *address => Ok(MembershipStep::Nothing),
            Some(known) => Err(format!(
                "node {id} is already a member at {}",
                known.address
            )),
        },
        MemberChange::Promote { id } => {
            let learner = find_member(view, *id)?;
            if learner.role == MemberRole::Voter {
                return Ok(MembershipStep::Nothing);
            }
            check_up_to_date(learner)?;
            plan_voter_change(view, me, voters.iter().copied().chain([*id]).collect(), *id)
        }
        MemberChange::Remove { id } => match view.member(*id).map(|m| m.role) {
            None => Ok(MembershipStep::Nothing),
            Some(MemberRole::Learner) => Ok(MembershipStep::DropLearner(*id)),
            Some(MemberRole::Voter) => {
                let left: BTreeSet<u64> = voters.iter().copied().filter(|v| v != id).collect();
                if left.is_empty() {
                    return Err(format!(
                        "node {id} is the only voter: promote another node first"
                    ));
                }
                plan_voter_change(view, me, left, *id)
            }
        },
        MemberChange::Replace { old, new } => {
            let newcomer = find_member(view, *new)?;
            let old_is_member = view.member(*old).is_some();
            if newcomer.role == MemberRole::Voter && !old_is_member {
                return Ok(MembershipStep::Nothing);
            }
            check_up_to_date(newcomer)?;
            let voters = voters
                .iter()
                .copied()
                .filter(|v| v != old)
                .chain([*new])
                .collect();
            match view.member(*old).map(|m| m.role) {
                Some(MemberRole::Learner) => Err(format!(
                    "node {old} is not a voter: remove it and promote {new}"
                )),
                _ => plan_voter_change(view, me, voters, *old),
            }
        }
        MemberChange::Transfer { to } => {
            let to = match to {
                Some(to) => pick_next_leader(view, me, &voters, Some(*to))?,
                None => pick_next_leader(view, me, &voters, None)?,
            };
            Ok(if to == me {
                MembershipStep::Nothing
            } else {
                MembershipStep::Lead {
                    to,
                    continue_change: false,
                }
            })
        }
    }
}

fn find_member(view: &MembersView, id: u64) -> Result<&MemberView, String> {
    view.member(id)
        .ok_or_else(|| format!("the group has no member {id}: add it first"))
}

fn is_responsive(member: &MemberView) -> bool {
    member
        .answered_ms_ago
        .is_some_and(|ms| ms <= UNRESPONSIVE_AFTER_MS)
}

fn check_up_to_date(member: &MemberView) -> Result<(), String> {
    let id = member.id;
    if !is_responsive(member) {
        return Err(format!(
            "node {id} does not answer the leader: start it and check that it is reachable at {}",
            member.address
        ));
    }
    match member.behind {
        Some(behind) if behind <= LAG_ENTRIES_MAX => Ok(()),
        Some(behind) => Err(format!(
            "node {id} is {behind} entries behind ({LAG_ENTRIES_MAX} are allowed): wait until it has \
             caught up"
        )),
        None => Err(format!(
            "the replication lag of node {id} is not known yet: retry in a moment"
        )),
    }
}

/// Returns the step that makes `voters` the voters, or an error if fewer than a majority of them
/// respond. `moving` is the node that gains or loses its vote. If that is the leader, the step is a
/// transfer of leadership.
fn plan_voter_change(
    view: &MembersView,
    me: u64,
    voters: BTreeSet<u64>,
    moving: u64,
) -> Result<MembershipStep, String> {
    let responsive = voters
        .iter()
        .filter(|id| view.member(**id).is_some_and(is_responsive))
        .count();
    let needed = voters.len() / 2 + 1;
    if responsive < needed {
        let unresponsive: Vec<_> = voters
            .iter()
            .filter(|id| !view.member(**id).is_some_and(is_responsive))
            .map(u64::to_string)
            .collect();
        return Err(format!(
            "voters {} do not answer, and the group would need {needed} of {} after the change: \
             start them first",
            unresponsive.join(", "),
            voters.len()
        ));
    }
    if moving == me && !voters.contains(&me) {
        let to = pick_next_leader(
            view,
            me,
            &voters
                .iter()
                .copied()
                .filter(|id| {
                    view.member(*id)
                        .is_some_and(|m| m.role == MemberRole::Voter)
                })
                .collect(),
            None,
        )?;
        return Ok(MembershipStep::Lead {
            to,
            continue_change: true,
        });
    }
    Ok(MembershipStep::Voters(voters))
}

/// Picks the next leader: the requested node, or the voter with the least replication lag.
fn pick_next_leader(
    view: &MembersView,
    me: u64,
    voters: &BTreeSet<u64>,
    wanted: Option<u64>,
) -> Result<u64, String> {
    if let Some(id) = wanted {
        let known = find_member(view, id)?;
        if known.role != MemberRole::Voter {
            return Err(format!("node {id} is not a voter: promote it first"));
        }
        return check_up_to_date(known).map(|()| id);
    }
    let others = view
        .members
        .iter()
        .filter(|m| m.id != me && voters.contains(&m.id));
    let ready = others
        .filter(|m| check_up_to_date(m).is_ok())
        .min_by_key(|m| (m.behind, m.id));
    ready.map(|m| m.id).ok_or_else(|| {
        "no other voter is up to date: start one, or wait until it has caught up".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member_view(id: u64, role: MemberRole) -> MemberView {
        MemberView {
            id,
            address: format!("h:{id}"),
            role,
            behind: Some(0),
            answered_ms_ago: Some(0),
        }
    }

    /// Returns a group with voters 1 to 3, of which 1 is the leader, and learner 4.
    fn three_voters_and_learner() -> MembersView {
        let mut members: Vec<_> = (1..=3)
            .map(|id| member_view(id, MemberRole::Voter))
            .collect();
        members.push(member_view(4, MemberRole::Learner));
        MembersView {
            leader: Some(1),
            members,
            ..MembersView::default()
        }
    }

    fn modified_test_group(change: impl FnOnce(&mut MembersView)) -> MembersView {
        let mut view = three_voters_and_learner();
        change(&mut view);
        view
    }

    fn plan_step(view: &MembersView, change: MemberChange) -> Result<MembershipStep, String> {
        next_step(view, 1, &change)
    }

    #[test]
    fn skips_change_that_is_already_in_effect() {
        let view = three_voters_and_learner();
        for change in [
            MemberChange::Add {
                id: 4,
                address: "h:4".into(),
            },
            MemberChange::Promote { id: 2 },
            MemberChange::Remove { id: 9 },
            MemberChange::Replace { old: 9, new: 3 },
            MemberChange::Transfer { to: Some(1) },
        ] {
            assert_eq!(
                plan_step(&view, change.clone()),
                Ok(MembershipStep::Nothing),
                "{change}"
            );
        }
        assert!(
            plan_step(
                &view,
                MemberChange::Add {
                    id: 4,
                    address: "h:5".into()
                }
            )
            .is_err()
        );
    }

    #[test]
    fn promotes_only_responsive_up_to_date_learners() {
        let promote = || MemberChange::Promote { id: 4 };
        assert_eq!(
            plan_step(&three_voters_and_learner(), promote()),
            Ok(MembershipStep::Voters([1, 2, 3, 4].into()))
        );
        assert!(
            plan_step(
                &modified_test_group(|v| v.members[3].behind = Some(LAG_ENTRIES_MAX + 1)),
                promote()
            )
            .unwrap_err()
            .contains("entries behind")
        );
        assert!(
            plan_step(
                &modified_test_group(|v| v.members[3].behind = None),
                promote()
            )
            .unwrap_err()
            .contains("not known yet")
        );
        assert!(
            plan_step(
                &modified_test_group(|v| v.members[3].answered_ms_ago = None),
                promote()
            )
            .unwrap_err()
            .contains("does not answer")
        );
        assert!(
            plan_step(&three_voters_and_learner(), MemberChange::Promote { id: 9 })
                .unwrap_err()
                .contains("add it first")
        );
    }

    #[test]
    fn a_change_that_would_leave_no_majority_is_refused() {
        let two_away = modified_test_group(|v| {
            v.members[1].answered_ms_ago = Some(60_000);
            v.members[2].answered_ms_ago = None;
        });
        let why = plan_step(&two_away, MemberChange::Promote { id: 4 }).unwrap_err();
        assert!(why.contains("2, 3 do not answer"), "{why}");
        let one_away = modified_test_group(|v| v.members[1].answered_ms_ago = Some(60_000));
        assert_eq!(
            plan_step(&one_away, MemberChange::Remove { id: 2 }),
            Ok(MembershipStep::Voters([1, 3].into())),
            "an unresponsive voter can be removed"
        );
        assert!(
            plan_step(&one_away, MemberChange::Remove { id: 3 }).is_err(),
            "a voter that the quorum needs cannot be removed"
        );
        let alone = modified_test_group(|v| v.members.truncate(1));
        assert!(
            plan_step(&alone, MemberChange::Remove { id: 1 })
                .unwrap_err()
                .contains("only voter")
        );
    }

    #[test]
    fn leader_transfers_leadership_before_its_removal() {
        let ahead = modified_test_group(|v| v.members[1].behind = Some(7));
        assert_eq!(
            plan_step(&ahead, MemberChange::Remove { id: 1 }),
            Ok(MembershipStep::Lead {
                to: 3,
                continue_change: true
            })
        );
        assert_eq!(
            plan_step(&ahead, MemberChange::Replace { old: 1, new: 4 }),
            Ok(MembershipStep::Lead {
                to: 3,
                continue_change: true
            })
        );
        assert_eq!(
            next_step(&ahead, 3, &MemberChange::Replace { old: 1, new: 4 }),
            Ok(MembershipStep::Voters([2, 3, 4].into()))
        );
    }

    #[test]
    fn leadership_goes_to_a_voter_that_is_up_to_date() {
        assert_eq!(
            plan_step(
                &three_voters_and_learner(),
                MemberChange::Transfer { to: None }
            ),
            Ok(MembershipStep::Lead {
                to: 2,
                continue_change: false
            })
        );
        assert_eq!(
            plan_step(
                &three_voters_and_learner(),
                MemberChange::Transfer { to: Some(3) }
            ),
            Ok(MembershipStep::Lead {
                to: 3,
                continue_change: false
            })
        );
        assert!(
            plan_step(
                &three_voters_and_learner(),
                MemberChange::Transfer { to: Some(4) }
            )
            .unwrap_err()
            .contains("is not a voter: promote")
        );
        let late = modified_test_group(|v| v.members[1].behind = Some(LAG_ENTRIES_MAX + 1));
        assert_eq!(
            plan_step(&late, MemberChange::Transfer { to: None }),
            Ok(MembershipStep::Lead {
                to: 3,
                continue_change: false
            })
        );
        assert!(plan_step(&late, MemberChange::Transfer { to: Some(2) }).is_err());
    }

    #[test]
    fn learner_can_be_removed_but_not_replaced() {
        assert_eq!(
            plan_step(&three_voters_and_learner(), MemberChange::Remove { id: 4 }),
            Ok(MembershipStep::DropLearner(4))
        );
        let five = modified_test_group(|v| v.members.push(member_view(5, MemberRole::Learner)));
        assert!(
            plan_step(&five, MemberChange::Replace { old: 5, new: 4 })
                .unwrap_err()
                .contains("is not a voter: remove")
        );
    }
}
