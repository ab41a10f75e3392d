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

/// Returns the keys of a ConfigMap that may hold a credential, each with `likely` or `possible`.
pub(super) fn keys_in_config_map(map: &Value) -> Option<Value> {
    let entries = map["data"].as_object()?.iter();
    let found = entries.filter_map(|(key, value)| Some((key.clone(), likelihood(key, value)?)));
    Some(Value::Object(found.collect()))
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
    let is_possible =
        hints.iter().any(|hint| line.contains(hint)) || name.to_ascii_lowercase().ends_with("key");
    is_possible.then(|| "possible".into())
}

pub(crate) fn is_credential(name: &str, value: &Value) -> bool {
    let Some(text) = value.as_str().map(str::trim) else {
        return value.is_number() && names_credential(name);
    };
    let assigns_credential = |line: &str| {
        let pair = line.split_once([':', '=']);
        pair.is_some_and(|(name, value)| {
            let name = name.trim();
            !name.contains([' ', '#']) && names_credential(name) && is_literal(value)
        })
    };
    has_form_of_credential(text)
        || if text.contains('\n') {
            text.lines().any(assigns_credential)
        } else {
            names_credential(name) && is_literal(text)
        }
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
        && (words.iter().any(is_secret) || words.windows(2).any(is_key))
}

/// Returns false for a switch, a path and a reference to a value that is kept elsewhere.
fn is_literal(value: &str) -> bool {
    let value = value
        .trim_matches([' ', '"', '\'', ','])
        .to_ascii_lowercase();
    let references = ["/", "./", "$(", "${", "{", "[", "vault:", "arn:"];
    ![
        "", "true", "false", "yes", "no", "on", "off", "none", "null",
    ]
    .contains(&value.as_str())
        && !references.iter().any(|start| value.starts_with(start))
}

fn has_form_of_credential(text: &str) -> bool {
    let is_key = |word: &str| word.len() >= 20 && KEY_PREFIXES.iter().any(|p| word.starts_with(p));
    let is_url_with_password = |word: &str| {
        let authority = word
            .split_once("://")
            .and_then(|(_, rest)| rest.split('/').next());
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
        ] {
            assert_eq!(
                is_credential(name, &value.into()),
                expected,
                "{name}={value}"
            );
        }
    }
}
