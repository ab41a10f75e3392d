"""Two teams share a hub and a joined cluster. Each gets only its own messages, and freezes only its own namespaces."""

import contextlib
import json
import subprocess

import outside
import workloads
from fleet import REPAIR_TIMEOUT_S, SHORT_WAITS, WRITES, Fleet, is_applied
from node import eventually
from release import NAME, READY_TIMEOUT_S, Release
from workloads import Json

# Each team has a user and a receiver of its name, and the namespaces that begin with it.
OTHER_TEAM = {"pay": "shop", "shop": "pay"}


def channels(url: str) -> Json:
    return {
        "webhook": {"url": f"{url}/default"},
        "receivers": [{"name": team, "webhook": {"url": f"{url}/{team}"}} for team in OTHER_TEAM],
        "routes": [{"receiver": team, "namespaces": [f"{team}-*"]} for team in OTHER_TEAM],
    }


def wait_for_message(receiver: outside.Receiver, team: str, **wanted: str) -> Json:
    def find() -> list[Json]:
        return [one for one in receiver.messages(f"/{team}") if all(one[key] == wanted[key] for key in wanted)]

    return eventually(find, READY_TIMEOUT_S, f"a message to {team} with {wanted} (pages.log)")[0]


def check_refused(fleet: Fleet, team: str, *arguments: str) -> None:
    try:
        fleet.admin.picket(*arguments, user=team)
    except subprocess.CalledProcessError as error:
        fleet.say(f"{team} cannot {' '.join(arguments)}: {error.stderr.strip()}")
    else:
        fleet.check(False, f"{team} could {' '.join(arguments)}")


def repair(fleet: Fleet, receiver: outside.Receiver, team: str, release: Release, namespace: str) -> None:
    """Ends with the write, because the grade takes minutes and other tests check it."""
    request = fleet.wait_for_request(release, namespace)
    about = {"kind": "action", "cluster": release.cluster, "namespace": namespace}
    asked = wait_for_message(receiver, team, status="firing", **about)
    is_complete = asked["link"] and [one["id"] for one in asked["approvals"]] == [request["id"]]
    fleet.check(is_complete, f"the request to {team} lacks its link or {request['id']}: {asked}")
    check_refused(fleet, OTHER_TEAM[team], "approve", request["id"])
    fleet.approve_until(release, namespace, is_applied, "applied", user=team)
    eventually(lambda: fleet.writes[release.cluster].actions(namespace), 60, f"the write in {namespace}")
    approver = wait_for_message(receiver, team, status="resolved", **about)["resolution"]["approved_by"]
    fleet.check(approver == f"user:{team}", f"{namespace}: the approval came from {approver}")


def check_frozen(fleet: Fleet, release: Release, namespace: str) -> None:
    def is_decided() -> bool:
        entries = fleet.entries(release, namespace)
        rules = [violation["rule"] for entry in entries for violation in entry["violations"]]
        return "change_freeze" in rules or any(entry["state"] == "awaiting_approval" for entry in entries)

    place = f"{release.cluster}/{namespace}"
    eventually(is_decided, REPAIR_TIMEOUT_S, f"the freeze to refuse the repair in {place} (ledger.json)")
    states = {entry["state"] for entry in fleet.entries(release, namespace)}
    fleet.check(states == {"denied"}, f"{place} is frozen, but its actions are {states}")
    fleet.check(not fleet.writes[release.cluster].actions(namespace), f"{place} has changed during the freeze")


def check_route_command(fleet: Fleet, receiver: outside.Receiver) -> None:
    command = ("picket", "route", "east/shop-down/api", "--send-test", "--json")
    shown = json.loads(fleet.hub.kubectl("exec", f"deployment/{NAME}-notifier", "--", *command))
    fleet.check(shown["receivers"] == ["shop"] and not shown["warnings"], f"`picket route` says {shown}")
    wait_for_message(receiver, "shop", kind="test")


def teams(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    joined, _, endpoint = fleet.add_node()
    receiver = fleet.cleanup.enter_context(contextlib.closing(outside.Receiver(hub.node, fleet.folder / "pages.log")))
    routes = {"notifier": {"channels": channels(receiver.url)}}
    fleet.install_hub(WRITES | SHORT_WAITS | endpoint | receiver.values() | routes)
    for team in OTHER_TEAM:
        admin.add_user(team)
        admin.picket("role", "grant", "operator", f"user:{team}", f"--namespaces={team}-eu,{team}-us,{team}-down")
    # The pattern also fits the other team's shop-eu.
    freeze = admin.picket("policy", "freeze", "--for=1h", "--namespace=*-eu", "--why=a sale", user="pay")
    check_refused(fleet, "shop", "policy", "end", freeze["id"])
    admin.picket("policy", "thaw", user="shop")

    def begin_faults(release: Release, repairable: str, down: str) -> None:
        fleet.grant_assist(release)
        faults = workloads.short_of_memory("pay-eu") + workloads.short_of_memory(repairable)
        release.kubernetes.apply(faults + workloads.important_and_down(down))

    # The hub's faults develop while the other cluster joins.
    begin_faults(hub, "shop-eu", "pay-down")
    fleet.join(joined)
    begin_faults(joined, "pay-us", "shop-down")
    repair(fleet, receiver, "shop", hub, "shop-eu")
    repair(fleet, receiver, "pay", joined, "pay-us")
    for team, release in (("pay", hub), ("shop", joined)):
        wait_for_message(receiver, team, kind="incident", cluster=release.cluster, namespace=f"{team}-down")
        check_frozen(fleet, release, "pay-eu")
    matches = [one["matches"]["workloads"] for one in admin.picket("policy", "ls") if one["id"] == freeze["id"]]
    fleet.check(matches == [["east/pay-eu/api", "main/pay-eu/api"]], f"the freeze matches {matches}")
    fleet.check(not admin.picket("policy", "thaw", user="pay")["restrictions"], "pay cannot end its own freeze")

    admin.picket("stop", user="shop")
    for name in (*OTHER_TEAM, "default"):
        wait_for_message(receiver, name, kind="stop")
        foreign = [f"{team}-" for team in OTHER_TEAM if team != name]
        leaks = [one for one in receiver.messages(f"/{name}") if any(word in json.dumps(one) for word in foreign)]
        fleet.check(not leaks, f"{name} has heard of another team's namespace: {leaks}")
    check_route_command(fleet, receiver)
    fleet.check_invariants(hub, joined)
