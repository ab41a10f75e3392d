"""What breaks and repairs the releases of faults.py."""

import http.server
import json
import random
import socketserver
import threading
import time
from collections.abc import Callable
from typing import Any

import images
import workloads
from night_faults import RESTART, ROLLBACK
from shelf.charts import NAME, item
from shelf.releases import Chart, Group, Release
from shelf.users import Ask
from take import pause
from whole_cluster import Remedy, Step

RATES_PORT = 9098
SCANNED = ("/.env", "/.git/config", "/phpinfo.php", "/admin/config.php", "/xmlrpc.php", "/backup.zip", "/wp-login.php")
provider_hangs = threading.Event()


def upgrade(**changed: Any) -> Step[Chart]:
    return lambda chart: chart.upgrade(**changed)


def kubectl(command: str) -> Step[Chart]:
    return lambda chart: chart.kubectl(*command.split())


def wait(seconds: float) -> Step[Chart]:
    return lambda _: pause(seconds)


def then(*steps: Step[Any]) -> Step[Any]:
    return lambda chart: [step(chart) for step in steps]


def each(step: Step[Chart], numbers: slice = slice(None)) -> Step[Group]:
    return lambda group: [step(part) for part in group.parts[numbers]]


def restart(workload: str) -> Remedy[Any]:
    return Remedy(RESTART, workload, kubectl(f"rollout restart deployment/{workload}"))


def undo(revision: int = 1) -> Step[Chart]:
    return lambda chart: chart.kubectl("rollout", "undo", f"deployment/{chart.name}", f"--to-revision={revision}")


def rollback(workload: str, revision: int = 1) -> Remedy[Any]:
    return Remedy(ROLLBACK, workload, undo(revision))


def helm_rollback(workload: str, action: str | None = None) -> Remedy[Any]:
    return Remedy(action, workload, lambda chart: chart.helm("rollback", chart.name), "helm rollback")


def is_stuck(release: Release) -> bool:
    path = f"/apis/apps/v1/namespaces/{release.namespace}/deployments/{release.name}"
    return not workloads.is_rolled_out(release.kubernetes.get(path))


def kill_container(release: Release) -> None:
    (pod,) = json.loads(release.kubectl("get", "pods", f"--selector={NAME}={release.program}", "-ojson"))["items"]
    container = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
    images.ctr(release.kubernetes.node.socket, "task", "kill", "--signal=KILL", container)


def serve_rates(release: Release) -> None:
    """Starts another company's service, which the shop's plugin calls."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if provider_hangs.is_set():
                self.rfile.read()
            else:
                time.sleep(release.provider_delay_s)
                self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"EUR": 0.9}')

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    server = release.cleanup.enter_context(Server((release.kubernetes.node.address, RATES_PORT), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    release.cleanup.callback(server.shutdown)


def fill_database(release: Release) -> None:
    rows = "select 1000000 + n / 100, '!large:example.com', 'm.room.member', md5(n::text), md5(random()::text)"
    insert = (
        f'psql -q -h /tmp -U postgres synapse -c "insert into state_groups_state {rows} from generate_series(1, $n) n"'
    )
    release.shell(f"for n in 20000 1000 20; do for _ in $(seq 200); do {insert} || break; done; done; true", True)


def grow_database_volume(release: Release) -> None:
    release.kubectl("scale", f"statefulset/{release.database}", "--replicas=0")
    release.kubectl("wait", "--for=delete", f"pod/{release.database}-0", "--timeout=90s")
    release.disks[-1].grow(1024)
    release.kubectl("scale", f"statefulset/{release.database}", "--replicas=1")


def crawl(release: Release) -> None:
    release.let_others_in(1.5, lambda: f"/team/engine/blame/commit/{random.choice(release.seed['files'])}")


def block_crawler(release: Release) -> None:
    """The restart ends the requests that are under way."""
    release.others_leave.set()
    restart(release.name).apply(release)


def scan(release: Release) -> None:
    release.let_others_in(2, lambda: random.choice(SCANNED))


def poll(release: Release) -> None:
    path = f"/_matrix/client/v3/sync?set_presence=offline&access_token={release.seed['other_token']}"
    since = json.loads(release.send(Ask(path))[1])["next_batch"]
    release.let_others_in(0.5, lambda: f"{path}&timeout=30000&since={since}")


def users_leave(release: Release) -> None:
    """A few clients have not heard of it, and keep asking."""
    release.requests_per_s = 0
    pause(5)
    release.let_others_in(0.1, lambda: "/")


def create(make: Callable[[Release], dict[str, Any]]) -> Step[Release]:
    return lambda release: release.kubernetes.apply([make(release)])


def quota(release: Release) -> dict[str, Any]:
    metadata = {"namespace": release.namespace, "name": "team"}
    return item("v1", "ResourceQuota", metadata, spec={"hard": {"limits.memory": "1536Mi"}})


def webhook(release: Release) -> dict[str, Any]:
    """Its Service does not exist."""
    hook = {
        "name": "pods.policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "policy-system", "name": "policy-webhook"}},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": release.namespace}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
    }
    metadata = {"name": "policy", "labels": {workloads.LABEL: release.namespace}}
    return item("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", metadata, webhooks=[hook])
