//! Runs nats-server as a child process with JetStream on disk, for the demo and the tests.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The user of a server with a password.
pub const USER: &str = "picket";
/// The startup timeout. The server replays its files before it accepts connections.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    #[error(
        "nats-server was found neither on the PATH nor in /usr/sbin: install it (Debian, Ubuntu: \
         `apt-get install nats-server`; macOS: `brew install nats-server`; without root, put the \
         program from https://github.com/nats-io/nats-server/releases on the PATH)"
    )]
    Missing,
    /// The server's files or process could not be created.
    #[error("nats-server in {dir}: {error}")]
    Io { dir: PathBuf, error: std::io::Error },
    /// The server exited or did not listen in time.
    #[error("nats-server in {dir} did not start: {log}")]
    NotReady {
        dir: PathBuf,
        /// The last lines of the server's log.
        log: String,
    },
}

/// A running nats-server. Dropping it kills it.
#[derive(Debug)]
pub struct NatsChild {
    child: Child,
    port: u16,
}

impl NatsChild {
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    /// Pass this port to [`spawn`] to restart the server after a kill.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn has_exited(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)) | Err(_))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for NatsChild {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Checks that nats-server is installed.
///
/// # Errors
/// Returns [`SpawnError::Missing`], which names the package to install.
pub fn check_installed() -> Result<(), SpawnError> {
    find_executable().map(drop).ok_or(SpawnError::Missing)
}

/// Starts a server on 127.0.0.1 with its streams under `data_dir`; port 0 selects a free port.
/// Blocks until it listens.
///
/// # Errors
/// Returns an error if the program is not installed or does not start. In the second case the error
/// includes the end of its log.
pub fn spawn(data_dir: &Path, port: u16) -> Result<NatsChild, SpawnError> {
    spawn_with(data_dir, port, "")
}

/// Same as [`spawn`], but the server admits only [`USER`] with the password in this file. An empty
/// path admits everybody.
///
/// # Errors
/// Same as [`spawn`], or an error if the file cannot be read.
pub fn spawn_with_password(
    data_dir: &Path,
    port: u16,
    password_file: &str,
) -> Result<NatsChild, SpawnError> {
    if password_file.is_empty() {
        return spawn(data_dir, port);
    }
    let password = picket_files::read_text(password_file).map_err(|error| SpawnError::Io {
        dir: password_file.into(),
        error,
    })?;
    let password = serde_json::Value::from(password.trim());
    let lines = format!("authorization {{ user: {USER}, password: {password} }}\n");
    spawn_with(data_dir, port, &lines)
}

/// Same as [`spawn`], with further lines in the server's configuration.
pub(crate) fn spawn_with(data_dir: &Path, port: u16, lines: &str) -> Result<NatsChild, SpawnError> {
    let io = |error| SpawnError::Io {
        dir: data_dir.to_owned(),
        error,
    };
    let program = find_executable().ok_or(SpawnError::Missing)?;
    std::fs::create_dir_all(data_dir).map_err(io)?;
    let port = if port == 0 {
        free_port().map_err(io)?
    } else {
        port
    };
    let log_path = data_dir.join("nats-server.log");
    let config_path = data_dir.join("nats-server.conf");
    // It can hold the password, so it must be a new file that nobody else has ever opened.
    _ = std::fs::remove_file(&config_path);
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut config = options.open(&config_path).map_err(io)?;
    let text = server_config_text(data_dir, port) + lines;
    config.write_all(text.as_bytes()).map_err(io)?;
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&log_path)
        .map_err(io)?;
    let mut command = Command::new(program);
    command
        .arg("--config")
        .arg(&config_path)
        .stdin(Stdio::null())
        .stdout(log.try_clone().map_err(io)?)
        .stderr(log);
    let mut server = NatsChild {
        child: command.spawn().map_err(io)?,
        port,
    };
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    while Instant::now() < deadline && !server.has_exited() {
        // The server opens its port after JetStream has recovered.
        if std::net::TcpStream::connect(("127.0.0.1", port)).is_ok() {
            return Ok(server);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    server.kill();
    Err(SpawnError::NotReady {
        dir: data_dir.to_owned(),
        log: log_tail(&log_path),
    })
}

/// Quotes the path as JSON, because the configuration language uses the same string syntax.
fn server_config_text(data_dir: &Path, port: u16) -> String {
    let store = serde_json::Value::from(data_dir.join("jetstream").to_string_lossy().into_owned());
    format!(
        "listen: \"127.0.0.1:{port}\"\nmax_payload: 4MB\njetstream {{ store_dir: {store}, max_memory_store: 64MB, max_file_store: 8GB }}\n"
    )
}

fn find_executable() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain([PathBuf::from("/usr/sbin"), PathBuf::from("/usr/local/sbin")])
        .map(|dir| dir.join("nats-server"))
        .find(|file| file.is_file())
}

fn log_tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_else(|error| error.to_string());
    let lines: Vec<_> = text.lines().rev().take(5).collect();
    lines.into_iter().rev().collect::<Vec<_>>().join(" | ")
}

fn free_port() -> std::io::Result<u16> {
    Ok(std::net::TcpListener::bind(("127.0.0.1", 0))?
        .local_addr()?
        .port())
}
