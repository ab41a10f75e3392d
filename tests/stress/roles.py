"""A mesh on loopback with one process for each role, and a receiver for its pages. Needs nats-server."""

import http.client
import json
import subprocess
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from api_server import URL, Json
from deployments import stamp
from processes import Processes, wait_for

CLUSTER, TOKEN = "sandbox", "0123456789abcdef" * 2
GATEWAY, RECEIVER, FIRST_PROBE = 4318, 9098, 9400
ROLES = {
    "coordinator": "coordinator --id 1",
    "gateway": "gateway",
    "observer": f"observer --cluster {CLUSTER}",
    "actuator": f"actuator --cluster {CLUSTER}",
    "agent": "agent",
    "dashboard": "dashboard",
    "notifier": "notifier",
}


def request(port: int, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
    link = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    usual = {"content-type": "application/json", "x-picket": "1"}
    if port == GATEWAY:
        usual["authorization"] = f"Bearer {TOKEN}"
    try:
        link.request(
            "GET" if body is None else "POST", path, body, usual | {k.replace("_", "-"): v for k, v in headers.items()}
        )
        answer = link.getresponse()
        return answer.status, answer.read()
    finally:
        link.close()


def alert(namespace: str, name: str, rule: str, severity: str) -> Json:
    labels = {"alertname": rule, "severity": severity, "namespace": namespace, "deployment": name}
    return {"status": "firing", "labels": labels, "annotations": {"summary": f"{rule} in {name}"}, "startsAt": stamp()}


def send_alerts(alerts: list[Json]) -> bool:
    """Posts as Alertmanager does. Returns True if the gateway has accepted them."""
    body = json.dumps({"version": "4", "status": "firing", "alerts": alerts}).encode()
    try:
        return request(GATEWAY, "/alertmanager", body)[0] < 300
    except OSError:
        return False


@dataclass(frozen=True)
class Message:
    at: float
    channel: str
    body: Json


class Receiver:
    """Records what arrives at `page_url` and at the notifier's `webhook`. Only `page_url` can be down or slow."""

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.heartbeats: list[float] = []
        self.page_url_delay, self.is_page_url_down = 0.0, False
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                receiver.heartbeats.append(time.time())
                self.send_response(204)
                self.end_headers()

            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["content-length"])))
                is_page_url = self.path == "/page_url"
                is_down = is_page_url and receiver.is_page_url_down
                if not is_down:
                    receiver.messages.append(Message(time.time(), self.path[1:], body))
                    time.sleep(receiver.page_url_delay * is_page_url)
                self.send_response(503 if is_down else 200)
                self.send_header("content-length", "0")
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        server = ThreadingHTTPServer(("127.0.0.1", RECEIVER), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def pages(self, channel: str, name: str = "") -> list[Message]:
        """Returns the messages that ask for a person and have `name` in their key."""
        asks = (m for m in self.messages if m.channel == channel and m.body.get("status", "firing") == "firing")
        return [m for m in asks if name in m.body["key"]]


class Mesh(Processes):
    def __init__(self, picket: Path, folder: Path) -> None:
        super().__init__(folder, {"PICKET_CONFIG": str(folder / "picket.yaml")})
        self.picket = picket
        (folder / "ingest.token").write_text(TOKEN)
        (folder / "api.token").write_text("admin")
        (folder / "channels.yaml").write_text(
            f"receivers: [{{name: default, webhook: {{url: 'http://127.0.0.1:{RECEIVER}/webhook'}}}}]"
        )
        (folder / "picket.yaml").write_text(f"""
orchestration: {{chatops: {{channels_file: {folder}/channels.yaml}}}}
mesh:
  pki_dir: {folder}/pki
  data_dir: {folder}/data
  coordinators: {{1: "127.0.0.1:7001"}}
  separate_roles: [notifier]
  page_url: http://127.0.0.1:{RECEIVER}/page_url
  heartbeat_url: http://127.0.0.1:{RECEIVER}/heartbeat
  clusters:
    - {{name: {CLUSTER}, sandbox: true, api_url: "{URL}", read_token_file: {folder}/api.token,
       write_token_file: {folder}/api.token, ingest_token_file: {folder}/ingest.token}}
""")
        self.ask("pki", "init", f"{folder}/pki", "--sandbox", "--clusters", CLUSTER)

    def ask(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.picket, *words],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=120,
        )

    def start(self, *roles: str) -> None:
        for role in roles:
            if role == "nats":
                self.spawn(role, "nats-server", "-a", "127.0.0.1", "-js", "-sd", self.folder / "nats")
            else:
                self.spawn(role, self.picket, "--metrics-listen", f"127.0.0.1:{self.probe(role)}", *ROLES[role].split())

    @staticmethod
    def probe(role: str) -> int:
        return FIRST_PROBE + list(ROLES).index(role)

    def is_ready(self, role: str) -> bool:
        return request(self.probe(role), "/readyz")[0] == 200

    def start_all(self) -> None:
        self.start("nats", *ROLES)
        if not wait_for(lambda: all(map(self.is_ready, ROLES)), 120):
            raise RuntimeError(f"the mesh is not ready; ended: {self.ended()}")
