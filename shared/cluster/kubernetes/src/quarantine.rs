//! Finds the pods that a quarantine isolates.

use super::executor::refusal_error;
use super::objects::VersionedStore;
use super::{plan, reader, workload};
use picket_core::ids::ServiceId;
use picket_core::ports::PortResult;
use picket_core::quarantine::PodSelector;
use std::slice;

/// Returns the selector of the service's pods.
///
/// A NetworkPolicy selects pods by labels, whatever their owner. The limits and the approval cover
/// one workload, so a selector that also matches the pods of another one is refused.
pub(super) async fn pod_selector<O: VersionedStore>(
    objects: &O,
    service: &ServiceId,
) -> PortResult<PodSelector> {
    let at = workload::ref_for_service(service);
    let own = objects.get(&at).await?;
    if let Some(why) = plan::unmanaged_reason(&own) {
        return Err(refusal_error(&at, why));
    }
    let all = workload::list(objects, slice::from_ref(&service.namespace)).await?;
    let also_selected = all
        .iter()
        .filter(|other| reader::selects_workload(&own["spec"]["selector"], other))
        .map(workload::object_ref)
        .find(|other| *other != at);
    match also_selected {
        Some(other) => Err(refusal_error(
            &at,
            &format!(
                "its selector also matches the pods of the {} {}, which would be isolated too",
                other.kind, other.name
            ),
        )),
        None => Ok(PodSelector::from_workload(&own)),
    }
}
