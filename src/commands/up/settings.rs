//! The user's configuration file in the folder of `picket up`. Only the first start writes it.

use crate::process::local_mesh::{PortAllocator, write_secret};
use crate::setup::config_file;
use crate::setup::model_choice::ModelChoice;
use crate::setup::placement::Placement;
use anyhow::Context as _;
use picket_core::config::{Cluster, Config, VectorDb};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// The file, and what the last start chose.
pub struct UserSettings {
    folder: PathBuf,
    file: PathBuf,
    pub config: Config,
    last: Placement,
}

impl UserSettings {
    /// Reads the file, and creates it at the first start.
    pub fn open(folder: &Path, cluster: &str) -> anyhow::Result<Self> {
        let file = folder.join("picket.yaml");
        let unwritable = || format!("{}: cannot be written", file.display());
        if !file.exists() {
            write_secret(&file, &initial_text(cluster)?).with_context(unwritable)?;
        }
        let config = config_file::load(&file)?;
        let mut last = Placement::read(&file)?.unwrap_or_default();
        let is_upgrade = last.bus.is_empty() && Path::new(&config.mesh.data_dir).is_absolute();
        if is_upgrade && let Some(old) = config.mesh.clusters.first() {
            last.left_over = (old.namespaces.clone(), old.prometheus_url.clone());
            // Earlier releases wrote the values of variables into the file.
            std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600))
                .with_context(unwritable)?;
        }
        Ok(Self {
            folder: folder.to_owned(),
            file,
            config,
            last,
        })
    }

    /// Returns the namespaces that the user has written into the file.
    pub fn namespaces(&self) -> Option<Vec<String>> {
        let written = &self.config.mesh.clusters.first()?.namespaces;
        (!written.is_empty() && *written != self.last.left_over.0).then(|| written.clone())
    }

    /// Returns the Prometheus that the user has written into the file.
    pub fn prometheus_url(&self) -> Option<String> {
        let written = &self.config.mesh.clusters.first()?.prometheus_url;
        (!written.is_empty() && *written != self.last.left_over.1).then(|| written.clone())
    }

    /// Copies the settings for one run in another folder. That run has no store and no channel, so it
    /// pages nobody.
    pub fn for_one_run(self, folder: &Path) -> anyhow::Result<Self> {
        let mut config = Config {
            detection: self.config.detection,
            diagnostics: self.config.diagnostics,
            history: self.config.history,
            ..Config::default()
        };
        config.diagnostics.rag.vector_db = VectorDb::Memory;
        config.mesh.clusters = self.config.mesh.clusters;
        config.mesh.otlp_grpc_listen = self.config.mesh.otlp_grpc_listen;
        config.mesh.otlp_http_listen = self.config.mesh.otlp_http_listen;
        let file = folder.join("picket.yaml");
        write_secret(&file, &serde_saphyr::to_string(&config)?)
            .with_context(|| format!("{}: cannot be written", file.display()))?;
        Ok(Self {
            folder: folder.to_owned(),
            file,
            config,
            last: self.last,
        })
    }

    /// Chooses ports that are free now, saves them with `cluster`, and returns the configuration
    /// that the components read.
    pub fn place(
        mut self,
        cluster: Cluster,
        listen: &str,
        model: ModelChoice,
    ) -> anyhow::Result<Config> {
        let (mesh, last) = (&self.config.mesh, &self.last);
        let mut ports = PortAllocator::default();
        let mut allocate = |wanted: &str| ports.allocate_preferred_address(wanted);
        let coordinator = mesh.coordinators.get(&1).cloned().unwrap_or_default();
        let placement = Placement {
            folder: self.folder,
            bus: allocate(mesh.nats_url.rsplit('/').next().unwrap_or_default())?,
            coordinator: allocate(&coordinator)?,
            otlp_grpc: allocate(&mesh.otlp_grpc_listen)?,
            otlp_http: allocate(&mesh.otlp_http_listen)?,
            dashboard: allocate(listen)?,
            cluster,
            left_over: last.left_over.clone(),
            model,
        };
        placement.write(&self.file)?;
        placement.apply(&mut self.config);
        Ok(self.config)
    }
}

/// Returns the file for the first start. It avoids the default OTLP ports, because a Collector on
/// this machine may need them. Senders keep the addresses that it names.
fn initial_text(cluster: &str) -> anyhow::Result<String> {
    let mut ports = PortAllocator::default();
    let grpc = ports.allocate_preferred_address("127.0.0.1:14317")?;
    let http = ports.allocate_preferred_address("127.0.0.1:14318")?;
    Ok(format!(
        "# Your settings; `picket config reference` lists the keys. Picket never changes this file.
mesh:
  otlp_grpc_listen: {grpc}
  otlp_http_listen: {http}
  clusters:
    - name: \"{cluster}\"
      read_logs: true
"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::store::resolve_location;
    use crate::setup::wiring::Wiring;
    use picket_store::StoreLocation;

    fn start(folder: &Path) -> Config {
        let cluster = Cluster {
            name: "shop".into(),
            ..Cluster::default()
        };
        let settings = UserSettings::open(folder, "shop").unwrap();
        settings
            .place(cluster, "127.0.0.1:0", ModelChoice::default())
            .unwrap()
    }

    #[test]
    fn restart_leaves_the_users_file_alone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("picket.yaml");
        assert!(start(folder.path()).mesh.clusters[0].reads_logs());
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = taken.local_addr().unwrap();
        let text = format!(
            "# Mine.
mesh:
  page_url: \"https://pager.example/${{PATH}}\"
  coordinators: {{ 1: '{taken}' }}
  clusters: [{{ name: shop, prometheus_matchers: 'cluster=\"east\"' }}]"
        );
        std::fs::write(&file, &text).unwrap();
        let config = start(folder.path());
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
        let cluster = &config.mesh.clusters[0];
        assert_eq!(cluster.prometheus_matchers, "cluster=\"east\"");
        assert!(!cluster.reads_logs());
        assert_ne!(config.mesh.coordinators[&1], taken.to_string());
        let wiring = Wiring::load(&file).unwrap();
        assert_eq!(wiring.config, config);
        let store = resolve_location(&wiring).unwrap();
        assert!(matches!(store, StoreLocation::File(_)));
    }

    #[test]
    fn options_that_an_earlier_release_saved_are_no_edits() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("picket.yaml");
        let text = "mesh:
  data_dir: /somewhere/data
  clusters: [{ name: shop, namespaces: [shop], prometheus_url: 'http://old' }]";
        std::fs::write(&file, text).unwrap();
        start(folder.path());
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
        let open = || UserSettings::open(folder.path(), "shop").unwrap();
        assert_eq!((open().namespaces(), open().prometheus_url()), (None, None));
        std::fs::write(&file, text.replace("old", "new")).unwrap();
        assert_eq!(open().prometheus_url().unwrap(), "http://new");
    }
}
