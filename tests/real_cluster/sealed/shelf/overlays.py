"""Applies an application's folder with `kubectl apply -k`."""

import contextlib
import tempfile
import threading
from collections.abc import Iterable, Sequence
from pathlib import Path

import workloads
from disks import Disk
from node import Node
from sealed.shelf.manifests import USER, Workload, write_kustomization
from sealed.shelf.programs import load_programs
from whole_cluster import Application, Member
from workloads import Json

# Applications share namespaces, and two that create the same one at once would collide.
namespaces_lock = threading.Lock()
namespaces_made: set[str] = set()


class Overlay(Application):
    def __init__(self, *parts: Workload) -> None:
        self.parts, self.main = parts, parts[0]
        self.cleanup = contextlib.ExitStack()

    def other_objects(self) -> Iterable[Json]:
        return ()

    def members(self) -> Sequence[Member]:
        return [Member(one.kind, one.namespace, one.name) for one in self.parts]

    def load_images(self, node: Node) -> None:
        load_programs(node)

    def part(self, name: str) -> Workload:
        return next(one for one in self.parts if one.name == name)

    def kubectl(self, part: Workload, *arguments: str) -> str:
        return self.kubernetes.kubectl("--namespace", part.namespace, *arguments)

    def shell(self, part: Workload, script: str) -> str:
        return self.kubectl(part, "exec", f"{part.kind}/{part.name}", "--", "sh", "-c", script)

    def apply(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            write_kustomization(Path(folder), self.parts, self.other_objects())
            self.kubernetes.kubectl("apply", "--validate=false", "-k", folder)

    def prepare(self) -> None:
        """Runs when the namespaces exist, before the first release."""

    def install(self) -> None:
        with namespaces_lock:
            if missing := {one.namespace for one in self.parts} - namespaces_made:
                self.kubernetes.apply([workloads.namespace(name) for name in missing])
                namespaces_made.update(missing)
        for part in (one for one in self.parts if one.program.disk_mb):
            disk = Disk(self.kubernetes.node, part.claim(), None, USER)
            self.cleanup.callback(disk.remove)
            self.kubernetes.apply([disk.volume])
        self.prepare()
        self.apply()

    def remove(self) -> None:
        self.cleanup.close()
