"""The objects that the charts render. They follow the defaults of each program's usual chart."""

import base64
import hashlib
import json
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from shelf.programs import PASSWORD, PROGRAMS, Probe
from workloads import LABEL, Json

CONFIG = Path(__file__).with_name("config")
USER = 1001
NAME, INSTANCE = "app.kubernetes.io/name", "app.kubernetes.io/instance"
RBAC = "rbac.authorization.k8s.io"
MOUNTS = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "config", "tmp")]
TRAEFIK_TAG = "v3.6.12"
TRAEFIK_PORTS = {"metrics": 9100, "traefik": 8080, "web": 8000}


@dataclass(frozen=True)
class Values:
    # An empty text or a zero stands for the program's default.
    tag: str = ""
    database_tag: str = ""
    strategy: str = ""
    readiness_path: str = ""
    port: int = 0
    nginx_tag: str = "1.22.1-r1"
    cpu: str = "750m"
    memory: str = "768Mi"
    user: int = USER
    variables: dict[str, str] = field(default_factory=dict)
    # A ConfigMap with further variables, which belongs to no release.
    variables_from: str = ""
    # Lines for the end of the program's first file.
    config: str = ""
    password: str = PASSWORD
    database_mb: int = 512
    has_ingress: bool = True
    # The first label of the Ingress's host, if it is not the namespace.
    host: str = ""
    ingress_annotations: dict[str, str] = field(default_factory=dict)
    # The Service that the Ingress leads to, if it is not the release's own.
    backend: str = ""
    # The name and the script of a CronJob. Its hour is far away.
    cron: tuple[str, str] | None = None
    # Further arguments of Traefik.
    arguments: tuple[str, ...] = ()


def item(version: str, kind: str, metadata: Json, **content: object) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


def labels_of(program: str, release: str, tag: str) -> Json:
    managed = {"app.kubernetes.io/managed-by": "Helm", "helm.sh/chart": f"{program}-1.0.0"}
    return {NAME: program, INSTANCE: release, "app.kubernetes.io/version": tag, **managed}


def selector_of(labels: Json) -> Json:
    return {key: labels[key] for key in (NAME, INSTANCE)}


def probe_of(probe: Probe, port: int, path: str = "") -> Json:
    match path or probe.what:
        case list(command):
            action: Json = {"exec": {"command": command}}
        case str(asked):
            action = {"httpGet": {"path": asked, "port": port}}
        case _:
            action = {"tcpSocket": {"port": port}}
    times = {"initialDelaySeconds": probe.delay_s, "periodSeconds": probe.period_s, "timeoutSeconds": probe.timeout_s}
    return action | times | {"failureThreshold": probe.failures}


def container_of(name: str, image: str, cpu: str = "150m", memory: str = "192Mi") -> Json:
    resources = {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"cpu": cpu, "memory": memory}}
    return {"name": name, "image": image, "resources": resources, "volumeMounts": MOUNTS}


def claim_of(size_mb: int) -> Json:
    resources = {"requests": {"storage": f"{size_mb}Mi"}}
    return {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-storage", "resources": resources}


def checksum_of(content: object) -> str:
    return hashlib.sha256(json.dumps(content).encode()).hexdigest()


@dataclass
class Part:
    """One workload of a release, with its ConfigMap and Service."""

    program: str
    name: str
    release: str
    values: Values
    port_name: str = "http"
    variables: list[Json] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.defaults = PROGRAMS[self.program]
        self.tag = self.values.tag or self.defaults.tag
        self.metadata: Json = {"name": self.name, "labels": labels_of(self.program, self.release, self.tag)}
        root = "/data/wordpress" if self.program == "wordpress" else "/var/lib/mediawiki"
        self.files = {
            name: (CONFIG / name).read_text().replace("DOCUMENT_ROOT", root) + self.values.config * (number == 0)
            for number, name in enumerate(self.defaults.files.split())
        }

    def containers(self) -> list[Json]:
        defaults, values = self.defaults, self.values
        variables = [*self.variables, *({"name": key, "value": value} for key, value in values.variables.items())]
        made = [
            container_of(self.program, f"{self.program}:{self.tag}", values.cpu, values.memory) | {"env": variables}
        ]
        if values.variables_from:
            made[0]["envFrom"] = [{"configMapRef": {"name": values.variables_from}}]
        if "nginx.conf" in self.files:
            made.append(container_of("nginx", f"nginx:{values.nginx_tag}"))
        port = values.port or defaults.port
        made[-1]["ports"] = [{"name": self.port_name, "containerPort": port}]
        made[-1]["livenessProbe"] = probe_of(defaults.liveness, port)
        made[-1]["readinessProbe"] = probe_of(defaults.readiness, port, values.readiness_path)
        if defaults.metrics and defaults.metrics[0] != defaults.port:
            made[0]["ports"].append({"name": "metrics", "containerPort": defaults.metrics[0]})
        if defaults.exporter:
            image, port = defaults.exporter
            made.append(container_of("metrics", image) | {"ports": [{"name": "metrics", "containerPort": port}]})
        return made

    def pod(self) -> Json:
        volumes: list[Json] = [{"name": "config", "configMap": {"name": self.name}}, {"name": "tmp", "emptyDir": {}}]
        user = {"runAsUser": self.values.user, "runAsGroup": self.values.user}
        settings = {"enableServiceLinks": False, "securityContext": user, "terminationGracePeriodSeconds": 10}
        return {"containers": self.containers(), "volumes": volumes, **settings}

    def spec(self, pod: Json, checksums: Json) -> Json:
        labels, annotations = self.metadata["labels"], {"checksum/config": checksum_of(self.files), **checksums}
        template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}
        return {"replicas": 1, "selector": {"matchLabels": selector_of(labels)}, "template": template}

    def objects(self) -> Iterator[Json]:
        yield item("v1", "ConfigMap", self.metadata, data=self.files)
        names = [port["name"] for one in self.containers() for port in one.get("ports", [])]
        metrics = self.defaults.exporter[1] if self.defaults.exporter else (self.defaults.metrics or (0,))[0]
        ports = [
            {"name": one, "port": metrics if one == "metrics" else self.defaults.port, "targetPort": one}
            for one in names
        ]
        yield item(
            "v1", "Service", self.metadata, spec={"selector": selector_of(self.metadata["labels"]), "ports": ports}
        )


def database(part: Part, size_mb: int) -> Iterator[Json]:
    yield from part.objects()
    headless = part.metadata | {"name": f"{part.name}-headless"}
    service = {"clusterIP": "None", "publishNotReadyAddresses": True, "ports": [{"port": part.defaults.port}]}
    yield item("v1", "Service", headless, spec=service | {"selector": selector_of(part.metadata["labels"])})
    claim = item("v1", "PersistentVolumeClaim", {"name": "data"}, spec=claim_of(size_mb))
    spec = part.spec(part.pod(), {}) | {"serviceName": headless["name"], "volumeClaimTemplates": [claim]}
    yield item("apps/v1", "StatefulSet", part.metadata, spec=spec)


def job_of(part: Part, pod: Json, name: str, script: str) -> Json:
    container = container_of(name, f"{part.program}:{part.tag}", "750m", "384Mi")
    container |= {"command": ["sh", "-c", f"TAG={part.tag}; {script}"], "env": part.variables}
    return {"backoffLimit": 2, "template": {"spec": pod | {"restartPolicy": "Never", "containers": [container]}}}


def application(program: str, name: str, values: Values, route: tuple[str, str], outside: str) -> Iterator[Json]:
    """`route` has the class and the host of the Ingress, and `outside` the address of other companies' hosts."""
    part, checksums = Part(program, name, name, values), {}
    if engine := part.defaults.database:
        store = Part(engine, f"{name}-{engine}", name, Values(tag=values.database_tag), engine)
        secret = {"password": base64.b64encode(values.password.encode()).decode()}
        yield item("v1", "Secret", store.metadata, data=secret)
        yield from database(store, values.database_mb)
        source = {"secretKeyRef": {"name": store.name, "key": "password"}}
        part.variables = [{"name": "DB_HOST", "value": store.name}, {"name": "DB_PASSWORD", "valueFrom": source}]
        checksums = {"checksum/secret": checksum_of(secret)}
    yield from part.objects()
    yield item("v1", "PersistentVolumeClaim", part.metadata, spec=claim_of(512))
    pod = part.pod()
    pod["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": name}})
    if "RATES_URL" in values.variables or values.cron:
        pod["hostAliases"] = [{"ip": outside, "hostnames": ["api.rates.example.com", "imap.example.com"]}]
    strategy = {"type": values.strategy or part.defaults.strategy}
    yield item("apps/v1", "Deployment", part.metadata, spec=part.spec(pod, checksums) | {"strategy": strategy})
    if values.has_ingress:
        backend = {"service": {"name": values.backend or name, "port": {"name": "http"}}}
        rule = {"host": route[1], "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
        metadata = part.metadata | {"annotations": values.ingress_annotations}
        yield item("networking.k8s.io/v1", "Ingress", metadata, spec={"ingressClassName": route[0], "rules": [rule]})
    if hook := part.defaults.hook:
        annotations = {"helm.sh/hook": "pre-upgrade", "helm.sh/hook-delete-policy": "before-hook-creation"}
        metadata = part.metadata | {"name": f"{name}-{hook[0]}", "annotations": annotations}
        yield item("batch/v1", "Job", metadata, spec=job_of(part, pod, *hook))
    if values.cron:
        schedule = {"schedule": f"0 0 1 {(time.gmtime().tm_mon + 5) % 12 + 1} *", "concurrencyPolicy": "Forbid"}
        spec = schedule | {"jobTemplate": {"spec": job_of(part, pod, *values.cron)}}
        yield item("batch/v1", "CronJob", part.metadata | {"name": f"{name}-{values.cron[0]}"}, spec=spec)


def traefik(namespace: str, values: Values) -> Iterator[Json]:
    """It has no access log, and metrics of entry points and services. Its class has the name of its namespace."""
    labels = labels_of("traefik", "traefik", TRAEFIK_TAG)
    metadata, shared = {"name": "traefik", "labels": labels}, {"name": namespace, "labels": labels | {LABEL: namespace}}
    options = [f"entryPoints.{name}.address=:{port}/tcp" for name, port in TRAEFIK_PORTS.items()]
    options += ["ping", "metrics.prometheus", "metrics.prometheus.entrypoint=metrics", "log.level=INFO"]
    options += [
        "providers.kubernetesingress.allowEmptyServices",
        f"providers.kubernetesingress.ingressClass={namespace}",
    ]
    options += ["global.checkNewVersion=false", "global.sendAnonymousUsage=false", *values.arguments]
    container = {
        "name": "traefik",
        "image": f"traefik:{TRAEFIK_TAG}",
        "args": [f"--{one}" for one in options],
        "ports": [{"name": name, "containerPort": port} for name, port in TRAEFIK_PORTS.items()],
        "resources": {"requests": {"cpu": "100m"}},
        "readinessProbe": probe_of(Probe("/ping", 2, 10, 2, 1), TRAEFIK_PORTS["traefik"]),
        "livenessProbe": probe_of(Probe("/ping", 2, 10, 2, 3), TRAEFIK_PORTS["traefik"]),
    }
    resources = [
        "configmaps",
        "nodes",
        "services",
        "secrets",
        "namespaces",
        "endpointslices",
        "ingresses",
        "ingressclasses",
    ]
    rule = {"apiGroups": ["", "discovery.k8s.io", "networking.k8s.io"], "resources": resources}
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": namespace}
    account = {"kind": "ServiceAccount", "name": "traefik", "namespace": namespace}
    template = {"metadata": {"labels": labels}, "spec": {"serviceAccountName": "traefik", "containers": [container]}}
    spec = {"replicas": 1, "selector": {"matchLabels": selector_of(labels)}, "template": template}
    port = {"name": "web", "port": 80, "targetPort": "web"}
    yield item("v1", "ServiceAccount", metadata)
    yield item(f"{RBAC}/v1", "ClusterRole", shared, rules=[rule | {"verbs": ["get", "list", "watch"]}])
    yield item(f"{RBAC}/v1", "ClusterRoleBinding", shared, roleRef=role, subjects=[account])
    yield item("networking.k8s.io/v1", "IngressClass", shared, spec={"controller": "traefik.io/ingress-controller"})
    yield item("apps/v1", "Deployment", metadata, spec=spec)
    yield item("v1", "Service", metadata, spec={"selector": selector_of(labels), "ports": [port]})
