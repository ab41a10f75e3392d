//! Jobs and the CronJobs that start them.

use super::{Owner, Record, created};
use crate::fields::{Condition, boolean, condition, count, time};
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
}

impl Record for Job {
    fn read(object: &Value) -> Self {
        Self {
            owner: Owner::read(object),
            created: created(object),
            active: count(object, "/status/active").unwrap_or(0),
            succeeded: count(object, "/status/succeeded").unwrap_or(0),
            failed: count(object, "/status/failed").unwrap_or(0),
            given_up: condition(object, "Failed"),
            complete: condition(object, "Complete"),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct CronJob {
    pub suspended: bool,
    pub last_success: Option<Timestamp>,
}

impl Record for CronJob {
    fn read(object: &Value) -> Self {
        Self {
            suspended: boolean(object, "/spec/suspend"),
            last_success: time(object, "/status/lastSuccessfulTime"),
        }
    }
}
