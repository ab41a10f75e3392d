//! Installs what the tests need, and finds out what this machine cannot have.

use super::BIOME;
use super::needs::{Missing, Need};
use crate::cached_packages::{OF_ALL_TESTS, Packages};
use crate::packages::{self, Package};
use crate::python;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

const SYSTEM_PACKAGES: &[(Need, Package)] = &[
    (Need::Nats, packages::NATS),
    (Need::Etcd, packages::ETCD),
    (Need::Redis, packages::REDIS),
    (Need::Prometheus, packages::PROMETHEUS),
    (Need::NodeExporter, packages::NODE_EXPORTER),
    (Need::SystemPostgres, packages::POSTGRES),
    (Need::Alertmanager, packages::ALERTMANAGER),
    (Need::Git, packages::GIT),
    (Need::Sshd, packages::SSHD),
    (Need::Chromium, packages::CHROMIUM),
    (Need::Node, packages::NODE),
    (Need::Node, packages::NPM),
    (Need::Python, packages::PYTHON),
    (Need::Iproute, packages::IPROUTE),
];

/// What the set-up has achieved.
pub struct Machine {
    /// The variables with which the tests find what is installed.
    pub environment: Vec<(&'static str, PathBuf)>,
    pub missing: Missing,
}

/// Installs everything that this user may install.
///
/// # Errors
/// Returns an error if an installation is allowed but fails, so that a broken download never
/// shortens a run.
pub fn set_up(thorough: bool) -> Result<Machine> {
    let mut missing = install_system_packages()?;
    if thorough {
        packages::ensure(&[packages::PROTOC, packages::PROTO_FILES])?;
    }
    for pinned in OF_ALL_TESTS.into_iter().chain([python::CHECKERS, BIOME]) {
        let installer = match pinned {
            Packages::Node(..) => Need::Node,
            Packages::Python(..) => Need::Python,
        };
        if !missing.contains(&installer) {
            pinned.install()?;
        }
    }
    if !packages::ensure_pgvector()? {
        missing.insert(Need::Postgres);
    }
    for program in [
        packages::NEXTEST,
        packages::CARGO_DENY,
        packages::SHELLCHECK,
        packages::ACTIONLINT,
    ] {
        program.ensure()?;
    }
    let mut environment = packages::ensure_renderers()?;
    if thorough {
        environment.push(("PICKET_LLAMA_CPP", packages::ensure_llama_cpp()?));
    }
    if !may_create_network_namespaces() {
        missing.insert(Need::Root);
    }
    Ok(Machine {
        environment,
        missing,
    })
}

fn install_system_packages() -> Result<Missing> {
    let absent = || (SYSTEM_PACKAGES.iter()).filter(|(_, package)| !package.is_installed());
    let is_complete = absent().next().is_none() && packages::can_make_venvs();
    if !is_complete && packages::may_install() {
        packages::ensure(&Vec::from_iter(absent().map(|(_, package)| *package)))?;
        packages::ensure_venv()?;
    }
    let needs = absent().map(|(need, _)| *need);
    let python = (!packages::can_make_venvs()).then_some(Need::Python);
    Ok(needs.chain(python).collect())
}

/// The user's id does not tell, because root in a container often lacks this right.
fn may_create_network_namespaces() -> bool {
    let tried = Command::new("unshare").args(["--net", "true"]).output();
    tried.is_ok_and(|output| output.status.success())
}
