//! One file for each kind of action: its preconditions, effects, object, fields and sentences.

mod certificate;
pub(crate) mod change;
pub mod hardening;
pub mod pod_level;
pub mod quarantine;
pub mod requests;
mod resources;
pub mod restart;
pub mod revert;
pub mod rollback;
mod scaling;
pub mod volume;

use crate::action::{Action, Remediation, RemediationKind, Reversibility};
use crate::effects::{Effects, Isolates, Release, Replicas};
use crate::ids::ServiceId;
use crate::outcome::ObjectRef;
use crate::precondition::Precondition;
use crate::quantity;
use crate::words::Replaced;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Values by JSON pointer; `null` means that the field is absent.
pub type Fields = BTreeMap<String, Value>;

/// What all actions of a kind have in common.
pub(crate) struct Properties {
    pub undo: Reversibility,
    pub replaces_pods: bool,
    pub preconditions: &'static [Precondition],
}

impl Properties {
    /// Returns the effects of an action whose parameters add none.
    const fn effects(&self) -> Effects {
        Effects {
            undo: self.undo,
            has_earlier_values: false,
            replaces_pods: self.replaces_pods,
            ends_rollout: false,
            release: Release::Same,
            max_unavailable: None,
            replicas: Replicas::Same,
            pods_max: None,
            may_remove_all_pods: false,
            isolates: Isolates::NoPod,
            expanded_claim: None,
            widens_exposure: false,
        }
    }
}

/// The two ways to describe an action.
pub(crate) enum Style<'a> {
    /// Names the workload. Stored incidents are searched for this text, so it must not change.
    Sentence(&'a ServiceId),
    /// Is shown next to the workload's name.
    Summary(Replaced),
}

/// The object that an action changes.
#[derive(Copy, Clone, Debug)]
pub struct Target<'a> {
    pub object: &'a Value,
    /// True if it comes from git, where no API server validates or formats it.
    pub is_manifest: bool,
}

impl RemediationKind {
    pub(crate) const fn properties(self) -> Properties {
        match self {
            Self::RolloutRestart => restart::PROPERTIES,
            Self::Rollback => rollback::PROPERTIES,
            Self::Scale => scaling::SCALE,
            Self::SetReplicaBounds => scaling::BOUNDS,
            Self::SetMemoryLimit | Self::SetResources | Self::SetRequests => resources::PROPERTIES,
            Self::ExpandVolume => volume::PROPERTIES,
            Self::RenewCertificate => certificate::PROPERTIES,
            Self::Quarantine | Self::DenyTraffic | Self::QuarantinePod => quarantine::PROPERTIES,
            Self::Harden => hardening::PROPERTIES,
            Self::RevertChange => revert::PROPERTIES,
            Self::Change => change::PROPERTIES,
        }
    }
}

impl Action {
    #[must_use]
    pub fn effects(&self) -> Effects {
        use Remediation as R;
        match &self.remediation {
            R::Rollback { to_revision } => rollback::effects(*to_revision),
            R::Scale { replicas, from } => scaling::effects(*replicas, *from),
            R::SetReplicaBounds {
                min, max, from_max, ..
            } => scaling::bounds_effects(*min, *max, *from_max),
            R::ExpandVolume { claim, .. } => volume::effects(claim),
            R::Quarantine => quarantine::effects(Isolates::AllPods),
            R::QuarantinePod { .. } => quarantine::effects(Isolates::OnePod),
            R::RevertChange { revert } => revert::effects(revert),
            R::Change { steps } => change::effects(&self.service, steps),
            R::RolloutRestart
            | R::SetMemoryLimit { .. }
            | R::SetResources { .. }
            | R::SetRequests { .. }
            | R::RenewCertificate { .. }
            | R::DenyTraffic { .. }
            | R::Harden { .. } => self.kind().properties().effects(),
        }
    }

    /// Returns the objects that the action names: one, or one for each step of a change. A renewal
    /// names a Secret and writes its Certificate; every other action writes the object itself.
    #[must_use]
    pub fn objects(&self) -> Vec<ObjectRef> {
        use Remediation as R;
        let service = &self.service;
        let named = |kind: &str, name: &str| object_beside(service, kind, name);
        vec![match &self.remediation {
            // A change without steps is refused, but has an object like every action.
            R::Change { steps } if !steps.is_empty() => {
                let objects = steps.iter().map(|step| &step.object);
                return objects
                    .map(|object| named(&object.kind, &object.name))
                    .collect();
            }
            R::RevertChange { revert } => named(&revert.object.kind, &revert.object.name),
            R::SetReplicaBounds { autoscaler, .. } => named(scaling::AUTOSCALER, autoscaler),
            R::ExpandVolume { claim, .. } => named("PersistentVolumeClaim", claim),
            R::RenewCertificate { secret } => named("Secret", secret),
            R::Quarantine => named("NetworkPolicy", &quarantine::policy_name(&service.name)),
            R::DenyTraffic { cluster_wide } => quarantine::deny_policy(service, *cluster_wide),
            R::QuarantinePod { pod } => named("Pod", pod),
            R::RolloutRestart
            | R::Rollback { .. }
            | R::Scale { .. }
            | R::SetMemoryLimit { .. }
            | R::SetResources { .. }
            | R::SetRequests { .. }
            | R::Harden { .. }
            | R::Change { .. } => named(
                service.kind().unwrap_or("Deployment"),
                service.workload_name(),
            ),
        }]
    }
}

fn object_beside(service: &ServiceId, kind: &str, name: &str) -> ObjectRef {
    ObjectRef {
        kind: kind.to_owned(),
        namespace: service.namespace.clone(),
        name: name.to_owned(),
    }
}

impl Remediation {
    pub(crate) fn describe(&self, style: Style<'_>) -> String {
        match self {
            Self::RolloutRestart => restart::describe(style),
            Self::Rollback { to_revision } => rollback::describe(style, *to_revision),
            Self::Scale { replicas, from } => scaling::describe(style, *replicas, *from),
            Self::SetReplicaBounds {
                autoscaler,
                min,
                max,
                from_max,
            } => scaling::describe_bounds(style, autoscaler, *min, *max, *from_max),
            Self::SetMemoryLimit { limit_bytes, .. } => {
                resources::describe_limit(style, *limit_bytes)
            }
            Self::SetResources {
                cpu_request_millicores,
                memory_bytes,
                ..
            } => resources::describe(style, *cpu_request_millicores, *memory_bytes),
            Self::SetRequests { changes } => requests::describe(style, changes),
            Self::ExpandVolume { claim, size_bytes } => volume::describe(style, claim, *size_bytes),
            Self::RenewCertificate { secret } => certificate::describe(style, secret),
            Self::Quarantine => quarantine::describe(style),
            Self::DenyTraffic { cluster_wide } => quarantine::describe_denial(style, *cluster_wide),
            Self::QuarantinePod { pod } => quarantine::describe_pod(style, pod),
            Self::Harden { changes } => hardening::describe(style, changes),
            Self::RevertChange { revert } => revert::describe(style, revert),
            Self::Change { steps } => change::describe(style, steps),
        }
    }

    /// Returns the fields that the action sets, through the API and in git alike.
    ///
    /// # Errors
    /// Returns why the values must not be written, or that the kind needs more than its target.
    pub fn fields(&self, target: Target<'_>) -> Result<Fields, String> {
        match self {
            Self::Scale { replicas, from } => scaling::fields(target, *replicas, *from),
            Self::SetReplicaBounds {
                min, max, from_max, ..
            } => scaling::bounds_fields(target, *min, *max, *from_max),
            Self::SetMemoryLimit {
                container,
                limit_bytes,
            } => resources::limit_fields(target, container, *limit_bytes),
            Self::SetResources {
                container,
                cpu_request_millicores,
                memory_bytes,
            } => resources::fields(target, container, *cpu_request_millicores, *memory_bytes),
            Self::SetRequests { changes } => requests::fields(target, changes),
            Self::ExpandVolume { size_bytes, .. } => volume::fields(target, *size_bytes),
            Self::Harden { changes } => hardening::fields(target, changes),
            Self::RolloutRestart
            | Self::Rollback { .. }
            | Self::RenewCertificate { .. }
            | Self::Quarantine
            | Self::DenyTraffic { .. }
            | Self::QuarantinePod { .. }
            | Self::Change { .. }
            | Self::RevertChange { .. } => Err("this action does not set individual fields".into()),
        }
    }
}

impl<'a> Target<'a> {
    fn value(self, pointer: &str) -> &'a Value {
        self.object.pointer(pointer).unwrap_or(&Value::Null)
    }

    /// Returns the pointer of a container, and adds its name to the fields, so that an undo never
    /// changes another container at the same index.
    fn container(self, name: &str, fields: &mut Fields) -> Result<String, String> {
        let at = container_pointer(self.object, name)?;
        fields.insert(format!("{at}/name"), json!(name));
        Ok(at)
    }

    /// Sets a quantity. A manifest keeps its own text if that denotes the same amount.
    fn set_quantity(self, pointer: String, wanted: &str, fields: &mut Fields) {
        let old = self.value(&pointer);
        let amount = quantity::parse_json_field(old);
        let stays = self.is_manifest && amount.is_some() && amount == quantity::parse(wanted);
        fields.insert(pointer, if stays { old.clone() } else { json!(wanted) });
    }
}

/// Returns the pointer of a container. Names are unique among all containers of a pod, including
/// native sidecars and init containers.
///
/// # Errors
/// Returns a message if the workload has no such container.
pub fn container_pointer(workload: &Value, name: &str) -> Result<String, String> {
    let in_list = |list: &str| {
        let at = format!("/spec/template/spec/{list}");
        let containers = workload.pointer(&at)?.as_array()?;
        let index = containers.iter().position(|c| c["name"] == name)?;
        Some(format!("{at}/{index}"))
    };
    let found = in_list("containers").or_else(|| in_list("initContainers"));
    found.ok_or_else(|| format!("it has no container `{name}`"))
}

/// Escapes a key for use as one segment of a JSON pointer.
#[must_use]
pub fn escape_segment(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Returns the object's values at these pointers. An undo restores those from before the action.
pub fn values_at<'a>(object: &Value, pointers: impl IntoIterator<Item = &'a String>) -> Fields {
    let field = |at: &String| (at.clone(), object.pointer(at).cloned().unwrap_or_default());
    pointers.into_iter().map(field).collect()
}
