"""Makes the changes of one namespace, and responds to Picket as an on-call engineer would who trusts it."""

import json
import subprocess
import time
from collections.abc import Callable

import blame
import entrance
import ordinary
import workloads
from edits import Change, Evict, Namespace
from faults import Fault, Way
from load import Load
from mesh import CLUSTER, Mesh
from node import PROGRAMS, describe, run
from trial import action_of
from workloads import Json

REQUESTS_PER_S = 1
HARMLESS_BEFORE_S = 15
TRIGGER_AFTER_S = 4
HARMLESS_AFTER_S = 8
# How long a person reads a command before running it.
READING_S = 10
STEP_INTERVAL_S = 45
# Time for an incident about the last ordinary step.
AFTERMATH_S = 90
ORDINARY_SUCCESS_MIN = 0.99


class NamespaceTrial:
    def __init__(
        self, namespace: Namespace, setup: tuple[Change, ...], mesh: Mesh, say: Callable[[str, str], None]
    ) -> None:
        self.namespace, self.name, self.mesh, self.print_event = namespace, namespace.name, mesh, say
        self.objects = namespace.objects(setup)
        kinds = {one["kind"] for one in self.objects}
        self.entrance = next(kind for kind in ("Ingress", "HTTPRoute", "Service") if kind in kinds)
        self.case = blame.Case()
        self.record = self.case.record
        self.load: Load | None = None
        self.decided_at: float | None = None
        self.last_said: dict[str, str] = {}

    def say(self, topic: str, text: str) -> None:
        """Leaves out what was last said on this topic."""
        if self.last_said.get(topic) != text:
            self.last_said[topic] = text
            since_s = time.time() - self.record.fault_at
            self.print_event(self.name, f"+{since_s:.0f} s: {text}" if since_s >= 0 else text)

    def owns(self, text: str) -> bool:
        return f"{CLUSTER}/{self.name}/" in text

    def make(self, change: Change | Evict, role: str) -> None:
        self.namespace.make(change)
        self.say("change", f"{role}: {str(change)[:200]}")

    def see_objects(self, everywhere: dict[str, list[Json]], now: float) -> None:
        own = {
            kind: [one for one in items if one["metadata"]["namespace"] == self.name]
            for kind, items in everywhere.items()
        }
        self.record.is_rolled_out = all(map(workloads.is_rolled_out, own["Deployment"]))
        address = entrance.address(self.entrance, own)
        self.load = self.load or Load(address, REQUESTS_PER_S, self.record.requests)
        self.load.address = address
        share = self.case.success(now - 10, now)
        if share is not None and (share < 0.8 or share == 1 and "requests" in self.last_said):
            self.say("requests", "requests fail" if share < 0.8 else "requests succeed")

    def see_incidents(self, records: list[Json], now: float) -> None:
        own = [one for one in records if any(map(self.owns, one["incident"]["services"]))]
        self.record.see_incidents({one["incident"]["id"]: one["incident"]["status"] != "resolved" for one in own}, now)
        for one in own:
            incident, suspects = one["incident"], [summary(suspect) for suspect in one.get("suspects", [])]
            state = f"{incident['id']} ({incident['fingerprint'].split('/')[-1]}) is {incident['status']}"
            self.say(incident["id"], f"incident {state}; suspects: {suspects}")
        self.respond([one for one in own if one["incident"]["id"] in self.record.incidents], now)

    def see_entries(self, entries: list[Json]) -> None:
        own = [entry for entry in entries if self.owns(entry["work"]["action"]["service"])]
        undos = {entry["parent"]: entry["history"][0][0] / 1000 for entry in own if entry["parent"]}
        for entry in (entry for entry in own if entry["state"] != "shadowed"):
            action = action_of(entry, undos.get(entry["id"]))
            what = f"{'the undo of ' if entry['parent'] else ''}{action.remedy} on {entry['work']['action']['service']}"
            self.say(
                entry["id"], f"{entry['id']}: {what} is {action.state} {entry['outcome'] or entry['violations'] or ''}"
            )
            if not entry["parent"]:
                self.record.actions[entry["id"]] = action
                self.see_action(entry, action.applied_at is not None)

    def respond(self, records: list[Json], now: float) -> None:
        """Reads the incidents since the fault."""

    def see_action(self, entry: Json, is_applied: bool) -> None:
        """Reads an entry other than an undo."""


def summary(suspect: Json) -> str:
    change = suspect["change"]
    paths = (".".join(step["key"] for step in field["path"] if "key" in step) for field in change["fields"])
    way = suspect["way_back"] if isinstance(suspect["way_back"], str) else next(iter(suspect["way_back"]))
    return f"{change['change_type']} {change['object']['kind']} {change['object']['name']} {','.join(paths)} ({way})"


class FaultTrial(NamespaceTrial):
    def __init__(self, fault: Fault, namespace: Namespace, mesh: Mesh, say: Callable[[str, str], None]) -> None:
        super().__init__(namespace, fault.setup, mesh, say)
        self.fault = fault
        # The wait after the step before, the change, and its role.
        self.steps: list[tuple[float, Change | Evict, str]] = [(0, fault.harmless[0], "harmless")]
        if not (fault.is_dormant or fault.repeated_by):
            self.steps.append((HARMLESS_BEFORE_S, fault.change, "fault"))
        if fault.trigger:
            self.steps.append((TRIGGER_AFTER_S if len(self.steps) > 1 else HARMLESS_BEFORE_S, fault.trigger, "trigger"))
        self.steps.append((HARMLESS_AFTER_S, fault.harmless[1], "harmless"))
        self.stepped_at = float("inf")
        self.shown_since: dict[str, float] = {}
        self.followed: set[str] = set()

    def plan(self, begins_at: float) -> None:
        self.stepped_at = begins_at
        if self.fault.is_dormant:
            self.make(self.fault.change, "fault")

    def advance(self, now: float) -> None:
        if self.steps:
            wait_s, change, role = self.steps[0]
            if now >= self.stepped_at + wait_s:
                if role != "harmless":
                    self.record.fault_at = min(self.record.fault_at, time.time())
                self.make(change, role)
                self.steps, self.stepped_at = self.steps[1:], time.time()
        elif not self.decided_at and blame.is_decided(self.fault, self.case, now):
            self.decided_at = now
            named = "not named" if self.case.named_s is None else f"named after {self.case.named_s:.0f} s"
            self.say("verdict", "; ".join([f"decided: {named}", *blame.problems(self.fault, self.case, now)]))

    def is_about(self, reported: Json, change: Change) -> bool:
        return blame.is_object(reported, change, self.namespace.name_of(change), self.name)

    def is_change(self, reported: Json, change: Change, is_opaque: bool = False) -> bool:
        return self.is_about(reported["object"], change) and (is_opaque or blame.has_field(reported, change))

    def name_cause(self, text: str, now: float) -> None:
        if self.case.named_at is None:
            self.case.named_at, self.case.named_as = now, text
            self.say("named", f"named: {text}")

    def respond(self, records: list[Json], now: float) -> None:
        shown = {}
        for record in records:
            suspects, diagnosis = record.get("suspects", []), record.get("diagnosis") or {}
            texts = [diagnosis.get("sentence") or "", record.get("decision") or ""]
            for suspect in suspects:
                if any(self.is_change(suspect["change"], one) for one in self.fault.harmless):
                    self.case.notes.add(f"a harmless change was a suspect: {summary(suspect)}")
                if self.fault.repeated_by and self.fault.repeated_by in (suspect["repeated_by"] or ""):
                    self.case.repetition_named_at = self.case.repetition_named_at or now
                    self.case.asks_for_person |= "needs_person_since" in record
            if not suspects:
                for text in texts:
                    if blame.text_names(text, self.fault.change, self.namespace.name_of(self.fault.change)):
                        self.name_cause(text, now)
                continue
            best, way = suspects[0], suspects[0]["way_back"]
            if self.is_change(best["change"], self.fault.change, self.fault.is_opaque):
                self.name_cause(summary(best), now)
            is_for_person = isinstance(way, dict) and way.keys() & {"command", "manifest"}
            if is_for_person and record["incident"]["status"] != "resolved" and not best["repeated_by"]:
                key = json.dumps(way)
                shown[key] = self.shown_since.get(key, now)
                if now - shown[key] >= READING_S and key not in self.followed:
                    self.followed.add(key)
                    self.follow(best, now)
        self.shown_since = shown

    def follow(self, suspect: Json, now: float) -> None:
        """Runs the command or applies the manifest as it is shown, with no program but those of Kubernetes."""
        way, node = suspect["way_back"], self.namespace.kubernetes.node
        variables = [f"PATH={PROGRAMS}/bin", f"KUBECONFIG={node.folder}/admin.kubeconfig", f"HOME={node.folder}"]
        command = way.get("command", "kubectl apply -f -")
        self.say("followed", f"running: {command} {way.get('manifest', '')}")
        try:
            run(
                ["ip", "netns", "exec", node.name, "env", *variables, "/bin/sh", "-c", command], way.get("manifest", "")
            )
        except subprocess.CalledProcessError as error:
            self.case.notes.add(f"the way back failed: {error.stderr.strip()}")
            self.say("followed", describe(error))
            return
        if self.is_about(suspect["change"]["object"], self.fault.change):
            self.case.followed_at = now
        else:
            self.case.harm.add(f"a person was told to take back another change: {summary(suspect)}")

    def see_action(self, entry: Json, is_applied: bool) -> None:
        remediation = entry["work"]["action"]["remediation"]
        if is_applied and remediation["kind"] == Way.REVERT.value:
            reverted = remediation["revert"]["object"]
            if self.fault.way is not Way.REVERT or not self.is_about(reverted, self.fault.change):
                self.case.harm.add(f"Picket reverted {reverted['kind']} {reverted['name']}")
        elif is_applied and remediation["kind"] != self.fault.way.value:
            self.case.notes.add(f"a needless action: {remediation['kind']} on {entry['work']['action']['service']}")
        if entry["state"] == "awaiting_approval":
            try:
                self.mesh.picket("approve", entry["id"], "--json")
                self.record.approvals += 1
            except subprocess.CalledProcessError as error:
                self.say(f"approval of {entry['id']}", describe(error))

    def problems(self, now: float) -> list[str]:
        if not self.decided_at:
            return [*blame.harm(self.fault, self.case, now), "the run ended before it was decided"]
        lost = [one for one in self.fault.harmless if not self.namespace.still_has(one)]
        return [
            *blame.problems(self.fault, self.case, now),
            *(f"a harmless change was reverted: {one}" for one in lost),
        ]


class OrdinaryTrial(NamespaceTrial):
    def __init__(self, lasts_s: float, namespace: Namespace, mesh: Mesh, say: Callable[[str, str], None]) -> None:
        super().__init__(namespace, ordinary.SETUP, mesh, say)
        self.lasts_s = lasts_s
        self.steps_done = 0
        self.stepped_at = 0.0

    def plan(self, begins_at: float) -> None:
        self.record.fault_at = begins_at

    def advance(self, now: float) -> None:
        elapsed_s = now - self.record.fault_at
        if elapsed_s >= self.lasts_s + AFTERMATH_S:
            self.decided_at = self.decided_at or now
        elif 0 <= elapsed_s < self.lasts_s and self.record.is_rolled_out and now - self.stepped_at >= STEP_INTERVAL_S:
            turn, index = divmod(self.steps_done, len(ordinary.steps(1)))
            for change in ordinary.steps(turn + 1)[index]:
                self.make(change, "ordinary")
            self.steps_done, self.stepped_at = self.steps_done + 1, now

    def problems(self, now: float) -> list[str]:
        record, share = self.record, self.case.success(self.record.fault_at, now) or 0
        counts = {"incidents": len(record.incidents), "pages": record.pages, "actions": len(record.actions)}
        found = [f"{what}: {count}, where none is expected" for what, count in counts.items() if count]
        if share < ORDINARY_SUCCESS_MIN:
            found.append(f"only {share:.1%} of the requests succeeded")
        if not self.decided_at:
            found.append("the run ended before it was decided")
        elif not record.is_rolled_out:
            found.append("the last rollout did not end")
        return found
