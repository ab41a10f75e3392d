//! Starts, kills, pauses and resumes the processes of a Raft group.

use crate::namespaces::{self, CLIENT_ENDPOINT, NetworkNamespaces};
use nix::sys::signal::Signal;
use picket_coordinator::pki;
use picket_coordinator_client::{ClientConfig, CoordinatorClient};
use picket_core::ids::Principal;
use picket_test_kit::{Launcher, free_address};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

const NODE_COUNT: u64 = 3;
const PORT: u16 = 7_501;

/// Three node processes with their files and network. Dropping the group kills the processes.
pub struct NodeGroup {
    program: PathBuf,
    launcher: Launcher,
    addresses: BTreeMap<u64, String>,
    namespaces: Option<NetworkNamespaces>,
    /// Processes that ended without being killed.
    pub unexpected_exits: Vec<String>,
}

fn process_name(id: u64) -> String {
    format!("node-{id}")
}

impl NodeGroup {
    /// Creates the certificates for the nodes and for `callers`, and starts the
    /// processes: `program node …`.
    ///
    /// # Errors
    /// Returns an error if the certificates cannot be created.
    pub fn start(
        program: &Path,
        callers: &[Principal],
        namespaces: Option<NetworkNamespaces>,
    ) -> io::Result<Self> {
        let launcher = Launcher::default();
        let address = |id| match namespaces {
            Some(_) => format!("{}:{PORT}", namespaces::address(id)),
            None => free_address(),
        };
        let addresses = (1..=NODE_COUNT).map(|id| (id, address(id))).collect();
        let principals: Vec<_> = (1..=NODE_COUNT)
            .map(Principal::Node)
            .chain(callers.iter().cloned())
            .collect();
        let hosts: Vec<_> = (1..=NODE_COUNT).map(namespaces::address).collect();
        pki::init_demo(&launcher.path("pki"), &principals, &hosts).map_err(io::Error::other)?;
        let mut group = Self {
            program: program.to_owned(),
            launcher,
            addresses,
            namespaces,
            unexpected_exits: Vec::new(),
        };
        for id in group.ids() {
            group.start_node(id);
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
        self.launcher.path("pki")
    }

    /// Returns the process id of a node.
    #[must_use]
    pub fn process_id(&self, id: u64) -> Option<u32> {
        self.launcher.pid(&process_name(id))
    }

    /// Returns true if a node is running. Records it if it has ended by itself.
    fn is_running(&mut self, id: u64) -> bool {
        let name = process_name(id);
        if let Some(status) = self.launcher.exit_status(&name) {
            self.launcher.kill(&name);
            self.unexpected_exits
                .push(format!("node {id} exited unexpectedly: {status}"));
        }
        self.launcher.is_started(&name)
    }

    /// Starts a node if it is not running.
    pub fn start_node(&mut self, id: u64) {
        if self.is_running(id) {
            return;
        }
        let mut command = match &self.namespaces {
            Some(namespaces) => {
                let mut command = self.launcher.command("ip", "netns exec");
                command.arg(namespaces.name(id)).arg(&self.program);
                command
            }
            None => self.launcher.command(&self.program, ""),
        };
        let name = process_name(id);
        command.args(["node", "--pki", "pki", "--data", &name]);
        command.args(["--id", &id.to_string(), "--listen", self.address(id)]);
        for (peer, address) in &self.addresses {
            command.arg(format!("--peer={peer}={address}"));
        }
        self.launcher.start(&name, &mut command);
    }

    fn send_signal(&mut self, id: u64, signal: Signal) {
        if self.is_running(id) {
            self.launcher.signal(&process_name(id), signal);
        }
    }

    /// Kills a node with SIGKILL.
    pub fn sigkill(&mut self, id: u64) {
        if self.is_running(id) {
            self.launcher.kill(&process_name(id));
        }
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&mut self, id: u64) {
        self.send_signal(id, Signal::SIGSTOP);
    }

    /// Resumes a node with SIGCONT.
    pub fn resume(&mut self, id: u64) {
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
    /// Returns the error of the `ip` command.
    pub fn heal_all_faults(&mut self) -> io::Result<()> {
        if let Some(namespaces) = &mut self.namespaces {
            namespaces.heal_all_links()?;
        }
        for id in self.ids() {
            self.resume(id);
            self.start_node(id);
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
        let mut panics = Vec::new();
        for id in self.ids() {
            let log = self.launcher.read(&format!("{}.log", process_name(id)));
            let lines = log.lines().filter(|line| line.contains("panicked at"));
            panics.extend(lines.map(|line| format!("node {id}: {line}")));
        }
        panics
    }

    /// Returns the last lines of the nodes' logs.
    #[must_use]
    pub fn log_tails(&self) -> String {
        self.launcher.logs(15)
    }
}
