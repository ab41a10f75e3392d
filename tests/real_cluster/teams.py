"""Two teams share a hub and a joined cluster. Each gets only its own messages, and freezes only its own namespaces."""

import contextlib
import json
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import outside
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet, is_applied
from node import ERRORS, describe, eventually
from release import NAME, READY_TIMEOUT_S, Release
from workloads import Json

# Each team has a user and a receiver of its name, and the namespaces that begin with it.
OTHER_TEAM = {"pay": "shop", "shop": "pay"}
REACTION_S_MAX = 60
# Longer than the dashboard keeps an idle connection to the sign-in process, so that it needs a new one.
WITHOUT_DNS_S = 30


def channels(url: str) -> Json:
    return {
        "webhook": {"url": f"{url}/default"},
        "receivers": [{"name": team, "webhook": {"url": f"{url}/{team}"}} for team in OTHER_TEAM],
        "routes": [{"receiver": team, "namespaces": [f"{team}-*"]} for team in OTHER_TEAM],
    }


class Teams:
    def __init__(self, fleet: Fleet, receiver: outside.Receiver) -> None:
        self.fleet, self.admin, self.receiver = fleet, fleet.admin, receiver
        self.faults_due_at = 0.0

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Lets the other steps run after a failure, because another run costs many minutes."""
        self.fleet.say(name)
        try:
            yield
        except (*ERRORS, LookupError, TypeError) as error:
            self.fleet.check(False, f"{name}: {type(error).__name__}: {describe(error)}")

    def wait(self, attempt: Callable[[], Any], what: str) -> Any:
        """The faults develop at the same time, so they share one deadline."""
        return eventually(attempt, max(REACTION_S_MAX, self.faults_due_at - time.monotonic()), what)

    def message(self, to: str, **wanted: str) -> Json:
        def find() -> list[Json]:
            return [one for one in self.receiver.messages(f"/{to}") if wanted.items() <= one.items()]

        return dict(self.wait(find, f"a message to {to} with {wanted}")[0])

    def check_refused(self, team: str, *arguments: str) -> None:
        try:
            self.admin.picket(*arguments, user=team)
        except subprocess.CalledProcessError as error:
            self.fleet.say(f"{team} cannot {' '.join(arguments)}: {error.stderr.strip()}")
        else:
            self.fleet.check(False, f"{team} could {' '.join(arguments)}")

    def freeze(self) -> None:
        # The pattern also fits the other team's shop-eu. A new coordinator may not have its rule level yet.
        command = ("policy", "freeze", "--for=1h", "--namespace=*-eu", "--why=a sale")
        freeze = self.wait(lambda: self.admin.picket(*command, user="pay"), "the freeze")
        self.check_refused("shop", "policy", "end", freeze["id"])
        self.admin.picket("policy", "thaw", user="shop")

    def begin_faults(self, release: Release, repairable: str, down: str) -> None:
        self.fleet.grant_assist(release)
        faults = workloads.short_of_memory("pay-eu") + workloads.short_of_memory(repairable)
        release.kubernetes.apply(faults + workloads.important_and_down(down))
        self.faults_due_at = time.monotonic() + READY_TIMEOUT_S

    def repair(self, team: str, release: Release, namespace: str) -> None:
        """Ends with the write, because the grade takes minutes and other tests check it."""
        fleet = self.fleet
        entry = self.wait(lambda: fleet.entries(release, namespace, "awaiting_approval"), "a request")[0]["id"]
        about = {"key": f"picket-{entry}", "kind": "action", "cluster": release.cluster, "namespace": namespace}
        asked = self.message(team, status="firing", **about)
        is_complete = asked["link"] and [one["id"] for one in asked["approvals"]] == [entry]
        fleet.check(is_complete, f"the request to {team} lacks its link or {entry}: {asked}")
        self.check_refused(OTHER_TEAM[team], "approve", entry)
        self.wait(lambda: self.admin.picket("approve", entry, user=team), "the approval")
        approver = self.message(team, status="resolved", **about)["resolution"]["approved_by"]
        fleet.check(approver == f"user:{team}", f"{namespace}: the approval came from {approver}")
        fleet.approve_until(release, namespace, is_applied, "applied", user=team)
        self.wait(lambda: fleet.writes[release.cluster].actions(namespace), "the write")

    def check_frozen(self, release: Release) -> None:
        def is_decided() -> bool:
            entries = self.fleet.entries(release, "pay-eu")
            rules = [violation["rule"] for entry in entries for violation in entry["violations"]]
            return "change_freeze" in rules or any(entry["state"] != "denied" for entry in entries)

        self.wait(is_decided, "a proposal")
        states = {entry["state"] for entry in self.fleet.entries(release, "pay-eu")}
        written = self.fleet.writes[release.cluster].actions("pay-eu")
        self.fleet.check(states == {"denied"} and not written, f"frozen actions are {states}; written: {written}")

    def check_route_command(self) -> None:
        command = ("picket", "route", "east/shop-down/api", "--send-test", "--json")
        shown = json.loads(self.fleet.hub.kubectl("exec", f"deployment/{NAME}-notifier", "--", *command))
        self.fleet.check(shown["receivers"] == ["shop"] and not shown["warnings"], f"`picket route` says {shown}")
        self.message("shop", kind="test")

    def check_without_dns(self) -> None:
        hub = self.fleet.hub
        hub.node.block_dns()
        try:
            time.sleep(WITHOUT_DNS_S)
            hub.kubernetes.apply(workloads.important_and_down("shop-late"))
            self.faults_due_at = time.monotonic() + 2 * REACTION_S_MAX
            incident = self.message("shop", kind="incident", cluster=hub.cluster, namespace="shop-late")["incident"]
            self.admin.get(f"incidents/{incident}")
            for how, shown in (("a login", self.admin.picket("top")), ("a certificate", hub.certified("top"))):
                self.fleet.check(incident in json.dumps(shown), f"with {how}, `picket top` lacks {incident}")
        finally:
            hub.node.unblock_dns()

    def thaw(self) -> None:
        matches = [one["matches"]["workloads"] for one in self.admin.picket("policy", "ls")]
        self.fleet.check(matches == [["east/pay-eu/api", "main/pay-eu/api"]], f"the freeze matches {matches}")
        left = self.admin.picket("policy", "thaw", user="pay")["restrictions"]
        self.fleet.check(not left, f"pay cannot end its own freeze: {left}")

    def stop(self) -> None:
        self.admin.picket("stop", user="shop")
        for name in (*OTHER_TEAM, "default"):
            self.message(name, kind="stop")
        self.message("page", key=f"stop-{self.admin.status()['stop']['epoch']}|mesh")

    def check_no_leak(self, to: str) -> None:
        for text in map(json.dumps, self.receiver.messages(f"/{to}")):
            is_foreign = any(f"{team}-" in text for team in OTHER_TEAM if team != to)
            self.fleet.check(not is_foreign, f"{to} has heard of another team's namespace: {text}")

    def explain(self) -> None:
        say = self.fleet.say
        for line in self.receiver.log.read_text().splitlines():
            say(f"message to {line}")
        for one in self.admin.entries():
            say(f"{one['id']} on {one['work']['action']['service']} is {one['state']}: {one['violations']}")
        for record in self.admin.picket("incident", "ls"):
            one = record["incident"]
            say(f"{one['id']} of {one['service']} with {one['services']} is {one['status']}: {record.get('decision')}")


def teams(fleet: Fleet) -> None:
    hub, admin = fleet.hub, fleet.admin
    joined, _, endpoint = fleet.add_node()
    receiver = fleet.cleanup.enter_context(contextlib.closing(outside.Receiver(hub.node, fleet.folder / "pages.log")))
    routes = {"notifier": {"channels": channels(receiver.url)}}
    fleet.install_hub(WRITES | SHORT_WAITS | endpoint | receiver.values() | routes)
    for team in OTHER_TEAM:
        admin.picket("role", "grant", "operator", f"user:{team}", f"--namespaces={team}-eu,{team}-us,{team}-down")
        # A user without a role cannot log in, so the role comes first.
        admin.add_user(team)
    test = Teams(fleet, receiver)
    with test.step("pay freezes *-eu"):
        test.freeze()
    # The hub's faults develop while the other cluster joins.
    test.begin_faults(hub, "shop-eu", "pay-down")
    fleet.join(joined)
    test.begin_faults(joined, "pay-us", "shop-down")
    for team, release, namespace in (("shop", hub, "shop-eu"), ("pay", joined, "pay-us")):
        with test.step(f"{team} approves the repair in {release.cluster}/{namespace}"):
            test.repair(team, release, namespace)
        with test.step(f"the freeze refuses the repair in {release.cluster}/pay-eu"):
            test.check_frozen(release)
    with test.step("`picket route` sends a test"):
        test.check_route_command()
    for team, release in (("pay", hub), ("shop", joined)):
        with test.step(f"{team} is paged for {release.cluster}/{team}-down"):
            text = test.message(team, kind="incident", cluster=release.cluster, namespace=f"{team}-down")["text"]
            fleet.check("only the dashboard" not in text, f"{team} cannot read about its own workload: {text}")
    with test.step("pay ends its freeze"):
        test.thaw()
    with test.step("shop sets a STOP, and everybody hears of it"):
        test.stop()
    with test.step("without the cluster's DNS, shop is paged, and the dashboard and `picket top` answer"):
        test.check_without_dns()
    for name in (*OTHER_TEAM, "default"):
        test.check_no_leak(name)
    fleet.check_invariants(hub, joined)
    if fleet.problems:
        test.explain()
