"""The values that the test `passwords` plants, the workloads that hold them, and the search for them."""

import contextlib
import re
import secrets
import sqlite3
import string
import zlib
from pathlib import Path

import workloads
from workloads import Json

# Each form has a workload of this name, which its errors repeat so that they can be told apart.
FORMS = {
    "ledger": "SECRET_KEY={0}",
    "basket": "SECRET_KEY_BASE={hex}",
    "catalogue": "DB_PASS={0}",
    "courier": "--password {0}",
    "invoice": "shop:{0}@tcp(db:3306)/shop",
    "wallet": "postgres://shop:{0}/{1}@db:5432/shop",
    "pantry": "postgres://shop:{0}@db:5432/shop",
    "gallery": "secret_key: {0}",
    "library": "<password>{0}</password>",
    "kitchen": "mysql -p{0}",
    "harbour": "curl -u shop:{0}",
}
PLANTED_ERRORS = {"output": "the {} is unreachable", "message": "the {} has given up", "log": "the {} keeps refusing"}
# The only namespace in `history.config_map_namespaces`.
LOGGING = "logging"
RELEASE_ERROR = "the new release has no schema"
# As Node ends: the error is coloured, and not among the last five lines.
RELEASE_OUTPUT = (
    f"\x1b[31mError: {RELEASE_ERROR}\x1b[0m\n"
    + "".join(f"    at step{line} (/app/start.js:{line}:7)\n" for line in range(1, 8))
    + "\nNode.js v20.20.2\n"
)
# A value that was cut off is still a leak. Shorter pieces could occur by chance.
PIECE_CHARS = 10
GZIP_MAGIC = b"\x1f\x8b\x08"
SERVE = f"httpd -f -p {workloads.PORT} & wait"


def random_text(length: int = 14, alphabet: str = string.ascii_lowercase) -> str:
    """By default it looks like a word, so that Picket cannot recognise it without its surroundings."""
    return "".join(secrets.choice(alphabet) for _ in range(length))


def with_unpacked(data: bytes) -> bytes:
    """Appends the content of each gzip stream that lies anywhere in the data."""
    parts = [data]
    for start in re.finditer(re.escape(GZIP_MAGIC), data):
        with contextlib.suppress(zlib.error):
            # No message on the bus is longer.
            packed = memoryview(data)[start.start() : start.start() + (4 << 20)]
            parts.append(zlib.decompressobj(wbits=31).decompress(packed))
    return b"\n".join(parts)


def read_files(folder: Path) -> bytes:
    """Returns all files below a folder. A database also gives its rows, because its pages split long values."""
    parts = []
    for file in filter(Path.is_file, sorted(folder.rglob("*"))):
        content = file.read_bytes()
        parts.append(content)
        if content.startswith(b"SQLite format 3"):
            with contextlib.closing(sqlite3.connect(file)) as database:
                database.text_factory = bytes
                for (table,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall():
                    rows = database.execute(f'SELECT * FROM "{table.decode()}"')
                    parts += [cell for row in rows for cell in row if isinstance(cell, bytes)]
    return b"\n".join(parts)


class Planted:
    def __init__(self) -> None:
        # Each value, and where it was planted.
        self.origins: dict[str, str] = {}
        # The harmless name of every Deployment. A search that does not find it in a place cannot see into that place.
        self.marker = f"api{random_text(6)}"

    def value(self, origin: str, text: str = "") -> str:
        text = text or random_text()
        self.origins[text] = origin
        return text

    def error_line(self, name: str, where: str) -> str:
        origin = f"{where} `{FORMS[name]}`"
        filled = FORMS[name].format(
            self.value(origin), self.value(origin), hex=self.value(origin, secrets.token_hex()[:32])
        )
        return f"Error: {PLANTED_ERRORS[where].format(name)} with {filled}\n"

    def credential(self, origin: str) -> str:
        """Picket shows the settings of a namespace that has opted in, unless they look like a credential."""
        return self.value(origin, random_text(32, string.ascii_letters) + "42")

    def config_map(self, namespace: str) -> Json:
        token = self.credential(f"ConfigMap of {namespace}")
        metadata = {"namespace": namespace, "name": "settings"}
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"PARTNER": token}}

    def deployment(self, namespace: str, script: str) -> Json:
        """Each call plants new values in the variable and the argument."""
        plant = self.credential if namespace == LOGGING else self.value
        container = workloads.shell(script) | {
            "args": ["app", plant(f"argument of {namespace}")],
            "env": [{"name": "UPSTREAM", "value": plant(f"variable of {namespace}")}],
            "envFrom": [{"configMapRef": {"name": "settings"}}],
            "volumeMounts": [{"name": "texts", "mountPath": "/texts"}],
            "readinessProbe": {"tcpSocket": {"port": workloads.PORT}, "periodSeconds": 2},
        }
        deployment = workloads.deployment(namespace, self.marker, 1, container)
        deployment["spec"]["template"]["spec"]["volumes"] = [{"name": "texts", "secret": {"secretName": "texts"}}]
        # The observer pages only for a severe incident.
        deployment["metadata"]["labels"] = {"picket.dev/tier": "1"}
        return deployment

    def application(self, namespace: str, script: str, **texts: str) -> list[Json]:
        """The texts are files of a Secret, so they reach Picket only if the container prints them."""
        metadata = {"namespace": namespace, "name": "texts"}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": texts}
        return [workloads.namespace(namespace), secret, self.config_map(namespace), self.deployment(namespace, script)]

    def crashing(self, name: str) -> list[Json]:
        script = "cat /texts/output; cat /texts/message > /dev/termination-log; exit 1"
        return self.application(
            name, script, **{where: self.error_line(name, where) for where in ("output", "message")}
        )

    def logging(self, namespace: str) -> list[Json]:
        script = f"while sleep 3; do cat /texts/log; done & {SERVE}"
        return self.application(namespace, script, log="".join(self.error_line(name, "log") for name in FORMS))

    def healthy(self, namespace: str) -> list[Json]:
        return self.application(namespace, SERVE, output=RELEASE_OUTPUT)

    def crashing_release(self, namespace: str) -> Json:
        return self.deployment(namespace, "cat /texts/output; exit 1")

    def find_in(self, data: bytes) -> dict[str, str]:
        """Returns the origin of each value that the data has, with the text around it."""
        found = {}
        for value, origin in self.origins.items():
            for piece in (value[:PIECE_CHARS].encode(), value[-PIECE_CHARS:].encode()):
                if (at := max(data.find(piece), data.find(piece.hex().encode()))) >= 0:
                    found[origin] = data[max(0, at - 200) : at + 60].decode(errors="replace")
        return found
