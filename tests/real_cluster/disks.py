"""Volumes that are small disks of their own, so that they can fill up and the kubelet reports their true size."""

import os
from pathlib import Path

import workloads
from images import at_usual_priority
from node import Node, eventually, run
from workloads import LABEL, Json


class Disk:
    def __init__(self, node: Node, claim: Json, content: Path | None, owner: int) -> None:
        """The claim may not exist yet. Its size must be in Mi."""
        namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
        self.file = node.folder / "disks" / f"{namespace}-{name}"
        self.file.parent.mkdir(exist_ok=True)
        self.file.unlink(missing_ok=True)
        size = claim["spec"]["resources"]["requests"]["storage"].removesuffix("i")
        options = ["-q", "-m0", "-b4096", "-E", f"root_owner={owner}:{owner}", *([f"-d{content}"] if content else [])]
        run([*at_usual_priority(), "mkfs.ext4", *options, self.file, size], timeout_s=600)
        self.device = run(["losetup", "--find", "--show", self.file]).strip()
        self.volume = workloads.local_volume(
            claim | {"metadata": claim["metadata"] | {"uid": ""}}, self.device, node.name
        )
        self.volume["metadata"] = {"name": self.file.name, "labels": {LABEL: namespace}}
        self.volume["spec"]["local"]["fsType"] = "ext4"

    def grow(self, size_mb: int) -> None:
        """Waits until no pod uses the disk."""
        os.truncate(self.file, size_mb << 20)
        run(["losetup", "--set-capacity", self.device])
        # e2fsck ends with 1 if it has corrected something.
        resize = ["sh", "-c", 'e2fsck -fp "$0"; resize2fs "$0" && echo done', self.device]
        eventually(lambda: run(resize), 120, f"{self.device} to be unmounted")

    def remove(self) -> None:
        """The kernel detaches the device once the node has unmounted it."""
        run(["losetup", "--detach", self.device])
        self.file.unlink()
