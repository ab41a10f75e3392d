//! Recognises the tool that manages a Kubernetes object and would revert a direct change.

use crate::action::{Action, RemediationKind};
use crate::change::{FieldChange, FieldValue, PathStep};
use crate::steps::{ObjectStep, Operation};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

const ARGO_CD_MANAGERS: [&str; 2] = ["argocd-controller", "argocd-application-controller"];
const HELM_RELEASE: &str = "meta.helm.sh/release-name";

/// Returns true for the field manager of Argo CD or Flux.
#[must_use]
pub fn is_delivery_controller(manager: &str) -> bool {
    ARGO_CD_MANAGERS.contains(&manager)
        || ["kustomize-controller", "helm-controller"].contains(&manager)
}

/// The tool that manages a Kubernetes object's desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ManagingTool {
    /// The resource from which an operator creates the object.
    Operator {
        kind: String,
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        api_version: Option<String>,
    },
    ArgoCd {
        application: String,
    },
    /// A Kustomization or a HelmRelease.
    Flux {
        name: String,
    },
    Helm {
        release: String,
        /// Where Helm keeps the release. A chart may deploy into other namespaces.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        namespace: Option<String>,
    },
    /// `kubectl apply`, with or without Kustomize.
    Kubectl,
}

impl ManagingTool {
    /// Detects the tool that manages the object. Operators copy the labels of their resources, and
    /// Argo CD and Flux install Helm charts, so they take precedence in this order.
    #[must_use]
    pub fn detect(object: &Value) -> Option<Self> {
        let metadata = &object["metadata"];
        let helm = || {
            let annotations = &metadata["annotations"];
            Some(Self::Helm {
                release: read_name(&annotations[HELM_RELEASE])?,
                namespace: read_name(&annotations["meta.helm.sh/release-namespace"]),
            })
        };
        let kubectl = || {
            let mut entries = metadata["managedFields"].as_array()?.iter();
            entries.any(is_kubectl_apply).then_some(Self::Kubectl)
        };
        owning_operator(metadata)
            .or_else(|| Self::detect_gitops_controller(object))
            .or_else(helm)
            .or_else(kubectl)
    }

    /// Returns the tool behind an entry of the object's `managedFields`; `None` for a direct change.
    #[must_use]
    pub fn of_write(object: &Value, entry: &Value) -> Option<Self> {
        let manager = entry["manager"].as_str()?;
        if manager.starts_with("kubectl") || manager == "picket" || entry["subresource"] == "scale"
        {
            return is_kubectl_apply(entry).then_some(Self::Kubectl);
        }
        Self::detect(object).filter(|tool| match tool {
            // The group of a custom resource has a dot. A StatefulSet also controls its claims.
            Self::Operator { api_version, .. } => api_version
                .as_ref()
                .is_some_and(|version| version.contains('.')),
            Self::ArgoCd { .. } | Self::Flux { .. } => is_delivery_controller(manager),
            // As a library, Helm writes under the name of its program, such as Terraform's provider.
            Self::Helm { .. } => {
                let annotations = &entry["fieldsV1"]["f:metadata"]["f:annotations"];
                manager.contains("helm") || annotations[format!("f:{HELM_RELEASE}")].is_object()
            }
            Self::Kubectl => false,
        })
    }

    /// Returns the controller that delivers the object from git: Argo CD or Flux.
    #[must_use]
    pub fn detect_gitops_controller(object: &Value) -> Option<Self> {
        let metadata = &object["metadata"];
        let flux = || {
            let name = read_name(&metadata["labels"]["helm.toolkit.fluxcd.io/name"])
                .or_else(|| read_name(&metadata["labels"]["kustomize.toolkit.fluxcd.io/name"]))?;
            Some(Self::Flux { name })
        };
        argo_cd_application(metadata)
            .map(|application| Self::ArgoCd { application })
            .or_else(flux)
    }

    /// Returns why the action would not last: an operator restores what it has specified within
    /// seconds.
    #[must_use]
    pub fn overwrites(&self, action: &Action) -> Option<String> {
        use RemediationKind as R;
        let Self::Operator { kind, name, .. } = self else {
            return None;
        };
        let edits_workload =
            |step: &ObjectStep| step.is_of(&action.service) && !step.edits.is_empty();
        let field = match action.kind() {
            R::Rollback => "the pod template",
            R::Scale => "the number of replicas",
            R::SetMemoryLimit => "the memory limit",
            R::SetResources | R::SetRequests => "the resources",
            R::Harden => "the security context",
            R::Change if action.remediation.steps().iter().any(edits_workload) => "the fields",
            // The others write no field that the operator has specified in the workload.
            _ => return None,
        };
        Some(format!(
            "an operator would overwrite a direct change, so set {field} through the {kind} {name}"
        ))
    }

    /// Returns a warning if this tool may revert the action later. `changes` are the fields that
    /// the action writes, if they are known.
    #[must_use]
    pub fn revert_warning(
        &self,
        action: &Action,
        changes: Option<&[FieldChange]>,
    ) -> Option<String> {
        use RemediationKind as R;
        let is_restart =
            |step: &ObjectStep| step.operation != Operation::Create && step.edits.is_empty();
        let action = match action.kind() {
            R::Change if action.remediation.steps().iter().all(is_restart) => R::RolloutRestart,
            kind => kind,
        };
        let (next, source) = match (self, action) {
            (_, R::ExpandVolume | R::RenewCertificate) => return None,
            _ if action.is_containment() => return None,
            // Some operators keep the annotation of a restart, and others replace the whole template.
            (Self::Operator { kind, name, .. }, R::RolloutRestart) => {
                return Some(format!(
                    "The operator of the {kind} {name} may cancel the restart."
                ));
            }
            // Manifests do not contain that annotation, so a sync does not revert it.
            (_, R::RolloutRestart) | (Self::Operator { .. }, _) => return None,
            // The actuator knows whether the change goes through git, and its preview says so.
            (Self::ArgoCd { .. } | Self::Flux { .. }, _) => return None,
            // Helm keeps its record in Secrets, which Picket does not write.
            (Self::Helm { release, namespace }, R::Change) => {
                let place = namespace
                    .as_ref()
                    .map(|name| format!(" --namespace {name}"));
                return Some(format!(
                    "The next Helm upgrade reverts it. If the fault came with the last upgrade, \
                     `helm rollback {release}{}` also takes it out of the release.",
                    place.unwrap_or_default()
                ));
            }
            (Self::Helm { release, .. }, _) => ("Helm upgrade", format!("the release {release}")),
            (Self::Kubectl, _) => ("`kubectl apply`", "the manifest".to_owned()),
        };
        Some(match action {
            R::Rollback | R::RevertChange if changes.is_some_and(restores_no_field) => {
                format!("The next {next} reverts it.")
            }
            // A merge leaves alone what neither the last manifest nor the next one has.
            R::Rollback | R::RevertChange => format!(
                "The next {next} reverts it, but keeps restored fields that {source} lacks, and \
                 may fail on them."
            ),
            _ => format!("The next {next} reverts it, if {source} sets the same field."),
        })
    }
}

/// Returns true if the changes only remove fields or replace single values.
fn restores_no_field(changes: &[FieldChange]) -> bool {
    changes.iter().all(|field| match &field.after {
        FieldValue::Absent => true,
        _ if field.before == FieldValue::Absent => false,
        FieldValue::Json(text) => !text.starts_with(['[', '{']),
        // Any other hidden value may be a whole list.
        FieldValue::Redacted(_) => {
            matches!(
                &field.path.0[..],
                [.., PathStep::Key(outer), _] if outer == "annotations"
            ) || matches!(field.path.0.last(), Some(PathStep::Key(key)) if key == "value")
        }
    })
}

/// `kubectl scale` and `kubectl rollout undo` are also named `kubectl`, but they are updates.
fn is_kubectl_apply(entry: &Value) -> bool {
    entry["manager"] == "kubectl-client-side-apply"
        || (entry["manager"] == "kubectl" && entry["operation"] == "Apply")
}

impl fmt::Display for ManagingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator { kind, name, .. } => write!(f, "the operator of the {kind} {name}"),
            Self::ArgoCd { application } => write!(f, "Argo CD ({application})"),
            Self::Flux { name } => write!(f, "Flux ({name})"),
            Self::Helm { release, .. } => write!(f, "Helm ({release})"),
            Self::Kubectl => f.write_str("`kubectl apply`"),
        }
    }
}

/// Returns the value if it is a valid name. Annotations can hold any text, which must not end up in
/// a command that Picket suggests.
fn read_name(value: &Value) -> Option<String> {
    valid_name(value.as_str()?)
}

fn valid_name(name: &str) -> Option<String> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_valid = is_plain && !name.starts_with(['-', '.']) && (1..=253).contains(&name.len());
    is_valid.then(|| name.to_owned())
}

fn owning_operator(metadata: &Value) -> Option<ManagingTool> {
    let owners = metadata["ownerReferences"].as_array()?;
    let owner = owners.iter().find(|owner| owner["controller"] == true)?;
    let is_valid = |version: &&str| {
        let mut parts = version.splitn(2, '/');
        parts.all(|part| valid_name(part).is_some())
    };
    let api_version = owner["apiVersion"].as_str().filter(is_valid);
    Some(ManagingTool::Operator {
        kind: read_name(&owner["kind"])?,
        name: read_name(&owner["name"])?,
        api_version: api_version.map(str::to_owned),
    })
}

fn argo_cd_application(metadata: &Value) -> Option<String> {
    let id = metadata["annotations"]["argocd.argoproj.io/tracking-id"].as_str();
    if let Some(application) = id.and_then(|id| valid_name(id.split(':').next()?)) {
        return Some(application);
    }
    let labels = &metadata["labels"];
    read_name(&labels["argocd.argoproj.io/instance"]).or_else(|| {
        // Argo CD 2 tracks objects by this label, but Helm charts set it too.
        let application = read_name(&labels["app.kubernetes.io/instance"])?;
        let is_argo_cd = |entry: &Value| {
            ARGO_CD_MANAGERS
                .iter()
                .any(|name| entry["manager"] == *name)
        };
        metadata["managedFields"]
            .as_array()?
            .iter()
            .any(is_argo_cd)
            .then_some(application)
    })
}
