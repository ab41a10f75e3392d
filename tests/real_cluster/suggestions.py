"""An assistant suggests two actions with the official MCP client. One repairs its fault, and the other does harm."""

import contextlib
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import workloads
from fleet import SHORT_WAITS, WRITES, Fleet
from node import CACHE, HERE, Failure, eventually, run
from person import GRADE_S_MAX, REACTION_S_MAX, attempt, browse
from release import in_network
from session import URL
from steering import LIMITS, with_lock_file
from workloads import Json

OWNER, APPROVER = "kim", "ada"
CLIENT = (CACHE.parent / "venv-otlp/bin/python", HERE.parent / "python/mcp_client.py")


class Assistant:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.token = fleet.admin.picket("token", "create", "assistant", "--suggest", user=OWNER)["token"]

    def call(self, tool: str, **arguments: str) -> str:
        login = (f"PICKET_URL={URL}", f"PICKET_TOKEN={self.token}")
        command = in_network(self.fleet.hub.node, *login, *CLIENT, self.fleet.binary, tool, json.dumps(arguments))
        text = str(json.loads(run(command))["results"][0]["text"])
        with (self.fleet.folder / "tools.log").open("a") as log:
            print(f"> {tool} {arguments}\n{text}\n", file=log)
        return text

    def wait_for(self, words: str, timeout_s: float, tool: str, **arguments: str) -> None:
        eventually(lambda: words in self.call(tool, **arguments), timeout_s, f"`{tool}` to say `{words}` (tools.log)")

    def suggest(self, service: str, action: str) -> Json:
        """Returns the entry once it waits for a person."""
        self.wait_for(f"{action}: possible", REACTION_S_MAX, "actions", service=service)
        if "Its id is" not in (answer := self.call("suggest", service=service, action=action, reason="It crashes.")):
            raise Failure(answer)

        def waiting() -> list[Json]:
            entries = self.fleet.entries(self.fleet.hub, service.partition("/")[0], "awaiting_approval")
            return [entry for entry in entries if entry.get("suggestion")]

        return dict(eventually(waiting, 60, "the suggestion to wait for approval")[0])


def store(script: str) -> list[Json]:
    return [workloads.deployment("wrong", "store", 1, workloads.shell(script)), workloads.service("wrong", "store")]


def install_applications(fleet: Fleet) -> None:
    """In `wrong`, the crashing `api` names a healthy `store`, whose first revision crashed."""
    namespace, api = with_lock_file("wrong")
    api["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "STORE_URL", "value": "http://store:8080"}]
    kubernetes = fleet.hub.kubernetes
    kubernetes.apply([*with_lock_file("locked"), *with_lock_file("other"), namespace, api, *store("exit 1")])
    kubernetes.kubectl("--namespace=wrong", "wait", "deployment/store", "--for=condition=Progressing")
    kubernetes.apply(store(f"echo serving; httpd -f -p {workloads.PORT} & wait"))


def check_repair(fleet: Fleet, assistant: Assistant, password: str) -> None:
    assistant.wait_for("last crash at", REACTION_S_MAX, "workload", service="locked/api")
    assistant.wait_for("raise_cpu_request: possible", REACTION_S_MAX, "actions", service="locked/api")
    entry = assistant.suggest("locked/api", "restart")
    fleet.check(not fleet.writes["main"].actions("locked"), "the cluster has changed before the approval")
    browse(fleet, "suggestion.mjs", APPROVER, password, "/approvals")
    assistant.wait_for("Result: recovered", GRADE_S_MAX, "suggestion", id=entry["id"])
    fleet.check(fleet.writes["main"].actions("locked") == [entry["id"]], "the cluster saw other writes")


def check_harm(fleet: Fleet, assistant: Assistant, password: str) -> None:
    fleet.check("Revision 1" in assistant.call("release", service="wrong/store"), "`release` lacks a revision")
    fleet.check("serving" in assistant.call("logs", service="wrong/store"), "`logs` lacks the output")
    entry = assistant.suggest("wrong/store", "rollback")
    fleet.check("containers/store/command" in entry["preview"]["diff"], f"the diff is {entry['preview']}")
    fleet.hub.certified("approve", entry["id"])
    eventually(lambda: fleet.entries(fleet.hub, "wrong", "rolled_back"), 2 * GRADE_S_MAX, "the undo (ledger.json)")
    path = "/apis/apps/v1/namespaces/wrong/deployments/store"
    eventually(lambda: workloads.is_rolled_out(fleet.hub.kubernetes.get(path)), 120, "the healthy revision")
    refusal = assistant.call("suggest", service="wrong/api", action="restart", reason="Another try.")
    fleet.check("suspended" in refusal, f"after the harm, the answer is: {refusal}")
    browse(fleet, "suggestion.mjs", APPROVER, password, "/agents")


def suggestions(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    install_applications(fleet)
    policy: Json = {**SHORT_WAITS["policy"], "allow_suggestions": True, "two_person_severities": []}
    fleet.install_hub(WRITES | {"policy": policy | {"limits": policy["limits"] | LIMITS}})
    fleet.grant_assist(hub)
    admin.picket("role", "grant", "operator", f"user:{OWNER}", "--namespaces=locked,wrong")
    admin.picket("role", "grant", "admin", f"user:{APPROVER}")
    admin.add_user(OWNER)
    password, assistant = admin.add_user(APPROVER), Assistant(fleet)
    for namespace in ("locked", "wrong", "other"):
        # The end of the container can also end the command, which then reports a failure.
        with contextlib.suppress(subprocess.CalledProcessError):
            hub.kubernetes.kubectl(f"--namespace={namespace}", "exec", "deployment/api", "--", "touch", "/data/lock")

    with ThreadPoolExecutor() as pool:
        repair = pool.submit(attempt, fleet, "the repair", lambda: check_repair(fleet, assistant, password))
        # A suspension would cancel the first suggestion.
        eventually(lambda: repair.done() or fleet.writes["main"].actions("locked"), 3 * REACTION_S_MAX, "the restart")
        attempt(fleet, "the harm", lambda: check_harm(fleet, assistant, password))
    for tool in ("workload", "release", "logs", "requests", "actions"):
        unknown = assistant.call(tool, service="nowhere/api")
        fleet.check(assistant.call(tool, service="other/api") == unknown, f"`{tool}` reads outside the role")
    shown = admin.get("suggesters")
    counts = [[record[key] for key in ("suggested", "approved", "helped", "harmed")] for record in shown["records"]]
    fleet.check(counts == [[2, 2, 1, 1]] and not shown["suspended"], f"the track record is {shown}")
    fleet.check_invariants(hub)
