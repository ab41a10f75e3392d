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

fn sent_resource(service: ServiceId, pod: Option<&str>, attributes: &[(&str, &str)]) -> Resource {
    Resource {
        service,
        pod: pod.map(str::to_owned),
        attributes: attributes
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect(),
        ..Resource::default()
    }
}

#[test]
fn each_identifier_of_a_pod_leads_to_its_workload() {
    let directory = sample_directory();
    let pod = "accounts-7d4b9c6f5-x2x9k";
    let unnamed = || service_id("", "");
    for resource in [
        sent_resource(service_id("shop", "account-service"), Some(pod), &[]),
        sent_resource(unnamed(), None, &[("k8s.pod.uid", &format!("uid-{pod}"))]),
        sent_resource(unnamed(), None, &[("k8s.pod.ip", &format!("ip-{pod}"))]),
        sent_resource(
            service_id("", "scrape-job"),
            None,
            &[("server.address", &format!("ip-{pod}"))],
        ),
        sent_resource(
            service_id("", "account-service"),
            None,
            &[("container.id", &format!("containerd://container-{pod}"))],
        ),
        sent_resource(
            service_id("", "account-service"),
            None,
            &[("host.name", pod)],
        ),
        sent_resource(
            service_id("shop", "account-service"),
            None,
            &[("k8s.deployment.name", "accounts")],
        ),
        sent_resource(
            service_id("shop", ""),
            None,
            &[("k8s.replicaset.name", "accounts-7d4b9c6f5")],
        ),
        sent_resource(
            service_id("shop", ""),
            Some("accounts-5c6b55bbf9-bbbbb"),
            &[],
        ),
        sent_resource(service_id("shop", "accounts-http"), None, &[]),
    ] {
        assert_eq!(
            directory.resolve(&resource),
            Ok(service_id("shop", "accounts")),
            "{resource:?}"
        );
    }
}

#[test]
fn the_owner_of_a_replica_set_may_be_of_another_kind() {
    let replica_set = sent_resource(
        service_id("shop", ""),
        None,
        &[("k8s.replicaset.name", "web-5c6b55bbf9")],
    );
    assert_eq!(
        sample_directory().resolve(&replica_set),
        Ok(service_id("shop", "Rollout/web"))
    );
}

#[test]
fn shared_name_resolves_to_no_workload() {
    let directory = sample_directory();
    let resolve = |resource: &Resource| directory.resolve(resource);
    assert_eq!(
        resolve(&sent_resource(service_id("shop", "backend"), None, &[])),
        Err(UnattributedReason::SharedName)
    );
    assert_eq!(
        resolve(&sent_resource(service_id("", "db"), None, &[])),
        Err(UnattributedReason::SharedName),
        "a name that exists in two namespaces must be ambiguous"
    );
    assert_eq!(
        resolve(&sent_resource(service_id("", ""), Some("db-0"), &[])),
        Err(UnattributedReason::UnknownPod)
    );
    assert_eq!(
        resolve(&sent_resource(service_id("bank", "db"), None, &[])),
        Ok(service_id("bank", "StatefulSet/db"))
    );
    assert_eq!(
        resolve(&sent_resource(service_id("team-a", "postgres"), None, &[])),
        Ok(service_id("shop", "StatefulSet/db")),
        "a name in an unknown namespace must be looked up in all namespaces"
    );
}

#[test]
fn reports_why_attribution_failed() {
    let directory = sample_directory();
    let resolve = |resource: &Resource| directory.resolve(resource);
    assert_eq!(
        resolve(&sent_resource(
            service_id("shop", ""),
            Some("unheard-of"),
            &[]
        )),
        Err(UnattributedReason::UnknownPod)
    );
    assert_eq!(
        resolve(&sent_resource(service_id("", ""), None, &[])),
        Err(UnattributedReason::Nameless)
    );
    assert_eq!(
        resolve(&Resource {
            node: Some("worker-1".into()),
            ..sent_resource(service_id("", ""), None, &[])
        }),
        Err(UnattributedReason::Node)
    );
}

#[test]
fn a_service_outside_kubernetes_keeps_its_name() {
    let mainframe = sent_resource(service_id("", "mainframe"), None, &[]);
    assert_eq!(
        sample_directory().resolve(&mainframe),
        Ok(service_id("", "mainframe"))
    );
    assert_eq!(
        WorkloadDirectory::default().resolve(&mainframe),
        Ok(service_id("", "mainframe"))
    );
    assert_eq!(
        WorkloadDirectory::default().resolve(&sent_resource(
            service_id("shop", "cart"),
            Some("p0"),
            &[]
        )),
        Ok(service_id("shop", "cart"))
    );
}

#[test]
fn learns_service_name_from_pod() {
    let mut directory = sample_directory();
    let at = Timestamp(1_000_000);
    let logs = sent_resource(service_id("shop", "account-service"), None, &[]);
    assert_eq!(
        directory.resolve(&logs),
        Ok(service_id("shop", "account-service"))
    );
    let metrics = |pod: &str| sent_resource(service_id("shop", "account-service"), Some(pod), &[]);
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
    let old = sent_resource(
        service_id("", ""),
        None,
        &[("k8s.pod.uid", "uid-accounts-7d4b9c6f5-x2x9k")],
    );
    assert_eq!(directory.resolve(&old), Err(UnattributedReason::Nameless));
    assert_eq!(
        directory.resolve(&sent_resource(service_id("shop", "backend"), None, &[])),
        Ok(service_id("shop", "cart")),
        "an alias must resolve once only one workload has it"
    );
    directory.update(WorkloadNames {
        workload: service_id("shop", "cart"),
        ..WorkloadNames::default()
    });
    assert_eq!(
        directory.resolve(&sent_resource(service_id("shop", "backend"), None, &[])),
        Ok(service_id("shop", "backend"))
    );
}

#[test]
fn resolves_hosts_to_callees() {
    let directory = sample_directory();
    let caller = service_id("shop", "cart");
    for (host, callee) in [
        ("accounts-http", Some(service_id("shop", "accounts"))),
        ("accounts-http.shop", Some(service_id("shop", "accounts"))),
        (
            "ledger.bank.svc.cluster.local",
            Some(service_id("bank", "StatefulSet/db")),
        ),
        (
            "db-0.postgres.shop.svc.cluster.local",
            Some(service_id("shop", "StatefulSet/db")),
        ),
        ("ip-db-0", None),
        ("ip-cart-7d4b9c6f5-x2x9k", Some(service_id("shop", "cart"))),
        ("ledger", None),
        ("backend", None),
        ("api.example.com", None),
        ("", None),
    ] {
        assert_eq!(
            directory.resolve_callee(&caller, host),
            callee.as_ref(),
            "{host}"
        );
    }
}

#[test]
fn resolves_new_pods_to_their_deployment_config() {
    let (mut directory, config) = (sample_directory(), "DeploymentConfig/pay");
    directory.update(workload("shop", config, "pay-1-x2x9k", &[]));
    for resource in [
        sent_resource(service_id("shop", ""), Some("pay-1-x2x9k"), &[]),
        sent_resource(service_id("shop", ""), Some("pay-2-h892t"), &[]),
        sent_resource(service_id("shop", "pay"), None, &[]),
        // The gateway derives this name from the pod of an alert.
        sent_resource(service_id("shop", "DaemonSet/pay-2"), None, &[]),
    ] {
        assert_eq!(directory.resolve(&resource), Ok(service_id("shop", config)));
    }
    let other = sent_resource(service_id("shop", ""), Some("cart-2-h892t"), &[]);
    assert_eq!(
        directory.resolve(&other),
        Err(UnattributedReason::UnknownPod)
    );
}
