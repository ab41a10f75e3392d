"""The images and objects of the cluster, and the users of each application."""

import contextlib
import functools
import http.client
import http.server
import io
import json
import random
import socketserver
import tarfile
import tempfile
import threading
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import images
import night_programs
import workloads
from node import CACHE, Node, download, install_from_conda, run
from shelf import charts
from shelf.charts import INSTANCE, RBAC, item
from whole_cluster import Application, Member
from workloads import LABEL, PORT, Json

GROUP, LEDGERS = "gateway.networking.k8s.io", "pay.example.com"
# Traefik 3.6 is built for this version.
CRD_URL = "https://raw.githubusercontent.com/kubernetes-sigs/gateway-api/v1.4.0/config/crd/standard/{}_{}.yaml"
CRD_KINDS = ("backendtlspolicies", "gatewayclasses", "gateways", "grpcroutes", "httproutes", "referencegrants")
CRD_SHA256 = "42f39b81ca59b92c1eb22abe159c413f93549675120a94693dd295a938623978"
PROXY, GATEWAYS, MAIN_GATEWAY = "traefik", "gateways", "public"
GOOD_TAG, BAD_TAG = "3.0.4", "3.1.0"
# The images that have a bad release.
BUGS = dict.fromkeys(("storefront", "quotes", "invoices"), "fails")
BUGS |= dict.fromkeys(("ledger", "cart", "wallet", "rates", "reviews"), "crashes")
BACKLOG_MAX = 10
STORE_HOST = "backups.example.com"


def in_namespace(namespace: str, name: str) -> Json:
    return {"namespace": namespace, "name": name}


def web(namespace: str, name: str, replicas: int = 1, **container: object) -> Json:
    probe = {"httpGet": {"path": "/healthz", "port": PORT}, "periodSeconds": 5, "timeoutSeconds": 5}
    serves = {"ports": [{"name": "http", "containerPort": PORT}], "readinessProbe": probe}
    return workloads.deployment(namespace, name, replicas, {"image": f"{name}:{GOOD_TAG}", **serves, **container})


def gateway(name: str) -> Json:
    listener = {"name": "web", "protocol": "HTTP", "port": charts.TRAEFIK_PORTS["web"], "hostname": "*.example.com"}
    listener |= {"allowedRoutes": {"namespaces": {"from": "All"}}}
    spec = {"gatewayClassName": PROXY, "listeners": [listener]}
    return item(f"{GROUP}/v1", "Gateway", in_namespace(GATEWAYS, name), spec=spec)


def account(namespace: str, name: str, groups: list[str], resources: list[str], verbs: str) -> Iterator[Json]:
    """Gives rights to the account of a workload."""
    shared = {"name": f"{name}-extra", "labels": {LABEL: namespace}}
    rule = {"apiGroups": groups, "resources": resources, "verbs": verbs.split()}
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": shared["name"]}
    subject = {"kind": "ServiceAccount", **in_namespace(namespace, name)}
    yield item(f"{RBAC}/v1", "ClusterRole", shared, rules=[rule])
    yield item(f"{RBAC}/v1", "ClusterRoleBinding", shared, roleRef=role, subjects=[subject])


@functools.cache
def install_crds(node: Node) -> None:
    """They must exist before anything watches their objects."""
    urls = [CRD_URL.format(GROUP, kind) for kind in CRD_KINDS]
    crds = download("the CRDs of the Gateway API", "PICKET_GATEWAY_CRDS", urls, CRD_SHA256)
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    names = {"kind": "Ledger", "plural": "ledgers"}
    spec = {"group": LEDGERS, "scope": "Namespaced", "names": names, "versions": versions}
    own = item("apiextensions.k8s.io/v1", "CustomResourceDefinition", {"name": f"ledgers.{LEDGERS}"}, spec=spec)
    run(
        [*node.kubectl, "apply", "--server-side", "--validate=false", "-f", "-"], f"{crds}\n---\n{json.dumps(own)}", 300
    )


@functools.cache
def load_base_images(node: Node) -> None:
    install_from_conda(CACHE / PROXY, [f"traefik={charts.TRAEFIK_TAG[1:]}"])
    # ldd calls this program static, although it needs the loader.
    files, moved = [CACHE / PROXY / "bin/traefik", *images.libraries_of([Path("/bin/sh")])], {CACHE / PROXY: "/"}
    images.load_with_shell(node.socket, f"traefik:{charts.TRAEFIK_TAG}", [], files, moved, [PROXY])
    with tempfile.TemporaryDirectory() as packages:
        images.load_python(node.socket, "gateway-base:local", Path(__file__).with_name("programs.py"), Path(packages))
        night_programs.load_image(node, "redis", Path(packages))


@functools.cache
def load_image(node: Node, image: str) -> None:
    name, tag = image.split(":")
    mode = {"worker": "work", "ledger-operator": "operate"}.get(name, "serve")
    base, script = "gateway-base:local", f"exec python3 -u /app/programs.py {mode}"
    if name.startswith("redis"):
        base = night_programs.image_of("redis")
        script = 'exec redis-server --save "" --hz 2 --protected-mode no'
        script = script if name == "redis" else "exec prometheus-redis-exporter --check-single-keys=orders"
    with io.BytesIO() as layer:
        with tarfile.open(fileobj=layer, mode="w") as archive:
            if mode == "operate":
                images.add_bytes(archive, "app/ledger.json", json.dumps(Ledger.deployment()).encode())
        variables = {"BUG": BUGS[name]} if tag == BAD_TAG else {}
        images.derive(node.socket, base, f"docker.io/library/{image}", layer.getvalue(), script, variables)


class Part(Application):
    """A workload in a namespace of its own, and what belongs to it. Several cases may happen to one part."""

    kind = "Deployment"
    requests_per_s: float = 0

    def __init__(self, namespace: str) -> None:
        self.namespace, self.name = namespace, namespace.partition("-")[2] or namespace
        self.lock, self.is_installed = threading.Lock(), False

    def objects(self) -> Iterable[Json]:
        return ()

    def members(self) -> Sequence[Member]:
        return [Member(self.kind, self.namespace, self.name)]

    def images(self) -> Iterable[str]:
        return ()

    def load_images(self, node: Node) -> None:
        load_base_images(node)
        for image in self.images():
            load_image(node, image)

    def install(self) -> None:
        with self.lock:
            if not self.is_installed:
                self.kubernetes.apply([workloads.namespace(self.namespace), *self.objects()])
            self.is_installed = True

    def visit(self) -> tuple[str, int, bool] | None:
        return None

    def kubectl(self, *arguments: str) -> str:
        return self.kubernetes.kubectl("--namespace", self.namespace, *arguments)


class Proxy(Part):
    @functools.cached_property
    def address(self) -> str:
        path = f"/api/v1/namespaces/{self.namespace}/services/{self.name}"
        return str(self.kubernetes.get(path)["spec"]["clusterIP"])


class Traefik(Proxy):
    arguments: tuple[str, ...] = ()

    def objects(self) -> Iterator[Json]:
        for one in charts.traefik(PROXY, charts.Values(arguments=self.arguments)):
            is_shared = LABEL in one["metadata"]["labels"]
            yield one if is_shared else one | {"metadata": one["metadata"] | {"namespace": PROXY}}


class TraefikWithGateways(Traefik):
    arguments = ("providers.kubernetesgateway",)

    def load_images(self, node: Node) -> None:
        install_crds(node)
        super().load_images(node)

    def objects(self) -> Iterator[Json]:
        yield from super().objects()
        kinds = [kind + part for kind in CRD_KINDS for part in ("", "/status")]
        yield from account(PROXY, PROXY, [GROUP], kinds, "get list watch update")
        spec = {"controllerName": "traefik.io/gateway-controller"}
        yield item(f"{GROUP}/v1", "GatewayClass", {"name": PROXY, "labels": {LABEL: PROXY}}, spec=spec)
        yield from (workloads.namespace(GATEWAYS), gateway(MAIN_GATEWAY))

    def members(self) -> Sequence[Member]:
        return [*super().members(), Member("Gateway", GATEWAYS, MAIN_GATEWAY)]

    def remove(self) -> None:
        names = [f"ledgers.{LEDGERS}", *(f"{kind}.{GROUP}" for kind in CRD_KINDS)]
        self.kubectl("delete", "customresourcedefinitions", "--ignore-not-found", *names)


TRAEFIK = TraefikWithGateways(PROXY)


class Web(Part):
    """A Deployment behind a Service and a route. Only the proxy measures its requests."""

    requests_per_s = 1
    gateway = MAIN_GATEWAY
    proxy: Proxy = TRAEFIK

    def workloads(self) -> Iterable[Json]:
        return [web(self.namespace, self.name)]

    def route(self) -> Json:
        spec = {
            "parentRefs": [in_namespace(GATEWAYS, self.gateway) | {"sectionName": "web"}],
            "hostnames": [f"{self.name}.example.com"],
            "rules": [{"backendRefs": [{"name": self.name, "port": PORT}]}],
        }
        return item(f"{GROUP}/v1", "HTTPRoute", in_namespace(self.namespace, self.name), spec=spec)

    def objects(self) -> Iterable[Json]:
        return [*self.workloads(), workloads.service(self.namespace, self.name), self.route()]

    def members(self) -> Sequence[Member]:
        names = [one["metadata"]["name"] for one in self.workloads() if one["kind"] == "Deployment"]
        return [Member("Deployment", self.namespace, name) for name in dict.fromkeys([self.name, *names])]

    def images(self) -> Iterable[str]:
        pods = [one["spec"]["template"]["spec"] for one in self.workloads() if one["kind"] == "Deployment"]
        own = [f"{self.name}:{tag}" for tag in (GOOD_TAG, BAD_TAG) if self.name in BUGS]
        return [*own, *(container["image"] for pod in pods for container in pod["containers"])]

    def visit(self) -> tuple[str, int, bool]:
        with contextlib.closing(http.client.HTTPConnection(self.proxy.address, timeout=15)) as connection:
            try:
                connection.request("GET", "/", headers={"Host": f"{self.name}.example.com"})
                answer = connection.getresponse()
                return "read", answer.status, answer.status == 200 and int(answer.read()) <= BACKLOG_MAX
            except (OSError, http.client.HTTPException):
                return "read", 0, False


class WithCanary(Web):
    """One of the Service's three pods belongs to a second Deployment."""

    requests_per_s = 2

    def workloads(self) -> Iterator[Json]:
        for name, track, replicas in ((self.name, "stable", 2), (f"{self.name}-canary", "canary", 1)):
            one, labels = web(self.namespace, self.name, replicas), {"app": self.name, "track": track}
            one["metadata"]["name"], one["spec"]["selector"]["matchLabels"] = name, labels
            one["spec"]["template"]["metadata"]["labels"] = labels
            yield one


class WithSuccessor(Web):
    def workloads(self) -> Iterable[Json]:
        name = f"{self.name}-next"
        return [*super().workloads(), web(self.namespace, name), workloads.service(self.namespace, name)]


class WithQueue(Web):
    """It puts orders into Redis. The worker's ConfigMap has a hash in its name, as with Kustomize."""

    def worker(self, config_map: str, queue: str) -> list[Json]:
        data = {"REDIS_HOST": "redis", "QUEUE": queue}
        container = {"image": f"worker:{GOOD_TAG}", "envFrom": [{"configMapRef": {"name": config_map}}]}
        settings = item("v1", "ConfigMap", in_namespace(self.namespace, config_map), data=data)
        return [settings, workloads.deployment(self.namespace, "worker", 1, container)]

    def workloads(self) -> Iterator[Json]:
        variables = [{"name": "REDIS_HOST", "value": "redis"}, {"name": "QUEUE", "value": "orders"}]
        yield web(self.namespace, self.name, env=variables)
        yield from self.worker("worker-7b2d9fk4hm", "orders")
        ports = [{"name": "redis", "containerPort": 6379}]
        redis = workloads.deployment(self.namespace, "redis", 1, {"image": "redis:7.0", "ports": ports})
        pod, ports = redis["spec"]["template"], [{"name": "metrics", "containerPort": 9121}]
        pod["metadata"]["labels"][INSTANCE] = "redis"
        exporter = {"name": "metrics", "image": "redis-exporter:1.45", "ports": ports}
        pod["spec"]["containers"].append(pod["spec"]["containers"][0] | exporter)
        service = workloads.service(self.namespace, "redis")
        service["spec"]["ports"] = [{"name": "redis", "port": 6379}]
        yield from (redis, service)


class Ledger(Web):
    """An operator makes its Deployment from an object of the kind Ledger."""

    @staticmethod
    def deployment() -> Json:
        one = web("", "ledger", image="ledger:VERSION")
        return one | {"spec": one["spec"] | {"strategy": {"type": "Recreate"}}}

    def workloads(self) -> Iterator[Json]:
        name = "ledger-operator"
        operator = workloads.deployment(self.namespace, name, 1, {"image": f"{name}:{GOOD_TAG}"})
        operator["spec"]["template"]["spec"] |= {"serviceAccountName": name, "automountServiceAccountToken": True}
        yield item("v1", "ServiceAccount", in_namespace(self.namespace, name))
        yield from account(self.namespace, name, ["apps", LEDGERS], ["deployments", "ledgers"], "list create patch")
        yield operator
        yield item(f"{LEDGERS}/v1", "Ledger", in_namespace(self.namespace, self.name), spec={"version": GOOD_TAG})

    def install(self) -> None:
        super().install()
        self.kubectl("wait", "--for=create", "--timeout=280s", f"deployment/{self.name}")


class Gateway(Part):
    """A Gateway, and the applications of both teams behind it."""

    kind = "Gateway"
    requests_per_s = 1.5

    def __init__(self, name: str, *behind: Web) -> None:
        super().__init__(GATEWAYS)
        self.name, self.behind = name, behind
        for one in behind:
            one.gateway = name

    def members(self) -> Sequence[Member]:
        return [*super().members(), *(member for one in self.behind for member in one.members())]

    def images(self) -> Iterable[str]:
        return [image for one in self.behind for image in one.images()]

    def install(self) -> None:
        for one in (TRAEFIK, *self.behind):
            one.kubernetes = self.kubernetes
            one.install()
        super().install()

    def objects(self) -> Iterable[Json]:
        return [gateway(self.name)]

    def visit(self) -> tuple[str, int, bool]:
        return random.choice(self.behind).visit()


class Backup(Part):
    """A CronJob that uploads to a store outside the cluster every minute."""

    kind = "CronJob"
    # How many more uploads the store refuses.
    refusals = 0.0
    last_status = 200

    def serve_store(self) -> int:
        backup = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                backup.last_status = 507 if backup.refusals else 200
                backup.refusals = max(0, backup.refusals - 1)
                self.send_response(backup.last_status)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        server = socketserver.TCPServer((self.kubernetes.node.address, 0), Handler)
        threading.Thread(target=server.serve_forever, args=(60,), daemon=True).start()
        return server.server_address[1]

    def objects(self) -> Iterable[Json]:
        script = f"echo uploading the dump; wget -qO- --post-data=dump http://{STORE_HOST}:{self.serve_store()}/dumps"
        container = {"name": self.name, "image": "busybox:local", "command": ["sh", "-c", script]}
        hosts = [{"ip": self.kubernetes.node.address, "hostnames": [STORE_HOST]}]
        pod = {"restartPolicy": "Never", "containers": [container], "hostAliases": hosts}
        job = {"spec": {"backoffLimit": 0, "template": {"spec": pod}}}
        spec = {"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": job}
        return [item("batch/v1", "CronJob", in_namespace(self.namespace, self.name), spec=spec)]


class Monitoring(Part):
    """Prometheus runs beside the cluster, so nothing but its silence shows that it has stopped."""

    kind = "Prometheus"
    is_running = True

    def switch(self, is_running: bool) -> None:
        self.is_running = is_running
        self.tape.note_prometheus(is_running)
