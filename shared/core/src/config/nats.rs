//! How Picket signs in to NATS, and the streams that it creates there.

use super::ConfigProblem;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Credentials and streams on the servers of `mesh.nats_url` (docs/reference/bus.md).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NatsSettings {
    /// User name; it needs `password_file`.
    pub user: String,
    /// File with the user's password.
    pub password_file: String,
    /// File with a token.
    pub token_file: String,
    /// Credentials file (`.creds`) with a JWT and its key.
    pub credentials_file: String,
    /// File with the seed of an NKey.
    pub nkey_file: String,
    /// PEM file of the servers' CA; empty to use the system trust store. If set, TLS is required.
    pub ca_file: String,
    /// PEM file with a client certificate. If set, TLS is required.
    pub cert_file: String,
    /// PEM file with the key of the client certificate.
    pub key_file: String,
    /// JetStream domain; empty for that of the connected server.
    pub domain: String,
    /// Name of the stream for telemetry. The default is `TELEMETRY`.
    pub telemetry_stream: String,
    /// Name of the stream for facts, incidents and findings. The default is `PICKET_TOPICS`.
    pub topics_stream: String,
    /// Number of servers that keep a copy of a new stream. The default is 1.
    pub replicas: usize,
    /// Size of a new telemetry stream. The default is 2 GiB.
    pub telemetry_max_bytes: u64,
    /// Size of a new stream for facts, incidents and findings. The default is 256 MiB.
    pub topics_max_bytes: u64,
    /// The share of each stream that one joined cluster may fill. The default is 20.
    pub cluster_share_percent: u64,
    /// How telemetry is written to the bus: `binary`, the default, or `json`, which takes more CPU
    /// and which other programs can read.
    #[serde(skip_serializing_if = "TelemetryPayload::is_binary")]
    pub telemetry_payload: TelemetryPayload,
}

/// The form in which telemetry is written to the bus. Readers accept both.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TelemetryPayload {
    Binary,
    Json,
}

impl TelemetryPayload {
    #[must_use]
    pub fn is_binary(&self) -> bool {
        *self == Self::Binary
    }
}

impl Default for NatsSettings {
    fn default() -> Self {
        Self {
            user: String::new(),
            password_file: String::new(),
            token_file: String::new(),
            credentials_file: String::new(),
            nkey_file: String::new(),
            ca_file: String::new(),
            cert_file: String::new(),
            key_file: String::new(),
            domain: String::new(),
            telemetry_stream: "TELEMETRY".to_owned(),
            topics_stream: "PICKET_TOPICS".to_owned(),
            replicas: 1,
            // 40 services that report every 5 s at 20 times real time produce about 0.2 MB/s
            // compressed, or 0.7 GB per hour of retention.
            telemetry_max_bytes: 2 << 30,
            topics_max_bytes: 256 << 20,
            cluster_share_percent: 20,
            telemetry_payload: TelemetryPayload::Binary,
        }
    }
}

impl NatsSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn problems(&self) -> Vec<ConfigProblem> {
        let mut found = Vec::new();
        let mut must = |holds: bool, key: &str, why: &str| {
            if !holds {
                found.push(ConfigProblem::new(&format!("mesh.nats{key}"), why));
            }
        };
        let ways = [
            &self.password_file,
            &self.token_file,
            &self.credentials_file,
            &self.nkey_file,
        ];
        must(
            ways.iter().filter(|file| !file.is_empty()).count() <= 1,
            "",
            "set only one of password_file, token_file, credentials_file and nkey_file",
        );
        must(
            self.user.is_empty() == self.password_file.is_empty(),
            ".user",
            "set both user and password_file, or neither",
        );
        must(
            self.cert_file.is_empty() == self.key_file.is_empty(),
            ".cert_file",
            "set both cert_file and key_file, or neither",
        );
        let is_name = |name: &str| name == crate::signal::sanitize_subject_token(name);
        for (key, is_valid) in [
            (".domain", self.domain.is_empty() || is_name(&self.domain)),
            (".telemetry_stream", is_name(&self.telemetry_stream)),
            (".topics_stream", is_name(&self.topics_stream)),
        ] {
            must(is_valid, key, "must be 1 to 63 letters, digits, - and _");
        }
        must(
            self.telemetry_stream != self.topics_stream,
            ".topics_stream",
            "must differ from telemetry_stream",
        );
        must(
            (1..=5).contains(&self.replicas),
            ".replicas",
            "must be between 1 and 5",
        );
        for (key, bytes) in [
            (".telemetry_max_bytes", self.telemetry_max_bytes),
            (".topics_max_bytes", self.topics_max_bytes),
        ] {
            let is_valid = (16 << 20..=1 << 40).contains(&bytes);
            must(is_valid, key, "must be between 16 MiB and 1 TiB, in bytes");
        }
        must(
            (1..=100).contains(&self.cluster_share_percent),
            ".cluster_share_percent",
            "must be between 1 and 100",
        );
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_each_invalid_key() {
        let settings = NatsSettings {
            password_file: "/password".into(),
            token_file: "/token".into(),
            topics_stream: "my.topics".into(),
            telemetry_max_bytes: 2,
            ..NatsSettings::default()
        };
        let keys: Vec<_> = settings.problems().into_iter().map(|p| p.key).collect();
        let expected = ["", ".user", ".topics_stream", ".telemetry_max_bytes"];
        assert_eq!(keys, expected.map(|key| format!("mesh.nats{key}")));
    }
}
