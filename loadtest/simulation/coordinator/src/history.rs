//! The record of a run: the log as the nodes applied it, and every call with its answer.

use crate::events::{EventCounts, SimEvent};
use crate::executor;
use crate::finding::{Finding, FindingKind};
use openraft::EntryPayload;
use picket_coordinator::raft::machine::member_addresses;
use picket_coordinator::raft::{ApplyOutcome, Entry};
use picket_core::coordination::{Answer, AttributedRequest, LedgerEntry, WatchPage};
use picket_core::ids::{Principal, RequestId};
use picket_core::limits::LimitRule;
use picket_core::time::Timestamp;
use picket_state_machine::{Reply, State};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

/// Returns true if the full states of the replicas are compared after this entry: every 16th at
/// first, and every 64th once the states are large. Replies are compared at every entry.
const fn is_state_compared_at(index: u64) -> bool {
    index.is_multiple_of(if index < 512 { 16 } else { 64 })
}

/// Maximum number of violations that are recorded for one run.
const FINDINGS_MAX: usize = 20;

/// A Raft log entry, as recorded from the first node that applied it.
#[derive(Clone, Debug)]
pub struct AppliedEntry {
    pub term: u64,
    /// The command and its proposed time. `None` for entries without a command.
    pub attributed: Option<(AttributedRequest, Timestamp)>,
    /// The new members, if the entry changes them.
    pub members: Option<BTreeMap<u64, String>>,
    pub reply: Option<Reply>,
}

/// The request that a client sent to the coordinator.
#[derive(Clone, Debug)]
pub enum CallRequest {
    /// A command, identified by its principal and request id.
    Submit {
        principal: Principal,
        /// Stays the same when the client retries the command.
        request_id: RequestId,
    },
    /// A linearizable read of the status.
    Status,
    /// A linearizable read of the open entries and this many ended ones. An actuator gets the steps
    /// of plans, and everybody else gets the plans.
    Entries {
        settled_max: usize,
        of_actuator: bool,
    },
}

/// How a call ended.
#[derive(Clone, Debug)]
pub enum CallResult {
    Answered(Box<Answer>),
    /// A read returned the state after the entry at `index`.
    Read {
        /// The last entry that the answering node had applied.
        index: u64,
        /// Digest of the result.
        digest: u64,
    },
    /// The caller gave up. The command may have happened, may still happen, or may never happen.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct Call {
    pub asked: CallRequest,
    /// The highest log index that any caller had received when this call began. The call must take
    /// effect after it.
    pub floor: u64,
    /// Virtual time in milliseconds.
    pub began_ms: u64,
    /// The result and its virtual time in milliseconds. `None` while the call is running.
    pub ended: Option<(u64, CallResult)>,
}

/// The record of a run.
#[derive(Debug, Default)]
pub struct History {
    /// The log entries by index.
    pub log: BTreeMap<u64, AppliedEntry>,
    /// The log indexes of each command. A retried command can have several.
    pub indexes: BTreeMap<(Principal, RequestId), Vec<u64>>,
    /// Digests of ledger entries by revision, as watchers saw them.
    pub watched: BTreeMap<u64, u64>,
    /// Digests of the state machine's state by log index. Only some indexes are sampled.
    pub states: BTreeMap<u64, u64>,
    pub calls: Vec<Call>,
    /// Failures found during the run.
    pub findings: Vec<Finding>,
    /// How often each fault took effect.
    pub happened: EventCounts,
    /// When all faults were healed, in virtual milliseconds.
    pub healed_ms: Option<u64>,
    /// The last index and the digest of the state of each node at the end of the run.
    pub states_at_end: Vec<(u64, u64)>,
    floor: u64,
    nodes: BTreeMap<u64, u64>,
}

/// Returns true for a reply that the coordinator does not store. A retry may get another answer.
#[must_use]
pub fn is_provisional(reply: &Reply) -> bool {
    match reply {
        // A queued request is repeated with the same id until the lease is granted.
        Reply::Waiting { .. } => true,
        Reply::Refused { violations } => violations
            .iter()
            .any(|v| matches!(v.rule, LimitRule::Capacity | LimitRule::Deposed)),
        _ => false,
    }
}

impl Call {
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        matches!(
            self.ended,
            Some((_, CallResult::Answered(_) | CallResult::Read { .. }))
        )
    }
}

/// Returns the answer to [`CallRequest::Entries`].
#[must_use]
pub fn visible_entries(state: &State, settled_max: usize, of_actuator: bool) -> Vec<LedgerEntry> {
    if !of_actuator {
        return state.entries(settled_max);
    }
    let mut entries = state.all_entries(settled_max);
    entries.retain(|entry| entry.steps.is_empty());
    entries
}

/// Returns a digest of the value's JSON.
#[must_use]
pub fn digest_of(value: &impl serde::Serialize) -> u64 {
    thread_local! {
        // The buffer is reused, because a serialised state takes megabytes.
        static JSON_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    JSON_BUFFER.with_borrow_mut(|text| {
        text.clear();
        // Serialising cannot fail here, because writing to a `Vec` never fails.
        let _ = serde_json::to_writer(&mut *text, value);
        let mut hasher = DefaultHasher::new();
        // Write the whole text at once, because hashing many small pieces takes longer than
        // serialising them.
        hasher.write(text);
        hasher.finish()
    })
}

/// Shows the place where two texts start to differ.
#[must_use]
pub fn describe_difference(a: &str, b: &str) -> String {
    let same = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let around = |text: &str| {
        text.bytes()
            .skip(same.saturating_sub(80))
            .take(240)
            .map(char::from)
            .collect::<String>()
    };
    format!("`{}` against `{}`", around(a), around(b))
}

impl History {
    /// Returns the newest index that any node has applied.
    #[must_use]
    pub fn newest_index(&self) -> u64 {
        self.log.keys().next_back().copied().unwrap_or(0)
    }

    /// Counts a fault that took effect.
    pub fn count_event(&mut self, event: SimEvent) {
        *self.happened.entry(event).or_default() += 1;
    }

    /// Records a failure.
    pub fn add_finding(&mut self, kind: FindingKind, detail: impl Into<String>) {
        let finding = Finding::new(kind, detail);
        if self.findings.len() < FINDINGS_MAX && !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    /// Records that a node applied an entry. The first node defines the log; all
    /// others must agree with it.
    pub fn record_applied(
        &mut self,
        node: u64,
        entry: &Entry,
        effect: &ApplyOutcome,
        state: &State,
    ) {
        let index = entry.log_id.index;
        let term = entry.log_id.committed_leader_id().term;
        let reply = match effect {
            ApplyOutcome::Replied(reply) => Some((**reply).clone()),
            ApplyOutcome::Nothing => None,
        };
        let attributed = match &entry.payload {
            EntryPayload::Normal(proposed) => proposed.take_parsed().ok(),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        let members = match &entry.payload {
            EntryPayload::Membership(membership) => Some(member_addresses(membership)),
            EntryPayload::Normal(_) | EntryPayload::Blank => None,
        };
        let before = self.nodes.insert(node, index);
        match before {
            // The index may jump forward by more than one, when a snapshot was installed.
            Some(before) if index <= before => {
                self.add_finding(
                    FindingKind::Replicas,
                    format!("node {node} applies entry {index} after {before}"),
                );
            }
            _ => {}
        }
        if let Some(known) = self.log.get(&index) {
            if known.term != term || known.attributed != attributed || known.members != members {
                let what = describe_difference(
                    &format!("{}:{:?}", known.term, known.attributed),
                    &format!("{term}:{attributed:?}"),
                );
                self.add_finding(
                    FindingKind::Replicas,
                    format!(
                        "entry {index} on node {node} differs from that on the first node to \
                         apply it: {what}"
                    ),
                );
            } else if known.reply != reply {
                let what =
                    describe_difference(&format!("{:?}", known.reply), &format!("{reply:?}"));
                self.add_finding(
                    FindingKind::Replicas,
                    format!(
                        "entry {index}: the reply of node {node} differs from that of the first \
                         node to apply it: {what}"
                    ),
                );
            }
        } else {
            if let Some((attributed, _)) = &attributed {
                let key = (
                    attributed.principal.clone(),
                    attributed.request.request_id.clone(),
                );
                self.indexes.entry(key).or_default().push(index);
            }
            if self
                .log
                .last_key_value()
                .is_some_and(|(_, newest)| newest.term < term)
            {
                self.count_event(SimEvent::LeaderChanged);
            }
            self.log.insert(
                index,
                AppliedEntry {
                    term,
                    attributed,
                    members,
                    reply,
                },
            );
        }
        if is_state_compared_at(index) {
            let digest = digest_of(state);
            let known = *self.states.entry(index).or_insert(digest);
            if known != digest {
                self.add_finding(
                    FindingKind::Replicas,
                    format!(
                        "after entry {index}, the state of node {node} differs from that of the \
                         first node to apply it"
                    ),
                );
            }
        }
    }

    /// Records that a process died. After its restart, it applies entries
    /// again from its snapshot on.
    pub fn record_process_exit(&mut self, node: u64) {
        self.nodes.remove(&node);
    }

    /// Records that a node refused to start after a crash.
    pub fn record_failed_start(&mut self, node: u64, why: String) {
        self.add_finding(FindingKind::RefusedToStart, format!("node {node}: {why}"));
    }

    /// Returns the index where a command took effect: the first one with a final
    /// reply, otherwise the newest.
    #[must_use]
    pub fn effective_log_index(
        &self,
        principal: &Principal,
        request_id: &RequestId,
    ) -> Option<u64> {
        let indexes = self.indexes.get(&(principal.clone(), request_id.clone()))?;
        let is_final = |index: &&u64| {
            self.log
                .get(index)
                .and_then(|a| a.reply.as_ref())
                .is_some_and(|reply| !is_provisional(reply))
        };
        indexes.iter().find(is_final).or(indexes.last()).copied()
    }

    /// Records one response to a watch request. All watchers must see the same changes. There are
    /// gaps only in a run that `has_plans`, because a watcher sees either a plan or its steps.
    pub fn record_watch_page(&mut self, revision: u64, page: &WatchPage, has_plans: bool) {
        if page.compacted {
            return;
        }
        let mut expected = revision + 1;
        for change in &page.changes {
            let digest = digest_of(&change.entry);
            let known = *self.watched.entry(change.revision).or_insert(digest);
            let is_next = change.revision == expected || (has_plans && change.revision > expected);
            if !is_next || known != digest {
                let detail = format!(
                    "a watch after {revision} returned a wrong entry or revision: got revision \
                     {}, expected {expected}",
                    change.revision
                );
                self.add_finding(FindingKind::Linearizability, detail);
            }
            expected = change.revision + 1;
        }
    }

    /// Records the start of a call and returns its number.
    pub fn record_call_start(&mut self, asked: CallRequest) -> usize {
        self.calls.push(Call {
            asked,
            floor: self.floor,
            began_ms: executor::elapsed_ms(),
            ended: None,
        });
        self.calls.len() - 1
    }

    /// Records the end of a call. The log must already contain an answered command, because the
    /// answering node had applied it.
    pub fn record_call_end(&mut self, call: usize, ended: CallResult) {
        let Some(of) = self.calls.get_mut(call) else {
            return;
        };
        of.ended = Some((executor::elapsed_ms(), ended.clone()));
        let asked = of.asked.clone();
        let place = match (&asked, &ended) {
            (
                CallRequest::Submit {
                    principal,
                    request_id,
                    ..
                },
                CallResult::Answered(answer),
            ) => {
                let place = self.effective_log_index(principal, request_id);
                if place.is_none() {
                    let detail = format!(
                        "{principal} got {answer:?} to {request_id}, which no node has applied"
                    );
                    self.add_finding(FindingKind::LostCommand, detail);
                }
                place
            }
            (_, CallResult::Read { index, .. }) => Some(*index),
            _ => None,
        };
        self.floor = self.floor.max(place.unwrap_or(0));
    }
}
