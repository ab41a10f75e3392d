//! Recognises the tool that manages a Kubernetes object and would revert a direct change.

use crate::action::RemediationKind;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

const ARGO_CD_MANAGERS: [&str; 2] = ["argocd-controller", "argocd-application-controller"];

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
    },
}

impl ManagingTool {
    /// Detects the tool that manages the object. Operators copy the labels of their resources, and
    /// Argo CD and Flux install Helm charts, so they take precedence in this order.
    #[must_use]
    pub fn detect(object: &Value) -> Option<Self> {
        let metadata = &object["metadata"];
        let helm = || {
            let release = read_name(&metadata["annotations"]["meta.helm.sh/release-name"])?;
            Some(Self::Helm { release })
        };
        owning_operator(metadata)
            .or_else(|| Self::detect_gitops_controller(object))
            .or_else(helm)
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

    /// Returns a warning if this tool would revert the action.
    #[must_use]
    pub fn revert_warning(&self, action: RemediationKind) -> Option<String> {
        use RemediationKind as R;
        Some(match (self, action) {
            (_, R::ExpandVolume | R::RenewCertificate) => return None,
            _ if action.is_containment() => return None,
            (Self::Operator { kind, name }, _) => format!(
                "An operator manages it and may revert this at once: change the {kind} {name} too."
            ),
            // Manifests do not contain the restart annotation, so a sync does not revert it.
            (_, R::RolloutRestart) => return None,
            // The actuator knows whether the change goes through git, and its preview says so.
            (Self::ArgoCd { .. } | Self::Flux { .. }, _) => return None,
            (Self::Helm { .. }, R::Rollback) => "The next Helm upgrade reverts it.".to_owned(),
            (Self::Helm { release }, _) => format!(
                "Helm manages it (release {release}): the next upgrade reverts a change that is \
                 not in its values."
            ),
        })
    }
}

impl fmt::Display for ManagingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator { kind, name } => write!(f, "the operator of the {kind} {name}"),
            Self::ArgoCd { application } => write!(f, "Argo CD ({application})"),
            Self::Flux { name } => write!(f, "Flux ({name})"),
            Self::Helm { release } => write!(f, "Helm ({release})"),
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
    (is_plain && (1..=253).contains(&name.len())).then(|| name.to_owned())
}

fn owning_operator(metadata: &Value) -> Option<ManagingTool> {
    let owners = metadata["ownerReferences"].as_array()?;
    let owner = owners.iter().find(|owner| owner["controller"] == true)?;
    Some(ManagingTool::Operator {
        kind: read_name(&owner["kind"])?,
        name: read_name(&owner["name"])?,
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
