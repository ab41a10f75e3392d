"""The entry proxies, and what Prometheus scrapes."""

import functools
import json
import re
from collections.abc import Iterable, Iterator

from node import eventually
from sealed.shelf.manifests import Workload, item
from sealed.shelf.overlays import Overlay
from sealed.shelf.programs import HAPROXY, Program
from take import START_TIMEOUT_S
from workloads import LABEL, Json

RBAC = "rbac.authorization.k8s.io"
HAPROXY_CONFIG = """\
global
  log stdout format raw local0
  maxconn 1000
  nbthread 1
defaults
  mode http
  log global
  option httplog
  option dontlognull
  option dontlog-normal
  option abortonclose
  retries 0
  timeout connect 2s
  timeout client 30s
  timeout server 10s
frontend stats
  bind :8404
  no log
  http-request use-service prometheus-exporter if { path /metrics }
frontend web
  bind :8000
"""


def targets(pods: Iterable[Json]) -> Iterator[Json]:
    """Scrapes as the job `kubernetes-pods` of the community's Prometheus chart does."""
    for pod in pods:
        metadata, status = pod["metadata"], pod["status"]
        if (port := metadata.get("annotations", {}).get("prometheus.io/port")) and status["phase"] == "Running":
            labels = {re.sub(r"\W", "_", key): value for key, value in metadata["labels"].items()}
            labels |= {"job": "kubernetes-pods", "namespace": metadata["namespace"], "pod": metadata["name"]}
            if "podIP" in status:
                yield {"targets": [f"{status['podIP']}:{port}"], "labels": labels | {"node": pod["spec"]["nodeName"]}}


def host_of(backend: Workload) -> str:
    return f"{backend.name}.example.org"


class Proxy(Overlay):
    requests_per_s = 0

    def add_route(self, backend: Workload) -> list[Json]:
        """Returns the objects that the application has to apply."""
        raise NotImplementedError

    def visit(self) -> None:
        return None

    @functools.cached_property
    def address(self) -> str:
        service = self.kubernetes.get(f"/api/v1/namespaces/{self.main.namespace}/services/{self.main.name}")
        return f"{service['spec']['clusterIP']}:{self.main.program.port}"


class Traefik(Proxy):
    """Its IngressClass has the name of its namespace."""

    def __init__(self, program: Program, namespace: str, watched: list[str]) -> None:
        provider = {"namespaces": watched, "ingressClass": namespace, "allowEmptyServices": True}
        config = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"web": {"address": ":8000"}, "metrics": {"address": ":8082"}},
            "metrics": {"prometheus": {"entryPoint": "metrics"}},
            "providers": {"kubernetesIngress": provider},
            "log": {"level": "WARN"},
        }
        files, pod = {"traefik.yml": json.dumps(config, indent=2)}, {"serviceAccountName": "traefik"}
        super().__init__(Workload(program, namespace, "traefik", files=files, pod=pod, metrics_port=8082))

    def add_route(self, backend: Workload) -> list[Json]:
        service = {"name": backend.name, "port": {"number": backend.program.port}}
        paths = [{"path": "/", "pathType": "Prefix", "backend": {"service": service}}]
        rules = [{"host": host_of(backend), "http": {"paths": paths}}]
        spec = {"ingressClassName": self.main.namespace, "rules": rules}
        return [item("networking.k8s.io/v1", "Ingress", backend.metadata, spec=spec)]

    def other_objects(self) -> Iterator[Json]:
        namespace = self.main.namespace
        shared = {"name": namespace, "labels": {LABEL: namespace}}
        rule = {
            "apiGroups": ["", "discovery.k8s.io", "networking.k8s.io"],
            "resources": "configmaps nodes namespaces services secrets endpoints endpointslices".split(),
            "verbs": ["get", "list", "watch"],
        }
        rule["resources"] += ["ingresses", "ingressclasses"]
        role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": namespace}
        account = {"kind": "ServiceAccount", "name": "traefik", "namespace": namespace}
        yield item("v1", "ServiceAccount", self.main.metadata)
        yield item(f"{RBAC}/v1", "ClusterRole", shared, rules=[rule])
        yield item(f"{RBAC}/v1", "ClusterRoleBinding", shared, roleRef=role, subjects=[account])
        yield item("networking.k8s.io/v1", "IngressClass", shared, spec={"controller": "traefik.io/ingress-controller"})


class HAProxy(Proxy):
    """Its file lists the Services, so the cluster has no Ingress."""

    def __init__(self, namespace: str) -> None:
        super().__init__(Workload(HAPROXY, namespace, "haproxy", cpu="150m"))
        self.routes = self.backends = ""
        self.services: list[str] = []

    def prepare(self) -> None:
        """HAProxy looks the names up once, at its start."""
        eventually(lambda: self.kubectl(self.main, "get", "services", *self.services), START_TIMEOUT_S, "the Services")

    def add_route(self, backend: Workload) -> list[Json]:
        name, address = backend.name, f"{backend.name}.{backend.namespace}.svc.cluster.local:{backend.program.port}"
        self.services.append(name)
        self.routes += f"  use_backend {name} if {{ hdr(host) -i {host_of(backend)} }}\n"
        self.backends += f"backend {name}\n  server {name} {address}\n"
        self.main.files = {"haproxy.cfg": HAPROXY_CONFIG + self.routes + self.backends}
        return []
