"""Tests the verdict of `three-teams` on runs that are made up."""

import unittest
from dataclasses import replace

from three_teams.cases import CASES, ONE_CHANGE
from three_teams.verdict import Trial, judge, owner_of
from workloads import Json

CARTS, STOREFRONT = "sandbox/data-stores/carts", "sandbox/shop-front/storefront"


def message(receiver: str, **fields: object) -> Json:
    page = {"receiver": receiver, "key": "a", "kind": "incident", "status": "firing", "severity": 2, "seen_at": 150}
    return page | {"namespace": None, "title": "carts is down", "text": "", "details": {}, "link": None, **fields}


def incident(name: str, *services: str, **fields: object) -> Json:
    return {"id": name, "opened_at": 120_000, "anomalies": [], "services": services, **fields}


class ThreeTeamsTest(unittest.TestCase):
    def test_each_shortcoming_is_one_problem(self) -> None:
        conclusion = message("data", kind="conclusion", status="info", text="obsidian")
        to_data = [message("data"), message("data"), message("data", kind="action", key="b"), conclusion]
        sent = [*to_data, message("shop")]
        incidents = [incident("a", CARTS, STOREFRONT), incident("b", STOREFRONT, merged_into="a")]
        good = Trial(ONE_CHANGE, 100, 300, sent, incidents, investigated=[CARTS, "sandbox/search-index/indexer"])
        self.assertEqual(judge(good), [])
        restart = {"work": {"action": {"service": STOREFRONT, "remediation": {"kind": "rollout_restart"}}}}
        for expected, trial in {
            "shop got 0 pages": replace(good, messages=to_data),
            "shop got 2 pages": replace(good, messages=[*sent, message("shop", severity=1)]),
            "search got 1 pages": replace(good, messages=[*sent, message("search", kind="action")]),
            "the page to shop lacks": replace(good, messages=[*to_data, message("shop", title="it needs a person")]),
            "were deleted": replace(good, messages=[*sent, message("data", key="c", seen_at=310)]),
            "no conclusion": replace(good, messages=[message("data"), message("shop")]),
            "shop read `obsidian`": replace(good, messages=[*sent, conclusion | {"receiver": "shop"}]),
            "data read `marzipan`": replace(good, outputs=[("data", "top", "marzipan")]),
            "2 incidents": replace(good, incidents=[*incidents, incident("c", STOREFRONT)]),
            "unrelated": replace(good, incidents=[incident("a", CARTS, "sandbox/search-index/indexer")]),
            "2 investigations": replace(good, investigated=[CARTS, STOREFRONT]),
            "restart the caller": replace(good, entries=[restart]),
        }.items():
            with self.subTest(expected):
                (problem,) = judge(trial)
                self.assertIn(expected, problem)

    def test_a_message_belongs_to_a_case_that_has_begun(self) -> None:
        trials = [Trial(case, began_at=100 * case.round) for case in CASES]
        for namespace, seen_at, expected in (
            ("shop-front", 50, None),
            ("shop-front", 350, "one-change"),
            (None, 150, None),
            ("kube-system", 250, "blocked-dns"),
            (None, 350, "drain"),
        ):
            owner = owner_of(message("shop", namespace=namespace, seen_at=seen_at), trials)
            self.assertEqual(owner.case.name if owner else None, expected)
