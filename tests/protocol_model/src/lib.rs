//! An explicit-state model of the action protocol (docs/internals/protocol.md), searched completely
//! with stateright.
//!
//! It is written from the protocol and shares no code with the implementation, so a mistake in one
//! is unlikely to be repeated in the other. Each process is a few lines of state. Each step is one
//! atomic action of a process, of the network or of the environment. The search covers every order
//! of steps within the bounds of a configuration.
//!
//! - `cargo xtask test --thorough` checks every configuration and every switch.
//! - `cargo run -p picket-protocol-model --release -- --all` prints the table and
//!   includes wider configurations.
//! - `-- --show M1` prints a counterexample.
//!
//! # What is modelled
//!
//! | part | as |
//! |---|---|
//! | coordinator | atomic: ledger, leases, tokens, epochs, phases, STOP, budget, cooldown, ages, undo, restore from a backup |
//! | agents | two; each proposes an action once per restore epoch, on evidence that may expire |
//! | actuators | two processes, one current; crashes (the journal survives), failover, a replaced actuator that continues |
//! | observers | two processes, one current; facts and grades that arrive late and out of order |
//! | sinks | objects with version, generation, fencing token, stamp and content; other writers and status updates change them too |
//! | network | a growing set of messages: each is delivered never, once or often, in any order and with any delay; answers may be lost |
//! | users | approve, promote, undo (also what is settled), resolve, set STOP, release it; their messages may arrive late |
//! | withdrawals | agents withdraw what is not claimed, actuators withdraw permits; their messages may arrive late |
//! | other automation | takes a lease and writes with its token, possibly after the lease has expired |
//! | time | any deadline may pass at any moment, and any write may start late (nothing relies on an actuator's clock); ages are counted in a few ticks |
//!
//! The model also covers preemption, two scopes, actions with two writes, observer failover, lease
//! expiry, budget with pods that come back late, restore with journals, and approvals that arrive
//! after a STOP.
//!
//! A person's request has no step of its own: its way is that of a mitigation whose approval arrives
//! at once. A model's suggestion takes the same way without that approval. Who may send either is a
//! matter of identities, which the simulations check.
//!
//! A playbook's standing approval exists from the start and allows one run. Giving it, caps and
//! suspension are left to the state machine's tests.
//!
//! Plans of several steps have a state of their own in [`plan`].
//!
//! # Bounds
//!
//! Up to three actions and the undo of each, two scopes, two targets, two actuators, two
//! observers, and two restore epochs. [`setup::Bounds`] limits how often a process crashes,
//! another writer interferes, and so on. Each of the [`configurations`] has its own bounds, small
//! enough for a complete search.
//!
//! The number of visits is limited to protect memory, and reaching the limit is a failure.
//! Witnesses ([`witness`]) and a minimum number of states ensure that a configuration
//! cannot pass by doing nothing.
//!
//! # Invariants
//!
//! I1-I13 have the numbers of `picket_core::invariants`; STOP, UNDO, WITHDRAWN, REVERT and the
//! plans' NAMED, ORDER and HALF have none.
//! [`invariant::Invariant::description`] describes what is checked for each. They are checked
//! against the ground truth ([`truth`]), not against what a process believes. Of I12, the approval
//! of mitigations is modelled, but not the validation of a model's output, which is about content. Of
//! I8, the order "record, then claim" is modelled, but not the hash chain.
//!
//! # Left out
//!
//! - Raft itself, which the simulation covers
//! - GitOps, drift between versions of the policy, and outer locks
//! - signatures and identities: no process lies
//! - digests of actions: an entry is its action
//! - an actuator's own memory of the highest token
//! - the observer's offer of a revert, which is about content
//! - the early policy and Cedar
//! - episodes and the statistical gate
//! - the order of the queue within a priority
//! - clocks that jump
//! - the fences that STOP raises: the model shows that STOP is safe without them, as long as
//!   "stopped" is not shown before the fences of open claims are confirmed
//! - proposals that would be denied or shadowed at once
//!
//! The model does not check that entries reach an end: all invariants are safety properties. The
//! witnesses show that the desired outcomes are possible.
//!
//! # Switches
//!
//! Each sentence marked M1 to M14 in docs/internals/protocol.md is a [`rules::Rule`], and so are
//! some rules without a mark. With all rules on, no invariant is violated. With a rule turned off,
//! the same bounds contain a violation, and the table shows the length of the shortest path to it.
//! If another rule masks the effect, both are turned off; turning off only one of them violates
//! nothing there. The tests check all of this, including the number of steps.
//!
//! | off | masked by | configuration | breaks | steps |
//! |---|---|---|---|---|
//! | M1 | - | proof | I6 | 8 |
//! | M2 | - | proof | I6 | 7 |
//! | M3 | SinkToken | succession | I3 | 9 |
//! | M4 | M3 | proof | I6 | 8 |
//! | M5 | - | undo | UNDO | 12 |
//! | M5 | - | late undo | UNDO | 12 |
//! | M6 | - | severity | I7 | 4 |
//! | M7 | - | stop | I7 | 10 |
//! | M7 | - | stop and undo | STOP | 11 |
//! | M8 | - | stop | I9 | 8 |
//! | M9Echo | - | facts | I11 | 9 |
//! | M9Order | - | facts | I4 | 9 |
//! | M10 | - | budget | I4 | 11 |
//! | M11 | - | cooldown | I5 | 8 |
//! | M12 | Succession | deadlines | I1 | 5 |
//! | M13Epochs | - | restore | I2 | 16 |
//! | M13Epochs | - | observers | I10 | 9 |
//! | M13Fences | - | restore, journals waived | I6 | 12 |
//! | M13Journals | - | restore | I10 | 13 |
//! | M13Wait | - | restore, journals waived | I5 | 24 |
//! | M14End | - | undo | I10 | 8 |
//! | M14Budget | - | budget | I4 | 19 |
//! | SinkToken | - | leases | I3 | 8 |
//! | AuditFirst | - | proof | I8 | 3 |
//! | Succession | - | succession | I1 | 6 |
//! | Succession | - | stop and late writes | STOP | 8 |
//! | Succession | - | budget, unknown ends | I4 | 14 |
//! | LeaseCoversClaim | - | leases | I1 | 7 |
//! | PreemptPermitted | - | preemption | I1 | 6 |
//! | ProveGranted | - | old journal | I1 | 14 |
//! | UndoAsksAnew | - | budget | I4 | 20 |
//! | UndoAsksFresh | - | budget | I4 | 26 |
//! | StopOnlyTightens | - | stop, undos kept | STOP | 11 |
//! | ReleaseNamesStop | - | stop | STOP | 4 |
//! | LaterWriteFence | - | two writes | I6 | 9 |
//! | LaterWriteFence | - | two targets | I6 | 9 |
//! | JournalKept | - | restore | I10 | 16 |
//! | OwnWhileReserved | - | budget, unknown ends | I4 | 15 |
//! | OwnWhileReserved | - | budget | I4 | 14 |
//! | GuardAtClaim | - | guards | I13 | 4 |
//! | UnknownIsGuarded | - | guards | I13 | 5 |
//! | WithdrawUnclaimed | - | withdrawal | WITHDRAWN | 10 |
//! | WithdrawInOffice | - | withdrawal | WITHDRAWN | 7 |
//! | LateHarmOfSavings | - | late undo | UNDO | 8 |
//! | LateHarmPages | - | late undo | I10 | 10 |
//! | LateUndoAsksAgain | - | late undo, budget | I4 | 24 |
//! | RetryUnchanged | - | retry | I6 | 9 |
//! | RetryCurrentEpoch | - | retry | I6 | 14 |
//! | RevertUnchanged | - | revert | REVERT | 6 |
//! | MitigationAsks | - | mitigation | I12 | 3 |
//! | SuggestionAsks | - | suggestion | I7 | 3 |
//! | StandingExact | - | standing | I7 | 3 |
//! | StandingEnds | - | standing | I7 | 4 |
//! | TriggerAtClaim | - | standing | I7 | 4 |
//! | StopEndsStanding | - | standing and stop | I7 | 8 |
//! | PlanInOrder | - | plan | ORDER | 4 |
//! | ParentHoldsLease | - | plan | I1 | 13 |
//! | PlanNamesUid | - | deletion | NAMED | 5 |
//! | FailureUndoes | - | plan | HALF | 8 |
//! | UndoInOrder | - | plan and undo | ORDER | 23 |
//! | UndoDeletesLast | - | plan and undo | ORDER | 21 |
//! | KeptStepPages | - | deletion | HALF | 10 |
//! | UnknownHalts | - | plan | HALF | 6 |
//! | StopEndsPlan | - | plan and stop | STOP | 5 |
//! | StoppedPlanPages | - | plan and stop | HALF | 6 |
//! | CreationFenced | - | plan and stop | STOP | 9 |
//! | CreationFenced | - | creation | I6 | 9 |
//! | CreationDrains | - | plan and stop | STOP | 9 |
//! | CreationNeverAbsent | - | creation | I6 | 9 |
//! | UndoAwaitsFence | - | plan and stop | I6 | 14 |
//! | UndoNamesUid | - | creation | NAMED | 15 |
//! | UidFromAnswer | - | creation | NAMED | 15 |
//! | DeletionNamesVersion | - | deletion | REVERT | 6 |
//! | DeletionNamesUid | DeletionNamesVersion | deletion, name reused | NAMED | 6 |
//! | StampIsNoDeletion | - | deletion | I6 | 6 |
//! | M1 | - | deletion | I6 | 7 |
//! | M5 | - | creation | UNDO | 16 |
//! | M8 | - | plan and stop | STOP | 4 |
//! | M14End | - | plan | HALF | 12 |
//! | Succession | - | plan and stop | STOP | 7 |
//! | RevertUnchanged | - | deletion | REVERT | 6 |
//!
//! Why some rules are masked:
//! - *M3* by the target's own token check, which refuses the writes that reading again would allow.
//! - *M4* by M3, because a repeated write on the version of the claim cannot land twice.
//! - *M12* by the rule of succession, which keeps the scope of any action whose
//!   fence is not confirmed.
//! - *DeletionNamesUid* by the version, because a re-created object never has an earlier one.

pub mod actuator;
pub mod check;
pub mod configurations;
pub mod coordinator;
pub mod id;
pub mod invariant;
pub mod ledger;
pub mod message;
mod model;
pub mod observer;
pub mod plan;
pub mod properties;
pub mod rules;
pub mod setup;
pub mod sink;
pub mod state;
pub mod step;
pub mod switches;
pub mod truth;
pub mod wide;
pub mod witness;
pub mod work;
pub mod world;
