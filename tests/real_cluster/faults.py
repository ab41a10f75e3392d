"""The faults of the test `changes`. Each has a namespace of its name, which begins as `edits.APPLICATION`."""

import json
from dataclasses import dataclass
from enum import Enum

import workloads
from edits import (
    BUDGET,
    CONTAINER,
    FRONT_TO_API,
    HOST,
    INGRESS,
    POD,
    TAINT,
    Change,
    Create,
    Delete,
    Edit,
    Evict,
    new,
    pods_of,
    quota,
    release,
    restart,
    server,
    variable,
    workload,
)
from workloads import PORT, Json


class Way(Enum):
    """The expected way back. Those that Picket takes itself have the name of their remedy."""

    REVERT = "revert_change"
    ROLLBACK = "rollback"
    SCALE = "scale"
    PERSON = "command or manifest"
    NONE = "none"


@dataclass(frozen=True)
class Fault:
    name: str
    # The cause. Picket must name its object, and one of the fields that it edits.
    change: Change
    way: Way
    # The first comes just before the fault, and the second just after it.
    harmless: tuple[Change, Change]
    # How the namespace differs from the others before the fault.
    setup: tuple[Change, ...] = ()
    # What makes the change take effect.
    trigger: Change | Evict | None = None
    # True if the change is made when the warm-up begins, long before its trigger.
    is_dormant: bool = False
    # True if Picket may not read the object's content, and so can name no field.
    is_opaque: bool = False
    # The CronJob that makes the change, again and again.
    repeated_by: str = ""


# Harmless changes.
SERVICE_NOTE = Edit("Service", "api", {"/metadata/annotations/example.com~1owner": "checkout"})
SECOND_PORT = Edit("Service", "api", {"/spec/ports/1": {"name": "plain", "port": 80, "targetPort": PORT}})
UNREAD_KEY = Edit("ConfigMap", "settings", {"/data/banner": "Closed on Sunday"})
TEAM_LABEL = Edit("Deployment", "api", {"/metadata/labels/team": "checkout"})
SHORT_HISTORY = Edit("Deployment", "api", {"/spec/revisionHistoryLimit": 5})
COST_LABEL = Edit("Namespace", "", {"/metadata/labels/cost-center": "retail"})
INGRESS_NOTE = Edit("Ingress", "shop", {"/metadata/annotations/example.com~1owner": "web"})
ROOMY_QUOTA = quota("roomy", "8Gi")
OTHER_POLICY = new("NetworkPolicy", "batch", spec=pods_of("batch") | {"policyTypes": ["Ingress"]})
OTHER_ROLE = new("Role", "viewer", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}])

EVICTION = Evict("api")
# Without this, the old pod would go on serving beside a new one that never becomes ready.
NO_SURGE = Edit("Deployment", "api", {"/spec/strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}})
# It answers every request with 404.
ADMIN = workload("admin", workloads.shell(f"httpd -f -p {PORT} -h /tmp & wait"), tier="backend")
DENY_ALL = new("NetworkPolicy", "deny-all", spec={"podSelector": {}, "policyTypes": ["Ingress"]})
DNS = {"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}]}
EGRESS = {"policyTypes": ["Egress"], "egress": [DNS, {"to": [pods_of("api")]}, {"ports": [{"port": 4318}]}]}
ROUTE = {"parentRefs": [{"name": "edge"}], "hostnames": [HOST]}
LIMITS = {"type": "Container", "max": {"memory": "1Gi"}, "default": {"memory": "64Mi"}}
# Three pods carry the load, and one refuses half of it.
THREE_PODS = (Edit("Deployment", "api", {"/spec/replicas": 3}), variable("api", "REQUESTS_PER_S_MAX", "0.5"))
FLAGS = (
    new("ConfigMap", "flags", data={"new-checkout": "off"}),
    Edit("Deployment", "api", {f"{POD}/volumes": [{"name": "flags", "configMap": {"name": "flags"}}]}),
    Edit("Deployment", "api", {f"{CONTAINER}/volumeMounts": [{"name": "flags", "mountPath": "/flags"}]}),
    variable("api", "FLAG_FILE", "/flags/new-checkout"),
)
PASSWORD = (
    new("Secret", "database", stringData={"password": "correct"}),
    variable("api", "PASSWORD", {"secretKeyRef": {"name": "database", "key": "password"}}),
)


def api_service(pointer: str, value: object) -> Edit:
    return Edit("Service", "api", {pointer: value})


def api_template(pointer: str, value: object) -> Edit:
    return Edit("Deployment", "api", {pointer: value})


def account(name: str, resource: str, verb: str) -> tuple[Change, ...]:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name}
    return (
        new("ServiceAccount", name),
        new("Role", name, rules=[{"apiGroups": [""], "resources": [resource], "verbs": [verb]}]),
        new("RoleBinding", name, roleRef=role, subjects=[{"kind": "ServiceAccount", "name": name}]),
    )


READS_CLUSTER = (
    *account("api", "configmaps", "get"),
    Edit("Deployment", "api", {f"{POD}/serviceAccountName": "api", f"{POD}/automountServiceAccountToken": True}),
    variable("api", "READS", "configmaps/settings"),
)


def autoscaler(name: str, replicas_min: int, replicas_max: int) -> Create:
    """The node has no metrics API, so an autoscaler only enforces its bounds."""
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
    spec = {"scaleTargetRef": target, "minReplicas": replicas_min, "maxReplicas": replicas_max}
    return new("HorizontalPodAutoscaler", name, spec=spec)


def absent_webhook(kind: str, namespace: str, failure_policy: str) -> Create:
    webhook = {
        "name": "pods.example.com",
        "clientConfig": {"service": {"namespace": namespace, "name": "admission"}},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]}],
        "failurePolicy": failure_policy,
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    return new(f"{kind}WebhookConfiguration", namespace, webhooks=[webhook])


def patching_cron_job(name: str, path: str, patch: list[Json]) -> Create:
    pod = server(name, {"PATCHES": path, "PATCH": json.dumps(patch)}).object["spec"]["template"]["spec"]
    pod["containers"][0] |= {"readinessProbe": None, "lifecycle": None, "ports": None}
    pod |= {"serviceAccountName": name, "automountServiceAccountToken": True, "restartPolicy": "Never"}
    job = {"spec": {"template": {"spec": pod}}}
    return new("CronJob", name, spec={"schedule": "* * * * *", "suspend": True, "jobTemplate": job})


# The faults begin in this order, so the slow ones come first.
FAULTS = (
    Fault(
        "cron-job-repeats",
        api_service("/spec/ports/0/targetPort", 9090),
        Way.REVERT,
        (UNREAD_KEY, TEAM_LABEL),
        (
            *account("port-sync", "services", "patch"),
            patching_cron_job(
                "port-sync", "services/api", [{"op": "add", "path": "/spec/ports/0/targetPort", "value": 9090}]
            ),
        ),
        Edit("CronJob", "port-sync", {"/spec/suspend": False}),
        repeated_by="port-sync",
    ),
    # Configuration.
    Fault(
        "mounted-flag",
        Edit("ConfigMap", "flags", {"/data/new-checkout": "on"}),
        Way.REVERT,
        (SERVICE_NOTE, UNREAD_KEY),
        FLAGS,
    ),
    Fault(
        "dormant-setting",
        Edit("ConfigMap", "settings", {"/data/failing": "1"}),
        Way.REVERT,
        (SECOND_PORT, TEAM_LABEL),
        trigger=EVICTION,
        is_dormant=True,
    ),
    Fault(
        "wrong-address",
        Edit("ConfigMap", "settings", {"/data/upstream": f"http://api-v2:{PORT}"}),
        Way.REVERT,
        (UNREAD_KEY, SERVICE_NOTE),
        trigger=restart("front"),
    ),
    Fault(
        "missing-key",
        Edit("ConfigMap", "settings", {"/data/delay": None}),
        Way.REVERT,
        (UNREAD_KEY, ROOMY_QUOTA),
        trigger=EVICTION,
    ),
    Fault(
        "unreadable-setting",
        Edit("ConfigMap", "settings", {"/data/delay": "20ms"}),
        Way.NONE,
        (SERVICE_NOTE, COST_LABEL),
        trigger=EVICTION,
        is_opaque=True,
    ),
    Fault(
        "rotated-secret",
        Edit("Secret", "database", {"/data/password": "d3Jvbmc="}),
        Way.NONE,
        (UNREAD_KEY, TEAM_LABEL),
        PASSWORD,
        EVICTION,
        is_opaque=True,
    ),
    # Admission and scheduling.
    Fault(
        "lowered-quota",
        Edit("ResourceQuota", "compute", {"/spec/hard/requests.memory": "100Mi"}),
        Way.PERSON,
        (ROOMY_QUOTA, COST_LABEL),
        (quota("compute", "1Gi"),),
        EVICTION,
    ),
    Fault(
        "limit-range",
        Edit("LimitRange", "sizes", {"/spec/limits/0/max/memory": "100Mi"}),
        Way.PERSON,
        (ROOMY_QUOTA, TEAM_LABEL),
        (new("LimitRange", "sizes", spec={"limits": [LIMITS]}),),
        EVICTION,
    ),
    Fault(
        "pod-security",
        Edit("Namespace", "", {"/metadata/labels/pod-security.kubernetes.io~1enforce": "restricted"}),
        Way.PERSON,
        (COST_LABEL, ROOMY_QUOTA),
        trigger=EVICTION,
    ),
    Fault(
        "new-webhook",
        absent_webhook("Validating", "new-webhook", "Fail"),
        Way.PERSON,
        (absent_webhook("Mutating", "new-webhook", "Ignore"), SERVICE_NOTE),
        trigger=EVICTION,
    ),
    Fault(
        "node-taint",
        Edit("Node", "", {"/spec/taints": [{"key": TAINT, "value": "batch", "effect": "NoExecute"}]}),
        Way.PERSON,
        (BUDGET, COST_LABEL),
        (api_template(f"{POD}/tolerations", []),),
    ),
    # Routes from outside.
    Fault(
        "ingress-path",
        Edit("Ingress", "shop", {"/spec/rules/0/http/paths/0/path": "/v2"}),
        Way.REVERT,
        (INGRESS_NOTE, SERVICE_NOTE),
        (INGRESS,),
    ),
    Fault(
        "ingress-backend",
        Edit("Ingress", "shop", {"/spec/rules/0/http/paths/0/backend/service/name": "frontend"}),
        Way.REVERT,
        (SECOND_PORT, INGRESS_NOTE),
        (INGRESS,),
    ),
    Fault(
        "route-port",
        Edit("HTTPRoute", "shop", {"/spec/rules/0/backendRefs/0/port": 8443}),
        Way.PERSON,
        (UNREAD_KEY, COST_LABEL),
        (new("HTTPRoute", "shop", spec=ROUTE | {"rules": [{"backendRefs": [{"name": "front", "port": PORT}]}]}),),
    ),
    # Replicas.
    Fault(
        "autoscaler-bounds",
        Edit("HorizontalPodAutoscaler", "api", {"/spec/minReplicas": 1, "/spec/maxReplicas": 1}),
        Way.REVERT,
        (BUDGET, SERVICE_NOTE),
        (*THREE_PODS, autoscaler("api", 3, 4)),
    ),
    Fault("no-replicas", Edit("Deployment", "api", {"/spec/replicas": 0}), Way.SCALE, (SHORT_HISTORY, UNREAD_KEY)),
    # Pod templates.
    Fault(
        "missing-image",
        api_template(f"{CONTAINER}/image", "service:2.0"),
        Way.ROLLBACK,
        (UNREAD_KEY, SERVICE_NOTE),
        (NO_SURGE,),
    ),
    Fault(
        "probe-port",
        api_template(f"{CONTAINER}/readinessProbe/httpGet/port", 8081),
        Way.ROLLBACK,
        (SECOND_PORT, TEAM_LABEL),
        (NO_SURGE,),
    ),
    Fault(
        "node-selector",
        api_template(f"{POD}/nodeSelector", {"disk": "ssd"}),
        Way.ROLLBACK,
        (ROOMY_QUOTA, COST_LABEL),
        (NO_SURGE,),
    ),
    Fault(
        "hanging-init",
        api_template(
            f"{POD}/initContainers",
            [{"name": "wait", "image": "busybox:local", "imagePullPolicy": "Never", "command": ["sleep", "86400"]}],
        ),
        Way.ROLLBACK,
        (SHORT_HISTORY, UNREAD_KEY),
        (NO_SURGE,),
    ),
    Fault("variable-twice", variable("front", "UPSTREAM", "http://api:80"), Way.ROLLBACK, (SERVICE_NOTE, TEAM_LABEL)),
    Fault(
        "dns-policy",
        Edit("Deployment", "front", {f"{POD}/dnsPolicy": "Default"}),
        Way.ROLLBACK,
        (release("api"), SERVICE_NOTE),
    ),
    Fault(
        "pod-label",
        api_template("/spec/template/metadata/labels/tier", "internal"),
        Way.ROLLBACK,
        (SECOND_PORT, UNREAD_KEY),
        (api_service("/spec/selector/tier", "backend"),),
    ),
    # Rights.
    Fault(
        "role-verb",
        Edit("Role", "api", {"/rules/0/verbs": ["list"]}),
        Way.PERSON,
        (OTHER_ROLE, SERVICE_NOTE),
        READS_CLUSTER,
    ),
    Fault("deleted-binding", Delete("RoleBinding", "api"), Way.PERSON, (UNREAD_KEY, OTHER_ROLE), READS_CLUSTER),
    # NetworkPolicies.
    Fault("default-deny", DENY_ALL, Way.PERSON, (OTHER_POLICY, SERVICE_NOTE)),
    Fault(
        "policy-peer",
        Edit("NetworkPolicy", "front-to-api", {"/spec/ingress/0/from/0/podSelector/matchLabels/app": "frontend"}),
        Way.PERSON,
        (release("api"), OTHER_POLICY),
        (FRONT_TO_API,),
    ),
    Fault(
        "blocked-dns",
        Edit("NetworkPolicy", "front-out", {"/spec/egress/0": None}),
        Way.PERSON,
        (FRONT_TO_API, SECOND_PORT),
        (new("NetworkPolicy", "front-out", spec=pods_of("front") | EGRESS),),
    ),
    Fault(
        "deleted-allowance",
        Delete("NetworkPolicy", "front-to-api"),
        Way.PERSON,
        (OTHER_POLICY, TEAM_LABEL),
        (DENY_ALL, FRONT_TO_API),
    ),
    # Services.
    Fault("target-port", api_service("/spec/ports/0/targetPort", 8081), Way.REVERT, (release("api"), UNREAD_KEY)),
    Fault("service-port", api_service("/spec/ports/0/port", 8000), Way.REVERT, (FRONT_TO_API, SERVICE_NOTE)),
    Fault(
        "named-port",
        api_service("/spec/ports/0/targetPort", "web"),
        Way.REVERT,
        (SECOND_PORT, BUDGET),
        (api_service("/spec/ports/0/targetPort", "http"),),
    ),
    Fault("protocol", api_service("/spec/ports/0/protocol", "UDP"), Way.REVERT, (ROOMY_QUOTA, SHORT_HISTORY)),
    Fault("selector-typo", api_service("/spec/selector/app", "apy"), Way.REVERT, (TEAM_LABEL, release("front"))),
    Fault(
        "wide-selector",
        api_service("/spec/selector", {"tier": "backend"}),
        Way.REVERT,
        (SERVICE_NOTE, COST_LABEL),
        (ADMIN,),
    ),
    Fault(
        "external-name",
        Edit("Service", "api", {"/spec/type": "ExternalName", "/spec/externalName": "api.moved.svc.cluster.local"}),
        Way.REVERT,
        (UNREAD_KEY, OTHER_POLICY),
    ),
    Fault("deleted-service", Delete("Service", "api"), Way.PERSON, (TEAM_LABEL, FRONT_TO_API)),
)
