//! A mesh of child processes on this machine: its folder, its addresses and its processes.

mod supervisor;

pub use supervisor::Supervisor;

use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ports::Coordinator as _;
use std::net::TcpListener;
use std::os::unix::fs::{OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The person of a mesh on this machine. Commands use this person's certificate unless `PICKET_AS` names another.
pub const OPERATOR: &str = "operator";
/// How long a coordinator may take to elect a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(60);

/// Where the runs of demos lie, and the link to the mesh that was started last.
#[must_use]
pub fn runs() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache")));
    cache.unwrap_or_else(std::env::temp_dir).join("picket").join("demo")
}

/// The configuration of the mesh that was started last, for commands that are given none.
#[must_use]
pub fn current() -> PathBuf {
    runs().join("current").join("picket.yaml")
}

/// From now on `picket` without `--config` means the mesh in this folder.
///
/// # Errors
/// When the link cannot be made.
pub fn make_current(folder: &Path) -> anyhow::Result<()> {
    let link = runs().join("current");
    std::fs::create_dir_all(runs())?;
    if link.is_symlink() {
        std::fs::remove_file(&link)?;
    }
    symlink(folder, &link).with_context(|| format!("{}: cannot be made", link.display()))
}

/// Free ports of this machine. Each is held until all are drawn, so that none is drawn twice.
#[derive(Default)]
pub struct Ports(Vec<TcpListener>);

impl Ports {
    /// An address with a free port.
    ///
    /// # Errors
    /// When there is none.
    pub fn address(&mut self) -> anyhow::Result<String> {
        self.hold(listen_anywhere()?)
    }

    /// This address while it is free, else another one.
    ///
    /// # Errors
    /// When no port is free.
    pub fn address_like(&mut self, wanted: &str) -> anyhow::Result<String> {
        match TcpListener::bind(wanted) {
            Ok(listener) => self.hold(listener),
            Err(_) => self.address(),
        }
    }

    fn hold(&mut self, listener: TcpListener) -> anyhow::Result<String> {
        let address = listener.local_addr()?.to_string();
        self.0.push(listener);
        Ok(address)
    }
}

/// Linux takes the ports of outgoing connections from 32768 on: one below stays free until its part is started.
///
/// # Errors
/// When no port is free.
pub fn listen_anywhere() -> anyhow::Result<TcpListener> {
    let below = (0..100).find_map(|_| TcpListener::bind(("127.0.0.1", rand::random_range(10_000_u16..32_768))).ok());
    below.map_or_else(|| TcpListener::bind("127.0.0.1:0").context("no free port on 127.0.0.1"), Ok)
}

/// Writes a file that only its owner may read.
///
/// # Errors
/// When it cannot be written.
pub fn write_secret(path: &Path, text: &str) -> anyhow::Result<()> {
    use std::io::Write as _;
    let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    Ok(())
}

/// A token that cannot be guessed.
#[must_use]
pub fn token() -> String {
    hex::encode(rand::random::<[u8; 24]>())
}

/// Waits until the coordinator can decide.
///
/// # Errors
/// When it has no leader in time.
pub async fn wait_for_leader(operator: &CoordinatorClient) -> anyhow::Result<()> {
    let until = tokio::time::Instant::now() + LEADER_WITHIN;
    loop {
        match operator.status().await {
            Ok(status) if status.leader.is_some() => return Ok(()),
            other if tokio::time::Instant::now() > until => {
                anyhow::bail!("the coordinator has no leader after {} s ({other:?}); its logs say why", LEADER_WITHIN.as_secs())
            }
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
