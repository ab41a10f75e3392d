//! The link between a hub and the clusters that have joined it.

use super::{ConfigProblem, Mesh};
use crate::fleet::is_joinable_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// The endpoint to which joined clusters connect (docs/guides/clusters.md).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HubSettings {
    /// Address on which `picket hub` listens. The default is `127.0.0.1:7443`.
    pub listen: String,
    /// `host:port` at which other clusters reach `picket hub`; empty if none joins.
    pub address: String,
    /// Arguments that `picket cluster add` appends to the helm command, such as the image.
    pub helm_arguments: Vec<String>,
    /// In a joined cluster: `host:port` of its hub. The roles then use it instead of
    /// `mesh.coordinators` and `mesh.nats_url`.
    pub join: String,
    /// In a joined cluster: `IP:port` on which the gateway serves copies of the telemetry that it
    /// has just sent; empty for none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub copies_listen: String,
    /// In a joined cluster: `host:port` from which the observer reads those copies. It asks every
    /// address of the host. If empty, it reads all telemetry back from the hub.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub copies_from: String,
}

impl Default for HubSettings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7443".to_owned(),
            address: String::new(),
            helm_arguments: Vec::new(),
            join: String::new(),
            copies_listen: String::new(),
            copies_from: String::new(),
        }
    }
}

impl HubSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns true in a joined cluster.
    #[must_use]
    pub const fn is_joined(&self) -> bool {
        !self.join.is_empty()
    }

    pub(super) fn problems(&self, mesh: &Mesh) -> Vec<ConfigProblem> {
        let mut found = Vec::new();
        if self.listen.parse::<SocketAddr>().is_err() {
            found.push(ConfigProblem::new("hub.listen", "must be IP:port"));
        }
        if !self.copies_listen.is_empty() && self.copies_listen.parse::<SocketAddr>().is_err() {
            found.push(ConfigProblem::new("hub.copies_listen", "must be IP:port"));
        }
        for (key, address) in [
            ("hub.address", &self.address),
            ("hub.join", &self.join),
            ("hub.copies_from", &self.copies_from),
        ] {
            if !address.is_empty() && !is_host_and_port(address) {
                found.push(ConfigProblem::new(key, "must be host:port"));
            }
        }
        let is_one = matches!(mesh.clusters.as_slice(), [one] if is_joinable_name(&one.name));
        if self.is_joined() && !is_one {
            let why = "needs exactly one entry in mesh.clusters, with the name that `picket \
                       cluster add` was given";
            found.push(ConfigProblem::new("hub.join", why));
        }
        found
    }
}

fn is_host_and_port(address: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    address.parse::<SocketAddr>().is_ok()
        || address.split_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && host.bytes().all(is_plain) && port.parse::<u16>().is_ok()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_needs_a_port_and_no_scheme() {
        for good in ["hub.example:443", "10.0.0.1:7443", "[fd00::1]:7443"] {
            assert!(is_host_and_port(good), "{good}");
        }
        for bad in ["hub.example", "https://hub.example:443", ":443", "a:70000"] {
            assert!(!is_host_and_port(bad), "{bad}");
        }
    }
}
