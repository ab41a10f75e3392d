//! What `picket up` chooses at each start: addresses, folders and the cluster. It is saved beside the
//! user's configuration file and laid over it at each load, so that Picket never rewrites that file.

use crate::process::local_mesh::write_secret;
use crate::setup::model_choice::ModelChoice;
use anyhow::Context as _;
use picket_core::config::{Cluster, Config};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The file in the folder that holds the password of the bus.
pub const BUS_PASSWORD_FILE: &str = "nats.password";

/// The choices of one start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    /// The folder of the mesh.
    pub folder: PathBuf,
    pub bus: String,
    pub coordinator: String,
    pub otlp_grpc: String,
    pub otlp_http: String,
    pub dashboard: String,
    /// Only the keys that [`Self::apply`] takes from it count.
    pub cluster: Cluster,
    /// The `namespaces` and `prometheus_url` that an earlier release left in the user's file. They
    /// were the options of its last start, and are no edits.
    pub left_over: (Vec<String>, String),
    #[serde(default)]
    pub model: ModelChoice,
}

impl Placement {
    fn file(config_file: &Path) -> PathBuf {
        config_file.with_extension("up.json")
    }

    /// Returns the placement for a configuration file, if it belongs to `picket up`.
    ///
    /// # Errors
    /// Returns an error if the saved placement cannot be read.
    pub fn read(config_file: &Path) -> anyhow::Result<Option<Self>> {
        let file = Self::file(config_file);
        if !file.exists() {
            return Ok(None);
        }
        let advice = || format!("{} is damaged; delete it", file.display());
        let text = picket_files::read_text(&file).with_context(advice)?;
        serde_json::from_str(&text).map(Some).with_context(advice)
    }

    /// Saves the placement beside a configuration file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn write(&self, config_file: &Path) -> anyhow::Result<()> {
        let file = Self::file(config_file);
        write_secret(&file, &serde_json::to_string_pretty(self)?)
            .with_context(|| format!("{}: cannot be written", file.display()))
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Replaces the keys that `picket up` sets. All others keep the user's values.
    pub fn apply(&self, config: &mut Config) {
        self.model.apply(config);
        let mesh = &mut config.mesh;
        mesh.pki_dir = self.path("pki");
        mesh.data_dir = self.path("data");
        mesh.nats_url = format!("nats://{}", self.bus);
        picket_nats::server::USER.clone_into(&mut mesh.nats.user);
        mesh.nats.password_file = self.path(BUS_PASSWORD_FILE);
        mesh.coordinators = [(1, self.coordinator.clone())].into();
        mesh.otlp_grpc_listen.clone_from(&self.otlp_grpc);
        mesh.otlp_http_listen.clone_from(&self.otlp_http);
        mesh.dashboard_listen.clone_from(&self.dashboard);
        let chosen = self.cluster.clone();
        mesh.clusters = vec![Cluster {
            name: chosen.name,
            kubeconfig: chosen.kubeconfig,
            context: chosen.context,
            namespaces: chosen.namespaces,
            ingest_token_file: chosen.ingest_token_file,
            prometheus_url: chosen.prometheus_url,
            is_from_up: true,
            ..mesh.clusters.first().cloned().unwrap_or_default()
        }];
    }
}
