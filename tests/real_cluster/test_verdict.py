"""Tests that the judge fails what it must. The faults here begin at 1000 s."""

import unittest

from load import Request
from scenarios import SCENARIOS
from verdict import Action, Record, decide, harm, median_s, result_of

BY_NAME = {scenario.name: scenario for scenario in SCENARIOS}
OOM, HARMFUL, PEAK = BY_NAME["oom-kills"], BY_NAME["harmful-repair"], BY_NAME["load-peak"]


def record_with(slow: range, *actions: Action) -> Record:
    requests = [Request(at, 0.4 if at in slow else 0.03, 200) for at in range(900, 3000)]
    return Record(1000, requests, actions=dict(zip("abc", actions, strict=False)), is_rolled_out=True)


def raised_limit(state: str, undo_began_at: float | None = None) -> Action:
    return Action("set_memory_limit", "memory_limit_too_low", state, 1100, undo_began_at)


class VerdictTest(unittest.TestCase):
    def test_repair_passes_once_requests_are_good_and_it_can_no_longer_be_undone(self) -> None:
        self.assertIsNone(decide(OOM, record_with(range(1000, 1150), raised_limit("observing")), 2000))
        record = record_with(range(1000, 1150), raised_limit("settled"))
        self.assertIsNone(decide(OOM, record, 1170))
        self.assertEqual(decide(OOM, record, 1200), [])
        result = result_of(OOM, record, 1200, [])
        self.assertEqual((result.problems, result.action_s, result.good_requests_s), ([], 100, 149))

    def test_mitigation_is_no_diagnosis_and_can_be_needless(self) -> None:
        for workload, is_needless in (("api", False), ("front", True)):
            restart = Action("rollout_restart", "mitigation", "settled", 1100, workload=workload)
            result = result_of(BY_NAME["stuck-process"], record_with(range(1000, 1150), restart), 1200, [])
            self.assertEqual((result.cause, "needless" in result.actions[0]), (None, is_needless))

    def test_settled_action_fails_if_requests_stay_slow(self) -> None:
        record = record_with(range(1000, 3000), raised_limit("settled"))
        self.assertEqual(decide(OOM, record, 1900), ["only 0% of the last requests were good"])

    def test_good_requests_without_an_action_are_no_repair(self) -> None:
        self.assertEqual(decide(OOM, record_with(range(0)), 1900), ["Picket applied no action"])

    def test_undoing_a_correct_repair_fails_even_with_good_requests(self) -> None:
        record = record_with(range(1000, 1150), raised_limit("rolled_back", 1130))
        self.assertEqual(harm(OOM, record), ["a correct repair was undone (set_memory_limit)"])

    def test_resolved_fails_only_while_requests_fail_and_no_incident_is_open(self) -> None:
        for slow_until, incidents, is_wrong in (
            (3000, {"a": False}, True),
            (3000, {"a": False, "b": True}, False),
            (1100, {"a": False}, False),
        ):
            record = record_with(range(1000, slow_until))
            for now in range(1100, 1200, 2):
                record.see_incidents(incidents, now)
            self.assertEqual(bool(harm(OOM, record)), is_wrong, (slow_until, incidents))

    def test_namespace_without_load_has_no_failing_requests(self) -> None:
        record = Record(1000)
        for now in range(1100, 1200, 2):
            record.see_incidents({"a": False}, now)
        self.assertIsNone(record.resolved_while_failing_at)

    def test_harmful_repair_must_do_harm_and_be_undone(self) -> None:
        kept = Action("rollback", "bad_deployment", "settled", 1100)
        undone = Action("rollback", "bad_deployment", "rolled_back", 1100, 1160)
        self.assertEqual(decide(HARMFUL, record_with(range(1110, 1170), undone), 1300), [])
        self.assertTrue(decide(HARMFUL, record_with(range(1110, 3000), kept), 1900))
        self.assertTrue(decide(HARMFUL, record_with(range(0), undone), 1900))

    def test_quiet_scenario_fails_with_an_incident_that_began_after_its_start(self) -> None:
        record = record_with(range(0))
        record.see_incidents({"early": False}, 950)
        record.see_incidents({"early": False}, 1010)
        self.assertIsNone(decide(PEAK, record, 1200))
        self.assertEqual((decide(PEAK, record, 1300), harm(PEAK, record)), ([], []))
        record.see_incidents({"early": False, "brief": False}, 1310)
        self.assertEqual(harm(PEAK, record), ["incidents: 1, where none is expected"])

    def test_median_counts_what_never_happened_as_longest(self) -> None:
        self.assertEqual((median_s([10, 50, None]), median_s([10, None, None]), median_s([])), (50, None, None))
