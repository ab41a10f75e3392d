//! Installs the system packages that Picket needs, if that is possible without asking the user.

mod apt;
mod downloads;
mod llama_cpp;
mod pgvector;

pub use downloads::{ACTIONLINT, CARGO_DENY, NEXTEST, SHELLCHECK, ensure_renderers};
pub use llama_cpp::ensure_llama_cpp;
pub use pgvector::ensure_pgvector;

use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A file and the Debian package that contains it.
#[derive(Copy, Clone)]
pub struct Package {
    /// The file whose presence shows that the package is installed: a program name, or a path
    /// relative to a `bin` folder.
    file: &'static str,
    debian: &'static str,
    why: &'static str,
}

impl Package {
    pub fn is_installed(&self) -> bool {
        match self.file {
            "" => can_make_venvs(),
            file => is_installed(file),
        }
    }
}

pub const NATS: Package = Package {
    file: "nats-server",
    debian: "nats-server",
    why: "the telemetry bus",
};
/// The browser for the dashboard's test.
pub const CHROMIUM: Package = Package {
    file: "chromium",
    debian: "chromium",
    why: "the dashboard's test",
};
/// Runs the OpenTelemetry SDK that the gateway is tested with, and can
/// download the embedding model.
pub const PYTHON: Package = Package {
    file: "python3",
    debian: "python3",
    why: "the OpenTelemetry SDK test",
};
/// Python's virtual environments. The package contains no program to look for.
pub const VENV: Package = Package {
    file: "",
    debian: "python3-venv",
    why: "the tests that run Python packages",
};
/// The server for the tests of the external lock on etcd.
pub const ETCD: Package = Package {
    file: "etcd",
    debian: "etcd-server",
    why: "the test of the outer lock on etcd",
};
/// The server for the tests of the external lock on Redis.
pub const REDIS: Package = Package {
    file: "redis-server",
    debian: "redis-server",
    why: "the test of the outer lock on Redis",
};
/// The server for tests that read an existing Prometheus.
pub const PROMETHEUS: Package = Package {
    file: "prometheus",
    debian: "prometheus",
    why: "the tests of Prometheus",
};
/// An exporter that Prometheus scrapes in these tests.
pub const NODE_EXPORTER: Package = Package {
    file: "prometheus-node-exporter",
    debian: "prometheus-node-exporter",
    why: "the tests of Prometheus",
};
/// The server for tests of the store. Debian installs it in one folder per version.
pub const POSTGRES: Package = Package {
    file: "postgres",
    debian: "postgresql",
    why: "the test of the store on PostgreSQL",
};
/// Sends alerts to Picket in a test of the whole mesh.
pub const ALERTMANAGER: Package = Package {
    file: "prometheus-alertmanager",
    debian: "prometheus-alertmanager",
    why: "the test of alerts",
};
/// Used to change clusters through Git commits.
pub const GIT: Package = Package {
    file: "git",
    debian: "git",
    why: "changes by commits",
};
/// The server for the test of commits over SSH.
pub const SSHD: Package = Package {
    file: "sshd",
    debian: "openssh-server",
    why: "the test of commits over ssh",
};
pub const PROTOC: Package = Package {
    file: "protoc",
    debian: "protobuf-compiler",
    why: "the gRPC client for etcd",
};
/// The standard `.proto` files, which Debian ships apart from `protoc`.
pub const PROTO_FILES: Package = Package {
    file: "../include/google/protobuf/descriptor.proto",
    debian: "libprotobuf-dev",
    why: "the gRPC client for etcd",
};
/// Provides `ip`, with which the chaos test creates network namespaces and partitions them.
pub const IPROUTE: Package = Package {
    file: "ip",
    debian: "iproute2",
    why: "partitions in the coordinator's chaos test",
};
pub const XZ: Package = Package {
    file: "xz",
    debian: "xz-utils",
    why: "compressed data sets",
};
pub const OPENSSL: Package = Package {
    file: "openssl",
    debian: "openssl",
    why: "the certificates of kubeconfigs",
};
pub const CLANG: Package = Package {
    file: "clang",
    debian: "clang",
    why: "the eBPF program",
};
pub const LLVM: Package = Package {
    file: "llvm-strip",
    debian: "llvm",
    why: "the eBPF program",
};

/// What the node of `cargo xtask cluster` needs besides Kubernetes itself.
pub const KUBERNETES_NODE: &[Package] = &[
    node_package("containerd", "containerd"),
    node_package("runc", "runc"),
    node_package("../lib/cni/bridge", "containernetworking-plugins"),
    node_package("iptables", "iptables"),
    node_package("nft", "nftables"),
    node_package("conntrack", "conntrack"),
    node_package("busybox", "busybox-static"),
    node_package("ip", "iproute2"),
    node_package("sysctl", "procps"),
    node_package("openssl", "openssl"),
    node_package("curl", "curl"),
];

/// The programs in the pods of `night` and of the recordings.
pub const PROGRAMS_IN_PODS: &[Package] = &[
    POSTGRES,
    REDIS,
    VENV,
    node_package("nginx", "nginx"),
    node_package("haproxy", "haproxy"),
    node_package("mariadb-install-db", "mariadb-server-core"),
    node_package("mariadb", "mariadb-client-core"),
    node_package("rabbitmq-server", "rabbitmq-server"),
    node_package("prometheus-mysqld-exporter", "prometheus-mysqld-exporter"),
    node_package("prometheus-nginx-exporter", "prometheus-nginx-exporter"),
    node_package(
        "prometheus-postgres-exporter",
        "prometheus-postgres-exporter",
    ),
    node_package("prometheus-redis-exporter", "prometheus-redis-exporter"),
];

/// What builds the images and volumes of the recordings of whole clusters.
pub const SHELF: &[Package] = &[
    node_package("mmdebstrap", "mmdebstrap"),
    node_package("mkfs.ext4", "e2fsprogs"),
];

/// Debian's Node.js is too old for the tests' packages, so the user brings it.
pub fn has_node() -> bool {
    let check = "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)";
    let status = std::process::Command::new("node")
        .args(["-e", check])
        .status();
    status.is_ok_and(|status| status.success()) && is_installed("npm")
}

const fn node_package(file: &'static str, debian: &'static str) -> Package {
    Package {
        file,
        debian,
        why: "the real cluster",
    }
}

/// Folders with programs that may not be on the user's PATH.
const EXTRA_BIN_DIRS: [&str; 3] = ["/usr/local/bin", "/usr/bin", "/usr/sbin"];

/// Returns the path of a program.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .filter_map(Result::ok);
    let folders = std::env::split_paths(&path)
        .chain(EXTRA_BIN_DIRS.map(PathBuf::from))
        .chain(versions.map(|v| v.path().join("bin")));
    folders
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

pub fn is_installed(program: &str) -> bool {
    find(program).is_some()
}

/// Installs the packages that are missing.
///
/// # Errors
/// Returns an error that names the missing packages if they cannot be installed.
pub fn ensure(wanted: &[Package]) -> anyhow::Result<()> {
    let missing = install_if_allowed(wanted)?;
    anyhow::ensure!(
        missing.is_empty(),
        "please install these with your system's package manager (the names are Debian's):{}",
        describe(&missing)
    );
    Ok(())
}

/// Installs the packages that are missing, or returns them if this user cannot use apt.
///
/// # Errors
/// Returns an error if an installation is allowed but fails.
pub fn install_if_allowed(wanted: &[Package]) -> anyhow::Result<Vec<Package>> {
    let mut missing = Vec::from_iter(wanted.iter().copied().filter(|p| !p.is_installed()));
    let names = Vec::from_iter(missing.iter().map(|p| p.debian));
    if !missing.is_empty() && apt::install(&names, &describe(&missing))? {
        missing.retain(|p| !p.is_installed());
        let list = describe(&missing);
        anyhow::ensure!(list.is_empty(), "installed, but still missing:{list}");
    }
    Ok(missing)
}

fn describe(packages: &[Package]) -> String {
    let line = |p: &Package| format!("\n  {}, for {}", p.debian, p.why);
    packages.iter().map(line).collect()
}

fn can_make_venvs() -> bool {
    let mut python = Command::new("python3");
    python
        .args(["-c", "import ensurepip, venv"])
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use crate::cached_packages::install_once;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::{fs, io};

    #[test]
    fn installs_once_and_again_only_if_the_folder_is_broken() {
        let cache = std::env::temp_dir().join(format!("picket-cache-{}", std::process::id()));
        let (folder, runs) = (cache.join("tool"), AtomicU32::new(0));
        let file = folder.join("lib/index.js");
        let create = || {
            runs.fetch_add(1, Ordering::Relaxed);
            assert!(!folder.exists(), "the installer must start from nothing");
            fs::create_dir_all(folder.join("lib"))?;
            fs::write(&file, "whole")
        };
        let runs_after = |pins| {
            install_once(&folder, pins, create).unwrap();
            runs.load(Ordering::Relaxed)
        };
        // An interrupted installation has left this.
        fs::create_dir_all(folder.join("lib")).unwrap();
        std::thread::scope(|threads| {
            for _ in 0..8 {
                threads.spawn(|| assert_eq!(runs_after("1"), 1));
            }
        });
        fs::write(&file, "who").unwrap();
        assert_eq!(runs_after("1"), 2, "a file is cut off");
        fs::remove_file(&file).unwrap();
        assert_eq!(runs_after("1"), 3, "a file is missing");
        assert_eq!(runs_after("2"), 4, "another version is pinned");
        let fail = || create().and(Err(io::Error::other("no registry")));
        assert!(install_once(&folder, "3", fail).is_err() && !folder.exists());
        fs::remove_dir_all(cache).unwrap();
    }
}
