//! A mesh of child processes on this machine: its folder, its addresses and its processes.

mod supervisor;

pub use supervisor::Supervisor;

use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ports::Coordinator as _;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The default user of a local mesh. Commands use this user's certificate unless `PICKET_AS` is
/// set.
pub const DEFAULT_USER: &str = "operator";
/// How long a coordinator may take to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the directory that holds demo runs and the link to the most recently started mesh.
#[must_use]
pub fn runs_directory() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache =
        cache.or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache")));
    cache
        .unwrap_or_else(std::env::temp_dir)
        .join("picket")
        .join("demo")
}

/// Returns the default configuration file, which belongs to the most recently started mesh.
#[must_use]
pub fn current_config_file() -> PathBuf {
    runs_directory().join("current").join("picket.yaml")
}

/// Makes the mesh in `folder` the default for commands without `--config`.
///
/// # Errors
/// Returns an error if the link cannot be created.
pub fn set_default_mesh(folder: &Path) -> anyhow::Result<()> {
    let link = runs_directory().join("current");
    std::fs::create_dir_all(runs_directory())?;
    if link.is_symlink() {
        std::fs::remove_file(&link)?;
    }
    symlink(folder, &link).with_context(|| format!("{}: cannot be created", link.display()))
}

/// Allocates free local ports. Each stays bound until this value is dropped, so no port is returned
/// twice.
#[derive(Default)]
pub struct PortAllocator(Vec<TcpListener>);

impl PortAllocator {
    /// Returns an address with a free port.
    ///
    /// # Errors
    /// Returns an error if no port is free.
    pub fn allocate_address(&mut self) -> anyhow::Result<String> {
        self.reserve_port(bind_free_port()?)
    }

    /// Returns `wanted` if it is free, and another address otherwise.
    ///
    /// # Errors
    /// Returns an error if no port is free.
    pub fn allocate_preferred_address(&mut self, wanted: &str) -> anyhow::Result<String> {
        match TcpListener::bind(wanted) {
            Ok(listener) => self.reserve_port(listener),
            Err(_) => self.allocate_address(),
        }
    }

    fn reserve_port(&mut self, listener: TcpListener) -> anyhow::Result<String> {
        let address = listener.local_addr()?.to_string();
        self.0.push(listener);
        Ok(address)
    }
}

/// Binds a free port, preferably below 32768. Linux uses higher ports for outgoing connections,
/// which could take the port before its component starts.
///
/// # Errors
/// Returns an error if no port is free.
pub fn bind_free_port() -> anyhow::Result<TcpListener> {
    let below = (0..100).find_map(|_| {
        TcpListener::bind(("127.0.0.1", rand::random_range(10_000_u16..32_768))).ok()
    });
    below.map_or_else(
        || TcpListener::bind("127.0.0.1:0").context("no free port on 127.0.0.1"),
        Ok,
    )
}

/// Writes a file that only its owner may read.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_secret(path: &Path, text: &str) -> anyhow::Result<()> {
    Ok(picket_files::write_atomically(
        path,
        text.as_bytes(),
        0o600,
    )?)
}

/// Generates a random secret token.
#[must_use]
pub fn generate_token() -> String {
    hex::encode(rand::random::<[u8; 24]>())
}

/// Waits until the coordinator has a leader.
///
/// # Errors
/// Returns an error if no leader is elected before the timeout.
pub async fn wait_for_leader(operator: &CoordinatorClient) -> anyhow::Result<()> {
    let until = tokio::time::Instant::now() + ELECTION_TIMEOUT;
    loop {
        match operator.status().await {
            Ok(status) if status.leader.is_some() => return Ok(()),
            other if tokio::time::Instant::now() > until => {
                anyhow::bail!(
                    "the coordinator has no leader after {} s ({other:?}); see its logs",
                    ELECTION_TIMEOUT.as_secs()
                )
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
