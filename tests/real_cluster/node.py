"""Starts and stops a sealed Kubernetes cluster of one node (README.md)."""

import argparse
import contextlib
import ctypes
import fcntl
import hashlib
import http.client
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO, TypeVar

import images

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").resolve() / "picket" / "cluster"
PROGRAMS = CACHE / "kubernetes"
CONDA_PACKAGES = ("kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "coredns")
DEBIAN_PACKAGES = {
    "containerd": "containerd",
    "runc": "runc",
    "/usr/lib/cni/bridge": "containernetworking-plugins",
    "iptables": "iptables",
    "conntrack": "conntrack",
    "/bin/busybox": "busybox-static",
    "ip": "iproute2",
    "sysctl": "procps",
    "openssl": "openssl",
    "curl": "curl",
    "setpriv": "util-linux",
}
# Programs in the node get no other variable, so no proxy, database or credential of the caller reaches them.
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
# The kernel kills a program with this prefix when the thread that started it ends.
ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
CLONE_NEWNET = 0x40000000
# A socket's path has at most 107 bytes, and containerd appends ".ttrpc".
SOCKET_PATH_BYTES_MAX = 101
STOP_TIMEOUT_S = 60
# The weight of 16 processes. With the default of one, a compiler beside the node would make every request slow.
CPU_SHARES = 16 * 1024


class Failure(Exception):
    """An error whose text is meant for the user."""


ERRORS = (Failure, OSError, subprocess.SubprocessError, http.client.HTTPException)
T = TypeVar("T")


def run(command: Sequence[str | Path], stdin: str = "", timeout_s: float = 120) -> str:
    """Runs a program of the node or the machine, and returns its output."""
    return subprocess.run(
        command, input=stdin, env=ENVIRONMENT, capture_output=True, text=True, check=True, timeout=timeout_s
    ).stdout


def describe(error: BaseException) -> str:
    if isinstance(error, subprocess.CalledProcessError):
        return f"`{' '.join(map(str, error.cmd))}` failed: {(error.stderr or '').strip()}"
    return str(error)


def try_lock(path: Path) -> IO[str] | None:
    """Returns a file that holds the lock until it is closed, or None if another process has the lock."""
    path.parent.mkdir(parents=True, exist_ok=True)
    file = path.open("a")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        file.close()
        return None
    return file


def install_once(folder: Path, version: str, command: Sequence[str | Path]) -> None:
    """Runs a command that fills `folder`, unless it has already succeeded for this version."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "install.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stamp = folder / "installed"
        if stamp.exists() and stamp.read_text() == version:
            return
        print(f"installing {folder}", flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(command, capture_output=True, text=True, check=True, timeout=1800)
        stamp.write_text(version)


def install_from_conda(folder: Path, packages: Sequence[str]) -> None:
    create = ["micromamba", "create", "--yes", "--override-channels", "--channel", "conda-forge"]
    install_once(folder, " ".join(packages), [*create, "--prefix", str(folder), *packages])


def download(what: str, variable: str, urls: Sequence[str], sha256: str) -> str:
    """Returns the YAML in the file that a variable names, or else that of pinned addresses."""
    given, parts = os.environ.get(variable), []
    for url in [Path(given).resolve().as_uri()] if given else urls:
        try:
            with urllib.request.urlopen(url, timeout=120) as file:
                parts.append(file.read())
        except OSError as error:
            raise Failure(f"cannot read {what} ({error}); name a file with them in {variable}") from error
    content = b"\n---\n".join(parts)
    if not given and (found := hashlib.sha256(content).hexdigest()) != sha256:
        raise Failure(f"{what} have the SHA-256 {found}, but {sha256} is pinned")
    return content.decode()


def set_network(namespace: IO[str]) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
        raise Failure(f"cannot enter the network {namespace.name}: {os.strerror(ctypes.get_errno())}")


def install_sdk() -> Path:
    folder, requirements = CACHE / "sdk", HERE / "requirements.txt"
    command: list[str | Path] = [sys.executable, "-m", "pip", "install", "--target", folder, "-r", requirements]
    install_once(folder, sys.version + requirements.read_text(), command)
    return folder


def require_programs(packages: dict[str, str]) -> None:
    missing = [name for file, name in packages.items() if not shutil.which(file, path=ENVIRONMENT["PATH"])]
    if missing:
        raise Failure(f"programs are missing; install them with `apt-get install {' '.join(missing)}`")


def own_cgroups() -> dict[str, Path]:
    """Returns the folder of this process in each hierarchy of cgroup v1."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {name: Path(f"/sys/fs/cgroup/{name.removeprefix('name=')}{path}") for _, name, path in lines if name}


@dataclass(frozen=True)
class Node:
    number: int
    # The IP version of pods and Services.
    family: int = 4

    @property
    def name(self) -> str:
        """The name of the node, its network namespace and its cgroups."""
        return f"picket-node{self.number}"

    @property
    def address(self) -> str:
        return f"10.{self.number}.0.1"

    @property
    def folder(self) -> Path:
        return CACHE / f"node{self.number}"

    @property
    def socket(self) -> Path:
        return self.folder / "containerd.sock"

    @property
    def kubectl(self) -> list[str]:
        files = [f"--kubeconfig={self.folder}/admin.kubeconfig", f"--cache-dir={self.folder}/kubectl"]
        return ["ip", "netns", "exec", self.name, f"{PROGRAMS}/bin/kubectl", *files]

    def lock(self) -> IO[str] | None:
        """The supervisor holds this lock for as long as the node exists."""
        return try_lock(self.folder.with_suffix(".lock"))

    def is_running(self) -> bool:
        with self.lock() or contextlib.nullcontext() as lock:
            return lock is None

    def obstacle(self) -> str | None:
        """Returns why this machine cannot run the node, even with all Debian packages."""
        if platform.system() != "Linux" or platform.machine() not in images.ARCHITECTURES:
            return "it needs Linux on x86-64 or Arm64"
        if sys.version_info < (3, 11):  # noqa: UP036
            return "it needs Python 3.11 or later"
        if os.geteuid() != 0:
            return "it needs root, to create namespaces and cgroups"
        if "memory" not in own_cgroups():
            return "it needs cgroup v1, and this machine has only cgroup v2"
        for cgroup in own_cgroups().values():
            if not os.access(cgroup, os.W_OK):
                return f"it needs to create cgroups in {cgroup}, which is missing or read-only"
        if not Path("/proc/sys/net/bridge").exists():
            return "it needs the kernel module br_netfilter; load it with `modprobe br_netfilter`"
        if not (PROGRAMS / "installed").exists() and not shutil.which("micromamba"):
            return "it needs `micromamba` on the PATH, to install Kubernetes from conda-forge"
        is_hidden = any(CACHE.is_relative_to(hidden) for hidden in ("/run", "/var/lib", "/var/log"))
        if is_hidden or len(bytes(self.socket)) > SOCKET_PATH_BYTES_MAX:
            return f"it cannot use {CACHE}; set XDG_CACHE_HOME to a short path outside /run, /var/lib and /var/log"
        return None

    def check(self) -> None:
        if obstacle := self.obstacle():
            raise Failure(f"this machine cannot run the cluster: {obstacle}")

    @contextlib.contextmanager
    def started(self) -> Iterator[IO[str]]:
        """Runs the node until the block or this process ends. Writing to the stream keeps it running."""
        self.check()
        require_programs(DEBIAN_PACKAGES)
        install_from_conda(PROGRAMS, CONDA_PACKAGES)
        # In a session of its own, the supervisor outlives a signal to this process group and can clean up.
        supervisor = subprocess.Popen(
            [sys.executable, __file__, "supervise", "--number", str(self.number), "--family", str(self.family)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        assert supervisor.stdin and supervisor.stdout
        try:
            if (line := supervisor.stdout.readline()) != "ready\n":
                raise Failure(f"cluster {self.number} did not start: {(line + supervisor.stdout.read()).strip()}")
            yield supervisor.stdin
        finally:
            if not supervisor.stdin.closed:
                supervisor.stdin.close()
                supervisor.wait(2 * STOP_TIMEOUT_S)

    def enter_network(self) -> None:
        """Moves this thread, and the threads and programs that it starts, into the node's network."""
        with Path("/run/netns", self.name).open() as namespace:
            set_network(namespace)

    def block_dns(self) -> None:
        """Drops what pods send to their name server, before kube-proxy can redirect it."""
        self.change_dns_filter("--insert")

    def unblock_dns(self) -> None:
        self.change_dns_filter("--delete")

    def change_dns_filter(self, change: str) -> None:
        for protocol in ("udp", "tcp"):
            rule = ["PREROUTING", "--destination", self.address, "--protocol", protocol, "--dport", "53", "-j", "DROP"]
            run(["ip", "netns", "exec", self.name, "iptables", "--wait", "--table", "raw", change, *rule])

    def outer_process(self) -> str:
        """Returns the id of the process that has made the node's mounts, and lasts as long as they do."""
        supervisor = json.loads((self.folder / "owned.json").read_text())["supervisor"]
        for process in Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text().split():
            if Path(f"/proc/{process}/comm").read_text() == "unshare\n":
                return process
        raise Failure(f"cluster {self.number} does not run")

    def inside(self, path: Path) -> Path:
        """Returns where this process finds what the node has at a path."""
        return Path(f"/proc/{self.outer_process()}/root{path}")

    @contextlib.contextmanager
    def with_pods_first(self) -> Iterator[None]:
        """Gives the node's programs only the CPU that pods leave. Otherwise each start of a pod slows the others."""
        setting = self.inside(Path("/sys/fs/cgroup/cpu/system/cpu.idle"))
        setting.write_text("1")
        try:
            yield
        finally:
            setting.write_text("0")

    def up(self) -> None:
        self.check()
        if not self.is_running():
            with self.started() as supervisor:
                supervisor.write("keep")
                supervisor.close()
        print(f"cluster {self.number} is running:\n    {' '.join(self.kubectl)} get nodes")

    def down(self) -> None:
        if self.is_running():
            os.kill(json.loads((self.folder / "owned.json").read_text())["supervisor"], signal.SIGTERM)
            wait_until(lambda: not self.is_running(), 2 * STOP_TIMEOUT_S, f"cluster {self.number} to stop")
        if lock := self.lock():
            with lock:
                self.remove()
        print(f"cluster {self.number} is down")

    def remove(self) -> None:
        """Removes what a supervisor has created, even one that was killed. The caller holds the lock."""
        record = self.folder / "owned.json"
        if record.exists():
            for cgroup in json.loads(record.read_text())["cgroups"]:
                wait_until(partial(remove_cgroup, cgroup), STOP_TIMEOUT_S, f"the processes in {cgroup} to end")
            if Path("/run/netns", self.name).exists():
                run(["ip", "netns", "delete", self.name])
        if self.folder.exists():
            shutil.rmtree(self.folder)

    def supervise(self) -> None:
        """Runs the node until SIGTERM, or until standard input ends without a word."""
        lock = self.lock()
        if not lock:
            raise Failure("it is already running")
        self.remove()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, lambda *_: sys.exit(0))
        cgroups = {name: parent / self.name for name, parent in own_cgroups().items()}
        if Path("/run/netns", self.name).exists():
            raise Failure(f"the network namespace {self.name} belongs to someone else; choose another --number")
        init = None
        try:
            self.folder.mkdir(mode=0o700)
            owned = {"supervisor": os.getpid(), "cgroups": [str(cgroup) for cgroup in cgroups.values()]}
            (self.folder / "owned.json").write_text(json.dumps(owned))
            run(["ip", "netns", "add", self.name])
            init = self.start_init(cgroups)
            threading.Thread(target=stop_unless_kept, daemon=True).start()
            assert init.stdout
            if init.stdout.readline() != b"ready\n":
                raise Failure((self.folder / "init.log").read_text())
            images.load_busybox(self.socket)
            print("ready", flush=True)
            init.wait()
        finally:
            for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
                signal.signal(number, signal.SIG_IGN)
            if init:
                init.kill()
                init.wait()
            self.remove()

    def start_init(self, cgroups: dict[str, Path]) -> "subprocess.Popen[bytes]":
        """Starts process 1 of the node. When it ends, the kernel kills every pod."""
        for cgroup in cgroups.values():
            cgroup.mkdir()
            if (cgroup / "cpuset.cpus").exists():
                # A container does not inherit what `taskset` has chosen.
                (cgroup / "cpuset.cpus").write_text(",".join(map(str, os.sched_getaffinity(0))))
                (cgroup / "cpuset.mems").write_text((cgroup.parent / "cpuset.mems").read_text())
            if (cgroup / "cpu.shares").exists():
                (cgroup / "cpu.shares").write_text(str(CPU_SHARES))

        def join_cgroups() -> None:
            for cgroup in cgroups.values():
                (cgroup / "cgroup.procs").write_text(str(os.getpid()))

        seal = ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--mount", "--uts", "--ipc", "--cgroup"]
        seal += ["--pid", "--fork", "--kill-child", "--mount-proc"]
        script = [f"{HERE}/node.sh", f"{PROGRAMS}/bin", str(self.folder), str(self.number), self.name]
        script += [str(self.family), *cgroups]
        with (self.folder / "init.log").open("w") as log:
            return subprocess.Popen(
                [*ENDS_WITH_PARENT, *seal, "bash", *script],
                env=ENVIRONMENT,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                preexec_fn=join_cgroups,
            )


def stop_unless_kept() -> None:
    if not os.read(0, 1):
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


def remove_cgroup(root: str) -> bool:
    for folder, _, _ in os.walk(root, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)
    return not os.path.exists(root)


def wait_until(is_done: Callable[[], object], timeout_s: float, what: str) -> None:
    deadline = time.monotonic() + timeout_s
    while not is_done():
        if time.monotonic() > deadline:
            raise Failure(f"waited {timeout_s:.0f} s for {what}")
        time.sleep(0.5)


def eventually(attempt: Callable[[], T | None], timeout_s: float, what: str) -> T:
    """Returns the first true result of an attempt that may fail while a part of Picket restarts."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            if result := attempt():
                return result
            why = ""
        except (OSError, subprocess.SubprocessError, http.client.HTTPException) as error:
            why = f": {describe(error)}"
        if time.monotonic() > deadline:
            raise Failure(f"waited {timeout_s:.0f} s for {what}{why}")
        time.sleep(1)


def add_number_option(parser: argparse.ArgumentParser) -> None:
    def number(text: str) -> int:
        if not 1 <= int(text) <= 99:
            raise argparse.ArgumentTypeError("a cluster's number is 1 to 99")
        return int(text)

    parser.add_argument("--number", type=number, default=1, help="number of the cluster, 1 to 99 (default: 1)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["up", "down", "check", "supervise"])
    add_number_option(parser)
    parser.add_argument("--family", type=int, choices=[4, 6], default=4, help="IP version of pods and Services")
    options = parser.parse_args()
    try:
        getattr(Node(options.number, options.family), options.command)()
    except (Failure, OSError, subprocess.SubprocessError) as error:
        sys.exit(describe(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")


if __name__ == "__main__":
    main()
