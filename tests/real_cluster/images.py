"""Builds container images from files of this machine. A sealed node can pull none."""

import functools
import hashlib
import io
import json
import os
import platform
import re
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Any

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
BASE_VARIABLES = ["PATH=/bin", "LD_LIBRARY_PATH=/usr/local/lib", "PYTHONPATH=/app", "HOME=/tmp"]
UTC = Path("/usr/share/zoneinfo/UTC")
# Large parts of Python's standard library that no service imports.
UNUSED = re.compile(
    r"lib/python3[^/]*/(test|site-packages|dist-packages|idlelib|ensurepip|config-[^/]*)$|\.opt-\d\.pyc$"
)
loaded_layers: set[tuple[Path, bytes]] = set()


def load(socket: Path, name: str, layer: Path, entrypoint: Sequence[str] = ()) -> None:
    """Loads a tar file into containerd, as an image with one layer."""
    with layer.open("rb") as content:
        digest = hashlib.file_digest(content, "sha256").hexdigest()
    config = {
        "architecture": ARCHITECTURES[platform.machine()],
        "os": "linux",
        "config": {"Env": BASE_VARIABLES, "Entrypoint": list(entrypoint) or None, "Labels": {"name": name}},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            for path, value in (("config.json", config), ("manifest.json", manifest)):
                add_bytes(archive, path, json.dumps(value).encode())
            archive.add(layer, "layer.tar")
        file.seek(0)
        load_archive(socket, file)


def add_bytes(archive: tarfile.TarFile, path: str, data: bytes) -> None:
    member = tarfile.TarInfo(path)
    member.size = len(data)
    archive.addfile(member, io.BytesIO(data))


def at_usual_priority() -> list[str]:
    """Returns a command's prefix. With the priority of the load generator, a command would stall the pods."""
    return ["nice", f"-n{max(0, -os.nice(0))}"]


def ctr(socket: Path, *arguments: str, stdin: IO[bytes] | None = None) -> str:
    command = [*at_usual_priority(), "ctr", "--address", str(socket), "--namespace", "k8s.io", *arguments]
    return subprocess.run(command, stdin=stdin, capture_output=True, text=True, check=True, timeout=300).stdout


def load_archive(socket: Path, file: IO[bytes]) -> None:
    ctr(socket, "images", "import", "-", stdin=file)


def digest_of(socket: Path, name: str) -> str | None:
    found = re.search(r"sha256:\w+", ctr(socket, "images", "list", f"name==docker.io/library/{name}"))
    return found[0] if found else None


@functools.cache
def manifest_and_config(socket: Path, name: str) -> tuple[Any, Any]:
    manifest = json.loads(ctr(socket, "content", "get", digest_of(socket, name) or name))
    return manifest, json.loads(ctr(socket, "content", "get", manifest["config"]["digest"]))


def layer_of(folders: Sequence[Path]) -> bytes:
    """Returns a layer that has these folders in /app."""
    with io.BytesIO() as layer:
        with tarfile.open(fileobj=layer, mode="w") as archive:
            for folder in folders:
                archive.add(folder, f"app/{folder.name}", filter=lambda one: None if "pycache" in one.name else one)
        return layer.getvalue()


def derive(socket: Path, base: str, name: str, layer: bytes, script: str, variables: Mapping[str, object]) -> None:
    """Loads an image that adds a layer, a script and variables to another. It does not copy the other's files."""
    manifest, config = manifest_and_config(socket, base)
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:

            def blob(like: Any, content: object) -> dict[str, object]:
                data = content if isinstance(content, bytes) else json.dumps(content).encode()
                digest = hashlib.sha256(data).hexdigest()
                # Imports that have a blob in common would keep each other waiting for minutes.
                if content is not layer or (socket, layer) not in loaded_layers:
                    add_bytes(archive, f"blobs/sha256/{digest}", data)
                return {"mediaType": like["mediaType"], "digest": f"sha256:{digest}", "size": len(data)}

            added = blob({"mediaType": "application/vnd.docker.image.rootfs.diff.tar"}, layer)
            environment = BASE_VARIABLES + [f"{key}={value}" for key, value in variables.items()]
            config = config | {
                "config": {"Env": environment, "Entrypoint": ["sh", "-c", script], "Labels": {"name": name}},
                "rootfs": {"type": "layers", "diff_ids": [*config["rootfs"]["diff_ids"], added["digest"]]},
            }
            own = manifest | {"config": blob(manifest["config"], config), "layers": [*manifest["layers"], added]}
            named = blob(manifest, own) | {"annotations": {"io.containerd.image.name": name}}
            add_bytes(archive, "index.json", json.dumps({"schemaVersion": 2, "manifests": [named]}).encode())
            add_bytes(archive, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')
        file.seek(0)
        load_archive(socket, file)
    loaded_layers.add((socket, layer))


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


def load_with_shell(
    socket: Path,
    name: str,
    programs: Sequence[Path],
    data: Sequence[Path] = (),
    moved: Mapping[Path, str] | None = None,
    entrypoint: Sequence[str] = (),
) -> None:
    """Loads an image with busybox, the user `nobody`, and programs and their data.

    Files keep their paths, unless they are `moved` so that stack traces show no path of this machine.
    """

    def inside(file: Path) -> str:
        paths = (Path(to, file.relative_to(at)) for at, to in (moved or {}).items() if file.is_relative_to(at))
        return os.path.normpath(next(paths, file))

    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        # The files keep their times. Otherwise each pod would compile every Python module again.
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            add_busybox(archive)
            for file in (*programs, *libraries_of(programs), *data):
                archive.add(file, inside(file), filter=lambda member: None if UNUSED.search(member.name) else member)
            for program in programs:
                add_link(archive, Path(inside(program)).name, inside(program))
            add_bytes(archive, "etc/passwd", b"nobody:x:65534:65534::/tmp:/bin/sh\n")
            add_bytes(archive, "etc/group", b"nobody:x:65534:\n")
        load(socket, name, Path(layer.name), entrypoint)


def load_busybox(socket: Path) -> None:
    """Loads `busybox:local`, and `pause:local`, which holds the namespaces of each pod."""
    with tempfile.NamedTemporaryFile(dir=socket.parent) as layer:
        with tarfile.open(layer.name, "w", dereference=True) as archive:
            add_busybox(archive)
        load(socket, "busybox:local", Path(layer.name))
        load(socket, "pause:local", Path(layer.name), ["/bin/sleep", "2147483647"])
        # The tests of the Kubernetes adapter name this image, so that they also run on other clusters.
        load(socket, "registry.k8s.io/pause:3.10", Path(layer.name), ["sh", "-c", "trap exit TERM; sleep 9999d & wait"])


def load_python(socket: Path, name: str, script: Path | None, packages: Path) -> None:
    """Loads an image that runs `script` with a copy of this interpreter and the packages in a folder."""
    python, library = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    libraries = libraries_of([*library.glob("lib-dynload/*.so"), *packages.rglob("*.so")])
    moved = {python: "/usr/local/bin/python3", library: f"/usr/local/lib/{library.name}", packages: "/app"}
    moved |= {Path(sys.base_prefix): "/usr/local"} if sys.base_prefix != "/usr" else {}
    own = {script: f"/app/{script.name}"} if script else {}
    data = [library, packages, UTC, *libraries, *own]
    load_with_shell(socket, name, [python], data, own | moved, ["python3", "-u", *own.values()])


def libraries_of(programs: Sequence[Path]) -> set[Path]:
    # ldd fails for a static program, which needs no library.
    listing = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False, timeout=120).stdout
    return {Path(path) for path in re.findall(r"(/\S+) \(0x", listing)}
