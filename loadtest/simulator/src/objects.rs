//! Converts services to Kubernetes objects, and reads the relevant fields of these objects.

use crate::store::{ObjectKey, hash_text};
use crate::topology::{Controller, ServiceSpec};
use picket_core::quantity;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

/// The annotation that Picket adds to objects that it changes.
pub const ACTION_ID_ANNOTATION: &str = "picket.dev/action-id";
/// The annotation with the revision of a Deployment or `ReplicaSet`.
pub const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";
/// The label that connects pods to their `ReplicaSet`.
pub const POD_TEMPLATE_HASH: &str = "pod-template-hash";
/// The annotation of a Secret with the expiry time of its certificate (RFC 3339).
pub const NOT_AFTER_ANNOTATION: &str = "picket.dev/certificate-not-after";

/// Name of the proxy container.
pub const PROXY_CONTAINER_NAME: &str = "istio-proxy";
/// Image of the proxy container.
pub const PROXY_IMAGE: &str = "docker.io/istio/proxyv2:1.27.3";

/// Returns the key of a service's Deployment or `StatefulSet`.
#[must_use]
pub fn deployment_key(spec: &ServiceSpec) -> ObjectKey {
    ObjectKey::new(
        "apps/v1",
        spec.controller.as_str(),
        spec.namespace,
        spec.name,
    )
}

/// Returns the key of a service's volume claim.
#[must_use]
pub fn volume_claim_key(spec: &ServiceSpec) -> ObjectKey {
    ObjectKey::new(
        "v1",
        "PersistentVolumeClaim",
        spec.namespace,
        &spec.claim_name(),
    )
}

/// Returns the key of the Secret with a service's certificate.
#[must_use]
pub fn secret_key(spec: &ServiceSpec) -> ObjectKey {
    ObjectKey::new("v1", "Secret", spec.namespace, &spec.secret_name())
}

/// Returns the key of a service's cert-manager Certificate.
#[must_use]
pub fn certificate_key(spec: &ServiceSpec) -> ObjectKey {
    ObjectKey::new(
        "cert-manager.io/v1",
        "Certificate",
        spec.namespace,
        spec.name,
    )
}

fn labels(spec: &ServiceSpec) -> Value {
    let mut labels = json!({
        "app": spec.name,
        "app.kubernetes.io/name": spec.name,
        "picket.dev/tier": spec.tier.to_string(),
        "picket.dev/managed": if spec.managed { "true" } else { "false" },
    });
    if spec.scales_to_zero {
        labels["picket.dev/scale-to-zero"] = json!("true");
    }
    labels
}

/// Returns the initial Deployment or `StatefulSet` of a service, with the image tag `version`.
#[must_use]
pub fn deployment(spec: &ServiceSpec, version: &str) -> Value {
    let memory = format!("{}Mi", spec.memory_limit_mib);
    let cpu = format!("{}m", (spec.cpu_request() * 1000.0).round());
    // The CPU limit equals the usage at full load, above which requests queue. It must not be lower
    // than the CPU request, because the API server would reject that.
    let cpu_limit = format!(
        "{}m",
        (spec.full_load_cores.max(spec.cpu_request()) * 1000.0).round()
    );
    let mut pod_spec = json!({
        "containers": [{
            "name": spec.name,
            "image": format!("registry.local/{}:{version}", spec.name),
            "ports": [{"containerPort": 8080, "name": "http", "protocol": "TCP"}],
            "resources": {"requests": {"cpu": cpu, "memory": memory}, "limits": {"cpu": cpu_limit, "memory": memory}},
            "readinessProbe": {"httpGet": {"path": "/ready", "port": "http"}, "periodSeconds": 1},
        }],
        "restartPolicy": "Always",
        "terminationGracePeriodSeconds": 30,
    });
    if spec.program_name != spec.name {
        pod_spec["containers"][0]["env"] =
            json!([{"name": "OTEL_SERVICE_NAME", "value": spec.program_name}]);
    }
    if spec.volume_gib > 0 {
        pod_spec["volumes"] =
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": spec.claim_name()}}]);
        pod_spec["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    }
    if spec.certificate {
        if !pod_spec["volumes"].is_array() {
            pod_spec["volumes"] = json!([]);
        }
        if let Some(volumes) = pod_spec["volumes"].as_array_mut() {
            volumes.push(json!({"name": "tls", "secret": {"secretName": spec.secret_name()}}));
        }
    }
    if spec.has_proxy
        && let Some(containers) = pod_spec["containers"].as_array_mut()
    {
        containers
            .push(json!({"name": PROXY_CONTAINER_NAME, "image": PROXY_IMAGE, "ports": [{"containerPort": 15090, "name": "metrics", "protocol": "TCP"}]}));
    }
    if spec.controller == Controller::StatefulSet {
        return json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": spec.name, "namespace": spec.namespace, "labels": labels(spec), "annotations": {}},
            "spec": {
                "replicas": spec.replicas,
                "serviceName": spec.name,
                "podManagementPolicy": "OrderedReady",
                "revisionHistoryLimit": 10,
                "selector": {"matchLabels": {"app": spec.name}},
                "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
                "template": {"metadata": {"labels": labels(spec), "annotations": {}}, "spec": pod_spec},
            },
            "status": {"observedGeneration": 0},
        });
    }
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": spec.name, "namespace": spec.namespace, "labels": labels(spec), "annotations": {}},
        "spec": {
            "replicas": spec.replicas,
            "revisionHistoryLimit": 10,
            "progressDeadlineSeconds": 600,
            "selector": {"matchLabels": {"app": spec.name}},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "25%", "maxSurge": "25%"}},
            "template": {"metadata": {"labels": labels(spec), "annotations": {}}, "spec": pod_spec},
        },
        "status": {"observedGeneration": 0},
    })
}

/// Returns a namespace object.
#[must_use]
pub fn namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": {"name": name, "labels": {"kubernetes.io/metadata.name": name}, "annotations": {}},
        "spec": {"finalizers": ["kubernetes"]},
        "status": {"phase": "Active"},
    })
}

/// Returns a service's volume claim.
#[must_use]
pub fn volume_claim(spec: &ServiceSpec) -> Value {
    let size = format!("{}Gi", spec.volume_gib);
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": spec.claim_name(), "namespace": spec.namespace, "labels": labels(spec), "annotations": {}},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
            "storageClassName": "expandable",
            "volumeMode": "Filesystem",
            "volumeName": format!("pv-{}-{}", spec.namespace, spec.claim_name()),
        },
        "status": {"phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}},
    })
}

/// Returns the Secret with a service's certificate.
#[must_use]
pub fn secret(
    spec: &ServiceSpec,
    certificate_base64: &str,
    key_base64: &str,
    not_after: Timestamp,
) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": spec.secret_name(),
            "namespace": spec.namespace,
            "labels": labels(spec),
            "annotations": {
                "cert-manager.io/certificate-name": spec.name,
                "cert-manager.io/issuer-name": "internal-ca",
                "cert-manager.io/common-name": common_name(spec),
                NOT_AFTER_ANNOTATION: not_after.to_rfc3339(),
            },
        },
        "type": "kubernetes.io/tls",
        "data": {"tls.crt": certificate_base64, "tls.key": key_base64},
    })
}

/// Returns the common name in a service's certificate.
#[must_use]
pub fn common_name(spec: &ServiceSpec) -> String {
    format!("{}.{}.svc", spec.name, spec.namespace)
}

/// The fields of a Deployment that the simulation uses.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentView {
    /// Desired number of replicas.
    pub replicas: u32,
    /// Hash of the pod template. It is part of the `ReplicaSet`'s name.
    pub template_hash: String,
    /// Image of the first container. The requests and limits below also refer to that container.
    pub image: String,
    pub memory_limit_bytes: Option<f64>,
    pub memory_request_bytes: f64,
    pub cpu_request: f64,
    pub cpu_limit: Option<f64>,
    /// `maxUnavailable`, in pods.
    pub max_unavailable: u32,
    /// `maxSurge`, in pods.
    pub max_surge: u32,
}

impl DeploymentView {
    /// Reads the fields from a Deployment object.
    #[must_use]
    pub fn from_object(deployment: &Value) -> Self {
        let spec = &deployment["spec"];
        let container = &spec["template"]["spec"]["containers"][0];
        let resources = &container["resources"];
        let replicas = spec["replicas"].as_u64().map_or(1, |n| n.min(500) as u32);
        let rolling = &spec["strategy"]["rollingUpdate"];
        let (mut max_unavailable, max_surge) = if spec["strategy"]["type"] == "Recreate" {
            (replicas, 0)
        } else {
            (
                resolve_pod_count(&rolling["maxUnavailable"], replicas, f64::floor),
                resolve_pod_count(&rolling["maxSurge"], replicas, f64::ceil),
            )
        };
        if max_unavailable == 0 && max_surge == 0 {
            max_unavailable = 1;
        }
        let limit = quantity::parse_json_field(&resources["limits"]["memory"]);
        Self {
            replicas,
            template_hash: template_hash(&spec["template"]),
            image: container["image"].as_str().unwrap_or_default().to_owned(),
            memory_limit_bytes: limit,
            memory_request_bytes: quantity::parse_json_field(&resources["requests"]["memory"])
                .or(limit)
                .unwrap_or(0.0),
            cpu_request: quantity::parse_json_field(&resources["requests"]["cpu"]).unwrap_or(0.0),
            cpu_limit: quantity::parse_json_field(&resources["limits"]["cpu"]),
            max_unavailable,
            max_surge,
        }
    }
}

/// Returns a number of pods. The value can also be a percentage of the replicas, such as `25%` (the
/// default), which `round` rounds.
fn resolve_pod_count(value: &Value, replicas: u32, round: fn(f64) -> f64) -> u32 {
    if let Some(pods) = value.as_u64() {
        return pods.min(500) as u32;
    }
    let percent = value
        .as_str()
        .and_then(|text| text.strip_suffix('%'))
        .and_then(|text| text.parse::<f64>().ok())
        .unwrap_or(25.0);
    round(f64::from(replicas) * percent.clamp(0.0, 100.0) / 100.0) as u32
}

/// Returns a hash of ten letters for a pod template. It ignores the order of keys, empty fields,
/// and the label that the controller adds to the template of a `ReplicaSet`.
#[must_use]
pub fn template_hash(template: &Value) -> String {
    const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
    let mut text = String::new();
    write_canonical(template, &mut text);
    let mut hash = hash_text(&text);
    (0..10)
        .map(|_| {
            let letter = LETTERS[(hash % 27) as usize];
            hash /= 27;
            char::from(letter)
        })
        .collect()
}

fn write_canonical(value: &Value, text: &mut String) {
    use std::fmt::Write as _;
    match value {
        Value::Object(map) => {
            let mut keys: Vec<_> = map
                .keys()
                .filter(|key| *key != POD_TEMPLATE_HASH && *key != "creationTimestamp")
                .collect();
            keys.sort_unstable();
            text.push('{');
            for key in keys {
                let mut inner = String::new();
                write_canonical(&map[key], &mut inner);
                if !matches!(inner.as_str(), "{}" | "[]" | "null") {
                    // Writing to a string cannot fail.
                    let _ = write!(text, "{key}={inner};");
                }
            }
            text.push('}');
        }
        Value::Array(items) => {
            text.push('[');
            for item in items {
                write_canonical(item, text);
                text.push(',');
            }
            text.push(']');
        }
        other => text.push_str(&other.to_string()),
    }
}

/// Returns the tag of an image.
#[must_use]
pub fn image_tag(image: &str) -> &str {
    image.rsplit_once(':').map_or("", |(_, tag)| tag)
}

/// Returns the value of an annotation.
#[must_use]
pub fn annotation<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object["metadata"]["annotations"].get(name)?.as_str()
}
