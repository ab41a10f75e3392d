//! Runs a command to its end, and checks what it printed.

use crate::wait::eventually_blocking;
use serde_json::Value;
use std::ffi::OsStr;
use std::fmt;
use std::path::PathBuf;
use std::process::Command;

/// Returns the path of one of Picket's programs. Cargo builds only those whose packages are tested.
#[must_use]
pub fn program_path(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let mut candidates = test.ancestors().map(|folder| folder.join(name));
    let program = candidates.find(|program| program.is_file());
    program.unwrap_or_else(|| panic!("{name} is missing; `cargo build --bin {name}` builds it"))
}

/// Splits a line as a shell would.
#[must_use]
pub fn words(line: &str) -> Vec<String> {
    shlex::split(line).expect("every quotation is closed")
}

/// Returns a command whose arguments are the [`words`] of `line`.
pub fn command(program: impl AsRef<OsStr>, line: &str) -> Command {
    let mut command = Command::new(program);
    command.args(words(line));
    command
}

/// Returns a command of the program `picket`.
#[must_use]
pub fn picket(line: &str) -> Command {
    command(program_path("picket"), line)
}

/// Panics unless `text` contains each of `parts`.
#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is missing from: {text}");
    }
}

/// Panics if `text` contains one of `parts`.
#[track_caller]
pub fn assert_lacks(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(!text.contains(part), "`{part}` is in: {text}");
    }
}

/// How a command has ended.
pub struct Outcome {
    command: String,
    /// `None` if a signal has ended it.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Outcome {
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Parses the standard output.
    #[must_use]
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.stdout) {
            Ok(value) => value,
            Err(error) => panic!("{error}: {self}"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} ended with {:?}", self.command, self.code)?;
        write!(f, "{}{}", self.stdout, self.stderr)
    }
}

/// Ways to run a command. If one panics, it shows the command and all that it printed.
pub trait Run {
    /// Accepts any exit status.
    fn run(&mut self) -> Outcome;

    /// Requires this exit status, and `message` in the standard error.
    #[track_caller]
    fn exits(&mut self, code: i32, message: &str) -> Outcome {
        let outcome = self.run();
        assert!(
            outcome.code == Some(code) && outcome.stderr.contains(message),
            "expected the status {code} and `{message}`, but {outcome}"
        );
        outcome
    }

    /// Requires the exit status 1, and `reason` in the standard error.
    #[track_caller]
    fn fails(&mut self, reason: &str) -> Outcome {
        self.exits(1, reason)
    }

    /// Requires success, and returns the standard output.
    #[track_caller]
    fn succeeds(&mut self) -> String {
        self.exits(0, "").stdout
    }

    /// Requires success and `text` in the standard output, which it returns.
    #[track_caller]
    fn prints(&mut self, text: &str) -> String {
        let outcome = self.exits(0, "");
        assert!(
            outcome.stdout.contains(text),
            "expected `{text}`, but {outcome}"
        );
        outcome.stdout
    }

    /// Requires success, and parses the standard output.
    #[track_caller]
    fn json(&mut self) -> Value {
        self.exits(0, "").json()
    }

    /// Parses the standard output if the command succeeds.
    fn try_json(&mut self) -> Option<Value> {
        let outcome = self.run();
        outcome.is_success().then(|| outcome.json())
    }

    /// Repeats the command until it succeeds.
    fn eventually_succeeds(&mut self) -> Outcome {
        self.eventually_prints("")
    }

    /// Repeats the command until it succeeds with `text` in its standard output.
    fn eventually_prints(&mut self, text: &str) -> Outcome {
        eventually_blocking(&format!("a command succeeds and prints `{text}`"), || {
            let outcome = self.run();
            if outcome.is_success() && outcome.stdout.contains(text) {
                Ok(outcome)
            } else {
                Err(outcome)
            }
        })
    }
}

impl Run for Command {
    fn run(&mut self) -> Outcome {
        let command = format!("{self:?}");
        let output = self.output();
        let output = output.unwrap_or_else(|error| panic!("{command}: {error}"));
        Outcome {
            command,
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).expect("the output is UTF-8"),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}
