"""One of two teams quiets a noisy workload without an admin. Each team's report must equal what its webhook got."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import workloads
from mesh import CLUSTER, START_TIMEOUT_S, Mesh, receive_pages
from node import ERRORS, Failure, Node, T, describe, eventually, wait_until
from trial import Journal, Kubernetes
from workloads import PORT, Json

NAME = "tuning"
# Each team has a certificate and a receiver of its name, and one workload in the namespace `TEAM-web`.
WORKLOADS = {"shop": "basket", "pay": "invoices"}
STAGE_S_MAX = 180
# A pod that fails sooner after its start counts as still starting, and the observer must have seen it serve.
SETTLING_S = 20
# The notifier reads the pages every two seconds, and the store its deliveries as often.
DELIVERY_S = 15


def objects(team: str) -> list[Json]:
    """At tier 1 and without telemetry, a pod that loses its readiness pages at once."""
    probe = {"httpGet": {"path": "/ready", "port": PORT}, "periodSeconds": 2, "timeoutSeconds": 5}
    container = workloads.shell(f"echo ok > /tmp/ready; httpd -f -p {PORT} -h /tmp & wait") | {"readinessProbe": probe}
    deployment = workloads.deployment(f"{team}-web", WORKLOADS[team], 2, container)
    deployment["metadata"]["labels"] = {"picket.dev/tier": "1"}
    return [workloads.namespace(f"{team}-web"), deployment]


def workload_id(team: str) -> str:
    return f"{CLUSTER}/{team}-web/{WORKLOADS[team]}"


class Tuning:
    def __init__(self, node: Node, binary: Path, folder: Path) -> None:
        self.kubernetes, self.mesh, self.journal = Kubernetes(node), Mesh(node, binary, folder), Journal(folder)
        self.pods: dict[str, list[str]] = {}
        self.messages: list[Json] = []
        self.problems: list[str] = []

    def check(self, holds: object, problem: str) -> None:
        """Lets the other checks run after a failure, because another run costs minutes."""
        if not holds:
            self.problems.append(problem)
            self.journal.say(NAME, f"failed: {problem}")

    def text(self, team: str, *arguments: str) -> str:
        mesh = self.mesh
        command, environment = [str(mesh.binary), *arguments], mesh.environment | {"PICKET_AS": team}
        return subprocess.run(
            command, cwd=mesh.folder, env=environment, capture_output=True, text=True, check=True, timeout=60
        ).stdout

    def picket(self, team: str, *arguments: str) -> Any:
        return json.loads(self.text(team, *arguments, "--json"))

    def check_refused(self, team: str, *arguments: str) -> None:
        try:
            self.text(team, *arguments)
        except subprocess.CalledProcessError as error:
            self.check("refused" in error.stderr, describe(error))
        else:
            self.check(False, f"{team} could {' '.join(arguments)}")

    def wait(self, attempt: Callable[[], T | None], what: str) -> T:
        def look() -> T | None:
            self.mesh.check_processes()
            return attempt()

        found = eventually(look, STAGE_S_MAX, what)
        self.journal.say(NAME, what)
        return found

    def received(self, team: str, status: str = "firing") -> list[Json]:
        while not self.mesh.pages.empty():
            self.messages.append(message := self.mesh.pages.get())
            self.journal.append("pages.jsonl", json.dumps({"seen_at": time.time(), **message}))
            self.journal.say(f"to {message['receiver']}", f"{message['status']}: {message['title']}")
        wanted = {"receiver": team, "kind": "incident", "status": status}
        return [message for message in self.messages if wanted.items() <= message.items()]

    def open_incidents(self) -> list[Json]:
        self.journal.see_incidents(records := self.mesh.incidents(), time.time())
        own = (record for record in records if record["incident"]["service"] in map(workload_id, WORKLOADS))
        return [record for record in own if record["incident"]["status"] == "open" and "trouble" in record]

    def set_ready(self, team: str, pod: int, is_ready: bool) -> None:
        script = "echo ok > /tmp/ready" if is_ready else "rm /tmp/ready"
        self.kubernetes.kubectl("--namespace", f"{team}-web", "exec", self.pods[team][pod], "--", "sh", "-c", script)

    def set_noise(self, is_noisy: bool) -> None:
        for team in WORKLOADS:
            self.set_ready(team, 0, not is_noisy)

    def find_pods(self, team: str) -> None:
        path = f"/apis/apps/v1/namespaces/{team}-web/deployments/{WORKLOADS[team]}"
        eventually(lambda: workloads.is_rolled_out(self.kubernetes.get(path)), START_TIMEOUT_S, f"{team}'s pods")
        pods = self.kubernetes.get(f"/api/v1/namespaces/{team}-web/pods")["items"]
        self.pods[team] = [pod["metadata"]["name"] for pod in pods]

    def grant(self, team: str) -> None:
        # A new coordinator may not have its rule level yet.
        command = ("role", "grant", "operator", f"human:{team}", f"--namespaces={team}-web")
        wait_until(lambda: self.mesh.succeeds(*command), 60, f"the role of {team} (role.log)")

    def start(self) -> None:
        mesh, webhook = self.mesh, {"url": receive_pages(self.mesh.pages)}
        self.kubernetes.apply([item for team in WORKLOADS for item in objects(team)])
        receivers = [{"name": team, "webhook": webhook} for team in WORKLOADS]
        routes = [{"receiver": team, "namespaces": [f"{team}-*"]} for team in WORKLOADS]
        mesh.write("channels.yaml", {"webhook": webhook, "receivers": receivers, "routes": routes})
        mesh.configure(of_cluster={"prometheus_url": ""}, orchestration={"chatops": {"channels_file": "channels.yaml"}})
        config = json.loads((mesh.folder / "picket.yaml").read_text())
        del config["mesh"]["page_url"]
        mesh.write("picket.yaml", config | {"mesh": config["mesh"] | {"separate_roles": ["notifier"]}})
        mesh.picket("pki", "issue", "pki", *(f"human:{team}" for team in WORKLOADS))
        for team in WORKLOADS:
            self.find_pods(team)
        mesh.start("notifier")
        for team in WORKLOADS:
            self.grant(team)
        self.journal.say(NAME, "the mesh is running")
        time.sleep(SETTLING_S)

    def quiet(self) -> str:
        """Returns the id of the setting."""
        own, foreign = (self.received(team)[0]["incident"] for team in WORKLOADS)
        self.check_refused("shop", "incident", "not-needed", foreign, "--yes")
        answer = self.picket("shop", "incident", "not-needed", own, "--why=one pod is enough", "--yes")
        self.journal.say("shop", answer["proposal"]["sentence"])
        if not answer["setting"]:
            raise Failure(f"no setting was saved: {answer}")
        preview = [(past["id"], past["has_paged"], past["would_page"]) for past in answer["proposal"]["incidents"]]
        self.check(preview == [(own, True, False)], f"the preview is {preview}")
        self.check_refused("pay", "incident", "take-back", answer["setting"])
        self.check(not self.picket("pay", "incident", "page-settings")["page_settings"], "pay sees shop's setting")
        audited = {"by": "human:shop", "kind": "page_not_needed", "subject": own, "result": "done"}
        activity = self.picket("shop", "role", "activity")
        self.check(any(audited.items() <= record.items() for record in activity), f"the audit has only {activity}")
        return str(answer["setting"])

    def check_report(self, team: str, not_needed: int) -> None:
        command = ("report", "--since=1h", "--time-zone=UTC")
        self.mesh.write(f"report-{team}.json", report := self.picket(team, *command))
        figures = {(row["section"], row["of"], row["name"]): row["value"] for row in report["figures"]}
        count = len(self.received(team))
        self.check(report["pages"] == count, f"{team} got {count} pages, and its report says {report['pages']}")
        for key, wanted in (
            (("receivers", f"{team}/webhook", "pages"), count),
            (("workloads", workload_id(team), "pages"), count),
            (("pages", "", "not_needed"), not_needed),
        ):
            self.check(figures.get(key) == wanted, f"{team}'s report has {figures.get(key)} for {key}, not {wanted}")
        (other,) = WORKLOADS.keys() - {team}
        for text in (json.dumps(report), self.text(team, *command), self.text(team, *command, "--csv")):
            self.check(WORKLOADS[team] in text, f"{team}'s report lacks its own workload: {text}")
            is_foreign = any(name in text for name in (f"{other}-web", f"{other}/webhook", WORKLOADS[other]))
            self.check(not is_foreign, f"{team}'s report names what belongs to {other}: {text}")

    def run(self) -> None:
        self.start()
        self.set_noise(True)
        self.wait(lambda: all(map(self.received, WORKLOADS)), "a page to each team")
        setting = self.quiet()
        self.set_noise(False)
        self.wait(
            lambda: all(self.received(team, "resolved") for team in WORKLOADS) and not self.open_incidents(),
            "the end of both incidents",
        )
        before = {team: len(self.received(team)) for team in WORKLOADS}

        self.set_noise(True)
        self.wait(lambda: len(self.received("pay")) > before["pay"], "pay's next page")
        held = self.wait(
            lambda: [record for record in self.open_incidents() if record.get("quiet", {}).get("setting") == setting],
            "an incident that the setting holds back",
        )
        self.check([record["incident"]["service"] for record in held] == [workload_id("shop")], f"it holds {held}")
        time.sleep(DELIVERY_S)
        self.check(len(self.received("shop")) == before["shop"], "shop was paged for the noise again")

        self.set_ready("shop", 1, False)
        self.wait(lambda: len(self.received("shop")) > before["shop"], "the page for shop's outage")
        time.sleep(DELIVERY_S)
        self.check(len(self.received("pay")) == 2 * before["pay"], "the same noise has paged pay differently")
        self.check_report("shop", not_needed=1)
        self.check_report("pay", not_needed=0)

        self.picket("shop", "incident", "take-back", setting)
        self.check(not self.picket("shop", "incident", "page-settings")["page_settings"], "the setting remains")


def run_test(node: Node, binary: Path, folder: Path) -> bool:
    test = Tuning(node, binary, folder / NAME)
    try:
        test.run()
    except (*ERRORS, LookupError) as error:
        test.check(False, f"{type(error).__name__}: {describe(error)}")
    finally:
        with contextlib.suppress(AttributeError, *ERRORS):
            test.mesh.write("ledger.json", {"entries": test.mesh.entries(), "incidents": test.mesh.incidents()})
        test.mesh.stop()
        test.kubernetes.save_state(test.mesh.folder)
        test.kubernetes.kubectl("delete", "namespace", *(f"{team}-web" for team in WORKLOADS), "--ignore-not-found")
    print(f"{NAME}: {'failed' if test.problems else 'passed'}", flush=True)
    return not test.problems
