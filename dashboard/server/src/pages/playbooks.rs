//! Lists the playbooks with their runs, gives and ends standing approvals, and ends suspensions.

use super::places::KnownWorkloads;
use crate::caller::Caller;
use crate::commands::submit;
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::{CommandResult, Tone};
use axum::Json;
use axum::extract::Query;
use picket_core::access::{Permission, Target};
use picket_core::action::Digest;
use picket_core::config::Span;
use picket_core::coordination::CoordinatorStatus;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::playbook::{
    APPROVAL_DAYS_MAX, ListedPlaybook, PlaybookRecord, PlaybookRun, PlaybookStep, RunResult,
};
use picket_core::policy::PolicyView;
use picket_dashboard_api::list::ListQuery;
use picket_dashboard_api::playbooks::{self as api, PlaybookRequest};

/// A pattern can match thousands of workloads without a run or an approval. A search finds the rest.
const UNUSED_WORKLOADS_MAX: usize = 10;

fn require(caller: &Caller, step: &PlaybookStep, service: &ServiceId) -> Result<(), Failure> {
    let (permission, targets) = step.need(service);
    for target in &targets {
        caller.require(permission, target)?;
        // A token may loosen the policy, but only people approve.
        if matches!(step, PlaybookStep::Approve { .. }) {
            caller.require(Permission::Approve, target)?;
        }
    }
    Ok(())
}

fn describe_run(run: &PlaybookRun) -> api::PlaybookRun {
    api::PlaybookRun {
        entry: run.entry.to_string(),
        at_ms: run.at.0,
        is_unattended: run.is_unattended,
        result: run.describe_result().to_owned(),
        tone: match run.result {
            None => Tone::Acting,
            Some(RunResult::Succeeded) => Tone::Good,
            Some(RunResult::Failed) => Tone::Bad,
            Some(RunResult::Unknown) => Tone::Asks,
        },
    }
}

struct Listing<'a> {
    caller: &'a Caller,
    view: &'a View,
    status: &'a CoordinatorStatus,
    policy: &'a PolicyView,
    known: KnownWorkloads,
}

impl Listing<'_> {
    fn workload(&self, listed: &ListedPlaybook, record: &PlaybookRecord) -> api::PlaybookWorkload {
        let (playbook, service, now) = (&listed.playbook, &record.service, self.view.now);
        let known = self.view.inventory.workloads.get(service);
        let facts = known.and_then(|one| one.facts.as_ref());
        let approval = record.approval.as_ref();
        let approve = PlaybookStep::Approve {
            digest: listed.digest.clone(),
            duration_ms: 0,
            stop_epoch: 0,
        };
        let is_approvable =
            playbook.trigger.can_run_unattended() && playbook.selector.matches(service);
        let steps = [
            ("approve", approve, is_approvable),
            (
                "revoke",
                PlaybookStep::Revoke,
                approval.is_some_and(|one| one.is_in_force(now)),
            ),
            ("resume", PlaybookStep::Resume, record.suspension.is_some()),
        ];
        let allowed = steps
            .iter()
            .filter(|(_, step, fits)| *fits && require(self.caller, step, service).is_ok());
        api::PlaybookWorkload {
            service: service.to_string(),
            suspension: record
                .suspension
                .map(|one| one.why.to_string())
                .unwrap_or_default(),
            approval: approval.map(|one| api::StandingApproval {
                by: one.by.clone(),
                until_ms: one.until.0,
                end: match one.ended_by {
                    Some(what) => format!("was ended by {what}"),
                    None if one.is_in_force(now) => String::new(),
                    None => "expired".to_owned(),
                },
            }),
            obstacles: playbook.obstacles(service, facts, self.status, self.policy),
            rate: format!(
                "Runs towards the limit: {} of {}",
                record.runs_in_period(playbook, now),
                playbook.max_runs
            ),
            runs: record.runs.iter().rev().map(describe_run).collect(),
            can: allowed.map(|(name, ..)| (*name).to_owned()).collect(),
        }
    }

    /// Returns `None` if the query leaves the playbook out.
    fn playbook(&self, listed: &ListedPlaybook, query: &ListQuery) -> Option<api::Playbook> {
        let (playbook, all) = (&listed.playbook, &self.status.playbooks);
        let (name, search) = (&playbook.name, query.q.trim().to_lowercase());
        let is_named = format!("{name} {playbook}")
            .to_lowercase()
            .contains(&search);
        let is_wanted = |one: &ServiceId| {
            (query.cluster.is_empty() || one.cluster.as_str() == query.cluster)
                && (is_named || one.to_string().to_lowercase().contains(&search))
                && self
                    .view
                    .access
                    .sees(&Target::service(one).of_agent(AgentKind::Sre))
        };
        let mut used = Vec::from_iter(
            all.records
                .iter()
                .filter(|one| one.playbook == *name && is_wanted(&one.service)),
        );
        used.sort_by_key(|one| one.suspension.is_none());
        let mut workloads = Vec::from_iter(used.iter().map(|one| self.workload(listed, one)));
        let mut unused = self.view.inventory.workloads.keys().filter(|one| {
            playbook.selector.matches(one)
                && is_wanted(one)
                && used.iter().all(|record| record.service != **one)
        });
        for service in unused.by_ref().take(UNUSED_WORKLOADS_MAX) {
            let record = PlaybookRecord {
                service: service.clone(),
                ..PlaybookRecord::default()
            };
            workloads.push(self.workload(listed, &record));
        }
        let (mut notes, more) = (
            self.known.in_place(&playbook.selector).warnings,
            unused.count(),
        );
        if more > 0 {
            notes.push(format!(
                "it matches {more} more without a run; search for a workload to see it"
            ));
        }
        notes.extend(playbook.trigger.unattended_limit().map(str::to_owned));
        if !playbook.trigger.can_run_unattended() {
            notes.push(
                "it never runs unattended, because outsiders can put its error into a log"
                    .to_owned(),
            );
        }
        (is_named || !workloads.is_empty()).then(|| api::Playbook {
            name: name.clone(),
            digest: listed.digest.to_string(),
            sentence: playbook.to_string(),
            notes,
            workloads,
        })
    }
}

pub async fn list(caller: Caller, Query(query): Query<ListQuery>) -> Reply<Vec<api::Playbook>> {
    let view = caller.view();
    let (Some(status), Some(policy)) = (view.status(), view.polled.policy.as_deref()) else {
        return Err(Failure::unavailable(
            "The playbooks are unknown until the coordinator answers.",
        ));
    };
    let listing = Listing {
        caller: &caller,
        view: &view,
        status,
        policy,
        known: KnownWorkloads::new(&view),
    };
    let all = status.playbooks.listed.iter();
    Ok(Json(
        all.filter_map(|one| listing.playbook(one, &query))
            .collect(),
    ))
}

async fn send(
    caller: &Caller,
    verb: &'static str,
    act: &PlaybookRequest,
    step: PlaybookStep,
) -> Reply<CommandResult> {
    let service = caller.service(&act.service)?;
    require(caller, &step, &service)?;
    let command = step.into_command(&act.playbook, &service);
    submit(caller, verb, &act.request_id, command).await
}

pub async fn approve(caller: Caller, Json(act): Json<PlaybookRequest>) -> Reply<CommandResult> {
    let duration = Span::try_from(act.duration.replace(' ', ""))
        .map_err(|why| Failure::bad_request(format!("Not approved: {why}.")))?;
    // The dialog keeps its request id, so the coordinator would repeat a refusal after a correction.
    if !(1000..=APPROVAL_DAYS_MAX * 86_400_000).contains(&duration.ms()) {
        return Err(Failure::bad_request(format!(
            "Not approved: choose a duration from 1s to {APPROVAL_DAYS_MAX}d."
        )));
    }
    let step = PlaybookStep::Approve {
        digest: Digest(act.digest.clone()),
        duration_ms: duration.ms(),
        stop_epoch: act.stop_epoch,
    };
    send(&caller, "approve-playbook", &act, step).await
}

pub async fn revoke(caller: Caller, Json(act): Json<PlaybookRequest>) -> Reply<CommandResult> {
    send(&caller, "revoke-playbook", &act, PlaybookStep::Revoke).await
}

pub async fn resume(caller: Caller, Json(act): Json<PlaybookRequest>) -> Reply<CommandResult> {
    send(&caller, "resume-playbook", &act, PlaybookStep::Resume).await
}
