//! Runs a server for tests as a child process, on free ports and with a temporary data folder.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Startup is retried, because another process may take a free port before the server binds it.
const START_ATTEMPTS_MAX: u32 = 5;

/// A running server. Dropping it kills it and removes its data.
pub struct ServerChild {
    child: Child,
    folder: tempfile::TempDir,
    ports: Vec<u16>,
}

pub struct ServerProgram {
    /// The name of the executable on the PATH.
    pub program: &'static str,
    /// The Debian package that provides it.
    pub debian: &'static str,
    /// The number of ports that the server needs.
    pub ports: usize,
    /// Builds the arguments from the data folder and the ports.
    pub arguments: fn(&Path, &[u16]) -> Vec<String>,
}

impl ServerChild {
    /// Writes `files` to the data folder, starts the server, and polls until `is_ready` returns
    /// true.
    ///
    /// # Panics
    /// Panics if the program is not installed or does not start, so that a test never passes
    /// without its server.
    pub async fn start(
        server: &ServerProgram,
        files: &[(&str, &str)],
        is_ready: impl AsyncFn(&[u16]) -> bool,
    ) -> Self {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS_MAX {
            let mut started = Self::spawn(server, files);
            let deadline = Instant::now() + STARTUP_TIMEOUT;
            while Instant::now() < deadline && !started.has_exited() {
                if is_ready(&started.ports).await {
                    return started;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            log = std::fs::read_to_string(started.folder.path().join("log")).unwrap_or_default();
        }
        panic!(
            "{} did not start; the end of its log: {}",
            server.program,
            &log[log.floor_char_boundary(log.len().saturating_sub(2000))..]
        );
    }

    fn spawn(server: &ServerProgram, files: &[(&str, &str)]) -> Self {
        let program = find_executable(server.program).unwrap_or_else(|| {
            panic!(
                "{} is not installed: `apt-get install {}` (`cargo xtask test` does it)",
                server.program, server.debian
            )
        });
        let folder = tempfile::tempdir().expect("cannot create a temporary folder");
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).expect("cannot write a server file");
        }
        let ports = free_ports(server.ports);
        let log = std::fs::File::create(folder.path().join("log")).expect("cannot create log");
        let child = Command::new(program)
            .args((server.arguments)(folder.path(), &ports))
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("cannot clone the log file handle"))
            .stderr(log)
            .spawn()
            .expect("cannot start the server");
        Self {
            child,
            folder,
            ports,
        }
    }

    pub fn port(&self, index: usize) -> u16 {
        self.ports[index]
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for ServerChild {
    fn drop(&mut self) {
        self.kill();
    }
}

fn find_executable(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([
        PathBuf::from("/usr/bin"),
        PathBuf::from("/usr/sbin"),
        PathBuf::from("/usr/local/bin"),
    ]);
    folders
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

/// Returns distinct ports that are currently free.
fn free_ports(count: usize) -> Vec<u16> {
    let listeners: Vec<_> = (0..count)
        .map(|_| std::net::TcpListener::bind(("127.0.0.1", 0)).expect("cannot bind a free port"))
        .collect();
    listeners
        .iter()
        .map(|listener| listener.local_addr().expect("cannot read the port").port())
        .collect()
}
