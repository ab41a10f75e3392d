#!/usr/bin/env python3
"""Measures the CPU of each role, first without pages and then while many are open. Needs root and nats-server."""

import argparse
import random
import tempfile
import time
from contextlib import closing
from pathlib import Path

from checks import CHANNELS, Storm, Trial
from processes import Processes, isolate

# By then, each page has had its first diagnoses, and the store has caught up.
SETTLING_S = 30


def cores(mesh: Processes, seconds: int) -> dict[str, float]:
    """Returns the share of a core that each role uses in the next `seconds`, and their sum."""
    before = {role: mesh.cpu_seconds(role) for role in mesh.running}
    time.sleep(seconds)
    if ended := mesh.ended():
        raise RuntimeError(f"ended: {ended}")
    used = {role: (mesh.cpu_seconds(role) - earlier) / seconds for role, earlier in before.items()}
    return used | {"all": sum(used.values())}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picket", type=Path, help="the program")
    parser.add_argument("--pages", type=int, default=500)
    parser.add_argument("--seconds", type=int, default=60, help="the length of each measurement")
    options = parser.parse_args()
    isolate()
    with tempfile.TemporaryDirectory() as folder:
        storm = Storm(Trial(options.picket.resolve(), Path(folder), options.pages, random.Random(1)))
        with closing(storm.mesh):
            idle = cores(storm.mesh, options.seconds)
            storm.fire("warning")
            for channel in CHANNELS:
                storm.wait_for_pages(channel, options.pages)
            time.sleep(SETTLING_S)
            paged = cores(storm.mesh, options.seconds)
    print(f"{'cores':12}{'no page':>10}{f'{options.pages} pages':>12}")
    for role, used in paged.items():
        print(f"{role:12}{idle[role]:10.3f}{used:12.3f}")
    for channel in CHANNELS:
        print(f"{channel} got {len(storm.receiver.pages(channel, 'team-'))} pages")


if __name__ == "__main__":
    main()
