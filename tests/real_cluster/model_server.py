"""The model of the test `model`: a server with OpenAI's API, which follows a script or relays to a real model."""

import http.client
import http.server
import json
import os
import secrets
import ssl
import threading
import urllib.parse
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from fleet import Fleet
from node import Failure, set_network
from workloads import Json

# The most that `diagnostics.models.deadline` allows.
ROUND_S_MAX = 300


def relay_url() -> urllib.parse.SplitResult | None:
    if not (text := os.environ.get("PICKET_TEST_MODEL_URL")):
        return None
    url = urllib.parse.urlsplit(text.rstrip("/"))
    if url.scheme != "http" or url.hostname not in ("127.0.0.1", "::1", "localhost"):
        raise Failure("PICKET_TEST_MODEL_URL must be on this machine's loopback, such as http://127.0.0.1:11434/v1")
    return url


def read_everything(request: Json, service: str) -> Json:
    """Calls each tool that takes a workload, so that the next request has all that Picket tells about it."""
    tools = (tool["function"] for tool in request["tools"])
    calls: list[tuple[str, Json]] = [
        (tool["name"], {}) for tool in tools if tool["parameters"]["required"] == ["service"]
    ]
    functions = [
        {"name": name, "arguments": json.dumps({"service": service, **arguments})}
        for name, arguments in [*calls, ("objects", {"kind": "ConfigMap"})]
    ]
    tool_calls = [{"id": f"call-{index}", "type": "function", "function": one} for index, one in enumerate(functions)]
    return {"role": "assistant", "content": None, "tool_calls": tool_calls}


def conclude(request: Json, brief: Json, answers: Mapping[str, Json]) -> Json:
    """Gives the answer to an error only if Picket has shown that error."""
    results = (message["content"] for message in request["messages"] if message["role"] == "tool")
    steps = [*brief["steps"], *(json.loads(text) for text in results if text.startswith("{"))]
    found = (
        {"found": True, "quotations": [{"step": step["step"], "text": error}], **answer}
        for error, answer in answers.items()
        for step in steps
        if step["tool"] == "logs" and error in json.dumps(step)
    )
    answer = next(found, {"found": False, "cause": "The logs show no error."})
    return {"role": "assistant", "content": json.dumps(answer)}


def follow_script(request: Json, brief: Json, answers: Mapping[str, Json]) -> bytes:
    is_first = len(request["messages"]) == 2 and "tools" in request
    message = read_everything(request, brief["incident_on"]) if is_first else conclude(request, brief, answers)
    choice = {"finish_reason": "tool_calls" if is_first else "stop", "message": message}
    return json.dumps({"choices": [choice], "usage": {"prompt_tokens": 1, "completion_tokens": 1}}).encode()


class ModelServer:
    """Listens on the node's address, and keeps each request and answer in the folder `requests`.

    `answers` has the script's answer for each error. `hold` gets the incident's workload, and delays the answer.
    """

    def __init__(self, fleet: Fleet, answers: Mapping[str, Json], hold: Callable[[str], None]) -> None:
        self.fleet, self.answers, self.hold, self.relay = fleet, answers, hold, relay_url()
        self.name = os.environ.get("PICKET_TEST_MODEL", "relayed") if self.relay else "scripted"
        self.key, self.folder = secrets.token_hex(16), fleet.folder / "requests"
        self.folder.mkdir()
        self.requests: list[bytes] = []
        self.lock = threading.Lock()
        answer, authorization = self.answer, f"Bearer {self.key}"

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                status, body = answer(self.rfile.read(int(self.headers["Content-Length"])))
                fleet.check(self.headers["Authorization"] == authorization, "a request lacks the Secret's key")
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                pass

        node, tls = fleet.hub.node, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(node.folder / "node.crt", node.folder / "node.key")
        node.enter_network()
        self.server = http.server.ThreadingHTTPServer((node.address, 0), Handler)
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"https://{node.address}:{self.server.server_port}/v1"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, body: bytes) -> tuple[int, bytes]:
        with self.lock:
            self.requests.append(body)
            file = self.folder / f"{len(self.requests):02}.request.json"
        file.write_bytes(body)
        request = json.loads(body)
        brief = json.loads(request["messages"][1]["content"])
        if self.relay:
            # Only the new thread changes its network.
            with ThreadPoolExecutor() as pool:
                status, answer = pool.submit(self.ask, self.relay, body).result()
        else:
            status, answer = 200, follow_script(request, brief, self.answers)
        file.with_name(file.name.replace("request", "answer")).write_bytes(answer)
        self.hold(brief["incident_on"])
        return status, answer

    def ask(self, url: urllib.parse.SplitResult, body: bytes) -> tuple[int, bytes]:
        set_network(self.fleet.own_network)
        connection = http.client.HTTPConnection(url.netloc, timeout=ROUND_S_MAX)
        try:
            connection.request("POST", f"{url.path}/chat/completions", body, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return answer.status, answer.read()
        except (OSError, http.client.HTTPException) as error:
            self.fleet.check(False, f"the model at {url.geturl()} has not answered: {error}")
            return 502, b"{}"
        finally:
            connection.close()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
