"""Runs a Prometheus and a sandbox mesh in the node's network, as docs/guides/sandbox.md describes."""

import http.server
import json
import os
import queue
import secrets
import shutil
import ssl
import subprocess
import threading
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from node import ENDS_WITH_PARENT, ENVIRONMENT, HERE, Failure, Node, run, wait_until
from workloads import Json

CLUSTER = "sandbox"
COORDINATOR = "127.0.0.1:7001"
PROMETHEUS = "127.0.0.1:9090"
ROLES = ("gateway", f"observer --cluster {CLUSTER}", f"actuator --cluster {CLUSTER}", "agent", "dashboard")
START_TIMEOUT_S = 240
# By this group, enforcer.py tells the observer's connections from the kubelet's.
OBSERVER_GROUP = 4242


def get_json(url: str, tls: ssl.SSLContext | None = None, token: str = "") -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    with opener.open(request, timeout=20) as response:
        return json.load(response)


def receive_pages(pages: queue.SimpleQueue[Json]) -> str:
    """Starts a server that puts each page into the queue, and returns its address."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            pages.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/"


class Mesh:
    def __init__(self, node: Node, binary: Path, folder: Path, scraped_container: str = "never-ready") -> None:
        self.node, self.binary, self.folder = node, binary, folder
        self.scraped_container = scraped_container
        self.pages: queue.SimpleQueue[Json] = queue.SimpleQueue()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ingest_token = secrets.token_hex(16)
        passed_on = ("HOME", "XDG_CACHE_HOME", "PICKET_MODEL_DIR", "RUST_LOG")
        self.environment = ENVIRONMENT | {name: os.environ[name] for name in passed_on if name in os.environ}
        folder.mkdir(mode=0o700)

    @property
    def exporter_variables(self) -> Json:
        return {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{self.node.address}:4318",
            "OTEL_EXPORTER_OTLP_HEADERS": f"authorization=Bearer%20{self.ingest_token}",
        }

    def spawn(self, name: str, *command: str | Path) -> None:
        with (self.folder / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen(
                [*ENDS_WITH_PARENT, *command],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                group=OBSERVER_GROUP if name == "observer" else None,
            )

    def picket(self, *arguments: str) -> str:
        command = [str(self.binary), *arguments]
        return subprocess.run(
            command, cwd=self.folder, env=self.environment, capture_output=True, text=True, check=True, timeout=60
        ).stdout

    def write(self, name: str, value: Json) -> None:
        (self.folder / name).write_text(json.dumps(value, indent=2))

    def start_prometheus(self, jobs: Sequence[Json] = (), has_volumes: bool = False) -> None:
        labels = {"node": self.node.name, "metrics_path": "/metrics/cadvisor"}
        cadvisor = {
            "job_name": "kubelet",
            "scheme": "https",
            "metrics_path": "/metrics/cadvisor",
            "tls_config": {"ca_file": f"{self.node.folder}/ca.crt"},
            "static_configs": [{"targets": [f"{self.node.address}:10250"], "labels": labels}],
        }
        if has_volumes:
            target = {"targets": [f"{self.node.address}:10250"], "labels": labels | {"metrics_path": "/metrics"}}
            keep = {"source_labels": ["__name__"], "regex": "kubelet_volume_stats_.*", "action": "keep"}
            own = {"job_name": "volumes", "metrics_path": "/metrics", "metric_relabel_configs": [keep]}
            jobs = [*jobs, cadvisor | own | {"static_configs": [target]}]
        self.write("prometheus.yml", {"global": {"scrape_interval": "30s"}, "scrape_configs": [cadvisor, *jobs]})
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]
        self.spawn("prometheus", "prometheus", *options, f"--web.listen-address={PROMETHEUS}")

    def prometheus_has_containers(self) -> bool:
        """The observer looks for new metrics only every ten minutes, so they must exist when it starts."""
        self.check_processes()
        series = f"container_cpu_cfs_periods_total%7Bcontainer=%22{self.scraped_container}%22%7D"
        query = f"max(count_over_time({series}[5m]))>1"
        try:
            return bool(get_json(f"http://{PROMETHEUS}/api/v1/query?query={query}")["data"]["result"])
        except OSError:
            return False

    def configure(
        self, config_map_namespaces: Sequence[str] = (), of_cluster: Json | None = None, **more: Json
    ) -> None:
        shipped = HERE.parent.parent / "deploy" / "kubernetes"
        for manifest in ("rbac.yaml", "admission.yaml", "changer.yaml"):
            run([*self.node.kubectl, "apply", "-f", shipped / manifest])
        for namespace in config_map_namespaces:
            run([*self.node.kubectl, "apply", "--namespace", namespace, "-f", shipped / "config-maps.yaml"])
        for account in ("observer", "actuator"):
            token = run([*self.node.kubectl, "-n", "picket", "create", "token", account, "--duration=24h"])
            (self.folder / f"{account}.token").write_text(token)
        (self.folder / "ingest.token").write_text(self.ingest_token)
        self.picket("pki", "init", "pki", "--sandbox", "--clusters", CLUSTER, "--nodes", "1")
        cluster = {
            "name": CLUSTER,
            "sandbox": True,
            "api_url": f"https://{self.node.address}:6443",
            "api_ca_file": f"{self.node.folder}/ca.crt",
            "read_token_file": f"{self.folder}/observer.token",
            "write_token_file": f"{self.folder}/actuator.token",
            "ingest_token_file": f"{self.folder}/ingest.token",
            "prometheus_url": f"http://{PROMETHEUS}",
            **(of_cluster or {}),
        }
        mesh = {
            "pki_dir": f"{self.folder}/pki",
            "data_dir": f"{self.folder}/data",
            "coordinators": {1: COORDINATOR},
            "otlp_http_listen": f"{self.node.address}:4318",
            "page_url": receive_pages(self.pages),
            "clusters": [cluster],
        }
        history = {"history": {"config_map_namespaces": config_map_namespaces}} if config_map_namespaces else {}
        self.write("picket.yaml", {"mesh": mesh, **history, **more})
        self.environment["PICKET_CONFIG"] = f"{self.folder}/picket.yaml"
        self.picket("config", "validate")
        self.tls = ssl.create_default_context(cafile=self.folder / "pki/ca.pem")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(self.folder / "pki/human-operator.pem", self.folder / "pki/human-operator.key")
        jetstream = {"store_dir": "bus", "max_file_store": 8 << 30}
        self.write("nats.conf", {"listen": "127.0.0.1:4222", "max_payload": 4 << 20, "jetstream": jetstream})

    def start(self, *more_roles: str) -> None:
        if "prometheus" in self.processes:
            wait_until(self.prometheus_has_containers, START_TIMEOUT_S, "Prometheus to scrape the containers twice")
        self.spawn("nats", "nats-server", "--config", "nats.conf")
        self.start_roles()
        for role in more_roles:
            self.spawn(role, self.binary, role)
        for _ in ("Assist", "Autonomous"):
            self.picket("phase", "promote", "sre")
        wait_until(lambda: self.succeeds("doctor"), START_TIMEOUT_S, "`picket doctor` to pass (doctor.log)")

    def start_roles(self) -> None:
        self.spawn("coordinator", self.binary, "coordinator", "--id", "1")
        wait_until(lambda: self.succeeds("top", "--json"), START_TIMEOUT_S, "the coordinator and the bus")
        for role in ROLES:
            self.spawn(role.split()[0], self.binary, *role.split())

    def restart(self, program: Path) -> None:
        """Runs another program in Picket's place, with the same bus and data. A demoted agent is promoted again."""
        for name in self.processes.keys() - {"prometheus", "nats"}:
            process = self.processes.pop(name)
            process.kill()
            process.wait()
        self.binary.unlink()
        shutil.copy(program, self.binary)
        self.start_roles()
        for _ in ("Assist", "Autonomous"):
            self.succeeds("phase", "promote", "sre")

    def dashboard_token(self) -> str:
        return (self.folder / "data/dashboard/token").read_text().strip()

    def change_policy(self, changes: Json, limits: Json) -> None:
        policy = json.loads(self.picket("policy", "show", "--json"))
        self.write("policy.yaml", policy | changes | {"limits": policy["limits"] | limits})
        self.picket("policy", "set", "policy.yaml")

    def succeeds(self, *arguments: str) -> bool:
        self.check_processes()
        try:
            output, is_success = self.picket(*arguments), True
        except subprocess.CalledProcessError as error:
            output, is_success = error.stdout + error.stderr, False
        (self.folder / f"{arguments[0]}.log").write_text(output)
        return is_success

    def check_processes(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"{name} ended with status {process.returncode}; see {self.folder}/{name}.log")

    def incidents(self) -> list[Json]:
        return list(json.loads(self.picket("incident", "ls", "--json")))

    def entries(self) -> list[Json]:
        return list(get_json(f"https://{COORDINATOR}/v1/entries?settled_max=10000", self.tls))

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
