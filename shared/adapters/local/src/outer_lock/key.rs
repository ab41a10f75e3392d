//! Maps scopes to lock keys. Each scope has a unique key, and no key is nested under another.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use picket_core::scope::Scope;
use sha2::{Digest as _, Sha256};

/// A part of a key that is longer than this is replaced with its hash.
const KEY_PART_BYTES_MAX: usize = 200;
/// Releases that run side by side must agree on each key, so this set cannot change.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Returns the lock key of a scope: `PREFIX/ns/CLUSTER/NAMESPACE`, `PREFIX/cluster/CLUSTER` or
/// `PREFIX/ext/SYSTEM/ID`. Every byte of a name that is not a letter, a digit, `-`, `.` or `_` is
/// written as `%XX`, so a name has no slash, no brace and no line end.
#[must_use]
pub fn scope_key(prefix: &str, scope: &Scope) -> String {
    let (kind, parts) = match scope {
        Scope::Namespace(cluster, namespace) => ("ns", vec![cluster.as_str(), namespace]),
        Scope::Cluster(cluster) => ("cluster", vec![cluster.as_str()]),
        Scope::External(system, id) => ("ext", vec![system.as_str(), id]),
        Scope::Election(principal) => ("election", vec![principal.as_str()]),
    };
    let mut key = format!("{prefix}/{kind}");
    for part in parts {
        key.push('/');
        key.push_str(&encode_key_part(part));
    }
    key
}

fn encode_key_part(part: &str) -> String {
    let out = utf8_percent_encode(part, ESCAPED).to_string();
    // Encoded names never contain a colon, so a hashed name cannot collide with an encoded one.
    if out.len() > KEY_PART_BYTES_MAX {
        format!("sha256:{}", hex::encode(Sha256::digest(part)))
    } else {
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn namespace_key(cluster: &str, name: &str) -> String {
        scope_key(
            "picket/locks",
            &Scope::Namespace(cluster.into(), name.into()),
        )
    }

    #[test]
    fn keeps_ordinary_names_readable() {
        assert_eq!(
            namespace_key("east-1", "shop"),
            "picket/locks/ns/east-1/shop"
        );
        assert_eq!(
            scope_key("p", &Scope::Cluster("east".into())),
            "p/cluster/east"
        );
        assert_eq!(
            scope_key("p", &Scope::External("github".into(), "acme/app".into())),
            "p/ext/github/acme%2Fapp"
        );
    }

    #[test]
    fn keys_never_collide() {
        let long = "x".repeat(300);
        let names = [
            "a",
            "a/b",
            "a%2Fb",
            "a%",
            "a\n",
            "a\0",
            "a b",
            "{a}",
            "a*",
            "",
            "é",
            "..",
            &long,
            &format!("{long}y"),
        ];
        let mut keys = BTreeSet::new();
        for one in names {
            for two in names {
                let key = namespace_key(one, two);
                assert_eq!(key.matches('/').count(), 4, "{key}");
                assert!(
                    key.bytes()
                        .all(|b| b.is_ascii_graphic() && !b"{}*?[]".contains(&b)),
                    "{key}"
                );
                assert!(keys.insert(key), "({one:?}, {two:?}) shares a key");
            }
        }
    }
}
