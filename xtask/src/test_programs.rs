//! Builds all test programs at once and runs them in parallel.
//!
//! Cargo runs them one after another, which leaves most cores idle. Tests that talk to real
//! processes have timeouts and would disturb each other, so only one of them runs at a time. Tests
//! that only compute run beside it with low priority. nextest would start a process for each test,
//! and each would build again what the tests of a program share.

use crate::cargo::{cargo, remove_package_env, workspace};
use crate::compiler;
use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// Number of lines shown of a failed program's output.
const TAIL_LINES: usize = 400;

/// A program that runs tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestProgram {
    /// The path of its main source file in the workspace; it is different for each program.
    pub source: String,
    command: Vec<PathBuf>,
    folder: PathBuf,
    environment: Vec<(&'static str, PathBuf)>,
}

impl TestProgram {
    /// Adds arguments for the test harness, such as a filter.
    pub fn with_arguments(mut self, arguments: &[&str]) -> Self {
        self.command.extend(arguments.iter().map(PathBuf::from));
        self
    }

    /// Returns the names of its tests, including the ignored ones.
    ///
    /// # Errors
    /// Returns an error if the program does not list them.
    pub fn list(&self) -> Result<Vec<String>> {
        let program = self.command.first().context("the command is empty")?;
        let output = Command::new(program).arg("--list").output()?;
        ensure!(
            output.status.success(),
            "`--list` ended with {}",
            output.status
        );
        let printed = String::from_utf8(output.stdout)?;
        let names = printed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }

    /// Makes the program leave out the test with exactly this name. It is then counted nowhere.
    pub fn skip(&mut self, test: &str) {
        // The harness refuses a second `--exact`.
        if !self.command.contains(&"--exact".into()) {
            self.command.push("--exact".into());
        }
        self.command.extend(["--skip", test].map(PathBuf::from));
    }
}

/// The environment variable that makes cargo compile the workspace through another program.
const RUSTC_WRAPPER_VARIABLE: &str = "RUSTC_WORKSPACE_WRAPPER";

/// A message that cargo prints while it builds. The fields depend on `reason`.
#[derive(Deserialize)]
struct Message {
    reason: String,
    manifest_path: Option<PathBuf>,
    target: Option<Target>,
    profile: Option<Profile>,
    executable: Option<PathBuf>,
    message: Option<Diagnostic>,
}

#[derive(Deserialize)]
struct Diagnostic {
    level: String,
    rendered: Option<String>,
}

#[derive(Deserialize)]
struct Target {
    src_path: PathBuf,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the selected packages and returns their test programs. Clippy's driver compiles them: it
/// is the compiler with additional lints, so no separate run of `cargo clippy` is needed, which
/// would check every dependency again.
///
/// # Errors
/// Returns an error if something does not compile or a lint warns.
pub fn build(selection: &[&str]) -> Result<Vec<TestProgram>> {
    let mut child = cargo()
        .args(["test", "--locked", "--no-run", "--message-format=json"])
        .args(selection)
        .env(RUSTC_WRAPPER_VARIABLE, compiler::wrapper())
        .stdout(Stdio::piped())
        .spawn()
        .context("cargo cannot be run")?;
    let root = workspace();
    let (mut programs, mut warnings) = (Vec::new(), 0_u32);
    for line in child
        .stdout
        .take()
        .into_iter()
        .flat_map(|messages| BufReader::new(messages).lines())
    {
        let line = line?;
        let message: Message = serde_json::from_str(&line)
            .with_context(|| format!("unexpected cargo message: {line}"))?;
        if let Some(Diagnostic { level, rendered }) = &message.message {
            eprintln!("{}", rendered.as_deref().unwrap_or_default());
            warnings += u32::from(level == "warning");
        }
        programs.extend(
            test_program_from_message(message, &root)
                .with_context(|| format!("unexpected cargo message: {line}"))?,
        );
    }
    ensure!(
        child.wait()?.success(),
        "the tests do not compile: cargo test {}",
        selection.join(" ")
    );
    ensure!(warnings == 0, "the build has warnings; see above");
    Ok(programs)
}

/// Returns the test program that a message announces, or `None` if it announces none.
fn test_program_from_message(message: Message, root: &Path) -> Result<Option<TestProgram>> {
    if message.reason != "compiler-artifact" || !message.profile.is_some_and(|profile| profile.test)
    {
        return Ok(None);
    }
    let Some(executable) = message.executable else {
        return Ok(None);
    };
    let source = message.target.context("missing target")?.src_path;
    let manifest = message.manifest_path.context("missing manifest path")?;
    let folder = manifest
        .parent()
        .context("the manifest has no parent folder")?
        .to_path_buf();
    let source = source
        .strip_prefix(root)
        .unwrap_or(&source)
        .to_string_lossy()
        .into_owned();
    // Cargo sets this variable for tests, and some use it to find files. It must not be set
    // where cargo itself runs, because ring's build script depends on it and everything that
    // uses ring would be rebuilt.
    let environment = vec![("CARGO_MANIFEST_DIR", folder.clone())];
    Ok(Some(TestProgram {
        source,
        command: vec![executable],
        folder,
        environment,
    }))
}

/// Returns a cargo command as a program, so that it can run beside the tests.
pub fn cargo_command(name: &str, arguments: &[&str]) -> TestProgram {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    TestProgram {
        source: name.to_owned(),
        command: std::iter::once(PathBuf::from(program))
            .chain(arguments.iter().map(PathBuf::from))
            .collect(),
        folder: workspace(),
        // Use the same compiler wrapper as the tests, or cargo would compile the workspace again.
        environment: vec![(RUSTC_WRAPPER_VARIABLE, compiler::wrapper())],
    }
}

/// How to run the programs.
pub struct Options<'a> {
    /// Sources of the programs that only compute, the longest first. They run beside
    /// others with low priority.
    pub cpu_bound: &'a [&'a str],
    /// Environment variables for every program.
    pub environment: Vec<(&'a str, PathBuf)>,
    /// Environment variables for single programs: source, variable and value.
    pub settings: &'a [(&'a str, &'a str, &'a str)],
    /// A program that runs longer is killed.
    pub limit: Duration,
    /// Number of programs that run at the same time.
    pub workers: usize,
}

/// Numbers of tests by result.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TestCounts {
    pub passed: u64,
    /// Tests that failed, plus programs that ended with an error but reported no failed test.
    pub failed: u64,
    pub ignored: u64,
}

impl TestCounts {
    fn add(&mut self, other: &Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.ignored += other.ignored;
    }
}

/// Programs that have not started yet.
struct ProgramQueue {
    cpu_bound: VecDeque<TestProgram>,
    timed: VecDeque<TestProgram>,
    timed_is_running: bool,
}

impl ProgramQueue {
    fn new(programs: Vec<TestProgram>, cpu_bound: &[&str]) -> Self {
        let rank = |program: &TestProgram| {
            cpu_bound
                .iter()
                .position(|source| *source == program.source)
        };
        let (mut computes, timed): (Vec<_>, Vec<_>) = programs
            .into_iter()
            .partition(|program| rank(program).is_some());
        computes.sort_by_key(rank);
        Self {
            cpu_bound: computes.into(),
            timed: timed.into(),
            timed_is_running: false,
        }
    }

    /// Returns the next program, and true if it only computes. Returns `None` if only programs with
    /// timeouts are left and one of them is running.
    fn next(&mut self) -> Option<(TestProgram, bool)> {
        if !self.timed_is_running
            && let Some(program) = self.timed.pop_front()
        {
            self.timed_is_running = true;
            return Some((program, false));
        }
        self.cpu_bound.pop_front().map(|program| (program, true))
    }
}

/// Runs the programs and prints the end of a program's output if it fails.
///
/// # Errors
/// Returns an error if a program cannot be started, or if `cpu_bound` names one that was not built.
pub fn run(programs: Vec<TestProgram>, options: &Options<'_>) -> Result<TestCounts> {
    for source in options.cpu_bound {
        ensure!(
            programs.iter().any(|program| program.source == *source),
            "no test program is built from {source}; was it renamed?"
        );
    }
    let waiting = Mutex::new(ProgramQueue::new(programs, options.cpu_bound));
    let total = Mutex::new(TestCounts::default());
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..options.workers)
            .map(|_| scope.spawn(|| run_queued_programs(&waiting, &total, options)))
            .collect();
        workers.into_iter().try_for_each(|worker| {
            worker
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })?;
    Ok(total.into_inner().unwrap_or_else(PoisonError::into_inner))
}

fn run_queued_programs(
    waiting: &Mutex<ProgramQueue>,
    total: &Mutex<TestCounts>,
    options: &Options<'_>,
) -> Result<()> {
    let lock = || waiting.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        // In the condition of a `while let`, the lock would be held while the program runs.
        let next = lock().next();
        let Some((program, computes)) = next else {
            return Ok(());
        };
        let begun = Instant::now();
        let ended = run_one(&program, computes, options);
        if !computes {
            lock().timed_is_running = false;
        }
        let (success, output) =
            ended.with_context(|| format!("cannot run the tests of {}", program.source))?;
        let mut tally = parse_test_counts(&output);
        if !success && tally.failed == 0 {
            tally.failed = 1;
        }
        let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
        total.add(&tally);
        let TestCounts { passed, failed, .. } = tally;
        println!(
            "{:>7.1} s  {passed:>4} passed  {failed} failed  {}",
            begun.elapsed().as_secs_f64(),
            program.source
        );
        if !success {
            println!("{}", failure_output(&output));
        }
    }
}

/// Returns whether the program succeeded, and its output.
fn run_one(program: &TestProgram, computes: bool, options: &Options<'_>) -> Result<(bool, String)> {
    let mut words = program.command.iter();
    let mut command = if computes {
        let mut nice = Command::new("nice");
        nice.arg("-n").arg("15");
        nice
    } else {
        Command::new(words.next().context("the command is empty")?)
    };
    remove_package_env(&mut command);
    let settings = options
        .settings
        .iter()
        .filter(|(source, ..)| *source == program.source);
    let (mut reader, writer) = std::io::pipe()?;
    command
        .args(words)
        .current_dir(&program.folder)
        .envs(
            program
                .environment
                .iter()
                .map(|(name, value)| (name, value)),
        )
        .envs(
            options
                .environment
                .iter()
                .map(|(name, value)| (name, value)),
        )
        .envs(settings.map(|(_, name, value)| (name, value)))
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let mut child = command.spawn()?;
    // The command holds copies of the pipe's writing end; the reader would wait for them for ever.
    drop(command);
    let (send, all) = mpsc::sync_channel(1);
    std::thread::spawn(move || {
        let mut output = Vec::new();
        let read = reader.read_to_end(&mut output);
        _ = send.send(read.map(|_| String::from_utf8_lossy(&output).into_owned()));
    });
    match all.recv_timeout(options.limit) {
        Ok(output) => Ok((child.wait()?.success(), output?)),
        Err(_) => {
            child.kill()?;
            child.wait()?;
            Ok((
                false,
                format!("timed out after {} minutes", options.limit.as_secs() / 60),
            ))
        }
    }
}

/// Adds up the result lines: `test result: ok. 3 passed; 0 failed; 1 ignored; …`.
fn parse_test_counts(output: &str) -> TestCounts {
    let mut total = TestCounts::default();
    for line in output
        .lines()
        .filter_map(|line| line.strip_prefix("test result: "))
    {
        let count = |what: &str| {
            let words: Vec<_> = line
                .split([' ', ';'])
                .filter(|word| !word.is_empty())
                .collect();
            let at = words.iter().position(|word| *word == what)?;
            words.get(at.checked_sub(1)?)?.parse::<u64>().ok()
        };
        total.add(&TestCounts {
            passed: count("passed").unwrap_or(0),
            failed: count("failed").unwrap_or(0),
            ignored: count("ignored").unwrap_or(0),
        });
    }
    total
}

/// Returns what a failed program printed about its failures, or else the end of its output.
fn failure_output(output: &str) -> String {
    let about = output
        .find("\nfailures:\n")
        .map_or(output, |at| &output[at..]);
    let lines: Vec<_> = about.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell_test_program(source: &str, text: &str) -> TestProgram {
        TestProgram {
            source: source.to_owned(),
            command: ["sh", "-c", text].map(PathBuf::from).into(),
            folder: workspace(),
            environment: Vec::new(),
        }
    }

    fn options<'a>(cpu_bound: &'a [&'a str]) -> Options<'a> {
        Options {
            cpu_bound,
            environment: Vec::new(),
            settings: &[],
            limit: Duration::from_secs(60),
            workers: 2,
        }
    }

    #[test]
    fn finds_test_programs_in_cargo_messages() {
        let root = Path::new("/w");
        let artifact = |test: bool, executable: &str| {
            format!(
                r#"{{"reason":"compiler-artifact","package_id":"path+file:///w/a#0.1.0","manifest_path":"/w/a/Cargo.toml","target":{{"kind":["test"],"name":"b","src_path":"/w/a/tests/b.rs"}},"profile":{{"opt_level":"1","test":{test}}},"executable":{executable},"fresh":true}}"#
            )
        };
        let parse_line = |line: &str| {
            test_program_from_message(serde_json::from_str(line).unwrap(), root).unwrap()
        };
        let found = parse_line(&artifact(true, r#""/t/b-12""#)).unwrap();
        assert_eq!(
            found,
            TestProgram {
                source: "a/tests/b.rs".into(),
                command: vec!["/t/b-12".into()],
                folder: "/w/a".into(),
                environment: vec![("CARGO_MANIFEST_DIR", "/w/a".into())]
            }
        );
        assert_eq!(parse_line(&artifact(false, r#""/t/b""#)), None);
        assert_eq!(parse_line(&artifact(false, "null")), None);
        assert_eq!(
            parse_line(r#"{"reason":"build-finished","success":true}"#),
            None
        );
    }

    #[test]
    fn results_are_summed_up() {
        let output = "running 2 tests\n\ntest result: ok. 2 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s\n\
                      test result: FAILED. 3 passed; 4 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s\n";
        assert_eq!(
            parse_test_counts(output),
            TestCounts {
                passed: 5,
                failed: 4,
                ignored: 1
            }
        );
        assert_eq!(
            parse_test_counts("Segmentation fault"),
            TestCounts::default()
        );
    }

    #[test]
    fn schedules_timed_programs_serially_and_longest_first() {
        let [a, b, short, long] =
            ["a", "b", "short", "long"].map(|source| shell_test_program(source, ""));
        let mut waiting = ProgramQueue::new(
            vec![a.clone(), b.clone(), short.clone(), long.clone()],
            &["long", "short"],
        );
        assert_eq!(waiting.next(), Some((a, false)));
        assert_eq!(waiting.next(), Some((long, true)));
        waiting.timed_is_running = false;
        assert_eq!(waiting.next(), Some((b, false)));
        assert_eq!(waiting.next(), Some((short, true)));
        assert_eq!(waiting.next(), None);
    }

    #[test]
    fn counts_crash_as_failure() {
        let passes = shell_test_program(
            "passes",
            "echo 'test result: ok. 7 passed; 0 failed; 0 ignored'",
        );
        let crashes = shell_test_program("crashes", "exit 3");
        let tally = run(vec![passes.clone(), crashes], &options(&["passes"])).unwrap();
        assert_eq!(
            tally,
            TestCounts {
                passed: 7,
                failed: 1,
                ignored: 0
            }
        );
        assert!(run(vec![passes], &options(&["renamed"])).is_err());
    }

    #[test]
    fn skipped_tests_do_not_count_as_passed() {
        let mut own = TestProgram {
            command: vec![std::env::current_exe().unwrap()],
            ..shell_test_program("own", "")
        };
        for test in own.list().unwrap() {
            if !test.ends_with("::results_are_summed_up") {
                own.skip(&test);
            }
        }
        own.skip("test_programs::tests::results");
        let tally = run(vec![own], &options(&[])).unwrap();
        assert_eq!((tally.passed, tally.failed, tally.ignored), (1, 0, 0));
    }

    #[test]
    fn kills_program_after_timeout() {
        let hangs = shell_test_program("hangs", "exec cat /dev/zero > /dev/null");
        let tally = run(
            vec![hangs],
            &Options {
                limit: Duration::from_millis(200),
                ..options(&[])
            },
        )
        .unwrap();
        assert_eq!(
            tally,
            TestCounts {
                passed: 0,
                failed: 1,
                ignored: 0
            }
        );
    }
}
