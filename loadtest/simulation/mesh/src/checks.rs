//! Checks what happened to the cluster, based on the log, the writes that landed and the
//! audit logs. Statements of the roles about themselves are not trusted. The
//! coordinator's own checks run first.

use crate::site::{AcceptedWrite, ActuatorMachine, SimClusterEnvironment};
use picket_adapters::in_memory::InMemoryAuditLog;
use picket_coordinator_simulation::actors::fleet::LandedWrite;
use picket_coordinator_simulation::history::{Call, CallRequest, History};
use picket_coordinator_simulation::{Finding, FindingKind, Options, SimEvent};
use picket_core::action::{Remediation, RemediationKind, Reversibility};
use picket_core::audit::{AuditRecord, verify};
use picket_core::coordination::{AttributedRequest, Command, LedgerEntry};
use picket_core::ids::{EntryId, Principal, RequestId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::outcome::{Containment, Outcome, Report};
use picket_core::ports::AuditLog as _;
use picket_core::proposal::Work;
use picket_core::quarantine::{pod_policy_name, policy_name};
use picket_core::scope::FencingToken;
use picket_core::steps::Operation;
use picket_core::time::Timestamp;
use picket_kubernetes::Kind as ObjectKind;
use picket_state_machine::{APPROVAL_WAIT_MS, Reply, Settings, State, apply};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// Minimum time between a write and grading it as recovered. Right after a write, the telemetry
/// shows only the change itself (docs/internals/protocol.md, "Grading").
const OBSERVATION_MS_MIN: u64 = 15_000;
/// How long after a deadline the coordinator may take to react. It measures deadlines with the
/// replicated clock, which can lag.
const DEADLINE_SLACK_MS: i64 = 15_000;

fn violation(invariant: Invariant, why: String) -> Finding {
    Finding::new(FindingKind::Invariant(invariant), why)
}

/// Returns all violations.
pub fn check(
    history: &mut History,
    options: &Options,
    site: &SimClusterEnvironment,
    landed: &[LandedWrite],
) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut state = State::new(options.settings.clone());
    let mut events = Vec::new();
    let mut approved = BTreeSet::new();
    let mut handovers = Handovers::default();
    for applied in history.log.values() {
        if let Some(members) = &applied.members {
            state.set_members(members.clone());
        }
        let Some((attributed, at)) = &applied.attributed else {
            continue;
        };
        let rivals = count_rival_agents(&state, attributed);
        events.extend((rivals > 0).then_some(SimEvent::AgentsCollided));
        let watched_ms = observation_time(&state, attributed, history, landed);
        let response = apply(&mut state, attributed, *at);
        found.extend(handovers.check(attributed, &response.answer, &mut events));
        if let Reply::Decided { entry, .. } = &response.answer
            && rivals == 2
            && state.entry(entry).is_some_and(|entry| !entry.is_over())
        {
            events.push(SimEvent::AllAgentsCollided);
        }
        if let (Command::Approve { entry, .. }, Reply::Done)
        | (Command::RequestAction { .. }, Reply::Decided { entry, .. }) =
            (&attributed.request.command, &response.answer)
        {
            approved.insert(entry.clone());
        }
        if let (Some((entry, ms)), Reply::Done) = (watched_ms, &response.answer)
            && ms < OBSERVATION_MS_MIN
        {
            found.push(violation(
                Invariant::I10,
                format!("{entry} was graded as recovered only {ms} ms after it took effect"),
            ));
        }
    }
    for event in events {
        history.count_event(event);
    }
    found.extend(check_observer_takeovers_stop(history));
    let ledger: BTreeMap<EntryId, LedgerEntry> = state
        .all_entries(usize::MAX)
        .into_iter()
        .map(|e| (e.id.clone(), e))
        .collect();
    for _ in ledger
        .values()
        .filter(|e| e.state == EntryState::RolledBack)
    {
        history.count_event(SimEvent::ActUndone);
    }
    for entry in ledger.values().filter(|e| e.parent.is_none()) {
        let is_isolated =
            entry.outcome.as_ref().and_then(Outcome::containment) == Some(Containment::Isolated);
        let is_recovered = matches!(entry.outcome, Some(Outcome::Recovered { .. }));
        if is_recovered && entry.work.action().kind().is_containment() && !is_isolated {
            found.push(violation(
                Invariant::I10,
                format!("{} was graded as recovered without a probe", entry.id),
            ));
        }
    }
    let records: Vec<AuditRecord> = site
        .machines
        .iter()
        .flat_map(|machine| verified_records(machine, &mut found))
        .collect();
    found.extend(check_writes(&ledger, &records, site));
    found.extend(site.writes().iter().filter_map(|write| {
        check_unapproved_write(write, ledger.get(&write.entry)?, site, &approved)
    }));
    found.extend(
        ledger
            .values()
            .filter_map(|entry| check_regression(entry, &ledger)),
    );
    found.extend(
        ledger
            .values()
            .filter_map(|entry| check_deadline(entry, state.now(), &options.settings)),
    );
    found
}

/// Follows which replica of each agent was last given the cluster.
#[derive(Default)]
struct Handovers {
    holders: BTreeMap<Principal, FencingToken>,
    /// A retry gets its first answer again, which says nothing about the present.
    answered: BTreeSet<(Principal, RequestId)>,
}

impl Handovers {
    /// Checks that no other replica's proposal is accepted (I1).
    fn check(
        &mut self,
        attributed: &AttributedRequest,
        reply: &Reply,
        events: &mut Vec<SimEvent>,
    ) -> Option<Finding> {
        let (who, id) = (&attributed.principal, &attributed.request.request_id);
        if !matches!(who, Principal::Agent(_))
            || reply.is_from_deposed_leader()
            || !self.answered.insert((who.clone(), id.clone()))
        {
            return None;
        }
        if let Reply::Shared { share } = reply
            && !share.clusters.is_empty()
        {
            let before = self.holders.insert(who.clone(), share.token);
            let has_moved = before.is_some_and(|token| token != share.token);
            events.extend(has_moved.then_some(SimEvent::ClusterHandedOver));
        }
        let token = RequestId::from(id.as_str().to_lowercase()).lease()?;
        (matches!(reply, Reply::Decided { .. }) && self.holders.get(who) != Some(&token)).then(
            || {
                let why = format!("{id} was accepted from a replica that had lost the cluster");
                violation(Invariant::I1, why)
            },
        )
    }
}

/// Checks that two observers of one cluster stop taking over from each other once the faults have
/// ended.
fn check_observer_takeovers_stop(history: &History) -> Option<Finding> {
    let settled_ms = history.healed_ms? + 30_000;
    let took_over = history
        .calls
        .iter()
        .filter(|call| call.began_ms >= settled_ms)
        .filter(|call| match &call.asked {
            CallRequest::Submit {
                principal: Principal::Observer(_),
                request_id,
            } => request_id.as_str().starts_with("register-"),
            _ => false,
        });
    let times = took_over.count();
    (times > 0).then(|| {
        Finding::new(
            FindingKind::Liveness,
            format!("observers took over {times} times after all faults were healed"),
        )
    })
}

/// Returns how many other agents have an action in progress on the service of a proposal.
fn count_rival_agents(state: &State, attributed: &AttributedRequest) -> usize {
    let (Command::Propose { proposal } | Command::ProposeRuled { proposal, .. }) =
        &attributed.request.command
    else {
        return 0;
    };
    let service = &proposal.action.service;
    let entries = state.entries(0);
    let rivals = entries.iter().filter(|e| {
        e.proposal.agent != proposal.agent && e.work.action().service == *service && !e.is_over()
    });
    rivals
        .map(|e| e.proposal.agent)
        .collect::<BTreeSet<_>>()
        .len()
}

/// Returns how long an action was observed before it was graded as recovered. Uses the simulation's
/// clock, because the coordinator's clock may have stopped.
fn observation_time(
    state: &State,
    attributed: &AttributedRequest,
    history: &History,
    landed: &[LandedWrite],
) -> Option<(EntryId, u64)> {
    let Command::Grade {
        entry,
        outcome: Outcome::Recovered { .. },
        ..
    } = &attributed.request.command
    else {
        return None;
    };
    state
        .entry(entry)
        .filter(|e| e.state == EntryState::Observing)
        // A probe shows an isolation at once, and the grade of a lifted step says nothing about health.
        .filter(|e| match e.work.action().kind() {
            RemediationKind::QuarantinePod => false,
            kind => !(kind.is_containment() && e.parent.is_some()),
        })?;
    let is_it = |call: &&Call| matches!(&call.asked, CallRequest::Submit { request_id, .. } if *request_id == attributed.request.request_id);
    let graded_ms = history.calls.iter().find(is_it)?.began_ms;
    let landed_ms = landed.iter().find(|write| write.entry == *entry)?.at_ms;
    Some((entry.clone(), graded_ms.saturating_sub(landed_ms)))
}

/// Returns the audit records of a machine and verifies their hash chain.
fn verified_records(machine: &ActuatorMachine, found: &mut Vec<Finding>) -> Vec<AuditRecord> {
    let records = read_audit_log(&machine.audit);
    if let Err(why) = verify(&records) {
        found.push(violation(
            Invariant::I8,
            format!("the audit log does not verify: {why}"),
        ));
    }
    records
}

/// Reads the audit log synchronously. An in-memory log never waits.
pub fn read_audit_log(log: &InMemoryAuditLog) -> Vec<AuditRecord> {
    let mut reading = pin!(log.read(1, usize::MAX));
    match reading
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        Poll::Ready(Ok(records)) => records,
        Poll::Ready(Err(_)) | Poll::Pending => Vec::new(),
    }
}

/// Checks that each write matches its entry, was made on the version recorded in the audit log or on
/// a later one with the same spec, and is reflected in the ledger.
fn check_writes(
    ledger: &BTreeMap<EntryId, LedgerEntry>,
    records: &[AuditRecord],
    site: &SimClusterEnvironment,
) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut done = BTreeSet::new();
    for write in site.writes().iter() {
        done.insert(write.entry.clone());
        let Some(entry) = ledger.get(&write.entry) else {
            found.push(violation(
                Invariant::I9,
                format!("{} landed but is not in the ledger", write.entry),
            ));
            continue;
        };
        let (kind, name) = expected_target(&entry.work);
        let named = write.object.kind == kind && write.object.name == name;
        if !named || write.object.namespace != entry.work.action().service.namespace {
            found.push(violation(
                Invariant::I9,
                format!(
                    "{} landed on {:?}, but its action is {}",
                    entry.id,
                    write.object,
                    entry.work.action().sentence()
                ),
            ));
        }
        let intents = records
            .iter()
            .filter(|r| r.entry.kind == "claim_intent" && r.entry.subject == entry.id.as_str());
        let hash = entry.claim.as_ref().map(|claim| &claim.audit_hash);
        let of_claim = intents.clone().find(|r| Some(&r.hash) == hash);
        let on_record = of_claim.and_then(|r| r.entry.detail["version"].as_str());
        let is_retry = site.retries().iter().any(|retry| {
            on_record == Some(retry.claimed_version.as_str())
                && retry.new_version == write.on_version
        });
        // A deletion requires the version that its stamp returned.
        if on_record != Some(write.on_version.as_str()) && !is_retry && !is_deletion(entry) {
            let detail = format!(
                "{} was written on version `{}`, but the audit record of its claim has \
                 {on_record:?}",
                entry.id, write.on_version
            );
            found.push(violation(Invariant::I8, detail));
        }
    }
    // A plan writes through its steps. A deletion is done once its object is gone, whoever deleted it.
    for entry in ledger
        .values()
        .filter(|entry| entry.steps.is_empty() && !is_deletion(entry))
    {
        use EntryState as S;
        let wrong = match entry.state {
            S::Denied | S::Shadowed | S::Expired | S::Cancelled => done.contains(&entry.id),
            // An operator may resolve an action as failed even though its write took effect.
            // It has no report if it became indeterminate at its deadline.
            S::Failed => {
                let was_unknown = entry.history.iter().any(|(_, s)| *s == S::Indeterminate);
                done.contains(&entry.id)
                    && !(was_unknown && entry.report.is_none())
                    && matches!(entry.report, None | Some(Report::NoEffect { .. }))
            }
            S::Observing | S::RolledBack | S::Inconclusive => !done.contains(&entry.id),
            _ => false,
        };
        if wrong {
            found.push(violation(
                Invariant::I6,
                format!(
                    "the state of {} ({:?}) contradicts the cluster (write landed: {})",
                    entry.id,
                    entry.state,
                    done.contains(&entry.id)
                ),
            ));
        }
    }
    found
}

fn is_deletion(entry: &LedgerEntry) -> bool {
    let steps = entry.work.action().remediation.steps();
    matches!(entry.work, Work::Undo { .. })
        && matches!(steps, [step] if step.operation == Operation::Create)
}

/// Checks invariant I13: an action that took effect without approval must leave a ready pod and
/// must not change a workload that the cluster depends on. The check uses the simulator's ground
/// truth. Undos restore an earlier state and are exempt.
fn check_unapproved_write(
    write: &AcceptedWrite,
    entry: &LedgerEntry,
    site: &SimClusterEnvironment,
    approved: &BTreeSet<EntryId>,
) -> Option<Finding> {
    let plan = entry.step_of.as_ref().unwrap_or(&entry.id);
    if matches!(entry.work, Work::Undo { .. }) || approved.contains(plan) {
        return None;
    }
    let action = entry.work.action();
    let cluster = site.cluster();
    let labelled = matches!(action.remediation, Remediation::Scale { replicas: 0, .. })
        && cluster.may_scale_to_zero(&action.service);
    let why = if site.old_roles && !labelled {
        "the observer could not tell whether the cluster depends on it".to_owned()
    } else if let Some(how) = cluster
        .cluster_dependency_on(&action.service.namespace, &action.service.name)
        .filter(|_| !labelled)
    {
        format!("the cluster depends on it ({how:?})")
    } else if write.leaves_no_ready_pod && !labelled {
        "it took down the last ready pod".to_owned()
    } else {
        return None;
    };
    Some(violation(
        Invariant::I13,
        format!(
            "{} landed without approval: {}; {why}",
            entry.id,
            action.sentence()
        ),
    ))
}

/// Checks that a regression is undone if possible, and otherwise escalated to an operator.
fn check_regression(
    entry: &LedgerEntry,
    ledger: &BTreeMap<EntryId, LedgerEntry>,
) -> Option<Finding> {
    use EntryState as S;
    let Some(Outcome::Regressed { .. }) = &entry.outcome else {
        return None;
    };
    let reversible = entry.work.action().kind().reversibility() != Reversibility::None;
    let has_child = ledger
        .values()
        .any(|e| e.parent.as_ref() == Some(&entry.id));
    // The regression counts as handled if an undo exists or the entry was escalated.
    let answered = has_child
        || matches!(
            entry.state,
            S::Undoing | S::Inconclusive | S::UndoFailed | S::Indeterminate
        );
    let is_offered = entry.state == S::Settled && entry.outlasts_late_harm();
    let by_person = is_offered
        || (!reversible && matches!(entry.state, S::Settled | S::Failed | S::RolledBack));
    (entry.parent.is_none() && !answered && !by_person).then(|| {
        violation(
            Invariant::I10,
            format!(
                "{} regressed and is {:?}: it was neither undone nor escalated",
                entry.id, entry.state
            ),
        )
    })
}

/// Checks that a ledger entry has ended, is waiting for an operator, or is within its deadline.
fn check_deadline(entry: &LedgerEntry, now: Timestamp, settings: &Settings) -> Option<Finding> {
    use EntryState as S;
    let (since, _) = entry.history.last()?;
    let left_ms = match entry.state {
        S::Denied
        | S::Shadowed
        | S::Settled
        | S::Failed
        | S::RolledBack
        | S::Expired
        | S::Cancelled => return None,
        S::Inconclusive | S::Indeterminate | S::UndoFailed => return None,
        // Late facts, and then the warm-up.
        S::Queued if entry.approved_by.is_some() => APPROVAL_WAIT_MS + 3 * settings.queue_ttl_ms,
        // The longest wait, which is that for the disruption budget.
        S::Queued => 3 * settings.queue_ttl_ms,
        S::AwaitingApproval => settings.approval_ttl_ms,
        S::Approved => APPROVAL_WAIT_MS,
        // Each step has its own deadlines.
        S::Claimed if !entry.steps.is_empty() => return None,
        S::Permitted => settings.permit_ttl_ms,
        S::Claimed => settings.act_deadline_ms + settings.report_grace_ms,
        S::Observing => {
            settings.sync_ttl_ms + settings.monitor_window_ms + settings.limits.facts_ttl_ms
        }
        // The undo is checked as an entry of its own.
        S::Undoing => return None,
    };
    let age_ms = now.since_ms(*since);
    (age_ms > left_ms + DEADLINE_SLACK_MS).then(|| {
        Finding::new(
            FindingKind::Liveness,
            format!(
                "{} has been {:?} for {age_ms} ms, but the limit is {left_ms} ms",
                entry.id, entry.state
            ),
        )
    })
}

/// Returns the kind and name of the object that an action must change, according to the
/// design, not to the executor.
fn expected_target(work: &Work) -> (&str, String) {
    use picket_core::action::Remediation as R;
    let action = work.action();
    let (kind, name) = match &action.remediation {
        R::RevertChange { revert } => return (&revert.object.kind, revert.object.name.clone()),
        R::Change { steps } => return (&steps[0].object.kind, steps[0].object.name.clone()),
        R::ExpandVolume { claim, .. } => (ObjectKind::PersistentVolumeClaim, claim.clone()),
        // The simulated Certificate `NAME` writes the Secret `NAME-tls`.
        R::RenewCertificate { secret } => (
            ObjectKind::Certificate,
            secret.trim_end_matches("-tls").to_owned(),
        ),
        R::SetReplicaBounds { autoscaler, .. } => {
            (ObjectKind::HorizontalPodAutoscaler, autoscaler.clone())
        }
        R::Quarantine => (ObjectKind::NetworkPolicy, policy_name(&action.service.name)),
        // No agent here proposes a ClusterNetworkPolicy.
        R::DenyTraffic { .. } => (
            ObjectKind::NetworkPolicy,
            pod_policy_name(&action.service.name),
        ),
        R::QuarantinePod { pod } => (ObjectKind::Pod, pod.clone()),
        R::RolloutRestart
        | R::Harden { .. }
        | R::Rollback { .. }
        | R::Scale { .. }
        | R::SetMemoryLimit { .. }
        | R::SetResources { .. }
        | R::SetRequests { .. } => (ObjectKind::Deployment, action.service.name.clone()),
    };
    (kind.as_str(), name)
}
