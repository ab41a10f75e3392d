//! Jobs and the CronJobs that start them.

use super::{FieldWrite, Owner, Record, creation_time};
use crate::Kind;
use crate::fields::{Condition, array_at, bool_at, status_condition, str_at, timestamp_at, u32_at};
use crate::schedule::Schedule;
use crate::wiring::TemplateWiring;
use picket_core::time::Timestamp;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    pub owner: Option<Owner>,
    pub created: Timestamp,
    pub started: Option<Timestamp>,
    pub active: u32,
    pub succeeded: u32,
    /// Number of failed pods. The Job may still retry.
    pub failed: u32,
    /// The `Failed` condition, or `FailureTarget` while the Job's last pods are ending.
    pub given_up: Condition,
    pub is_complete: bool,
    pub completed: Option<Timestamp>,
    pub suspended: bool,
    /// Whether the Job is a Helm or Argo CD hook, or is named like a migration.
    pub is_release_step: bool,
    pub is_tier_one: bool,
    pub(crate) wiring: TemplateWiring,
}

impl Job {
    pub fn is_unfinished(&self) -> bool {
        !self.is_complete && self.given_up.holds != Some(true)
    }

    pub fn failed_at(&self) -> Option<Timestamp> {
        (self.given_up.holds == Some(true)).then(|| self.given_up.since.unwrap_or(self.created))
    }

    pub fn succeeded_at(&self) -> Option<Timestamp> {
        self.is_complete
            .then(|| self.completed.unwrap_or(self.created))
    }
}

impl Record for Job {
    fn read(object: &Value) -> Self {
        let first_true = |names: [&str; 2]| {
            let mut conditions = names.into_iter().map(|name| status_condition(object, name));
            conditions.find(|condition| condition.holds == Some(true))
        };
        let complete = first_true(["Complete", "SuccessCriteriaMet"]);
        Self {
            owner: Owner::read(object),
            created: creation_time(object),
            started: timestamp_at(object, "/status/startTime"),
            active: u32_at(object, "/status/active").unwrap_or(0),
            succeeded: u32_at(object, "/status/succeeded").unwrap_or(0),
            failed: u32_at(object, "/status/failed").unwrap_or(0),
            given_up: first_true(["Failed", "FailureTarget"]).unwrap_or_default(),
            is_complete: complete.is_some(),
            completed: complete.and_then(|condition| condition.since),
            suspended: bool_at(object, "/spec/suspend"),
            is_release_step: is_release_step(object),
            is_tier_one: is_tier_one(object),
            wiring: TemplateWiring::read(object),
        }
    }
}

fn is_tier_one(object: &Value) -> bool {
    object["metadata"]["labels"]["picket.dev/tier"] == "1"
}

fn is_release_step(job: &Value) -> bool {
    let is_scheduled = Owner::read(job).is_some_and(|owner| owner.kind == Kind::CronJob.as_str());
    let is_migration = str_at(job, "/metadata/name").is_some_and(|name| name.contains("migrat"));
    let hook = str_at(job, "/metadata/annotations/argocd.argoproj.io~1hook")
        .or_else(|| str_at(job, "/metadata/annotations/helm.sh~1hook"));
    !is_scheduled && (is_migration || hook.is_some_and(|hook| hook != "test"))
}

#[derive(Clone, Debug, PartialEq)]
pub struct CronJob {
    pub created: Timestamp,
    pub suspended: bool,
    pub suspended_by: Option<FieldWrite>,
    /// When its schedule or suspension may last have changed, if that was after its creation.
    pub edited: Option<Timestamp>,
    /// `None` if Picket cannot read it.
    pub schedule: Option<Schedule>,
    /// Whether a new run deletes one that has not ended.
    pub replaces_runs: bool,
    pub is_tier_one: bool,
    /// The number of runs that have not ended, as far as its controller knows.
    pub active: usize,
    pub last_schedule: Option<Timestamp>,
    pub last_success: Option<Timestamp>,
}

impl Record for CronJob {
    fn read(object: &Value) -> Self {
        let created = creation_time(object);
        let edits = ["schedule", "suspend"].map(|field| FieldWrite::read(object, field)?.at);
        let edited = edits.into_iter().flatten().max();
        Self {
            created,
            suspended: bool_at(object, "/spec/suspend"),
            suspended_by: FieldWrite::read(object, "suspend"),
            // Both times are rounded to seconds.
            edited: edited.filter(|edited| edited.since_ms(created) > 1000),
            schedule: str_at(object, "/spec/schedule")
                .and_then(|text| Schedule::parse(text, str_at(object, "/spec/timeZone"))),
            replaces_runs: str_at(object, "/spec/concurrencyPolicy") == Some("Replace"),
            is_tier_one: is_tier_one(object),
            active: array_at(object, "/status/active").len(),
            last_schedule: timestamp_at(object, "/status/lastScheduleTime"),
            last_success: timestamp_at(object, "/status/lastSuccessfulTime"),
        }
    }
}
