//! Reads a cluster for its observer: the state of each service's pods, and the settings of its
//! workload, such as replicas and resources.

mod pods;
mod revision_history;
mod suspect_pod;

use super::guard::{self, CriticalServices};
use super::namespace::{KEPT_DATA_FIELD, NamespaceObjects, PodSummary};
use super::{containers, delivered, revisions, rollout, stateful, strategy, workload, writers};
use crate::client::api::FIELD_MANAGER;
use crate::client::objects::{Kind, VersionedStore};
use crate::write::stamp;
use crate::{ApiObjects, Prober};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use picket_core::config::Protected;
use picket_core::facts::{LABELS_MAX, SCALE_TO_ZERO_LABEL, ServiceFacts};
use picket_core::foreign::LastWrites;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::kept_data::KeptData;
use picket_core::kinds::pod_level::limit_in_force;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::owner::ManagingTool;
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{Autoscaler, ClusterReader, PortError, PortResult, Readings};
use picket_core::quantity;
use picket_core::workload::ChangeObstacles;
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The criticality tier of a service without a `picket.dev/tier` label.
const DEFAULT_TIER: u8 = 2;

/// Reads one cluster; read-only credentials are enough.
#[derive(Clone, Debug)]
pub struct ObjectReader<O> {
    cluster: ClusterName,
    objects: O,
    protected: Protected,
    /// Namespaces that the credentials may read; empty for all.
    allowed_namespaces: Vec<String>,
    prober: Option<Prober>,
    /// False if nothing that a container wrote may be published.
    pub(crate) quotes_output: bool,
}

/// A service with the state of its pods (`ServiceFacts`) and the settings of its workload
/// (`Readings`).
pub(crate) type ServiceState = (ServiceId, ServiceFacts, Readings);

/// Reads a real cluster.
pub type KubernetesReader = ObjectReader<ApiObjects>;

impl<O: VersionedStore> ObjectReader<O> {
    /// Creates a reader for this cluster with the default names of protected workloads.
    #[must_use]
    pub fn new(cluster: ClusterName, objects: O) -> Self {
        Self {
            cluster,
            objects,
            protected: Protected::default(),
            allowed_namespaces: Vec::new(),
            prober: None,
            quotes_output: true,
        }
    }

    pub(crate) const fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    pub(crate) fn allowed_namespaces(&self) -> &[String] {
        &self.allowed_namespaces
    }

    pub(crate) const fn objects(&self) -> &O {
        &self.objects
    }

    /// Sets the names of protected workloads.
    #[must_use]
    pub fn with_protected(self, protected: Protected) -> Self {
        Self { protected, ..self }
    }

    /// Lets the reader probe pods. Without this, no quarantine can be verified.
    #[must_use]
    pub fn with_prober(mut self, prober: Prober) -> Self {
        self.prober = Some(prober);
        self
    }

    /// With `false`, the reader leaves out the last lines and the termination messages of containers.
    #[must_use]
    pub fn quoting_output(self, quotes_output: bool) -> Self {
        Self {
            quotes_output,
            ..self
        }
    }

    /// Limits the reader to these namespaces; an empty list means all.
    #[must_use]
    pub fn limited_to_namespaces(self, allowed_namespaces: Vec<String>) -> Self {
        Self {
            allowed_namespaces,
            ..self
        }
    }

    /// Returns the permissions, as `verb kind`, that the reader lacks to find the workloads that
    /// the cluster depends on. While any is missing, every action needs an approval (I13).
    ///
    /// # Errors
    /// Returns an error if the server does not answer.
    pub async fn missing_permissions(&self) -> PortResult<Vec<String>> {
        let mut missing = Vec::new();
        for kind in guard::DEPENDENCY_KINDS {
            if guard::try_list(&self.objects, kind).await?.is_none() {
                missing.push(format!("list {}", kind.plural()));
            }
        }
        Ok(missing)
    }
}

impl<O: VersionedStore> ObjectReader<O> {
    /// Reads the workloads of one namespace, or of all accessible ones.
    pub(crate) async fn read_namespaces(
        &self,
        namespace: Option<&str>,
    ) -> PortResult<BTreeMap<String, NamespaceObjects>> {
        let allowed_namespaces = match namespace {
            None if !self.allowed_namespaces.is_empty() => self
                .allowed_namespaces
                .iter()
                .map(|place| Some(place.as_str()))
                .collect(),
            one_or_all => vec![one_or_all],
        };
        let mut namespaces: BTreeMap<String, NamespaceObjects> = BTreeMap::new();
        for place in allowed_namespaces {
            for kind in NamespaceObjects::KINDS {
                let objects = match self.objects.list(kind, place).await {
                    Err(PortError::Refused { .. } | PortError::NotFound { .. })
                        if NamespaceObjects::is_optional(kind) =>
                    {
                        continue;
                    }
                    answer => answer?,
                };
                for object in objects {
                    let namespace = text_at(&object, "/metadata/namespace")
                        .unwrap_or_default()
                        .to_owned();
                    namespaces.entry(namespace).or_default().put(kind, object);
                }
            }
        }
        Ok(namespaces)
    }

    pub(crate) fn compute_service_states(
        &self,
        namespace: &NamespaceObjects,
        guards: &CriticalServices,
        reserved: &BTreeMap<EntryId, u32>,
    ) -> Vec<ServiceState> {
        let (pods, sets) = (
            namespace.pods_by_workload(),
            namespace.revisions_by_workload(),
        );
        let service = |workload: &Value| {
            let at = workload::object_ref(workload);
            let key = (workload::kind(workload), at.name.as_str());
            let pods = pods.get(&key).map_or(&[][..], Vec::as_slice);
            let sets: Vec<&Value> = sets
                .get(&key)
                .into_iter()
                .flatten()
                .copied()
                .filter(|set| is_owned_by(set, workload))
                .collect();
            let facts = ServiceFacts {
                disruptions_allowed: allowed_disruptions(
                    workload,
                    namespace.objects_of_kind(Kind::PodDisruptionBudget),
                ),
                guard: guards.guard_for_workload(workload, &self.protected),
                kept_ready: Some(strategy::min_ready_during_rollout(workload)),
                revision: revisions::current_revision_number(workload, &sets),
                data: KeptData::deserialize(&workload[KEPT_DATA_FIELD]).unwrap_or_default(),
                ..service_facts(workload, pods, reserved)
            };
            let readings = Readings {
                autoscaler: autoscaler_of(
                    &at,
                    namespace.objects_of_kind(Kind::HorizontalPodAutoscaler),
                ),
                circumstances: change_obstacles(workload, &sets, pods),
                pods: Some(pods::summarize(workload, &sets, pods)),
                evicted_at: pods.iter().filter_map(|pod| pod.evicted_at).max(),
                ..workload_settings(workload, &sets)
            };
            let id =
                ServiceId::of_workload(self.cluster.clone(), &at.namespace, &at.kind, &at.name);
            (id, facts, readings)
        };
        workload::WORKLOAD_KINDS
            .into_iter()
            .flat_map(|kind| namespace.objects_of_kind(kind))
            .map(service)
            .collect()
    }
}

impl<O: VersionedStore> ClusterReader for ObjectReader<O> {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        _targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<ServiceState>> {
        let namespaces = self.read_namespaces(None).await?;
        let guards = CriticalServices::read(&self.objects).await?;
        Ok(namespaces
            .values()
            .flat_map(|namespace| self.compute_service_states(namespace, &guards, reserved))
            .collect())
    }

    async fn inspect_pod(
        &self,
        service: &ServiceId,
        pod: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        self.inspect(service, pod, with_record).await
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        delivered::is_in_cluster(&self.objects, receipt).await
    }
}

pub(crate) fn text_at<'a>(object: &'a Value, pointer: &str) -> Option<&'a str> {
    object.pointer(pointer).and_then(Value::as_str)
}

pub(crate) fn count_at(object: &Value, pointer: &str) -> Option<u32> {
    object
        .pointer(pointer)
        .and_then(Value::as_u64)
        .and_then(|n| u32::try_from(n).ok())
}

fn label<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object.get("metadata")?.get("labels")?.get(key)?.as_str()
}

/// Returns whether a revision or a pod belongs directly to the workload.
pub(crate) fn is_owned_by(set: &Value, workload: &Value) -> bool {
    let owners = set
        .pointer("/metadata/ownerReferences")
        .and_then(Value::as_array);
    let metadata = &workload["metadata"];
    owners.is_some_and(|owners| {
        owners.iter().any(|owner| {
            owner["kind"] == workload::kind(workload).as_str()
                && owner["name"] == metadata["name"]
                && owner["uid"] == metadata["uid"]
        })
    })
}

fn change_obstacles(workload: &Value, sets: &[&Value], pods: &[&PodSummary]) -> ChangeObstacles {
    ChangeObstacles {
        owner: ManagingTool::detect(workload),
        update_hold: strategy::paused_rollout_reason(workload),
        blocking_pod: stateful::blocking_pod(workload, pods.iter().copied()).map(ToOwned::to_owned),
        drain: None,
        history: revision_history::build_history(workload, sets, pods),
    }
}

/// Computes the facts of a service from its workload and pods.
///
/// A rollout is in progress while the controller has not seen the newest generation, new pods are
/// missing, or old pods are left. It belongs to Picket if Picket's stamp names the newest
/// generation, and to another client otherwise. Missing ready pods count as disrupted by others,
/// except for those that a rollout of Picket explains while its action has a reservation. After the
/// reservation ends, nothing else would count them.
fn service_facts(
    workload: &Value,
    pods: &[&PodSummary],
    reserved: &BTreeMap<EntryId, u32>,
) -> ServiceFacts {
    let desired = strategy::desired_replicas(workload);
    let own: Vec<&PodSummary> = pods.iter().copied().filter(|pod| pod.is_live).collect();
    let ready = own.iter().filter(|pod| pod.is_ready).count() as u32;
    let entry = stamp::annotation_value(workload, stamp::ACTION_ID)
        .filter(|_| rollout::is_in_progress(workload) && rollout::is_started_by_picket(workload));
    // The id of a step is that of its plan, which holds the reservation, and a number.
    let of_plan = |step: &str| reserved.get(&EntryId::from(step.rsplit_once('-')?.0));
    let explained = entry
        .and_then(|entry| {
            reserved
                .get(&EntryId::from(entry))
                .or_else(|| of_plan(entry))
        })
        .copied()
        .unwrap_or(0);
    ServiceFacts {
        ready,
        total: own.len() as u32,
        desired,
        disrupted_by_others: desired.saturating_sub(ready).saturating_sub(explained),
        tier: label(workload, "picket.dev/tier")
            .and_then(|tier| tier.parse().ok())
            .filter(|tier| (1..=3).contains(tier))
            .unwrap_or(DEFAULT_TIER),
        foreign_rollout: rollout::is_in_progress_by_other_client(workload),
        protected: label(workload, "picket.dev/managed") == Some("false"),
        labels: labels_for_rules(workload),
        ..ServiceFacts::default()
    }
}

/// Returns the labels that the user's rules can refer to: those with Picket's prefix, without the
/// prefix.
fn labels_for_rules(workload: &Value) -> BTreeMap<String, String> {
    let all = workload
        .pointer("/metadata/labels")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let own = all.filter_map(|(key, value)| {
        Some((
            key.strip_prefix("picket.dev/")?.to_owned(),
            value.as_str()?.to_owned(),
        ))
    });
    let mut own: Vec<_> = own
        .filter(|(key, _)| key != "tier" && key != "managed")
        .collect();
    // Sort the scale-to-zero label first, so that it is kept if there are too many labels.
    own.sort_by_key(|(key, _)| key != SCALE_TO_ZERO_LABEL);
    own.into_iter().take(LABELS_MAX).collect()
}

/// Returns the number of pods that every `PodDisruptionBudget` of the workload allows to disrupt,
/// or `None` if there is no budget. A budget without a reported status allows none.
fn allowed_disruptions<'a>(
    workload: &Value,
    budgets: impl Iterator<Item = &'a Value>,
) -> Option<u32> {
    budgets
        .filter(|budget| selects_workload(&budget["spec"]["selector"], workload))
        .map(|budget| count_at(budget, "/status/disruptionsAllowed").unwrap_or(0))
        .min()
}

/// Returns whether a selector matches the workload's pods. Assumes a match if the selector cannot
/// be evaluated.
pub(crate) fn selects_workload(selector: &Value, workload: &Value) -> bool {
    let matches = || {
        let labels = workload.pointer("/spec/template/metadata/labels")?;
        let selector = Selector::try_from(LabelSelector::deserialize(selector).ok()?).ok()?;
        Some(selector.matches(&BTreeMap::deserialize(labels).ok()?))
    };
    !selector.is_null() && matches().unwrap_or(true)
}

/// Returns whether an autoscaler sets the replicas of this workload of its namespace.
pub(crate) fn scales_workload(autoscaler: &Value, workload: &ObjectRef) -> bool {
    let target = &autoscaler["spec"]["scaleTargetRef"];
    target["kind"] == workload.kind && target["name"] == workload.name
}

fn autoscaler_of<'a>(
    workload: &ObjectRef,
    mut autoscalers: impl Iterator<Item = &'a Value>,
) -> Option<Autoscaler> {
    let autoscaler = autoscalers.find(|autoscaler| scales_workload(autoscaler, workload))?;
    Some(Autoscaler {
        name: text_at(autoscaler, "/metadata/name")?.to_owned(),
        min: count_at(autoscaler, "/spec/minReplicas").unwrap_or(1),
        max: count_at(autoscaler, "/spec/maxReplicas")?,
    })
}

/// Returns a workload's settings, such as replicas and container resources. Usage, volumes and
/// certificates come from telemetry instead. `sets` contains the workload's own revisions.
fn workload_settings(workload: &Value, sets: &[&Value]) -> Readings {
    let main = containers::main_container(workload);
    let resource = |pointer: &str| quantity::parse_json_field(main?.pointer(pointer)?);
    let limit = |resource: &str| limit_in_force(workload, main?, resource);
    Readings {
        memory_limit_bytes: limit("memory"),
        memory_request_bytes: resource("/resources/requests/memory"),
        cpu_request_cores: resource("/resources/requests/cpu"),
        cpu_limit_cores: limit("cpu"),
        replicas_desired: count_at(workload, "/spec/replicas"),
        replicas_before_zero: replicas_before_zero(workload)
            .or_else(|| writers::replicas_before_zero(workload)),
        revision: revisions::current_and_previous_distinct_revision(workload, sets),
        last_writes: writers::with_picket_writes_attributed(
            workload,
            last_spec_writes(workload, sets),
        ),
        container: main.and_then(|c| c["name"].as_str()).map(ToOwned::to_owned),
        containers: containers::container_settings_if_multiple(workload),
        requests: containers::requests(workload),
        ..Readings::default()
    }
}

/// Returns the replicas before Picket scaled the workload to zero. If another client set zero,
/// Picket does not undo it.
fn replicas_before_zero(workload: &Value) -> Option<u32> {
    let zero = count_at(workload, "/spec/replicas") == Some(0)
        && manager_of(workload, "f:replicas").as_deref() == Some(FIELD_MANAGER);
    stamp::annotation_value(workload, stamp::REPLICAS_BEFORE_ZERO)
        .filter(|_| zero)?
        .parse()
        .ok()
}

/// Returns who wrote the replicas and the template last, and the names of the `ReplicaSet` objects
/// of the current and the previous revision.
fn last_spec_writes(workload: &Value, sets: &[&Value]) -> LastWrites {
    let (current, before) = current_and_previous_revision(workload, sets)
        .map_or((None, None), |(current, before)| {
            (Some(current), Some(before))
        });
    let template = |wanted: Option<i64>| {
        let wanted = wanted?;
        let of = |set: &&&Value| revisions::revision_number(set) == Some(wanted);
        text_at(sets.iter().find(of)?, "/metadata/name").map(ToOwned::to_owned)
    };
    LastWrites {
        replicas_by: manager_of(workload, "f:replicas"),
        template_by: manager_of(workload, "f:template"),
        template: template(current),
        template_before: template(before),
    }
}

/// Returns the manager that last wrote a field of the spec, according to `metadata.managedFields`.
fn manager_of(workload: &Value, field: &str) -> Option<String> {
    let entries = workload
        .pointer("/metadata/managedFields")
        .and_then(Value::as_array)?;
    let owns = |entry: &&Value| entry["fieldsV1"]["f:spec"].get(field).is_some();
    // The times are RFC 3339 in UTC with equal length, so they can be compared as text.
    let newest = entries
        .iter()
        .filter(owns)
        .max_by_key(|entry| entry["time"].as_str().unwrap_or_default().to_owned())?;
    newest["manager"].as_str().map(ToOwned::to_owned)
}

fn current_and_previous_revision(workload: &Value, sets: &[&Value]) -> Option<(i64, i64)> {
    let current = revisions::current_revision_number(workload, sets)?;
    let previous = sets
        .iter()
        .filter_map(|set| revisions::revision_number(set))
        .filter(|r| *r < current)
        .max()?;
    Some((current, previous))
}

#[cfg(test)]
mod tests;
