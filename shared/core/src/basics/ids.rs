//! Names and identifiers. Each has its own type, so that they cannot be confused.

use crate::access::User;
use crate::name::open_names;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;

macro_rules! text_id {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(transparent)]
        pub struct $name(pub String);

        impl $name {
            #[must_use]
            pub fn as_str(&self) -> &str { &self.0 }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { f.write_str(&self.0) }
        }
        impl From<&str> for $name { fn from(text: &str) -> Self { Self(text.to_owned()) } }
        impl From<String> for $name { fn from(text: String) -> Self { Self(text) } }
    )*};
}

text_id! {
    /// The name of a cluster. For incoming data, it comes from the sender's credential.
    ClusterName,
    /// An incident, `inc-…`.
    IncidentId,
    /// A ledger entry, `act-…`. It also identifies the entry's action and permit.
    EntryId,
    /// A proposal. The agent chooses the id and reuses it for retries.
    ProposalId,
    /// The idempotency key of a request to the coordinator.
    RequestId,
    /// A runbook or post-mortem in the knowledge base.
    DocumentId,
}

/// One service in one cluster. Written `cluster/namespace/name`, also in JSON (so it can be a map's
/// key).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, JsonSchema)]
#[schemars(with = "String")]
#[serde(try_from = "String")]
pub struct ServiceId {
    pub cluster: ClusterName,
    pub namespace: String,
    /// The workload's name.
    pub name: String,
}

impl ServiceId {
    #[must_use]
    pub fn new(cluster: impl Into<ClusterName>, namespace: &str, name: &str) -> Self {
        Self {
            cluster: cluster.into(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Creates the id of a Kubernetes workload. The name of a Deployment is used as it is, other
    /// kinds are written as `Kind/name`.
    #[must_use]
    pub fn of_workload(
        cluster: impl Into<ClusterName>,
        namespace: &str,
        kind: &str,
        name: &str,
    ) -> Self {
        match kind {
            "Deployment" => Self::new(cluster, namespace, name),
            _ => Self::new(cluster, namespace, &format!("{kind}/{name}")),
        }
    }

    /// Names the metrics of a cluster, which belong to no namespace, as the subject of an incident.
    #[must_use]
    pub fn metrics_of(cluster: &ClusterName) -> Self {
        Self::of_workload(cluster.clone(), "_", "Metrics", cluster.as_str())
    }

    /// Names a data source of Grafana, which belongs to no namespace, as the subject of an incident.
    #[must_use]
    pub fn of_data_source(cluster: &ClusterName, uid: &str) -> Self {
        Self::of_workload(cluster.clone(), "", "DataSource", uid)
    }

    /// Returns false for a host outside the cluster, and for what the platform runs, such as a node.
    #[must_use]
    pub fn has_team(&self) -> bool {
        !matches!(self.namespace.as_str(), "" | "_")
    }

    /// Returns true for what runs outside the cluster. Picket knows it only through its callers.
    #[must_use]
    pub fn is_outside(&self) -> bool {
        self.namespace.is_empty() && self.kind() != Some("Node")
    }

    #[must_use]
    pub fn is_data_source(&self) -> bool {
        self.namespace.is_empty() && self.kind() == Some("DataSource")
    }

    #[must_use]
    pub fn is_metrics(&self) -> bool {
        self.namespace == "_" && self.kind() == Some("Metrics")
    }

    /// Returns the kind of the workload. `None` for a Deployment, and for a service outside
    /// Kubernetes.
    #[must_use]
    pub fn kind(&self) -> Option<&str> {
        self.name.split_once('/').map(|(kind, _)| kind)
    }

    /// Returns the name of the workload without its kind.
    #[must_use]
    pub fn workload_name(&self) -> &str {
        self.name
            .split_once('/')
            .map_or(&self.name, |(_, name)| name)
    }
}

impl fmt::Display for ServiceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster, self.namespace, self.name)
    }
}

impl Serialize for ServiceId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl From<ServiceId> for String {
    fn from(id: ServiceId) -> Self {
        id.to_string()
    }
}

impl TryFrom<String> for ServiceId {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut parts = text.splitn(3, '/');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(cluster), Some(namespace), Some(name)) => Ok(Self::new(cluster, namespace, name)),
            _ => Err(format!(
                "`{text}` is not a service: expected cluster/namespace/name"
            )),
        }
    }
}

open_names! {
    /// The name of an agent. Each has its own autonomy phase, priority and set of allowed actions.
    AgentKind, "an agent" {
        /// Repairs faults.
        Sre = "sre",
        /// Reduces wasted resources.
        FinOps = "finops",
        /// Contains security threats.
        SecOps = "secops",
    }
}

/// The identity of a caller, taken from its mutual-TLS certificate or from a verified token, and
/// never from a command.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Principal {
    /// A diagnosing agent. It may only propose actions and confirm that their evidence is still
    /// valid.
    Agent(AgentKind),
    /// The observer of one cluster.
    Observer(ClusterName),
    /// The actuator of one cluster.
    Actuator(ClusterName),
    /// A person with a certificate: an admin, unless a binding narrows the role.
    Human(String),
    /// A coordinator node (Raft traffic, timer ticks).
    Node(u64),
    /// The dashboard's server. It may read, and acts only on behalf of a signed-in user.
    Dashboard,
    /// The gateway: may read the clock.
    Gateway,
    /// The sign-in process. It may read, and names the first admin.
    SignIn,
    /// The notifier. It may read, and acts only on behalf of a chat user.
    Notifier,
    /// The recorder: may read.
    Recorder,
    /// A user on whose behalf the dashboard or the notifier calls. No certificate names one.
    User(Box<User>),
    /// The endpoint to which joined clusters connect. It reads the list of clusters, and spends
    /// their tokens.
    Hub,
    /// The scheduled backup. It downloads the state, and reports that it has stored it.
    Backup,
}

impl From<User> for Principal {
    fn from(user: User) -> Self {
        Self::User(Box::new(user))
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(kind) => write!(f, "agent:{kind}"),
            Self::Observer(cluster) => write!(f, "observer:{cluster}"),
            Self::Actuator(cluster) => write!(f, "actuator:{cluster}"),
            Self::Human(name) => write!(f, "human:{name}"),
            Self::Node(id) => write!(f, "node:{id}"),
            Self::Dashboard => f.write_str("dashboard"),
            Self::Gateway => f.write_str("gateway"),
            Self::SignIn => f.write_str("sign-in"),
            Self::Notifier => f.write_str("notifier"),
            Self::Recorder => f.write_str("recorder"),
            Self::User(user) => write!(f, "{user}"),
            Self::Hub => f.write_str("hub"),
            Self::Backup => f.write_str("backup"),
        }
    }
}

impl Principal {
    /// Returns the cluster of an observer or actuator.
    #[must_use]
    pub const fn cluster(&self) -> Option<&ClusterName> {
        match self {
            Self::Observer(cluster) | Self::Actuator(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// Returns the file name of its certificate and key, without extension: `agent-sre`. Different
    /// principals have different file names.
    #[must_use]
    pub fn file_stem(&self) -> String {
        let name = self.to_string();
        let mut stem = String::with_capacity(name.len());
        for byte in name.replacen(':', "-", 1).bytes() {
            match byte {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' => {
                    stem.push(char::from(byte))
                }
                _ => stem.push_str(&format!("_{byte:02x}")),
            }
        }
        stem
    }
}

impl std::str::FromStr for Principal {
    type Err = String;

    /// Parses the output of `Display`, which is the common name in a Picket certificate.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let unknown = || {
            format!(
                "`{text}` names no principal (agent:NAME, observer:CLUSTER, actuator:CLUSTER, \
                 human:NAME, node:N, dashboard, gateway, sign-in, notifier, recorder, hub, backup)"
            )
        };
        match text.split_once(':') {
            Some(("agent", name)) => name.parse().map(Self::Agent).map_err(|e| e.to_string()),
            Some(("observer", cluster)) if !cluster.is_empty() => {
                Ok(Self::Observer(cluster.into()))
            }
            Some(("actuator", cluster)) if !cluster.is_empty() => {
                Ok(Self::Actuator(cluster.into()))
            }
            Some(("human", name)) if !name.is_empty() => Ok(Self::Human(name.to_owned())),
            Some(("node", id)) => id.parse().map(Self::Node).map_err(|_| unknown()),
            None if text == "dashboard" => Ok(Self::Dashboard),
            None if text == "gateway" => Ok(Self::Gateway),
            None if text == "sign-in" => Ok(Self::SignIn),
            None if text == "notifier" => Ok(Self::Notifier),
            None if text == "recorder" => Ok(Self::Recorder),
            None if text == "hub" => Ok(Self::Hub),
            None if text == "backup" => Ok(Self::Backup),
            _ => Err(unknown()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_round_trips() {
        for principal in [
            Principal::Agent(AgentKind::FinOps),
            Principal::Agent(AgentKind::named("backup")),
            Principal::Observer("a".into()),
            Principal::Actuator("b".into()),
            Principal::Human("kim".into()),
            Principal::Node(3),
            Principal::Dashboard,
            Principal::Gateway,
            Principal::SignIn,
            Principal::Notifier,
            Principal::Recorder,
            Principal::Hub,
            Principal::Backup,
        ] {
            assert_eq!(principal.to_string().parse(), Ok(principal));
        }
        assert!("agent:Root".parse::<Principal>().is_err());
        assert!("user:kim".parse::<Principal>().is_err());
        assert!("human:".parse::<Principal>().is_err());
    }

    #[test]
    fn file_stem_is_safe_and_unique() {
        assert_eq!(Principal::Agent(AgentKind::Sre).file_stem(), "agent-sre");
        assert_eq!(Principal::Human("../a".into()).file_stem(), "human-.._2fa");
        assert_ne!(
            Principal::Human("a/b".into()).file_stem(),
            Principal::Human("a_2fb".into()).file_stem()
        );
    }

    #[test]
    fn workload_id_round_trips_with_kind() {
        for (kind, text, said) in [
            ("Deployment", "east/shop/db", None),
            (
                "StatefulSet",
                "east/shop/StatefulSet/db",
                Some("StatefulSet"),
            ),
        ] {
            let id = ServiceId::of_workload("east", "shop", kind, "db");
            assert_eq!((id.to_string().as_str(), id.kind()), (text, said));
            assert_eq!(ServiceId::try_from(text.to_owned()), Ok(id));
        }
    }

    #[test]
    fn a_service_is_a_json_map_key() {
        let id = ServiceId::new("east", "shop", "cart");
        let map = std::collections::BTreeMap::from([(id.clone(), 1)]);
        let text = serde_json::to_string(&map).unwrap();
        assert_eq!(text, r#"{"east/shop/cart":1}"#);
        assert_eq!(
            serde_json::from_str::<std::collections::BTreeMap<ServiceId, i32>>(&text).unwrap(),
            map
        );
    }
}
