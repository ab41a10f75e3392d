//! Settings for GitOps: which namespaces are changed by commits, and where.

mod check;
mod repository;

pub use check::GitOpsSettingsProblem;
pub(crate) use check::{is_valid_branch_name, is_valid_kubernetes_name};
pub(crate) use repository::is_same_repository;
pub use repository::{Merger, Repository};

use picket_core::ids::ServiceId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Settings for making changes through git commits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GitOpsSettings {
    /// The git and chart repositories that Picket may contact, with their credentials. The cluster
    /// tells Picket which of them deploys a workload.
    pub repositories: Vec<Repository>,
    /// The API through which Picket asks for a sync after a commit to one of `repositories`.
    pub controller: ControllerSettings,
    /// One entry per branch and folder. Each namespace of a cluster may appear in only one entry.
    pub entries: Vec<GitOpsEntry>,
    /// Author and committer of Picket's commits.
    pub author_name: String,
    /// Email address of the author and committer. Picket trusts trailers only in commits with this
    /// address.
    pub author_email: String,
    /// SSH private key that signs commits (`gpg.format=ssh`); empty for none. Ed25519 signatures
    /// are deterministic.
    pub signing_key_file: String,
    /// File of trusted public keys, in the format of `gpg.ssh.allowedSignersFile`. If set, Picket
    /// ignores trailers in commits without a valid signature. Empty for none.
    pub allowed_signers_file: String,
    /// Timeout of one git command, in seconds.
    pub git_timeout_s: u64,
    /// Timeout of one HTTP request to a forge or a delivery controller, in seconds.
    pub http_timeout_s: u64,
}

impl Default for GitOpsSettings {
    fn default() -> Self {
        Self {
            repositories: Vec::new(),
            controller: ControllerSettings::default(),
            entries: Vec::new(),
            author_name: "picket".to_owned(),
            author_email: "picket@localhost".to_owned(),
            signing_key_file: String::new(),
            allowed_signers_file: String::new(),
            git_timeout_s: 10,
            http_timeout_s: 20,
        }
    }
}

impl GitOpsSettings {
    /// The timeout of a write in real time. A write must not start if less of the action's deadline
    /// is left. It covers a push and its preparation.
    #[must_use]
    pub const fn write_timeout_ms(&self) -> u64 {
        self.git_timeout_s.saturating_mul(1000).saturating_add(2000)
    }
}

/// One folder of one branch, and the namespaces whose objects are delivered from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GitOpsEntry {
    /// The cluster's name in `mesh.clusters`.
    pub cluster: String,
    /// The namespaces whose manifests are in this folder.
    pub namespaces: Vec<String>,
    /// When changes go to git: always, or only where a direct write is not allowed or would be
    /// reverted.
    pub route: Route,
    /// `ssh://git@host/path`, `https://host/path` or `file:///path`. Must not contain a password.
    pub repository: String,
    /// The branch that is deployed to the cluster.
    pub branch: String,
    /// Folder of the manifests in the repository, `clusters/east/shop`; empty for the root.
    pub path: String,
    /// File with the private key for SSH.
    pub ssh_key_file: String,
    /// File with the server's SSH host keys, in `known_hosts` format. Other host keys are rejected.
    pub known_hosts_file: String,
    /// User name for HTTPS.
    pub https_user: String,
    /// File with the token for HTTPS.
    pub https_token_file: String,
    /// File with the CA to trust for HTTPS; empty for the system's CAs.
    pub https_ca_file: String,
    /// The forge on which Picket opens a pull request before it merges. Without
    /// one, Picket commits directly to the branch.
    pub forge: ForgeSettings,
    /// The controller that deploys the branch to the cluster.
    pub controller: ControllerSettings,
    /// The Deployments that a Helm chart renders, by `NAMESPACE/NAME`.
    pub helm: BTreeMap<String, HelmValues>,
}

/// The Helm values from which a chart renders the fields of a Deployment. Each value is a JSON
/// pointer into the file, such as `/replicaCount`; empty if Picket must not change the field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HelmValues {
    /// A values file, a HelmRelease or an Application, relative to the entry's `path`.
    pub file: String,
    /// The number of replicas.
    pub replicas: String,
    /// The annotations of the pod template, for restarts.
    pub pod_annotations: String,
    /// The containers, in the order of the pod template.
    pub containers: Vec<HelmContainer>,
}

/// A container of a Deployment that a Helm chart renders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HelmContainer {
    /// The container's name in the pod template.
    pub name: String,
    /// JSON pointer to the Helm value that holds the container's `requests` and `limits`.
    pub resources: String,
}

impl Default for GitOpsEntry {
    fn default() -> Self {
        Self {
            cluster: String::new(),
            namespaces: Vec::new(),
            route: Route::default(),
            repository: String::new(),
            branch: "main".to_owned(),
            path: String::new(),
            ssh_key_file: String::new(),
            known_hosts_file: String::new(),
            https_user: "git".to_owned(),
            https_token_file: String::new(),
            https_ca_file: String::new(),
            forge: ForgeSettings::default(),
            controller: ControllerSettings::default(),
            helm: BTreeMap::new(),
        }
    }
}

/// How Picket applies changes in a namespace.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Route {
    /// Always commit to git.
    #[default]
    Git,
    /// Write to the cluster directly. Commit to git instead if the credentials do not allow the
    /// write or a delivery controller manages the object.
    Fallback,
}

/// Settings for the API of the forge on which Picket opens pull requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ForgeSettings {
    /// The type of forge.
    pub kind: ForgeKind,
    /// `https://api.github.com`, or `https://gitlab.example.com/api/v4`.
    pub api_url: String,
    /// The project as `owner/name`. For GitLab, include all parent groups.
    pub project: String,
    /// The file that holds the token.
    pub token_file: String,
    /// The CA to trust; empty for the system's.
    pub ca_file: String,
    /// Whether a pull request's checks must pass before it is merged. At least one check must have
    /// run.
    pub require_checks: bool,
}

impl Default for ForgeSettings {
    fn default() -> Self {
        Self {
            kind: ForgeKind::None,
            api_url: String::new(),
            project: String::new(),
            token_file: String::new(),
            ca_file: String::new(),
            require_checks: true,
        }
    }
}

/// The type of forge.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ForgeKind {
    /// No forge: Picket opens no pull requests.
    #[default]
    None,
    /// GitHub, hosted or self-managed.
    GitHub,
    /// GitLab.
    GitLab,
    /// Gitea or Forgejo.
    #[serde(alias = "forgejo")]
    Gitea,
}

/// The controller that deploys the branch to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ControllerSettings {
    /// The type of controller.
    pub kind: ControllerKind,
    /// Argo CD's server, or the API server of the cluster that Flux runs in.
    pub url: String,
    /// The file that holds the bearer token.
    pub token_file: String,
    /// The CA to trust; empty for the system's.
    pub ca_file: String,
    /// Name of Argo CD's Application, or of Flux's Kustomization.
    pub application: String,
    /// Namespace of the Application or Kustomization. For Argo CD, empty means the server's own
    /// namespace.
    pub namespace: String,
    /// Argo CD's `application.instanceLabelKey`; empty for `app.kubernetes.io/instance`.
    pub tracking_label: String,
    /// If Argo CD runs in another cluster: the name and the address under which it knows this one,
    /// separated by a comma.
    pub destination: String,
}

/// The type of delivery controller.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ControllerKind {
    /// Picket contacts no controller. The branch is deployed without a sync request.
    #[default]
    None,
    /// Argo CD.
    ArgoCd,
    /// Flux.
    Flux,
}

/// How a repository is accessed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum GitTransport {
    /// A local directory.
    File,
    Ssh,
    Https,
}

impl GitTransport {
    /// Returns the URL scheme.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Ssh => "ssh",
            Self::Https => "https",
        }
    }

    /// Returns the transport of a URL.
    pub(crate) fn from_url(url: &str) -> Option<Self> {
        let (scheme, _) = url.split_once("://")?;
        [Self::File, Self::Ssh, Self::Https]
            .into_iter()
            .find(|transport| transport.as_str() == scheme)
    }
}

impl GitOpsEntry {
    /// Returns the manifests' folder without leading and trailing slashes.
    pub(crate) fn folder(&self) -> &str {
        self.path.trim_matches('/')
    }

    pub(crate) fn to_repository(&self) -> Repository {
        Repository {
            url: self.repository.clone(),
            ssh_key_file: self.ssh_key_file.clone(),
            known_hosts_file: self.known_hosts_file.clone(),
            https_user: self.https_user.clone(),
            https_token_file: self.https_token_file.clone(),
            https_ca_file: self.https_ca_file.clone(),
            merged_by: Merger::Picket,
            forge: self.forge.clone(),
        }
    }

    pub(crate) fn helm_values(&self, service: &ServiceId) -> Option<&HelmValues> {
        self.helm
            .get(&format!("{}/{}", service.namespace, service.name))
    }
}
