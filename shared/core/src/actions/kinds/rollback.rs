//! The remedy `rollback`.

use super::{Fields, Properties, Style};
use crate::action::Reversibility;
use crate::precondition::Precondition::{NotPaused, WithinQuota};
use serde_json::Value;

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Compensating,
    replaces_pods: true,
    // A rollback is the remedy for a rollout that does not finish, and ends it.
    preconditions: &[NotPaused, WithinQuota],
};

pub(super) fn describe(style: Style<'_>, to_revision: i64) -> String {
    match style {
        Style::Sentence(service) => format!("roll {service} back to revision {to_revision}"),
        Style::Summary(replaced) => {
            let (from, to) = replaced.versions;
            let from = from.map(|version| format!(" from release {version}"));
            let to = to.unwrap_or_else(|| format!("revision {to_revision}"));
            format!("Roll back{} to {to}", from.unwrap_or_default())
        }
    }
}

/// Returns the field that restores a revision's pod template.
#[must_use]
pub fn fields(template: Value) -> Fields {
    Fields::from([("/spec/template".to_owned(), template)])
}
