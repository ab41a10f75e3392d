"""The test `soak`: repairs and load, while a fault hits Picket itself every minute."""

import concurrent.futures
import contextlib
import json
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from functools import partial

import disruptions
import numbered
import workloads
from fleet import SHORT_WAITS, WRITES, Fleet
from node import ERRORS, Failure, describe, eventually
from release import NAME, Release
from workloads import Json

HUB, JOINED = "main", "east"
HUB_ROLES = ("coordinator", "nats", "agent", "dashboard", "sign-in", "recorder", "notifier", "hub")
CLUSTER_ROLES = ("gateway", "observer", "actuator")
POD_FAULTS = {
    "kill": disruptions.killed,
    "pause": disruptions.paused,
    "fill": disruptions.filled,
    "restart": disruptions.restarted,
}
FAULT_INTERVAL_S = 60
# Longer than a lease of 15 s, and too short for three failed liveness probes.
FAULT_S = 25
RECOVERY_S_MAX = 150
MINUTES_PER_REPAIR = 3
# The last repair begins this long before the end, and may take as long again after it.
LAST_REPAIR_S = 420
# The coordinator keeps at most 256 holds.
HOLDS = 200
VOLUME_MB = 256
# An observer that has restarted may lack the samples for a grade. The change then stays.
COMPLETE = ("settled", "inconclusive")


@dataclass(frozen=True)
class Fault:
    kind: str
    role: str
    cluster: str = HUB


def schedule(count: int, seed: int) -> list[Fault]:
    """Thirty faults kill and pause each role. Five or more have each kind."""
    chance = random.Random(seed)
    faults = [Fault(kind, role) for kind in ("kill", "pause") for role in HUB_ROLES]
    for role in CLUSTER_ROLES:
        faults += map(Fault, ("kill", "pause"), (role, role), chance.sample((HUB, JOINED), 2))
    # Not the volume of NATS: after a failed write, release 2.9 hangs until it is killed.
    faults += [Fault("fill", role) for role in ("coordinator", "recorder", "actuator")]
    faults += [Fault("fill", "actuator", JOINED)]
    faults += [Fault("drop", "link", JOINED), Fault("restart", "nats")] * 2
    chance.shuffle(faults)
    first = list({fault.kind: fault for fault in faults}.values())
    for fault in first:
        faults.remove(fault)
    chosen = (first + faults)[:count]
    chance.shuffle(chosen)
    return chosen


def lost_from_ledger(seen: dict[str, Json], approved: list[tuple[str, int]], ledger: dict[str, Json]) -> list[str]:
    """`approved` has the id of each approved entry, and the length of its history before the approval."""
    histories = {id_: entry["history"] for id_, entry in ledger.items()}
    lost = [
        f"the history {entry['history']} of {id_}"
        for id_, entry in seen.items()
        if histories.get(id_, [])[: len(entry["history"])] != entry["history"]
    ]
    for id_, length in approved:
        if all(state != "approved" for _, state in histories.get(id_, [])[length:]):
            lost.append(f"the approval of {id_}")
    return lost


class Soak:
    def __init__(self, fleet: Fleet, minutes: int) -> None:
        self.fleet, self.admin, self.length_s = fleet, fleet.admin, minutes * FAULT_INTERVAL_S
        joined, self.link, endpoint = fleet.add_node()
        fleet.hub.volume_mb = joined.volume_mb = VOLUME_MB
        self.releases = {HUB: fleet.hub, JOINED: joined}
        # A hold needs a workload that exists. These have no pods.
        held = [workloads.deployment("held", f"held-{index}", 0, workloads.shell("")) for index in range(HOLDS)]
        fleet.hub.kubernetes.apply([workloads.namespace("held"), *held])
        fleet.install_hub(endpoint | WRITES | SHORT_WAITS)
        fleet.join(joined)
        for release in self.releases.values():
            fleet.grant_assist(release)
        fleet.start_shop(joined)
        self.senders = [numbered.Sender(release) for release in self.releases.values()]
        for sender in self.senders:
            fleet.cleanup.callback(sender.stop)

        count = -(-minutes // MINUTES_PER_REPAIR)
        self.repair_interval_s = max(0, self.length_s - LAST_REPAIR_S) / max(1, count - 1)
        self.repairs = [(self.releases[(JOINED, HUB)[index % 2]], f"repair-{index}") for index in range(count)]
        self.repairs_begun = self.holds_tried = 0
        self.faults: list[Json] = []
        # What Picket has acknowledged.
        self.holds: set[str] = set()
        self.approved: list[tuple[str, int]] = []
        self.seen: dict[str, Json] = {}
        self.resolved: set[str] = set()
        self.began_at = time.monotonic()

    def elapsed_s(self) -> float:
        return time.monotonic() - self.began_at

    @contextlib.contextmanager
    def recording(self, what: str) -> Iterator[None]:
        try:
            yield
        except ERRORS as error:
            self.fleet.check(False, f"{what}: {describe(error)}")

    def read_ledger(self) -> dict[str, Json]:
        ledger = {entry["id"]: entry for entry in self.admin.ledger()}
        for lost in lost_from_ledger(self.seen, [], ledger):
            self.fleet.check(False, f"the ledger has lost {lost}")
        for id_, entry in ledger.items():
            if self.seen.get(id_, {}).get("state") != entry["state"]:
                self.fleet.say(f"{id_} in {entry['work']['action']['service']} is {entry['state']}")
        self.seen = ledger
        return ledger

    def entries_of(self, release: Release, namespace: str) -> list[Json]:
        service = f"{release.cluster}/{namespace}/api"
        return [entry for entry in self.seen.values() if entry["work"]["action"]["service"] == service]

    def decide(self, may_approve: bool) -> None:
        """Approves the repairs, and looks at the cluster where Picket cannot tell how one has ended."""
        self.read_ledger()
        for release, namespace in self.repairs:
            for entry in self.entries_of(release, namespace):
                id_, state = entry["id"], entry["state"]
                if state == "awaiting_approval" and may_approve:
                    self.admin.approve_without_waiting(id_)
                    self.approved.append((id_, len(entry["history"])))
                elif state == "indeterminate":
                    is_written = id_ in self.fleet.writes[release.cluster].actions(namespace)
                    self.admin.picket("resolve", id_, "--as", "settled" if is_written else "failed")
                    self.resolved.add(id_)

    def hold(self) -> None:
        if self.holds_tried < min(HOLDS, HOLDS * self.elapsed_s() / self.length_s):
            self.holds_tried += 1
            workload = f"{HUB}/held/held-{self.holds_tried - 1}"
            self.admin.picket("hold", "start", workload, "--why", "a write that must last")
            self.holds.add(workload)

    def watch_invariants(self) -> None:
        for name, count in self.admin.get("cli/v1/status")["violations"].items():
            if count and (problem := f"the invariant {name} was violated") not in self.fleet.problems:
                self.fleet.check(False, problem)

    def attempt(self, step: Callable[[], object]) -> None:
        """A request may fail during a fault. It was then not acknowledged, and promises nothing."""
        try:
            step()
        except ERRORS as error:
            with (self.fleet.folder / "failed-requests.log").open("a") as log:
                print(time.strftime("%H:%M:%S", time.gmtime()), describe(error), file=log)

    def work_until(self, is_done: Callable[[], object], may_approve: bool = False) -> None:
        while not is_done():
            is_due = self.elapsed_s() >= self.repairs_begun * self.repair_interval_s
            if is_due and self.repairs_begun < len(self.repairs):
                release, namespace = self.repairs[self.repairs_begun]
                release.kubernetes.apply(workloads.short_of_memory(namespace))
                self.repairs_begun += 1
                self.fleet.say(f"{release.cluster}/{namespace} is short of memory")
            for step in (self.hold, partial(self.decide, may_approve), self.watch_invariants):
                self.attempt(step)
            time.sleep(2)

    def disrupt(self, fault: Fault) -> None:
        what = f"{fault.kind} {fault.role} in {fault.cluster}"
        record = asdict(fault) | {"at_s": round(self.elapsed_s())}
        self.faults.append(record)
        self.fleet.say(f"fault {len(self.faults)}: {what}")
        with self.recording(f"fault {len(self.faults)}, {what}"):
            inject = POD_FAULTS.get(fault.kind)
            with inject(self.releases[fault.cluster], fault.role) if inject else self.link.dropping():
                time.sleep(FAULT_S if fault.kind in ("pause", "fill", "drop") else 0)
            record["happened"] = True
            ended_at, accepted = time.monotonic(), [len(sender.accepted) for sender in self.senders]

            def takes_telemetry() -> bool:
                return all(len(sender.accepted) > before for sender, before in zip(self.senders, accepted, strict=True))

            for release in self.releases.values():
                release.wait_until_ready(RECOVERY_S_MAX)
            eventually(takes_telemetry, RECOVERY_S_MAX, "both gateways to accept telemetry")
            record["recovery_s"] = round(time.monotonic() - ended_at)

    def count(self, *states: str) -> int:
        return sum(any(entry["state"] in states for entry in self.entries_of(*one)) for one in self.repairs)

    def run(self, faults: list[Fault]) -> None:
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            for fault in faults:
                self.work_until(lambda: self.elapsed_s() >= (len(self.faults) + 0.25) * FAULT_INTERVAL_S)
                # The fault then meets the repair on its way from the approval to the write.
                self.attempt(partial(self.decide, True))
                disruption = pool.submit(self.disrupt, fault)
                self.work_until(disruption.done)
                disruption.result()
        self.work_until(lambda: self.elapsed_s() >= self.length_s, True)
        self.fleet.figures["repairs_complete_in_time"] = self.count(*COMPLETE)
        ends_at = time.monotonic() + LAST_REPAIR_S
        self.work_until(lambda: self.count(*COMPLETE) == len(self.repairs) or time.monotonic() > ends_at, True)
        self.fleet.figures |= {
            "length_s": round(self.elapsed_s()),
            "faults": sum("happened" in record for record in self.faults),
            "longest_recovery_s": max(record.get("recovery_s", 0) for record in self.faults),
            "repairs_complete": self.count(*COMPLETE),
            "repairs_inconclusive": self.count("inconclusive"),
            "unknown_results": len(self.resolved),
        }

    def check_telemetry(self) -> None:
        for sender in self.senders:
            sender.stop()
        stored = numbered.stored_numbers(self.fleet.hub)
        for sender in self.senders:
            cluster = sender.release.cluster
            lost = sorted(sender.accepted - stored[cluster])
            self.fleet.say(f"the answers of the gateway of {cluster}: {dict(sender.answers)}")
            self.fleet.figures |= {f"{cluster}_accepted": len(sender.accepted), f"{cluster}_lost": len(lost)}
            self.fleet.check(sender.accepted, f"the gateway of {cluster} has accepted nothing")
            self.fleet.check(not lost, f"{len(lost)} accepted requests of {cluster} are not on the bus: {lost[:20]}")

    def check_ledger(self) -> None:
        ledger = eventually(self.read_ledger, 60, "the ledger")
        holds = self.holds - set(self.admin.status()["holds"])
        lost = lost_from_ledger({}, self.approved, ledger) + [f"the hold on {one}" for one in sorted(holds)]
        self.fleet.figures |= {"entries": len(ledger), "approvals": len(self.approved), "holds": len(self.holds)}
        self.fleet.check(self.holds, "no hold was acknowledged")
        self.fleet.check(not lost, f"the coordinator has lost {', '.join(lost)}")

    def check_repair(self, release: Release, namespace: str) -> None:
        entries, written = self.entries_of(release, namespace), self.fleet.writes[release.cluster].actions(namespace)
        states = {entry["id"]: entry["state"] for entry in entries}
        if len(written) != 1 or written != [id_ for id_, state in states.items() if state in COMPLETE]:
            raise Failure(f"the ledger has {states}, and the cluster saw the writes {written}")
        deployment = release.kubernetes.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/api")
        if not workloads.is_rolled_out(deployment):
            raise Failure("its pod is not ready")

    def check_writes(self, release: Release) -> None:
        """Only the repairs have changed Deployments, and the audit log and its copy in the store have them."""
        writes = self.fleet.writes[release.cluster]
        others = [name for name in list(writes.by_namespace) if writes.actions(name)]
        others = [name for name in others if (release, name) not in self.repairs]
        self.fleet.check(not others, f"Picket has changed Deployments in {others} without approval")
        ids = [id_ for owner, name in self.repairs if owner is release for id_ in writes.actions(name)]

        def command(owner: Release, role: str, *arguments: str) -> str:
            return owner.kubectl("exec", f"statefulset/{NAME}-{role}", "--", "picket", *arguments, "--json")

        command(release, "actuator", "audit", "verify")
        records = command(release, "actuator", "audit", "export")
        missing = [id_ for id_ in ids if id_ not in records]
        self.fleet.check(not missing, f"the audit log of {release.cluster} lacks {missing}")

        def is_copied() -> bool:
            copy = command(self.fleet.hub, "recorder", "db", "audit")
            return all(json.loads(line)["hash"] in copy for line in records.splitlines())

        eventually(is_copied, 60, "the store to have every audit record")

    def judge(self) -> None:
        checks: dict[str, Callable[[], None]] = {
            "the telemetry": self.check_telemetry,
            "the ledger": self.check_ledger,
            **{name: partial(self.check_repair, release, name) for release, name in self.repairs},
            **{f"the writes in {name}": partial(self.check_writes, one) for name, one in self.releases.items()},
            "the invariants": partial(self.fleet.check_invariants, *self.releases.values()),
        }
        for what, check in checks.items():
            with self.recording(what):
                check()


def soak(fleet: Fleet) -> None:
    minutes, seed = fleet.options.soak_minutes, fleet.options.seed
    test = Soak(fleet, minutes)
    fleet.say(f"the soak begins: {minutes} minutes, seed {seed}")
    try:
        test.run(schedule(minutes, seed))
        test.judge()
    finally:
        results = {"seed": seed, "faults": test.faults, "figures": fleet.figures, "problems": fleet.problems}
        (fleet.folder / "soak.json").write_text(json.dumps(results, indent=2) + "\n")
