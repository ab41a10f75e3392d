"""What `steering`, `suggestions` and `model` share: a person's browser, and a failure that ends only its own part."""

import contextlib
import ctypes
import os
import shutil
import socket
import socketserver
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from fleet import Fleet
from node import CACHE, CLONE_NEWNET, ERRORS, HERE, Failure, describe, run
from release import NAME
from session import PORT, URL

# Both are several times what Picket should take. person.mjs has the same limit for a grade.
REACTION_S_MAX = 180
GRADE_S_MAX = 240


def say_state(fleet: Fleet) -> None:
    """Later parts change the state before ledger.json and incidents.json are saved."""
    for record in fleet.admin.picket("incident", "ls"):
        one, sentence = record["incident"], (record.get("diagnosis") or {}).get("sentence")
        fleet.say(f"    {one['id']} {one['services']} {one['status']}: {sentence} / {record.get('decision')}")
    for one in fleet.admin.entries():
        reasons = [violation["reason"] for violation in one["violations"]]
        fleet.say(f"    {one['id']} {one['work']['action']} {one['state']}: {reasons} {one['outcome']}")


def attempt(fleet: Fleet, what: str, part: Callable[[], object]) -> bool:
    """Returns true if the part has run to its end."""
    try:
        part()
    except ERRORS as error:
        fleet.check(False, f"{what}: {describe(error)} {getattr(error, 'stdout', None) or ''}")
    except (LookupError, TypeError, ValueError):
        fleet.check(False, f"{what}: an answer has another form: {traceback.format_exc()}")
    else:
        fleet.say(f"done: {what}")
        return True
    with contextlib.suppress(*ERRORS):
        say_state(fleet)
    return False


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def browse(fleet: Fleet, script: str, user: str, password: str, *arguments: str) -> None:
    """Runs a script of this folder in Chromium, in a network that has only a relay to the dashboard.

    In the node's network each new pod adds an address, and Chromium then drops its requests (ERR_NETWORK_CHANGED).
    """
    node, dashboard = fleet.hub.node, fleet.hub.service_address(NAME, f"{NAME}-dashboard")

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            node.enter_network()
            with socket.create_connection((dashboard, PORT)) as upstream:
                threading.Thread(target=copy, args=(upstream, self.request), daemon=True).start()
                copy(self.request, upstream)

    def in_own_network() -> None:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise Failure(f"cannot create a network for Chromium: {os.strerror(ctypes.get_errno())}")
        run(["ip", "link", "set", "lo", "up"])
        variables = [f"HOME={node.folder}/home", f"XDG_CACHE_HOME={CACHE.parent.parent}"]
        command = ["env", *variables, shutil.which("node") or "node", str(HERE / script), URL, user, *arguments]
        with socketserver.ThreadingTCPServer(("127.0.0.1", PORT), Relay) as server:
            server.daemon_threads = True
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                run(command, password, GRADE_S_MAX + REACTION_S_MAX)
            finally:
                server.shutdown()

    # Only the new thread changes its network.
    with ThreadPoolExecutor() as pool:
        pool.submit(in_own_network).result()
