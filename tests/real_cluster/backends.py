"""Runs the test `backends`: bad releases that only a proxy measures, with Picket beside them (README.md).

It passes if each fault's only offer is the rollback of its culprit, that ends the fault, and no bystander gets a page
or an offer.
"""

import argparse
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import images
import night_programs
import shelf.live
import workloads
from gateway.applications import PROXY, Proxy, Traefik, Web, WithCanary, in_namespace
from gateway.faults import bad_release
from node import Node
from shelf.charts import INSTANCE, item
from shelf.releases import targets
from take import FAULTY_SHARE_MIN, Periods, pause
from tape import Tape
from whole_cluster import Case, WholeCluster
from workloads import LABEL, PORT, Json

NAME = "backends"
PERIODS = Periods(healthy_s=75, fault_s=240, good_s=15, after_s=15)
STAGGER_S = 25
HAPROXY_IMAGE = "haproxy:2.6"
METRICS_PORT = 9101
# How haproxytech/kubernetes-ingress and jcmoraisjr/haproxy-ingress name a backend.
BY_PORT_NAME, BY_PORT_NUMBER = "{}_svc_{}_http", f"{{}}_{{}}_{PORT}"
HAPROXY_CONFIG = f"""global
  maxconn 500
  nbthread 1
defaults
  mode http
  timeout connect 2s
  timeout client 60s
  timeout server 15s
frontend stats
  bind :{METRICS_PORT}
  http-request use-service prometheus-exporter
frontend http
  bind :{PORT}
"""


class HAProxy(Proxy):
    """Debian's program with its own exporter. No controller runs, so its configuration is written in advance."""

    def __init__(self, namespace: str) -> None:
        super().__init__(namespace)
        self.backends: dict[str, Web] = {}

    def load_images(self, node: Node) -> None:
        with tempfile.TemporaryDirectory() as packages:
            night_programs.load_image(node, "haproxy", Path(packages))
        base, script = night_programs.image_of("haproxy"), "exec haproxy -W -f /config/haproxy.cfg"
        images.derive(node.socket, base, f"docker.io/library/{HAPROXY_IMAGE}", images.layer_of([]), script, {})

    def config(self) -> str:
        rules, sections = "", ""
        for name, web in self.backends.items():
            rules += f"  use_backend {name} if {{ hdr(host) {web.name}.example.com }}\n"
            sections += f"backend {name}\n  server SRV_1 {web.name}.{web.namespace}.svc.cluster.local:{PORT}\n"
        return HAPROXY_CONFIG + rules + sections

    def objects(self) -> Iterator[Json]:
        # HAProxy starts only if it can resolve its servers.
        for web in self.backends.values():
            yield from (workloads.namespace(web.namespace), workloads.service(web.namespace, web.name))
        yield item("v1", "ConfigMap", in_namespace(self.namespace, self.name), data={"haproxy.cfg": self.config()})
        ports = [{"name": "http", "containerPort": PORT}, {"name": "metrics", "containerPort": METRICS_PORT}]
        mounts = [{"name": "config", "mountPath": "/config"}]
        container = {"image": HAPROXY_IMAGE, "ports": ports, "volumeMounts": mounts}
        deployment = workloads.deployment(self.namespace, self.name, 1, container)
        pod = deployment["spec"]["template"]
        pod["metadata"]["labels"][INSTANCE] = self.name
        pod["spec"]["volumes"] = [{"name": "config", "configMap": {"name": self.name}}]
        service = workloads.service(self.namespace, self.name)
        service["spec"]["ports"] = [{"name": "http", "port": 80, "targetPort": PORT}]
        metadata = {"name": self.namespace, "labels": {LABEL: self.namespace}}
        controller = {"controller": "haproxy.org/ingress-controller/haproxy"}
        yield from (deployment, service, item("networking.k8s.io/v1", "IngressClass", metadata, spec=controller))


class WithIngress(Web):
    requests_per_s = 2

    def __init__(self, namespace: str, proxy: Proxy, backend_name: str = "") -> None:
        super().__init__(namespace)
        self.proxy = proxy
        if isinstance(proxy, HAProxy):
            proxy.backends[backend_name.format(namespace, self.name)] = self

    def route(self) -> Json:
        backend = {"service": {"name": self.name, "port": {"name": "http"}}}
        paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
        rules = [{"host": f"{self.name}.example.com", "http": {"paths": paths}}]
        spec = {"ingressClassName": self.proxy.namespace, "rules": rules}
        return item("networking.k8s.io/v1", "Ingress", in_namespace(self.namespace, self.name), spec=spec)

    def install(self) -> None:
        # The proxy creates the same namespace and Service.
        self.proxy.install()
        super().install()


class CanaryWithIngress(WithIngress, WithCanary):
    pass


TRAEFIK, HAPROXY = Traefik(PROXY), HAProxy("haproxy")
CLUSTER = WholeCluster(
    (
        bad_release("canary", CanaryWithIngress("shop-storefront", TRAEFIK), "storefront-canary"),
        bad_release("haproxy-by-port-name", WithIngress("pay-quotes", HAPROXY, BY_PORT_NAME), "quotes"),
        bad_release("haproxy-by-port-number", WithIngress("pay-invoices", HAPROXY, BY_PORT_NUMBER), "invoices"),
        Case("bystander", WithIngress("shop-help", HAPROXY, BY_PORT_NAME)),
        Case("traefik", TRAEFIK),
        Case("haproxy", HAPROXY),
    ),
    targets,
)


def load_images(node: Node) -> None:
    for case in CLUSTER.cases:
        case.application.load_images(node)


class LiveTake(shelf.live.LiveTake):
    def measure(self, period: str, seconds: float, last_s: float) -> None:
        """The fault's period ends as soon as Picket has repaired it."""
        if period != "fault":
            super().measure(period, seconds, last_s)
            return
        deadline, worst = time.time() + seconds, 0.0
        while time.time() < deadline:
            pause(3)
            share = self.bad_share(time.time() - self.periods.good_s)
            self.bad_shares[period] = worst = max(worst, share)
            if worst >= FAULTY_SHARE_MIN and share == 0 and self.is_rolled_out():
                return

    def problems(self, offers: list[str]) -> Iterable[str]:
        if self.bad_shares.get("healthy") or self.bad_shares.get("fault", 0) < FAULTY_SHARE_MIN:
            yield f"the users did not see what the case claims: {self.bad_shares}"
        if not offers or any(offer.endswith("(needless)") for offer in offers):
            yield f"the only offer must be the rollback of {self.case.places[0]}"
        if not self.is_repaired:
            yield "Picket did not end it"

    def result(self, ledger: list[Json], pages: list[Json]) -> Json:
        result = super().result(ledger, pages)
        result["problems"] += self.problems(result["offers"]) if self.case.right else ()
        return result


class Run(shelf.live.Run):
    name = NAME
    scraped_container = "help"

    def schedule(self, options: argparse.Namespace) -> dict[shelf.live.LiveTake, float]:
        return {
            LiveTake(case, self.kubernetes, Tape(NAME), self.journal, PERIODS): PERIODS.healthy_s + STAGGER_S * number
            for number, case in enumerate(CLUSTER.with_only(options.only).cases)
        }
