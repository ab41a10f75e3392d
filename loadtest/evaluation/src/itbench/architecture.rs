//! The call graph of the OpenTelemetry Demo. It comes from the demo's documentation, not from the
//! benchmark's ground truth.
//!
//! Source: the service diagram of <https://opentelemetry.io/docs/demo/architecture/>, in the
//! edition that has product reviews. The arrows have the same directions as there, so the
//! queue points at its consumers, as in Picket's own graph. Cache and queue have the names of
//! their workloads. Clients (the load generator, the mobile app, the internet) are left out,
//! because they are not services.

use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;

/// The namespace in which the benchmark installs the demo.
pub(super) const NAMESPACE: &str = "otel-demo";
/// A name for the benchmark's only cluster.
pub(super) const CLUSTER: &str = "itbench";

/// Each service with the services that it calls.
const CALLEES_BY_SERVICE: [(&str, &[&str]); 13] = [
    ("accounting", &["postgresql"]),
    ("ad", &["flagd"]),
    ("cart", &["flagd", "valkey-cart"]),
    (
        "checkout",
        &[
            "cart",
            "currency",
            "email",
            "kafka",
            "payment",
            "product-catalog",
            "shipping",
        ],
    ),
    ("fraud-detection", &["flagd"]),
    (
        "frontend",
        &[
            "ad",
            "cart",
            "checkout",
            "currency",
            "product-catalog",
            "product-reviews",
            "recommendation",
            "shipping",
        ],
    ),
    (
        "frontend-proxy",
        &["flagd", "flagd-ui", "frontend", "image-provider"],
    ),
    ("kafka", &["accounting", "fraud-detection"]),
    ("llm", &["flagd", "product-reviews"]),
    ("payment", &["flagd"]),
    (
        "product-reviews",
        &["flagd", "llm", "postgresql", "product-catalog"],
    ),
    ("recommendation", &["flagd", "product-catalog"]),
    ("shipping", &["quote"]),
];

fn demo_service_id(name: &str) -> ServiceId {
    ServiceId::new(CLUSTER, NAMESPACE, name)
}

/// Returns the graph, with all calls last seen at `at`.
pub(super) fn demo_call_graph(at: Timestamp) -> ServiceGraph {
    let mut graph = ServiceGraph::default();
    for (caller, callees) in CALLEES_BY_SERVICE {
        for callee in callees {
            graph.observe_call(&demo_service_id(caller), &demo_service_id(callee), at, 1);
        }
    }
    graph
}

/// Normalises a name: older releases of the demo wrote `adservice` and `frontendproxy`.
fn normalise_name(name: &str) -> String {
    let letters: String = name
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|c| c.to_ascii_lowercase())
        .collect();
    match letters.strip_suffix("service") {
        Some(short) if !short.is_empty() => short.to_owned(),
        _ => letters,
    }
}

/// Returns the demo's service with this name, in any of its spellings.
pub(super) fn find_demo_service(name: &str) -> Option<ServiceId> {
    let wanted = normalise_name(name);
    let mut known = CALLEES_BY_SERVICE
        .iter()
        .flat_map(|(caller, callees)| std::iter::once(caller).chain(callees.iter()));
    known
        .find(|known| normalise_name(known) == wanted)
        .map(|known| demo_service_id(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_only_demo_services() {
        let graph = demo_call_graph(Timestamp(0));
        for name in [
            "ad",
            "adservice",
            "AdService",
            "productcatalog",
            "frontendproxy",
            "fraud-detection",
            "kafka",
        ] {
            let found = find_demo_service(name).unwrap();
            assert!(graph.services().any(|known| *known == found), "{name}");
        }
        for name in [
            "flagd-config",
            "load-generator",
            "node-1",
            "otel-demo",
            "service",
            "",
            "cart-service-secret",
        ] {
            assert_eq!(find_demo_service(name), None, "{name}");
        }
        let calls = graph.snapshot().calls;
        assert_eq!((graph.services().count(), calls.len()), (22, 36));
        let (from, to) = (
            find_demo_service("checkout").unwrap(),
            find_demo_service("payment").unwrap(),
        );
        assert!(
            calls
                .iter()
                .any(|call| call.caller == from && call.callee == to)
        );
    }
}
