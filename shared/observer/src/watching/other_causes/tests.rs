use super::*;
use crate::grading::{HealthSample, ServiceHealth};
use crate::samples::{self, at, id};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::coordination::Answer;
use picket_core::facts::ServiceFacts;
use picket_core::ids::EntryId;
use picket_core::outcome::Receipt;
use picket_core::pods::{PodGroup, WorkloadPods};
use picket_core::ports::{PortResult, Readings};
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal};
use picket_core::workload_names::WorkloadNames;
use picket_inventory::activity::{ActivitySource, Occurrence};
use picket_test_kit::ScriptedCoordinator;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A cluster with at most one change, in which `web` reads the ConfigMap `settings`.
struct Cluster(Option<ObjectChange>);

impl ClusterReader for Cluster {
    async fn read(
        &self,
        _: &BTreeMap<EntryId, u32>,
        _: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        Ok(Vec::new())
    }

    async fn shows(&self, _: &Receipt) -> PortResult<bool> {
        Ok(true)
    }
}

impl ActivitySource for Cluster {
    fn activity_since(&self, _: Timestamp) -> Vec<Occurrence> {
        Vec::new()
    }

    fn changes_since(&self, _: &str, _: Timestamp) -> Vec<ObjectChange> {
        self.0.iter().cloned().collect()
    }

    fn config_maps_of(&self, workload: &ServiceId) -> BTreeSet<String> {
        let own = (*workload == id("web")).then(|| "settings".to_owned());
        own.into_iter().collect()
    }
}

fn change(kind: &str, name: &str, manager: &str, second: i64) -> Option<ObjectChange> {
    Some(samples::edit(kind, name, Some(manager), at(second)))
}

/// An action on `web`, whose requests fail from two minutes after it. `front` calls `web`, which
/// calls `db` and reads the Secret `password`.
struct Scene {
    observer: Observer<InMemoryBus, ScriptedCoordinator, Cluster>,
    watch: WatchedAction,
}

impl Scene {
    fn new(kind: RemediationKind, change: Option<ObjectChange>) -> Self {
        let settings = samples::settings();
        let coordinator = ScriptedCoordinator::answering(|_, _| Ok(Answer::Done));
        let mut observer =
            Observer::new(settings, InMemoryBus::default(), coordinator, Cluster(None))
                .with_activity(Some(Arc::new(Cluster(change))));
        for (caller, callee) in [("front", "web"), ("web", "db")] {
            observer
                .graph
                .observe_call(&id(caller), &id(callee), at(0), 1);
        }
        observer.detector.register_workload(WorkloadNames {
            workload: id("web"),
            pods: [("web-1".to_owned(), Default::default())].into(),
            secrets: ["password".to_owned()].into(),
            ..WorkloadNames::default()
        });
        let sample = |second| {
            let health = ServiceHealth {
                at: at(second),
                error_ratio: Some(if second < 120 { 0.0 } else { 0.6 }),
                error_ratio_usual: Some(0.0),
                ..ServiceHealth::default()
            };
            let pods = WorkloadPods {
                desired: 1,
                current: PodGroup {
                    total: 1,
                    ready: 1,
                    ..PodGroup::default()
                },
                ..WorkloadPods::default()
            };
            HealthSample {
                callers: [(id("front"), health.clone())].into(),
                target: health,
                pods: Some((at(second), pods)),
                ..HealthSample::default()
            }
        };
        let symptom = match kind {
            RemediationKind::Harden => Symptom::named("spare_privileges"),
            _ => Symptom::OverRequested,
        };
        let watch = WatchedAction {
            kind,
            pod_change: crate::grading::PodChange::Replaced,
            revert_for: None,
            put_back: Vec::new(),
            way_back: None,
            other_workloads: BTreeSet::new(),
            was_other_down: false,
            written: None,
            request_url: None,
            undo: false,
            is_requested: false,
            symptoms: vec![symptom],
            sufferers: None,
            trigger: None,
            applied_at: at(0),
            before: sample(0),
            after: (20..=140).step_by(5).map(sample).collect(),
        };
        Self { observer, watch }
    }

    /// Returns the grade that the observer sends, or "none" if it has ended the watch without one.
    async fn grade(mut self, is_settled: bool) -> &'static str {
        let (entry, observer) = (EntryId::from("act-1"), &mut self.observer);
        observer
            .watches
            .insert(entry.clone(), (id("web"), self.watch));
        observer.settled.extend(is_settled.then_some(entry));
        observer.follow_ledger(at(140)).await.unwrap();
        match observer.grades.first() {
            Some((_, grade)) => grade.as_str(),
            None if observer.watches.is_empty() => "none",
            None => "waiting",
        }
    }

    fn edit_samples(mut self, edit: impl Fn(&mut HealthSample)) -> Self {
        self.watch.after.iter_mut().for_each(edit);
        self
    }
}

const KINDS: [RemediationKind; 2] = [RemediationKind::Harden, RemediationKind::SetRequests];

#[tokio::test]
async fn the_deletion_of_its_namespace_is_no_harm_of_an_action() {
    for (is_settled, expected) in [(false, "no_effect"), (true, "none")] {
        let mut scene = Scene::new(RemediationKind::Harden, None);
        scene.observer.deleted_namespaces.insert("shop".to_owned());
        assert_eq!(scene.grade(is_settled).await, expected);
    }
}

#[tokio::test]
async fn later_harm_counts_unless_someone_else_has_changed_what_the_workload_needs() {
    for kind in KINDS {
        for (change, expected) in [
            (change("Deployment", "web", "helm", 100), "none"),
            (change("ConfigMap", "settings", "kubectl", 100), "none"),
            (change("Deployment", "db", "helm", 100), "none"),
            (None, "regressed"),
            (change("Deployment", "web", "picket", 3), "regressed"),
            (change("Deployment", "web", "argocd", -5), "regressed"),
            (change("ConfigMap", "unread", "kubectl", 100), "regressed"),
            (change("Deployment", "search", "helm", 100), "regressed"),
            (change("Deployment", "front", "helm", 100), "regressed"),
        ] {
            let grade = Scene::new(kind, change.clone()).grade(true).await;
            assert_eq!(grade, expected, "{kind} {change:?}");
        }
    }
}

#[tokio::test]
async fn later_harm_does_not_count_after_a_rotated_secret_or_an_outage_of_a_dependency() {
    for kind in KINDS {
        for (secret, expected) in [("password", "none"), ("unread", "regressed")] {
            let mut scene = Scene::new(kind, None);
            scene
                .observer
                .detector
                .observe(&Signal::Metric(MetricPoint {
                    resource: Resource {
                        service: id(""),
                        ..Resource::default()
                    },
                    name: "k8s.secret.changed".into(),
                    unit: String::new(),
                    attributes: [("k8s.secret.name".to_owned(), secret.to_owned())].into(),
                    at: at(110),
                    value: MetricValue::Gauge { value: 1.0 },
                }));
            assert_eq!(scene.grade(true).await, expected, "{kind} {secret}");
        }
        let down = |sample: &mut HealthSample| sample.outages.dependency = Some(id("db"));
        let scene = Scene::new(kind, None).edit_samples(down);
        assert_eq!(scene.grade(true).await, "none", "{kind}");
    }
}

#[tokio::test]
async fn slow_dependency_explains_harm_only_if_it_was_well_before_the_action() {
    for (onset_s, expected) in [(100, "none"), (-3_600, "regressed")] {
        let mut scene = Scene::new(RemediationKind::SetRequests, None);
        scene.observer.active = vec![picket_core::anomaly::Anomaly {
            expected: 0.1,
            last_seen: at(140),
            ..samples::anomaly(id("db"), Symptom::LatencyHigh, at(onset_s))
        }];
        assert_eq!(scene.grade(true).await, expected, "{onset_s}");
    }
}

#[tokio::test]
async fn release_of_a_caller_explains_only_the_harm_of_that_caller() {
    let release = change("Deployment", "front", "helm", 100);
    for (change, expected) in [(release, "none"), (None, "regressed")] {
        let scene = Scene::new(RemediationKind::SetRequests, change);
        let scene = scene.edit_samples(|sample| sample.target.error_ratio = Some(0.0));
        assert_eq!(scene.grade(true).await, expected);
    }
}

#[tokio::test]
async fn only_its_own_change_explains_that_a_workload_lacks_memory() {
    for (released, expected) in [("web", "none"), ("db", "regressed")] {
        let release = change("Deployment", released, "helm", 100);
        let scene = Scene::new(RemediationKind::SetResources, release).edit_samples(|sample| {
            sample.pods.as_mut().unwrap().1.current.oom_killed_at = Some(at(120));
        });
        assert_eq!(scene.grade(true).await, expected, "{released}");
    }
}

#[tokio::test]
async fn before_the_grade_a_hardening_is_undone_and_a_saving_goes_to_a_person() {
    for (kind, expected) in KINDS.into_iter().zip(["regressed", "inconclusive"]) {
        let scene = Scene::new(kind, change("Deployment", "db", "helm", 100));
        assert_eq!(scene.grade(false).await, expected, "{kind}");
    }
}
