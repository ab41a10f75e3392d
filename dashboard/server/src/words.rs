//! Turns technical terms into the words that the page shows.

use crate::wire::{State, Tone};
use picket_core::action::Reversibility;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::change::{Suspect, WayBack};
use picket_core::diagnosis::Abstention;
use picket_core::evidence::EvidenceSource;
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use serde::Serialize;

/// Returns the name in JSON with spaces: `memory_limit_too_low` becomes `memory limit too low`.
fn json_name_with_spaces<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(text)) => text.replace('_', " "),
        _ => String::new(),
    }
}

#[must_use]
pub fn cause_label(cause: Cause) -> String {
    cause.as_str().replace('_', " ")
}

#[must_use]
pub fn symptom_label(symptom: Symptom) -> String {
    match symptom {
        Symptom::OomKilled => "killed for memory (OOM)".to_owned(),
        Symptom::CpuHigh => "CPU high".to_owned(),
        Symptom::CpuLow => "CPU low".to_owned(),
        other => json_name_with_spaces(&other),
    }
}

#[must_use]
pub fn evidence_source_label(source: EvidenceSource) -> String {
    json_name_with_spaces(&source)
}

#[must_use]
pub const fn agent_label(kind: &AgentKind) -> &str {
    match kind {
        AgentKind::Sre => "SRE",
        AgentKind::FinOps => "FinOps",
        AgentKind::SecOps => "SecOps",
        AgentKind::Named(name) => name.as_str(),
    }
}

/// Says how an action can be undone.
#[must_use]
pub const fn describe_reversibility(kind: Reversibility) -> &'static str {
    match kind {
        Reversibility::Exact => "exact",
        Reversibility::Compensating => "compensating",
        Reversibility::None => "none",
    }
}

/// Explains why Picket made no diagnosis.
#[must_use]
pub fn describe_abstention(why: &Abstention) -> String {
    match why {
        Abstention::UnknownCause => "nothing points to a known cause".to_owned(),
        Abstention::LowConfidence { percent } => {
            format!("confidence in the best candidate is only {percent} %")
        }
        Abstention::Ambiguous {
            between: [one, other],
        } => format!(
            "{} and {} are about equally likely",
            cause_label(*one),
            cause_label(*other)
        ),
        Abstention::Contradicted { why }
        | Abstention::SelfHealing { why }
        | Abstention::TooEarly { why } => why.clone(),
        Abstention::Stale => "the evidence is too old".to_owned(),
        Abstention::AwaitingOpinion => "waiting for the models' opinions".to_owned(),
        Abstention::LeftToPerson => "Picket has no repair for this problem".to_owned(),
    }
}

/// Explains why the repair of an uncertain cause needs approval.
#[must_use]
pub fn describe_guess(cause: Cause, is_by_models: bool) -> String {
    let cause = cause_label(cause);
    if is_by_models {
        format!("two models name {cause}, so its repair needs approval")
    } else {
        format!("{cause} is likely but not certain, so its repair needs approval")
    }
}

/// Returns the condition that a safety limit enforces, as the page words it.
#[must_use]
pub const fn describe_limit(rule: LimitRule) -> &'static str {
    match rule {
        LimitRule::FleetBudget => "disrupted pods stay within the cluster's disruption budget",
        LimitRule::ServiceShare => "the number of disrupted services stays within the limit",
        LimitRule::Cooldown => "no second action of this kind within the cooldown",
        LimitRule::BlastRadius => "a failure stays within the blast radius",
        LimitRule::Confidence => "confidence is high enough",
        LimitRule::StaleFacts => "Picket has just read the cluster",
        LimitRule::StaleEvidence => "the evidence is fresh",
        LimitRule::Protected => "the service is not protected",
        LimitRule::ForeignRollout => "no other rollout is in progress",
        LimitRule::ReplicaFloor => "a replica remains for dependent services",
        LimitRule::ReplicaCeiling => "the increase in replicas stays within the limit",
        LimitRule::OpenActions => "open actions in the cluster stay within the limit",
        LimitRule::UnknownService => "the observer knows the service",
        LimitRule::TargetBusy => "no other action on the target is in progress",
        LimitRule::NotAllowed => "the agent may perform this kind of action",
        LimitRule::DeniedByHuman => "no operator has denied it",
        LimitRule::Stopped => "STOP is not set",
        LimitRule::Capacity => "the coordinator has capacity",
        LimitRule::Malformed => "every value is well formed",
        LimitRule::UserPolicy => "the user-defined policy allows it",
        LimitRule::ChangeFreeze => "changes are not frozen",
        LimitRule::RateLimit => "the number of recent actions stays within the limit",
        LimitRule::BreakerOpen => "the cluster's circuit breaker has not tripped",
        LimitRule::Oscillation => "it does not reverse an action from the last hour",
        LimitRule::ColdStart => "the cluster has been watched for long enough",
        LimitRule::DisruptionBudget => "PodDisruptionBudgets allow the disruption",
        LimitRule::Restoring => "no coordinator restore is in progress",
        LimitRule::Deposed => "the leader has not changed",
        LimitRule::DeniedBefore => "it was not denied earlier in this incident",
        LimitRule::Guarded => "the cluster does not depend on the workload",
        LimitRule::LastReadyPod => "the workload keeps a ready pod",
        LimitRule::NotPossible => "the cluster accepts the change",
        LimitRule::NotNeeded => "the problem still exists",
        LimitRule::Role => "your role allows it",
        LimitRule::Unconfirmed => "you have confirmed it at sign-in",
        LimitRule::OtherCluster => "the same action has helped in the cluster that went first",
        LimitRule::Held => "the workload is not on hold",
        LimitRule::NeedsPerson => "the repair may run without approval",
    }
}

/// The limits that the page lists for every action, in the order in which it shows them.
pub const LISTED_LIMITS: [LimitRule; 20] = [
    LimitRule::Stopped,
    LimitRule::ChangeFreeze,
    LimitRule::BreakerOpen,
    LimitRule::ColdStart,
    LimitRule::NotAllowed,
    LimitRule::Protected,
    LimitRule::Confidence,
    LimitRule::StaleEvidence,
    LimitRule::StaleFacts,
    LimitRule::BlastRadius,
    LimitRule::FleetBudget,
    LimitRule::ServiceShare,
    LimitRule::DisruptionBudget,
    LimitRule::OpenActions,
    LimitRule::RateLimit,
    LimitRule::Cooldown,
    LimitRule::Oscillation,
    LimitRule::ForeignRollout,
    LimitRule::ReplicaFloor,
    LimitRule::ReplicaCeiling,
];

/// Returns the label and colour category of an entry's state. `helped` is the result of
/// [`picket_core::coordination::LedgerEntry::helped`].
#[must_use]
pub fn entry_state_view(of: EntryState, helped: Option<bool>) -> State {
    let (words, tone) = match of {
        EntryState::Denied => ("denied", Tone::Quiet),
        EntryState::Shadowed => ("only recorded", Tone::Quiet),
        EntryState::Queued => ("queued", Tone::Quiet),
        EntryState::AwaitingApproval => ("needs approval", Tone::Asks),
        EntryState::Approved => ("approved", Tone::Acting),
        EntryState::Permitted => ("starting", Tone::Acting),
        EntryState::Claimed => ("running", Tone::Acting),
        EntryState::Observing => ("checking the result", Tone::Acting),
        EntryState::Inconclusive => ("inconclusive: please check", Tone::Asks),
        EntryState::Undoing => ("being undone", Tone::Acting),
        EntryState::Indeterminate => ("outcome unknown: please resolve", Tone::Bad),
        EntryState::UndoFailed => ("undo failed: please resolve", Tone::Bad),
        EntryState::Settled => match helped {
            Some(true) => ("repaired", Tone::Good),
            Some(false) => ("no effect", Tone::Bad),
            None => ("done", Tone::Quiet),
        },
        EntryState::Failed => ("not applied", Tone::Bad),
        EntryState::RolledBack => ("undone", Tone::Quiet),
        EntryState::Expired => ("expired", Tone::Quiet),
        EntryState::Cancelled => ("cancelled", Tone::Quiet),
    };
    let id = serde_json::to_value(of)
        .ok()
        .and_then(|v| v.as_str().map(str::to_owned))
        .unwrap_or_default();
    State {
        id,
        words: words.to_owned(),
        tone,
        over: of.is_terminal(),
    }
}

/// Returns for example `3 incidents` or `1 incident`.
#[must_use]
pub fn format_count(n: usize, one: &str, many: &str) -> String {
    if n == 1 {
        format!("1 {one}")
    } else {
        format!("{n} {many}")
    }
}

/// Returns how a suspect can be taken back, and the command or manifest for that, if any.
#[must_use]
pub fn describe_way_back(suspect: &Suspect) -> (String, &str) {
    let (how, to_apply) = match &suspect.way_back {
        WayBack::Revert(_) => ("Picket can revert it.".to_owned(), ""),
        WayBack::Restore(_) => (format!("Picket can {}.", suspect.restore_clause()), ""),
        WayBack::OwnRemedy => ("A rollback or scaling takes it back.".to_owned(), ""),
        // The store redacts what it keeps, and the placeholder must not be applied.
        WayBack::Command(text)
        | WayBack::Manifest(text)
        | WayBack::ThroughOwner { command: text, .. }
            if text.contains("[redacted") =>
        {
            ("No way back is known: a value is redacted".to_owned(), "")
        }
        WayBack::Command(text) => ("To take it back, run:".to_owned(), text.as_str()),
        WayBack::ThroughOwner { step, command } => (format!("{step}:"), command.as_str()),
        WayBack::Manifest(text) => ("To take it back, apply:".to_owned(), text.as_str()),
        WayBack::Unknown(why) => (format!("No way back is known: {why}"), ""),
    };
    let repeated = suspect.repeated_by.as_ref();
    let warning = repeated
        .map(|actor| format!("A repair will not last, because {actor} repeats the change. "));
    (warning.unwrap_or_default() + &how, to_apply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_has_label_and_terminal_flag() {
        for of in EntryState::ALL {
            let state = entry_state_view(of, None);
            assert!(!state.words.is_empty() && !state.id.is_empty());
            assert_eq!(state.over, of.is_terminal());
        }
    }

    #[test]
    fn too_early_abstention_shows_reason() {
        let why = "watched for 3 of 14 days";
        assert_eq!(
            describe_abstention(&Abstention::TooEarly { why: why.into() }),
            why
        );
    }

    #[test]
    fn only_helpful_action_is_shown_as_success() {
        let good: Vec<_> = [None, Some(false), Some(true)]
            .map(|helped| entry_state_view(EntryState::Settled, helped).tone == Tone::Good)
            .into();
        assert_eq!(good, [false, false, true]);
        assert!(
            EntryState::ALL
                .into_iter()
                .all(|of| entry_state_view(of, None).tone != Tone::Good)
        );
    }

    #[test]
    fn replaces_underscores_with_spaces() {
        assert_eq!(
            cause_label(Cause::MemoryLimitTooLow),
            "memory limit too low"
        );
        assert_eq!(symptom_label(Symptom::LatencyHigh), "latency high");
        assert_eq!(
            evidence_source_label(EvidenceSource::Knowledge),
            "knowledge"
        );
    }

    #[test]
    fn redacted_command_is_not_shown() {
        let object =
            serde_json::json!({"kind": "Service", "namespace": "a", "name": "b", "uid": "1"});
        let suspect = serde_json::json!({
            "change": {"object": object, "change_type": "edited", "at": 0, "fields": []},
            "workload": "east/a/b", "why": "", "way_back": {"command": "kubectl [redacted: secret]"},
        });
        let suspect = serde_json::from_value(suspect).unwrap();
        assert_eq!(describe_way_back(&suspect).1, "");
    }
}
