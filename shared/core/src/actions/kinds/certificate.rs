//! The remedy `renew_certificate`. Only the Kubernetes executor can ask cert-manager for it.

use super::{Properties, Style};
use crate::action::Reversibility;
use crate::precondition::Precondition::CanBeIssued;

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::None,
    replaces_pods: false,
    preconditions: &[CanBeIssued],
};

pub(super) fn describe(style: Style<'_>, secret: &str) -> String {
    match style {
        Style::Sentence(service) => format!("renew certificate {secret} of {service}"),
        Style::Summary(_) => format!("Renew certificate {secret}"),
    }
}
