//! Who has which role.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessPage {
    pub bindings: Vec<Binding>,
    /// A sentence for each cluster or namespace of a binding that matches nothing.
    pub warnings: Vec<String>,
    pub second_admin: SecondAdmin,
    /// The certificates that have sent commands, the latest first.
    pub certificates: Vec<CertificateUse>,
}

/// An empty list means all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Binding {
    /// `user:NAME`, `group:NAME`, `service:NAME`, `human:NAME` or `chat`.
    pub subject: String,
    pub role: crate::routes::Role,
    pub clusters: Vec<String>,
    pub namespaces: Vec<String>,
    pub agents: Vec<String>,
}

/// The changes that need a second admin.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondAdmin {
    pub loosen_policy: bool,
    pub grant_role: bool,
    pub raise_phase: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateUse {
    pub name: String,
    pub commands: u64,
    pub last_at_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BindingRequest {
    pub request_id: String,
    pub binding: Binding,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SecondAdminRequest {
    pub request_id: String,
    pub required: SecondAdmin,
    /// The setting that the person saw. Another is not replaced.
    #[serde(default)]
    pub seen: Option<SecondAdmin>,
}
