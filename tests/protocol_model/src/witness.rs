//! Witnesses: states that a configuration must reach. Without them, a model that does nothing would
//! pass.

use crate::coordinator::stop::is_shown_stopped;
use crate::ledger::EntryState;
use crate::message::Message;
use crate::setup::{ACTIONS_MAX, Setup, is_undo, parent_of};
use crate::state::State;
use stateright::Property;

/// A state or event that must be possible.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Witness {
    /// An action was claimed, took effect and was reported.
    Applied,
    /// An action's writes were proven not to have taken effect.
    ProvenAbsent,
    /// The outcome of an action is unknown.
    Indeterminate,
    /// Two actions were claimed, in sequence or at the same time.
    TwoClaims,
    /// Two claims are open at the same time.
    SideBySide,
    /// An action was graded and reached the final state `Settled`.
    Settled,
    /// An action with a regression was undone.
    RolledBack,
    /// An undo failed, which pages a user.
    UndoFailed,
    /// Only some writes of an action took effect, and the action was undone.
    PartUndone,
    /// An action was claimed after a user's approval.
    ApprovedClaim,
    /// An action was claimed after a STOP was released.
    ClaimAfterRelease,
    /// A permitted action was preempted by one with higher priority, which was then claimed.
    Preempted,
    /// An action that needs both scopes was claimed after one that held only one of them.
    BothScopes,
    /// After an action was resolved and its cooldown ended, another one of its kind was claimed.
    ClaimAfterCooldown,
    /// An action was claimed based on the report of a second observer.
    SecondObserverFacts,
    /// The grade of a second observer finished an action.
    SecondObserverGrade,
    /// A second actuator determined the outcome of the first actuator's claim.
    TakenOver,
    /// An action was claimed after a restore.
    ClaimAfterRestore,
    /// A journal contained an action that the restored backup had lost.
    FoundInJournal,
    /// An action took effect after other automation had written under its lease.
    AfterOther,
    /// After a user resolved an entry, the target's fencing token was raised and the next action
    /// got the lease.
    ResolvedThenFenced,
    /// Both writes of an action took effect.
    BothWrites,
    /// A write was ruled out on a newer version of the target, because the generation was
    /// unchanged.
    AbsentLater,
    /// An action's write was retried and took effect on a newer target version than its claim
    /// recorded.
    AppliedOnRetry,
    /// An undo's write was retried and took effect on a newer target version than its claim
    /// recorded.
    UndoneOnRetry,
    /// An undo succeeded while STOP was set with permission for undos.
    UndoneUnderStop,
    /// STOP is set, and all claims have ended.
    Stopped,
    /// An approved action was withdrawn, and the next one was claimed.
    WithdrawnForNext,
    /// An action that had already finished was undone.
    UndoneLate,
    /// Harm was found after a good grade, and its undo failed, which pages a user.
    LateHarmPaged,
    /// An action was claimed while an earlier one still waited for its grade.
    ClaimBeforeGrade,
    /// An undo had to wait for a share of the budget.
    UndoWaitsForShare,
    /// An action that surges was claimed although others had used up the budget.
    SurgeBesideBrokenPods,
}

impl Witness {
    /// Returns the property that this state is reachable.
    #[must_use]
    pub fn property(self) -> Property<Setup> {
        match self {
            Self::Applied => Property::sometimes("an action is applied", |_, s: &State| {
                any_in_state(s, EntryState::Observing)
            }),
            Self::ProvenAbsent => Property::sometimes("absence is proven", |_, s: &State| {
                any_in_state(s, EntryState::Failed) && !any_resolved(s)
            }),
            Self::Indeterminate => Property::sometimes("an outcome is unknown", |_, s: &State| {
                any_in_state(s, EntryState::Indeterminate)
            }),
            Self::TwoClaims => Property::sometimes("two actions are claimed", |_, s: &State| {
                count_claims(s, 0) >= 2
            }),
            Self::SideBySide => {
                Property::sometimes("two claims are open at once", |_, s: &State| {
                    entries(s)
                        .filter(|e| e.state == EntryState::Claimed)
                        .count()
                        >= 2
                })
            }
            Self::Settled => Property::sometimes("an action settles", |_, s: &State| {
                entries(s).any(|e| e.state == EntryState::Settled && e.graded)
            }),
            Self::RolledBack => Property::sometimes("a regression is undone", |_, s: &State| {
                any_in_state(s, EntryState::RolledBack)
            }),
            Self::UndoFailed => Property::sometimes("an undo fails and pages", |_, s: &State| {
                any_in_state(s, EntryState::UndoFailed)
            }),
            Self::PartUndone => Property::sometimes(
                "a partially applied action is undone",
                |setup: &Setup, s: &State| {
                    entries(s).any(|e| {
                        e.state == EntryState::RolledBack
                            && usize::from(e.landed.count_ones() as u8)
                                < setup.action_spec(e.id.slot).writes.len()
                    })
                },
            ),
            Self::ApprovedClaim => {
                Property::sometimes("an approved action is claimed", |_, s: &State| {
                    entries(s).any(|e| e.claim.is_some() && e.approval.is_some())
                })
            }
            Self::ClaimAfterRelease => {
                Property::sometimes("an action is claimed after a STOP", |_, s: &State| {
                    entries(s).any(|e| e.claim.is_some() && e.stop_epoch > 0)
                })
            }
            Self::Preempted => Property::sometimes(
                "an action with higher priority preempts another",
                |setup: &Setup, s: &State| {
                    let gone =
                        entries(s).find(|e| e.state == EntryState::Cancelled && e.token != 0);
                    gone.is_some_and(|g| {
                        entries(s).any(|e| {
                            e.claim.is_some()
                                && setup.action_spec(e.id.slot).priority
                                    < setup.action_spec(g.id.slot).priority
                        })
                    })
                },
            ),
            Self::BothScopes => Property::sometimes(
                "an action with two scopes follows one with a single scope",
                |setup: &Setup, s: &State| {
                    let wide = |slot: u8| setup.action_spec(slot).scopes.count_ones() > 1;
                    let first = entries(s)
                        .filter(|e| e.claim.is_some() && !wide(e.id.slot))
                        .map(|e| e.token)
                        .min();
                    entries(s).any(|e| {
                        e.claim.is_some() && wide(e.id.slot) && first.is_some_and(|f| f < e.token)
                    })
                },
            ),
            Self::ClaimAfterCooldown => Property::sometimes(
                "a second action of the same kind is claimed after the cooldown",
                |setup: &Setup, s: &State| {
                    entries(s)
                        .filter(|e| e.claim.is_some() && !is_undo(e.id.slot))
                        .any(|e| {
                            entries(s).any(|o| {
                                o.id.slot != e.id.slot
                                    && o.claim.is_some()
                                    && o.state == EntryState::Settled
                                    && setup.action_spec(o.id.slot).group
                                        == setup.action_spec(e.id.slot).group
                            })
                        })
                },
            ),
            Self::SecondObserverFacts => Property::sometimes(
                "an action is claimed on a second observer's facts",
                |_, s: &State| {
                    s.coordinator.facts.is_some_and(|f| f.epoch > 1)
                        && any_in_state(s, EntryState::Claimed)
                },
            ),
            Self::SecondObserverGrade => {
                Property::sometimes("a second observer grades", |_, s: &State| {
                    s.coordinator.observer_epoch > 1
                        && entries(s).any(|e| e.state == EntryState::Settled && e.graded)
                })
            }
            Self::TakenOver => Property::sometimes("a second actuator reports", |_, s: &State| {
                entries(s).any(|e| {
                    e.fenced
                        && e.claim
                            .is_some_and(|c| c.epoch != s.coordinator.actuator_epoch)
                })
            }),
            Self::ClaimAfterRestore => {
                Property::sometimes("an action is claimed after a restore", |_, s: &State| {
                    count_claims(s, 1) > 0
                })
            }
            Self::FoundInJournal => {
                Property::sometimes("a lost claim is found in a journal", |_, s: &State| {
                    s.coordinator.restore_epoch == 1
                        && entries(s).any(|e| {
                            e.state == EntryState::Indeterminate
                                && e.claim.is_some_and(|c| c.epoch == 0)
                        })
                })
            }
            Self::AfterOther => {
                Property::sometimes("an action follows other automation", |_, s: &State| {
                    s.counts.other_leases > 0
                        && entries(s).any(|e| e.landed != 0)
                        && s.sinks[0].generation > 1
                })
            }
            Self::ResolvedThenFenced => Property::sometimes(
                "the next action is claimed after a user resolved the previous one",
                |_, s: &State| {
                    entries(s).any(|e| e.resolved && e.fenced) && count_claims(s, 0) >= 2
                },
            ),
            Self::AbsentLater => {
                Property::sometimes("absence is proven on a later version", |_, s: &State| {
                    let moved = |e: crate::coordinator::Entry| {
                        e.claim
                            .is_some_and(|c| s.sinks[0].version > c.before[0].version + 1)
                    };
                    entries(s).any(|e| e.state == EntryState::Failed && !e.resolved && moved(e))
                })
            }
            Self::AppliedOnRetry => {
                Property::sometimes("an action lands on a retry", |_, s: &State| {
                    entries(s).any(|e| !is_undo(e.id.slot) && took_effect_on_retry(s, e))
                })
            }
            Self::UndoneOnRetry => {
                Property::sometimes("an undo lands on a retry", |_, s: &State| {
                    entries(s).any(|e| is_undo(e.id.slot) && took_effect_on_retry(s, e))
                })
            }
            Self::UndoneUnderStop => Property::sometimes(
                "an undo lands under a STOP that allows undos",
                |_, s: &State| {
                    s.coordinator.stopped
                        && entries(s).any(|e| {
                            is_undo(e.id.slot)
                                && e.landed != 0
                                && e.stop_epoch == s.coordinator.stop_epoch
                        })
                },
            ),
            Self::Stopped => {
                Property::sometimes("all claims end under STOP", |setup, s: &State| {
                    is_shown_stopped(setup, s) && entries(s).any(|e| e.claim.is_some())
                })
            }
            Self::WithdrawnForNext => Property::sometimes(
                "an approved action is withdrawn and another is claimed",
                |_, s: &State| {
                    let withdrawn = |e: crate::coordinator::Entry| {
                        e.approval.is_some() && s.truth.withdrawn[0] & (1 << e.id.slot) != 0
                    };
                    entries(s).any(withdrawn) && count_claims(s, 0) > 0
                },
            ),
            Self::UndoneLate => {
                Property::sometimes("a settled action is undone", |_, s: &State| {
                    let is_settled = |slot: u8| {
                        s.coordinator.entries[slot as usize]
                            .is_some_and(|e| e.state == EntryState::Settled)
                    };
                    entries(s).any(|e| {
                        is_undo(e.id.slot) && e.landed != 0 && is_settled(parent_of(e.id.slot))
                    })
                })
            }
            Self::ClaimBeforeGrade => Property::sometimes(
                "a returned share is used before the grade",
                |_, s: &State| {
                    entries(s).any(|e| e.state == EntryState::Observing && e.share_returned)
                        && any_in_state(s, EntryState::Claimed)
                },
            ),
            Self::UndoWaitsForShare => {
                Property::sometimes("an undo waits for a share", |_, s: &State| {
                    entries(s).any(|e| e.state == EntryState::Undoing && e.share_returned)
                })
            }
            Self::SurgeBesideBrokenPods => Property::sometimes(
                "an action that surges is claimed beside broken pods",
                |setup: &Setup, s: &State| {
                    // A claim needs a report, so this claim was checked against the first one.
                    s.coordinator
                        .facts
                        .is_some_and(|f| f.seq == 1 && f.others >= setup.budget)
                        && any_in_state(s, EntryState::Claimed)
                },
            ),
            Self::LateHarmPaged => Property::sometimes(
                "harm found after a good grade pages a person",
                |_, s: &State| {
                    entries(s).any(|e| e.state == EntryState::Settled && e.regressed && e.pages)
                },
            ),
            Self::BothWrites => Property::sometimes("two writes land", |_, s: &State| {
                entries(s).any(|e| e.landed == 3 && e.state == EntryState::Observing)
            }),
        }
    }
}

fn entries(s: &State) -> impl Iterator<Item = crate::coordinator::Entry> + '_ {
    s.coordinator.entries.iter().flatten().copied()
}

/// Returns true if the entry took effect after more than one write was sent. The retry must be the
/// one that succeeded, because it is sent only when the first write can no longer apply.
fn took_effect_on_retry(s: &State, entry: crate::coordinator::Entry) -> bool {
    let is_its_write = |m: &Message| matches!(m, Message::Write { id, .. } if *id == entry.id);
    entry.landed != 0 && s.network.iter().filter(is_its_write).count() > 1
}

fn any_in_state(s: &State, at: EntryState) -> bool {
    entries(s).any(|e| e.state == at)
}

fn any_resolved(s: &State) -> bool {
    entries(s).any(|e| e.resolved)
}

fn count_claims(s: &State, restore_epoch: usize) -> usize {
    s.truth.claimed_by[restore_epoch]
        .iter()
        .take(ACTIONS_MAX)
        .filter(|c| **c != 0)
        .count()
}
