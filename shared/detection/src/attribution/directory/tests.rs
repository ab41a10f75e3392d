//! Tests the attribution of resources to workloads.

use super::{UnattributedReason, WorkloadDirectory};
use picket_core::ids::ServiceId;
use picket_core::signal::Resource;
use picket_core::time::Timestamp;
use picket_core::workload_names::{PodNames, WorkloadNames};
use std::collections::{BTreeMap, BTreeSet};

fn service_id(namespace: &str, name: &str) -> ServiceId {
    ServiceId::new("east", namespace, name)
}

/// A workload with one pod; all of its identifiers derive from the pod's name.
fn workload(namespace: &str, name: &str, pod: &str, aliases: &[&str]) -> WorkloadNames {
    let names = PodNames {
        uid: format!("uid-{pod}"),
        ips: vec![format!("ip-{pod}")],
        containers: vec![format!("container-{pod}")],
        created: None,
        node: None,
    };
    WorkloadNames {
        workload: service_id(namespace, name),
        pods: BTreeMap::from([(pod.to_owned(), names)]),
        aliases: aliases
            .iter()
            .map(|alias| (*alias).to_owned())
            .collect::<BTreeSet<_>>(),
        ..WorkloadNames::default()
    }
}

fn sample_directory() -> WorkloadDirectory {
    let mut directory = WorkloadDirectory::default();
    for names in [
        workload(
            "shop",
            "accounts",
            "accounts-7d4b9c6f5-x2x9k",
            &["accounts-http", "backend"],
        ),
        workload("shop", "cart", "cart-7d4b9c6f5-x2x9k", &["backend"]),
        workload("shop", "StatefulSet/db", "db-0", &["postgres"]),
        workload("bank", "StatefulSet/db", "db-0", &["ledger"]),
        workload("shop", "Rollout/web", "web-5c6b55bbf9-h892t", &[]),
    ] {
        directory.update(names);
    }
    directory
}

/// A resource that has only the name of a service.
fn named(namespace: &str, name: &str) -> Resource {
    Resource {
        service: service_id(namespace, name),
        ..Resource::default()
    }
}

fn of_pod(namespace: &str, name: &str, pod: &str) -> Resource {
    Resource {
        pod: Some(pod.to_owned()),
        ..named(namespace, name)
    }
}

fn with_attribute(namespace: &str, name: &str, key: &str, value: &str) -> Resource {
    Resource {
        attributes: [(key.to_owned(), value.to_owned())].into(),
        ..named(namespace, name)
    }
}

#[test]
fn each_identifier_of_a_pod_leads_to_its_workload() {
    let directory = sample_directory();
    let pod = "accounts-7d4b9c6f5-x2x9k";
    let ip = format!("ip-{pod}");
    let container = format!("containerd://container-{pod}");
    for resource in [
        of_pod("shop", "account-service", pod),
        with_attribute("", "", "k8s.pod.uid", &format!("uid-{pod}")),
        with_attribute("", "", "k8s.pod.ip", &ip),
        with_attribute("", "scrape-job", "server.address", &ip),
        with_attribute("", "account-service", "container.id", &container),
        with_attribute("", "account-service", "host.name", pod),
        with_attribute("shop", "account-service", "k8s.deployment.name", "accounts"),
        with_attribute("shop", "", "k8s.replicaset.name", "accounts-7d4b9c6f5"),
        of_pod("shop", "", "accounts-5c6b55bbf9-bbbbb"),
        named("shop", "accounts-http"),
    ] {
        assert_eq!(
            directory.resolve(&resource),
            Ok(service_id("shop", "accounts")),
            "{resource:?}"
        );
    }
}

#[test]
fn finds_workloads_of_other_kinds_and_namespaces() {
    let directory = sample_directory();
    let replica_set = with_attribute("shop", "", "k8s.replicaset.name", "web-5c6b55bbf9");
    for (resource, namespace, workload) in [
        (replica_set, "shop", "Rollout/web"),
        (named("bank", "db"), "bank", "StatefulSet/db"),
        // A name in an unknown namespace is looked up in all namespaces.
        (named("team-a", "postgres"), "shop", "StatefulSet/db"),
    ] {
        let expected = Ok(service_id(namespace, workload));
        assert_eq!(directory.resolve(&resource), expected, "{resource:?}");
    }
}

#[test]
fn reports_why_attribution_failed() {
    use UnattributedReason::{Nameless, Node, SharedName, UnknownPod};
    let directory = sample_directory();
    let of_node = Resource {
        node: Some("worker-1".into()),
        ..named("", "")
    };
    for (resource, reason) in [
        (named("shop", "backend"), SharedName),
        // The name exists in two namespaces.
        (named("", "db"), SharedName),
        (of_pod("", "", "db-0"), UnknownPod),
        (of_pod("shop", "", "unheard-of"), UnknownPod),
        (named("", ""), Nameless),
        (of_node, Node),
    ] {
        assert_eq!(directory.resolve(&resource), Err(reason), "{resource:?}");
    }
}

#[test]
fn a_service_outside_kubernetes_keeps_its_name() {
    let mainframe = named("", "mainframe");
    assert_eq!(
        sample_directory().resolve(&mainframe),
        Ok(service_id("", "mainframe"))
    );
    assert_eq!(
        WorkloadDirectory::default().resolve(&mainframe),
        Ok(service_id("", "mainframe"))
    );
    assert_eq!(
        WorkloadDirectory::default().resolve(&of_pod("shop", "cart", "p0")),
        Ok(service_id("shop", "cart"))
    );
}

#[test]
fn learns_service_name_from_pod() {
    let mut directory = sample_directory();
    let at = Timestamp(1_000_000);
    let logs = named("shop", "account-service");
    assert_eq!(
        directory.resolve(&logs),
        Ok(service_id("shop", "account-service"))
    );
    let metrics = |pod: &str| of_pod("shop", "account-service", pod);
    assert_eq!(
        directory.resolve_and_learn_name(&metrics("accounts-7d4b9c6f5-x2x9k"), at),
        Ok(service_id("shop", "accounts"))
    );
    assert_eq!(directory.resolve(&logs), Ok(service_id("shop", "accounts")));
    directory
        .resolve_and_learn_name(&metrics("cart-7d4b9c6f5-x2x9k"), at.plus_ms(1))
        .unwrap();
    assert_eq!(
        directory.resolve(&logs),
        Err(UnattributedReason::SharedName)
    );
    directory
        .resolve_and_learn_name(&metrics("cart-7d4b9c6f5-x2x9k"), at.plus_ms(3_600_001))
        .unwrap();
    assert_eq!(
        directory.resolve(&logs),
        Ok(service_id("shop", "cart")),
        "a workload must lose a service name that it has not used for an hour"
    );
}

#[test]
fn forgets_names_of_changed_or_removed_workloads() {
    let mut directory = sample_directory();
    directory.update(workload(
        "shop",
        "accounts",
        "accounts-5c6b55bbf9-bbbbb",
        &[],
    ));
    let old = with_attribute("", "", "k8s.pod.uid", "uid-accounts-7d4b9c6f5-x2x9k");
    assert_eq!(directory.resolve(&old), Err(UnattributedReason::Nameless));
    assert_eq!(
        directory.resolve(&named("shop", "backend")),
        Ok(service_id("shop", "cart")),
        "an alias must resolve once only one workload has it"
    );
    directory.update(WorkloadNames {
        workload: service_id("shop", "cart"),
        ..WorkloadNames::default()
    });
    assert_eq!(
        directory.resolve(&named("shop", "backend")),
        Ok(service_id("shop", "backend"))
    );
}

#[test]
fn resolves_hosts_to_callees() {
    let directory = sample_directory();
    let caller = service_id("shop", "cart");
    let accounts = service_id("shop", "accounts");
    let [of_shop, of_bank] = ["shop", "bank"].map(|name| service_id(name, "StatefulSet/db"));
    for (host, callee) in [
        ("accounts-http", Some(&accounts)),
        ("accounts-http.shop", Some(&accounts)),
        ("ledger.bank.svc.cluster.local", Some(&of_bank)),
        ("db-0.postgres.shop.svc.cluster.local", Some(&of_shop)),
        ("ip-db-0", None),
        ("ip-cart-7d4b9c6f5-x2x9k", Some(&caller)),
        ("ledger", None),
        ("backend", None),
        ("api.example.com", None),
        ("", None),
    ] {
        assert_eq!(directory.resolve_callee(&caller, host), callee, "{host}");
    }
}

#[test]
fn resolves_new_pods_to_their_deployment_config() {
    let (mut directory, config) = (sample_directory(), "DeploymentConfig/pay");
    directory.update(workload("shop", config, "pay-1-x2x9k", &[]));
    for resource in [
        of_pod("shop", "", "pay-1-x2x9k"),
        of_pod("shop", "", "pay-2-h892t"),
        named("shop", "pay"),
        // The gateway derives this name from the pod of an alert.
        named("shop", "DaemonSet/pay-2"),
    ] {
        assert_eq!(directory.resolve(&resource), Ok(service_id("shop", config)));
    }
    let other = of_pod("shop", "", "cart-2-h892t");
    assert_eq!(
        directory.resolve(&other),
        Err(UnattributedReason::UnknownPod)
    );
}
