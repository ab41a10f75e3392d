//! Changes of containers' requests, and what Picket remembers about them.

use super::{Fields, Style, Target, pod_level};
use crate::action::{Digest, RemediationKind};
use crate::advice::WorkloadAdvice;
use crate::cause::Cause;
use crate::ids::{ClusterName, ServiceId};
use crate::manifest::AgentManifest;
use crate::precondition::MEMORY_MIN_BYTES;
use crate::quantity;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// Maximum number of changes in one action: both requests of 16 containers.
pub const CHANGES_MAX: usize = 32;
/// Lowered requests are watched for this long, so that the weekly peak has passed.
pub const WATCH_MS: i64 = 7 * 86_400_000;
/// The next step waits this long, so that the daily peak has passed.
const REST_MS: i64 = 86_400_000;

/// Picket lowered requests, and the workload has suffered since.
pub const REQUESTS_TOO_LOW: Cause = Cause::named("requests_too_low");

pub(super) fn describe(style: Style<'_>, changes: &[RequestChange]) -> String {
    let list = Vec::from_iter(changes.iter().map(ToString::to_string)).join(", ");
    let lowers = changes.iter().all(RequestChange::lowers);
    match style {
        Style::Sentence(service) => format!("set the requests of {service}: {list}"),
        Style::Summary(_) if lowers => format!("Lower the requests: {list}"),
        Style::Summary(_) => format!("Change the requests: {list}"),
    }
}

pub(super) fn fields(target: Target<'_>, changes: &[RequestChange]) -> Result<Fields, String> {
    let mut fields = Fields::new();
    for change in changes {
        let at = target.container(&change.container, &mut fields)?;
        change.check_against(target.value(&at))?;
        let pointer = format!("{at}/resources/requests/{}", change.resource.key());
        target.set_quantity(pointer, &change.resource.format(change.to), &mut fields);
    }
    pod_level::check(target, fields)
}

/// Returns a built-in manifest as it is from rule level 10 on. `set_requests` does less than
/// `set_resources`, so what the agent has earned covers it.
#[must_use]
pub fn with_set_requests(mut manifest: AgentManifest) -> AgentManifest {
    let kind = RemediationKind::SetRequests;
    if let Some(remedies) = manifest.causes.get_mut(&Cause::OverRequested) {
        remedies.insert(0, kind);
        manifest.causes.insert(REQUESTS_TOO_LOW, vec![kind]);
    }
    manifest
}

/// What a container requests. Amounts are thousandths of a core, or bytes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Requested {
    Cpu,
    Memory,
}

impl Requested {
    pub const ALL: [Self; 2] = [Self::Cpu, Self::Memory];

    /// Returns the key in a container's `resources.requests`.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
        }
    }

    /// Returns the number of amounts in a core or a byte.
    #[must_use]
    pub const fn per_unit(self) -> f64 {
        match self {
            Self::Cpu => 1000.0,
            Self::Memory => 1.0,
        }
    }

    /// Converts cores or bytes to an amount.
    #[must_use]
    pub fn amount(self, units: f64) -> u64 {
        (units * self.per_unit()).round() as u64
    }

    /// Reads the amount from a container's `requests` or `limits`.
    #[must_use]
    pub fn amount_in(self, container: &Value, list: &str) -> Option<u64> {
        let units = quantity::parse_json_field(&container["resources"][list][self.key()])?;
        Some(self.amount(units))
    }

    /// Formats an amount as a Kubernetes quantity.
    #[must_use]
    pub fn format(self, amount: u64) -> String {
        match self {
            Self::Cpu => quantity::format_millicores(amount),
            Self::Memory => quantity::format_bytes(amount),
        }
    }
}

impl fmt::Display for Requested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Memory => "memory",
        })
    }
}

/// One request of one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerRequest {
    pub container: String,
    pub resource: Requested,
    pub amount: u64,
}

/// The change of one request of one container, in thousandths of a core or in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequestChange {
    pub container: String,
    pub resource: Requested,
    /// The request when the action was proposed. If it has changed since, the action is refused.
    pub from: u64,
    pub to: u64,
}

impl RequestChange {
    #[must_use]
    pub const fn lowers(&self) -> bool {
        self.to < self.from
    }

    #[must_use]
    pub fn reversed(&self) -> Self {
        Self {
            from: self.to,
            to: self.from,
            ..self.clone()
        }
    }

    #[must_use]
    pub fn is_of(&self, container: &str, resource: Requested) -> bool {
        self.container == container && self.resource == resource
    }

    /// Returns the amount that these requests have for the same container and resource.
    #[must_use]
    pub fn amount_among(&self, requests: &[ContainerRequest]) -> Option<u64> {
        let mut all = requests.iter();
        let same = all.find(|one| self.is_of(&one.container, one.resource));
        same.map(|one| one.amount)
    }

    /// Checks the change against the container's manifest.
    ///
    /// # Errors
    /// Returns why the change must not be written.
    pub fn check_against(&self, container: &Value) -> Result<(), String> {
        let (name, resource) = (&self.container, self.resource);
        let now = resource.amount_in(container, "requests");
        let limit = resource.amount_in(container, "limits");
        let least = match resource {
            Requested::Cpu => 1,
            Requested::Memory => MEMORY_MIN_BYTES,
        };
        let why = if now != Some(self.from) && now != Some(self.to) {
            let now = now.map_or_else(|| "not set".to_owned(), |now| resource.format(now));
            let from = resource.format(self.from);
            format!("is {now}, but was {from} when the action was proposed")
        } else if self.to < least {
            format!("would be too small at {}", resource.format(self.to))
        } else if let Some(limit) = limit.filter(|limit| self.to > *limit) {
            format!("would exceed its limit of {}", resource.format(limit))
        } else {
            return Ok(());
        };
        Err(format!("the {resource} request of container {name} {why}"))
    }
}

impl fmt::Display for RequestChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] = [self.from, self.to].map(|amount| self.resource.format(amount));
        let (container, resource) = (&self.container, self.resource);
        write!(f, "{resource} of {container} from {from} to {to}")
    }
}

/// Returns true if there are 1 to [`CHANGES_MAX`] changes, each of another request and to another
/// value.
#[must_use]
pub fn are_well_formed(changes: &[RequestChange]) -> bool {
    let is_new = |(index, one): (usize, &RequestChange)| {
        let mut earlier = changes[..index].iter();
        one.from != one.to && !earlier.any(|other| other.is_of(&one.container, one.resource))
    };
    (1..=CHANGES_MAX).contains(&changes.len()) && changes.iter().enumerate().all(is_new)
}

/// What Picket did to the requests of one workload, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    pub service: ServiceId,
    /// When the last step took effect.
    pub changed_at: Timestamp,
    /// The steps that followed each other within [`WATCH_MS`], taken together.
    pub changes: Vec<RequestChange>,
    /// What went wrong after them.
    pub harm: Option<String>,
    /// The requests below which Picket does not go again.
    pub floors: Vec<ContainerRequest>,
}

impl RequestRecord {
    #[must_use]
    pub fn new(service: ServiceId) -> Self {
        Self {
            service,
            changed_at: Timestamp(0),
            changes: Vec::new(),
            harm: None,
            floors: Vec::new(),
        }
    }

    #[must_use]
    pub fn topic_prefix(cluster: &ClusterName) -> String {
        crate::topics::REQUESTS.of(cluster).name
    }

    #[must_use]
    pub fn topic(&self) -> String {
        let digest = Digest::of(self.service.to_string().as_bytes());
        Self::topic_prefix(&self.service.cluster) + &digest.0[..16]
    }

    /// Returns true until the last step has held for [`WATCH_MS`], or has done harm.
    #[must_use]
    pub fn is_watched(&self, now: Timestamp) -> bool {
        self.harm.is_none() && now.since_ms(self.changed_at) < WATCH_MS
    }

    /// Returns true if no step may follow yet, because the last one is recent or did harm. A
    /// person's change of the requests ends the rest.
    #[must_use]
    pub fn is_resting(&self, requests: &[ContainerRequest], now: Timestamp) -> bool {
        if self.harm.is_some() {
            return !self.still_lowered(requests).is_empty();
        }
        let holds = |one: &RequestChange| one.amount_among(requests) == Some(one.to);
        now.since_ms(self.changed_at) < REST_MS && self.changes.iter().all(holds)
    }

    /// Returns the floor of a request, or 0.
    #[must_use]
    pub fn floor(&self, container: &str, resource: Requested) -> u64 {
        let mut floors = self.floors.iter();
        let own = floors.find(|one| one.container == container && one.resource == resource);
        own.map_or(0, |floor| floor.amount)
    }

    /// Raises the advice to the floors. A floor raises no request that a person has set below it.
    pub fn apply_floors(&self, advice: &mut WorkloadAdvice) {
        for one in &mut advice.containers {
            let requests = [&mut one.cpu, &mut one.memory];
            for (resource, request) in Requested::ALL.into_iter().zip(requests) {
                let floor = self.floor(&one.container, resource) as f64 / resource.per_unit();
                let floor = floor.min(request.now.unwrap_or(0.0));
                request.raise_to(floor, "a lower request did harm, or was undone");
            }
        }
    }

    /// Records a step that took effect at `at`, unless it or a later one is recorded already.
    pub fn add_step(&mut self, step: &[RequestChange], at: Timestamp) {
        if at <= self.changed_at {
            return;
        }
        if !self.is_watched(at) {
            self.changes.clear();
        }
        for new in step {
            let mut all = self.changes.iter_mut();
            match all.find(|old| old.is_of(&new.container, new.resource)) {
                Some(old) if old.to == new.from => {
                    (old.from, old.to) = (old.from.max(new.from), new.to);
                }
                Some(old) => *old = new.clone(),
                None => self.changes.push(new.clone()),
            }
        }
        (self.changed_at, self.harm) = (at, None);
    }

    /// Makes the old values of the lowered requests their floors.
    pub fn raise_floors(&mut self, changes: &[RequestChange]) {
        for change in changes.iter().filter(|change| change.lowers()) {
            let mut floors = self.floors.iter_mut();
            match floors.find(|floor| change.is_of(&floor.container, floor.resource)) {
                Some(floor) => floor.amount = floor.amount.max(change.from),
                None => self.floors.push(ContainerRequest {
                    container: change.container.clone(),
                    resource: change.resource,
                    amount: change.from,
                }),
            }
        }
    }

    /// Returns the lowered requests that nobody has changed since.
    #[must_use]
    pub fn still_lowered(&self, requests: &[ContainerRequest]) -> Vec<RequestChange> {
        let holds =
            |one: &&RequestChange| one.lowers() && one.amount_among(requests) == Some(one.to);
        self.changes.iter().filter(holds).cloned().collect()
    }
}

/// Returns the requests in these containers' manifests.
pub fn requests_of<'a>(containers: impl Iterator<Item = &'a Value>) -> Vec<ContainerRequest> {
    let pairs = containers.flat_map(|container| Requested::ALL.map(|one| (container, one)));
    let read = |(container, resource): (&Value, Requested)| {
        Some(ContainerRequest {
            container: container["name"].as_str()?.to_owned(),
            resource,
            amount: resource.amount_in(container, "requests")?,
        })
    };
    pairs.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn cpu(from: u64, to: u64) -> RequestChange {
        RequestChange {
            container: "app".into(),
            resource: Requested::Cpu,
            from,
            to,
        }
    }

    #[test]
    fn refuses_a_stale_value_a_zero_and_a_request_above_the_limit() {
        let app = json!({"resources": {"requests": {"cpu": "0.5"}, "limits": {"cpu": 1}}});
        assert_eq!(cpu(500, 1000).check_against(&app), Ok(()));
        for (change, why) in [
            (cpu(400, 200), "is 500m, but was 400m"),
            (cpu(500, 0), "too small"),
            (cpu(500, 1001), "its limit of 1"),
        ] {
            let error = change.check_against(&app).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn steps_within_a_week_count_as_one_change() {
        let mut record = RequestRecord::new(ServiceId::new("east", "shop", "cart"));
        record.add_step(&[cpu(800, 400)], Timestamp(1));
        record.add_step(&[cpu(400, 200)], Timestamp(2));
        // The ledger repeats its entries after a restart.
        record.add_step(&[cpu(800, 400)], Timestamp(1));
        assert_eq!(record.changes, [cpu(800, 200)]);
        record.add_step(&[cpu(200, 100)], Timestamp(2 + WATCH_MS));
        assert_eq!(record.changes, [cpu(200, 100)]);
    }
}
