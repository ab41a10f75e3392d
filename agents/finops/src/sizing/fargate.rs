//! Fargate bills a pod by one of a few sizes, so a smaller request saves only down to that size.

use super::admission::raise_sum;
use super::autoscaler::requests_of;
use super::container::MIB;
use super::{Resource, Subject};
use picket_core::advice::{ContainerAdvice, RequestAdvice};
use picket_inventory::ContainerRole;
use picket_inventory::fields::str_at;

const GIB: f64 = 1024.0 * MIB;
/// Fargate adds this to a pod's memory, for the kubelet and the container runtime.
const SYSTEM_BYTES: f64 = 256.0 * MIB;
/// From "Understand Fargate Pod configuration details" in the user guide of Amazon EKS: the cores,
/// and the least, the most and the step of their memory in GiB.
const SIZES: [(f64, f64, f64, f64); 8] = [
    (0.25, 0.5, 0.5, 0.5),
    (0.25, 1.0, 2.0, 1.0),
    (0.5, 1.0, 4.0, 1.0),
    (1.0, 2.0, 8.0, 1.0),
    (2.0, 4.0, 16.0, 1.0),
    (4.0, 8.0, 30.0, 1.0),
    (8.0, 16.0, 60.0, 4.0),
    (16.0, 32.0, 120.0, 8.0),
];
/// A sum of millicores must not round up to the next size.
const CORES_TOLERANCE: f64 = 1e-6;

/// Returns the most cores and bytes that a pod can request for the same bill.
fn largest_of_same_size([cores, bytes]: [f64; 2]) -> Option<[f64; 2]> {
    let gib = (bytes + SYSTEM_BYTES) / GIB;
    SIZES.into_iter().find_map(|(size, least, most, step)| {
        let billed_gib = least.max((gib / step).ceil() * step);
        (cores <= size + CORES_TOLERANCE && billed_gib <= most)
            .then_some([size, billed_gib * GIB - SYSTEM_BYTES])
    })
}

impl Subject<'_> {
    pub(super) fn runs_on_fargate(&self) -> bool {
        let size = "/metadata/annotations/CapacityProvisioned";
        self.pods
            .iter()
            .any(|pod| str_at(&pod.fields, size).is_some())
    }

    /// Keeps the advice from freeing what would be billed all the same.
    pub(super) fn fit_to_fargate(&self, containers: &mut [ContainerAdvice]) {
        if !self.runs_on_fargate() {
            return;
        }
        let needed = Resource::BOTH.map(|resource| {
            let requests = requests_of(resource, None, containers);
            let running: f64 = requests
                .iter()
                .filter_map(|it| RequestAdvice::after(it))
                .sum();
            let all = self.template.containers();
            let starting = all.filter(|spec| matches!(spec.role, ContainerRole::Init));
            let starting = starting.filter_map(|spec| resource.request(spec.fields));
            starting.fold(running, f64::max)
        });
        let Some(billed) = largest_of_same_size(needed) else {
            return;
        };
        for (resource, billed) in Resource::BOTH.into_iter().zip(billed) {
            let mut requests = requests_of(resource, None, containers);
            let now: f64 = requests.iter().filter_map(|request| request.now).sum();
            let why = "Fargate bills a smaller request the same";
            raise_sum(resource, &mut requests, billed.min(now), why);
        }
    }
}
