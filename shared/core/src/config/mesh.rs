//! Addresses and credentials of Picket's components.

use super::{Config, NatsSettings, Span};
use crate::ids::{AgentKind, Principal};
use crate::readers::Sharing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Addresses, directories and credential files. The configuration itself contains no secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Mesh {
    /// Folder with `ca.pem`, one certificate and key per role, and the permit key
    /// (`picket pki init`).
    pub pki_dir: String,
    /// Directory for persistent data: Raft log, journal and audit log.
    pub data_dir: String,
    /// URL of the NATS server that carries telemetry, or several separated by commas.
    pub nats_url: String,
    /// Credentials and streams on NATS.
    #[serde(skip_serializing_if = "NatsSettings::is_default")]
    pub nats: NatsSettings,
    /// Coordinator nodes: id to `host:port`.
    pub coordinators: BTreeMap<u64, String>,
    /// Address on which the gateway listens for OTLP/gRPC.
    pub otlp_grpc_listen: String,
    /// Address on which the gateway listens for OTLP/HTTP and webhooks.
    pub otlp_http_listen: String,
    /// Address on which the dashboard listens.
    pub dashboard_listen: String,
    /// Hosts (`NAME:PORT`) that the dashboard accepts in addition to loopback, such as a published
    /// container port.
    pub dashboard_hosts: Vec<String>,
    /// True if a proxy lets only authenticated users reach the dashboard. Otherwise a dashboard
    /// without sign-in opens only with its link, and warns if other machines can reach it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dashboard_proxy_authenticates: bool,
    /// The roles that run as processes of their own: `notifier` (chat and paging) and `recorder`
    /// (the store, which otherwise runs inside the dashboard). Chat needs `notifier` here, or sign-in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub separate_roles: Vec<SeparableRole>,
    /// Lets each team that has a workload in an incident read all of it, with the logs, values and
    /// objects of the other teams. By default, a team reads only its own part.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub share_incidents: bool,
    /// URL that receives on-call pages by HTTP POST. If empty, pages are only logged.
    pub page_url: String,
    /// True if `page_url` is empty because this process lacks its variable. No file can set it.
    #[serde(skip)]
    pub is_page_url_unset: bool,
    /// URL of a dead man's switch. Picket calls it by HTTP GET every minute, but only while it could
    /// detect incidents and send their pages.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub heartbeat_url: String,
    /// How often the agents compare telemetry with its baselines.
    pub look_interval: Span,
    /// The agents that are expected to run. A listed agent that sends no reports is shown as
    /// unhealthy.
    pub agents: Vec<AgentKind>,
    /// The clusters that Picket manages.
    pub clusters: Vec<Cluster>,
}

impl Default for Mesh {
    fn default() -> Self {
        Self {
            pki_dir: "pki".to_owned(),
            data_dir: "data".to_owned(),
            nats_url: "nats://127.0.0.1:4222".to_owned(),
            nats: NatsSettings::default(),
            coordinators: (1..=3)
                .map(|id| (id, format!("127.0.0.1:{}", 7000 + id)))
                .collect(),
            otlp_grpc_listen: "127.0.0.1:4317".to_owned(),
            otlp_http_listen: "127.0.0.1:4318".to_owned(),
            dashboard_listen: "127.0.0.1:8080".to_owned(),
            dashboard_hosts: Vec::new(),
            dashboard_proxy_authenticates: false,
            separate_roles: Vec::new(),
            share_incidents: false,
            page_url: String::new(),
            is_page_url_unset: false,
            heartbeat_url: String::new(),
            look_interval: Span::from_s(5),
            agents: AgentKind::ALL.to_vec(),
            clusters: Vec::new(),
        }
    }
}

/// A role that has a process of its own only if the configuration says so.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SeparableRole {
    /// Chat and paging.
    Notifier,
    /// The store.
    Recorder,
}

impl Config {
    #[must_use]
    pub const fn sharing(&self) -> Sharing {
        if self.mesh.share_incidents {
            Sharing::Everything
        } else {
            Sharing::OwnPart
        }
    }

    /// Returns true if the role has a process of its own.
    #[must_use]
    pub fn runs_separately(&self, role: SeparableRole) -> bool {
        self.mesh.separate_roles.contains(&role)
            || (role == SeparableRole::Notifier && self.sign_in.is_on())
    }

    /// Returns the optional roles that need a process of their own. The name of each principal is
    /// also the command that runs it.
    #[must_use]
    pub fn roles_beside_dashboard(&self) -> Vec<Principal> {
        let chat = &self.orchestration.chatops;
        let has_chat = !chat.channels_file.is_empty() || !chat.slack_webhook.is_empty();
        let mut roles = Vec::new();
        if self.runs_separately(SeparableRole::Recorder) {
            roles.push(Principal::Recorder);
        }
        if has_chat && self.runs_separately(SeparableRole::Notifier) {
            roles.push(Principal::Notifier);
        }
        if self.sign_in.is_on() {
            roles.push(Principal::SignIn);
        }
        roles
    }
}

/// Connection settings and credentials for one managed cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Cluster {
    /// Name of the cluster in bus subjects, scopes and certificates.
    pub name: String,
    /// True for the cluster whose pods run Picket. `api_url`, `api_ca_file` and `read_token_file`
    /// then default to those of the pod's service account.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_cluster: bool,
    /// URL of the Kubernetes API server.
    pub api_url: String,
    /// PEM file of the API server's CA; empty to use the system trust store.
    pub api_ca_file: String,
    /// File with the observer's bearer token.
    pub read_token_file: String,
    /// Kubeconfig file that the observer uses instead of `api_url` and `read_token_file`. If only
    /// `context` is set, it uses $KUBECONFIG or ~/.kube/config.
    pub kubeconfig: String,
    /// Kubeconfig context; empty for the current one.
    pub context: String,
    /// Namespaces that the observer and the actuator may read; empty for all.
    pub namespaces: Vec<String>,
    /// Whether the observer reads the logs of running pods during an incident, and publishes
    /// redacted patterns (docs/guides/logs.md). If it is not set, only a sandbox does. `false` also
    /// keeps the output of crashes and of quarantined pods in the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_logs: Option<bool>,
    /// File with the actuator's bearer token.
    pub write_token_file: String,
    /// `NAMESPACE/NAME` of the ServiceAccount in which the actuator keeps the cluster's fence
    /// (docs/reference/kubernetes-api.md); empty for `picket/actuator-fence`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub fence_account: String,
    /// File with the token that authenticates this cluster's telemetry.
    pub ingest_token_file: String,
    /// URL of a Prometheus-compatible server that the observer queries (docs/guides/prometheus.md); `auto`
    /// to search the cluster's Services from inside it; empty for none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prometheus_url: String,
    /// File with the bearer token for Prometheus; empty for none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prometheus_token_file: String,
    /// PEM file of the CA of Prometheus; empty to use the system trust store.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prometheus_ca_file: String,
    /// Label matchers that select this cluster's series in Prometheus, such as `cluster="east"`;
    /// empty for all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prometheus_matchers: String,
    /// A label that tells clusters apart in Prometheus, if it has no usual name such as `cluster`
    /// or `k8s_cluster_name`. Picket refuses series with several values of it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub prometheus_cluster_label: String,
    /// HTTP headers for Prometheus, each as `Name: value`, such as `X-Scope-OrgID: shop` for a
    /// tenant of Mimir. They must hold no secrets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prometheus_headers: Vec<String>,
    /// File that maps namespaces to the git repositories through which the actuator changes them
    /// (docs/guides/gitops.md); empty for none.
    pub gitops_file: String,
    /// File that lists the services that run on AWS or Azure, with separate credentials for the
    /// observer and the actuator (docs/guides/clouds.md); empty for none.
    pub clouds_file: String,
    /// True for a simulated cluster. Its actuator accepts permits issued under the demo CA.
    pub simulated: bool,
    /// True for a staging cluster in which agents may act without first meeting the promotion
    /// requirements (docs/guides/sandbox.md).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sandbox: bool,
    /// True for the cluster of `picket up`. No file can set it.
    #[serde(skip)]
    pub is_from_up: bool,
}

impl Cluster {
    /// Installers set the key, so a file without it may predate it, and its owner has not agreed.
    #[must_use]
    pub fn reads_logs(&self) -> bool {
        self.read_logs.unwrap_or(self.sandbox)
    }

    /// Returns true unless the owner has forbidden all logs, including the last lines of a crash.
    #[must_use]
    pub fn quotes_output(&self) -> bool {
        self.read_logs != Some(false)
    }

    /// Returns true if the observer takes its credentials from a kubeconfig.
    #[must_use]
    pub fn has_kubeconfig(&self) -> bool {
        !self.kubeconfig.is_empty() || !self.context.is_empty()
    }
}
