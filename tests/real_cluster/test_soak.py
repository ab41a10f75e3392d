"""Tests the soak's schedule, and that its checks notice a loss."""

import unittest

from numbered import decompress_snappy
from soak import CLUSTER_ROLES, HUB_ROLES, lost_from_ledger, schedule


class SoakTest(unittest.TestCase):
    def test_thirty_faults_kill_and_pause_each_role(self) -> None:
        faults = schedule(30, 1)
        self.assertEqual((len(faults), faults), (30, schedule(30, 1)))
        for kind in ("kill", "pause"):
            self.assertCountEqual([one.role for one in faults if one.kind == kind], HUB_ROLES + CLUSTER_ROLES)

    def test_five_faults_have_each_kind(self) -> None:
        for seed in range(20):
            self.assertCountEqual([one.kind for one in schedule(5, seed)], ["kill", "pause", "fill", "drop", "restart"])

    def test_a_lost_entry_state_or_approval_is_noticed(self) -> None:
        asked = {"a": {"history": [[1, "awaiting_approval"]]}}
        approved = {"a": {"history": [[1, "awaiting_approval"], [2, "approved"]]}}
        self.assertFalse(lost_from_ledger(asked, [("a", 1)], approved))
        self.assertTrue(lost_from_ledger(asked, [], {}))
        self.assertTrue(lost_from_ledger(approved, [], asked))
        self.assertEqual(lost_from_ledger(asked, [("a", 1)], asked), ["the approval of a"])

    def test_snappy_has_literals_and_copies_that_overlap(self) -> None:
        packed = b"\x4b" + b"\x04ab" + b"\x05\x02" + b"\x0a\x07\x00" + b"\xf0\x40" + b"c" * 65
        self.assertEqual(decompress_snappy(packed), b"abababa" + b"aba" + b"c" * 65)
