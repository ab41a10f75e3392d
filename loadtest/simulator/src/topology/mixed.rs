//! A more realistic variant of the simulated shop. It has programs in several languages, databases,
//! a queue worker, proxies, the cluster's DNS, and programs whose `service.name` differs from the
//! name of their workload.

use super::{Controller, Program, ServiceSpec, service, services};

/// The program of each workload, and its `service.name` if that differs from the workload's name.
/// It differs for a third of them.
const PROGRAMS: [(&str, Program, Option<&str>); 24] = [
    ("storefront", Program::Express, Some("web")),
    ("catalog", Program::Flask, None),
    ("cart", Program::Flask, Some("cart-service")),
    ("recommendations", Program::Grpc, None),
    ("search", Program::Express, Some("search-api")),
    ("checkout", Program::Flask, None),
    ("payment-api", Program::Express, None),
    ("fraud", Program::Grpc, Some("fraud-scoring")),
    ("shipping", Program::Flask, None),
    ("routes-db", Program::Postgres, None),
    ("tracking", Program::Flask, None),
    ("warehouse", Program::Express, Some("warehouse-gateway")),
    ("stock", Program::Flask, None),
    ("reports", Program::Express, Some("reporting")),
    ("metrics-store", Program::Flask, None),
    ("events", Program::Flask, None),
    ("stream", Program::Celery, Some("event-worker")),
    ("batch-scorer", Program::Flask, None),
    ("exporter", Program::Flask, None),
    ("images", Program::Express, None),
    ("thumbnails", Program::Flask, Some("thumbnailer")),
    ("blob", Program::Flask, None),
    ("avatars", Program::Express, None),
    ("legacy-feed", Program::Flask, None),
];
const STATEFUL_SET_SERVICES: [&str; 4] = ["routes-db", "stock", "metrics-store", "blob"];
const SERVICES_WITH_PROXY: [&str; 3] = ["storefront", "checkout", "shipping"];

/// Returns the services. Callers come before the services that they call.
#[must_use]
pub fn mixed_services() -> Vec<ServiceSpec> {
    let mut all = services();
    for spec in &mut all {
        if let Some((_, program, name)) = PROGRAMS.iter().find(|(name, ..)| *name == spec.name) {
            spec.program = *program;
            spec.program_name = name.unwrap_or(spec.name);
        }
        if STATEFUL_SET_SERVICES.contains(&spec.name) {
            spec.controller = Controller::StatefulSet;
        }
        spec.has_proxy = SERVICES_WITH_PROXY.contains(&spec.name);
    }
    let mut dns = service("kube-system", "coredns", 1, 2, 200.0, 1.0);
    dns.program = Program::Silent;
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
            .filter(|spec| spec.program != Program::Silent)
            .collect();
        let renamed = programs
            .iter()
            .filter(|spec| spec.name != spec.program_name)
            .count();
        assert_eq!((renamed, programs.len()), (8, 24));
        for program in [
            Program::Grpc,
            Program::Celery,
            Program::Postgres,
            Program::Silent,
        ] {
            assert!(
                all.iter().any(|spec| spec.program == program),
                "{program:?}"
            );
        }
    }
}
