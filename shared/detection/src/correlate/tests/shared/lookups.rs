//! Tests when failed lookups are a fault of the cluster's DNS, whose pods stay ready.

use super::*;

const DNS: &str = "east/kube-system/coredns";
const API: &str = "east/team0/api";
const NO_ANSWER: &str = "gaierror: [Errno -3] Temporary failure in name resolution";

/// Only metrics exist, and they show the harm of `api` from second 1,000 on.
fn with_lookups(of_api: &str, of_worker: &str) -> Cluster {
    let mut cluster = Cluster::new(false);
    cluster.around.dns = Some(ServiceId::new("east", "kube-system", "coredns"));
    cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 1.0, 1_000);
    cluster.fail_call(id(0, "api"), of_api, 995..=1_200);
    cluster.fail_call(id(1, "worker"), of_worker, 1_000..=1_200);
    cluster
}

#[test]
fn lookups_in_two_workloads_blame_the_dns_unless_the_name_is_at_fault() {
    let unknown = "dial tcp: lookup db.team2 on <ip>:53: no such host";
    let external = "getaddrinfo EAI_AGAIN api.pay.com";
    for (of_api, of_worker, should_resolve, root) in [
        (NO_ANSWER, NO_ANSWER, false, DNS),
        (NO_ANSWER, external, false, DNS),
        (unknown, "java.net.UnknownHostException: db", true, DNS),
        (unknown, unknown, false, API),
        (unknown, "getaddrinfo ENOTFOUND cache", false, API),
        (external, external, false, API),
        (NO_ANSWER, "connection refused", false, API),
    ] {
        let mut cluster = with_lookups(of_api, of_worker);
        for call in cluster.around.failed_calls.values_mut().flatten() {
            call.should_resolve = should_resolve;
        }
        assert_eq!(cluster.run(1_000..1_060), [root], "{of_api}; {of_worker}");
        let is_about_dns = cluster.fixture.open_incidents()[0].is_about_dns();
        assert_eq!(is_about_dns, root == DNS);
    }
}

#[test]
fn second_workload_counts_only_if_its_lookups_are_new_and_its_own() {
    let edits: [fn(&mut Cluster); 3] = [
        |c| c.fail_call(id(1, "worker"), NO_ANSWER, 0..=1_200),
        |c| c.around.hinted_callees = [(id(0, "api"), [id(1, "worker")].into())].into(),
        |c| c.around.broken_by_change = [id(0, "api")].into(),
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        let mut cluster = with_lookups(NO_ANSWER, NO_ANSWER);
        edit(&mut cluster);
        assert_eq!(cluster.run(1_000..1_060), [API], "{number}");
    }
}

#[test]
fn new_harm_in_the_second_workload_does_not_delay_the_blame() {
    let mut cluster = with_lookups(NO_ANSWER, NO_ANSWER);
    cluster.run(1_000..1_014);
    cluster.add(id(1, "worker"), Symptom::ErrorRateHigh, 1.0, 1_014);
    assert_eq!(cluster.run(1_014..1_025), [DNS]);
}

#[test]
fn cluster_stands_for_a_dns_server_that_is_not_known() {
    let mut cluster = with_lookups(NO_ANSWER, NO_ANSWER);
    cluster.around.dns = None;
    assert_eq!(cluster.run(1_000..1_060), ["east/_/Cluster/east"]);
    assert!(cluster.shared_fault().contains("DNS"));
}

#[test]
fn dns_does_not_explain_a_crash_loop_or_a_store_that_is_down() {
    let mut cluster = with_lookups(NO_ANSWER, NO_ANSWER);
    cluster.run(1_000..1_060);
    cluster.add(id(2, "api"), Symptom::CrashLoop, 2.0, 1_060);
    cluster.add(id(3, "api"), Symptom::ReplicasUnavailable, 0.0, 1_060);
    cluster.around.lost_pods = [(id(3, "api"), at_second(1_060))].into();
    cluster.around.lost_stores = [id(3, "api")].into();
    let apart = [DNS, "east/team2/api", "east/team3/api"];
    assert_eq!(cluster.run(1_060..1_090), apart);
}

#[test]
fn stopped_work_is_harm_enough_until_it_should_have_resumed() {
    let mut cluster = with_lookups(NO_ANSWER, NO_ANSWER);
    cluster.anomalies.clear();
    cluster.add(id(1, "worker"), WORK_STOPPED, 0.0, 1_000).harm = Some(harm::confirmed());
    assert_eq!(cluster.run(1_000..1_400), [DNS]);
    assert!(cluster.fixture.open_incidents()[0].is_about_dns());
    assert_eq!(cluster.run(1_400..1_500), ["east/team1/worker"]);
}
