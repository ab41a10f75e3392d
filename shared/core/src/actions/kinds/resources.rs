//! The remedies `set_memory_limit` and `set_resources`.

use super::{Fields, Properties, Style, Target, pod_level};
use crate::action::Reversibility;
use crate::precondition::{MEMORY_MIN_BYTES, Precondition};
use crate::quantity::{format_bytes, format_millicores, parse_json_field};
use crate::words::format_size;

/// `set_requests` has them too.
pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: true,
    preconditions: &[
        Precondition::NotPaused,
        Precondition::NoBlockingPod,
        Precondition::NoForeignRollout,
        Precondition::ResourcesNotAutoscaled,
        Precondition::ReachesPods,
        Precondition::NoGreatLeap,
        Precondition::WithinQuota,
    ],
};

pub(super) fn describe_limit(style: Style<'_>, bytes: u64) -> String {
    match style {
        Style::Sentence(service) => {
            format!("set the memory limit of {service} to {} MiB", bytes >> 20)
        }
        Style::Summary(replaced) => {
            let (bytes, to) = (bytes as f64, format_size(bytes as f64));
            let old = replaced.memory_limit_bytes.filter(|old| *old < bytes);
            let from = old.map(format_size).map(|from| {
                let unit = &to[to.len() - " MiB".len()..];
                format!(" from {}", from.trim_end_matches(unit))
            });
            format!("Raise the memory limit{} to {to}", from.unwrap_or_default())
        }
    }
}

/// Sets the limit that is in force for the container: its own, or else the pod's.
pub(super) fn limit_fields(target: Target<'_>, name: &str, bytes: u64) -> Result<Fields, String> {
    let (at, mut fields) = with_limit(target, name, bytes)?;
    let own_pointer = format!("{at}/limits/memory");
    if let Some(old) = parse_json_field(target.value(&own_pointer)) {
        pod_level::make_room(target, bytes.saturating_sub(old as u64), &mut fields);
    } else if target.value(pod_level::MEMORY_LIMIT_POINTER).is_null() {
        pod_level::make_room(target, 0, &mut fields);
    } else {
        fields.remove(&own_pointer);
        let pointer = pod_level::MEMORY_LIMIT_POINTER.to_owned();
        target.set_quantity(pointer, &format_bytes(bytes), &mut fields);
    }
    // The API server makes this check in its dry run.
    let request = target.value(&format!("{at}/requests/memory"));
    if target.is_manifest && parse_json_field(request) > Some(bytes as f64) {
        return Err(format!(
            "the limit would be below the container's request of {request}"
        ));
    }
    pod_level::check(target, fields)
}

pub(super) fn describe(style: Style<'_>, millicores: u64, bytes: u64) -> String {
    let (cpu, memory) = (format_millicores(millicores), format_size(bytes as f64));
    match style {
        Style::Sentence(service) => format!(
            "set the requests of {service} to {millicores}m CPU and {} MiB",
            bytes >> 20
        ),
        Style::Summary(_) => format!("Set the requests to {cpu} CPU and {memory}"),
    }
}

pub(super) fn fields(
    target: Target<'_>,
    name: &str,
    millicores: u64,
    bytes: u64,
) -> Result<Fields, String> {
    let (at, mut fields) = with_limit(target, name, bytes)?;
    let (cpu, memory) = (format_millicores(millicores), format_bytes(bytes));
    target.set_quantity(format!("{at}/requests/cpu"), &cpu, &mut fields);
    target.set_quantity(format!("{at}/requests/memory"), &memory, &mut fields);
    pod_level::check(target, fields)
}

/// Returns the pointer of a container's `resources`, and the fields that set its memory limit.
fn with_limit(target: Target<'_>, name: &str, bytes: u64) -> Result<(String, Fields), String> {
    if bytes < MEMORY_MIN_BYTES {
        return Err(format!(
            "{bytes} bytes is too little memory to start a container"
        ));
    }
    let (mut fields, limit) = (Fields::new(), format_bytes(bytes));
    let at = target.container(name, &mut fields)? + "/resources";
    target.set_quantity(format!("{at}/limits/memory"), &limit, &mut fields);
    Ok((at, fields))
}
