//! The fields that checks may read. To give them another field, add a line.
//!
//! Never add a field that can hold a credential: literal environment values, commands, arguments,
//! headers of probes, options of volume drivers, other annotations. Do not add a field that changes on
//! its own either, such as a version, a heartbeat or a measurement: a quiet cluster sends nothing.

use super::credential;
use super::heap::heap_size;
use crate::Kind;
use crate::fields::array_at;
use Field::{AllOf, Derived, NamesOfOthers, Part, Whole};
use serde_json::Value;

#[derive(Copy, Clone)]
pub(super) enum Field {
    /// A field with everything in it.
    Whole(&'static str),
    /// An object, or a list of objects, with only these fields. With none, only its presence shows.
    Part(&'static str, Fields),
    /// A field that is computed from the object that gets it.
    Derived(&'static str, fn(&Value) -> Option<Value>),
    /// The fields of another list.
    AllOf(Fields),
    /// The presence of every other field that holds an object.
    NamesOfOthers,
}

type Fields = &'static [Field];

/// Returns `None` for reports, and for a kind that checks may not ask for.
pub(super) const fn fields_of(kind: Kind, is_created_from_template: bool) -> Option<Fields> {
    Some(match kind {
        Kind::Pod if is_created_from_template => POD_OF_WORKLOAD,
        Kind::ReplicaSet | Kind::Job if is_created_from_template => PART_OF_WORKLOAD,
        Kind::Pod => POD,
        Kind::Deployment
        | Kind::StatefulSet
        | Kind::DaemonSet
        | Kind::ReplicaSet
        | Kind::ReplicationController
        | Kind::Rollout
        | Kind::Job => WORKLOAD,
        Kind::CronJob => CRON_JOB,
        Kind::Node => NODE,
        Kind::Namespace | Kind::ApiService => &[METADATA],
        Kind::Service => SERVICE,
        Kind::HttpRoute => ROUTE,
        Kind::CiliumNetworkPolicy | Kind::CiliumClusterwideNetworkPolicy => &[
            METADATA,
            Part("spec", CILIUM_RULE),
            Part("specs", CILIUM_RULE),
        ],
        Kind::ConfigMap => &[
            METADATA,
            Derived("credentials", credential::keys_in_config_map),
        ],
        Kind::PersistentVolumeClaim => CLAIM,
        Kind::HorizontalPodAutoscaler => AUTOSCALER,
        Kind::Ingress | Kind::VerticalPodAutoscaler | Kind::NetworkPolicy | Kind::LimitRange => {
            &[METADATA, Whole("spec")]
        }
        Kind::PodDisruptionBudget => &[METADATA, Whole("spec"), Derived("isUsedUp", is_used_up)],
        Kind::ResourceQuota => &[METADATA, Whole("spec"), Part("status", &[Whole("used")])],
        Kind::PersistentVolume => &[
            METADATA,
            Part("spec", &[Whole("nodeAffinity"), Part("hostPath", &[])]),
        ],
        Kind::ServiceAccount => &[METADATA, Whole("automountServiceAccountToken")],
        Kind::Role | Kind::ClusterRole => &[METADATA, Whole("rules"), Whole("aggregationRule")],
        Kind::RoleBinding | Kind::ClusterRoleBinding => {
            &[METADATA, Whole("roleRef"), Whole("subjects")]
        }
        _ => return None,
    })
}

const METADATA: Field = Part(
    "metadata",
    &[
        Whole("name"),
        Whole("namespace"),
        Whole("labels"),
        Whole("creationTimestamp"),
        Whole("deletionTimestamp"),
        Part("ownerReferences", OWNER),
        ANNOTATIONS,
    ],
);

const ANNOTATIONS: Field = Derived("annotations", known_annotations);

/// The beginnings of the names of annotations with a known meaning, which is not confidential.
const KNOWN_ANNOTATIONS: [&str; 18] = [
    "container.apparmor.security.beta.kubernetes.io/",
    "container.seccomp.security.alpha.kubernetes.io/",
    "seccomp.security.alpha.kubernetes.io/pod",
    "picket.dev/except",
    "picket.dev/skip-",
    "kubescape.io/skip-",
    "kubernetes.io/ingress.class",
    // Whether a load balancer is reachable from the internet.
    "alb.ingress.kubernetes.io/scheme",
    "service.beta.kubernetes.io/aws-load-balancer-scheme",
    "service.beta.kubernetes.io/aws-load-balancer-internal",
    "service.beta.kubernetes.io/azure-load-balancer-internal",
    "networking.gke.io/load-balancer-type",
    "cloud.google.com/load-balancer-type",
    // What keeps a node autoscaler from removing a node.
    "cluster-autoscaler.kubernetes.io/safe-to-evict",
    "cluster-autoscaler.kubernetes.io/scale-down-disabled",
    "karpenter.sh/do-not-",
    // The size of a pod that a provider enforces and bills.
    "CapacityProvisioned",
    picket_core::autopilot::ADJUSTMENT_ANNOTATION,
];

fn known_annotations(metadata: &Value) -> Option<Value> {
    let all = metadata["annotations"].as_object()?.iter();
    let known: serde_json::Map<_, _> = all
        .filter(|(name, _)| KNOWN_ANNOTATIONS.iter().any(|own| name.starts_with(own)))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    (!known.is_empty()).then(|| known.into())
}

/// Whether a disruption budget allows no eviction at present.
fn is_used_up(budget: &Value) -> Option<Value> {
    let status = &budget["status"];
    (status["observedGeneration"].is_number() && status["disruptionsAllowed"] == 0)
        .then_some(Value::Bool(true))
}

const OWNER: Fields = &[
    Whole("apiVersion"),
    Whole("kind"),
    Whole("name"),
    Whole("controller"),
];

const WORKLOAD: Fields = &[
    METADATA,
    Part("spec", WORKLOAD_SPEC),
    Part("status", &[Whole("desiredNumberScheduled")]),
];

const WORKLOAD_SPEC: Fields = &[
    Whole("replicas"),
    Whole("parallelism"),
    Whole("paused"),
    Whole("suspend"),
    Whole("selector"),
    Whole("workloadRef"),
    Part("strategy", &[Whole("type"), Whole("rollingUpdate")]),
    Whole("updateStrategy"),
    Part("volumeClaimTemplates", CLAIM),
    Part(
        "template",
        &[
            Part("metadata", &[Whole("labels"), ANNOTATIONS]),
            Part("spec", POD_SPEC),
        ],
    ),
];

const PART_OF_WORKLOAD: Fields = &[METADATA, Part("spec", &[Whole("replicas")])];

const CRON_JOB: Fields = &[
    METADATA,
    Part(
        "spec",
        &[
            Whole("schedule"),
            Whole("timeZone"),
            Whole("suspend"),
            Part("jobTemplate", &[Part("spec", WORKLOAD_SPEC)]),
        ],
    ),
];

const POD: Fields = &[METADATA, Part("spec", POD_SPEC), POD_STATUS];

/// What the workload's template cannot tell: where the pod runs, its claims, its debugging
/// containers, its size after a resize, and what admission has added: a sidecar's size and
/// privilege, volumes, and rules for its placement.
const POD_OF_WORKLOAD: Fields = &[
    METADATA,
    Part(
        "spec",
        &[
            AllOf(PLACEMENT),
            Whole("resources"),
            Whole("overhead"),
            Part("containers", CONTAINER_OF_WORKLOAD),
            Part("initContainers", CONTAINER_OF_WORKLOAD),
            Part("ephemeralContainers", CONTAINER),
            Part(
                "volumes",
                &[
                    Whole("name"),
                    Whole("persistentVolumeClaim"),
                    Part("emptyDir", &[Whole("medium")]),
                    Part("hostPath", &[]),
                ],
            ),
        ],
    ),
    POD_STATUS,
];

const POD_STATUS: Field = Part(
    "status",
    &[
        Whole("phase"),
        Part("containerStatuses", CONTAINER_STATUS),
        Part("initContainerStatuses", CONTAINER_STATUS),
        Derived("resizePending", why_resize_waits),
    ],
);

/// The resources that are in force, and how the last run ended.
const CONTAINER_STATUS: Fields = &[
    Whole("name"),
    Whole("resources"),
    Part("lastState", &[Part("terminated", &[Whole("reason")])]),
];

fn why_resize_waits(status: &Value) -> Option<Value> {
    // Before Kubernetes 1.33, the kubelet sets this field instead of a condition.
    if let Some(reason @ ("Deferred" | "Infeasible")) = status["resize"].as_str() {
        return Some(reason.into());
    }
    let mut conditions = array_at(status, "/conditions").iter();
    let pending = conditions.find(|c| c["type"] == "PodResizePending" && c["status"] == "True")?;
    Some(pending["reason"].as_str().unwrap_or("Deferred").into())
}

const AUTOSCALER: Fields = &[
    METADATA,
    Whole("spec"),
    Part(
        "status",
        &[
            Whole("currentReplicas"),
            Whole("lastScaleTime"),
            Part("conditions", &[Whole("type"), Whole("status")]),
        ],
    ),
];

const PLACEMENT: Fields = &[
    Whole("nodeName"),
    Whole("nodeSelector"),
    Whole("affinity"),
    Whole("tolerations"),
    Whole("topologySpreadConstraints"),
    Part("resourceClaims", &[]),
];

const POD_SPEC: Fields = &[
    AllOf(PLACEMENT),
    Whole("priorityClassName"),
    Whole("runtimeClassName"),
    Whole("restartPolicy"),
    Whole("os"),
    Whole("resources"),
    Whole("overhead"),
    Whole("serviceAccountName"),
    Whole("serviceAccount"),
    Whole("automountServiceAccountToken"),
    Whole("hostNetwork"),
    Whole("dnsPolicy"),
    Whole("dnsConfig"),
    Whole("hostPID"),
    Whole("hostIPC"),
    Whole("hostUsers"),
    Whole("shareProcessNamespace"),
    Whole("securityContext"),
    Part("containers", CONTAINER),
    Part("initContainers", CONTAINER),
    Part("ephemeralContainers", CONTAINER),
    Part("volumes", VOLUME),
];

const CONTAINER_SIZE: Fields = &[Whole("name"), Whole("resources"), Whole("restartPolicy")];

const CONTAINER_OF_WORKLOAD: Fields = &[
    AllOf(CONTAINER_SIZE),
    Part("securityContext", &[Whole("privileged")]),
];

const CONTAINER: Fields = &[
    AllOf(CONTAINER_SIZE),
    Whole("image"),
    Whole("imagePullPolicy"),
    Whole("ports"),
    Whole("securityContext"),
    Part(
        "env",
        &[
            Whole("name"),
            Whole("valueFrom"),
            Derived("credential", credential::in_variable),
        ],
    ),
    Whole("envFrom"),
    Derived("heap", heap_size),
    Derived("credentials", credential::in_arguments),
    Part(
        "volumeMounts",
        &[
            Whole("name"),
            Whole("mountPath"),
            Whole("readOnly"),
            Whole("mountPropagation"),
        ],
    ),
    Part("livenessProbe", HANDLER),
    Part("readinessProbe", HANDLER),
    Part("startupProbe", HANDLER),
    Part(
        "lifecycle",
        &[Part("postStart", HANDLER), Part("preStop", HANDLER)],
    ),
];

/// The host that a probe or a hook makes the kubelet connect to.
const HANDLER: Fields = &[
    Part("httpGet", &[Whole("host")]),
    Part("tcpSocket", &[Whole("host")]),
];

const VOLUME: Fields = &[
    Whole("name"),
    Whole("hostPath"),
    Whole("emptyDir"),
    Whole("persistentVolumeClaim"),
    Part("secret", &[Whole("secretName")]),
    Part("configMap", &[Whole("name")]),
    Part(
        "projected",
        &[Part(
            "sources",
            &[
                Whole("serviceAccountToken"),
                Part("secret", &[Whole("name")]),
            ],
        )],
    ),
    NamesOfOthers,
];

/// Which pods and directions a rule covers. Its details can contain HTTP headers.
const CILIUM_RULE: Fields = &[
    Whole("endpointSelector"),
    Whole("enableDefaultDeny"),
    Part("ingress", CILIUM_TRAFFIC),
    Part("ingressDeny", &[]),
    Part("egress", CILIUM_TRAFFIC),
    Part("egressDeny", &[]),
];

const CILIUM_TRAFFIC: Fields = &[
    Whole("fromEntities"),
    Whole("toEntities"),
    Part("toPorts", &[]),
    Part("icmps", &[]),
];

/// Where a route leads. Its matches and filters can contain HTTP headers.
const ROUTE: Fields = &[
    METADATA,
    Part(
        "spec",
        &[
            Part("parentRefs", REFERENCE),
            Part("rules", &[Part("backendRefs", REFERENCE)]),
        ],
    ),
];

const REFERENCE: Fields = &[Whole("kind"), Whole("namespace"), Whole("name")];

const NODE: Fields = &[
    METADATA,
    Part(
        "spec",
        &[Whole("providerID"), Whole("unschedulable"), Whole("taints")],
    ),
    Part("status", &[Whole("capacity"), Whole("allocatable")]),
];

const SERVICE: Fields = &[
    METADATA,
    Part(
        "spec",
        &[
            Whole("type"),
            Whole("selector"),
            Whole("ports"),
            Whole("clusterIP"),
            Whole("externalName"),
            Whole("externalIPs"),
            Whole("loadBalancerClass"),
            Whole("loadBalancerSourceRanges"),
        ],
    ),
];

const CLAIM: Fields = &[
    METADATA,
    Part(
        "spec",
        &[
            Whole("accessModes"),
            Whole("resources"),
            Whole("storageClassName"),
            Whole("volumeName"),
        ],
    ),
    Part("status", &[Whole("phase"), Whole("capacity")]),
];
