//! Lists the services whose requests Picket cannot see.

use super::blind_spots::is_prometheus_unread;
use super::report::CheckResult;
use super::with_timeout;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::ServiceId;
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_core::topic::Address;
use picket_core::topics;
use picket_core::workload_names::{NetworkNames, WorkloadNames};
use picket_nats::JetStreamBus;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

/// Maximum number of services named in one warning.
const NAMES_MAX: usize = 20;

pub async fn check_requests(bus: &JetStreamBus, spots: &[BlindSpot]) -> Vec<CheckResult> {
    let mut checks = Vec::new();
    for coverage in read(bus, topics::TELEMETRY_COVERAGE.all()).await {
        // The pods may well be scraped, and the blind spot says what helps.
        if is_prometheus_unread(spots, &coverage.cluster) {
            continue;
        }
        let names = read(bus, topics::NAMES.of(&coverage.cluster)).await;
        checks.extend(check_coverage(&coverage, &names));
    }
    checks
}

/// Returns nothing if the bus fails, which another check reports.
async fn read<T: DeserializeOwned>(bus: &JetStreamBus, topics: Address<T>) -> Vec<T> {
    let values = with_timeout(async { Ok(topics.read(bus).await?) }).await;
    values.into_iter().flatten().collect()
}

/// Only workloads behind a Service are expected to serve requests.
fn check_coverage(coverage: &TelemetryCoverage, names: &[WorkloadNames]) -> Option<CheckResult> {
    let mut services = BTreeSet::new();
    for one in names {
        if let Some(NetworkNames::Service(service)) = &one.network {
            let id = |name| ServiceId::new(coverage.cluster.clone(), &one.workload.namespace, name);
            services.extend(service.workloads.iter().map(|name| id(name)));
        }
    }
    // The user cannot add metrics to Kubernetes or to Picket.
    services.retain(|service| service.namespace != "kube-system");
    for own in names.iter().filter(|one| one.aliases.contains("picket")) {
        services.remove(&own.workload);
    }
    let unseen: Vec<_> = (services.iter())
        .filter(|service| {
            !coverage
                .services
                .get(service)
                .is_some_and(|seen| seen.requests)
        })
        .map(|service| format!("{}/{}", service.namespace, service.name))
        .collect();
    let (name, all) = (format!("{}: requests", coverage.cluster), services.len());
    if unseen.is_empty() {
        return (all > 0).then(|| CheckResult::ok(name, format!("seen for all {all} services")));
    }
    let mut list = unseen[..unseen.len().min(NAMES_MAX)].join(", ");
    if unseen.len() > NAMES_MAX {
        list += &format!(
            " and {} more, which the dashboard lists under Clusters",
            unseen.len() - NAMES_MAX
        );
    }
    Some(CheckResult::warning(
        name,
        format!("not seen for {} of {all} services: {list}", unseen.len()),
        "Picket does not notice if these fail requests or become slow, unless their callers report \
         it. Let Prometheus scrape their pods with the labels `namespace` and `pod`, and name a \
         metric that docs/guides/prometheus.md does not list in detection.request_metrics; or send \
         OpenTelemetry. Databases, and services without a request so far, are listed too.",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::telemetry_coverage::ServiceCoverage;
    use picket_core::workload_names::ServiceAddresses;

    #[test]
    fn warns_about_workloads_behind_a_service_without_requests() {
        let id = |namespace, name| ServiceId::new("east", namespace, name);
        let service = |namespace, name: &str| WorkloadNames {
            workload: id(namespace, "Service/any"),
            network: Some(NetworkNames::Service(ServiceAddresses {
                workloads: [name.to_owned()].into(),
                ..ServiceAddresses::default()
            })),
            ..WorkloadNames::default()
        };
        let names = [
            service("shop", "cart"),
            service("shop", "pay"),
            service("shop", "silent"),
            service("kube-system", "metrics-server"),
            service("ops", "picket-gateway"),
            WorkloadNames {
                workload: id("ops", "picket-gateway"),
                aliases: ["picket".to_owned()].into(),
                ..WorkloadNames::default()
            },
        ];
        let measured =
            [("cart", true), ("pay", false), ("worker", false)].map(|(name, requests)| {
                (
                    id("shop", name),
                    ServiceCoverage {
                        requests,
                        ..ServiceCoverage::default()
                    },
                )
            });
        let coverage = TelemetryCoverage {
            cluster: "east".into(),
            services: measured.into(),
            ..TelemetryCoverage::default()
        };
        let check = serde_json::to_value(check_coverage(&coverage, &names)).unwrap();
        assert_eq!(check["status"], "warning");
        assert_eq!(
            check["found"],
            "not seen for 2 of 3 services: shop/pay, shop/silent"
        );
    }
}
