"""The objects in a team's repository, and the folder that Kustomize builds them from."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from sealed.shelf.programs import Program
from workloads import Json

USER = 10001


def item(version: str, kind: str, metadata: Json, **content: object) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **content}


@dataclass
class Workload:
    """A Deployment or StatefulSet with its Service, volume and generated ConfigMap. A release edits the fields."""

    program: Program
    namespace: str
    name: str
    kind: str = "Deployment"
    replicas: int = 1
    cpu: str = "500m"
    memory: str = "256Mi"
    variables: dict[str, str] = field(default_factory=dict)
    # These replace the program's files of the same name.
    files: dict[str, str] = field(default_factory=dict)
    # Variables that come from a generated Secret.
    secrets: dict[str, str] = field(default_factory=dict)
    # These replace keys of the container, of the pod and of the Service's spec.
    container: Json = field(default_factory=dict)
    pod: Json = field(default_factory=dict)
    service: Json = field(default_factory=dict)
    # A Secret that is kept out of the repository, and so has no hash in its name.
    mounted_secret: str = ""
    port: int = 0
    metrics_port: int = 0

    @property
    def labels(self) -> Json:
        return {"app": self.program.name, "site": self.name}

    @property
    def metadata(self) -> Json:
        return {"namespace": self.namespace, "name": self.name, "labels": self.labels}

    @property
    def all_files(self) -> dict[str, str]:
        return self.program.files | self.files

    def claim(self) -> Json:
        resources = {"requests": {"storage": f"{self.program.disk_mb}Mi"}}
        spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "local-path", "resources": resources}
        return item("v1", "PersistentVolumeClaim", self.metadata | {"name": f"{self.name}-data"}, spec=spec)

    def volumes(self) -> Iterator[Json]:
        if self.all_files:
            yield {"name": "config", "configMap": {"name": f"{self.name}-config"}}
        if self.program.disk_mb:
            yield {"name": "data", "persistentVolumeClaim": {"claimName": f"{self.name}-data"}}
        if self.mounted_secret:
            yield {"name": "secrets", "secret": {"secretName": self.mounted_secret}}

    def environment(self, variables: dict[str, str]) -> Json:
        sources = [{"secretRef": {"name": f"{self.name}-env"}}] if self.secrets else []
        return {"env": [{"name": key, "value": value} for key, value in variables.items()], "envFrom": sources}

    def template(self) -> Json:
        port, path = self.port or self.program.port, self.program.ready_path
        probe = {"httpGet": {"path": path, "port": port}} if path else {"tcpSocket": {"port": port}}
        container = {
            "name": self.program.name,
            "image": self.program.image,
            "imagePullPolicy": "IfNotPresent",
            "ports": [{"containerPort": port}],
            "resources": {
                "requests": {"cpu": "10m", "memory": "48Mi"},
                "limits": {"cpu": self.cpu, "memory": self.memory},
            },
            "readinessProbe": probe | {"periodSeconds": 10, "timeoutSeconds": 3},
            "volumeMounts": [{"name": one["name"], "mountPath": "/" + one["name"]} for one in self.volumes()],
            **self.environment(self.variables),
        }
        # The pod serves until the proxy has dropped it.
        container |= {} if self.program.disk_mb else {"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}
        pod = {"containers": [container | self.container], "volumes": list(self.volumes()), **pod_settings()}
        metrics = self.metrics_port or self.program.metrics_port
        annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": str(metrics)} if metrics else {}
        return {"metadata": {"labels": self.labels, "annotations": annotations}, "spec": pod | self.pod}

    def objects(self) -> Iterator[Json]:
        spec: Json = {"replicas": self.replicas, "selector": {"matchLabels": self.labels}, "template": self.template()}
        if self.kind == "StatefulSet":
            spec["serviceName"] = self.name
        elif self.program.disk_mb:
            spec["strategy"] = {"type": "Recreate"}
        yield item("apps/v1", self.kind, self.metadata, spec=spec)
        ports = [{"port": self.program.port, "targetPort": self.program.port}]
        yield item("v1", "Service", self.metadata, spec={"selector": self.labels, "ports": ports} | self.service)
        if self.program.disk_mb:
            yield self.claim()

    def job(self, name: str, image: str, variables: dict[str, str]) -> Json:
        resources = {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"cpu": "100m", "memory": "128Mi"}}
        container = {"name": name, "image": image, "resources": resources, **self.environment(variables)}
        pod = {"restartPolicy": "OnFailure", "containers": [container], **pod_settings()}
        metadata = {"namespace": self.namespace, "name": f"{self.name}-{name}"}
        return item("batch/v1", "Job", metadata, spec={"template": {"spec": pod}})


def pod_settings() -> Json:
    return {"securityContext": {"runAsUser": USER, "runAsGroup": USER}, "terminationGracePeriodSeconds": 10}


def write_kustomization(folder: Path, parts: Iterable[Workload], others: Iterable[Json]) -> None:
    objects, configs, secrets = list(others), [], []
    for part in parts:
        objects += part.objects()
        (folder / part.name).mkdir()
        for name, text in part.all_files.items():
            (folder / part.name / name).write_text(text)
        if files := [f"{part.name}/{name}" for name in part.all_files]:
            configs.append({"namespace": part.namespace, "name": f"{part.name}-config", "files": files})
        if literals := [f"{key}={value}" for key, value in part.secrets.items()]:
            secrets.append({"namespace": part.namespace, "name": f"{part.name}-env", "literals": literals})
    (folder / "objects.yaml").write_text("\n---\n".join(map(json.dumps, objects)))
    kustomization = {"resources": ["objects.yaml"], "configMapGenerator": configs, "secretGenerator": secrets}
    (folder / "kustomization.yaml").write_text(json.dumps(kustomization))
