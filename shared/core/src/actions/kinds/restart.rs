//! The remedy `rollout_restart`.

use super::{Fields, Properties, Style};
use crate::action::Reversibility;
use crate::precondition::Precondition::{NoBlockingPod, NoForeignRollout, NotPaused, WithinQuota};

/// The annotation of a pod template that `kubectl rollout restart` sets.
pub const RESTARTED_AT_POINTER: &str =
    "/spec/template/metadata/annotations/kubectl.kubernetes.io~1restartedAt";

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::None,
    replaces_pods: true,
    preconditions: &[NotPaused, NoBlockingPod, NoForeignRollout, WithinQuota],
};

pub(super) fn describe(style: Style<'_>) -> String {
    match style {
        Style::Sentence(service) => format!("restart {service}"),
        Style::Summary(_) => "Restart the pods".to_owned(),
    }
}

/// Returns the field that restarts the pods. `time` is in RFC 3339.
#[must_use]
pub fn fields(time: &str) -> Fields {
    Fields::from([(RESTARTED_AT_POINTER.to_owned(), time.into())])
}
