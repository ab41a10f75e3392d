"""What the users of each program ask for, and where their writes must be found."""

import json
import random
from dataclasses import dataclass, field
from random import randint
from urllib.parse import urlencode

from workloads import Json

JSON, FORM = {"Content-Type": "application/json"}, {"Content-Type": "application/x-www-form-urlencoded"}
# Half of the requests ask for such a file. They are not judged.
ASSETS = {
    "wordpress": "/wp-includes/css/classic-themes.min.css",
    "mediawiki": "/resources/assets/poweredby_mediawiki_88x31.png",
    "redmine": "/stylesheets/responsive.css",
    "gitea": "/assets/img/logo.svg",
}
# Each script prints the keys of all writes. It runs in the database, or else in the application.
STORED = {
    "wordpress": "mariadb -uroot -h127.0.0.1 wordpress -e 'select comment_content from wp_comments'",
    "mediawiki": "mariadb -uroot -h127.0.0.1 mediawiki -e 'select comment_text from comment'",
    "redmine": "psql -h /tmp -U postgres redmine -Atc 'select notes from journals'",
    "synapse": "psql -h /tmp -U postgres synapse -Atc 'select json from event_json'",
    "gitea": """python3 -c 'import sqlite3
print(*sqlite3.connect("/data/gitea.db").execute("select content from comment"))'""",
    "verdaccio": "ls -R /data/storage",
}


@dataclass(frozen=True)
class Ask:
    path: str
    method: str = "GET"
    body: str | None = None
    headers: dict[str, str] = field(default_factory=dict)
    right_status: int = 200


def signed(seed: Json) -> dict[str, str]:
    return {"Authorization": f"Bearer {seed['token']}"}


def read(program: str, seed: Json) -> Ask:
    post, small = randint(10, 40), randint(1, 20)
    match program:
        case "wordpress":
            paths = ["/", f"/?p={post}", f"/?p={post}", "/?feed=rss2", f"/?s=number+{post}"]
        case "mediawiki":
            paths = [f"/index.php?title={title}" for title in ("Main_Page", f"Topic_{small}", f"Topic_{small}")]
            paths.append(f"/api.php?action=opensearch&search=Topic+{small}")
        case "redmine":
            paths = ["/projects/main", f"/issues/{post}", "/issues.json?limit=10", "/projects/main/news"]
        case "synapse":
            room = f"rooms/{seed['room']}"
            parts = [f"{room}/messages?dir=b&limit=10", f"{room}/members", "profile/@alice:example.com", "joined_rooms"]
            return Ask(f"/_matrix/client/v3/{random.choice(parts)}", headers=signed(seed))
        case "gitea" if random.random() < 0.4:
            return Ask(
                f"/api/v1/repos/team/engine/{random.choice([f'issues/{small}', 'branches'])}", headers=signed(seed)
            )
        case "gitea":
            paths = ["/team/engine", "/explore/repos", "/team/engine/releases"]
        case _:
            paths = [f"/lib-{post}", f"/lib-{post}/-/lib-{post}-1.0.0.tgz"]
    return Ask(random.choice(paths))


def write(program: str, seed: Json, key: str) -> Ask:
    post, small = randint(10, 40), randint(1, 20)
    match program:
        case "wordpress":
            comment = {"comment_post_ID": post, "author": "Kim", "email": "kim@example.com", "comment": key}
            return Ask("/wp-comments-post.php", "POST", urlencode(comment), FORM, 302)
        case "mediawiki":
            edit = {"wpTextbox1": "A note.", "wpSummary": key, "wpEditToken": "+\\", "wpUltimateParam": 1, "wpSave": 1}
            body = urlencode(edit | {"wpUnicodeCheck": "ℳ𝒲♥𝓊𝓃𝒾𝒸ℴ𝒹ℯ"})
            return Ask(f"/index.php?title=Note_{key}&action=submit", "POST", body, FORM, 302)
        case "redmine":
            body = json.dumps({"issue": {"notes": key}})
            return Ask(f"/issues/{post}.json", "PUT", body, JSON | {"X-Redmine-API-Key": seed["token"]}, 204)
        case "synapse":
            path = f"/_matrix/client/v3/rooms/{seed['room']}/send/m.room.message/{key}"
            return Ask(path, "PUT", json.dumps({"msgtype": "m.text", "body": key}), JSON | signed(seed))
        case "gitea":
            path = f"/api/v1/repos/team/engine/issues/{small}/comments"
            return Ask(path, "POST", json.dumps({"body": key}), JSON | signed(seed), 201)
    body = seed["package"].replace("NAME", f"lib-{post}").replace("VERSION", f"1.0.1-{key}")
    return Ask(f"/lib-{post}", "PUT", body, JSON, 201)
