//! Recognises a change that is made again after it was taken back.

use super::past::Past;
use super::rights::{covers, rules_of};
use super::target::template_of;
use super::{Case, is_metadata, keys};
use crate::Kind;
use crate::history::PICKET;
use picket_core::change::{ChangeType, FieldChange, ObjectChange};
use picket_core::owner::is_delivery_controller;

/// A nightly job repeats its change within this time.
const REPEAT_MS: i64 = 25 * 3_600_000;
/// Later than this, a return to an earlier value is a change of its own.
const REPAIR_MS: i64 = 3_600_000;
/// How long after its start a Job without a known end may have made a change.
const JOB_MS: i64 = 10 * 60_000;
/// Times of Jobs are in whole seconds, and a deletion has the time at which it was seen.
const SLACK_MS: i64 = 2_000;

pub(super) fn is_by_picket(change: &ObjectChange) -> bool {
    change.manager.as_deref() == Some(PICKET)
}

/// Returns true for a rollback or a restart by Picket, whose harm its grade would have shown. Less
/// CPU, memory or privilege can do harm much later.
pub(super) fn is_repair_by_picket(kind: Kind, change: &ObjectChange) -> bool {
    let may_harm_later = [
        "resources",
        "securityContext",
        "automountServiceAccountToken",
    ];
    let of_template = |field: &&_| keys(field).any(|key| key == "template");
    let mut fields = change.fields.iter().filter(of_template);
    is_by_picket(change)
        && Kind::WORKLOADS.contains(&kind)
        && fields.any(|field| !keys(field).any(|key| may_harm_later.contains(&key)))
}

/// Returns true for a restore by Picket or its undo, whose harm its grade would have shown. In a
/// workload, it sets only values that were there lately, and is more than a scaling.
pub(super) fn is_restore(past: &Past<'_>, step: usize) -> bool {
    let (kind, change) = (past.kind(step), past.change(step));
    if !is_by_picket(change) || !Kind::WORKLOADS.contains(&kind) {
        return is_by_picket(change) && matches!(kind, Kind::Service | Kind::ConfigMap);
    }
    let was_there = |field: &FieldChange| {
        let mut earlier = past.neighbours(step).0.iter();
        earlier.any(|other| {
            let moment = past.before(*other);
            let object = moment.get(kind, &change.object.namespace, &change.object.name);
            change.at.since_ms(moment.ends_at()) <= REPEAT_MS
                && !object.is_null()
                && field.path.get(object) == field.after.parsed().as_ref()
        })
    };
    let fields = || change.fields.iter();
    fields().all(was_there) && !fields().all(|field| keys(field).eq(["spec", "replicas"]))
}

/// Returns true if Picket has restored an earlier pod template since this step.
pub(super) fn is_rolled_back_by_picket(past: &Past<'_>, step: usize) -> bool {
    past.neighbours(step).1.iter().any(|later| {
        let change = past.change(*later);
        is_repair_by_picket(past.kind(*later), change)
            && (change.fields.iter()).any(|field| keys(field).any(|key| key == "containers"))
    })
}

fn is_same(earlier: &ObjectChange, later: &ObjectChange) -> bool {
    if earlier.change_type != later.change_type || later.at.since_ms(earlier.at) > REPEAT_MS {
        return false;
    }
    // Labels and annotations often carry the time of a run.
    let only_metadata = later.fields.iter().all(is_metadata);
    let mut fields = (later.fields.iter()).filter(|field| only_metadata || !is_metadata(field));
    later.change_type == ChangeType::Deleted
        || (!later.fields.is_empty() && fields.all(|field| earlier.fields.contains(field)))
}

/// Returns the earlier steps that made the same change, the latest first.
pub(super) fn earlier<'a>(past: &'a Past<'a>, step: usize) -> impl Iterator<Item = usize> {
    let steps = past.neighbours(step).0.iter().rev().copied();
    steps.filter(move |other| is_same(past.change(*other), past.change(step)))
}

pub(super) fn is_made_again(past: &Past<'_>, step: usize) -> bool {
    let mut later = past.neighbours(step).1.iter();
    later.any(|other| is_same(past.change(step), past.change(*other)))
}

/// Returns true if a step undoes a recent one that was no repair itself.
pub(super) fn takes_back(past: &Past<'_>, step: usize) -> bool {
    let change = past.change(step);
    let undone = past.neighbours(step).0.iter().rev().find(|other| {
        let other = past.change(**other);
        let is_undone = |field: &FieldChange| {
            (other.fields.iter()).any(|one| {
                (&one.path, &one.before, &one.after) == (&field.path, &field.after, &field.before)
            })
        };
        let mut fields = change
            .fields
            .iter()
            .filter(|field| !is_metadata(field))
            .peekable();
        change.at.since_ms(other.at) <= REPAIR_MS
            && fields.peek().is_some()
            && fields.all(is_undone)
    });
    undone.is_some_and(|undone| !takes_back(past, *undone))
}

/// Names the CronJob or controller that has made a change again.
pub(super) fn actor(case: &Case<'_>, past: &Past<'_>, step: usize) -> Option<String> {
    let times = 1 + earlier(past, step).count();
    let manager = case.change.manager.as_deref();
    // If it also delivered the way back, it follows people's commits and fights nobody.
    let follows_commits = manager.is_some_and(is_delivery_controller)
        && (past.neighbours(step).0.last())
            .is_some_and(|before| past.change(*before).manager.as_deref() == manager);
    if times == 1 || is_by_picket(case.change) || follows_commits {
        return None;
    }
    // A person may make the same mistake twice.
    let is_program = |manager: &&str| !manager.starts_with("kubectl") || times > 2;
    cron_job(case).or(manager.filter(is_program).map(str::to_owned))
}

/// Returns the CronJob that was running at the time of the change and may write the object. The
/// field manager only names its tool.
fn cron_job(case: &Case<'_>) -> Option<String> {
    let (inventory, change) = (case.scene.inventory, case.change);
    let running = inventory.jobs.iter().filter_map(|((namespace, _), job)| {
        let owner = (job.owner.as_ref()).filter(|owner| owner.kind == Kind::CronJob.as_str())?;
        let end = (job.completed.or(job.given_up.since)).unwrap_or(job.created.plus_ms(JOB_MS));
        let is_running = (job.created..=end.plus_ms(SLACK_MS)).contains(&change.at);
        let template = template_of(
            Kind::CronJob,
            case.after.get(Kind::CronJob, namespace, &owner.name),
        );
        let may_write = || {
            let rules = rules_of(case.after, namespace, template, &change.object.namespace);
            rules.iter().any(|rule| {
                let mut verbs = ["patch", "update", "create", "delete"].into_iter();
                covers(rule, "/resources", case.kind.plural())
                    && verbs.any(|verb| covers(rule, "/verbs", verb))
            })
        };
        let is_named = change.manager.as_ref() == Some(&owner.name);
        (is_running && (is_named || may_write())).then_some((
            is_named,
            job.created,
            namespace,
            &owner.name,
        ))
    });
    let (.., namespace, name) = running.max()?;
    Some(format!("CronJob {namespace}/{name}"))
}
