"""Builds container images from files of this machine. A sealed node can pull none."""

import hashlib
import io
import json
import platform
import re
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Large parts of Python's standard library that no service imports.
UNUSED = re.compile(r"/(test|site-packages|dist-packages|idlelib|ensurepip|config-[^/]*)$|\.opt-\d\.pyc$")


def load(socket: Path, name: str, layer: Path, entrypoint: Sequence[str] = ()) -> None:
    """Loads a tar file into containerd, as an image with one layer."""
    with layer.open("rb") as content:
        digest = hashlib.file_digest(content, "sha256").hexdigest()
    config = {
        "architecture": ARCHITECTURES[platform.machine()],
        "os": "linux",
        "config": {"Env": ["PATH=/bin"], "Entrypoint": list(entrypoint) or None, "Labels": {"name": name}},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            for path, value in (("config.json", config), ("manifest.json", manifest)):
                data = json.dumps(value).encode()
                member = tarfile.TarInfo(path)
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
            archive.add(layer, "layer.tar")
        file.seek(0)
        load_archive(socket, file)


def load_archive(socket: Path, file: IO[bytes]) -> None:
    command = ["ctr", "--address", str(socket), "--namespace", "k8s.io", "images", "import", "-"]
    subprocess.run(command, stdin=file, capture_output=True, text=True, check=True, timeout=300)


def load_program(socket: Path, name: str, program: Path) -> None:
    """Loads an image that has nothing but a program and its libraries."""
    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            archive.add(program, f"bin/{program.name}")
            for library in libraries_of([program]):
                archive.add(library)
        load(socket, name, Path(layer.name), [f"/bin/{program.name}"])


def add_link(archive: tarfile.TarFile, name: str, target: str) -> None:
    link = tarfile.TarInfo(f"bin/{name}")
    link.type, link.linkname = tarfile.SYMTYPE, target
    archive.addfile(link)


def add_busybox(archive: tarfile.TarFile) -> None:
    applets = subprocess.check_output(["/bin/busybox", "--list"], text=True, timeout=60).split()
    for file in {Path("/bin/busybox"), *libraries_of([Path("/bin/busybox")])}:
        archive.add(file)
    scratch = tarfile.TarInfo("tmp")
    scratch.type, scratch.mode = tarfile.DIRTYPE, 0o1777
    archive.addfile(scratch)
    for applet in set(applets) - {"busybox"}:
        add_link(archive, applet, "busybox")


def load_with_shell(socket: Path, name: str, programs: Sequence[Path], data: Sequence[Path] = ()) -> None:
    """Loads an image with busybox, the user `nobody`, and programs and their data at the paths that they have here."""
    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            add_busybox(archive)
            for file in (*programs, *libraries_of(programs), *data):
                archive.add(file)
            for program in programs:
                add_link(archive, program.name, str(program))
            for path, line in (("passwd", b"nobody:x:65534:65534::/tmp:/bin/sh\n"), ("group", b"nobody:x:65534:\n")):
                member = tarfile.TarInfo(f"etc/{path}")
                member.size = len(line)
                archive.addfile(member, io.BytesIO(line))
        load(socket, name, Path(layer.name))


def load_busybox(socket: Path) -> None:
    """Loads `busybox:local`, and `pause:local`, which holds the namespaces of each pod."""
    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            add_busybox(archive)
        load(socket, "busybox:local", Path(layer.name))
        load(socket, "pause:local", Path(layer.name), ["/bin/sleep", "2147483647"])


def load_python(socket: Path, name: str, script: Path, packages: Path) -> None:
    """Loads an image that runs `script` with a copy of this interpreter and the packages in a folder."""
    python, library = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    libraries = libraries_of([python, *library.glob("lib-dynload/*.so"), *packages.rglob("*.so")])
    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        # The files keep their times. Otherwise each pod would compile every module again.
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            for file in (python, *libraries):
                archive.add(file)
            archive.add(library, filter=lambda member: None if UNUSED.search(member.name) else member)
            archive.add(packages, "app")
            archive.add(script, f"app/{script.name}")
        load(socket, name, Path(layer.name), [str(python), "-u", f"/app/{script.name}"])


def libraries_of(programs: Sequence[Path]) -> set[Path]:
    # ldd fails for a static program, which needs no library.
    listing = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False, timeout=120).stdout
    return {Path(path) for path in re.findall(r"(/\S+) \(0x", listing)}
