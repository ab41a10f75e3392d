//! The remedies `scale` and `set_replica_bounds`.

use super::{Fields, Properties, Style, Target};
use crate::action::Reversibility;
use crate::effects::{Effects, Replicas};
use crate::precondition::Precondition::{
    BoundsNotManaged, NotAutoscaled, ScalesTheService, WithinQuota,
};
use crate::words::count;

pub(super) const AUTOSCALER: &str = "HorizontalPodAutoscaler";

pub(super) const SCALE: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    preconditions: &[NotAutoscaled, WithinQuota],
};

pub(super) const BOUNDS: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    preconditions: &[ScalesTheService, BoundsNotManaged],
};

pub(super) fn effects(to: u32, from: u32) -> Effects {
    Effects {
        replicas: Replicas::Exactly { from, to },
        pods_max: Some(to),
        ..SCALE.effects()
    }
}

pub(super) fn bounds_effects(min: u32, max: u32, from_max: u32) -> Effects {
    Effects {
        replicas: Replicas::Between { min, max, from_max },
        pods_max: Some(max),
        ..BOUNDS.effects()
    }
}

pub(super) fn describe(style: Style<'_>, replicas: u32, from: u32) -> String {
    match style {
        Style::Sentence(service) => format!("scale {service} from {from} to {replicas} replicas"),
        Style::Summary(_) => format!("Scale from {from} to {}", count(replicas.into(), "replica")),
    }
}

pub(super) fn fields(target: Target<'_>, replicas: u32, from: u32) -> Result<Fields, String> {
    let now = match target.object.pointer("/spec/replicas") {
        None => 1,
        Some(value) => (value.as_u64()).ok_or_else(|| format!("its replicas are {value}"))?,
    };
    // The action was evaluated as scaling up or down. With the opposite direction, it would be a
    // different action.
    if (replicas > from) != (u64::from(replicas) > now) {
        let it = if target.is_manifest {
            "the manifest"
        } else {
            "it"
        };
        return Err(format!(
            "{it} has {now} replicas, but had {from} when the action was proposed"
        ));
    }
    Ok([("/spec/replicas".to_owned(), replicas.into())].into())
}

pub(super) fn describe_bounds(
    style: Style<'_>,
    name: &str,
    min: u32,
    max: u32,
    from_max: u32,
) -> String {
    match style {
        Style::Sentence(service) => format!(
            "let autoscaler {name} of {service} choose between {min} and {max} replicas (at most \
             {from_max} before)"
        ),
        Style::Summary(_) => {
            format!("Let autoscaler {name} run {min} to {max} replicas, not at most {from_max}")
        }
    }
}

pub(super) fn bounds_fields(
    target: Target<'_>,
    min: u32,
    max: u32,
    from_max: u32,
) -> Result<Fields, String> {
    let now = target.value("/spec/maxReplicas").as_u64().unwrap_or(0);
    if now != u64::from(from_max) {
        let start = match target.is_manifest {
            true => format!("the manifest allows up to {now} replicas, but allowed"),
            false => format!("its maximum is {now} replicas, but was"),
        };
        return Err(format!("{start} {from_max} when the action was proposed"));
    }
    Ok(Fields::from([
        ("/spec/minReplicas".to_owned(), min.into()),
        ("/spec/maxReplicas".to_owned(), max.into()),
    ]))
}
