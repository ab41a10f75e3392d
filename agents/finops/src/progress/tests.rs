use super::*;
use crate::cost::{Currency, Decimal};
use picket_agent_runtime::Supplied;
use picket_core::advice::ContainerAdvice;
use picket_core::usage_history::UsageHour;
use serde_json::{Value, json};

/// Stands for the request of a workload that no longer exists.
const DELETED: f64 = 0.0;

/// Two workloads of two pods, whose requests could be one core, on nodes of two cores.
struct Cluster {
    records: Vec<FindingRecord>,
    supplied: Supplied,
    others: Vec<Value>,
    now: Timestamp,
}

impl Cluster {
    fn new(findings: &[(&str, &str)]) -> Self {
        let record = |(check, subject): &(&str, &str)| {
            let record = json!({
                "id": subject, "agent": "finops", "check": check, "controls": [], "subject": subject,
                "severity": "low", "summary": "", "cluster": "east", "first_seen": 0, "updated_at": 0,
            });
            serde_json::from_value(record).unwrap()
        };
        Self {
            records: findings.iter().map(record).collect(),
            supplied: Supplied::default(),
            others: Vec::new(),
            now: Timestamp(0),
        }
    }

    fn over_requested() -> Self {
        let subjects = ["shop/Deployment/a", "shop/Deployment/b"];
        Self::new(&subjects.map(|subject| ("over-requested", subject)))
    }

    /// Lets a day pass, and returns the sums of what is found, applied and realised.
    fn day(&mut self, requests: [f64; 2], nodes: u32) -> [f64; 3] {
        self.now = self.now.plus_ms(DAY_MS);
        let (mut manifests, mut advice) = (self.others.clone(), BTreeMap::new());
        for (name, cores) in ["a", "b"].into_iter().zip(requests) {
            if cores == DELETED {
                continue;
            }
            let metadata = json!({"namespace": "shop", "name": name});
            manifests.push(json!({"kind": "Deployment", "metadata": metadata,
                "spec": {"template": {"spec": {"containers": [{"resources": {"requests": {"cpu": cores}}}]}}}}));
            let mut container = ContainerAdvice::default();
            (container.cpu.now, container.cpu.advised) = (Some(cores), Some(1.0));
            let one = WorkloadAdvice {
                pods: 2.0,
                containers: vec![container],
                ..WorkloadAdvice::default()
            };
            advice.insert(ServiceId::new("east", "shop", name), one);
        }
        manifests.extend((0..nodes).map(|number| {
            json!({"kind": "Node", "metadata": {"name": format!("n{number}")},
                "status": {"capacity": {"cpu": 2}, "allocatable": {"cpu": 2}}})
        }));
        let objects = ClusterObjects::of_manifests(&manifests);
        let mut inputs = CheckInputs::new(None, &objects, self.now);
        inputs.advice = &advice;
        inputs.supplied = &self.supplied;
        let mut all = follow(&Vec::from_iter(&self.records), &inputs);
        let sum = |amount: fn(&SavingProgress) -> f64| all.values().map(amount).sum::<f64>();
        let sums = [
            sum(|one| one.found),
            sum(|one| one.applied),
            sum(|one| one.realised),
        ];
        for record in &mut self.records {
            record.progress = all.remove(&record.finding.id).map(Box::new);
        }
        sums
    }
}

#[test]
fn smaller_requests_are_realised_only_as_far_as_nodes_go() {
    let mut cluster = Cluster::over_requested();
    assert_eq!(cluster.day([3.0, 3.0], 8), [128.0, 0.0, 0.0]);
    assert_eq!(cluster.day([3.0, 3.0], 10), [128.0, 0.0, 0.0]);
    assert_eq!(cluster.day([2.0, 3.0], 10), [96.0, 32.0, 0.0]);
    // The cluster had been this small before.
    assert_eq!(cluster.day([1.0, 1.0], 8), [0.0, 128.0, 0.0]);
    // One node counts once, although both savings could claim it.
    assert_eq!(cluster.day([1.0, 1.0], 7), [0.0, 128.0, 32.0]);
    assert_eq!(cluster.day([1.0, 1.0], 1), [0.0, 128.0, 128.0]);
    assert_eq!(cluster.day([3.0, 1.0], 8), [64.0, 64.0, 0.0]);
}

#[test]
fn a_deleted_workload_keeps_what_it_had_saved_and_adds_nothing() {
    let mut cluster = Cluster::over_requested();
    cluster.day([3.0, 3.0], 8);
    assert_eq!(cluster.day([1.0, 3.0], 7), [64.0, 64.0, 32.0]);
    assert_eq!(cluster.day([DELETED, DELETED], 7), [0.0, 64.0, 32.0]);
}

#[test]
fn an_idle_workload_counts_if_it_is_first_seen_at_zero() {
    let mut cluster = Cluster::new(&[("idle-workload", "shop/Deployment/idle")]);
    cluster.records[0].finding.idle_pods = Some(3);
    cluster.records[0].gone_at = Some(Timestamp(DAY_MS));
    let pod = json!({"containers": [{"resources": {"requests": {"cpu": 1}}}]});
    cluster.others = vec![
        json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": "idle"},
        "spec": {"replicas": 0, "template": {"spec": pod}}}),
    ];
    assert_eq!(cluster.day([1.0, 1.0], 8), [0.0, 48.0, 0.0]);
    assert_eq!(cluster.day([1.0, 1.0], 7), [0.0, 48.0, 32.0]);
}

#[test]
fn a_bill_from_after_the_change_decides_in_its_own_currency() {
    let mut cluster = Cluster::over_requested();
    let mut day = |requests, nodes, billed_day: i64, amount: u32| {
        let mut prices = Prices {
            currency: Currency::parse("EUR").unwrap(),
            ..Prices::default()
        };
        let billed = Monthly {
            amount: Decimal::from(amount),
            ..prices.monthly(0.0, 0.0)
        };
        prices.billed_day = Some((Timestamp(billed_day * DAY_MS), billed));
        cluster.supplied.insert(prices);
        cluster.day(requests, nodes)[2]
    };
    assert_eq!(day([3.0, 3.0], 8, 0, 500), 0.0);
    assert_eq!(day([1.0, 3.0], 8, 1, 400), 0.0);
    assert_eq!(day([1.0, 3.0], 8, 2, 480), 20.0);
    // Reserved nodes are paid for whether they run or not.
    assert_eq!(day([1.0, 3.0], 6, 3, 500), 0.0);
    assert_eq!(
        cluster.records[0].progress.as_ref().unwrap().currency,
        "EUR"
    );
}

#[test]
fn a_change_long_after_the_finding_ended_is_not_its_saving() {
    let mut cluster = Cluster::over_requested();
    cluster.day([3.0, 3.0], 8);
    cluster.records[0].gone_at = Some(cluster.now);
    assert_eq!(cluster.day([1.0, 3.0], 8), [64.0, 0.0, 0.0]);
}

#[test]
fn a_deleted_load_balancer_is_realised_and_a_deleted_claim_only_applied() {
    let mut cluster = Cluster::new(&[
        ("unused-load-balancer", "shop/Service/old"),
        ("unmounted-claim", "shop/PersistentVolumeClaim/old"),
    ]);
    let metadata = json!({"namespace": "shop", "name": "old"});
    cluster.others = vec![
        json!({"kind": "Service", "metadata": metadata, "spec": {"type": "LoadBalancer"}}),
        json!({"kind": "PersistentVolumeClaim", "metadata": metadata, "status": {"capacity": {"storage": "100Gi"}}}),
    ];
    assert_eq!(cluster.day([1.0, 1.0], 2), [26.0, 0.0, 0.0]);
    cluster.others.clear();
    assert_eq!(cluster.day([1.0, 1.0], 2), [0.0, 26.0, 18.0]);
}

#[test]
fn a_curve_has_the_peak_of_each_whole_day_and_keeps_gaps() {
    let hours = [(-1, 9.0), (0, 1.0), (23, 2.0), (48, 3.0), (14 * 24, 9.0)];
    let hours = hours.map(|(hour, memory_peak_bytes)| UsageHour {
        start: Timestamp(hour * HOUR_MS),
        memory_peak_bytes,
        ..UsageHour::default()
    });
    let used = ContainerHistory {
        hours: hours.into(),
        ..ContainerHistory::default()
    };
    let days = daily_peaks(&used, Requested::Memory, Timestamp(0));
    assert_eq!(days[..3], [Some(2.0), None, Some(3.0)]);
    assert_eq!(days[3..], [None; 11]);
}
