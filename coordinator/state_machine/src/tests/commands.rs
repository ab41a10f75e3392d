//! Senders, commands and parts of commands that many tests need.

use super::world::*;
use picket_core::access::AccessChange;
use picket_core::action::Remediation;
use picket_core::cause::Cause;
use picket_core::coordination::{Command, LeasePriority, Request};
use picket_core::facts::ClusterFacts;
use picket_core::fleet::FleetChange;
use picket_core::foreign::ForeignEvidence;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::{AgentKind, EntryId, IncidentId, Principal, RequestId};
use picket_core::invariants::Invariant;
use picket_core::outcome::{Adjudication, Outcome, Report};
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::proposal::Proposal;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;

pub const SRE: Principal = Principal::Agent(AgentKind::Sre);
pub const FINOPS: Principal = Principal::Agent(AgentKind::FinOps);
pub const SECOPS: Principal = Principal::Agent(AgentKind::SecOps);
pub const STOP: Command = Command::Stop { keep_undos: false };

/// Returns a person with a certificate of their own.
pub fn person(name: &str) -> Principal {
    Principal::Human(name.into())
}

/// Returns the SRE agent's proposal to give the n-th workload of `shop` more memory.
pub fn more_memory(n: usize) -> Proposal {
    memory_limit_proposal(service("shop", n))
}

/// Returns the SRE agent's proposal for the first workload of `shop`.
pub fn remedy(cause: Cause, remediation: Remediation) -> Proposal {
    let mut proposal = more_memory(1);
    proposal.cause = cause;
    proposal.action.remediation = remediation;
    proposal
}

pub fn with_confidence(confidence: f64, proposal: Proposal) -> Proposal {
    Proposal {
        confidence,
        ..proposal
    }
}

pub fn replica_bounds(min: u32, max: u32, from_max: u32) -> Remediation {
    Remediation::SetReplicaBounds {
        autoscaler: "s1".into(),
        min,
        max,
        from_max,
    }
}

pub fn with_id(id: impl Into<RequestId>, command: Command) -> Request {
    let request_id = id.into();
    Request {
        request_id,
        command,
    }
}

pub fn propose_command(proposal: Proposal) -> Command {
    let proposal = Box::new(proposal);
    Command::Propose { proposal }
}

pub fn facts_command(facts: ClusterFacts) -> Command {
    let facts = Box::new(facts);
    Command::PostFacts { facts }
}

pub fn policy_command(policy: Policy) -> Command {
    let policy = Box::new(policy);
    Command::SetPolicy { policy }
}

pub fn acquire_command(scopes: Vec<Scope>, ttl_ms: i64) -> Command {
    Command::AcquireLease { scopes, ttl_ms }
}

pub fn queue_command(scopes: Vec<Scope>, ttl_ms: i64, priority: LeasePriority) -> Command {
    Command::QueueLease {
        scopes,
        ttl_ms,
        priority,
    }
}

pub fn renew_command(scope: Scope, token: FencingToken, ttl_ms: i64) -> Command {
    Command::RenewLease {
        scope,
        token,
        ttl_ms,
    }
}

pub fn release_command(scope: Scope, token: FencingToken) -> Command {
    Command::ReleaseLease { scope, token }
}

pub fn phase_command(agent: AgentKind, phase: Phase, stop_epoch: u64) -> Command {
    Command::SetPhase {
        agent,
        phase,
        stop_epoch,
        why: "test".into(),
    }
}

pub fn retire_command(cluster: &str) -> Command {
    Command::RetireCluster {
        cluster: cluster.into(),
        why: "gone".into(),
    }
}

pub fn violation_command(agent: Option<AgentKind>) -> Command {
    Command::ReportViolation {
        invariant: Invariant::I3,
        agent,
        detail: "seen".into(),
    }
}

pub fn new_model_command() -> Command {
    Command::RestartEvidence {
        agent: AgentKind::Sre,
        why: "another model".into(),
    }
}

pub fn journal_command(actuator_epoch: u64, acts: Vec<JournaledAct>, last: bool) -> Command {
    Command::UploadJournal {
        actuator_epoch,
        acts,
        last,
    }
}

/// Returns the observer's report of a manual change that agrees with an entry, or contradicts it.
pub fn manual_change_command(entry: &EntryId, observer_epoch: u64, agrees: bool) -> Command {
    let evidence = ForeignEvidence {
        agrees,
        what: "rolled it back".into(),
        by: "kubectl-rollout".into(),
        at: Timestamp(0),
    };
    Command::ForeignEvidence {
        entry: entry.clone(),
        observer_epoch,
        evidence: Box::new(evidence),
    }
}

pub fn cap_cluster(cluster: &str, at_most: Phase, stop_epoch: u64) -> FleetChange {
    FleetChange::CapCluster {
        cluster: cluster.into(),
        at_most,
        stop_epoch,
        why: "test".into(),
    }
}

pub fn grant_assist(cluster: &str, agent: Option<AgentKind>, stop_epoch: u64) -> AccessChange {
    AccessChange::GrantAssist {
        cluster: cluster.into(),
        agent,
        stop_epoch,
        why: "pilot".into(),
    }
}

pub fn revoke_assist(cluster: &str) -> AccessChange {
    AccessChange::RevokeAssist {
        cluster: cluster.into(),
        agent: None,
    }
}

pub fn no_effect_report(why: &str) -> Report {
    Report::NoEffect { why: why.into() }
}

/// Returns the report of a write of which a part has arrived.
pub fn partial_write_report(fenced: bool) -> Report {
    let Report::Applied { receipt } = applied_report() else {
        unreachable!()
    };
    Report::CannotTell {
        why: "half".into(),
        landed: Some(receipt),
        fenced,
    }
}

pub fn inconclusive_outcome() -> Outcome {
    let why = "no data".into();
    Outcome::Inconclusive { why }
}

pub fn no_effect_outcome() -> Outcome {
    let why = "still failing".into();
    Outcome::NoEffect { why }
}

pub fn cap_everywhere(at_most: Phase) -> PhaseCap {
    PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        at_most,
    }
}

pub fn cap_namespace(namespace: &str, at_most: Phase) -> PhaseCap {
    PhaseCap {
        namespace: Some(namespace.into()),
        ..cap_everywhere(at_most)
    }
}

pub fn freeze_between(from: Timestamp, until: Timestamp) -> Freeze {
    Freeze {
        agent: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        when: FreezeTime::Between { from, until },
        except: Vec::new(),
        why: "release".into(),
    }
}

/// Returns a verdict on a diagnosis of the SRE agent.
pub fn verdict(incident: impl Into<IncidentId>, episode: &str, correct: bool) -> Adjudication {
    Adjudication {
        incident: incident.into(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: episode.into(),
        correct,
        diagnosed: true,
        stated: None,
        by: String::new(),
        at: Timestamp(0),
    }
}
