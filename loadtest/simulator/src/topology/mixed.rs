//! A more realistic variant of the simulated shop. It has programs in several languages, databases,
//! a queue worker, proxies, the cluster's DNS, and programs whose `service.name` differs from the
//! name of their workload.

use super::{ApplicationKind, Controller, ServiceSpec, service, services};

/// The program of each workload, and its `service.name` if that differs from the workload's name.
/// It differs for a third of them.
const WORKLOAD_APPLICATIONS: [(&str, ApplicationKind, Option<&str>); 24] = [
    ("storefront", ApplicationKind::Express, Some("web")),
    ("catalog", ApplicationKind::Flask, None),
    ("cart", ApplicationKind::Flask, Some("cart-service")),
    ("recommendations", ApplicationKind::Grpc, None),
    ("search", ApplicationKind::Express, Some("search-api")),
    ("checkout", ApplicationKind::Flask, None),
    ("payment-api", ApplicationKind::Express, None),
    ("fraud", ApplicationKind::Grpc, Some("fraud-scoring")),
    ("shipping", ApplicationKind::Flask, None),
    ("routes-db", ApplicationKind::Postgres, None),
    ("tracking", ApplicationKind::Flask, None),
    (
        "warehouse",
        ApplicationKind::Express,
        Some("warehouse-gateway"),
    ),
    ("stock", ApplicationKind::Flask, None),
    ("reports", ApplicationKind::Express, Some("reporting")),
    ("metrics-store", ApplicationKind::Flask, None),
    ("events", ApplicationKind::Flask, None),
    ("stream", ApplicationKind::Celery, Some("event-worker")),
    ("batch-scorer", ApplicationKind::Flask, None),
    ("exporter", ApplicationKind::Flask, None),
    ("images", ApplicationKind::Express, None),
    ("thumbnails", ApplicationKind::Flask, Some("thumbnailer")),
    ("blob", ApplicationKind::Flask, None),
    ("avatars", ApplicationKind::Express, None),
    ("legacy-feed", ApplicationKind::Flask, None),
];
const STATEFUL_SET_SERVICES: [&str; 4] = ["routes-db", "stock", "metrics-store", "blob"];
const SERVICES_WITH_PROXY: [&str; 3] = ["storefront", "checkout", "shipping"];

/// Returns the services. Callers come before the services that they call.
#[must_use]
pub fn mixed_services() -> Vec<ServiceSpec> {
    let mut all = services();
    for spec in &mut all {
        if let Some((_, program, name)) = WORKLOAD_APPLICATIONS
            .iter()
            .find(|(name, ..)| *name == spec.name)
        {
            spec.program = *program;
            spec.program_name = name.unwrap_or(spec.name);
        }
        if STATEFUL_SET_SERVICES.contains(&spec.name) {
            spec.controller = Controller::StatefulSet;
        }
        spec.has_proxy = SERVICES_WITH_PROXY.contains(&spec.name);
    }
    let mut dns = service("kube-system", "coredns", 1, 2, 200.0, 1.0);
    dns.program = ApplicationKind::Silent;
    all.push(dns);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_varied_programs_and_service_names() {
        let all = mixed_services();
        let programs: Vec<_> = all
            .iter()
            .filter(|spec| spec.program != ApplicationKind::Silent)
            .collect();
        let renamed = programs
            .iter()
            .filter(|spec| spec.name != spec.program_name)
            .count();
        assert_eq!((renamed, programs.len()), (8, 24));
        for program in [
            ApplicationKind::Grpc,
            ApplicationKind::Celery,
            ApplicationKind::Postgres,
            ApplicationKind::Silent,
        ] {
            assert!(
                all.iter().any(|spec| spec.program == program),
                "{program:?}"
            );
        }
    }
}
