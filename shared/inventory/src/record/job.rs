//! Jobs and the CronJobs that start them.

use super::{Owner, Record, creation_time};
use crate::Kind;
use crate::fields::{Condition, bool_at, status_condition, str_at, timestamp_at, u32_at};
use picket_core::time::Timestamp;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    pub owner: Option<Owner>,
    pub created: Timestamp,
    pub active: u32,
    pub succeeded: u32,
    /// Number of failed pods. The Job may still retry.
    pub failed: u32,
    pub given_up: Condition,
    pub complete: Condition,
    /// Whether the Job is a Helm or Argo CD hook, or is named like a migration.
    pub is_release_step: bool,
}

impl Record for Job {
    fn read(object: &Value) -> Self {
        Self {
            owner: Owner::read(object),
            created: creation_time(object),
            active: u32_at(object, "/status/active").unwrap_or(0),
            succeeded: u32_at(object, "/status/succeeded").unwrap_or(0),
            failed: u32_at(object, "/status/failed").unwrap_or(0),
            given_up: status_condition(object, "Failed"),
            complete: status_condition(object, "Complete"),
            is_release_step: is_release_step(object),
        }
    }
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
    pub suspended: bool,
    pub last_success: Option<Timestamp>,
}

impl Record for CronJob {
    fn read(object: &Value) -> Self {
        Self {
            suspended: bool_at(object, "/spec/suspend"),
            last_success: timestamp_at(object, "/status/lastSuccessfulTime"),
        }
    }
}
