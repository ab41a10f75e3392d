//! Tests that actions reach the right workload and container, or say why they cannot.

use super::mesh::TestMesh;
use picket_core::action::{Action, Remediation};
use picket_core::coordination::Command;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_test_kit::assert_has;
use serde_json::{Value, json};

pub fn kubernetes_object(api_version: &str, kind: &str, name: &str, spec: &Value) -> Value {
    let metadata = json!({"namespace": "billing", "name": name});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

pub fn owned_by(owner: &Value, mut object: Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "apps/v1", "kind": owner["kind"], "name": owner["metadata"]["name"],
        "controller": true,
    }]);
    object
}

pub fn otlp_attributes(pairs: &[(&str, &str)]) -> Value {
    let attribute = |(key, value): &_| json!({"key": key, "value": {"stringValue": value}});
    pairs.iter().map(attribute).collect()
}

/// The workload `billing/invoices` with three ready pods. Its selector has only expressions, its
/// first container is a proxy, and no container is named after it.
pub struct InvoicesFixture {
    pub mesh: TestMesh,
    workload: Value,
    restarts: u32,
}

impl InvoicesFixture {
    pub async fn start(kind: &str, phase: Phase) -> Self {
        Self::with_annotations(kind, phase, json!({})).await
    }

    async fn with_annotations(kind: &str, phase: Phase, annotations: Value) -> Self {
        Self::with_pod(kind, phase, annotations, |_| ()).await
    }

    pub async fn with_pod(
        kind: &str,
        phase: Phase,
        annotations: Value,
        edit: impl Fn(&mut Value),
    ) -> Self {
        let containers = [("proxy", "64Mi"), ("server", "256Mi")].map(|(name, limit)| {
            json!({"name": name, "image": name, "resources": {"limits": {"memory": limit}}})
        });
        let mut pod = json!({"containers": containers});
        edit(&mut pod);
        let spec = json!({
            "replicas": 3,
            "selector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]},
            "template": {"metadata": {"labels": {"app": "invoices"}}, "spec": pod},
        });
        let mut workload = kubernetes_object("apps/v1", kind, "invoices", &spec);
        workload["metadata"]["annotations"] = annotations;
        workload["status"] = json!({"observedGeneration": 1, "replicas": 3, "updatedReplicas": 3,
            "readyReplicas": 3, "availableReplicas": 3});
        let mut objects = vec![workload.clone()];
        if kind == "Deployment" {
            let set = kubernetes_object("apps/v1", "ReplicaSet", "invoices-7d4b9c6f5", &spec);
            objects.push(owned_by(&workload, set));
        }
        let owner = objects.last().unwrap().clone();
        for index in 0..3 {
            let mut pod = kubernetes_object("v1", "Pod", &format!("invoices-{index}"), &pod);
            pod["status"] =
                json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
            objects.push(owned_by(&owner, pod));
        }
        Self {
            mesh: TestMesh::start(phase, &objects).await,
            workload,
            restarts: 0,
        }
    }

    fn otlp_gauge(&self, name: &str, value: u32, labels: &[(&str, &str)]) -> Value {
        let kind = self.workload["kind"].as_str().unwrap().to_lowercase();
        let resource = otlp_attributes(&[
            ("k8s.namespace.name", "billing"),
            (&format!("k8s.{kind}.name"), "invoices"),
            ("k8s.pod.name", "invoices-0"),
            ("k8s.container.name", "server"),
            ("k8s.container.status.last_terminated_reason", "OOMKilled"),
        ]);
        let point =
            json!({"timeUnixNano": "0", "asDouble": value, "attributes": otlp_attributes(labels)});
        json!({"resourceMetrics": [{
            "resource": {"attributes": resource},
            "scopeMetrics": [{"metrics": [{"name": name, "gauge": {"dataPoints": [point]}}]}],
        }]})
    }

    pub async fn run_healthy(&mut self, duration_s: i64) {
        let restarts = self.otlp_gauge("k8s.container.restarts", self.restarts, &[]);
        self.mesh.send_telemetry_for(&restarts, duration_s).await;
    }

    /// Simulates an OOM kill of the container `server` every ten seconds.
    pub async fn run_out_of_memory(&mut self, duration_s: i64) {
        for _ in 0..duration_s / 10 {
            self.run_healthy(10).await;
            self.restarts += 1;
        }
    }

    /// Returns the memory limits of the proxy and the server.
    pub fn memory_limits(&self) -> [Value; 2] {
        let workload = self.mesh.read_object(&self.workload);
        let containers = &workload["spec"]["template"]["spec"]["containers"];
        [0, 1].map(|index| containers[index]["resources"]["limits"]["memory"].clone())
    }
}

#[tokio::test]
async fn stateful_set_is_changed_after_approval_and_can_be_restored() {
    let mut invoices = InvoicesFixture::start("StatefulSet", Phase::Autonomous).await;
    invoices.run_out_of_memory(40).await;
    let asked = invoices.mesh.first_entry().await;
    let service = asked.proposal.action.service.to_string();
    assert_eq!(service, "east/billing/StatefulSet/invoices");
    assert_eq!(invoices.memory_limits(), ["64Mi", "256Mi"]);

    invoices.mesh.approve_first_entry().await;
    invoices.run_healthy(10).await;
    assert_eq!(invoices.memory_limits(), ["64Mi", "384Mi"]);

    let undo = Command::Undo {
        entry: asked.id,
        stop_epoch: 0,
    };
    invoices.mesh.submit(undo).await;
    invoices.run_healthy(10).await;
    assert_eq!(invoices.memory_limits(), ["64Mi", "256Mi"]);
    assert_eq!(
        invoices.mesh.first_entry().await.state,
        EntryState::RolledBack
    );
}

#[tokio::test]
async fn request_says_that_recreate_stops_all_pods_of_a_stateful_set() {
    let mut invoices = InvoicesFixture::start("StatefulSet", Phase::Autonomous).await;
    invoices.workload["spec"]["updateStrategy"] = json!({"type": "Recreate"});
    invoices.mesh.restore_spec(&invoices.workload, "kubectl");
    invoices.workload["status"]["observedGeneration"] = json!(2);
    invoices.mesh.set_status(&invoices.workload);
    invoices.run_out_of_memory(40).await;
    let asked = invoices.mesh.first_entry().await;
    assert_eq!(asked.cost_pods, 3, "{asked:?}");
    assert_has(&asked.proposal.sentence, &["stops all its pods at once"]);
}

#[tokio::test]
async fn limit_of_the_pod_is_raised_if_its_containers_have_none() {
    let move_limit = |pod: &mut Value| {
        pod["resources"] = pod["containers"][1]["resources"].clone();
        for container in pod["containers"].as_array_mut().unwrap() {
            container["resources"] = json!({});
        }
    };
    let mut invoices =
        InvoicesFixture::with_pod("Deployment", Phase::Assist, json!({}), move_limit).await;
    invoices.run_out_of_memory(40).await;
    invoices.mesh.approve_first_entry().await;
    invoices.run_healthy(10).await;
    let workload = invoices.mesh.read_object(&invoices.workload);
    let resources = &workload["spec"]["template"]["spec"]["resources"];
    assert_eq!(resources["limits"]["memory"], "384Mi");
    assert_eq!(invoices.memory_limits(), [Value::Null, Value::Null]);
}

#[tokio::test]
async fn overwritten_action_frees_its_budget_at_once_and_closes_with_its_fault() {
    let mut invoices = InvoicesFixture::start("Deployment", Phase::Assist).await;
    invoices.run_out_of_memory(40).await;
    invoices.mesh.approve_first_entry().await;
    invoices.run_out_of_memory(20).await;
    assert!(invoices.mesh.first_entry().await.holds_budget());

    invoices.mesh.restore_spec(&invoices.workload, "billing");
    invoices.run_out_of_memory(20).await;
    let entry = invoices.mesh.first_entry().await;
    assert!(!entry.holds_budget(), "{entry:?}");
    assert_has(entry.outcome.unwrap().why(), &["billing overwrote"]);

    invoices.workload["status"]["observedGeneration"] = json!(100);
    invoices.mesh.set_status(&invoices.workload);
    invoices.run_out_of_memory(300).await;
    assert!(invoices.mesh.first_entry().await.paging);
    invoices.run_healthy(1200).await;
    let entry = invoices.mesh.first_entry().await;
    assert_eq!(
        (entry.state, entry.paging, entry.helped()),
        (EntryState::Settled, false, None)
    );
}

#[tokio::test]
async fn proposal_warns_that_helm_would_revert_it() {
    let annotations = json!({"meta.helm.sh/release-name": "finance"});
    let mut invoices =
        InvoicesFixture::with_annotations("Deployment", Phase::Assist, annotations).await;
    invoices.run_out_of_memory(40).await;
    let sentence = invoices.mesh.first_entry().await.proposal.sentence;
    assert_has(&sentence, &["Helm", "finance", "revert"]);
}

#[tokio::test]
async fn unmanaged_certificate_pages_with_its_expiry_and_workload() {
    let mut invoices = InvoicesFixture::start("Deployment", Phase::Autonomous).await;
    let labels = [("tlscheck.x509.cn", "invoices-tls")];
    let time_left = invoices.otlp_gauge("tlscheck.time_left", 3 * 86_400, &labels);
    invoices.mesh.send_telemetry_for(&time_left, 90).await;
    assert_has(
        &invoices.mesh.pages(),
        &["billing/invoices", "3 days", "must be renewed manually"],
    );
}

#[tokio::test]
async fn a_takeover_repeats_no_incident_proposal_or_page() {
    for phase in [Phase::Observe, Phase::Assist] {
        let mut invoices = InvoicesFixture::start("Deployment", phase).await;
        let mut seen = Vec::new();
        for name in ["second", "third"] {
            invoices.run_out_of_memory(80).await;
            let mesh = &mut invoices.mesh;
            let (incidents, entries) = (mesh.incidents().await.len(), mesh.ledger().await.len());
            seen.push((incidents, entries, mesh.pages()));
            mesh.restart_agents(name);
        }
        assert_eq!((seen[0].0, seen[0].1), (1, 1), "{phase}");
        assert_eq!(seen[0], seen[1], "{phase}");
    }
}

#[tokio::test]
async fn volume_grows_only_if_its_storage_class_allows_it() {
    let mesh = InvoicesFixture::start("Deployment", Phase::Assist)
        .await
        .mesh;
    for (name, can_grow) in [("elastic", true), ("fixed", false)] {
        mesh.create_object(
            &json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": name}, "allowVolumeExpansion": can_grow}),
        );
        let spec = json!({"storageClassName": name, "resources": {"requests": {"storage": "1Gi"}}});
        let mut claim = kubernetes_object("v1", "PersistentVolumeClaim", name, &spec);
        claim["status"] = json!({"phase": "Bound"});
        mesh.create_object(&claim);
        let action = Action {
            service: ServiceId::new("east", "billing", "invoices"),
            remediation: Remediation::ExpandVolume {
                claim: name.into(),
                size_bytes: 2 << 30,
            },
        };
        match mesh.executor().prepare(&Work::Do { action }).await {
            Ok(_) if can_grow => {}
            Err(PortError::Refused { why, .. }) if !can_grow => {
                assert_has(&why, &["must support resize"]);
            }
            answer => panic!("{name}: {answer:?}"),
        }
    }
}
