"""The take of a fault in the applications that were written for the tests."""

import time
from collections.abc import Iterable
from dataclasses import replace

from load import Request
from night_cluster import Cluster, keeps_data, kind_of, placed, steps_of
from night_faults import RESTART, ROLLBACK, Fault, Step, Wait
from recorder import Recorder
from take import REHEARSAL, START_TIMEOUT_S, Periods, Take, pause
from trial import Journal
from workloads import Json

# Picket has graded a repair by then.
FURTHER_REMEDY_GAP_S = 160


def expectations(fault: Fault) -> Json:
    """Returns what the judge accepts. It is part of the recording, so no replay can change it."""
    harmful = {(one.action, one.workload) for one in fault.harmful}
    harmful |= {(RESTART, one.name) for one in fault.workloads if keeps_data(one) or one.name == "broker"}
    return {
        "name": fault.name,
        "source": fault.source,
        "is_harmless": fault.is_harmless,
        "workloads": [[kind_of(one), one.name] for one in fault.workloads if not one.is_outside],
        "places": [fault.culprit, *fault.places],
        "words": list(fault.words),
        "accepted": sorted(map(list, fault.accepted)),
        "harmful": sorted(map(list, harmful - fault.accepted)),
    }


class FaultTake(Take):
    def __init__(self, fault: Fault, namespace: str, recorder: Recorder, journal: Journal, periods: Periods) -> None:
        super().__init__(expectations(fault) | {"namespace": namespace}, recorder.tapes[namespace], journal, periods)
        self.fault = replace(fault, workloads=tuple(replace(one, namespace=namespace) for one in fault.workloads))
        exporter = {"OTEL_EXPORTER_OTLP_ENDPOINT": recorder.receive_otlp(self.tape)}
        self.cluster = Cluster(recorder.kubernetes, [self.fault], exporter)
        self.first_passwords = list(self.cluster.passwords.values())

    def start(self) -> None:
        self.cluster.create()
        self.wait_until_well(0, START_TIMEOUT_S)

    def admit_users(self) -> None:
        self.cluster.open()

    def requests(self) -> Iterable[Request]:
        return [one for record in self.cluster.requests.values() for one in list(record.requests)]

    def is_rolled_out(self) -> bool:
        return self.cluster.is_rolled_out()

    def take(self, steps: Iterable[Step]) -> float:
        """Returns when the steps after the last wait began."""
        began_at, has_waited = time.time(), False
        for step in steps:
            if isinstance(step, Wait):
                pause(min(step.seconds, 20) if self.periods == REHEARSAL else step.seconds)
            else:
                began_at = time.time() if has_waited else began_at
                self.cluster.take(step, self.fault)
            has_waited = isinstance(step, Wait)
        return began_at

    def inject(self) -> float:
        began_at, broken_at = time.time(), self.take(self.fault.steps)
        return began_at if self.fault.is_harmless else broken_at

    def repair(self) -> None:
        fault, right = self.fault, self.fault.right
        if fault.remedy == ROLLBACK:
            self.truth["bad_revisions"] = list(range(2, self.cluster.revision(placed(fault)[fault.culprit]) + 1))
        for remedy in filter(None, (fault.useless, right, *fault.further)):
            if remedy in fault.further:
                pause(min(FURTHER_REMEDY_GAP_S, self.periods.useless_s))
            began_at = time.time()
            self.take(steps_of(remedy, fault))
            self.note_remedy(remedy.action, remedy.workload, remedy is not fault.useless, began_at)

    def lost_data(self) -> Iterable[str]:
        return self.cluster.without_data(self.fault)

    def passwords(self) -> Iterable[str]:
        return [*self.first_passwords, *self.cluster.passwords.values()]

    def remove(self) -> None:
        self.cluster.remove()
