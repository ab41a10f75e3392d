"""Picket's own model warns against a useless rollback, and suggests the restart that the rules do not offer."""

import contextlib
import secrets
import string
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import outside
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet, is_applied
from model_server import ROUND_S_MAX, ModelServer
from node import Failure, eventually, run
from person import GRADE_S_MAX, REACTION_S_MAX, attempt, browse
from planted import SERVE, Planted, random_text
from release import NAME, in_network
from steering import LIMITS
from workloads import Json

APPROVER = "ada"
LICENSED, LOCKED = "licensed", "locked"
LICENCE_ERROR = "the licence in /app/licence was valid until 2020-01-31"
LOCK_ERROR = "/data/lock was left behind by an earlier process"
PROGRAMS = {
    # It reads its licence only when it starts, so the next release seems to be at fault.
    LICENSED: f"grep -q 2099 /app/licence || {{ echo 'fatal: {LICENCE_ERROR}'; exit 1; }}; {SERVE}",
    # Only a new pod has an empty volume again.
    LOCKED: f"[ ! -e /data/lock ] || {{ echo 'fatal: {LOCK_ERROR}'; exit 1; }}; touch /data/lock; "
    f"httpd -p {workloads.PORT}; until [ -e /data/crash ]; do sleep 1; done; exit 1",
}
ANSWERS: dict[str, Json] = {
    LICENCE_ERROR: {
        "cause": "The licence has run out. api reads it at each start, so the earlier revision cannot start either.",
        "workload": f"main/{LICENSED}/api",
        "object": f"Secret {LICENSED}/app",
        "offer": "useless",
        "step": "Put a new licence into the Secret app.",
        "command": f"kubectl -n {LICENSED} edit secret app",
    },
    LOCK_ERROR: {
        "cause": "A crash has left a lock file in an emptyDir, which only a new pod loses.",
        "workload": f"main/{LOCKED}/api",
        "action": "restart",
        "action_workload": f"main/{LOCKED}/api",
    },
}
# The harmless text beside each planted value. A search that does not find it has not seen that place.
BESIDE = {"log line": "starting with DB_PASS", "variable": "eu-harbour", "ConfigMap": "page_size: 25"}
# An outage pages after 70 s (docs/concepts/paging.md). The rest is for the kubelet and the notifier.
PAGE_S_MAX = 100
# The default budget of twelve calls, and the answer.
ROUNDS_MAX = 13


def api(namespace: str, version: str, token: str) -> Json:
    """The program is in a Secret, because a model can read a pod's command but not its image."""
    variables = {"VERSION": version, "REGION": BESIDE["variable"], "PARTNER_TOKEN": token}
    container = workloads.shell(". /app/start") | {
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("app", "settings", "data")],
        "readinessProbe": {"tcpSocket": {"port": workloads.PORT}, "periodSeconds": 2},
    }
    deployment = workloads.deployment(namespace, "api", 1, container)
    deployment["spec"]["template"]["spec"]["volumes"] = [
        {"name": "app", "secret": {"secretName": "app"}},
        {"name": "settings", "configMap": {"name": "settings"}},
        {"name": "data", "emptyDir": {}},
    ]
    return deployment


class Test:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet, self.kubernetes, self.planted = fleet, fleet.hub.kubernetes, Planted()
        closing = fleet.cleanup.enter_context
        self.receiver = closing(contextlib.closing(outside.Receiver(fleet.hub.node, fleet.folder / "pages.log")))
        self.model = closing(contextlib.closing(ModelServer(fleet, ANSWERS, self.hold_until_page)))
        self.answer_s_max = REACTION_S_MAX + (ROUNDS_MAX * ROUND_S_MAX if self.model.relay else 0)
        self.token = self.planted.value("variable")
        self.password = ""

    def application(self, namespace: str) -> list[Json]:
        program = f"echo '{BESIDE['log line']}={self.planted.value('log line')}'; {PROGRAMS[namespace]}"
        key = self.planted.value("ConfigMap", random_text(32, string.ascii_letters) + secrets.token_hex(2))
        settings = {"settings.yaml": f"{BESIDE['ConfigMap']}\napi_key: {key}\n"}
        return [
            workloads.namespace(namespace),
            core("Secret", namespace, "app", stringData={"start": program, "licence": "2099-01-31"}),
            core("ConfigMap", namespace, "settings", data=settings),
            api(namespace, "1.4.0", self.token),
        ]

    def install(self) -> None:
        fleet, model = self.fleet, self.model
        key = core("Secret", NAME, "picket-models", stringData={"OPENAI_API_KEY": model.key})
        self.kubernetes.apply([key, *self.application(LICENSED), *self.application(LOCKED)])
        policy: Json = {**SHORT_WAITS["policy"], "allow_suggestions": True, "two_person_severities": []}
        models = {
            "openai": {"base_url": model.url, "api_key_env": "OPENAI_API_KEY"},
            "prices": {model.name: {"input_usd_per_million": 0, "output_usd_per_million": 0}},
            "deadline": f"{ROUND_S_MAX}s",
        }
        values = {
            "model": {"name": model.name},
            "policy": policy | {"limits": policy["limits"] | LIMITS},
            "notifier": {"channels": {"webhook": {"url": f"{self.receiver.url}/hook"}}},
            "config": {
                "diagnostics": {"models": models, "investigation": {"deadline": "30m"}},
                # Without this, no value of a variable or ConfigMap would leave the cluster.
                "history": {"config_map_namespaces": [LICENSED, LOCKED]},
            },
        }
        fleet.install_hub(WRITES | self.receiver.values() | values)
        fleet.grant_assist(fleet.hub)
        fleet.admin.picket("role", "grant", "admin", f"user:{APPROVER}")
        self.password = fleet.admin.add_user(APPROVER)

    def pages(self, service: str) -> list[Json]:
        return [page for page in self.receiver.messages("/page") if service in page["key"]]

    def hold_until_page(self, service: str) -> None:
        """If the page waited for the model, each would wait for the other."""
        with contextlib.suppress(Failure):
            eventually(lambda: self.pages(service), REACTION_S_MAX, "a page")

    def check_page(self, namespace: str) -> None:
        began_at = time.monotonic()
        eventually(lambda: self.pages(f"main/{namespace}/api"), REACTION_S_MAX, "a page (pages.log)")
        self.fleet.check_below(f"page_{namespace}_s", time.monotonic() - began_at, PAGE_S_MAX)

    def command(self, *arguments: str) -> str:
        """Returns what a person would read."""
        self.fleet.admin.connect()
        output = run(in_network(self.fleet.hub.node, self.fleet.binary, *arguments))
        with (self.fleet.folder / "commands.log").open("a") as log:
            print(f"$ picket {' '.join(arguments)}\n{output}", file=log)
        return output

    def waiting(self, namespace: str) -> list[Json]:
        return self.fleet.entries(self.fleet.hub, namespace, "awaiting_approval")

    def browse(self, part: str, entry: Json, *arguments: str) -> None:
        pictures = str(self.fleet.folder / part)
        browse(self.fleet, "model.mjs", APPROVER, self.password, entry["id"], pictures, *arguments)

    def is_crashing(self, version: str) -> bool:
        pods = self.kubernetes.get(f"/api/v1/namespaces/{LICENSED}/pods")["items"]
        own = (pod for pod in pods if pod["spec"]["containers"][0]["env"][0]["value"] == version)
        return any(one["restartCount"] for pod in own for one in pod["status"].get("containerStatuses", []))

    def check_warning(self) -> None:
        fleet, kubectl = self.fleet, partial(self.kubernetes.kubectl, f"--namespace={LICENSED}")
        kubectl("patch", "secret", "app", '--patch={"stringData": {"licence": "2020-01-31"}}')
        release = api(LICENSED, "1.4.1", self.token)
        release["spec"]["strategy"] = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
        self.kubernetes.apply([release])
        self.check_page(LICENSED)
        fleet.wait_for_request(fleet.hub, LICENSED)

        def warned() -> tuple[Json, str] | None:
            advice = fleet.admin.picket("top").get("advice", {})
            found = ((entry, advice.get(entry["id"], {}).get("warning")) for entry in self.waiting(LICENSED))
            return next(((entry, warning) for entry, warning in found if warning), None)

        offer, warning = eventually(warned, self.answer_s_max, "a warning against the offer (requests)")
        fleet.say(warning)
        remedy = offer["work"]["action"]["remediation"]["kind"]
        fleet.check(remedy == "rollback" and not offer.get("suggestion"), f"the offer is not the rules': {offer}")
        attempt(fleet, "the warning in the browser", lambda: self.browse("warning", offer, warning))
        incident = self.pages(f"main/{LICENSED}/api")[0]["key"].partition("|")[0]
        fleet.check(not fleet.writes["main"].actions(LICENSED), "the cluster has changed before the approval")
        # A person may overrule the model. Here that shows that the offer is indeed useless.
        for arguments in (["top"], ["incident", "show", incident], ["approve", offer["id"], "--yes"]):
            fleet.check(warning in self.command(*arguments), f"`picket {arguments[0]}` lacks the warning")
        eventually(lambda: any(map(is_applied, fleet.entries(fleet.hub, LICENSED))), 60, "the rollback")
        eventually(lambda: self.is_crashing("1.4.0"), 60, "the earlier revision to crash too")

    def check_suggestion(self) -> None:
        fleet, entries = self.fleet, partial(self.fleet.entries, self.fleet.hub, LOCKED)
        # The end of the container can also end the command, which then reports a failure.
        with contextlib.suppress(subprocess.CalledProcessError):
            self.kubernetes.kubectl(f"--namespace={LOCKED}", "exec", "deployment/api", "--", "touch", "/data/crash")
        self.check_page(LOCKED)

        def suggested() -> Json | None:
            return next((entry for entry in self.waiting(LOCKED) if entry.get("suggestion")), None)

        entry = eventually(suggested, self.answer_s_max, "the model's suggestion (requests)")
        fleet.say(f"{self.model.name} suggests {entry['work']['action']}")
        by_rules = [one["work"]["action"] for one in entries() if not one.get("suggestion")]
        fleet.check(entry["work"]["action"] not in by_rules, "the rules have offered the same action")
        fleet.check(not fleet.writes["main"].actions(LOCKED), "the cluster has changed before the approval")
        self.browse("suggestion", entry)

        def grade() -> Json | None:
            return next((one["outcome"] for one in entries() if one["id"] == entry["id"]), None)

        outcome = eventually(grade, GRADE_S_MAX, "the grade (ledger.json)")
        fleet.check(outcome["outcome"] == "recovered", f"the grade is {outcome}")
        fleet.check(fleet.writes["main"].actions(LOCKED) == [entry["id"]], "the cluster saw other writes")
        deployment = self.kubernetes.get(f"/apis/apps/v1/namespaces/{LOCKED}/deployments/api")
        fleet.check(workloads.is_rolled_out(deployment), f"the workload is not healthy: {deployment['status']}")

    def check_secrets(self) -> None:
        sent = b"\n".join(self.model.requests)
        self.fleet.figures["requests"] = len(self.model.requests)
        leaks = self.planted.find_in(sent)
        self.fleet.check(not leaks, f"the model has got planted values: {leaks}")
        unread = [place for place, text in BESIDE.items() if text.encode() not in sent]
        # A real model chooses what it reads.
        self.fleet.check(self.model.relay or not unread, f"the search proves nothing for {unread}")
        self.fleet.say(f"searched {len(sent)} bytes of requests; the model has not read: {unread}")


def core(kind: str, namespace: str, name: str, **content: Json) -> Json:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}, **content}


def model(fleet: Fleet) -> None:
    test = Test(fleet)
    fleet.say(f"the model is {test.model.name}")
    fleet.figures["is_scripted"] = not test.model.relay
    test.install()
    began_at = time.monotonic()
    with ThreadPoolExecutor() as pool:
        warning = pool.submit(attempt, fleet, "the warning", test.check_warning)
        attempt(fleet, "the suggestion", test.check_suggestion)
        warning.result()
    fleet.figures["faults_s"] = round(time.monotonic() - began_at)
    test.check_secrets()
    fleet.check_invariants(fleet.hub)
