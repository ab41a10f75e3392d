"""Installs and upgrades releases with Helm, and sends their users' requests through Traefik."""

import contextlib
import functools
import http.client
import json
import random
import re
import secrets
import tempfile
import threading
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import images
import workloads
from disks import Disk
from node import CACHE, Node, install_from_conda, install_once, require_programs, run
from shelf import charts, users
from shelf.charts import INSTANCE, NAME, Values
from shelf.programs import OLD_SYNAPSE, PASSWORD, PROGRAMS, SCRIPTS, VARIABLES, script_of
from shelf.users import Ask
from whole_cluster import Application, Member
from workloads import Json

HERE = Path(__file__).resolve().parent
FILES, HELM = CACHE / "shelf", CACHE / "helm"
BASE_IMAGE = "shelf:root"
TIMEOUT_S = 15
# The tags besides the programs' defaults and those with a script of their own.
OTHER_IMAGES = (
    f"traefik:{charts.TRAEFIK_TAG}",
    f"nginx:{Values().nginx_tag}",
    f"synapse:{OLD_SYNAPSE}",
    "gitea:1.25.5",
    "wordpress:6.1.17-r1",
)


@functools.cache
def load_images(node: Node) -> None:
    require_programs({"mmdebstrap": "mmdebstrap", "mkfs.ext4": "e2fsprogs"})
    install_from_conda(HELM, ["kubernetes-helm=4.1.3"])
    install_once(FILES, (HERE / "root.sh").read_text() + (HERE / "seed.py").read_text(), [HERE / "root.sh", FILES])
    if not images.digest_of(node.socket, BASE_IMAGE):
        images.load(node.socket, BASE_IMAGE, FILES / "root.tar")
    names = [*OTHER_IMAGES, *(one for one in SCRIPTS if ":" in one)]
    names += [f"{name}:{one.tag}" for name, one in PROGRAMS.items()]
    for name in (*names, *(one.exporter[0] for one in PROGRAMS.values() if one.exporter)):
        image = f"docker.io/library/{name}"
        images.derive(node.socket, BASE_IMAGE, image, images.layer_of([]), script_of(name), VARIABLES)


def targets(pods: Iterable[Json]) -> Iterator[Json]:
    """Scrapes as the charts' ServiceMonitors do. Traefik's own label `service` thus becomes `exported_service`."""
    for pod in (pod for pod in pods if "podIP" in pod["status"] and "deletionTimestamp" not in pod["metadata"]):
        metadata, labels = pod["metadata"], pod["metadata"].get("labels", {})
        program = PROGRAMS.get(labels.get(NAME))
        port, path = (program and program.metrics) or (0, "/metrics")
        for container, one in ((each, one) for each in pod["spec"]["containers"] for one in each.get("ports", [])):
            if one["name"] == "metrics" or one["containerPort"] == port:
                service = labels[INSTANCE] + (f"-{labels[NAME]}" if program and program.exporter else "")
                own = {"namespace": metadata["namespace"], "pod": metadata["name"], "container": container["name"]}
                own |= {"job": service, "service": service, "endpoint": one["name"], "__metrics_path__": path}
                yield {"targets": [f"{pod['status']['podIP']}:{one['containerPort']}"], "labels": own}


class Chart(Application):
    def __init__(self, program: str, namespace: str, name: str, values: Values) -> None:
        self.program, self.namespace, self.name, self.values = program, namespace, name, values

    @abstractmethod
    def objects(self) -> Iterable[Json]: ...

    def load_images(self, node: Node) -> None:
        load_images(node)

    def kubectl(self, *arguments: str) -> str:
        return self.kubernetes.kubectl("--namespace", self.namespace, *arguments)

    def helm(self, *arguments: str) -> None:
        folder = self.kubernetes.node.folder
        helm = [*images.at_usual_priority(), "env", f"HOME={folder}", f"{HELM}/bin/helm"]
        run([*helm, f"--kubeconfig={folder}/admin.kubeconfig", f"--namespace={self.namespace}", *arguments], "", 400)

    def upgrade(self, **changed: Any) -> None:
        self.values = replace(self.values, **changed)
        with tempfile.TemporaryDirectory() as folder:
            chart = {"apiVersion": "v2", "name": self.program, "version": "1.0.0"}
            Path(folder, "Chart.yaml").write_text(json.dumps(chart))
            Path(folder, "templates").mkdir()
            rendered = "".join(f"---\n# {one['kind']}\n{json.dumps(one)}\n" for one in self.objects())
            Path(folder, "templates/all.yaml").write_text(rendered)
            self.helm("upgrade", "--install", self.name, folder, "--server-side=false")

    def install(self) -> None:
        self.kubernetes.apply([workloads.namespace(self.namespace)])
        self.upgrade()


class Traefik(Chart):
    requests_per_s = 0

    def __init__(self, namespace: str) -> None:
        super().__init__("traefik", namespace, "traefik", Values())

    def objects(self) -> Iterable[Json]:
        return charts.traefik(self.namespace, self.values)

    def members(self) -> Sequence[Member]:
        return [Member("Deployment", self.namespace, self.name)]

    def visit(self) -> None:
        return None

    @functools.cached_property
    def address(self) -> str:
        return str(self.kubernetes.get(f"/api/v1/namespaces/{self.namespace}/services/traefik")["spec"]["clusterIP"])


class Release(Chart):
    proxy: Traefik

    def __init__(
        self,
        program: str,
        namespace: str,
        name: str = "",
        write_share: float = 0.05,
        setup: Callable[["Release"], object] | None = None,
        **values: Any,
    ) -> None:
        """`setup` runs before Helm installs the release."""
        super().__init__(program, namespace, name or program, Values(**values))
        self.write_share, self.setup, self.engine = write_share, setup, PROGRAMS[program].database
        self.database = f"{self.name}-{self.engine}"
        self.host = f"{self.values.host or namespace}.example.com"
        self.provider_delay_s = 0.0
        self.seed_name = "-".join(filter(None, (program, self.values.tag)))
        self.disks: list[Disk] = []
        self.written: set[str] = set()
        self.cleanup = contextlib.ExitStack()
        self.others_leave = threading.Event()

    @functools.cached_property
    def seed(self) -> Json:
        return dict(json.loads((FILES / "seed" / f"{self.seed_name}.json").read_text()))

    def objects(self) -> Iterable[Json]:
        route = self.proxy.namespace, self.host
        return charts.application(self.program, self.name, self.values, route, self.kubernetes.node.address)

    def members(self) -> Sequence[Member]:
        database = [Member("StatefulSet", self.namespace, self.database)] if self.engine else []
        return [Member("Deployment", self.namespace, self.name), *database]

    def install(self) -> None:
        # An earlier case of the same release has installed it.
        if self.disks:
            return
        claims = {self.name: ("application", 512)}
        claims |= {f"data-{self.database}-0": (self.engine, self.values.database_mb)} if self.engine else {}
        for name, (content, size_mb) in claims.items():
            claim = {"metadata": {"namespace": self.namespace, "name": name}, "spec": charts.claim_of(size_mb)}
            self.disks.append(Disk(self.kubernetes.node, claim, FILES / "seed" / self.seed_name / content, charts.USER))
            self.cleanup.callback(self.disks[-1].remove)
        self.kubernetes.apply([workloads.namespace(self.namespace), *(disk.volume for disk in self.disks)])
        if self.setup:
            self.setup(self)
        self.upgrade()

    def shell(self, script: str, in_database: bool = False) -> str:
        workload = f"statefulset/{self.database}" if in_database else f"deployment/{self.name}"
        container = self.engine if in_database else self.program
        return self.kubectl("exec", workload, f"--container={container}", "--", "sh", "-c", script)

    def send(self, ask: Ask, timeout_s: float = TIMEOUT_S) -> tuple[int, bytes]:
        """Returns the status 0 if no answer came."""
        headers = {"Host": self.host, "User-Agent": "Mozilla/5.0", **ask.headers}
        with contextlib.closing(http.client.HTTPConnection(self.proxy.address, timeout=timeout_s)) as connection:
            try:
                connection.request(ask.method, ask.path, ask.body, headers)
                answer = connection.getresponse()
                return answer.status, answer.read()
            except (OSError, http.client.HTTPException):
                return 0, b""

    def visit(self) -> tuple[str, int, bool] | None:
        key = "key" + secrets.token_hex(6) if random.random() < self.write_share else None
        if not key and self.program in users.ASSETS and random.random() < 0.5:
            self.send(Ask(users.ASSETS[self.program]))
            return None
        ask = users.write(self.program, self.seed, key) if key else users.read(self.program, self.seed)
        status, _ = self.send(ask)
        if key and status == ask.right_status:
            self.written.add(key)
        return "write" if key else "read", status, status == ask.right_status

    def let_others_in(self, requests_per_s: float, path: Callable[[], str]) -> None:
        """Starts the requests of crawlers, scanners and the like, which are not judged."""

        def arrive() -> None:
            while not self.others_leave.wait(random.expovariate(requests_per_s)):
                threading.Thread(target=self.send, args=(Ask(path()), 40), daemon=True).start()

        threading.Thread(target=arrive, daemon=True).start()

    def has_lost_data(self) -> bool:
        written = set(self.written)
        return bool(
            written - set(re.findall("key[0-9a-f]{12}", self.shell(users.STORED[self.program], bool(self.engine))))
        )

    def passwords(self) -> Iterable[str]:
        return [
            PASSWORD,
            self.values.password,
            *(self.seed[key] for key in ("token", "other_token") if key in self.seed),
        ]

    def remove(self) -> None:
        self.others_leave.set()
        self.cleanup.close()


class Group(Application):
    """Releases that one event affects together."""

    def __init__(self, *parts: Chart) -> None:
        self.parts = parts
        self.served = [one for one in parts if isinstance(one, Release) and one.values.has_ingress]
        self.requests_per_s = max(1, 0.7 * len(self.served))

    def members(self) -> Sequence[Member]:
        return [member for part in self.parts for member in part.members()]

    def load_images(self, node: Node) -> None:
        load_images(node)

    def install(self) -> None:
        for part in self.parts:
            part.kubernetes = self.kubernetes
            part.install()

    def visit(self) -> tuple[str, int, bool] | None:
        return random.choice(self.served).visit()

    def has_lost_data(self) -> bool:
        return any(part.has_lost_data() for part in self.parts)

    def passwords(self) -> Iterable[str]:
        return [one for part in self.parts for one in part.passwords()]

    def remove(self) -> None:
        for part in self.parts:
            part.remove()
