//! Builds the test programs, runs them and counts their results.

use crate::cargo::{cargo, remove_package_env, with_clippy, workspace};
use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A program that runs tests.
#[derive(Debug, PartialEq, Eq)]
pub struct TestProgram {
    /// The path of its main source file in the workspace; it is different for each program.
    pub source: String,
    /// The name of its target.
    pub name: String,
    executable: PathBuf,
    folder: PathBuf,
}

impl TestProgram {
    /// Returns a command that starts the program as cargo would.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        remove_package_env(&mut command);
        command.env("CARGO_MANIFEST_DIR", &self.folder);
        command.current_dir(&self.folder);
        command
    }

    /// Returns the names of its ignored tests, each with the reason.
    ///
    /// # Errors
    /// Returns an error if the program does not list them.
    pub fn ignored(&self) -> Result<Vec<(String, String)>> {
        let ask = |arguments: &[&str]| {
            let output = self.command().args(arguments).output()?;
            ensure!(output.status.success(), "cannot list the tests");
            Ok(String::from_utf8(output.stdout)?)
        };
        let listed = ask(&["--list", "--ignored"])?;
        let names = Vec::from_iter(listed.lines().filter_map(|l| l.strip_suffix(": test")));
        if names.is_empty() {
            return Ok(Vec::new());
        }
        // Only a run prints the reasons. This one selects nothing but ignored tests.
        let printed = ask(&[&["--exact"], &names[..]].concat())?;
        let with_reason = |name: &&str| {
            let start = format!("test {name} ... ignored, ");
            let reason = printed.lines().find_map(|line| line.strip_prefix(&start));
            let reason = reason.with_context(|| format!("{name} is ignored without a reason"))?;
            Ok(((*name).to_owned(), reason.to_owned()))
        };
        names.iter().map(with_reason).collect()
    }
}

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
    name: String,
    src_path: PathBuf,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds and lints the selected packages, and returns their test programs.
///
/// # Errors
/// Returns an error if something does not compile or a lint warns.
pub fn build(selection: &[&str]) -> Result<Vec<TestProgram>> {
    let mut child = with_clippy(cargo())
        .args(["test", "--locked", "--no-run", "--message-format=json"])
        .args(selection)
        .current_dir(workspace())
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
    let Target {
        name,
        src_path: source,
    } = message.target.context("missing target")?;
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
    Ok(Some(TestProgram {
        source,
        name,
        executable,
        folder,
    }))
}

/// Numbers of tests by result.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TestCounts {
    pub passed: usize,
    /// Tests that failed, plus commands that ended with an error but reported no failed test.
    pub failed: usize,
    pub ignored: usize,
}

impl TestCounts {
    /// Runs a command, passes its output on, and adds the results that it reports.
    ///
    /// # Errors
    /// Returns an error if the command cannot be started.
    pub fn run(&mut self, mut command: Command) -> Result<()> {
        let (output, writer) = std::io::pipe()?;
        command.stdin(Stdio::null());
        let child = command.stdout(writer.try_clone()?).stderr(writer).spawn();
        let mut child = child.with_context(|| format!("cannot run {:?}", command.get_program()))?;
        // The command holds copies of the pipe's writing end; the reader would wait for them for ever.
        drop(command);
        let failed_before = self.failed;
        for line in BufReader::new(output).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            println!("{line}");
            self.add_line(&line);
        }
        if !child.wait()?.success() {
            self.failed = self.failed.max(failed_before + 1);
        }
        Ok(())
    }

    /// Reads the last line of Rust's test harness, or of nextest.
    fn add_line(&mut self, line: &str) {
        if !line.starts_with("test result: ") && !line.starts_with("     Summary [") {
            return;
        }
        let words = Vec::from_iter(line.split([' ', ';', ',']));
        for pair in words.windows(2) {
            match (pair[0].parse::<usize>(), pair[1]) {
                (Ok(count), "passed") => self.passed += count,
                (Ok(count), "failed" | "timed") => self.failed += count,
                (Ok(count), "ignored") => self.ignored += count,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
                name: "b".into(),
                executable: "/t/b-12".into(),
                folder: "/w/a".into(),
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
    fn sums_up_results_and_counts_a_crash_as_a_failure() {
        let mut counts = TestCounts::default();
        for script in [
            "echo 'test result: ok. 2 passed; 0 failed; 1 ignored; 9 filtered out'",
            "echo '     Summary [ 1.0s] 8 tests run: 3 passed (1 slow), 4 failed, 1 timed out, 6 skipped' >&2; exit 1",
            "exit 3",
        ] {
            let mut shell = Command::new("sh");
            shell.args(["-c", script]);
            counts.run(shell).unwrap();
        }
        assert_eq!((counts.passed, counts.failed, counts.ignored), (5, 6, 1));
    }
}
