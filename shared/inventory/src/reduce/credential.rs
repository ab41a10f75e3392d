//! Tells whether a literal value looks like a credential. Checks learn only that, never the value.

use serde_json::Value;

/// Endings of the words that name a credential, as in `PGPASSWORD`.
const SECRET_WORDS: [&str; 12] = [
    "password",
    "passwd",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "jwt",
    "bearer",
    "credential",
    "credentials",
    "apikey",
    "accesskey",
];
/// Words that name a credential if `key` follows them.
const KINDS_OF_KEY: [&str; 10] = [
    "api",
    "access",
    "private",
    "signing",
    "encryption",
    "license",
    "master",
    "account",
    "batch",
    "auth",
];
/// Last words of a name that describes a credential and is none, as in `TOKEN_FILE`.
const DESCRIBING_WORDS: [&str; 19] = [
    "file",
    "path",
    "dir",
    "name",
    "namespace",
    "ref",
    "url",
    "uri",
    "endpoint",
    "arn",
    "ttl",
    "seconds",
    "timeout",
    "expiry",
    "length",
    "type",
    "header",
    "issuer",
    "audience",
];
/// How the access keys of AWS, GitHub, GitLab, Slack and Stripe, and JSON Web Tokens, begin.
const KEY_PREFIXES: [&str; 10] = [
    "AKIA",
    "ASIA",
    "ghp_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "xoxp-",
    "sk_live_",
    "eyJhbGciO",
];

/// Returns `likely` or `possible` for an environment variable whose value may be a credential.
pub(super) fn in_variable(variable: &Value) -> Option<Value> {
    likelihood(variable["name"].as_str()?, &variable["value"])
}

/// Returns which of `command` and `args` hold a credential.
pub(crate) fn in_arguments(container: &Value) -> Option<Value> {
    let has_credential = |list: &&str| {
        let words: Vec<_> = (container[list].as_array().into_iter().flatten())
            .filter_map(Value::as_str)
            .collect();
        let follows_flag = |pair: &[&str]| {
            pair[0].starts_with("--")
                && !pair[0].contains('=')
                && pair[0].ends_with("password")
                && !pair[1].starts_with('-')
                && is_literal(pair[1])
        };
        words.iter().any(|word| is_credential("", &(*word).into()))
            || words.windows(2).any(follows_flag)
    };
    let lists: Vec<_> = ["command", "args"]
        .into_iter()
        .filter(has_credential)
        .collect();
    (!lists.is_empty()).then(|| lists.into())
}

/// Returns the keys of a ConfigMap that may hold a credential, each with `likely` or `possible`.
pub(super) fn keys_in_config_map(map: &Value) -> Option<Value> {
    let entries = map["data"].as_object()?.iter();
    let found = entries.filter_map(|(key, value)| Some((key.clone(), likelihood(key, value)?)));
    Some(Value::Object(found.collect()))
}

pub(crate) fn may_be_credential(name: &str, value: &Value) -> bool {
    likelihood(name, value).is_some()
}

fn likelihood(name: &str, value: &Value) -> Option<Value> {
    if is_credential(name, value) {
        return Some("likely".into());
    }
    let line = value
        .as_str()
        .filter(|text| !text.contains('\n') && is_literal(text))?;
    let line = line.to_ascii_lowercase();
    let hints = ["jwt", "bearer", "_key_", "_secret_", "private key"];
    let name = name.to_ascii_lowercase();
    let names_key =
        name.ends_with("key") && !["label", "topology"].iter().any(|word| name.contains(word));
    let is_possible = names_key || hints.iter().any(|hint| line.contains(hint));
    is_possible.then(|| "possible".into())
}

pub(crate) fn is_credential(name: &str, value: &Value) -> bool {
    let Some(text) = value.as_str().map(str::trim) else {
        return value.is_number() && names_credential(name);
    };
    has_form_of_credential(text)
        || text.lines().any(|line| assigns_credential(line.trim()))
        || (!text.contains('\n') && names_credential(name) && is_literal(text))
}

/// Finds a setting such as `password: x`, `"token": "x"`, `-Dpassword=x` or `Pwd=x;` in a line.
fn assigns_credential(line: &str) -> bool {
    let line = line
        .split(" #")
        .next()
        .filter(|line| !line.starts_with(['#', '/']));
    let line = line.unwrap_or_default();
    line.match_indices([':', '=']).any(|(at, sign)| {
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let left = line[..at].trim_end().trim_end_matches(['"', '\'']);
        let before = left.trim_end_matches(is_in_name);
        let (name, rest) = (&left[before.len()..], line[at + 1..].trim_start());
        if !names_credential(name) {
            return false;
        }
        let is_address = sign == ":" && line[at + 1..].starts_with(char::is_numeric);
        let is_first = !is_address
            && before.trim_matches([' ', '-', '"', '\'']).is_empty()
            && !name.starts_with("--");
        let lower = name.to_ascii_lowercase();
        // Elsewhere a colon is mostly prose or part of an address, and `secret` the name of a Secret.
        let is_setting = is_first
            || ((sign == "=" || before.ends_with('"'))
                && (!lower.contains("secret") || lower.contains("client")));
        let value = rest
            .trim_start_matches(['"', '\''])
            .split([';', '&', '"', '\'', ' ', ','])
            .next();
        let is_code = |value: &str| value.starts_with('=') || value.contains(['(', '[']);
        is_setting && value.is_some_and(|value| is_literal(value) && !is_code(value))
    })
}

fn names_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let is_secret = |word: &&str| *word == "pass" || SECRET_WORDS.iter().any(|s| word.ends_with(s));
    let is_key = |pair: &[&str]| matches!(pair, [kind, "key"] if KINDS_OF_KEY.contains(kind));
    words
        .last()
        .is_some_and(|last| !DESCRIBING_WORDS.contains(last))
        && !name.contains("existing")
        && (words.iter().any(is_secret) || words.windows(2).any(is_key))
}

/// Returns false for a switch, a path and a reference to a value that is kept elsewhere.
fn is_literal(value: &str) -> bool {
    let value = value
        .trim_matches([' ', '"', '\'', ','])
        .to_ascii_lowercase();
    let references = [
        "/",
        "./",
        "$(",
        "${",
        "$__",
        "{",
        "[",
        "<",
        "%{",
        "%(",
        "#{",
        "!",
        "vault:",
        "arn:",
        "env:",
        "file:",
        "ref+",
        "enc[",
        "secretref:",
        "os.environ",
        "projects/",
        "@microsoft.keyvault",
    ];
    let is_name = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c))
    };
    let is_between = |mark: &str| {
        value
            .strip_prefix(mark)
            .and_then(|rest| rest.strip_suffix(mark))
            .is_some_and(is_name)
    };
    let stores = [
        "op",
        "sm",
        "ssm",
        "secret",
        "awssm",
        "gcpsm",
        "azurekeyvault",
    ];
    ![
        "", "true", "false", "yes", "no", "on", "off", "none", "null", "~", "%s",
    ]
    .contains(&value.as_str())
        && !references.iter().any(|start| value.starts_with(start))
        && !value.strip_prefix('$').is_some_and(is_name)
        && !["%", "__", "@"].into_iter().any(is_between)
        && !value
            .split_once("://")
            .is_some_and(|(scheme, _)| stores.contains(&scheme))
}

fn has_form_of_credential(text: &str) -> bool {
    let is_key = |word: &str| word.len() >= 20 && KEY_PREFIXES.iter().any(|p| word.starts_with(p));
    let is_url_with_password = |word: &str| {
        let authority = word
            .split_once("://")
            .and_then(|(_, rest)| rest.split('/').next())
            // The form of MySQL's driver for Go.
            .or_else(|| {
                word.split_inclusive("@tcp(")
                    .next()
                    .filter(|_| word.contains("@tcp("))
            });
        let user = authority.and_then(|authority| authority.rsplit_once('@'));
        let password = user.and_then(|(user, _)| user.split_once(':'));
        password.is_some_and(|(_, password)| is_literal(password))
    };
    let is_header = |(scheme, token): (&str, &str)| {
        scheme.eq_ignore_ascii_case("bearer") && !token.contains(' ') && is_literal(token)
    };
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '-'));
    text.contains("PRIVATE KEY-----")
        || text.split_once(' ').is_some_and(is_header)
        || text
            .to_ascii_lowercase()
            .split("authorization")
            .skip(1)
            .any(|rest| {
                let mut words = rest
                    .split([' ', ':', '=', '"', '\n'])
                    .filter(|word| !word.is_empty());
                matches!(words.next(), Some("bearer" | "basic"))
                    && words.next().is_some_and(is_literal)
            })
        || words.any(is_key)
        || text.split_whitespace().any(is_url_with_password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_credentials_from_their_names_paths_and_references() {
        for (name, value, expected) in [
            ("PGPASSWORD", "hunter2", true),
            ("stripe.api-key", "abc", true),
            ("DATABASE_URL", "postgres://app:hunter2@db/shop", true),
            ("app.yaml", "db:\n  password: hunter2", true),
            ("app.yaml", "db:\n  password: ${PASSWORD}", false),
            (
                "DATABASE_URL",
                "postgres://app:$(PASSWORD)@db:5432/a@b",
                false,
            ),
            ("TLS_SECRET_NAME", "shop-tls", false),
            ("TOKEN", "/run/token", false),
            ("ALLOW_EMPTY_PASSWORD", "yes", false),
            ("MAX_TOKENS", "100", false),
            ("CACHE_KEY", "carts", false),
            ("service.slack", "token: $chat-bot-token\n", false),
            ("oidc", "clientSecret: $sso:client.secret\nname: a", false),
            ("PASSWORD", "<path:secret/data/db#password>", false),
            ("PASSWORD", "op://shop/db/password", false),
            ("PASSWORD", "$2y$10$abc/def", true),
            (
                "app.yaml",
                "password: \"\" # set it\nexistingSecret: db",
                false,
            ),
            ("DB", "Server=db;User Id=sa;Password=hunter2;", true),
            ("DB", "Server=db;Password=$(PASSWORD);", false),
            ("DB", "jdbc:mysql://db/shop?user=a&password=hunter2", true),
            ("DB", "app:hunter2@tcp(db:3306)/shop", true),
            ("JAVA_OPTS", "-Xmx1g -Ddb.password=hunter2", true),
            ("CONFIG", r#"{"user": "a", "password": "hunter2"}"#, true),
            ("HEADERS", "Authorization=Basic YTpi", true),
            ("OPTIONS", "--tls-secret=shop/tls --token-file=t", false),
            ("URL", "http://token:8080/v1", false),
        ] {
            assert_eq!(
                is_credential(name, &value.into()),
                expected,
                "{name}={value}"
            );
        }
    }
}
