"""Tests what decides whether a recording is true and may be published."""

import json
import lzma
import unittest
from pathlib import Path

from fault_take import expectations
from node import Failure
from record import RECORDINGS, catalogue
from take import doubts
from tape import Tape
from whole_cluster import WholeCluster


class RecordTest(unittest.TestCase):
    def test_the_users_must_have_seen_what_the_fault_claims(self) -> None:
        shares = {"healthy": 0, "fault": 0.9, "useless": 0.8, "after": 0.01, "control": 0}
        self.assertEqual(doubts(shares, False), [])
        self.assertEqual(doubts(shares, True), ["fault"])
        for period, share in {"healthy": 0.1, "fault": 0.02, "useless": 0.2, "after": 0.1, "control": 0.02}.items():
            self.assertEqual(doubts(shares | {period: share}, False), [period])

    def test_a_tape_with_a_password_or_a_path_is_not_written(self) -> None:
        for text in ("password hunter2", f"{Path.home()}/code"):
            tape = Tape("a")
            tape.add("log", {"text": text})
            with self.assertRaises(Failure):
                tape.write(Path("/dev/null"), {}, ["hunter2"])

    def test_each_recording_has_the_truth_of_its_definition(self) -> None:
        known, files = catalogue(False) | catalogue(True), list(RECORDINGS.rglob("*.xz"))
        self.assertEqual({file.stem for file in files}, known.keys())
        self.assertLess(sum(file.stat().st_size for file in files), 40e6)
        self.assertLess(sum(file.stat().st_size for file in files if file.parent.name == "shelf"), 15e6)
        for file in files:
            plan = known[file.stem]
            truths = (
                [one.expectations() for one in plan.cases]
                if isinstance(plan, WholeCluster)
                else [expectations(one) for one in plan]
            )
            with lzma.open(file) as content:
                cases = json.loads(content.readline())["cases"]
            for case in cases:
                # A failure must not print a sealed fault.
                self.assertTrue(any(case | truth == case for truth in truths), file.name)
