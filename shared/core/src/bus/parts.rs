//! The health of the mesh's components, based on their own reports.
//!
//! A component publishes a report on the bus after steps that succeeded or failed, never on a
//! timer, so a component that hangs reports nothing. A listener collects the reports in a
//! [`HealthTracker`]. All times are real wall-clock times.

mod blind_spots;
mod clocks;
mod part;

pub use blind_spots::merged_blind_spots;
pub use clocks::CLOCKS_DIFFER;
pub use part::Part;

use crate::blind_spot::BlindSpot;
use crate::coordination::CoordinatorStatus;
use crate::ids::ClusterName;
use crate::membership::{MembersView, seat_of};
use crate::ports::{PortError, TopicValue};
use crate::time::{Timestamp, format_duration_ms};
use crate::topics;
use blind_spots::ReplicaSpots;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Minimum time between two reports of a component.
pub const REPORT_EVERY_MS: u64 = 3_000;
/// A component counts as unhealthy if none of its operations has succeeded for this long. The
/// slowest usual one, reading a large cluster, takes a third of this time.
pub const SILENT_AFTER_MS: i64 = 30_000;
/// The bus counts as down if it has not answered a poll for this long.
pub const BUS_SILENT_AFTER_MS: i64 = 10_000;
/// How long a silent component that is not in the configuration stays listed. It was probably
/// stopped on purpose.
const UNCONFIGURED_COMPONENT_EXPIRY_MS: i64 = 3_600_000;
/// How long the components of a cluster that has just joined may take to start.
const START_AFTER_JOINING_MS: i64 = 300_000;
/// Maximum length of the reason in a report.
const FAILURE_REASON_CHARS_MAX: usize = 300;

/// A series of failures, from the first one after a success to the latest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureStreak {
    /// The reason of the latest failure.
    pub why: String,
    /// Time of the first failure.
    pub since: Timestamp,
    /// Time of the latest failure.
    pub at: Timestamp,
}

/// A component's report on its own work. The bus keeps the newest one for each topic. Times come
/// from the wall clock of the component's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartReport {
    #[serde(flatten)]
    pub part: Part,
    /// The process, as `host:pid`.
    pub instance: String,
    /// The release that it runs; empty if it is too old to say.
    #[serde(default)]
    pub version: String,
    /// When the report was made.
    pub at: Timestamp,
    /// When an operation of the component last succeeded; `None` if none has yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeded_at: Option<Timestamp>,
    /// The latest failures. They stay in the report after the next success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailureStreak>,
    /// What this process cannot see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blind_spots: Vec<BlindSpot>,
    /// True while the process ignores a jump of its machine's clock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_clock_in_doubt: bool,
}

impl PartReport {
    /// Prefix of the topics of all components.
    pub const TOPIC_PREFIX: &'static str = topics::PART.prefix;

    /// Creates the health report of a component that has just started.
    #[must_use]
    pub fn new(part: Part, instance: String, now: Timestamp) -> Self {
        Self {
            part,
            instance,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            at: now,
            succeeded_at: None,
            failure: None,
            blind_spots: Vec::new(),
            is_clock_in_doubt: false,
        }
    }

    /// Records whether an operation of the component succeeded.
    pub fn record_step_result(&mut self, outcome: Result<(), &PortError>, now: Timestamp) {
        // After the clock has gone back, a success in the future would hide every failure.
        self.shift_times(now.since_ms(self.at).min(0));
        self.at = now;
        let Err(error) = outcome else {
            self.succeeded_at = Some(now);
            return;
        };
        let since = self
            .failure
            .as_ref()
            .filter(|before| Some(before.at) >= self.succeeded_at)
            .map_or(now, |before| before.since);
        self.failure = Some(FailureStreak {
            why: error
                .to_string()
                .chars()
                .take(FAILURE_REASON_CHARS_MAX)
                .collect(),
            since,
            at: now,
        });
    }

    /// Moves all times by `ms`, to convert them to another clock.
    fn shift_times(&mut self, ms: i64) {
        self.at = self.at.plus_ms(ms);
        self.succeeded_at = self.succeeded_at.map(|at| at.plus_ms(ms));
        if let Some(failure) = &mut self.failure {
            (failure.since, failure.at) = (failure.since.plus_ms(ms), failure.at.plus_ms(ms));
        }
    }
}

/// The health of a component.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PartHealth {
    /// The component's operations succeed.
    Working,
    /// The component sends health reports, but none of its operations has succeeded recently.
    Failing,
    /// It has sent reports before, but none for a while.
    Silent,
    /// It is expected, but has never sent a report.
    Unheard,
    /// Its health is unknown, because the bus does not answer.
    Unknown,
}

impl PartHealth {
    /// Returns the name that JSON uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Working => "working",
            Self::Failing => "failing",
            Self::Silent => "silent",
            Self::Unheard => "unheard",
            Self::Unknown => "unknown",
        }
    }

    /// Returns true if the component needs an operator's attention.
    #[must_use]
    pub const fn is_unhealthy(self) -> bool {
        matches!(self, Self::Failing | Self::Silent | Self::Unheard)
    }
}

/// The health of a component as a listener sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartState {
    pub part: Part,
    pub standing: PartHealth,
    /// When an operation of the component last succeeded, as far as is known.
    pub succeeded_at: Option<Timestamp>,
    /// Its latest failures.
    pub failure: Option<FailureStreak>,
    /// The process that reported last; empty if none has.
    pub instance: String,
    /// See [`PartReport::version`].
    pub version: String,
    /// What its running replicas cannot see.
    pub blind_spots: Vec<BlindSpot>,
}

/// Returns the health of all components for display. Times are on Picket's clock, which demos run
/// faster than real time.
pub type ComponentHealthProvider = Arc<dyn Fn() -> Vec<PartState> + Send + Sync>;

impl PartState {
    /// Returns the time of the component's last success, or of its first failure if it never
    /// succeeded.
    #[must_use]
    pub fn since(&self) -> Option<Timestamp> {
        self.succeeded_at
            .or_else(|| self.failure.as_ref().map(|failure| failure.since))
    }

    /// Returns the same state with its times converted to another clock.
    #[must_use]
    pub fn convert_times(mut self, convert: impl Fn(Timestamp) -> Timestamp) -> Self {
        self.succeeded_at = self.succeeded_at.map(&convert);
        if let Some(failure) = &mut self.failure {
            (failure.since, failure.at) = (convert(failure.since), convert(failure.at));
        }
        self
    }

    /// Describes the health for display: `silent for 2 min`.
    #[must_use]
    pub fn describe_health(&self, now: Timestamp) -> String {
        let age = self
            .since()
            .map(|since| format_duration_ms(now.since_ms(since)));
        let of = |what: &str| {
            age.as_ref()
                .map_or_else(|| what.to_owned(), |age| format!("{what} for {age}"))
        };
        match self.standing {
            PartHealth::Working => "working".to_owned(),
            PartHealth::Failing => of("failing"),
            PartHealth::Silent => of("silent"),
            PartHealth::Unheard => "never heard".to_owned(),
            PartHealth::Unknown => "not known while the bus is silent".to_owned(),
        }
    }
}

/// Tracks the health of all components from their reports. Times are on the local clock, because
/// the clocks of other machines may be wrong.
#[derive(Clone, Debug)]
pub struct HealthTracker {
    expected: BTreeSet<Part>,
    joined: BTreeSet<ClusterName>,
    /// The last report of each component, with its times on the listener's clock.
    latest: BTreeMap<Part, PartReport>,
    blind_spots: BTreeMap<Part, ReplicaSpots>,
    /// When listening started. A component can only be missing if it had enough time since then to
    /// send a report.
    listening_since: Timestamp,
    bus_answered_at: Option<Timestamp>,
    is_bus_reachable: bool,
    revision: u64,
}

impl HealthTracker {
    /// Creates a tracker for the `expected` components and any others that send reports. For
    /// continuous monitoring, pass the current time as `listening_since`. For a single check, pass
    /// a time far in the past.
    #[must_use]
    pub const fn new(expected: BTreeSet<Part>, listening_since: Timestamp) -> Self {
        Self {
            expected,
            joined: BTreeSet::new(),
            latest: BTreeMap::new(),
            blind_spots: BTreeMap::new(),
            listening_since,
            bus_answered_at: None,
            is_bus_reachable: true,
            revision: 0,
        }
    }

    /// Returns the newest revision that was received. The next query to the bus asks for values
    /// after it.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Processes an answer of the bus: the values on topics that start with
    /// [`PartReport::TOPIC_PREFIX`], or `None` if the bus did not answer.
    pub fn record_bus_poll(&mut self, answer: Option<&[TopicValue]>, now: Timestamp) {
        let Some(values) = answer else {
            self.is_bus_reachable = false;
            return;
        };
        let before = self.bus_answered_at;
        if !self.is_bus_reachable {
            // No report could arrive while the bus was gone, so that time does not count as
            // silence.
            self.exclude_bus_outage_from_silence(
                now.since_ms(before.unwrap_or(self.listening_since)),
            );
        }
        (self.is_bus_reachable, self.bus_answered_at) = (true, Some(now));
        for value in values {
            self.revision = self.revision.max(value.revision);
            let Ok(mut report) = serde_json::from_slice::<PartReport>(&value.value) else {
                continue;
            };
            // A report that arrives during monitoring counts as sent now. A report that was already
            // on the bus keeps its own timestamp.
            let sent_at = if before.is_some() {
                now
            } else {
                report.at.min(now)
            };
            // A report that was already on the bus can be old, but not from the future.
            let skew = report.clock_skew(before.unwrap_or(report.at), now);
            report.blind_spots.extend(skew);
            report.shift_times(sent_at.since_ms(report.at));
            let replicas = self.blind_spots.entry(report.part.clone()).or_default();
            replicas.take_from(&mut report, now);
            if value.topic == report.replica_topic() {
                continue;
            }
            // Several processes of one component share its topic. The component works as long as
            // one of them does.
            if let Some(known) = self.latest.remove(&report.part) {
                report.succeeded_at = report.succeeded_at.max(known.succeeded_at);
                // The report of a healthy process must not hide that another has just failed.
                let recent = |one: &FailureStreak| now.since_ms(one.at) < SILENT_AFTER_MS;
                let failures = [known.failure.filter(recent), report.failure.take()];
                report.failure = failures.into_iter().flatten().max_by_key(|one| one.at);
            }
            self.latest.insert(report.part.clone(), report);
        }
    }

    fn exclude_bus_outage_from_silence(&mut self, ms: i64) {
        self.listening_since = self.listening_since.plus_ms(ms);
        for report in self
            .latest
            .values_mut()
            .filter(|report| report.part.sends_health_reports())
        {
            report.shift_times(ms);
        }
    }

    /// Processes the coordinator's list of its nodes. Members are expected like the components in
    /// the configuration, and removed nodes are no longer expected.
    pub fn record_members(&mut self, view: &MembersView, now: Timestamp) {
        // A node and its successor are one part.
        let seats: BTreeSet<u64> = view.members.iter().map(|m| seat_of(m.id)).collect();
        let is_member =
            |part: &Part| !matches!(part, Part::Coordinator { id } if !seats.contains(id));
        self.expected.retain(is_member);
        self.latest.retain(|part, _| is_member(part));
        for member in &view.members {
            let part = Part::Coordinator {
                id: seat_of(member.id),
            };
            self.expected.insert(part.clone());
            let Some(ago_ms) = member.answered_ms_ago else {
                continue;
            };
            let at = now.plus_ms(-i64::try_from(ago_ms).unwrap_or(i64::MAX));
            let known = self.latest.get(&part).map(|known| known.at);
            if Some(at) > known {
                self.latest.insert(
                    part.clone(),
                    PartReport {
                        succeeded_at: Some(at),
                        version: String::new(),
                        ..PartReport::new(part, member.address.clone(), at)
                    },
                );
            }
        }
    }

    /// Expects the observer of each joined cluster, and its actuator once it has had one. Forgets
    /// the components of removed clusters.
    pub fn record_fleet(&mut self, status: &CoordinatorStatus) {
        let fleet = &status.fleet;
        let mut removed = std::mem::take(&mut self.joined);
        removed.retain(|cluster| fleet.keys_of(cluster).is_none());
        let stays = |part: &Part| part.cluster().is_none_or(|name| !removed.contains(name));
        self.expected.retain(stays);
        self.latest.retain(|part, _| stays(part));
        for (cluster, member) in fleet.members.iter().filter(|(_, one)| one.keys.is_some()) {
            self.joined.insert(cluster.clone());
            if status.now.since_ms(member.since) < START_AFTER_JOINING_MS {
                continue;
            }
            let has_actuator = status
                .actuator_epochs
                .get(cluster)
                .is_some_and(|epoch| *epoch > 0);
            let name = || cluster.clone();
            self.expected.insert(Part::Observer { cluster: name() });
            self.expected
                .extend(has_actuator.then(|| Part::Actuator { cluster: name() }));
        }
    }

    /// Returns the health of every component.
    #[must_use]
    pub fn states(&self, now: Timestamp) -> Vec<PartState> {
        let answered_at = self.bus_answered_at.unwrap_or(self.listening_since);
        let is_bus_gone =
            !self.is_bus_reachable && now.since_ms(answered_at) >= BUS_SILENT_AFTER_MS;
        let bus = PartState {
            part: Part::Bus,
            standing: if is_bus_gone {
                PartHealth::Silent
            } else {
                PartHealth::Working
            },
            succeeded_at: self.bus_answered_at,
            blind_spots: Vec::new(),
            failure: None,
            instance: String::new(),
            version: String::new(),
        };
        // During a bus outage no reports can arrive, so components that report on the bus are not
        // marked as silent for that time.
        let judged_at = |part: &Part| {
            if part.sends_health_reports() && !self.is_bus_reachable {
                answered_at
            } else {
                now
            }
        };
        let all: BTreeSet<&Part> = self.expected.iter().chain(self.latest.keys()).collect();
        let others = all.into_iter().filter_map(|part| {
            let state = self.state(part, judged_at(part));
            if !is_bus_gone || !part.sends_health_reports() {
                return state;
            }
            Some(PartState {
                standing: PartHealth::Unknown,
                ..state.unwrap_or_else(|| never_reported_state(part))
            })
        });
        std::iter::once(bus).chain(others).collect()
    }

    /// Returns `None` for a component that may still be starting, and for one that is not expected
    /// and has been silent for a long time.
    fn state(&self, part: &Part, now: Timestamp) -> Option<PartState> {
        let Some(report) = self.latest.get(part) else {
            return (now.since_ms(self.listening_since) >= SILENT_AFTER_MS)
                .then(|| never_reported_state(part));
        };
        let silent_ms = now.since_ms(report.at);
        if silent_ms >= UNCONFIGURED_COMPONENT_EXPIRY_MS && !self.expected.contains(part) {
            return None;
        }
        let replicas = self.blind_spots.get(part);
        let mut state = PartState {
            part: part.clone(),
            standing: PartHealth::Working,
            succeeded_at: report.succeeded_at,
            failure: report.failure.clone(),
            instance: report.instance.clone(),
            version: report.version.clone(),
            blind_spots: replicas.map(|all| all.current(now)).unwrap_or_default(),
        };
        if silent_ms >= SILENT_AFTER_MS {
            state.standing = PartHealth::Silent;
        } else if state
            .since()
            .is_some_and(|since| now.since_ms(since) >= SILENT_AFTER_MS)
        {
            state.standing = PartHealth::Failing;
        }
        Some(state)
    }
}

fn never_reported_state(part: &Part) -> PartState {
    PartState {
        part: part.clone(),
        standing: PartHealth::Unheard,
        blind_spots: Vec::new(),
        succeeded_at: None,
        failure: None,
        instance: String::new(),
        version: String::new(),
    }
}

#[cfg(test)]
#[path = "parts_tests.rs"]
mod tests;
