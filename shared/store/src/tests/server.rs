//! A temporary PostgreSQL server for tests. It runs in its own folder, listens only on a socket
//! there by default, and does not run as root.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tokio_postgres::NoTls;

/// Maximum time until the server answers.
const READY: Duration = Duration::from_secs(60);
/// `nobody`. PostgreSQL refuses to run as root.
const UNPRIVILEGED: u32 = 65_534;

pub struct PostgresServer {
    child: Child,
    folder: tempfile::TempDir,
    /// Further settings, as `name=value`.
    settings: Vec<String>,
    port: u16,
}

/// Returns the path of a PostgreSQL program: from the folder in `PICKET_POSTGRES`, or else of the
/// newest version that Debian installed. Their folders are not on the `PATH`.
fn program(name: &str) -> PathBuf {
    if let Some(folder) = option_env!("PICKET_POSTGRES") {
        return Path::new(folder).join("bin").join(name);
    }
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .filter_map(Result::ok);
    let mut found: Vec<_> = versions
        .map(|version| version.path().join("bin").join(name))
        .filter(|path| path.is_file())
        .collect();
    found.sort();
    let on_path = std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .map(|folder| folder.join(name))
        .find(|p| p.is_file());
    found.pop().or(on_path).expect(
        "PostgreSQL is not installed: `apt-get install postgresql` (`cargo xtask test` does it)",
    )
}

fn unprivileged(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(folder).stdin(Stdio::null());
    if folder.metadata().unwrap().uid() == UNPRIVILEGED {
        command.uid(UNPRIVILEGED).gid(UNPRIVILEGED);
    }
    command
}

impl PostgresServer {
    pub async fn start() -> Self {
        Self::start_with(vec!["listen_addresses=".to_owned()], |_| {}).await
    }

    /// Starts a server that also listens on 127.0.0.1, with a certificate for this name.
    pub async fn start_with_tls(name: &str) -> Self {
        let certified = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let settings = [
            "listen_addresses=127.0.0.1",
            "ssl=on",
            "ssl_cert_file=../server.pem",
            "ssl_key_file=../server.key",
        ];
        Self::start_with(settings.map(str::to_owned).to_vec(), |folder| {
            std::fs::write(folder.join("server.pem"), certified.cert.pem()).unwrap();
            let key = folder.join("server.key");
            std::fs::write(&key, certified.signing_key.serialize_pem()).unwrap();
            std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
            let owner = folder.metadata().unwrap().uid();
            chown(&key, Some(owner), Some(owner)).unwrap();
        })
        .await
    }

    async fn start_with(settings: Vec<String>, prepare: impl FnOnce(&Path)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        if path.metadata().unwrap().uid() == 0 {
            chown(path, Some(UNPRIVILEGED), Some(UNPRIVILEGED)).unwrap();
        }
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700)).unwrap();
        let made = unprivileged(&program("initdb"), path)
            .args([
                "--username=picket",
                "--auth=trust",
                "--encoding=UTF8",
                "--locale=C.UTF-8",
                "--no-sync",
                "--pgdata",
            ])
            .arg(path.join("data"))
            .output()
            .unwrap();
        assert!(
            made.status.success(),
            "{}",
            String::from_utf8_lossy(&made.stderr)
        );
        prepare(path);
        // The port is also part of the socket's name, so it is needed without TCP too.
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let mut server = Self {
            child: Self::spawn(path, &settings, port),
            folder,
            settings,
            port,
        };
        server.wait().await;
        server
    }

    fn spawn(path: &Path, settings: &[String], port: u16) -> Child {
        let log = std::fs::File::create(path.join("log")).unwrap();
        unprivileged(&program("postgres"), path)
            .args(["-c", "shared_buffers=32MB", "-p", &port.to_string()])
            .args(settings.iter().flat_map(|setting| ["-c", setting]))
            .arg("-k")
            .arg(path)
            .arg("-D")
            .arg(path.join("data"))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    async fn wait(&mut self) {
        let end = Instant::now() + READY;
        let mut beat = tokio::time::interval(Duration::from_millis(50));
        while tokio_postgres::connect(&self.address("postgres"), NoTls)
            .await
            .is_err()
        {
            let log =
                || std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
            assert!(
                Instant::now() < end && matches!(self.child.try_wait(), Ok(None)),
                "PostgreSQL does not answer: {}",
                log()
            );
            beat.tick().await;
        }
    }

    pub async fn restart(&mut self) {
        self.child = Self::spawn(self.folder.path(), &self.settings, self.port);
        self.wait().await;
    }

    fn address(&self, database: &str) -> String {
        format!(
            "postgresql://picket@{}:{}/{database}",
            self.folder.path().display().to_string().replace('/', "%2F"),
            self.port
        )
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    pub fn certificate(&self) -> PathBuf {
        self.folder.path().join("server.pem")
    }

    /// Creates a database and returns its address.
    pub async fn database(&self, name: &str) -> String {
        let (client, connection) = tokio_postgres::connect(&self.address("postgres"), NoTls)
            .await
            .unwrap();
        tokio::spawn(connection);
        client
            .batch_execute(&format!("CREATE DATABASE {name}"))
            .await
            .unwrap();
        self.address(name)
    }

    /// Kills the server immediately, to simulate a crash.
    pub fn kill(&mut self) {
        // Both calls fail only if the server has already exited.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        self.kill();
    }
}
