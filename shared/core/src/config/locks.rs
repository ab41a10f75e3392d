//! Configuration of locks: the coordinator's leases, and an optional additional lock in etcd or
//! Redis.

use super::Span;
use super::validate::ConfigProblem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings for the coordinator's leases and the optional additional lock in etcd or Redis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DistributedLocks {
    /// `raft` uses only the coordinator's leases. `etcd` or `redis` also takes a lock on that
    /// server.
    pub provider: LockProvider,
    /// Lifetime of a lease, and of a lock in etcd or Redis, 1 to 3600 s.
    pub ttl_seconds: u32,
    /// Prefix of all lock keys in etcd or Redis, without a trailing slash.
    pub key_prefix: String,
    /// Total timeout of one call to etcd or Redis, across all servers that it tries.
    pub call_timeout: Span,
    /// Connection to etcd.
    pub etcd: EtcdServers,
    /// Connection to Redis.
    pub redis: RedisServer,
}

impl Default for DistributedLocks {
    fn default() -> Self {
        Self {
            provider: LockProvider::Raft,
            ttl_seconds: 60,
            key_prefix: "picket/locks".to_owned(),
            call_timeout: Span::from_s(2),
            etcd: EtcdServers::default(),
            redis: RedisServer::default(),
        }
    }
}

/// The system that provides locks.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LockProvider {
    /// Only the coordinator's leases.
    Raft,
    /// The coordinator's leases and an etcd lock.
    Etcd,
    /// The coordinator's leases and a Redis lock.
    Redis,
}

/// Connection to etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct EtcdServers {
    /// Members of one etcd cluster, as `http://HOST:PORT` or `https://HOST:PORT`. If one does not
    /// respond, Picket tries the next.
    pub endpoints: Vec<String>,
    /// Credentials and TLS settings.
    pub access: ServerAccess,
    /// `json`, the default, uses etcd's JSON gateway. `grpc` needs a build with the feature
    /// `etcd-client`.
    #[serde(skip_serializing_if = "EtcdClient::is_default")]
    pub client: EtcdClient,
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EtcdClient {
    #[default]
    Json,
    Grpc,
}

impl EtcdClient {
    /// Written configurations omit the default, so that earlier releases can read them.
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for EtcdServers {
    fn default() -> Self {
        Self {
            endpoints: vec!["http://127.0.0.1:2379".to_owned()],
            access: ServerAccess::default(),
            client: EtcdClient::default(),
        }
    }
}

/// Connection to Redis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RedisServer {
    /// `redis://HOST:PORT/DATABASE`, or `rediss://` for TLS.
    pub url: String,
    /// Credentials and TLS settings.
    pub access: ServerAccess,
}

impl Default for RedisServer {
    fn default() -> Self {
        Self {
            url: "redis://127.0.0.1:6379/0".to_owned(),
            access: ServerAccess::default(),
        }
    }
}

/// Credentials and TLS settings for a lock server. Secrets are read from files, never from the
/// configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ServerAccess {
    /// User name; empty for none.
    pub username: String,
    /// File that contains the password; empty for none.
    pub password_file: String,
    /// PEM file of the server's CA; empty to use the system trust store.
    pub ca_file: String,
    /// PEM file of the client certificate; empty for none.
    pub client_cert_file: String,
    /// PEM file of the client certificate's private key.
    pub client_key_file: String,
}

/// Maximum length of the prefix, so that keys stay readable in the tools of etcd and Redis.
const KEY_PREFIX_LEN_MAX: usize = 200;

impl DistributedLocks {
    /// Returns the maximum time needed to acquire the etcd or Redis lock, in ms; 0 if neither is
    /// configured.
    pub(super) fn outer_lock_timeout_ms(&self) -> i64 {
        if self.provider == LockProvider::Raft {
            0
        } else {
            self.call_timeout.ms()
        }
    }

    pub(super) fn check(&self, problems: &mut Vec<ConfigProblem>) {
        let mut must = |holds: bool, key: &str, why: &str| {
            if !holds {
                problems.push(ConfigProblem::new(
                    &format!("orchestration.distributed_locks.{key}"),
                    why,
                ));
            }
        };
        must(
            (1..=3600).contains(&self.ttl_seconds),
            "ttl_seconds",
            "must be between 1 and 3600",
        );
        let prefix = &self.key_prefix;
        must(
            !prefix.is_empty()
                && prefix.len() <= KEY_PREFIX_LEN_MAX
                && !prefix.ends_with('/')
                && prefix.bytes().all(|b| {
                    b.is_ascii_alphanumeric() || matches!(b, b'/' | b'-' | b'.' | b'_' | b':')
                }),
            "key_prefix",
            "must be 1 to 200 letters, digits and / - . _ : without a slash at the end",
        );
        must(
            (100..=10_000).contains(&self.call_timeout.ms()),
            "call_timeout",
            "must be between 100ms and 10s",
        );
        let etcd_ok = |url: &String| {
            strip_scheme(url, &["http://", "https://"])
                .is_some_and(|place| !place.trim_end_matches('/').contains('/'))
        };
        must(
            !self.etcd.endpoints.is_empty(),
            "etcd.endpoints",
            "name at least one http://HOST:PORT or https://HOST:PORT",
        );
        must(
            self.etcd.endpoints.iter().all(etcd_ok),
            "etcd.endpoints",
            "must be http://HOST:PORT or https://HOST:PORT; put credentials in etcd.access",
        );
        must(
            self.etcd.access.username.is_empty() == self.etcd.access.password_file.is_empty(),
            "etcd.access.username",
            "must be set together with password_file",
        );
        must(
            strip_scheme(&self.redis.url, &["redis://", "rediss://"]).is_some(),
            "redis.url",
            "must be redis://HOST:PORT/DATABASE or rediss://HOST:PORT/DATABASE; put credentials \
             in redis.access",
        );
        must(
            self.redis.access.username.is_empty() || !self.redis.access.password_file.is_empty(),
            "redis.access.username",
            "needs password_file",
        );
        for (key, access) in [
            ("etcd.access", &self.etcd.access),
            ("redis.access", &self.redis.access),
        ] {
            must(
                access.client_cert_file.is_empty() == access.client_key_file.is_empty(),
                &format!("{key}.client_cert_file"),
                "must be set together with client_key_file",
            );
        }
    }
}

/// Returns the URL without its scheme. `None` if the scheme is not in `schemes`, the host is
/// missing, or the URL contains credentials, which would end up in logs.
fn strip_scheme<'a>(url: &'a str, schemes: &[&str]) -> Option<&'a str> {
    let rest = schemes.iter().find_map(|scheme| url.strip_prefix(scheme))?;
    let plain = !rest.is_empty()
        && !rest.starts_with('/')
        && rest.bytes().all(|b| b.is_ascii_graphic() && b != b'@');
    plain.then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the invalid keys after a change of the defaults.
    fn with(change: impl FnOnce(&mut DistributedLocks)) -> Vec<String> {
        let (mut locks, mut problems) = (DistributedLocks::default(), Vec::new());
        change(&mut locks);
        locks.check(&mut problems);
        let section = "orchestration.distributed_locks.";
        problems
            .iter()
            .map(|problem| problem.key.replace(section, ""))
            .collect()
    }

    #[test]
    fn reports_invalid_values_by_key() {
        assert_eq!(with(|_| ()), Vec::<String>::new());
        assert_eq!(with(|l| l.ttl_seconds = 0), ["ttl_seconds"]);
        assert_eq!(with(|l| l.ttl_seconds = 3601), ["ttl_seconds"]);
        for prefix in ["", "locks/", "lo cks", "l\u{f6}cks", "a\nb", "{tag}"] {
            let invalid = with(|l| l.key_prefix = prefix.into());
            assert_eq!(invalid, ["key_prefix"], "{prefix:?}");
        }
        assert_eq!(
            with(|l| l.call_timeout = Span::from_ms(99)),
            ["call_timeout"]
        );
        assert_eq!(with(|l| l.etcd.endpoints.clear()), ["etcd.endpoints"]);
        for url in [
            "127.0.0.1:2379",
            "https://",
            "https://me:secret@host:2379",
            "http://host:2379/v3",
            "redis://host:6379",
        ] {
            let invalid = with(|l| l.etcd.endpoints = vec![url.into()]);
            assert_eq!(invalid, ["etcd.endpoints"], "{url}");
        }
        for url in [
            "127.0.0.1:6379",
            "redis://",
            "redis:///0",
            "redis://:secret@host:6379",
            "http://host:6379",
        ] {
            assert_eq!(with(|l| l.redis.url = url.into()), ["redis.url"], "{url}");
        }
        assert_eq!(
            with(|l| l.etcd.access.username = "picket".into()),
            ["etcd.access.username"]
        );
        assert_eq!(
            with(|l| l.redis.access.username = "picket".into()),
            ["redis.access.username"]
        );
        assert_eq!(
            with(|l| l.redis.access.password_file = "p".into()),
            Vec::<String>::new(),
            "a Redis password must be valid without a user name"
        );
        assert_eq!(
            with(|l| l.redis.access.client_key_file = "k".into()),
            ["redis.access.client_cert_file"]
        );
    }
}
