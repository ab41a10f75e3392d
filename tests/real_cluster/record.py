"""Records faults on real pods, without Picket (docs/internals/recordings.md)."""

import argparse
import contextlib
import dataclasses
import importlib
import os
import resource
import signal
import sys
import time
import zlib
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import gateway.faults
import recorded_faults
import shelf.faults
import shelf.timed_faults
from fault_take import FaultTake
from night_cluster import load_images
from night_faults import Fault
from node import CACHE, ERRORS, HERE, Node, add_number_option, describe, install_sdk
from recorder import Recorder
from take import REHEARSAL, SCRAPED, Periods, Take, doubts, interrupted, milliseconds
from tape import Tape
from trial import Journal, Kubernetes
from whole_cluster import CASE_GAP_S, CaseTake, WholeCluster

RECORDINGS = HERE.parent / "fixtures" / "recordings"
BUSY = "busy-node"
# In these recordings, a neighbour takes the node's CPU.
STARVED = {BUSY, shelf.timed_faults.CROWDED}
# These recordings have folders, and so totals, of their own.
OWN_PARTS = dict.fromkeys(STARVED, "busy") | {gateway.faults.NAME: "gateway"}
Plan = list[Fault] | WholeCluster


class Session:
    def __init__(self, node: Node, chosen: dict[str, Plan], options: argparse.Namespace) -> None:
        self.chosen, self.options, self.journal = chosen, options, Journal(options.output)
        periods, scraped = (REHEARSAL, REHEARSAL) if options.rehearse else (Periods(), SCRAPED)
        singles = {name: plan for name, plan in chosen.items() if isinstance(plan, list)}
        singles |= {"control": [recorded_faults.CONTROL]} if singles else {}
        clusters = {Tape(name, plan.targets): plan for name, plan in chosen.items() if isinstance(plan, WholeCluster)}
        # A namespace's name must not tell its fault.
        faults = {
            f"shop-{zlib.crc32(f'{options.output} {tape.name} {fault.name}'.encode()):08x}"[:11]: (tape, fault)
            for tape in map(Tape, singles)
            for fault in singles[tape.name]
        }
        tapes = {namespace: tape for namespace, (tape, _) in faults.items()}
        tapes |= {namespace: tape for tape, plan in clusters.items() for namespace in plan.namespaces()}
        custom = {group: kinds for plan in clusters.values() for group, kinds in plan.watched.items()}
        self.recorder = recorder = Recorder(Kubernetes(node), tapes, custom)
        self.takes: list[Take] = [
            FaultTake(one, key, recorder, self.journal, periods) for key, (_, one) in faults.items()
        ]
        self.control = self.takes[-1] if singles else None
        for tape, case in ((tape, case) for tape, plan in clusters.items() for case in plan.cases):
            self.takes.append(CaseTake(case, recorder.kubernetes, tape, self.journal, scraped))
        self.problems: dict[Tape, list[str]] = {take.tape: [] for take in self.takes}

    def for_each(self, takes: list[Take], work: Callable[[Take], object]) -> None:
        """Works on all takes at once. A failure rejects only the tape of its take."""

        def guarded(take: Take) -> None:
            try:
                work(take)
            except ERRORS as error:
                self.problems[take.tape].append(describe(error))
                self.journal.say(take.tape.name, describe(error))

        with ThreadPoolExecutor(max(1, len(takes))) as threads:
            try:
                list(threads.map(guarded, takes))
            except KeyboardInterrupt:
                interrupted.set()
                raise

    def save(self, takes: list[Take], folder: Path) -> None:
        tape, ended_at = takes[0].tape, milliseconds(time.time())
        self.recorder.add_logs(tape)
        for take, one in ((each, one) for each in takes for one in each.requests()):
            origin = {"namespace": take.truth["namespace"], "case": take.truth["name"]}
            result = {"route": one.route, "status": one.status, "ms": milliseconds(one.latency_s)}
            tape.add("request", {**origin, "is_good": one.is_good, **result}, one.ended_at)
        cases = [take.truth | {"bad_shares": take.bad_shares} for take in takes if self.is_scored(take)]
        header = {"began_at": milliseconds(max(take.opened_at for take in takes)), "ended_at": ended_at, "cases": cases}
        header |= {"periods": dataclasses.asdict(takes[0].periods)}
        if isinstance(plan := self.chosen[tape.name], WholeCluster):
            header |= {"request_metrics": plan.request_metrics}
        tape.write(folder / f"{tape.name}.xz", header, [one for take in takes for one in take.passwords()])

    def is_scored(self, take: Take) -> bool:
        return bool(take.truth["name"] != recorded_faults.NEIGHBOUR.name)

    def doubts_about(self, takes: list[Take]) -> Iterable[str]:
        yield from (f"the recorder failed: {error!r}" for error in self.recorder.errors[:1])
        for take in filter(self.is_scored, takes):
            # In a whole cluster, the bystanders are the control.
            control = self.control if isinstance(take, FaultTake) else take if take.truth["is_bystander"] else None
            if control:
                take.bad_shares["control"] = control.bad_share(take.opened_at)
            periods = set(doubts(take.bad_shares, take.truth["is_harmless"]))
            periods -= {"healthy", "after", "control"} if take.tape.name in STARVED else set()
            for key in sorted(periods):
                yield f"{take.bad_shares[key]:.1%} of {take.truth['namespace']} were bad in `{key}`"

    def record(self, first: Take) -> None:
        """Plays and saves the tape of a take."""
        tape, stagger_s = first.tape, self.options.stagger
        takes, problems = [take for take in self.takes if take.tape is tape], self.problems[tape]
        is_whole = isinstance(self.chosen[tape.name], WholeCluster)
        gap_s = CASE_GAP_S if is_whole and not self.options.rehearse else stagger_s
        begins_at = time.time() + first.periods.healthy_s + stagger_s * list(self.problems).index(tape)
        events = [take for take in takes if not take.truth.get("is_bystander")]
        times = {take: begins_at + gap_s * number for number, take in enumerate(events)}
        for take in events:
            if isinstance(take, CaseTake) and take.case.begins_s is not None:
                times[take] = begins_at + take.case.begins_s
        if not problems:
            self.for_each(takes, lambda take: take.play(times.get(take, 0)))
            problems += self.doubts_about(takes)
        part = OWN_PARTS.get(tape.name, "sealed" if self.options.sealed else "open")
        folder = self.options.output / ("rejected" if problems else part) / ("shelf" * is_whole)
        self.for_each([first], lambda _: self.save(takes, folder))
        self.journal.say(tape.name, f"REJECTED: {'; '.join(problems)}" if problems else "recorded")

    def run(self) -> bool:
        try:
            # Starting pods takes all the CPU, so no healthy period begins before the last of them.
            self.for_each(self.takes, lambda take: take.start())
            self.for_each([take for take in self.takes if not self.problems[take.tape]], Take.open)
            firsts = {take.tape: take for take in reversed(self.takes) if take is not self.control}
            self.for_each(list(firsts.values()), self.record)
            return not any(self.problems.values())
        finally:
            self.for_each(self.takes, lambda take: take.remove())


def catalogue(is_sealed: bool) -> dict[str, Plan]:
    """Returns what each recording holds. Sealed ones have only numbers."""
    if is_sealed:
        faults, clusters = importlib.import_module("sealed.faults"), importlib.import_module("sealed.shelf.faults")
        plans = [*([one] for one in faults.FAULTS), *clusters.CLUSTERS]
        return {f"{number:02}": plan for number, plan in enumerate(plans, 1)}
    single = {fault.name: fault for fault in recorded_faults.FAULTS}
    busy = [recorded_faults.NEIGHBOUR, *(single[name] for name in recorded_faults.BUSY)]
    whole = shelf.faults.CLUSTERS | shelf.timed_faults.CLUSTERS | {gateway.faults.NAME: gateway.faults.CLUSTER}
    return {**{name: [fault] for name, fault in single.items()}, BUSY: busy, **whole}


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="+", metavar="NAME", help="faults and whole clusters to record at once")
    add_number_option(parser)
    parser.add_argument("--sealed", action="store_true", help="the names are numbers of sealed faults, such as 01")
    parser.add_argument("--rehearse", action="store_true", help="try the faults and remedies in a few minutes")
    parser.add_argument("--only", nargs="+", metavar="CASE", help="rehearse only these events of a whole cluster")
    parser.add_argument("--stagger", type=float, default=15, metavar="SECONDS", help="time between two faults")
    parser.add_argument("--output", type=Path, default=CACHE / "runs" / time.strftime("%Y%m%d-%H%M%S-recordings"))
    options = parser.parse_args()
    known, node = catalogue(options.sealed), Node(options.number)
    for name in set(options.names) - known.keys():
        parser.error(f"there is no fault {name}; choose from {', '.join(known)}")
    if options.only and not options.rehearse:
        parser.error("--only needs --rehearse")
    options.output.mkdir(parents=True)
    print(f"the recordings go to {options.output}", flush=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with contextlib.nullcontext() if node.is_running() else node.started():
        plans = {name: known[name] for name in options.names}
        chosen: dict[str, Plan] = {
            name: plan if isinstance(plan, list) else plan.with_only(options.only) for name, plan in plans.items()
        }
        for plan in chosen.values():
            if isinstance(plan, list):
                load_images(node, [recorded_faults.CONTROL, *plan], install_sdk())
            else:
                for case in plan.cases:
                    case.application.load_images(node)
        node.enter_network()
        # A load generator that waits for the CPU would count the wait as latency.
        with contextlib.suppress(PermissionError):
            os.nice(-10)
        with contextlib.nullcontext() if STARVED & chosen.keys() else node.with_pods_first():
            return Session(node, chosen, options).run()


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except ERRORS as error:
        sys.exit(describe(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")
