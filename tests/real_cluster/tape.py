"""The file of a recording (docs/internals/recordings.md), and the scrapes in it."""

import json
import re
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import night_monitoring
from node import CACHE, HERE, Failure
from workloads import Json

FORMAT = 1
SAMPLE = re.compile(r"^([a-zA-Z_:][\w:]*(?:\{.*\})?) (\S+)(?: (\d+))?$", re.MULTILINE)
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
# Series about an exporter or a runtime itself, and settings and counters of features that no workload uses.
LEFT_OUT = re.compile(
    r"""go_|promhttp_|python_|erlang_|telemetry_|\w+_exporter_|(?!kube_)\w+_created\b|redis_(latency|commands_latenc)
    |pg_settings_(?!max_connections|superuser_reserved|default_transaction_read|\w*timeout)|.*datname="template
    |mysql_global_variables_(?!max_(user_)?connections|read_only|\w*wait_timeout|max_allowed_packet|max_prepared)
    |mysql_global_status_(?!threads|aborted|connection|max_used|queries|questions|slow|uptime|innodb_row|innodb_dead
        |table_locks|select|access_denied|open_files|prepared|bytes|created_tmp)
    |mysql_info_schema|rabbitmq_(raft|io|erlang|msg_store|schema|channel_process|connection_process|auth)
    |synapse_(util|storage|background|replication|federation|notifier|handler|state|event|http_server_response_(db|ru))
    |haproxy_process|.*proxy="stats" """,
    re.VERBOSE,
)


def labels_of(series: str, target: dict[str, str]) -> dict[str, str]:
    """Joins labels as Prometheus does."""
    own = {key: json.loads(f'"{text}"', strict=False) for key, text in LABEL.findall(series) if text}
    renamed = {f"exported_{key}" if key in target else key: text for key, text in own.items()}
    return {"__name__": series.partition("{")[0], **renamed, **target}


class Tape:
    def __init__(
        self, name: str, targets: Callable[[Iterable[Json]], Iterable[Json]] = night_monitoring.targets
    ) -> None:
        self.name, self.targets = name, targets
        # Similar frames stand together, which makes the file smaller.
        self.tracks: dict[str, list[bytes]] = {}
        self.series: dict[str, list[str]] = {}
        self.has_prometheus = True

    def add(self, kind: str, content: Json, at: float | None = None, body: bytes = b"", track: str = "") -> None:
        line = json.dumps([round(1000 * (at or time.time())), {kind: content}], separators=(",", ":"))
        frame = line.replace(str(CACHE), "/var/lib").encode() + b"\n" + body
        self.tracks.setdefault("object" if kind == "deleted" else kind + track, []).append(frame)

    def note_prometheus(self, is_running: bool) -> None:
        """A stopped Prometheus scrapes nothing, and answers no query of a replay."""
        self.has_prometheus = is_running
        self.add("prometheus", {"is_running": is_running})

    def add_scrape(self, labels: dict[str, str], text: str, began_at: float) -> None:
        """A frame lists its series only if they have changed. Those that it lacks have ended."""
        if not self.has_prometheus:
            return
        target, now = " ".join(labels.get(key, "") for key in ("job", "pod", "instance", "metrics_path")), time.time()
        samples = sorted(one for one in SAMPLE.findall(text) if not LEFT_OUT.match(one[0]))
        frame: Json = {"target": target, "is_application": labels.get("endpoint") == "http"}
        if self.series.get(target) != (series := [one[0] for one in samples]):
            self.series[target] = series
            frame["series"] = [labels_of(one, labels) for one in series]
        frame |= {"began_at": round(1000 * began_at), "values": " ".join(one[1] for one in samples)}
        if any(one[2] for one in samples):
            frame["ages_ms"] = [frame["began_at"] - int(one[2] or frame["began_at"]) for one in samples]
        self.add("scrape", frame, now, track=target)

    def write(self, file: Path, header: Json, secrets: Iterable[str]) -> None:
        frames = (frame for _, track in sorted(self.tracks.items()) for frame in list(track))
        content = json.dumps({"format": FORMAT, **header}).encode() + b"\n" + b"".join(frames)
        for private in (*secrets, f"{Path.home()}/", str(HERE.parent.parent), "PRIVATE KEY"):
            if (at := content.find(private.encode())) >= 0:
                raise Failure(f"it has a credential or a path of this machine, after {content[at - 200 : at]!r}")
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("wb") as output:
            subprocess.run(["chrt", "--idle", "0", "xz"], input=content, stdout=output, check=True, timeout=900)
