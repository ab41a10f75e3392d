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
    (Need::NatsServer, packages::NATS),
    (Need::Etcd, packages::ETCD),
    (Need::Redis, packages::REDIS),
    (Need::Prometheus, packages::PROMETHEUS),
    (Need::NodeExporter, packages::NODE_EXPORTER),
    (Need::Postgresql, packages::POSTGRES),
    (Need::Alertmanager, packages::ALERTMANAGER),
    (Need::Git, packages::GIT),
    (Need::Sshd, packages::SSHD),
    (Need::Chromium, packages::CHROMIUM),
    (Need::Python, packages::PYTHON),
    (Need::Python, packages::VENV),
    (Need::Xz, packages::XZ),
    (Need::Openssl, packages::OPENSSL),
    (Need::Iproute2, packages::IPROUTE),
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
    missing.extend((!packages::has_node()).then_some(Need::Node));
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
        missing.insert(Need::Pgvector);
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
    missing.extend((!may_create_network_namespaces()).then_some(Need::Root));
    missing.extend((!packages::is_installed("apt-get")).then_some(Need::Apt));
    missing.extend((!cfg!(target_os = "linux")).then_some(Need::Linux));
    Ok(Machine {
        environment,
        missing,
    })
}

fn install_system_packages() -> Result<Missing> {
    packages::install_if_allowed(&Vec::from_iter(SYSTEM_PACKAGES.iter().map(|(_, p)| *p)))?;
    let absent = SYSTEM_PACKAGES.iter().filter(|(_, p)| !p.is_installed());
    Ok(absent.map(|(need, _)| *need).collect())
}

/// The user's id does not tell, because root in a container often lacks this right.
fn may_create_network_namespaces() -> bool {
    let tried = Command::new("unshare").args(["--net", "true"]).output();
    tried.is_ok_and(|output| output.status.success())
}
