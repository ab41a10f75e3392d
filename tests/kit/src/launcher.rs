//! Starts real processes in a temporary folder, and ends them with the test.

use crate::command::{command, program_path, words};
use crate::wait::{Attempt, pause_after};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A whole mesh needs minutes to find and repair a fault on a busy machine.
const MESH_TIMEOUT: Duration = Duration::from_secs(280);
/// How long a process may take to end before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
const LOG_LINES_SHOWN: usize = 25;

/// Returns a free port that this process has not returned before. It is below 32768, where the ports
/// of outgoing connections begin.
#[must_use]
pub fn free_port() -> u16 {
    static RETURNED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        let port = 10_000 + (RandomState::new().hash_one(()) % 22_768) as u16;
        let is_free = std::net::TcpListener::bind(("127.0.0.1", port)).is_ok();
        if is_free && RETURNED.lock().unwrap().insert(port) {
            return port;
        }
    }
}

/// Returns a loopback address with a [`free_port`].
#[must_use]
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Returns the files in a folder and in those below it. It follows no link.
#[must_use]
pub fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(files_below(&entry.path()));
        } else {
            files.push(entry.path());
        }
    }
    files
}

struct Process {
    child: Child,
    /// Such a process ends itself and its children when its standard input is closed.
    is_supervisor: bool,
}

impl Process {
    fn wait_or_kill(&mut self) -> ExitStatus {
        let began = Instant::now();
        while began.elapsed() < EXIT_TIMEOUT && matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(20));
        }
        self.kill()
    }

    fn kill(&mut self) -> ExitStatus {
        // This fails only if the process has ended.
        _ = self.child.kill();
        self.child.wait().expect("the process is a child")
    }
}

/// A temporary folder and the processes that were started for it, each under a name.
///
/// Dropping it ends them. If the test has failed, it also prints the end of each log.
pub struct Launcher {
    /// The configuration of [`Self::picket`], relative to the folder.
    pub config: String,
    running: Mutex<BTreeMap<String, Process>>,
    folder: tempfile::TempDir,
}

impl Default for Launcher {
    fn default() -> Self {
        Self::with_config("picket.yaml")
    }
}

impl Launcher {
    #[must_use]
    pub fn with_config(config: &str) -> Self {
        Self {
            config: config.to_owned(),
            running: Mutex::default(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    pub fn config_path(&self) -> PathBuf {
        self.path(&self.config)
    }

    /// Writes a file, and creates the folders above it.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), contents).unwrap();
    }

    /// Returns the text of a file; empty if there is none.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Returns a command that runs in the folder.
    pub fn command(&self, program: impl AsRef<OsStr>, line: &str) -> Command {
        let mut command = command(program, line);
        command.current_dir(self.folder());
        command
    }

    /// Returns a command of `picket` that runs in the folder, with [`Self::config`].
    pub fn picket(&self, line: &str) -> Command {
        let mut command = self.command(program_path("picket"), "--config");
        command.arg(&self.config).args(words(line));
        command.env("XDG_CONFIG_HOME", self.folder());
        command
    }

    /// Returns a command of `picket` that runs in the folder, and names no configuration.
    pub fn bare_picket(&self, line: &str) -> Command {
        self.command(program_path("picket"), line)
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<String, Process>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a process. It appends its standard output to `NAME.out`, and its errors to `NAME.log`.
    pub fn start(&self, name: &str, command: &mut Command) {
        self.spawn(name, command, false);
    }

    /// Starts a command of Picket that has children, such as `demo`, `up` or `bus`.
    pub fn start_supervisor(&self, name: &str, command: &mut Command) {
        self.spawn(name, command.env("PICKET_SUPERVISED", "1"), true);
    }

    fn spawn(&self, name: &str, command: &mut Command, is_supervisor: bool) {
        assert!(!self.is_started(name), "{name} is already running");
        let append = |extension: &str| {
            let path = self.path(&format!("{name}.{extension}"));
            let file = File::options().create(true).append(true).open(path);
            file.unwrap()
        };
        command.stdin(Stdio::piped());
        let child = command.stdout(append("out")).stderr(append("log")).spawn();
        let process = Process {
            child: child.unwrap_or_else(|error| panic!("{command:?}: {error}")),
            is_supervisor,
        };
        self.running().insert(name.to_owned(), process);
    }

    /// Returns true from the start of a process until it is stopped or killed.
    pub fn is_started(&self, name: &str) -> bool {
        self.running().contains_key(name)
    }

    /// Returns the status of a process that has ended by itself.
    pub fn exit_status(&self, name: &str) -> Option<ExitStatus> {
        self.running().get_mut(name)?.child.try_wait().unwrap()
    }

    /// Returns the id of a process, which may also be the child of a supervisor.
    pub fn pid(&self, name: &str) -> Option<u32> {
        let own = self.running().get(name).map(|process| process.child.id());
        let file = self.config_path().with_file_name("pids").join(name);
        own.or_else(|| fs::read_to_string(file).ok()?.parse().ok())
    }

    /// Sends a signal to a process that [`Self::pid`] knows.
    pub fn signal(&self, name: &str, signal: Signal) {
        let pid = self.pid(name);
        let pid = pid.unwrap_or_else(|| panic!("there is no process {name}"));
        kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
    }

    /// Kills a process with SIGKILL. A supervisor starts its child again.
    pub fn kill(&self, name: &str) {
        let own = self.running().remove(name);
        match own {
            Some(mut process) => _ = process.kill(),
            None => self.signal(name, Signal::SIGKILL),
        }
    }

    /// Asks a process to end, and waits for that.
    pub fn stop(&self, name: &str) -> ExitStatus {
        let mut process = self.running().remove(name).expect("it was started");
        if process.is_supervisor {
            drop(process.child.stdin.take());
        } else {
            let pid = Pid::from_raw(process.child.id().cast_signed());
            kill(pid, Signal::SIGTERM).unwrap();
        }
        process.wait_or_kill()
    }

    /// Like [`crate::eventually`], with the patience for a whole mesh. Gives up as soon as a process
    /// has ended by itself.
    pub async fn until<A: Attempt>(
        &self,
        what: &str,
        mut attempt: impl AsyncFnMut() -> A,
    ) -> A::Value {
        let began = Instant::now();
        loop {
            match attempt().await.into_result() {
                Ok(value) => return value,
                Err(why) => self.assert_worth_waiting(began, &format!("{what}{why}")),
            }
            tokio::time::sleep(pause_after(began.elapsed())).await;
        }
    }

    fn assert_worth_waiting(&self, began: Instant, what: &str) {
        let is_in_time = began.elapsed() < MESH_TIMEOUT;
        assert!(is_in_time, "not within {MESH_TIMEOUT:?}: {what}");
        for (name, process) in self.running().iter_mut() {
            if let Ok(Some(status)) = process.child.try_wait() {
                panic!("{name} has ended with {status} before: {what}");
            }
        }
    }

    /// Returns the last `lines` of all that processes have written below the folder.
    pub fn logs(&self, lines: usize) -> String {
        let mut text = String::new();
        for file in files_below(self.folder()) {
            if matches!(
                file.extension().and_then(OsStr::to_str),
                Some("log" | "out")
            ) {
                let log = fs::read_to_string(&file).unwrap_or_default();
                let all: Vec<_> = log.lines().collect();
                let end = all[all.len().saturating_sub(lines)..].join("\n");
                if !end.is_empty() {
                    text += &format!("== {}\n{end}\n", file.display());
                }
            }
        }
        text
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs(LOG_LINES_SHOWN));
        }
        for process in self.running().values_mut() {
            if process.is_supervisor {
                drop(process.child.stdin.take());
                process.wait_or_kill();
            } else {
                process.kill();
            }
        }
    }
}
