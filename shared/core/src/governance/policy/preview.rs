//! Replays past proposals under two policies, and reports those that are decided differently.

mod replay;

use super::Policy;
use crate::action::Action;
use crate::coordination::LedgerEntry;
use crate::ids::{AgentKind, EntryId, IncidentId};
use crate::ledger::EntryState;
use crate::limits::Violation;
use crate::phase::Phase;
use crate::proposal::Proposal;
use crate::rules::{RuleAnswer, RuleQuestion};
use crate::time::Timestamp;
use replay::Replay;
use serde::{Deserialize, Serialize};

/// A preview looks back at most this many days.
pub const PREVIEW_DAYS_MAX: u32 = 90;
/// A preview replays at most this many decisions, the newest.
pub const PREVIEW_DECISIONS_MAX: usize = 10_000;

/// The mesh's limits whose inputs are stored with each decision.
const REPLAYED_LIMITS: [&str; 4] = [
    "min_confidence",
    "min_confidence_irreversible",
    "cooldown_ms",
    "max_actions_per_hour",
];

/// What is stored of a proposal and its decision. An undo is none.
#[derive(Clone, Debug, PartialEq)]
pub struct PastDecision {
    pub id: EntryId,
    pub proposal: Proposal,
    pub asked: Option<RuleQuestion>,
    pub violations: Vec<Violation>,
    pub history: Vec<(Timestamp, EntryState)>,
}

impl PastDecision {
    /// Returns `None` for an undo.
    #[must_use]
    pub fn from_entry(entry: &LedgerEntry) -> Option<Self> {
        entry.parent.is_none().then(|| Self {
            id: entry.id.clone(),
            proposal: entry.proposal.clone(),
            asked: entry.asked.as_deref().cloned(),
            violations: entry.violations.clone(),
            history: entry.history.clone(),
        })
    }

    /// Returns when the proposal was decided.
    #[must_use]
    pub fn at(&self) -> Timestamp {
        self.history.first().map(|(at, _)| *at).unwrap_or_default()
    }
}

/// What a policy says to a proposal, from the loosest to the strictest.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Allowed,
    NeedsApproval,
    NeedsTwoApprovals,
    /// Denied, or kept in Observe by a cap.
    Refused,
}

impl Verdict {
    /// Returns the verdict in words.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Allowed => "allowed",
            Self::NeedsApproval => "needs approval",
            Self::NeedsTwoApprovals => "needs two approvals",
            Self::Refused => "refused",
        }
    }
}

/// A past proposal that the draft decides differently than the policy in force.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangedDecision {
    pub entry: EntryId,
    pub at: Timestamp,
    pub agent: AgentKind,
    pub incident: IncidentId,
    pub action: Action,
    /// True if the proposal was made in Observe.
    pub in_observe: bool,
    pub before: Verdict,
    pub after: Verdict,
    /// The reasons for the stricter of the two verdicts.
    pub why: Vec<String>,
}

/// What a draft would have changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Preview {
    /// Number of decisions that were replayed.
    pub replayed: usize,
    /// How many of them were made in Observe, and count as if the agent had been allowed to act.
    pub in_observe: usize,
    /// Number of decisions that were stored without their inputs, and so were not replayed.
    pub without_inputs: usize,
    /// Set if older decisions were left out because of [`PREVIEW_DECISIONS_MAX`]: the time of the
    /// oldest that was replayed.
    pub cut_at: Option<Timestamp>,
    /// Newest first.
    pub changes: Vec<ChangedDecision>,
    /// The changed keys whose effect the preview does not show.
    pub not_replayed: Vec<String>,
    /// True if the draft changes Cedar rules or lowers the mesh's confidence. Agents check both
    /// before they propose, so what they withheld was never stored.
    pub lacks_withheld: bool,
}

impl Preview {
    /// Returns what the result assumes or leaves out, as sentences.
    #[must_use]
    pub fn caveats(&self) -> Vec<String> {
        let (keys, observed, bare) = (&self.not_replayed, self.in_observe, self.without_inputs);
        [
            (!keys.is_empty()).then(|| format!("The preview cannot replay {}.", keys.join(", "))),
            self.lacks_withheld.then(|| {
                "Agents do not propose what their rules or the mesh's confidence forbid, so the \
                 change may allow more than is listed."
                    .to_owned()
            }),
            (observed > 0).then(|| {
                format!("Decisions in Observe count as if the agent had been allowed to act: {observed}.")
            }),
            (bare > 0).then(|| format!("Decisions without stored inputs are left out: {bare}.")),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// Returns the result in one sentence. `period` is what the decisions cover, such as `14 days`.
    #[must_use]
    pub fn sentence(&self, period: &str) -> String {
        let opening = match self.cut_at {
            Some(at) => format!("Since {}", at.to_rfc3339()),
            None => format!("In the last {period}"),
        };
        if self.replayed == 0 {
            return format!("{opening} there was no decision to replay.");
        }
        let (mut allowed, mut refused, mut more, mut fewer) = (0, 0, 0, 0);
        for change in &self.changes {
            match (change.before, change.after) {
                (Verdict::Refused, _) => allowed += 1,
                (_, Verdict::Refused) => refused += 1,
                (before, after) if before < after => more += 1,
                _ => fewer += 1,
            }
        }
        let mut parts: Vec<String> = Vec::new();
        for (count, before, after) in [
            (allowed, "allowed", " more"),
            (refused, "refused", ""),
            (more, "needed more approval for", ""),
            (fewer, "needed less approval for", ""),
        ] {
            let noun = match count {
                0 => continue,
                _ if !parts.is_empty() => "",
                1 => " action",
                _ => " actions",
            };
            parts.push(format!("{before} {count}{after}{noun}"));
        }
        let effect = match parts.split_last() {
            None if !self.not_replayed.is_empty() => {
                return "The preview cannot tell what this would have changed.".to_owned();
            }
            None => "changed no decision".to_owned(),
            Some((only, [])) => only.clone(),
            Some((last, others)) => format!("{} and {last}", others.join(", ")),
        };
        format!("{opening} this would have {effect}.")
    }
}

/// Replays `decisions` in the order of time, once under each policy.
///
/// Pass the decisions of all agents, because the mesh's cooldown and rate count them all. Only those
/// for which `is_shown` holds are counted and listed. `evaluate` gets a policy's Cedar rules for an
/// agent and their input.
#[must_use]
pub fn preview(
    in_force: &Policy,
    draft: &Policy,
    decisions: &[PastDecision],
    is_shown: impl Fn(&PastDecision) -> bool,
    mut evaluate: impl FnMut(&str, &RuleQuestion) -> RuleAnswer,
) -> Preview {
    let mut ordered: Vec<&PastDecision> = decisions.iter().collect();
    ordered.sort_by(|a, b| (a.at(), &a.id).cmp(&(b.at(), &b.id)));
    let left_out = ordered.len().saturating_sub(PREVIEW_DECISIONS_MAX);
    let mut found = Preview {
        cut_at: (left_out > 0).then(|| ordered[left_out].at()),
        not_replayed: keys_not_replayed(in_force, draft),
        lacks_withheld: draft.limits.min_confidence < in_force.limits.min_confidence
            || draft.limits.min_confidence_irreversible
                < in_force.limits.min_confidence_irreversible
            || (in_force.rules.iter()).any(|(agent, rules)| draft.rules.get(agent) != Some(rules)),
        ..Preview::default()
    };
    let mut replays = [Replay::new(in_force), Replay::new(draft)];
    for &past in &ordered[left_out..] {
        let Some(asked) = &past.asked else {
            for replay in &mut replays {
                replay.record_as_it_happened(past);
            }
            found.without_inputs += usize::from(is_shown(past));
            continue;
        };
        // If both policies keep the action in Observe, it counts as if the agent could act.
        let ignores_observe = replays.iter().all(|replay| replay.keeps_in_observe(past));
        let [(before, why_before), (after, why_after)] = replays
            .each_mut()
            .map(|replay| replay.decide(past, asked, ignores_observe, &mut evaluate));
        if !is_shown(past) {
            continue;
        }
        let in_observe = asked.phase == Phase::Observe || past.proposal.replay;
        found.replayed += 1;
        found.in_observe += usize::from(in_observe);
        if before != after {
            found.changes.push(ChangedDecision {
                entry: past.id.clone(),
                at: past.at(),
                agent: past.proposal.agent,
                incident: past.proposal.incident.clone(),
                action: past.proposal.action.clone(),
                in_observe,
                before,
                after,
                why: if before < after {
                    why_after
                } else {
                    why_before
                },
            });
        }
    }
    found.changes.reverse();
    found
}

fn keys_not_replayed(in_force: &Policy, draft: &Policy) -> Vec<String> {
    let changed = draft.differences_from(in_force).into_iter();
    let mut keys: Vec<String> = changed.map(|difference| difference.key).collect();
    keys.retain(|key| match key.strip_prefix("limits.") {
        Some(limit) => !REPLAYED_LIMITS.contains(&limit),
        None => key.contains(".settings.") || key.contains(".promotion."),
    });
    keys.dedup();
    keys
}
