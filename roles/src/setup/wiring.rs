//! Builds adapters from the configuration.

use crate::process::local_mesh::DEFAULT_USER;
use crate::setup::session::Login;
use anyhow::Context as _;
use picket_adapters::clock::RunClock;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::{Cluster, Config};
use picket_core::ids::{ClusterName, Principal};
use picket_core::time::Clock;
use picket_files::TokenFile;
use picket_kubernetes::{
    ApiObjects, ClusterAccess, Kubeconfig, KubernetesExecutor, KubernetesReader, build_client,
};
use picket_nats::JetStreamBus;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Environment variable with the name of the user who runs the command.
const USER_ENV_VAR: &str = "PICKET_AS";

/// Returns the user who runs the command: the value of `PICKET_AS`, or else the default user of a
/// local mesh.
#[must_use]
pub fn current_user() -> Principal {
    Principal::Human(std::env::var(USER_ENV_VAR).unwrap_or_else(|_| DEFAULT_USER.to_owned()))
}

/// Environment variable with the start time and speed of Picket's clock. A demo sets it so that all
/// its processes speed up time in the same way.
pub const CLOCK_VARIABLE: &str = "PICKET_CLOCK";

/// The configuration and clock from which each role builds its adapters.
#[derive(Clone)]
pub struct Wiring {
    /// The validated configuration.
    pub config: Config,
    pub clock: RunClock,
}

impl Wiring {
    /// Reads the configuration and the clock.
    ///
    /// # Errors
    /// Returns an error if either is invalid.
    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let mut config = crate::setup::config_file::load(path)?;
        config.mesh.is_page_url_unset = crate::setup::config_file::is_unset(path, "mesh.page_url");
        if let Some(placement) = crate::setup::placement::Placement::read(path)? {
            placement.apply(&mut config);
        }
        let clusters = config.mesh.clusters.iter_mut();
        clusters.for_each(crate::setup::in_cluster::fill_defaults);
        Ok(Self {
            config,
            clock: RunClock::from_env(CLOCK_VARIABLE)?,
        })
    }

    /// Returns true if all clusters are simulated.
    #[must_use]
    pub fn is_demo(&self) -> bool {
        let clusters = &self.config.mesh.clusters;
        !clusters.is_empty() && clusters.iter().all(|cluster| cluster.simulated)
    }

    /// Names the mesh that a command reaches.
    #[must_use]
    pub fn describe_mesh(&self) -> String {
        let mesh = &self.config.mesh;
        if let Some(login) = Login::active() {
            login.url.clone()
        } else if self.is_demo() {
            "the demo, which has no real cluster".to_owned()
        } else if let Some(cluster) = mesh.clusters.iter().find(|cluster| cluster.is_from_up) {
            format!("`picket up` for {}, which only observes", cluster.name)
        } else if self.config.hub.is_joined() {
            format!("the mesh at {}", self.config.hub.join)
        } else {
            let nodes = Vec::from_iter(mesh.coordinators.values().cloned());
            format!("the mesh at {}", nodes.join(", "))
        }
    }

    /// Returns the clock as a function, for code without I/O.
    #[must_use]
    pub fn clock_fn(&self) -> Clock {
        let clock = self.clock;
        Arc::new(move || clock.now())
    }

    /// Returns a subdirectory of `data_dir`, creating it if necessary.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn ensure_data_dir(&self, name: &str) -> anyhow::Result<PathBuf> {
        let folder = Path::new(&self.config.mesh.data_dir).join(name);
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("{}: cannot be created", folder.display()))?;
        Ok(folder)
    }

    /// Returns the certificate directory.
    #[must_use]
    pub fn pki_dir(&self) -> &Path {
        Path::new(&self.config.mesh.pki_dir)
    }

    /// Returns the certificate of the mesh's CA in PEM.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn read_ca_pem(&self) -> anyhow::Result<String> {
        picket_files::read_text(self.pki_dir().join("ca.pem"))
            .with_context(|| format!("{}: no ca.pem", self.pki_dir().display()))
    }

    /// Returns a coordinator client that authenticates as `principal`.
    ///
    /// # Errors
    /// Returns an error if its certificate cannot be read.
    pub fn coordinator_client(&self, principal: &Principal) -> anyhow::Result<CoordinatorClient> {
        self.coordinator_client_at(principal, &[])
    }

    /// Same as [`Self::coordinator_client`], but connects to `endpoints` unless the list is empty.
    ///
    /// # Errors
    /// Returns an error if the certificate cannot be read.
    pub fn coordinator_client_at(
        &self,
        principal: &Principal,
        endpoints: &[String],
    ) -> anyhow::Result<CoordinatorClient> {
        if self.config.hub.is_joined() {
            let tls = crate::hub::link::tls_of(self, principal)?;
            return Ok(CoordinatorClient::through_hub(tls, &self.config.hub.join)?);
        }
        let configured = || self.config.mesh.coordinators.values().cloned().collect();
        let endpoints = if endpoints.is_empty() {
            configured()
        } else {
            endpoints.to_vec()
        };
        CoordinatorClient::from_pki_dir(self.pki_dir(), principal, endpoints).with_context(|| {
            format!(
                "no certificate for {principal} in {} (`picket pki init` creates one)",
                self.pki_dir().display()
            )
        })
    }

    /// Connects to the bus, and signs as the user who runs the command.
    ///
    /// # Errors
    /// Returns an error if no server accepts the connection.
    pub async fn connect_bus(&self) -> anyhow::Result<JetStreamBus> {
        if let Some(login) = Login::active() {
            return Err(login.needs_certificate());
        }
        let mesh = &self.config.mesh;
        let connected = JetStreamBus::connect_with(&mesh.nats_url, &mesh.nats).await;
        let bus = connected.context("cannot connect to the bus")?;
        Ok(self.signing_as(&crate::setup::wiring::current_user(), bus))
    }

    /// Returns a bus whose writes the store can attribute to `writer`. Without that certificate the
    /// bus still reads, and the store says why it refuses a write.
    #[must_use]
    pub fn signing_as(&self, writer: &Principal, bus: JetStreamBus) -> JetStreamBus {
        let identity = TlsIdentity::read(self.pki_dir(), writer).ok();
        bus.with_signer(identity.map(crate::store::writers::signer))
    }

    /// Returns the bus for a role, which must start even while NATS is down.
    ///
    /// # Errors
    /// Returns an error if a URL or a file of the bus's settings is invalid.
    pub async fn start_bus(&self) -> anyhow::Result<JetStreamBus> {
        let mesh = &self.config.mesh;
        Ok(JetStreamBus::start(&mesh.nats_url, &mesh.nats).await?)
    }

    /// Returns the configuration of a cluster.
    ///
    /// # Errors
    /// Returns an error if no cluster has this name.
    pub fn cluster_config(&self, name: &str) -> anyhow::Result<&Cluster> {
        let clusters = &self.config.mesh.clusters;
        clusters.iter().find(|c| c.name == name).with_context(|| {
            let known: Vec<_> = clusters.iter().map(|c| c.name.as_str()).collect();
            format!(
                "mesh.clusters has no `{name}`; the configured clusters are: {}",
                known.join(", ")
            )
        })
    }

    #[must_use]
    pub fn cluster_names(&self) -> Vec<ClusterName> {
        self.config
            .mesh
            .clusters
            .iter()
            .map(|c| ClusterName::from(c.name.as_str()))
            .collect()
    }
}

/// Timeout for one write, in real time.
const WRITE_TIMEOUT_MS: u64 = 2000;
/// Timeout for one page of a list, in real time. It allows for several megabytes from a busy
/// server.
const READ_TIMEOUT_MS: u64 = 10_000;

fn api_client(cluster: &Cluster, token_file: &str, timeout_ms: u64) -> anyhow::Result<ApiObjects> {
    let ca_pem = match cluster.api_ca_file.as_str() {
        "" => None,
        file => {
            Some(picket_files::read_text(file).with_context(|| format!("{file}: cannot be read"))?)
        }
    };
    let access = ClusterAccess {
        url: cluster.api_url.clone(),
        token: String::new(),
        ca_pem,
    };
    Ok(
        ApiObjects::new(build_client(&access)?, timeout_ms)
            .with_token(TokenFile::open(token_file)?),
    )
}

/// Creates a cluster reader with read-only credentials.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub async fn build_cluster_reader(cluster: &Cluster) -> anyhow::Result<KubernetesReader> {
    let objects = read_only_api_client(cluster, READ_TIMEOUT_MS).await?;
    Ok(KubernetesReader::new(cluster.name.as_str().into(), objects)
        .quoting_output(cluster.quotes_output())
        .limited_to_namespaces(cluster.namespaces.clone()))
}

/// Creates a Kubernetes API client with the observer's read-only credentials. `timeout_ms` is the
/// timeout of one call, in real time.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub async fn read_only_api_client(
    cluster: &Cluster,
    timeout_ms: u64,
) -> anyhow::Result<ApiObjects> {
    if !cluster.has_kubeconfig() {
        return api_client(cluster, &cluster.read_token_file, timeout_ms);
    }
    let named = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let access = Kubeconfig {
        file: named(&cluster.kubeconfig).map(PathBuf::from),
        context: named(&cluster.context),
    };
    Ok(ApiObjects::new(access.client().await?, timeout_ms))
}

/// Creates an executor with the actuator's write credentials.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn build_kubernetes_executor(cluster: &Cluster) -> anyhow::Result<KubernetesExecutor> {
    build_patient_executor(cluster, 0)
}

/// Like [`build_kubernetes_executor`], for the configured `timing.write_timeout`.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn build_patient_executor(
    cluster: &Cluster,
    write_timeout_ms: u64,
) -> anyhow::Result<KubernetesExecutor> {
    // A second is left for the actuator's own work.
    let timeout_ms = WRITE_TIMEOUT_MS.max(write_timeout_ms.saturating_sub(1000));
    let objects = api_client(cluster, &cluster.write_token_file, timeout_ms)?;
    let executor =
        KubernetesExecutor::new(objects).limited_to_namespaces(cluster.namespaces.clone());
    match cluster.fence_account.split_once('/') {
        Some((namespace, name)) => Ok(executor.with_fence_in(namespace, name)),
        None if cluster.fence_account.is_empty() => Ok(executor),
        None => anyhow::bail!(
            "the fence_account of {} must be NAMESPACE/NAME",
            cluster.name
        ),
    }
}

/// Reads a secret from a file and trims whitespace.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn read_secret(file: &str) -> anyhow::Result<String> {
    Ok(picket_files::read_text(file)
        .with_context(|| format!("{file}: cannot be read"))?
        .trim()
        .to_owned())
}

#[cfg(test)]
#[path = "wiring_tests.rs"]
mod tests;
