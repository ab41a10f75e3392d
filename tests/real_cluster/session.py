"""The first admin of a hub, who forwards a port and logs in as docs/tutorials/getting-started.md describes."""

import http.client
import json
import secrets
import subprocess
import urllib.parse
from pathlib import Path
from typing import Any

from mesh import get_json
from node import ENDS_WITH_PARENT, ENVIRONMENT, Failure, eventually, run, wait_until
from release import NAME, READY_TIMEOUT_S, Release, in_network
from workloads import Json

PORT = 8080
URL = f"http://localhost:{PORT}"


class Session:
    def __init__(self, hub: Release, binary: Path) -> None:
        self.hub, self.binary = hub, binary
        self.forwarder: subprocess.Popen[bytes] | None = None
        self.token = ""

    def connect(self) -> None:
        """`kubectl port-forward` ends with the pod that it has chosen, so it may need another start."""
        self.hub.node.enter_network()
        if self.forwarder and self.forwarder.poll() is None:
            return
        self.close()
        forward = ["--namespace", NAME, "port-forward", f"service/{NAME}-dashboard", f"{PORT}:http"]
        log = self.hub.folder / "port-forward.log"
        with log.open("w") as output:
            command = [*ENDS_WITH_PARENT, *self.hub.node.kubectl, *forward]
            self.forwarder = started = subprocess.Popen(command, env=ENVIRONMENT, stdout=output, stderr=output)
        wait_until(lambda: started.poll() is not None or "Forwarding" in log.read_text(), 90, "the forwarded port")

    def close(self) -> None:
        if self.forwarder:
            self.forwarder.kill()
            self.forwarder.wait()

    def picket(self, *arguments: str, stdin: str = "", user: str = "") -> Any:
        """Runs a command as the admin, or as a user of `add_user`."""
        self.connect()
        login = [f"XDG_CONFIG_HOME={self.hub.node.folder}/home/{user}"] if user else []
        return json.loads(run(in_network(self.hub.node, *login, self.binary, *arguments, "--json"), stdin))

    def approve_without_waiting(self, entry: str) -> None:
        """Returns once the approval is recorded, so that a fault can meet the action on its way."""
        self.connect()
        command = in_network(self.hub.node, self.binary, "approve", entry, "--json")
        pipe = subprocess.PIPE
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=pipe, stderr=pipe, text=True) as process:
            if not (process.stdout and process.stdout.readline()):
                _, errors = process.communicate()
                raise subprocess.CalledProcessError(process.returncode, command, stderr=errors)
            process.terminate()

    def get(self, path: str) -> Any:
        self.connect()
        return get_json(f"{URL}/api/{path}", token=self.token)

    def choose_password(self, password: str, link: str = "") -> bool:
        file = "/var/lib/picket/sign_in/first-admin-link"
        link = link or self.hub.kubectl("exec", f"statefulset/{NAME}-sign-in", "--", "cat", file)
        form = {"code": link.strip().partition("#")[2], "password": password, "repeated": password}
        self.connect()
        connection = http.client.HTTPConnection("localhost", PORT, timeout=60)
        try:
            connection.request("POST", "/auth/set-password", urllib.parse.urlencode(form), {"Origin": URL})
            answer = connection.getresponse()
            if answer.status >= 400:
                raise http.client.HTTPException(f"status {answer.status}: {answer.read().decode()}")
        finally:
            connection.close()
        return True

    def sign_in(self) -> None:
        password = secrets.token_hex(16)
        eventually(lambda: self.choose_password(password), READY_TIMEOUT_S, "the first admin's link to work")
        eventually(lambda: self.picket("login", URL, "--user", "admin", stdin=password), 60, "the login")
        self.token = json.loads((self.hub.node.folder / "home/.config/picket/login.json").read_text())["token"]
        if self.status()["demonstration"]:
            raise Failure("the hub has a demonstration CA")

    def add_user(self, name: str) -> str:
        """Returns the password."""
        password = secrets.token_hex(16)
        self.choose_password(password, self.picket("user", "add", name)["link"])
        self.picket("login", URL, "--user", name, stdin=password, user=name)
        return password

    def status(self) -> Json:
        return dict(eventually(lambda: self.get("cli/v1/status"), 60, "the coordinator's status"))

    def is_current(self, cluster: str) -> bool:
        """Returns whether the cluster's observer reports."""
        status = self.get("cli/v1/status")
        return bool((status["facts_age_ms"] | status.get("report_age_ms", {})).get(cluster, float("inf")) < 10_000)

    def ledger(self) -> list[Json]:
        return list(self.get("cli/v1/entries?settled_max=10000"))

    def entries(self, prefix: str = "") -> list[Json]:
        """Returns the SRE agent's actions on the workloads whose identifier begins so."""
        own = (entry for entry in self.ledger() if entry["proposal"]["agent"] == "sre")
        return [entry for entry in own if entry["work"]["action"]["service"].startswith(prefix)]

    def incidents(self, prefix: str) -> list[Json]:
        incidents = (record["incident"] for record in self.picket("incident", "ls"))
        return [incident for incident in incidents if incident["service"].startswith(prefix)]
