//! Finds secrets by what stands before them: a key, a flag, a tag, or the user in an address.

use super::Rules;
use super::ordinary::{begins_with_common_word, continues_sentence};
use regex::{Captures, Regex};
use std::ops::Range;

/// A shorter name before the `@` of a URL is a user, and a longer one a token.
const URL_TOKEN_BYTES_MIN: usize = 16;

crate::regexes! {
    /// Keys may have a prefix: `DB_PASSWORD`, `x-api-key`, `clientSecret`.
    SECRET_NAME = r"(?:(?i:passwor[dt]|passwd|passphrase|passcode|pwd|secret|token|credentials?|authorization|cookie"
        r"|session[_.-]?id|(?:^|[_.-])(?:pass|pw|salt)|(?:^|[.-])(?:pin|otp)|(?:db|pg|smtp|user|admin|root|require|store|key)pass"
        r"|(?:secret|api|access|account|private|encryption|signing|master|license|auth|app|client|session|shared|hmac|jwt)[_.-]?key"
        r"|(?:basic|master|redis|rediscli)[_.-]?auth)|[a-z]Pass|[A-Z\d]_KEY)"
        r"(?i:[_.-]?(?:base|value|hash|b64|base64|hex|prod|production|staging|old|new|confirmation|\d{1,2}))?$";
    HARMLESS_NAME = r"(?i)(?:routing|cache|partition|sort|primary|foreign|label|topology|public|lock)_key$";
    /// Programs generate these values, so a plain word after one is prose.
    GENERATED_NAME = r"(?i)^(?:token|secret|credentials?|authorization)$";

    URL = r"\b([A-Za-z][A-Za-z\d+.-]*)://";
    HOST_AND_PORT = r"^[\w.-]+:\d{2,5}[/?,;')\]]";
    ASSIGNMENT = r"(?i)(?P<name>[\w.-]*(?:pass|pw|secret|token|key|credential|auth|session|cookie|pin|otp|salt)[\w.-]*)"
        r#"(?P<closer>\\*["']\]?|\])?(?P<sign>\s*(?:=>|:=|==?|:)\s*)(?:(?:bearer|basic|token|digest)\s+)?"#;
    SPOKEN = r"(?i)\b(?P<name>password|passphrase|secret|token|api key|pin)\s+(?:is|was|to|(?:for|of)(?: \S+){1,3}? (?:is|was))\s+";
    BEFORE_WORD = r"(?i)\b(?P<label>(?:password|passphrase) )[a-z\d]";
    BEFORE_QUOTE = r#"(?i)\b(?P<label>(?:password|passphrase|identified (?:with \w+ )?by) )\\*["']\S"#;
    NAME_AND_VALUE = r#"(?i)\b(?:name|key)\\*["']?\s*[=:]\s*\\*["']?(?P<name>[\w.-]+)\\*["']?[,\s]+\\*["']?value\\*["']?\s*[=:]\s*"#;
    TAG = r"<(?:\w+:)?(?P<name>[\w.-]+)(?:\s[^<>]*)?>";
    /// Programs also print a command as a list of quoted words.
    FLAG = r#"(?-u:\B)--?(?P<name>[A-Za-z][\w.-]*)(?: +|\\*["'],\s*)"#;
    USER_FLAG = r#"(?-u:\B)(?:-[sSfkLv]*[uU]|--(?:proxy-)?user|--auth)(?:[ =]+|\\*["'],\s*)?"#;
    USER_AND_PASSWORD = r#"^\\*["']?[A-Za-z$_][\w.@$-]*:(?:$|[^/]|/[^/])"#;
    SHORT_FLAG = r#"\b(?:mysql|mariadb)[^|;&\n]*?[ "']-p|\b(?:(?:redis|valkey)-cli\b[^|;&\n]*?[ "']-a"#
        r#"|(?:sshpass|(?:docker|podman|registry|az|oc) login|mongo(?:sh|dump|restore|export|import)?|cqlsh|rabbitmqadmin)"#
        r#"(?:[ "'][^|;&\n]*?)??[ "']-p|(?:sqlcmd|mosquitto_\w+)\b[^|;&\n]*?[ "']-P|ldap[a-z]+\b[^|;&\n]*?[ "']-w)(?: +|\\*["'],\s*)"#;
    /// Such as `app:pw@tcp(db:3306)/shop`.
    ADDRESS = r#"(?P<secret>[\w.-]+:[^\s"]+)@(?P<host>(?:tcp6?|unix)?\(|/|[\w.-]+(?::\d|/)|[a-z][\w-]*(?:$|[\s"',)]))"#;
    DIGEST = r"^sha\d+:";

    ENCLOSED_VALUE = r#"^(?:(?:[bur]|\w+\()?(?:"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|\\+"(?s:.*?)(?:\\+"|$))"#
        r#"|(?:\[[^\]]*\]?|\{[^}]*\}?)[^\s"',;&|)}\]]*)"#;
    /// A password may contain a comma or a quote, so only the next key or a closing quote ends it.
    END_OF_VALUE = r#"\s|\\*["'](?:$|[^\w])|[,;&|]\\*["']?[A-Za-z_][\w.-]*\\*["']?[=:]|</"#;
    PLACEHOLDER = r"^(?:\[redacted|<[a-z]+>?$)";
    /// What errors say about a secret in place of its value.
    VERDICT = r"(?i)^(?:(?:expired|invalid|incorrect|wrong|missing|required|revoked|empty|unset|undefined|null|none|nil|yes|no"
        r"|forbidden|unauthorized|eof)[.:]?(?:$|[\s,;)])|(?:not|is|was|must|cannot|could|failed|unable|unexpected|unbound|error"
        r"|parameter|auth[a-z]+ation|access|permission|connection|dial|context|secrets?|serviceaccounts?|flag|option|requires|or|and|too|the):? [^\s=]+(?:$|\s))";
    WORD_IN_SENTENCE = r#"^[A-Za-z][a-z]{1,11}:? [A-Za-z"]"#;
    /// A port or a tag after the name of a host or an image, such as `auth-token:8080`.
    PORT_OR_TAG = r"^[a-z\d.-]*(?:token|secret|credentials|authorization):(?:\d{2,5}|v?\d+(?:\.\d+)+[\w.-]*|v\d+|latest)(?:$|[^\w])";
}

/// Returns where the secret of a match is, or `None` if there is none.
type Locate = fn(&str, &Captures<'_>) -> Option<Range<usize>>;

/// What each kind of secret is called, what stands before it, and where it is.
fn labels() -> [(&'static str, &'static Regex, Locate); 11] {
    [
        ("password", &URL, in_url),
        ("secret", &ASSIGNMENT, after_key),
        ("secret", &SPOKEN, in_sentence),
        ("secret", &BEFORE_QUOTE, |text, found| {
            value_at(text, found.name("label")?.end())
        }),
        ("secret", &NAME_AND_VALUE, |text, found| {
            value_after(text, found).filter(|_| names_secret(&found["name"]))
        }),
        ("secret", &TAG, in_element),
        ("secret", &FLAG, |text, found| {
            names_secret(&found["name"]).then(|| argument(text, found))?
        }),
        ("password", &USER_FLAG, |text, found| {
            argument(text, found).filter(|at| USER_AND_PASSWORD.is_match(&text[at.clone()]))
        }),
        ("password", &SHORT_FLAG, argument),
        ("password", &ADDRESS, in_address),
        ("secret", &BEFORE_WORD, |text, found| {
            let start = found.name("label")?.end();
            value_at(text, start).filter(|_| !begins_with_common_word(&text[start..]))
        }),
    ]
}

pub(super) fn expressions() -> impl Iterator<Item = &'static str> {
    labels().into_iter().map(|(_, label, _)| label.as_str())
}

pub(super) fn mask(mut text: String, rules: Rules) -> String {
    for (what, label, locate) in labels() {
        // Nearly no text matches, and a search for groups costs more.
        if !label.is_match(&text) {
            continue;
        }
        let (mut masked, mut copied, mut searched) = (String::new(), 0, 0);
        while let Some(found) = label.captures_at(&text, searched) {
            searched = found.get_match().end();
            let is_sentence = |secret: &Range<usize>| {
                let label = &text[found.get_match().start()..secret.start];
                rules == Rules::Prose && continues_sentence(label, &text[secret.start..])
            };
            if let Some(secret) = locate(&text, &found).filter(|secret| !is_sentence(secret)) {
                masked.extend([&text[copied..secret.start], "[redacted: ", what, "]"]);
                copied = secret.end;
                searched = secret.end;
            }
        }
        if copied > 0 {
            text = masked + &text[copied..];
        }
    }
    text
}

pub(super) fn names_secret(name: &str) -> bool {
    SECRET_NAME.is_match(name) && !HARMLESS_NAME.is_match(name)
}

/// Returns the quoted or bare value that begins at `start`, unless it is masked already.
fn value_at(text: &str, start: usize) -> Option<Range<usize>> {
    let rest = &text[start..];
    let bare = || {
        let end = END_OF_VALUE
            .find(rest)
            .map_or(rest.len(), |end| end.start());
        rest[..end].trim_end_matches([',', ';', '&', '|', ')', '}', ']'])
    };
    let enclosed = ENCLOSED_VALUE.find(rest);
    let value = enclosed.map_or_else(bare, |value| value.as_str());
    (!value.is_empty() && !PLACEHOLDER.is_match(value)).then(|| start..start + value.len())
}

fn value_after(text: &str, label: &Captures<'_>) -> Option<Range<usize>> {
    value_at(text, label.get_match().end())
}

fn after_key(text: &str, found: &Captures<'_>) -> Option<Range<usize>> {
    let (name, sign, label) = (&found["name"], &found["sign"], found.get_match());
    if !names_secret(name) {
        return None;
    }
    let closer = found.name("closer").map_or("", |closer| closer.as_str());
    let rest = &text[label.end()..];
    let is_harmless = match sign.trim_start() {
        ":" | ": " if closer == "]" => true,
        ":" => rest.starts_with(':') || PORT_OR_TAG.is_match(&text[label.start()..]),
        // As in `volume "db-secret" : object not registered`.
        ": " if !closer.is_empty() && WORD_IN_SENTENCE.is_match(rest) => true,
        ": " => is_prose(name, rest),
        _ => false,
    };
    value_after(text, found).filter(|_| !is_harmless)
}

fn in_sentence(text: &str, found: &Captures<'_>) -> Option<Range<usize>> {
    value_after(text, found).filter(|value| !is_prose(&found["name"], &text[value.start..]))
}

/// Returns true if the sentence goes on after a name, as in `cannot fetch token: server is busy`.
fn is_prose(name: &str, rest: &str) -> bool {
    VERDICT.is_match(rest) || (GENERATED_NAME.is_match(name) && WORD_IN_SENTENCE.is_match(rest))
}

fn argument(text: &str, flag: &Captures<'_>) -> Option<Range<usize>> {
    let rest = &text[flag.get_match().end()..];
    // The `-p` of `kubectl patch` may follow a workload with the name of a database.
    let is_other = ["-", "'[{", "'{\""]
        .iter()
        .any(|start| rest.starts_with(start));
    value_after(text, flag).filter(|_| !is_other && !VERDICT.is_match(rest))
}

fn in_element(text: &str, tag: &Captures<'_>) -> Option<Range<usize>> {
    let (name, start) = (&tag["name"], tag.get_match().end());
    let rest = &text[start..];
    if !names_secret(name) || PLACEHOLDER.is_match(rest) {
        return None;
    }
    let closed = rest.find(&format!("{name}>"));
    match closed.and_then(|end| rest[..end].rfind("</")) {
        Some(length) => (length > 0).then_some(start..start + length),
        None => value_at(text, start).filter(|_| rest.starts_with(char::is_alphanumeric)),
    }
}

fn in_url(text: &str, scheme: &Captures<'_>) -> Option<Range<usize>> {
    let start = scheme.get_match().end();
    let mut words = text[start..].split(|c: char| c.is_whitespace() || c == '"');
    let (first, rest) = words.next()?.split_once('@')?;
    let user = first.split(':').next()?;
    // A path or a query may have an `@` too.
    let is_later = HOST_AND_PORT.is_match(first)
        && (scheme[1].starts_with("http") || first.contains(['?', ',']) || DIGEST.is_match(rest));
    let is_user_alone = user == first && user.len() < URL_TOKEN_BYTES_MIN;
    if is_later || is_user_alone || user.contains(['/', '[', '?']) {
        return None;
    }
    // So may a password.
    let before_query = rest.split(['?', ',']).next()?;
    let more = before_query.rfind('@').map_or(0, |at| at + 1);
    let is_digest = DIGEST.is_match(&rest[more..]);
    Some(start..start + first.len() + if is_digest { 0 } else { more })
}

fn in_address(text: &str, found: &Captures<'_>) -> Option<Range<usize>> {
    let (secret, host) = (found.name("secret")?, &found["host"]);
    let word = text[..secret.end()].rsplit(char::is_whitespace).next()?;
    // As in `node_modules/@nestjs/core`.
    let is_path = word.ends_with('/') && !host.ends_with('(');
    (!word.contains("://") && !is_path && !DIGEST.is_match(host)).then(|| secret.range())
}
