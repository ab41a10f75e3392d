//! Keeps advice within what the cluster accepts: LimitRanges, quotas and GKE Autopilot's minimums.

use super::autoscaler::requests_of;
use super::container::{MIB, in_force, is_same};
use super::{Resource, Subject};
use picket_core::advice::{ContainerAdvice, RequestAdvice, WHOLE_POD};
use picket_core::autopilot::Adjustment;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::{array_at, pods_or_percent, selects};
use picket_inventory::{Kind, Object};
use serde_json::{Value, json};
use std::collections::BTreeMap;

// Autopilot's bounds for a general-purpose pod, from "Resource requests in Autopilot".
const AUTOPILOT_CORES_MIN: f64 = 0.05;
const AUTOPILOT_BYTES_MIN: f64 = 52.0 * MIB;
const AUTOPILOT_BYTES_PER_CORE_MIN: f64 = 1024.0 * MIB;
const AUTOPILOT_BYTES_PER_CORE_MAX: f64 = 6.5 * AUTOPILOT_BYTES_PER_CORE_MIN;
/// The default of a Deployment's `maxUnavailable`.
const UNAVAILABLE_SHARE: f64 = 0.25;
/// Less than a millicore or a byte, so that an exact fit is not refused.
const ROUNDING_TOLERANCE: f64 = 1e-6;

/// What the advice for earlier workloads takes from the quotas, by namespace, quota and key.
pub(super) type PromisedQuota<'a> = BTreeMap<[&'a str; 3], f64>;

/// An entry of a LimitRange.
struct Bounds<'a> {
    range: &'a str,
    entry: &'a Value,
}

impl Bounds<'_> {
    fn get(&self, field: &str, resource: Resource) -> Option<f64> {
        parse_json_field(&self.entry[field][resource.key()])
    }

    /// Moves the sum of the requests into the bounds.
    fn apply(&self, resource: Resource, requests: &mut [&mut RequestAdvice], limit: Option<f64>) {
        let name = self.range;
        let ratio = self
            .get("maxLimitRequestRatio", resource)
            .filter(|ratio| *ratio > 0.0);
        let for_limit = limit.zip(ratio).map(|(limit, ratio)| limit / ratio);
        for floor in [self.get("min", resource), for_limit].into_iter().flatten() {
            let why = format!(
                "the LimitRange {name} needs at least {}",
                resource.format(floor)
            );
            raise_sum(resource, requests, floor, &why);
        }
        if let Some(max) = self.get("max", resource) {
            let why = format!(
                "the LimitRange {name} allows at most {}",
                resource.format(max)
            );
            let mut excess = sum(requests, RequestAdvice::after) - max;
            for request in requests {
                let cut = excess.min(-request.freed());
                if cut > ROUNDING_TOLERANCE {
                    excess -= cut;
                    hold_back(
                        resource,
                        request,
                        request.advised.map(|advised| advised - cut),
                        &why,
                    );
                }
            }
        }
    }
}

fn sum(requests: &[&mut RequestAdvice], amount: impl Fn(&RequestAdvice) -> Option<f64>) -> f64 {
    requests.iter().filter_map(|request| amount(request)).sum()
}

/// Raises the largest advised request until the sum of all reaches `floor`.
pub(super) fn raise_sum(
    resource: Resource,
    requests: &mut [&mut RequestAdvice],
    floor: f64,
    why: &str,
) {
    let missing = floor - sum(requests, RequestAdvice::after);
    let advised = requests
        .iter_mut()
        .filter_map(|request| Some((request.advised?, request)));
    if let Some((advised, largest)) = advised.max_by(|a, b| a.0.total_cmp(&b.0)) {
        largest.raise_to(resource.round_up(advised + missing), why);
    }
}

/// Advises less than a container needs, and says so.
fn hold_back(resource: Resource, request: &mut RequestAdvice, to: Option<f64>, why: &str) {
    let needed = resource.format(request.advised.unwrap_or_default());
    request.why = format!("it needs {needed}, but {why}");
    request.advised = to;
    request.raised_limit = None;
}

impl<'a> Subject<'a> {
    /// Changes the advice until the API server would admit its pods. Returns why they could not
    /// replace today's all the same.
    pub(super) fn fit_to_cluster(
        &self,
        containers: &mut [ContainerAdvice],
        promised: &mut PromisedQuota<'a>,
    ) -> Option<String> {
        self.fit_to_autopilot(containers);
        self.fit_to_fargate(containers);
        for resource in Resource::BOTH {
            for container in containers
                .iter_mut()
                .filter(|advice| advice.container != WHOLE_POD)
            {
                let limit = self.limit_of(&container.container, resource);
                for bounds in self.bounds("Container") {
                    bounds.apply(resource, &mut [resource.of_mut(container)], limit);
                }
            }
            let limit = self.limit_of_pod(containers, resource);
            for bounds in self.bounds("Pod") {
                bounds.apply(
                    resource,
                    &mut requests_of(resource, None, containers),
                    limit,
                );
            }
            for container in containers.iter_mut() {
                let limit = self.limit_of(&container.container, resource);
                let request = resource.of_mut(container);
                let exceeds = |advised: &f64| {
                    limit.is_some_and(|limit| *advised > limit && !is_same(*advised, limit))
                };
                request.raised_limit = request.advised.filter(exceeds);
            }
        }
        let mut refusal = None;
        let quotas = self.objects.in_namespace(Kind::ResourceQuota, self.key.0);
        for quota in quotas.filter(|quota| self.counts_in(quota)) {
            for key in quota.fields["spec"]["hard"]
                .as_object()
                .into_iter()
                .flat_map(|hard| hard.keys())
            {
                let taken = promised.entry([self.key.0, &quota.name, key]).or_default();
                refusal = self.fit_to_quota(containers, quota, key, taken).or(refusal);
            }
        }
        refusal
    }

    fn bounds(&self, kind: &'static str) -> impl Iterator<Item = Bounds<'a>> {
        self.objects
            .in_namespace(Kind::LimitRange, self.key.0)
            .flat_map(move |range| {
                let entries = array_at(&range.fields, "/spec/limits").iter();
                entries
                    .filter(move |entry| entry["type"] == kind)
                    .map(|entry| Bounds {
                        range: &range.name,
                        entry,
                    })
            })
    }

    /// Returns the limit that a container gets, which admission may have added.
    pub(super) fn limit_of(&self, container: &str, resource: Resource) -> Option<f64> {
        if container == WHOLE_POD {
            return resource.limit(self.template.pod_spec());
        }
        let declared = self
            .template
            .containers()
            .find(|spec| spec.name == container);
        let in_pods = || {
            self.pods
                .iter()
                .find_map(|pod| resource.limit(in_force(pod, container)?))
        };
        let by_default = || {
            self.bounds("Container")
                .find_map(|bounds| bounds.get("default", resource))
        };
        declared
            .and_then(|spec| resource.limit(spec.fields))
            .or_else(by_default)
            .or_else(in_pods)
    }

    fn limit_of_pod(&self, containers: &[ContainerAdvice], resource: Resource) -> Option<f64> {
        let limits = containers
            .iter()
            .filter_map(|advice| self.limit_of(&advice.container, resource));
        self.limit_of(WHOLE_POD, resource)
            .or_else(|| limits.reduce(|a, b| a + b))
    }

    fn fit_to_autopilot(&self, containers: &mut [ContainerAdvice]) {
        let mut objects = std::iter::once(&self.template).chain(&self.pods);
        let Some(adjustment) = objects.find_map(|object| Adjustment::read(&object.fields)) else {
            return;
        };
        let why = "GKE Autopilot raises a smaller request";
        for container in containers.iter_mut() {
            for resource in Resource::BOTH {
                if let Some(floor) = adjustment.raised_request(&container.container, resource.key())
                {
                    resource
                        .of_mut(container)
                        .raise_to(resource.round_up(floor), why);
                }
            }
        }
        if self.workload.kind == Kind::DaemonSet {
            return;
        }
        let [cores, bytes] = Resource::BOTH.map(|resource| {
            sum(
                &requests_of(resource, None, containers),
                RequestAdvice::after,
            )
        });
        for (resource, floor) in [
            (
                Resource::Cpu,
                AUTOPILOT_CORES_MIN.max(bytes / AUTOPILOT_BYTES_PER_CORE_MAX),
            ),
            (
                Resource::Memory,
                AUTOPILOT_BYTES_MIN.max(cores * AUTOPILOT_BYTES_PER_CORE_MIN),
            ),
        ] {
            raise_sum(
                resource,
                &mut requests_of(resource, None, containers),
                floor,
                why,
            );
        }
    }

    /// Returns true if the pods are within the quota's scopes.
    fn counts_in(&self, quota: &Object) -> bool {
        let mut scopes = json!({"NotTerminating": "", "NotBestEffort": ""});
        if let Some(class) = self.template.pod_spec().get("priorityClassName") {
            scopes["PriorityClass"] = class.clone();
        }
        let holds = |term: &Value| {
            let term = json!({"key": term["scopeName"], "operator": term["operator"], "values": term["values"]});
            selects(&json!({"matchExpressions": [term]}), &scopes)
        };
        let mut named = array_at(&quota.fields, "/spec/scopes")
            .iter()
            .filter_map(Value::as_str);
        named.all(|scope| scopes.get(scope).is_some())
            && array_at(&quota.fields, "/spec/scopeSelector/matchExpressions")
                .iter()
                .all(holds)
    }

    /// Takes back the raises for which one key of a quota has no room. What the advice frees does
    /// not count as room, because nobody knows which workload changes first.
    fn fit_to_quota(
        &self,
        containers: &mut [ContainerAdvice],
        quota: &Object,
        key: &str,
        promised: &mut f64,
    ) -> Option<String> {
        let (list, name) = key.split_once('.').unwrap_or(("requests", key));
        let resource = Resource::BOTH
            .into_iter()
            .find(|resource| resource.key() == name)?;
        let hard = parse_json_field(&quota.fields["spec"]["hard"][key])?;
        let used = parse_json_field(&quota.fields["status"]["used"][key]).unwrap_or(0.0);
        let room = hard - used - *promised + ROUNDING_TOLERANCE;
        let (before, growth) = if list == "limits" {
            let growth = |advice: &ContainerAdvice| {
                Some(
                    resource.of(advice).raised_limit?
                        - self.limit_of(&advice.container, resource)?,
                )
            };
            (
                self.limit_of_pod(containers, resource)?,
                containers.iter().filter_map(growth).sum(),
            )
        } else {
            let requests = requests_of(resource, None, containers);
            (
                sum(&requests, |request| request.now),
                -sum(&requests, |request| Some(request.freed())),
            )
        };
        let name = &quota.name;
        if growth <= 0.0 {
            return (self.starts_extra_pod() && before + growth > room).then(|| {
                format!(
                    "the ResourceQuota {name} has no room in {key} for the extra pod of a rollout"
                )
            });
        }
        let needed = growth * self.pod_count().max(1.0);
        // A rollout runs one old pod beside all new ones.
        if needed + before <= room {
            *promised += needed;
            return None;
        }
        let why = format!("the ResourceQuota {name} has no room in {key} for more");
        for request in requests_of(resource, None, containers) {
            if request.freed() < 0.0 {
                hold_back(resource, request, request.now, &why);
            }
        }
        Some(why)
    }

    /// Returns true if a rollout removes no pod before a new one is ready.
    fn starts_extra_pod(&self) -> bool {
        let (strategy, pods) = (&self.workload.fields["spec"]["strategy"], self.pod_count());
        let unavailable =
            pods_or_percent(&strategy["rollingUpdate"]["maxUnavailable"], pods as u64);
        self.workload.kind == Kind::Deployment
            && strategy["type"] != "Recreate"
            && unavailable.unwrap_or(pods * UNAVAILABLE_SHARE) < 1.0
    }
}
