"""Faults of Picket's own pods. Each reaches its target through the node's containerd or mounts, and no further."""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

from node import Failure, run, wait_until
from release import NAME, Release


def tasks(release: Release, *arguments: str) -> str:
    return run(["ctr", "--address", release.node.socket, "--namespace", "k8s.io", "tasks", *arguments])


def container_of(release: Release, role: str) -> str:
    for pod in release.pods(role):
        for status in pod["status"].get("containerStatuses", []):
            if "running" in status["state"]:
                return str(status["containerID"].removeprefix("containerd://"))
    raise Failure(f"no container of {role} runs in {release.cluster}")


@contextlib.contextmanager
def killed(release: Release, role: str) -> Iterator[None]:
    container = container_of(release, role)
    tasks(release, "kill", "--all", "--signal=SIGKILL", container)
    wait_until(lambda: container not in tasks(release, "list", "--quiet"), 30, f"{role} to end")
    yield


@contextlib.contextmanager
def paused(release: Release, role: str) -> Iterator[None]:
    """Uses a signal, because a process in a frozen cgroup would not end with its node."""
    container = container_of(release, role)
    processes = [line.split()[0] for line in tasks(release, "ps", container).splitlines()[1:]]

    def is_stopped(process: str) -> bool:
        return "(stopped)" in release.node.inside(Path("/proc", process, "status")).read_text()

    tasks(release, "kill", "--all", "--signal=SIGSTOP", container)
    try:
        wait_until(lambda: processes and all(map(is_stopped, processes)), 10, f"{role} to stop")
        yield
    finally:
        tasks(release, "kill", "--all", "--signal=SIGCONT", container)


@contextlib.contextmanager
def restarted(release: Release, role: str) -> Iterator[None]:
    release.kubectl("delete", "pod", f"--selector=app.kubernetes.io/component={role}")
    yield


@contextlib.contextmanager
def filled(release: Release, role: str) -> Iterator[None]:
    claim = release.kubernetes.get(f"/api/v1/namespaces/{NAME}/persistentvolumeclaims/data-{NAME}-{role}-0")
    volume = release.node.inside(release.volume_of(claim))
    if volume.stat().st_dev == volume.parent.stat().st_dev:
        raise Failure(f"the volume of {role} is no tmpfs, and filling it would fill this machine's disk")
    filler = volume / "filler"
    try:
        with filler.open("wb", buffering=0) as file:
            while os.statvfs(volume).f_bavail:
                try:
                    file.write(bytes(1 << 20))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
        yield
    finally:
        filler.unlink()
