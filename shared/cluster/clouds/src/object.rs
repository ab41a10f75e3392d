//! Names of targets in receipts and audit records.

use crate::settings::CloudTarget;
use picket_core::outcome::ObjectRef;
use picket_core::ports::PortError;

/// Returns the kind, location and name of a target, for example `EcsService eu-west-1/shop/cart`.
pub(crate) fn object_ref(target: &CloudTarget) -> ObjectRef {
    let of = |kind: &str, namespace: String, name: &str| ObjectRef {
        kind: kind.to_owned(),
        namespace,
        name: name.to_owned(),
    };
    match target {
        CloudTarget::Ecs {
            region,
            cluster,
            service,
        } => of("EcsService", format!("{region}/{cluster}"), service),
        CloudTarget::Asg { region, group } => of("AutoScalingGroup", region.clone(), group),
        CloudTarget::AksPool {
            subscription,
            resource_group,
            cluster,
            pool,
        } => of(
            "AksAgentPool",
            format!("{subscription}/{resource_group}/{cluster}"),
            pool,
        ),
        CloudTarget::Vmss {
            subscription,
            resource_group,
            name,
        } => of(
            "VmScaleSet",
            format!("{subscription}/{resource_group}"),
            name,
        ),
    }
}

/// Formats an object for errors and logs.
pub(crate) fn display_name(at: &ObjectRef) -> String {
    format!("{} {}/{}", at.kind, at.namespace, at.name)
}

/// Creates an error for a request that is not possible on this object.
pub(crate) fn refusal_error(at: &ObjectRef, why: impl Into<String>) -> PortError {
    PortError::refused(display_name(at), why)
}
