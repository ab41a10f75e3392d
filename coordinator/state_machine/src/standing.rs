//! Standing approvals (I7). One takes the place of the phase Autonomous for a playbook on one
//! workload. It is not the entry's approval, so all else that needs a person still does.

use crate::entry::Entry;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{admission, authority, bounds, facts, phase, playbook};
use picket_core::access::Permission;
use picket_core::action::Digest;
use picket_core::ids::{AgentKind, ClusterName, EntryId, Principal, ServiceId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::playbook::{
    ApprovalEnd, PlaybookRecord, PlaybookStep, StandingApproval, Unproven,
};
use picket_core::time::Timestamp;

pub(crate) fn control(
    state: &mut State,
    who: &Principal,
    name: &str,
    service: &ServiceId,
    step: &PlaybookStep,
) -> Reply {
    let now = state.now();
    match step {
        PlaybookStep::Approve {
            digest,
            duration_ms,
            stop_epoch,
        } => {
            let checked = authority::check_shown_stop_epoch(state, *stop_epoch)
                .and_then(|()| check_approval(state, who, name, service, digest));
            if let Err(violation) = checked {
                return Reply::Refused {
                    violations: vec![violation],
                };
            }
            let record =
                playbook::get_or_create_record(&mut state.playbooks.records, name, service);
            record.approval = Some(StandingApproval {
                by: who.to_string(),
                digest: digest.clone(),
                since: now,
                until: now.plus_ms(*duration_ms),
                ended_by: None,
            });
            Reply::Done
        }
        // A misspelt name must not look like success.
        PlaybookStep::Revoke if newest_approval(state, name, service).is_none() => Reply::refused(
            LimitRule::NotAllowed,
            state.wording().no_standing_approval(name, service),
        ),
        PlaybookStep::Revoke => {
            end_where(state, ApprovalEnd::Person, |one| one.is_for(name, service));
            Reply::Done
        }
        PlaybookStep::Resume => playbook::resume(state, name, service),
    }
}

fn check_approval(
    state: &State,
    who: &Principal,
    name: &str,
    service: &ServiceId,
    digest: &Digest,
) -> Result<(), Violation> {
    use LimitRule as L;
    let wording = state.wording();
    let Some(listed) = state.playbooks.find(name) else {
        return Err(Violation::new(
            L::NotAllowed,
            None,
            wording.unknown_playbook(name),
        ));
    };
    let (rule, why) = if !state.access_of(who).kind.can_have(Permission::Approve) {
        // A token may loosen the policy, but only people approve.
        (L::Role, wording.needs_signed_in_person(who))
    } else if state.stop.set {
        (L::Stopped, wording.stop_is_set(&state.stop.by))
    } else if listed.digest != *digest {
        (L::NotAllowed, wording.playbook_changed(name))
    } else if !listed.playbook.trigger.can_run_unattended() {
        (L::NeedsPerson, wording.pattern_needs_person(name))
    } else if state.is_shut_out(&service.cluster) || facts::of_service(state, service).is_none() {
        (
            L::UnknownService,
            wording.unknown_service(&service.cluster, service),
        )
    } else if !listed.playbook.selector.matches(service) {
        (L::NotAllowed, wording.playbook_not_for(name, service))
    } else if state.playbooks.record(name, service).is_none()
        && let Some(why) = playbook::lack_of_room(state)
    {
        return Err(bounds::capacity_violation(why));
    } else {
        return Ok(());
    };
    Err(Violation::new(rule, None, why))
}

fn newest_approval<'a>(
    state: &'a State,
    name: &str,
    service: &ServiceId,
) -> Option<&'a StandingApproval> {
    let all = state.playbooks.records.iter();
    all.filter(|one| one.is_for(name, service) || is_planted(Fault::StandingForOtherTarget))
        .find_map(|one| one.approval.as_ref())
}

/// Returns why a playbook's action needs a person. The agent's own phase is no reason.
pub(crate) fn approval_reason(state: &State, entry: &Entry) -> Option<Violation> {
    let (name, service) = entry.playbook_and_service()?;
    let (digest, wording) = (&entry.view.playbook.as_ref()?.digest, state.wording());
    let holds = |one: &StandingApproval| {
        one.digest == *digest
            && (one.is_in_force(state.now()) || is_planted(Fault::StandingAfterItsEnd))
    };
    let why = match newest_approval(state, name, service) {
        None => wording.no_standing_approval(name, service),
        Some(one) if !holds(one) => wording.standing_approval_ended(name),
        Some(one) if is_used_up(state, name, service, one) => {
            wording.standing_approval_used_up(name)
        }
        _ if state.fleet.cap_of(&service.cluster) < Phase::Autonomous => {
            wording.standing_approval_capped(&service.cluster)
        }
        _ if phase::is_capped(state, entry) => wording.standing_approval_capped(service),
        // Without an attestation, `playbook::violation` stops the entry.
        _ => match facts::of_service(state, service)?
            .triggers
            .get(digest)?
            .unproven?
        {
            Unproven::Alert if facts::of_service(state, service)?.lacks_webhook_token => {
                wording.no_webhook_token(&service.cluster)
            }
            Unproven::Alert => wording.unproven_alert(),
            Unproven::Harm => wording.unproven_harm(),
            Unproven::Revision => wording.unproven_revision(),
        },
    };
    Some(Violation::new(LimitRule::NeedsPerson, None, why))
}

/// An operator's resume resets the playbook's rate, but must not widen what an admin approved.
fn is_used_up(state: &State, name: &str, service: &ServiceId, approval: &StandingApproval) -> bool {
    let (all, now) = (&state.playbooks, state.now());
    let (Some(listed), Some(record)) = (all.find(name), all.record(name, service)) else {
        return false;
    };
    let runs = record.runs.iter().filter(|run| {
        run.is_unattended
            && run.at >= approval.since
            && now.since_ms(run.at) < listed.playbook.per_ms
    });
    runs.count() >= listed.playbook.max_runs as usize
}

/// Returns whose standing approval an entry that has passed all checks relies on.
pub(crate) fn approver(state: &State, entry: &Entry) -> Option<String> {
    let (name, service) = entry.playbook_and_service()?;
    let approval = newest_approval(state, name, service)?;
    (!admission::has_approval(state, entry)).then(|| approval.by.clone())
}

pub(crate) fn end(record: &mut PlaybookRecord, by: ApprovalEnd, now: Timestamp) {
    if let Some(approval) = record.approval.as_mut().filter(|one| one.is_in_force(now)) {
        (approval.until, approval.ended_by) = (now, Some(by));
    }
}

pub(crate) fn end_where(
    state: &mut State,
    by: ApprovalEnd,
    is_meant: impl Fn(&PlaybookRecord) -> bool,
) {
    let now = state.now();
    for record in &mut state.playbooks.records {
        if is_meant(record) {
            end(record, by, now);
        }
    }
}

/// Follows a demotion in one cluster, or in all.
pub(crate) fn follow_demotion(state: &mut State, agent: AgentKind, cluster: Option<&ClusterName>) {
    end_where(state, ApprovalEnd::Demotion, |one| {
        agent == AgentKind::Sre && cluster.is_none_or(|cluster| *cluster == one.service.cluster)
    });
}

/// Any action that makes a workload worse ends all standing approvals for it.
pub(crate) fn follow_grade(state: &mut State, id: &EntryId, outcome: &Outcome) {
    if let (Outcome::Regressed { .. }, Some(entry)) = (outcome, state.entry(id)) {
        let service = entry.work.action().service.clone();
        end_where(state, ApprovalEnd::Regression, |one| one.service == service);
    }
}
