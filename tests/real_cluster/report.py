"""Prints the results of a run and saves them as JSON."""

import dataclasses
import json
from pathlib import Path

from scenarios import SCENARIOS
from verdict import GOOD_SHARE_MIN, MEDIAN_ACTION_S_MAX, MEDIAN_INCIDENT_S_MAX, Result, median_s


def seconds(time_s: float | None) -> str:
    return "-" if time_s is None else f"{time_s:.0f} s"


def print_table(results: list[Result]) -> None:
    rows = [["scenario", "verdict", "incident", "action", "good requests", "cause", "approvals", "pages", "actions"]]
    for one in results:
        times = map(seconds, (one.incident_s, one.action_s, one.good_requests_s))
        rest = [one.cause or "-", str(one.approvals), str(one.pages), ", ".join(one.actions) or "-"]
        rows.append([one.scenario, "FAILED" if one.problems else "passed", *times, *rest])
    print_rows(rows)


def print_rows(rows: list[list[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def report(results: list[Result], file: Path) -> bool:
    """Returns true if the run passed."""
    print()
    print_table(results)
    print()
    problems = [f"{one.scenario}: {problem}" for one in results for problem in one.problems]
    timed_names = {scenario.name for scenario in SCENARIOS if scenario.is_timed}
    timed = [one for one in results if one.scenario in timed_names]
    medians = {}
    for what, times_s, limit_s in (
        ("incident", [one.incident_s for one in timed], MEDIAN_INCIDENT_S_MAX),
        ("action", [one.action_s for one in timed], MEDIAN_ACTION_S_MAX),
    ):
        medians[f"{what}_s"] = median = median_s(times_s)
        text = f"median time to the {what} for releases and OOM kills: {seconds(median)} (limit: {limit_s} s)"
        # The limit is for the median of all these scenarios, so it says nothing about a few.
        if len(timed) == len(timed_names) and (median is None or median > limit_s):
            problems.append(text)
        elif timed:
            print(text)
    for one in results:
        if one.incidents_before or one.pages_before:
            print(f"note: {one.scenario}: before the fault, {one.incidents_before} incidents, {one.pages_before} pages")
        if one.good_share_before is not None and one.good_share_before < GOOD_SHARE_MIN:
            print(f"note: {one.scenario}: before the fault, {one.good_share_before:.0%} good; is the machine too busy?")
    for problem in problems:
        print(f"FAILED: {problem}")
    scenarios = [dataclasses.asdict(one) for one in results]
    summary = {"passed": not problems, "problems": problems, "medians": medians, "scenarios": scenarios}
    file.write_text(json.dumps(summary, indent=2) + "\n")
    print(f"the results are in {file}")
    return not problems
