//! Checks the sizes and numbers in a command before any other code uses it.

use crate::level::RuleLevel;
use crate::{bounds, claim, too_early};
use picket_core::access::{AccessChange, check_name};
use picket_core::action::{Action, Digest, Remediation};
use picket_core::any_proposal;
use picket_core::bounds::check_steps;
use picket_core::coordination::Command;
use picket_core::facts::{ClusterFacts, PODS_MAX, ServiceFacts};
use picket_core::fleet::{FleetChange, TOKEN_TTL_MS_MAX, is_joinable_name};
use picket_core::hardening;
use picket_core::hold::HOLD_DAYS_MAX;
use picket_core::ids::{ClusterName, RequestId, ServiceId};
use picket_core::limits::{LimitRule, Message, Violation, Wording};
use picket_core::membership::MemberChange;
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::{Receipt, Report};
use picket_core::playbook::{APPROVAL_DAYS_MAX, PlaybookStep};
use picket_core::policy::POLICY_BYTES_MAX;
use picket_core::proposal::{Proposal, Work};
use picket_core::requests::{CHANGES_MAX, are_well_formed};
use picket_core::restore::JournaledAct;
use picket_core::revert::REVERT_BYTES_MAX;
use picket_core::steering::{
    IncidentRef, NOTE_CHARS_MAX, REASON_CHARS_MAX, SettingChange, SteeringStep,
};
use picket_core::steps::CHANGE_BYTES_MAX;
use picket_core::suggested::MODEL_REASON_CHARS_MAX;
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::BTreeSet;

pub(crate) const ID_BYTES_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 4096;
/// Every status carries the names of a mute.
const MUTED_NAMES_BYTES_MAX: usize = 1024;
const SYMPTOMS_MAX: usize = 64;
const RECEIPT_BYTES_MAX: usize = 256 * 1024;
const SERVICES_MAX: usize = 10_000;
/// Maximum number of names (dependants, namespaces) in one set of cluster facts, over all services.
const NAMES_IN_CLUSTER_FACTS_MAX: usize = 200_000;
const ANSWERS_TO_FORGET_MAX: usize = 1024;

fn malformed_request(why: Message) -> Violation {
    Violation::new(LimitRule::Malformed, None, why)
}

fn check_length(what: &str, text: &str, max: usize) -> Result<(), Violation> {
    if text.len() <= max {
        Ok(())
    } else {
        Err(malformed_request(Wording::Current.too_long(
            what,
            text.len(),
            max,
        )))
    }
}

fn check_id(what: &str, text: &str) -> Result<(), Violation> {
    if text.is_empty() {
        return Err(malformed_request(Wording::Current.empty(what)));
    }
    check_length(what, text, ID_BYTES_MAX)
}

pub(crate) fn check_request_id(request: &RequestId) -> Result<(), Violation> {
    check_id("the request id", request.as_str())
}

/// Checks a command. All code that runs after this relies on the bounds. The caller converts the
/// result with [`Violation::in_wording`].
pub(crate) fn check_command(command: &Command, level: RuleLevel) -> Result<(), Violation> {
    if let Some(why) = too_early::reason(command, level) {
        return Err(Violation::new(LimitRule::NotAllowed, None, why));
    }
    let wording = level.wording();
    match command {
        Command::Suggest { suggestion, .. } => {
            check_characters(
                "the reason",
                &suggestion.request.why,
                MODEL_REASON_CHARS_MAX,
            )?;
            check_proposal(&suggestion.to_proposal(Timestamp(0)), level)?;
            check_change(&suggestion.request.action)
        }
        Command::ResumeSuggester { owner } => check_length("the owner", owner, TEXT_BYTES_MAX),
        Command::ControlPlaybook {
            playbook,
            service,
            step,
        } => {
            if let PlaybookStep::Approve { duration_ms, .. } = **step
                && !(1000..=APPROVAL_DAYS_MAX * 86_400_000).contains(&duration_ms)
            {
                return Err(malformed_request(
                    wording.invalid_approval_duration(APPROVAL_DAYS_MAX),
                ));
            }
            check_id("the playbook", playbook)?;
            check_length("the workload", &service.to_string(), 3 * ID_BYTES_MAX)
        }
        Command::Steer { step } => check_steering_step(step),
        Command::RequestAction { request, .. } => {
            check_characters("the reason", &request.why, REASON_CHARS_MAX)?;
            check_proposal(&request.to_proposal(Timestamp(0)), level)?;
            check_change(&request.action)
        }
        Command::EndRestriction { id } => check_id("the id", id),
        Command::ProposeMitigation { proposal } if proposal.cause != MITIGATION => Err(
            malformed_request(wording.mitigation_with_cause(proposal.cause)),
        ),
        Command::ShareClusters { request } => {
            let text = serde_json::to_string(request).unwrap_or_default();
            check_id("the replica", &request.replica)
                .and_then(|()| check_length("the list of clusters", &text, 64 * 1024))
        }
        Command::Note { note } => {
            let is_allowed = note.is_refused
                || picket_core::access::UserNote::CHANGES.contains(&note.kind.as_str());
            if level < RuleLevel::USER_NOTES || !is_allowed {
                let why = Wording::Current.note_not_accepted();
                return Err(Violation::new(LimitRule::NotAllowed, None, why));
            }
            let text = serde_json::to_string(note).unwrap_or_default();
            check_length("the note", &text, 8192)
        }
        Command::Preview { update, .. } => {
            let text = serde_json::to_string(update).unwrap_or_default();
            check_length("the preview", &text, RECEIPT_BYTES_MAX)
        }
        Command::ProposeForModel { proposal } if proposal.model.is_none() => {
            check_id("the model", "")
        }
        Command::Hold { duration_ms, .. }
            if !(1000..=HOLD_DAYS_MAX * 86_400_000).contains(duration_ms) =>
        {
            Err(malformed_request(
                wording.invalid_hold_duration(HOLD_DAYS_MAX),
            ))
        }
        // Every status carries the reason.
        Command::Hold { service, why, .. } => check_id("the reason", why)
            .and_then(|()| check_length("the workload", &service.to_string(), TEXT_BYTES_MAX)),
        Command::LiftHold { service } => {
            check_length("the workload", &service.to_string(), TEXT_BYTES_MAX)
        }
        any_proposal!(proposal) => {
            check_proposal(proposal, level)?;
            check_change(&proposal.action)
        }
        Command::PostFacts { facts } => check_facts(facts, wording),
        Command::PostChanges { gone, .. } if gone.len() > SERVICES_MAX => Err(
            bounds::capacity_violation(wording.too_many_removed_services(gone.len(), SERVICES_MAX)),
        ),
        Command::PostChanges { facts, .. } => check_facts(facts, wording),
        Command::Claim { claim } => {
            check_id("before_digest", claim.before_digest.0.as_str())?;
            check_id("audit_hash", claim.audit_hash.0.as_str())
        }
        Command::Report { report, .. } => check_report(report),
        Command::Grade { outcome, .. } => {
            check_length("the grade's reason", outcome.why(), TEXT_BYTES_MAX)
        }
        Command::ForeignEvidence { evidence, .. } => {
            check_length("what was done", &evidence.what, TEXT_BYTES_MAX)?;
            check_length("who did it", &evidence.by, ID_BYTES_MAX)
        }
        Command::Deny { why, .. }
        | Command::Withdraw { why, .. }
        | Command::SetPhase { why, .. }
        | Command::ChangePhase { why, .. }
        | Command::RestartEvidence { why, .. }
        | Command::WaiveJournal { why, .. }
        | Command::RetireCluster { why, .. }
        | Command::ResetBreaker { why, .. } => check_length("the reason", why, TEXT_BYTES_MAX),
        Command::ReportViolation { detail, .. } => {
            check_length("the detail", detail, TEXT_BYTES_MAX)
        }
        Command::Adjudicate { adjudication } => {
            if adjudication
                .stated
                .is_some_and(|stated| !(0.0..=1.0).contains(&stated))
            {
                return Err(malformed_request(Wording::Current.invalid_probability()));
            }
            check_id("the episode", &adjudication.episode)
        }
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy }
            if policy.size_bytes() > POLICY_BYTES_MAX =>
        {
            Err(malformed_request(Wording::Current.policy_too_long()))
        }
        Command::ForgetAnswers { requests } if requests.len() > ANSWERS_TO_FORGET_MAX => {
            Err(bounds::capacity_violation(
                wording.too_many_answers_to_forget(requests.len(), ANSWERS_TO_FORGET_MAX),
            ))
        }
        Command::UploadJournal { acts, .. } => {
            check_journal_page(acts, wording)?;
            acts.iter().try_for_each(|act| {
                check_id("the entry id", act.claim.entry.as_str())?;
                check_id("before_digest", act.claim.before_digest.0.as_str())?;
                check_id("audit_hash", act.claim.audit_hash.0.as_str())?;
                check_proposal(&act.proposal, level)?;
                if let Work::Undo { receipt: r, .. } = &act.work {
                    check_receipt_size(r)?;
                }
                if act.work.digest() != act.claim.digest || act.cost_pods > PODS_MAX {
                    return Err(malformed_request(
                        wording.invalid_journal_record(&act.claim.entry),
                    ));
                }
                act.report.as_ref().map_or(Ok(()), check_report)
            })
        }
        Command::ChangeMembers {
            change: MemberChange::Add { address, .. },
        } => check_id("the address", address),
        Command::AcquireLease { scopes, .. } | Command::QueueLease { scopes, .. } => {
            for scope in scopes {
                check_length("a scope", &scope.to_string(), ID_BYTES_MAX)?;
            }
            Ok(())
        }
        Command::ChangeAccess { change } => check_access_change(change),
        Command::ChangeFleet { change } => check_fleet_change(change),
        _ => Ok(()),
    }
}

fn check_characters(what: &str, text: &str, max: usize) -> Result<(), Violation> {
    let count = text.chars().count();
    if count > max {
        let why = Wording::Current.too_many_characters(what, count, max);
        return Err(malformed_request(why));
    }
    Ok(())
}

fn check_steering_step(step: &SteeringStep) -> Result<(), Violation> {
    let check_text = |what: &str, text: &str, max| match text.trim() {
        "" => Err(malformed_request(Wording::Current.empty(what))),
        _ => check_characters(what, text, max),
    };
    let check_incident = |one: &IncidentRef| {
        check_id("the incident id", one.id.as_str())?;
        check_length("the workload", &one.service.to_string(), 3 * ID_BYTES_MAX)
    };
    match step {
        SteeringStep::Acknowledge { incident } | SteeringStep::AskAgain { incident } => {
            check_incident(incident)
        }
        SteeringStep::Note { incident, text } => {
            check_incident(incident)?;
            check_text("the note", text, NOTE_CHARS_MAX)
        }
        SteeringStep::Mute(request) => {
            check_length(
                "the list of names",
                &request.pages.to_string(),
                MUTED_NAMES_BYTES_MAX,
            )?;
            check_text("the reason", &request.why, REASON_CHARS_MAX)
        }
        SteeringStep::Unmute { id } | SteeringStep::EndPageSetting { id } => check_id("the id", id),
        SteeringStep::JudgePage {
            incident,
            change,
            why,
            ..
        } => {
            check_incident(incident)?;
            check_characters("the reason", why, REASON_CHARS_MAX)?;
            match change {
                Some(SettingChange::Save(rule)) if rule.is_valid() => {
                    let sentence = rule.sentence(&incident.service);
                    check_length("the setting", &sentence, MUTED_NAMES_BYTES_MAX)
                }
                Some(SettingChange::Save(_)) => {
                    Err(malformed_request(Wording::Current.invalid_page_rule()))
                }
                Some(SettingChange::End(id)) => check_id("the id", id),
                None => Ok(()),
            }
        }
    }
}

fn check_digest(what: &str, digest: &Digest) -> Result<(), Violation> {
    if claim::is_sha256(digest) {
        Ok(())
    } else {
        Err(malformed_request(Wording::Current.not_a_digest(what)))
    }
}

fn check_fleet_change(change: &FleetChange) -> Result<(), Violation> {
    if let Some(cluster) = change.cluster() {
        check_id("the cluster", cluster.as_str())?;
    }
    match change {
        FleetChange::AddCluster { cluster, .. } if !is_joinable_name(cluster.as_str()) => Err(
            malformed_request(Wording::Current.invalid_cluster_name(cluster)),
        ),
        FleetChange::AddCluster { expires_in_ms, .. }
            if !(1000..=TOKEN_TTL_MS_MAX).contains(expires_in_ms) =>
        {
            Err(malformed_request(Wording::Current.invalid_token_life()))
        }
        FleetChange::AddCluster { token, .. } => check_digest("the token", token),
        FleetChange::JoinCluster { keys, uid, .. } => {
            check_digest("the keys", keys)?;
            check_length("the uid", uid, ID_BYTES_MAX)
        }
        FleetChange::RemoveCluster { why, .. } | FleetChange::CapCluster { why, .. } => {
            check_length("the reason", why, TEXT_BYTES_MAX)
        }
        FleetChange::LimitClusters { .. } => Ok(()),
    }
}

fn check_access_change(change: &AccessChange) -> Result<(), Violation> {
    match change {
        AccessChange::GrantRole { binding } | AccessChange::RevokeRole { binding } => {
            check_length("the binding", &binding.to_string(), TEXT_BYTES_MAX)?;
            let clusters = binding.scope.clusters.iter().map(ClusterName::as_str);
            let mut names = clusters.chain(binding.scope.namespaces.iter().map(String::as_str));
            // A pattern would match nothing, and nobody would be told why.
            match names.find(|name| check_name(name).is_err() || name.contains(['*', '/'])) {
                Some(name) => Err(malformed_request(Wording::Current.invalid_scope_name(name))),
                None => Ok(()),
            }
        }
        AccessChange::GrantFirstAdmin { name } => {
            check_name(name).map_err(|why| malformed_request(why.into()))
        }
        AccessChange::ConfirmRequest { request, .. } | AccessChange::RejectRequest { request } => {
            check_id("the request", request)
        }
        AccessChange::GrantAssist { cluster, why, .. } => {
            check_id("the cluster", cluster.as_str())?;
            check_length("the reason", why, TEXT_BYTES_MAX)
        }
        AccessChange::RevokeAssist { cluster, .. } => check_id("the cluster", cluster.as_str()),
        AccessChange::RestoreAutonomy { why, .. } => {
            check_length("the reason", why, TEXT_BYTES_MAX)
        }
        AccessChange::SetSecondAdmin { .. } | AccessChange::ConfirmRestoredAccess => Ok(()),
    }
}

fn check_proposal(proposal: &Proposal, level: RuleLevel) -> Result<(), Violation> {
    check_id("the proposal id", proposal.id.as_str())?;
    check_id("the incident id", proposal.incident.as_str())?;
    check_length("the sentence", &proposal.sentence, TEXT_BYTES_MAX)?;
    let reasons = serde_json::to_string(&proposal.approval_reasons).unwrap_or_default();
    check_length("the list of reasons for approval", &reasons, TEXT_BYTES_MAX)?;
    if let Some(model) = &proposal.model {
        check_id("the model", model)?;
    }
    if let Remediation::SetRequests { changes } = &proposal.action.remediation {
        if !are_well_formed(changes) {
            let why = Wording::Current.invalid_request_changes(CHANGES_MAX);
            return Err(malformed_request(why));
        }
        for change in changes {
            check_id("the container", &change.container)?;
        }
    }
    check_security_remedy(&proposal.action.remediation)?;
    let service = &proposal.action.service;
    let name = if level < RuleLevel::WORKLOAD_KINDS {
        &service.name
    } else {
        service.workload_name()
    };
    for (what, text) in [
        ("the cluster", service.cluster.as_str()),
        ("the namespace", &service.namespace),
        ("the service", name),
    ] {
        check_id(what, text)?;
        if text.contains('/') {
            return Err(malformed_request(
                Wording::Current.contains_slash(what, text),
            ));
        }
    }
    if proposal.symptoms.len() > SYMPTOMS_MAX {
        return Err(malformed_request(
            Wording::Current.too_many_symptoms(proposal.symptoms.len(), SYMPTOMS_MAX),
        ));
    }
    let mut bytes_max = TEXT_BYTES_MAX;
    if let Some(revert) = proposal.action.remediation.revert() {
        revert.check().map_err(malformed_request)?;
        // The lease covers only the workload's namespace.
        if revert.object.namespace != service.namespace {
            let why = Wording::Current.revert_in_other_namespace(service);
            return Err(malformed_request(why));
        }
        bytes_max += REVERT_BYTES_MAX;
    }
    if !proposal.action.remediation.steps().is_empty() {
        bytes_max += CHANGE_BYTES_MAX;
    }
    if size_of_json(&proposal.action) > bytes_max {
        return Err(malformed_request(Wording::Current.action_too_long()));
    }
    // NaN passes comparisons that look for wrong values, and JSON cannot represent it.
    let finite =
        proposal.confidence.is_finite() && proposal.monthly_saving_usd.is_none_or(f64::is_finite);
    if finite {
        Ok(())
    } else {
        Err(malformed_request(Wording::Current.not_finite()))
    }
}

/// A journal skips this, because it reports what has happened.
fn check_change(action: &Action) -> Result<(), Violation> {
    match &action.remediation {
        Remediation::Change { steps } => {
            check_steps(&action.service, steps).map_err(malformed_request)
        }
        _ => Ok(()),
    }
}

fn check_security_remedy(remediation: &Remediation) -> Result<(), Violation> {
    match remediation {
        // The name becomes part of a request's path.
        Remediation::QuarantinePod { pod } => {
            let is_plain = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.');
            if pod.starts_with(['.', '-']) || !pod.chars().all(is_plain) {
                return Err(malformed_request(Wording::Current.invalid_pod_name()));
            }
            check_id("the pod", pod)
        }
        Remediation::Harden { changes } => {
            let max = hardening::CHANGES_MAX;
            let count = BTreeSet::from_iter(changes).len();
            if count < changes.len() || !(1..=max).contains(&count) {
                return Err(malformed_request(Wording::Current.invalid_hardening(max)));
            }
            let mut containers = changes.iter().filter_map(|change| change.container());
            containers.try_for_each(|name| check_id("the container", name))
        }
        _ => Ok(()),
    }
}

fn check_facts(facts: &ClusterFacts, wording: Wording) -> Result<(), Violation> {
    check_services(
        &facts.cluster,
        facts.services.iter(),
        facts.services.len(),
        wording,
    )
}

/// Checks the facts of all services of a cluster. `count` is the number of services.
pub(crate) fn check_services<'a>(
    cluster: &ClusterName,
    services: impl Iterator<Item = (&'a ServiceId, &'a ServiceFacts)>,
    count: usize,
    wording: Wording,
) -> Result<(), Violation> {
    if count > SERVICES_MAX {
        return Err(malformed_request(
            wording.too_many_facts(count, SERVICES_MAX),
        ));
    }
    let mut names = 0;
    let mut pods = 0u32;
    for (service, known) in services {
        if service.cluster != *cluster {
            return Err(malformed_request(
                wording.service_of_other_cluster(service, cluster),
            ));
        }
        if !known.error_budget_burn.is_finite() {
            return Err(malformed_request(wording.invalid_burn(service)));
        }
        names += known.dependants.len() + known.namespaces_touched.len();
        for count in [
            known.ready,
            known.total,
            known.desired,
            known.disrupted_by_others,
        ] {
            if count > PODS_MAX {
                return Err(malformed_request(
                    wording.too_many_pods(service, count, PODS_MAX),
                ));
            }
            // Bound the total, because other code sums the pod counts as `u32` without overflow
            // checks.
            pods = pods.saturating_add(count);
        }
    }
    if names > NAMES_IN_CLUSTER_FACTS_MAX || pods == u32::MAX {
        return Err(malformed_request(wording.facts_too_large(cluster)));
    }
    Ok(())
}

fn check_report(report: &Report) -> Result<(), Violation> {
    match report {
        Report::Applied { receipt: r } => check_receipt_size(r),
        Report::NoEffect { why } => check_length("the reason", why, TEXT_BYTES_MAX),
        Report::CannotTell { why, landed, .. } => check_length("the reason", why, TEXT_BYTES_MAX)
            .and_then(|()| landed.as_ref().map_or(Ok(()), check_receipt_size)),
    }
}

fn check_receipt_size(r: &Receipt) -> Result<(), Violation> {
    if size_of_json(r) > RECEIPT_BYTES_MAX {
        Err(malformed_request(
            Wording::Current.receipt_too_large(RECEIPT_BYTES_MAX),
        ))
    } else {
        Ok(())
    }
}

fn size_of_json<T: Serialize>(value: &T) -> usize {
    // A value that cannot be serialised is refused as too long.
    serde_json::to_vec(value).map_or(usize::MAX, |bytes| bytes.len())
}

/// Checks the size of one uploaded page of an actuator's journal.
fn check_journal_page(acts: &[JournaledAct], wording: Wording) -> Result<(), Violation> {
    const JOURNAL_PAGE_RECORDS_MAX: usize = 256;
    if acts.len() > JOURNAL_PAGE_RECORDS_MAX {
        return Err(bounds::capacity_violation(
            wording.journal_page_too_long(acts.len(), JOURNAL_PAGE_RECORDS_MAX),
        ));
    }
    Ok(())
}
