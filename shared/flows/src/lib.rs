//! Reports the TCP connections of a node: an eBPF program sums them up, and this crate sends the
//! sums to a gateway. It knows only addresses; the gateway's side resolves them.

#![cfg(target_os = "linux")]

mod backlog;
mod gateway;
mod layout;
mod namespaces;
mod otlp;
mod probe;
mod program;
mod reporting;
mod turns;

pub use gateway::Gateway;
pub use layout::{Flow, Side, Totals};
pub use namespaces::Filter;
pub use probe::{Probe, Report};
pub use program::Program;
pub use reporting::{REPORT_INTERVAL, WATCH_INTERVAL, report_until};

use std::path::{Path, PathBuf};

/// Why the probe cannot work. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "the probe lacks the capability CAP_SYS_ADMIN, which it needs to load its eBPF program and \
         to enter network namespaces; run it as root, or add SYS_ADMIN to its container"
    )]
    NoCapability,
    #[error(
        "cannot read the kernel's BTF in /sys/kernel/btf/vmlinux ({0}); the probe needs a kernel \
         that was built with CONFIG_DEBUG_INFO_BTF"
    )]
    NoBtf(String),
    #[error(
        "the kernel refused the eBPF program ({0}); the probe needs Linux 5.15 or later, and \
         CAP_SYS_ADMIN outside any user namespace"
    )]
    Refused(String),
    #[error("cannot {step}: {why}")]
    Failed { step: &'static str, why: String },
    #[error("{}: {why}", path.display())]
    Path { path: PathBuf, why: String },
    #[error("{0}")]
    Gateway(String),
}

impl Error {
    fn failed<E: std::error::Error>(step: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::Failed {
            step,
            why: root_cause(&error),
        }
    }

    fn at(path: &Path, why: impl ToString) -> Self {
        Self::Path {
            path: path.to_owned(),
            why: why.to_string(),
        }
    }
}

/// Returns the innermost cause as one line. The outer ones may quote the verifier's whole log.
fn root_cause(error: &dyn std::error::Error) -> String {
    tracing::debug!("{error}");
    let causes = std::iter::successors(Some(error), |&error| error.source());
    let text = causes.last().unwrap_or(error).to_string();
    text.lines().next().unwrap_or_default().to_owned()
}
