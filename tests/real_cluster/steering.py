"""A person steers three incidents at once: repairs one on request, mutes one, and lifts the obstacles of the third."""

import contextlib
import datetime
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import outside
import playbook
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet
from node import Failure, eventually
from person import GRADE_S_MAX, REACTION_S_MAX, attempt, browse
from release import NAME
from workloads import Json

USER = "kim"
# Several times as long as the senders take to learn of a mute.
MUTE = "30s"
OFFER_S_MAX = 60
# An action holds its share of the budget until its grade, and two parts restart at once. The worker's cooldown must
# end before its next stall.
LIMITS = {"max_fleet_restart_ratio": 0.25, "cooldown": "1s"}


def with_lock_file(name: str) -> list[Json]:
    """Returns a namespace whose `api` crashes once /data/lock exists. Only a new pod has an empty volume again."""
    serve = f"[ -e /data/lock ] || httpd -p {workloads.PORT}; until [ -e /data/lock ]; do sleep 1; done; exit 1"
    container = workloads.shell(serve) | {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    api = workloads.deployment(name, "api", 1, container)
    api["spec"]["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    return [workloads.namespace(name), api]


def pages(receiver: outside.Receiver, namespace: str) -> list[Json]:
    return [one for one in receiver.messages("/hook") if (one["kind"], one["namespace"]) == ("incident", namespace)]


def text_keys(receiver: outside.Receiver) -> set[str]:
    return {one["key"] for one in receiver.messages("/page") if "main/down/api" in one["key"]}


def diagnosed(fleet: Fleet, namespace: str) -> list[Json]:
    """Returns the records of the agent's open incidents. The observer's own have other ids."""
    return [
        one
        for one in fleet.admin.picket("incident", "ls")
        if (one["incident"]["service"], one["incident"]["status"]) == (f"main/{namespace}/api", "open")
        and not one["incident"]["id"].startswith(("api-", "ep-"))
        and one.get("diagnosis")
    ]


def wait_for_blocker(fleet: Fleet, wanted: str) -> None:
    def is_named() -> bool:
        # A blocker is a name, or an object with that key.
        return any(wanted in one["diagnosis"]["details"].get("blocker", "") for one in diagnosed(fleet, "blocked"))

    eventually(is_named, REACTION_S_MAX, f"the incident to name the obstacle `{wanted}`")


def offers(fleet: Fleet) -> list[Json]:
    return fleet.entries(fleet.hub, "blocked", "awaiting_approval")


def lift(fleet: Fleet, blocker: str, *command: str) -> None:
    """Removes the obstacle once the incident names it, and waits for the offer. No failure leaves the obstacle."""
    try:
        wait_for_blocker(fleet, blocker)
        fleet.check(not offers(fleet), f"there is an offer despite {blocker}")
    finally:
        began_at = time.monotonic()
        fleet.admin.picket(*command)
    eventually(lambda: offers(fleet), 2 * OFFER_S_MAX, f"the offer after {blocker}")
    fleet.check_below(f"offer_after_{blocker}_s", time.monotonic() - began_at, OFFER_S_MAX)


def check_stop(fleet: Fleet) -> None:
    admin = fleet.admin
    admin.picket("stop")
    attempt(fleet, "the incident names STOP", lambda: wait_for_blocker(fleet, "stop"))
    eventually(lambda: not admin.status()["stop"]["stopping"], 60, "the actuator to confirm the STOP")
    admin.picket("resume")
    lift(fleet, "not_restored", "phase", "restore", "--why=all is well")


def check_restriction(fleet: Fleet, kind: str, *options: str) -> None:
    """Denying the offer and asking again makes the same fault meet the next obstacle."""
    for offer in offers(fleet):
        fleet.admin.picket("deny", offer["id"], "--why=not now", user=USER)
    added = fleet.admin.picket("policy", kind, *options, "--namespace=blocked", user=USER)
    fleet.admin.picket("incident", "ask-again", diagnosed(fleet, "blocked")[0]["incident"]["id"], user=USER)
    lift(fleet, kind, "policy", "end", added["id"])


def check_mute(fleet: Fleet, receiver: outside.Receiver, password: str) -> None:
    incident = eventually(lambda: pages(receiver, "down"), REACTION_S_MAX, "a page (pages.log)")[0]["incident"]
    eventually(lambda: text_keys(receiver), 60, "the page to page_url (pages.log)")
    is_muted = attempt(
        fleet, "muting in the browser", lambda: browse(fleet, "mute.mjs", USER, password, incident, MUTE)
    )
    if not is_muted and len(pages(receiver, "down")) == 1:
        fleet.admin.picket("incident", "mute", incident, f"--for={MUTE}", "--why=the browser has failed", user=USER)
    closed = eventually(lambda: pages(receiver, "down")[1:], 60, "the mute to close the page (pages.log)")[0]
    if (closed["resolution"] or {}).get("state") != "muted":
        raise Failure(f"the second message is not about the mute: {closed}")
    until = datetime.datetime.fromisoformat(closed["resolution"]["until"]).timestamp()

    def are_sent_again() -> list[bool]:
        return [pages(receiver, "down")[-1]["status"] == "firing", len(text_keys(receiver)) > 1]

    eventually(lambda: any(are_sent_again()), 120, "a page after the mute (pages.log)")
    fleet.check(time.time() >= until, "the incident has paged during its mute")
    eventually(lambda: all(are_sent_again()), 60, "both the webhook and page_url to page again (pages.log)")
    fleet.check_below("page_after_mute_s", time.time() - until, 30)


def check_commands(fleet: Fleet, incident: str) -> None:
    fleet.admin.picket("incident", "note", incident, "It may be the lock file.", user=USER)
    tried = fleet.admin.picket("restart", "locked/api", "--dry-run", user=USER)
    fleet.check(tried["review"]["objections"] and not tried["entry"], f"the dry run says {tried}")
    fleet.hub.certified("restart", "locked/api", "--dry-run")


def check_request(fleet: Fleet, password: str) -> None:
    admin, entries = fleet.admin, partial(fleet.entries, fleet.hub, "locked")

    def left_to_person() -> list[Json]:
        return [one["incident"] for one in diagnosed(fleet, "locked") if one.get("needs_person_since")]

    incident = eventually(left_to_person, REACTION_S_MAX, "the crash to need a person")[0]["id"]
    attempt(fleet, "a note and dry runs", lambda: check_commands(fleet, incident))
    attempt(fleet, "requesting in the browser", lambda: browse(fleet, "request.mjs", USER, password, incident))
    if not any(one.get("requested_by") for one in entries()):
        admin.picket("restart", "locked/api", "--yes", "--why=the browser has failed", user=USER)
    eventually(lambda: any(one["outcome"] for one in entries()), GRADE_S_MAX, "the grade")
    found = [(one.get("requested_by"), one["outcome"] or {}) for one in entries()]
    is_right = [(by, grade.get("outcome")) for by, grade in found] == [(f"user:{USER}", "recovered")]
    fleet.check(is_right, f"the authors and grades of the actions are {found}")
    steps = admin.picket("incident", "show", incident, user=USER)["steering"]
    authors = [one["by"] for one in (steps["acknowledgement"], *steps["notes"]) if one]
    fleet.check(authors == [f"user:{USER}"] * 2, f"the acknowledgement or the note is missing: {steps}")
    ids, written = [one["id"] for one in steps["requests"]], fleet.writes["main"].actions("locked")
    fleet.check(ids and written == ids, f"the incident shows the requests {ids}, the cluster saw {written}")
    api = fleet.hub.kubernetes.get("/apis/apps/v1/namespaces/locked/deployments/api")
    fleet.check(workloads.is_rolled_out(api), f"the workload is not healthy: {api['status']}")


def check_doctor(fleet: Fleet) -> None:
    checked = fleet.hub.kubectl("exec", f"statefulset/{NAME}-actuator", "--", "picket", "doctor", "--json")
    names = [one["name"] for one in json.loads(checked)["checks"]]
    fleet.check("main: rights" in names, f"`picket doctor` in the actuator checks only {names}")


def steering(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    receiver = fleet.cleanup.enter_context(contextlib.closing(outside.Receiver(hub.node, fleet.folder / "pages.log")))
    hub.kubernetes.apply(with_lock_file("locked") + playbook.worker())
    policy: Json = {**SHORT_WAITS["policy"], "allow_requests": True}
    policy["limits"] = policy["limits"] | LIMITS
    channels = {"webhook": {"url": f"{receiver.url}/hook"}}
    fleet.install_hub(WRITES | receiver.values() | {"policy": policy, "notifier": {"channels": channels}})
    fleet.wait_until_current(hub)
    hub.kubernetes.apply(workloads.short_of_memory("blocked") + workloads.important_and_down("down"))

    # The faults develop meanwhile.
    playbook.start_monitoring(fleet)
    admin.picket("role", "grant", "operator", f"user:{USER}", "--namespaces=locked,down,blocked")
    admin.picket("role", "grant", "admin", f"user:{playbook.ADMIN}")
    password, admins_password = admin.add_user(USER), admin.add_user(playbook.ADMIN)
    # The end of the container can also end the command, which then reports a failure.
    with contextlib.suppress(subprocess.CalledProcessError):
        hub.kubernetes.kubectl("--namespace=locked", "exec", "deployment/api", "--", "touch", "/data/lock")
    attempt(fleet, "an editable policy", lambda: playbook.save_policy(fleet))
    attempt(fleet, "doctor in the actuator", lambda: check_doctor(fleet))

    # These two would block the other parts.
    grant = ("phase", "grant", hub.cluster, "--agent=sre", "--why=a test on real pods")
    attempt(fleet, "Observe", lambda: lift(fleet, "observe", *grant))
    attempt(fleet, "STOP", lambda: check_stop(fleet))
    with ThreadPoolExecutor() as pool:
        taught = pool.submit(attempt, fleet, "the playbook", lambda: playbook.teach(fleet, receiver, admins_password))
        attempt(fleet, "a cap", lambda: check_restriction(fleet, "cap", "--at-most=observe"))
        attempt(fleet, "a freeze", lambda: check_restriction(fleet, "freeze", "--for=1h", "--why=a sale"))
        attempt(fleet, "the request", lambda: check_request(fleet, password))
        attempt(fleet, "the mute", lambda: check_mute(fleet, receiver, password))
        taught.result()
    fleet.check_invariants(hub)
