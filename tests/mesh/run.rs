//! Runs a demo as a child process and gives tests access to it.

use nix::sys::signal::Signal;
use picket::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Returns the path of one of Picket's programs. Cargo builds only those whose packages are tested.
pub fn program_path(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let mut candidates = test.ancestors().map(|directory| directory.join(name));
    (candidates.find(|program| program.is_file()))
        .unwrap_or_else(|| panic!("{name} is missing; `cargo build --bin {name}` builds it"))
}

pub fn picket() -> Command {
    Command::new(program_path("picket"))
}

/// Runs a command that must succeed, and returns what it printed.
pub fn run_successfully(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {error}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that must fail with an error that contains `reason`.
pub fn assert_fails(command: &mut Command, reason: &str) {
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && error.contains(reason),
        "{command:?}: {error}"
    );
}

/// Returns a free port. It is below 32768, where the ports of outgoing connections begin.
pub fn free_port() -> u16 {
    let is_free = |port: &u16| std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok();
    std::iter::repeat_with(|| rand::random_range(10_000_u16..32_768))
        .find(is_free)
        .unwrap()
}

/// A running demo, which ends when this value is dropped.
pub struct DemoRun {
    child: Child,
    folder: tempfile::TempDir,
    pub dashboard: String,
}

impl DemoRun {
    /// Starts a demo that runs until it is dropped.
    pub fn start(scenario: &str, seed: u64) -> Self {
        Self::start_with(scenario, seed, &[])
    }

    /// Same as [`Self::start`], with additional environment variables for every process.
    pub fn start_with(scenario: &str, seed: u64, variables: &[(&str, &std::ffi::OsStr)]) -> Self {
        Self::spawn(scenario, seed, variables, &["--unattended"])
    }

    /// Starts a demo that leaves one approval to its visitor.
    pub fn attended(scenario: &str, seed: u64) -> Self {
        Self::spawn(scenario, seed, &[], &["--attended"])
    }

    /// Starts a demo with these further options.
    pub fn spawn(
        scenario: &str,
        seed: u64,
        variables: &[(&str, &std::ffi::OsStr)],
        options: &[&str],
    ) -> Self {
        // `picket demo` starts this program.
        program_path("picket-lab");
        picket_tls::install();
        let folder = tempfile::tempdir().unwrap();
        let dashboard = format!("127.0.0.1:{}", free_port());
        let log = std::fs::File::create(folder.path().join("demo.log")).unwrap();
        let child = picket()
            .args([
                "demo",
                "--scenario",
                scenario,
                "--seed",
                &seed.to_string(),
                "--seconds",
                "300",
                "--listen",
                &dashboard,
                "--dir",
            ])
            .arg(folder.path().join("run"))
            .args(options)
            .env("PICKET_SUPERVISED", "1")
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Self {
            child,
            folder,
            dashboard,
        }
    }

    pub fn dir(&self) -> PathBuf {
        self.folder.path().join("run")
    }

    /// Returns the token of the dashboard's link; empty until there is one.
    pub fn dashboard_token(&self) -> String {
        let token = std::fs::read_to_string(self.dir().join("data/dashboard/token"));
        token.unwrap_or_default().trim().to_owned()
    }

    /// Returns the demo's output and the ends of its logs, for the messages of failed assertions.
    pub fn output_text(&self) -> String {
        let mut printed =
            std::fs::read_to_string(self.folder.path().join("demo.log")).unwrap_or_default();
        for entry in std::fs::read_dir(self.dir().join("logs"))
            .into_iter()
            .flatten()
            .filter_map(Result::ok)
        {
            let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
            let tail: Vec<_> = text.lines().rev().take(5).collect();
            printed += &format!(
                "\n== {}\n{}",
                entry.file_name().display(),
                tail.into_iter().rev().collect::<Vec<_>>().join("\n")
            );
        }
        let bus = std::fs::read_to_string(self.dir().join("data/nats/nats-server.log"));
        printed + "\n== nats-server.log\n" + &bus.unwrap_or_default()
    }

    /// Returns a client that acts as the operator. Waits until the coordinator answers.
    pub async fn operator_client(&self) -> CoordinatorClient {
        let config = self.dir().join("picket.yaml");
        let client = self
            .wait_until(
                "the configuration is written",
                Duration::from_secs(90),
                async || {
                    // The certificates are written before the configuration, so they are complete.
                    let wiring = config
                        .exists()
                        .then(|| Wiring::load(&config).ok())
                        .flatten()?;
                    wiring
                        .coordinator_client(&Principal::Human("operator".into()))
                        .ok()
                },
            )
            .await;
        self.wait_until(
            "the coordinator answers",
            Duration::from_secs(60),
            async || client.status().await.ok(),
        )
        .await;
        client
    }

    /// Polls until `poll` returns a value, with a timeout.
    pub async fn wait_until<T>(
        &self,
        what: &str,
        within: Duration,
        mut poll: impl AsyncFnMut() -> Option<T>,
    ) -> T {
        let end = Instant::now() + within;
        let mut beat = tokio::time::interval(Duration::from_millis(100));
        loop {
            if let Some(found) = poll().await {
                return found;
            }
            assert!(
                Instant::now() < end,
                "timed out after {} s waiting for: {what}\n{}",
                within.as_secs(),
                self.output_text()
            );
            beat.tick().await;
        }
    }

    /// Returns the current entry of the only action in the ledger, if there is one.
    pub async fn first_action_entry(&self, operator: &CoordinatorClient) -> Option<LedgerEntry> {
        operator
            .entries(10)
            .await
            .ok()?
            .into_iter()
            .find(|e| e.parent.is_none() && !e.history.is_empty())
    }

    /// Kills a process with SIGKILL.
    pub fn sigkill(&self, part: &str) {
        self.send_signal(part, Signal::SIGKILL);
    }

    /// Sends a signal to a process.
    pub fn send_signal(&self, part: &str, signal: Signal) {
        let pid = std::fs::read_to_string(self.dir().join("pids").join(part))
            .unwrap_or_else(|e| panic!("no process {part}: {e}"));
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid.parse().unwrap()), signal).unwrap();
    }

    /// Runs a Picket command with this run's configuration.
    pub fn command(&self, args: &[&str]) -> Output {
        picket()
            .arg("--config")
            .arg(self.dir().join("picket.yaml"))
            .args(args)
            .output()
            .unwrap()
    }

    /// Reads an object of a simulated cluster. It uses the actuator's credentials, because the
    /// observer's only allow lists.
    pub async fn read_cluster_object(&self, cluster: &str, path: &str) -> serde_json::Value {
        let wiring = Wiring::load(&self.dir().join("picket.yaml")).unwrap();
        let cluster = wiring.cluster_config(cluster).unwrap();
        let token = std::fs::read_to_string(Path::new(&cluster.write_token_file)).unwrap();
        let answer = reqwest::Client::new()
            .get(format!("{}{path}", cluster.api_url))
            .bearer_auth(token.trim())
            .send()
            .await
            .unwrap();
        answer.json().await.unwrap()
    }
}

impl Drop for DemoRun {
    fn drop(&mut self) {
        // The demo ends itself and its children when its standard input is closed.
        drop(self.child.stdin.take());
        let end = Instant::now() + Duration::from_secs(15);
        while Instant::now() < end {
            if matches!(self.child.try_wait(), Ok(Some(_))) {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
