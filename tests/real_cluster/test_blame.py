"""Tests that the judge of `changes` fails what it must. The faults here begin at 1000 s."""

import unittest

from blame import Case, has_field, is_decided, problems, text_names
from faults import FAULTS
from load import Request
from verdict import Action, Record
from workloads import Json

BY_NAME = {fault.name: fault for fault in FAULTS}
PORT, REPEATED = BY_NAME["target-port"], BY_NAME["cron-job-repeats"]
REVERT = Action("revert_change", "", "settled", 1100)


def case_with(failing: range, *actions: Action, named_at: float | None = 1050) -> Case:
    requests = [Request(at, 0, 502 if at in failing else 200) for at in range(900, 2000)]
    return Case(Record(1000, requests, actions=dict(zip("abc", actions, strict=False))), named_at)


def edit_of(*keys: str) -> Json:
    return {"change_type": "edited", "fields": [{"path": [{"key": key} for key in keys]}]}


class BlameTest(unittest.TestCase):
    def test_only_the_edited_field_or_its_list_names_the_cause(self) -> None:
        self.assertTrue(has_field(edit_of("spec", "ports", "targetPort"), PORT.change))
        self.assertTrue(has_field(edit_of("spec", "ports"), PORT.change))
        self.assertFalse(has_field(edit_of("spec", "ports", "port"), PORT.change))
        self.assertFalse(has_field(edit_of("spec"), PORT.change))
        self.assertFalse(has_field(edit_of("spec"), BY_NAME["deleted-service"].change))
        self.assertTrue(text_names("Service api: no pod has targetPort 8081", PORT.change, "api"))
        self.assertFalse(text_names("Service api-green: no pod has targetPort 8081", PORT.change, "api"))

    def test_resolved_is_wrong_for_failed_requests_but_not_for_slow_ones(self) -> None:
        for status, is_wrong in ((200, False), (502, True)):
            record = Case(Record(1000, [Request(at, 2, status) for at in range(900, 2000)])).record
            for now in range(1100, 1200, 2):
                record.see_incidents({"a": False}, now)
            self.assertEqual(record.resolved_while_failing_at is not None, is_wrong)

    def test_time_counts_from_the_first_failed_request(self) -> None:
        self.assertTrue(case_with(range(1060, 2000), named_at=1170).is_named_in_time)
        self.assertFalse(case_with(range(1010, 2000), named_at=1170).is_named_in_time)
        self.assertEqual(problems(PORT, case_with(range(1010, 1011)), 1400), ["the fault made no request fail"])

    def test_named_fault_needs_its_way_back_and_successful_requests(self) -> None:
        repaired, broken = case_with(range(1010, 1105), REVERT), case_with(range(1010, 2000), REVERT)
        self.assertEqual((is_decided(PORT, repaired, 1200), problems(PORT, repaired, 1200)), (True, []))
        self.assertFalse(is_decided(PORT, broken, 1200))
        self.assertEqual(problems(PORT, broken, 1900), ["only 0% of the last requests succeeded"])
        self.assertTrue(problems(PORT, case_with(range(1010, 1105)), 1900))

    def test_harmful_action_fails_even_if_the_cause_was_not_named(self) -> None:
        case = case_with(range(1105, 2000), Action("scale", "", "settled", 1100), named_at=None)
        self.assertEqual(problems(PORT, case, 1400), ["after scale, 0% of the requests succeeded instead of 100%"])

    def test_repetition_must_be_named_and_end_the_reverts(self) -> None:
        for named_at, is_wrong in ((None, True), (1090, True), (1160, False)):
            case = case_with(range(1010, 2000), REVERT)
            case.repetition_named_at, case.asks_for_person = named_at, True
            self.assertEqual(bool(problems(REPEATED, case, 1400)), is_wrong, named_at)
