//! A separate network for each node, with `ip netns`, a bridge, and links that can be cut in
//! one direction. Needs root.
//!
//! A link is cut by giving the sender a hardware address that does not exist. Its packets are sent
//! but never arrive, as behind a broken switch. This needs no firewall or traffic shaping.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

/// The endpoint number of the clients.
pub const CLIENT_ENDPOINT: u64 = 254;
/// An unused hardware address.
const UNUSED_MAC: &str = "02:00:00:00:00:fe";

const NETNS_DIR: &str = "/run/netns";
/// Prefix of the namespaces' names, followed by the process id of the run and the endpoint.
const NAMESPACE_PREFIX: &str = "picket-chaos-";

/// Returns the address of a node or of the callers.
#[must_use]
pub fn address(endpoint: u64) -> String {
    format!("10.77.0.{endpoint}")
}

fn run_ip_command(args: &[&str]) -> io::Result<String> {
    let output = Command::new("ip").args(args).output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(io::Error::other(format!("ip {}: {why}", args.join(" "))))
}

/// Removes the namespaces of runs that were killed before they could do so.
fn remove_orphaned_namespaces() {
    for entry in fs::read_dir(NETNS_DIR)
        .into_iter()
        .flatten()
        .filter_map(Result::ok)
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        let run = name
            .strip_prefix(NAMESPACE_PREFIX)
            .and_then(|rest| rest.split('-').next());
        if run.is_some_and(|run| !Path::new("/proc").join(run).exists()) {
            let _ = run_ip_command(&["netns", "del", &name]);
        }
    }
}

/// The namespaces of one run. Dropping the value removes them.
#[derive(Debug)]
pub struct NetworkNamespaces {
    run: u32,
    nodes: u64,
    cut: BTreeSet<(u64, u64)>,
}

impl NetworkNamespaces {
    /// Creates the namespaces and connects each node's to the callers' by a bridge.
    ///
    /// # Errors
    /// Returns the error of the `ip` command, for example without root or without
    /// support for namespaces.
    pub fn create(nodes: u64) -> io::Result<Self> {
        remove_orphaned_namespaces();
        let made = Self {
            run: std::process::id(),
            nodes,
            cut: BTreeSet::new(),
        };
        let outside = made.name(CLIENT_ENDPOINT);
        run_ip_command(&["netns", "add", &outside])?;
        run_ip_command(&["-n", &outside, "link", "set", "lo", "up"])?;
        run_ip_command(&["-n", &outside, "link", "add", "hub", "type", "bridge"])?;
        run_ip_command(&[
            "-n",
            &outside,
            "addr",
            "add",
            &format!("{}/24", address(CLIENT_ENDPOINT)),
            "dev",
            "hub",
        ])?;
        run_ip_command(&["-n", &outside, "link", "set", "hub", "up"])?;
        for node in 1..=nodes {
            let (name, link) = (made.name(node), format!("wire{node}"));
            run_ip_command(&["netns", "add", &name])?;
            run_ip_command(&["-n", &name, "link", "set", "lo", "up"])?;
            run_ip_command(&[
                "-n", &outside, "link", "add", &link, "type", "veth", "peer", "name", "eth0",
                "netns", &name,
            ])?;
            run_ip_command(&["-n", &outside, "link", "set", &link, "master", "hub", "up"])?;
            run_ip_command(&[
                "-n",
                &name,
                "addr",
                "add",
                &format!("{}/24", address(node)),
                "dev",
                "eth0",
            ])?;
            run_ip_command(&["-n", &name, "link", "set", "eth0", "up"])?;
        }
        Ok(made)
    }

    /// Returns the name of the namespace of a node or of the callers.
    #[must_use]
    pub fn name(&self, endpoint: u64) -> String {
        format!("{NAMESPACE_PREFIX}{}-{endpoint}", self.run)
    }

    /// Moves this process into the callers' namespace. Call it while the
    /// process has only one thread.
    ///
    /// # Errors
    /// Returns the operating system's error.
    pub fn enter(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        {
            let namespace = fs::File::open(Path::new(NETNS_DIR).join(self.name(CLIENT_ENDPOINT)))?;
            Ok(nix::sched::setns(
                namespace,
                nix::sched::CloneFlags::CLONE_NEWNET,
            )?)
        }
        #[cfg(not(target_os = "linux"))]
        Err(io::Error::other("network namespaces need Linux"))
    }

    fn interface_name(endpoint: u64) -> &'static str {
        if endpoint == CLIENT_ENDPOINT {
            "hub"
        } else {
            "eth0"
        }
    }

    /// Blocks these links, given as (from, to).
    ///
    /// # Errors
    /// Returns the error of the `ip` command.
    pub fn cut_links(&mut self, links: &[(u64, u64)]) -> io::Result<()> {
        for (from, to) in links {
            let (name, to_address) = (self.name(*from), address(*to));
            run_ip_command(&[
                "-n",
                &name,
                "neigh",
                "replace",
                &to_address,
                "lladdr",
                UNUSED_MAC,
                "dev",
                Self::interface_name(*from),
                "nud",
                "permanent",
            ])?;
            self.cut.insert((*from, *to));
        }
        Ok(())
    }

    /// Restores these links.
    ///
    /// # Errors
    /// Returns the error of the `ip` command.
    pub fn heal_links(&mut self, links: &[(u64, u64)]) -> io::Result<()> {
        for link in links
            .iter()
            .filter(|link| self.cut.contains(link))
            .copied()
            .collect::<Vec<_>>()
        {
            let (from, to) = link;
            run_ip_command(&[
                "-n",
                &self.name(from),
                "neigh",
                "del",
                &address(to),
                "dev",
                Self::interface_name(from),
            ])?;
            self.cut.remove(&link);
        }
        Ok(())
    }

    /// Restores all links.
    ///
    /// # Errors
    /// Returns the error of the `ip` command.
    pub fn heal_all_links(&mut self) -> io::Result<()> {
        let cut: Vec<_> = self.cut.iter().copied().collect();
        self.heal_links(&cut)
    }
}

impl Drop for NetworkNamespaces {
    fn drop(&mut self) {
        for endpoint in (1..=self.nodes).chain([CLIENT_ENDPOINT]) {
            // This fails if the namespace was never created.
            let _ = run_ip_command(&["netns", "del", &self.name(endpoint)]);
        }
    }
}
