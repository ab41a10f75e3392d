//! Starts, kills, pauses and resumes the processes of a Raft group.

use crate::namespaces::{self, CLIENT_ENDPOINT, NetworkNamespaces};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use picket_coordinator::pki;
use picket_coordinator_client::{ClientConfig, CoordinatorClient};
use picket_core::ids::Principal;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const NODE_COUNT: u64 = 3;
const PORT: u16 = 7_501;

/// Three node processes with their files and network. Dropping the group kills the processes.
pub struct NodeGroup {
    program: PathBuf,
    dir: tempfile::TempDir,
    addresses: BTreeMap<u64, String>,
    processes: BTreeMap<u64, Child>,
    namespaces: Option<NetworkNamespaces>,
    /// Processes that ended without being killed.
    pub unexpected_exits: Vec<String>,
}

impl NodeGroup {
    /// Creates the certificates for the nodes and for `callers`, and starts the
    /// processes: `program node …`.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn start(
        program: &Path,
        callers: &[Principal],
        namespaces: Option<NetworkNamespaces>,
    ) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let addresses: BTreeMap<u64, String> = match namespaces {
            Some(_) => (1..=NODE_COUNT)
                .map(|id| (id, format!("{}:{PORT}", namespaces::address(id))))
                .collect(),
            None => free_addresses()?,
        };
        let principals: Vec<_> = (1..=NODE_COUNT)
            .map(Principal::Node)
            .chain(callers.iter().cloned())
            .collect();
        let hosts: Vec<_> = (1..=NODE_COUNT).map(namespaces::address).collect();
        pki::init_demo(&dir.path().join("pki"), &principals, &hosts).map_err(io::Error::other)?;
        let mut group = Self {
            program: program.to_owned(),
            dir,
            addresses,
            processes: BTreeMap::new(),
            namespaces,
            unexpected_exits: Vec::new(),
        };
        for id in group.ids() {
            group.start_node(id)?;
        }
        Ok(group)
    }

    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.addresses.keys().copied().collect()
    }

    /// Returns `host:port` of a node.
    #[must_use]
    pub fn address(&self, id: u64) -> &str {
        &self.addresses[&id]
    }

    /// Returns the directory with the certificates.
    #[must_use]
    pub fn pki_dir(&self) -> PathBuf {
        self.dir.path().join("pki")
    }

    /// Returns the process id of a node.
    #[must_use]
    pub fn process_id(&self, id: u64) -> Option<u32> {
        self.processes.get(&id).map(Child::id)
    }

    fn log_path(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}.log"))
    }

    /// Starts a node if it is not running.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn start_node(&mut self, id: u64) -> io::Result<()> {
        if let Some(child) = self.processes.get_mut(&id) {
            let Some(status) = child.try_wait()? else {
                return Ok(());
            };
            self.unexpected_exits
                .push(format!("node {id} exited unexpectedly: {status}"));
        }
        let mut command = match &self.namespaces {
            Some(namespaces) => {
                let mut command = Command::new("ip");
                command
                    .args(["netns", "exec", &namespaces.name(id)])
                    .arg(&self.program);
                command
            }
            None => Command::new(&self.program),
        };
        let log: File = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path(id))?;
        command.args([
            "node",
            "--id",
            &id.to_string(),
            "--listen",
            &self.addresses[&id],
        ]);
        for (peer, address) in &self.addresses {
            command.arg("--peer").arg(format!("{peer}={address}"));
        }
        command
            .arg("--data")
            .arg(self.dir.path().join(format!("node-{id}")))
            .arg("--pki")
            .arg(self.pki_dir());
        let child = command
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.processes.insert(id, child);
        Ok(())
    }

    fn send_signal(&self, id: u64, signal: Signal) {
        if let Some(child) = self.processes.get(&id) {
            // This fails if the process has ended. `start_node` reports that.
            let _ = kill(Pid::from_raw(child.id().cast_signed()), signal);
        }
    }

    /// Kills a node with SIGKILL.
    ///
    /// # Errors
    /// Returns an error if waiting for the process fails.
    pub fn sigkill(&mut self, id: u64) -> io::Result<()> {
        let Some(mut child) = self.processes.remove(&id) else {
            return Ok(());
        };
        if let Some(status) = child.try_wait()? {
            self.unexpected_exits
                .push(format!("node {id} exited unexpectedly: {status}"));
            return Ok(());
        }
        child.kill()?;
        child.wait().map(drop)
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&self, id: u64) {
        self.send_signal(id, Signal::SIGSTOP);
    }

    /// Resumes a node with SIGCONT.
    pub fn resume(&self, id: u64) {
        self.send_signal(id, Signal::SIGCONT);
    }

    /// Cuts links, given as (from, to). Does nothing without network namespaces.
    ///
    /// # Errors
    /// Returns the error of the `ip` command.
    pub fn cut_links(&mut self, links: &[(u64, u64)]) -> io::Result<()> {
        self.namespaces
            .as_mut()
            .map_or(Ok(()), |n| n.cut_links(links))
    }

    /// Restores links.
    ///
    /// # Errors
    /// Returns the error of the `ip` command.
    pub fn heal_links(&mut self, links: &[(u64, u64)]) -> io::Result<()> {
        self.namespaces
            .as_mut()
            .map_or(Ok(()), |n| n.heal_links(links))
    }

    /// Restores all links, resumes paused processes and restarts dead ones.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn heal_all_faults(&mut self) -> io::Result<()> {
        if let Some(namespaces) = &mut self.namespaces {
            namespaces.heal_all_links()?;
        }
        for id in self.ids() {
            self.resume(id);
            self.start_node(id)?;
        }
        Ok(())
    }

    /// Returns the id that stands for the clients in a (from, to) network link.
    #[must_use]
    pub const fn client_endpoint() -> u64 {
        CLIENT_ENDPOINT
    }

    /// Creates a client that tries the nodes in the given order.
    ///
    /// # Errors
    /// Returns an error if its certificate cannot be used.
    pub fn client(
        &self,
        principal: &Principal,
        nodes: &[u64],
        request_timeout_ms: u64,
    ) -> io::Result<CoordinatorClient> {
        let pki = self.pki_dir();
        let read = |name: String| fs::read_to_string(pki.join(name));
        let stem = principal.file_stem();
        CoordinatorClient::connect(ClientConfig {
            endpoints: nodes
                .iter()
                .filter_map(|id| self.addresses.get(id).cloned())
                .collect(),
            ca_pem: read("ca.pem".to_owned())?,
            cert_pem: read(format!("{stem}.pem"))?,
            key_pem: read(format!("{stem}.key"))?,
            request_timeout_ms,
        })
        .map_err(io::Error::other)
    }

    /// Returns the panics in the nodes' logs. A panic in a task does not end the process.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        let of = |id: u64| {
            let text = fs::read_to_string(self.log_path(id)).unwrap_or_default();
            let panics: Vec<_> = text
                .lines()
                .filter(|line| line.contains("panicked at"))
                .map(|line| format!("node {id}: {line}"))
                .collect();
            panics
        };
        self.ids().into_iter().flat_map(of).collect()
    }

    /// Returns the last lines of the nodes' logs.
    #[must_use]
    pub fn log_tails(&self) -> String {
        let tail = |path: &Path| {
            let text = fs::read_to_string(path).unwrap_or_default();
            let lines: Vec<_> = text.lines().collect();
            lines[lines.len().saturating_sub(15)..].join("\n")
        };
        self.ids()
            .into_iter()
            .map(|id| format!("== node {id}\n{}\n", tail(&self.log_path(id))))
            .collect()
    }
}

impl Drop for NodeGroup {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns addresses with free ports.
fn free_addresses() -> io::Result<BTreeMap<u64, String>> {
    // Bind all of them at the same time, so that they are distinct.
    let listeners: Vec<_> = (1..=NODE_COUNT)
        .map(|_| std::net::TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()?;
    (1..)
        .zip(&listeners)
        .map(|(id, listener)| Ok((id, listener.local_addr()?.to_string())))
        .collect()
}
