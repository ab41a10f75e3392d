//! What a tool asks a cluster's observer to look up now, and the redacted answer.

use crate::action::Digest;
use crate::ids::ServiceId;
use crate::signal::sanitize_subject_token;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    pub service: ServiceId,
    pub subject: Subject,
    pub asked_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// The patterns of its logs, and the last output of containers that have ended.
    Logs,
    /// The requests that its logs list.
    AccessLogs,
    /// The requests that Prometheus has counted.
    Requests { steps: Steps },
    /// The series whose names contain `name`; if that is empty, the use of resources.
    Series { name: String, steps: Steps },
    /// The objects of a kind in its namespace; without one, the workload and what routes to it.
    Objects { kind: Option<String> },
    /// The changed lines of the ConfigMaps in its namespace, and the Jobs that began there.
    Changes { from: Timestamp, until: Timestamp },
    /// How the variables and arguments of its revisions differ.
    Revisions,
}

/// [`Self::COUNT`] equal parts of a period.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steps {
    pub until: Timestamp,
    pub step_ms: i64,
}

impl Steps {
    pub const COUNT: usize = 20;

    #[must_use]
    pub const fn minutes_until(until: Timestamp) -> Self {
        let step_ms = 60_000;
        Self { until, step_ms }
    }

    #[must_use]
    pub const fn start(self) -> Timestamp {
        self.until.plus_ms(-self.step_ms * Self::COUNT as i64)
    }

    /// Returns the part that contains a time. A part includes its end.
    #[must_use]
    pub fn index_of(self, at: Timestamp) -> Option<usize> {
        let index = (at.since_ms(self.start()) - 1).checked_div_euclid(self.step_ms)?;
        usize::try_from(index).ok().filter(|it| *it < Self::COUNT)
    }
}

impl Lookup {
    /// Returns the end of its topics' names. A cluster has 256 of them, which bounds the room that
    /// answers take on the bus. Two lookups can share one, so an answer repeats its lookup.
    #[must_use]
    pub fn slot(&self) -> String {
        let digest = Digest::of(format!("{} {:?}", self.service, self.subject).as_bytes());
        let cluster = sanitize_subject_token(self.service.cluster.as_str());
        format!("{cluster}.{:.2}", digest.0)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LookupAnswer {
    pub lookup: Lookup,
    /// Or why there is nothing.
    pub found: Result<Findings, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    /// Sentences on what is withheld or missing.
    pub notes: Vec<String>,
    pub courses: Vec<Course>,
    /// The most useful first.
    pub lines: Vec<String>,
}

/// A value for each of the [`Steps`], oldest first; `None` is a gap.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Course {
    pub name: String,
    pub values: [Option<f64>; Steps::COUNT],
}
