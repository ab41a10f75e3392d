//! The changes that the remedy `harden` can make to a pod template. Each takes a privilege away.

use super::{Fields, Properties, Style, Target};
use crate::action::Reversibility;
use crate::cause::Cause;
use crate::precondition::Precondition::{NoBlockingPod, NoForeignRollout, NotPaused, WithinQuota};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;

/// Maximum number of changes in one action.
pub const CHANGES_MAX: usize = 32;

/// A workload's pods have privileges that its template could give up.
pub const MISSING_HARDENING: Cause = Cause::named("missing_hardening");

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: true,
    preconditions: &[NotPaused, NoBlockingPod, NoForeignRollout, WithinQuota],
};

/// One field of a pod template. The variant fixes the value, so no change can grant a privilege.
/// A change without a container sets the field of the pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "set", rename_all = "snake_case")]
pub enum HardeningChange {
    /// `automountServiceAccountToken: false`.
    NoTokenMount,
    /// `runAsNonRoot: true`.
    RunAsNonRoot {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        container: Option<String>,
    },
    /// `seccompProfile: {type: RuntimeDefault}`.
    DefaultSeccomp {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        container: Option<String>,
    },
    /// `allowPrivilegeEscalation: false`.
    NoPrivilegeEscalation { container: String },
    /// `privileged: false`.
    NotPrivileged { container: String },
    /// `readOnlyRootFilesystem: true`.
    ReadOnlyRootFilesystem { container: String },
    /// `capabilities.drop: [ALL]`.
    DropAllCapabilities { container: String },
}

impl HardeningChange {
    /// Returns the container that has the field. `None` for a field of the pod.
    #[must_use]
    pub fn container(&self) -> Option<&str> {
        match self {
            Self::NoTokenMount => None,
            Self::RunAsNonRoot { container } | Self::DefaultSeccomp { container } => {
                container.as_deref()
            }
            Self::NoPrivilegeEscalation { container }
            | Self::NotPrivileged { container }
            | Self::ReadOnlyRootFilesystem { container }
            | Self::DropAllCapabilities { container } => Some(container),
        }
    }

    /// Returns the keys that lead to the field from the container, or from the pod's `spec`.
    #[must_use]
    pub const fn path(&self) -> &'static [&'static str] {
        match self {
            Self::NoTokenMount => &["automountServiceAccountToken"],
            Self::RunAsNonRoot { .. } => &["securityContext", "runAsNonRoot"],
            Self::DefaultSeccomp { .. } => &["securityContext", "seccompProfile", "type"],
            Self::NoPrivilegeEscalation { .. } => &["securityContext", "allowPrivilegeEscalation"],
            Self::NotPrivileged { .. } => &["securityContext", "privileged"],
            Self::ReadOnlyRootFilesystem { .. } => &["securityContext", "readOnlyRootFilesystem"],
            Self::DropAllCapabilities { .. } => &["securityContext", "capabilities", "drop"],
        }
    }

    /// Returns the value that the field gets.
    #[must_use]
    pub fn value(&self) -> Value {
        match self {
            Self::NoTokenMount
            | Self::NoPrivilegeEscalation { .. }
            | Self::NotPrivileged { .. } => json!(false),
            Self::RunAsNonRoot { .. } | Self::ReadOnlyRootFilesystem { .. } => json!(true),
            Self::DefaultSeccomp { .. } => json!("RuntimeDefault"),
            Self::DropAllCapabilities { .. } => json!(["ALL"]),
        }
    }

    /// Names the field: `securityContext.privileged of container api`.
    #[must_use]
    pub fn field(&self) -> String {
        let path = self.path().join(".");
        match self.container() {
            Some(container) => format!("{path} of container {container}"),
            None => path,
        }
    }
}

pub(super) fn describe(style: Style<'_>, changes: &[HardeningChange]) -> String {
    let list = Vec::from_iter(changes.iter().map(ToString::to_string)).join(", ");
    match style {
        Style::Sentence(service) => format!("harden {service}: set {list}"),
        Style::Summary(_) => format!("Harden the pods: set {list}"),
    }
}

pub(super) fn fields(target: Target<'_>, changes: &[HardeningChange]) -> Result<Fields, String> {
    const POD: &str = "/spec/template/spec";
    let mut fields = Fields::new();
    for change in changes {
        let (mut at, path) = (POD.to_owned(), change.path().join("/"));
        if let Some(name) = change.container() {
            at = target.container(name, &mut fields)?;
        }
        let value_below = |parent: &str| target.object.pointer(&format!("{parent}/{path}"));
        let in_force = value_below(&at).or_else(|| value_below(POD));
        if in_force.is_some_and(|profile| profile == "Localhost") {
            return Err(format!(
                "{} would replace a profile of its own, which may be stricter",
                change.field()
            ));
        }
        fields.insert(format!("{at}/{path}"), change.value());
    }
    Ok(fields)
}

impl fmt::Display for HardeningChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.field(), self.value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_seccomp_profile_is_not_replaced() {
        let context = json!({"seccompProfile": {"type": "Localhost"}});
        let pod = json!({"securityContext": context, "containers": [{"name": "api"}]});
        let object = &json!({"spec": {"template": {"spec": pod}}});
        for container in [None, Some("api".to_owned())] {
            let change = HardeningChange::DefaultSeccomp { container };
            let answer = fields(
                Target {
                    object,
                    is_manifest: false,
                },
                &[change],
            );
            assert!(answer.unwrap_err().contains("may be stricter"));
        }
    }
}
