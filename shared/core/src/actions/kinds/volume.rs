//! The remedy `expand_volume`.

use super::{Fields, Properties, Style, Target};
use crate::action::Reversibility;
use crate::effects::Effects;
use crate::precondition::Precondition::{Bound, NoGreatLeap};
use crate::quantity::{format_bytes, parse_json_field};
use crate::words::format_size;

pub const STORAGE_POINTER: &str = "/spec/resources/requests/storage";

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::None,
    replaces_pods: false,
    // The dry run checks whether the storage class allows expansion.
    preconditions: &[Bound, NoGreatLeap],
};

pub(super) fn effects(claim: &str) -> Effects {
    Effects {
        expanded_claim: Some(claim.to_owned()),
        ..PROPERTIES.effects()
    }
}

pub(super) fn describe(style: Style<'_>, claim: &str, size_bytes: u64) -> String {
    let gibibytes = size_bytes as f64 / (1u64 << 30) as f64;
    match style {
        Style::Sentence(service) => {
            format!("expand volume {claim} of {service} to {gibibytes:.1} GiB")
        }
        Style::Summary(_) => format!(
            "Expand volume {claim} to {}",
            format_size(size_bytes as f64)
        ),
    }
}

pub(super) fn fields(target: Target<'_>, size_bytes: u64) -> Result<Fields, String> {
    let old = target.value(STORAGE_POINTER);
    if parse_json_field(old).is_none_or(|old| old >= size_bytes as f64) {
        return Err(format!("it already requests {old}"));
    }
    Ok([(STORAGE_POINTER.into(), format_bytes(size_bytes).into())].into())
}
