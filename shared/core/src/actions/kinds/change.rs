//! The remedy `change`, which writes the [`ObjectStep`]s of one namespace.

use super::{Properties, Style};
use crate::action::Reversibility;
use crate::steps::ObjectStep;

/// A description names this many objects, and counts the others.
const NAMES_MAX: usize = 3;

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    // They depend on the steps.
    preconditions: &[],
};

pub(super) fn describe(style: Style<'_>, steps: &[ObjectStep]) -> String {
    let restored = Vec::from_iter(steps.iter().filter(|step| !step.edits.is_empty()));
    let named = restored.iter().take(NAMES_MAX).map(|step| &step.object);
    let named = named.map(|object| format!("{} {}", object.kind, object.name));
    let mut objects = Vec::from_iter(named).join(", ");
    if restored.len() > NAMES_MAX {
        objects = format!("{objects} and {} more", restored.len() - NAMES_MAX);
    }
    match style {
        Style::Sentence(service) => format!("restore {objects} for {service}"),
        Style::Summary(_) => format!("Restore {objects}"),
    }
}
