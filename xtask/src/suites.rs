//! `cargo xtask test` and `cargo xtask check`: define what each runs, and print
//! how long each stage took.

mod changes;
mod linters;
mod machine;
mod needs;

use crate::cached_packages::Packages;
use crate::cargo::{cargo, target_directory, with_clippy, workspace};
use crate::test_programs::{self, TestCounts, TestProgram};
use crate::{dashboard, model, packages, python};
use anyhow::{Context as _, Result, ensure};
use changes::{changed_files, changed_packages, git};
use machine::Machine;
use needs::{LeftOut, Missing, Need};
use std::process::Command;
use std::time::{Duration, Instant};

/// Every package except the dashboard page and this one.
const PRODUCT_SELECTION_ARGS: &[&str] = &[
    "--workspace",
    "--exclude=picket-dashboard-ui",
    "--exclude=xtask",
];
/// The default run builds the configuration that ships, and leaves out the packages whose tests
/// check no code of it.
const DEFAULT_RUN_ARGS: &[&str] = &[
    "--exclude=picket-evaluation",
    "--exclude=picket-protocol-model",
];
/// Planted faults stay off until a test turns one on.
const THOROUGH_RUN_ARGS: &[&str] = &[
    "--features=picket-mesh-simulation/planted-faults,picket/etcd-client",
    "--config=.config/thorough.toml",
];
/// With this package in a selection, cargo reuses the dependencies of the other builds.
const SHARED_FEATURES_ARGS: &[&str] = &["--package", "picket-shared-features"];
/// xtask is built separately, so that its dependencies have the same features as in the build of
/// `cargo xtask` and are not compiled again.
const XTASK_SELECTION_ARGS: &[&str] = &["--package", "xtask"];
/// Lints the program of xtask that the tests do not build.
const REMAINING_LINT_ARGS: &[&str] = &[
    "clippy",
    "--locked",
    "--package=xtask",
    "--features=xtask/bindgen",
    "--",
    "--deny",
    "warnings",
];
/// The page is linted for this machine, so the tests need no compiler for WebAssembly.
const PAGE_LINT_ARGS: &[&str] = &[
    "clippy",
    "--locked",
    "--package=picket-dashboard-ui",
    "--",
    "--deny",
    "warnings",
];
const BIOME: Packages = Packages::Node(
    "node-biome",
    r#"{"dependencies": {"@biomejs/biome": "2.6.13"}}"#,
);
const JAVASCRIPT_LINT_ARGS: &[&str] = &[
    "lint",
    "--error-on-warnings",
    "dashboard/ui/page/boot.js",
    "tests/browser",
    "tests/oidc",
    "tests/real_cluster",
];
const DOCTEST_ARGS: &[&str] = &["test", "--locked", "--doc", "--quiet"];
const FORMAT_CHECK_ARGS: &[&str] = &["fmt", "--all", "--check"];
/// Incremental compilation slows a first build down, so only `check` uses it.
const INCREMENTAL_BUILD_ARG: &str = "--config=build.incremental=true";
const LINT_ARGS: &[&str] = &[
    "clippy",
    INCREMENTAL_BUILD_ARG,
    "--locked",
    "--all-targets",
    "--",
    "--deny",
    "warnings",
];

/// Variables with which tests run longer under `--thorough`. `.config/nextest.toml` sets the numbers
/// of seeds and inputs, which differ between tests.
const THOROUGH_VARIABLES: [(&str, &str); 4] = [
    ("PICKET_CHECK_SPEED", "1"),
    ("NEXTEST_PROFILE", "thorough"),
    ("PICKET_CHAOS_SECONDS", "600"),
    ("PICKET_BUILD_EXAMPLE_OUTSIDE", "1"),
];

/// The test program that contains the tests for a real cluster.
const REAL_CLUSTER_TEST_SOURCE: &str = "shared/cluster/kubernetes/src/lib.rs";

/// If this variable is set, `cargo xtask test` fails instead of leaving a test out.
const EVERYTHING_VARIABLE: &str = "PICKET_TEST_EVERYTHING";

/// Measures how long each stage takes.
struct StageTimer {
    begun: Instant,
    times: Vec<(&'static str, Duration)>,
}

impl StageTimer {
    fn new() -> Self {
        Self {
            begun: Instant::now(),
            times: Vec::new(),
        }
    }

    /// Ends the current stage and starts the next one.
    fn end_stage(&mut self, name: &'static str) {
        let total: Duration = self.times.iter().map(|(_, took)| *took).sum();
        self.times
            .push((name, self.begun.elapsed().saturating_sub(total)));
    }
}

impl Drop for StageTimer {
    /// Prints the times, also after a failure.
    fn drop(&mut self) {
        println!();
        for (name, took) in &self.times {
            println!("{name:<18} {:>6.1} min", took.as_secs_f64() / 60.0);
        }
        println!(
            "{:<18} {:>6.1} min",
            "all",
            self.begun.elapsed().as_secs_f64() / 60.0
        );
    }
}

/// Installs what the tests need.
///
/// # Errors
/// Returns an error that names what cannot be installed.
pub fn set_up(thorough: bool) -> Result<()> {
    let mut missing = machine::set_up(thorough)?.missing;
    missing.retain(|need| ![Need::Root, Need::Apt, Need::Linux].contains(need));
    let names = needs::names(&missing);
    ensure!(missing.is_empty(), "please install as root: {names}");
    Ok(())
}

/// Installs what is missing and runs every test that this machine can run.
///
/// # Errors
/// Returns an error that names what failed.
pub fn test(thorough: bool) -> Result<()> {
    let mut stages = StageTimer::new();
    let Machine {
        mut environment,
        mut missing,
    } = machine::set_up(thorough)?;
    ensure!(
        missing.is_empty() || std::env::var_os(EVERYTHING_VARIABLE).is_none(),
        "{EVERYTHING_VARIABLE} is set, but some tests need {}; run as root on Debian",
        needs::names(&missing)
    );
    missing.extend((!thorough).then_some(Need::Thorough));
    if std::env::var_os("PICKET_DATA").is_none() {
        missing.insert(Need::Data);
    }
    stages.end_stage("set-up");
    run("format", FORMAT_CHECK_ARGS, &mut stages)?;
    print_heading("scripts and dependencies");
    let mut left_out = LeftOut::default();
    for (name, need, check) in [
        (
            "format of checks and causes",
            Need::Git,
            check_format_of_listed_modules as fn() -> _,
        ),
        (
            "lints and unit tests of Python",
            Need::Python,
            python::check,
        ),
        ("lints of JavaScript", Need::Node, lint_javascript),
    ] {
        if missing.contains(&need) {
            left_out.add(name.to_owned(), [need].into());
        } else {
            check()?;
        }
    }
    linters::check()?;
    stages.end_stage("scripts");
    if thorough || std::env::var_os(EVERYTHING_VARIABLE).is_some() || has_page_changed() {
        run("lints of the page", PAGE_LINT_ARGS, &mut stages)?;
    }

    print_heading("tests");
    let own_programs = test_programs::build(XTASK_SELECTION_ARGS)?;
    let selection = product_selection(thorough);
    let programs = test_programs::build(&selection)?;
    stages.end_stage("compiling, lints");
    if thorough {
        run("remaining lints", REMAINING_LINT_ARGS, &mut stages)?;
    }
    let model = model::ensure(&target_directory()?.join("debug/picket"))?;
    environment.push(("PICKET_MODEL_DIR", model));
    let mut nextest = with_clippy(Command::new(packages::NEXTEST.ensure()?));
    nextest.args(["nextest", "run", "--locked", "--color=never"]);
    nextest.args(&selection).arg("--run-ignored=all");
    nextest.current_dir(workspace()).envs(environment);
    if thorough {
        let seed = std::time::UNIX_EPOCH.elapsed()?.as_secs().to_string();
        println!("PROPTEST_RNG_SEED and PICKET_FUZZ_SEED are {seed}");
        nextest.envs(THOROUGH_VARIABLES);
        nextest.envs(["PROPTEST_RNG_SEED", "PICKET_FUZZ_SEED"].map(|name| (name, &seed)));
    }
    let (mut filter, mut tally) = ("--filterset=all()".to_owned(), TestCounts::default());
    for program in &programs {
        let skipped = tests_to_skip(program, &missing, &mut left_out, &mut tally)?;
        if !skipped.is_empty() {
            let (name, tests) = (&program.name, skipped.join("|"));
            filter += &format!(" - (binary(={name}) & test(/^({tests})$/))");
        }
    }
    nextest.arg(filter);
    tally.run(nextest)?;
    run_programs(&own_programs, &missing, &mut left_out, &mut tally)?;
    let mut doctests = with_clippy(cargo());
    doctests.args(DOCTEST_ARGS).args(&selection);
    doctests.current_dir(workspace());
    tally.run(doctests)?;
    stages.end_stage("running tests");
    drop(stages);
    report(&tally, &left_out)
}

/// The page's lints check a hundred further packages. Without git, the page counts as changed.
fn has_page_changed() -> bool {
    let Ok(files) = changed_files(None) else {
        return true;
    };
    files.lines().any(|file| file.starts_with("dashboard/ui/"))
}

/// Runs the unit tests that need only Rust. It installs nothing.
///
/// # Errors
/// Returns an error that names what failed.
pub fn unit_tests() -> Result<()> {
    let mut programs = test_programs::build(XTASK_SELECTION_ARGS)?;
    let selection = [&product_selection(false)[..], &["--lib", "--bins"]].concat();
    programs.extend(test_programs::build(&selection)?);
    run_unit_tests(&programs)
}

fn run_unit_tests(programs: &[TestProgram]) -> Result<()> {
    let (mut left_out, mut tally) = Default::default();
    run_programs(programs, &needs::all(), &mut left_out, &mut tally)?;
    report(&tally, &left_out)
}

/// Runs the programs one after another, which needs no nextest.
fn run_programs(
    programs: &[TestProgram],
    missing: &Missing,
    left_out: &mut LeftOut,
    tally: &mut TestCounts,
) -> Result<()> {
    for program in programs {
        println!("{}", program.source);
        let mut command = program.command();
        command.args(["--quiet", "--exact", "--include-ignored"]);
        for test in tests_to_skip(program, missing, left_out, tally)? {
            command.args(["--skip", &test]);
        }
        tally.run(command)?;
    }
    Ok(())
}

/// Returns the ignored tests that do not run. Those that the machine cannot run count as left out.
fn tests_to_skip(
    program: &TestProgram,
    missing: &Missing,
    left_out: &mut LeftOut,
    tally: &mut TestCounts,
) -> Result<Vec<String>> {
    let mut skipped = Vec::new();
    for (test, reason) in program.ignored().context(program.source.clone())? {
        let name = format!("{}: {test}", program.source);
        match needs::lacks(&reason, missing).context(name.clone())? {
            Some(lacks) if lacks.is_empty() => continue,
            Some(lacks) if !lacks.contains(&Need::Thorough) => left_out.add(name, lacks),
            _ => tally.ignored += 1,
        }
        skipped.push(test);
    }
    Ok(skipped)
}

fn report(tally: &TestCounts, left_out: &LeftOut) -> Result<()> {
    println!(
        "{left_out}\n{} passed, {} failed, {} ignored, {} left out",
        tally.passed,
        tally.failed,
        tally.ignored,
        left_out.count()
    );
    ensure!(tally.failed == 0, "tests failed; each is named above");
    Ok(())
}

/// `cargo fmt` does not find the checks and causes of agents, because a macro declares them.
fn check_format_of_listed_modules() -> Result<()> {
    let patterns = ["agents/*/src/checks/*.rs", "agents/*/src/causes/*.rs"];
    let files = git(&[&["ls-files", "--"], &patterns[..]].concat())?;
    let status = Command::new("rustfmt")
        .args(["--edition=2024", "--check"])
        .args(files.lines())
        .current_dir(workspace())
        .status()
        .context("rustfmt cannot be run")?;
    ensure!(
        status.success(),
        "format: run rustfmt --edition=2024 {}",
        patterns.join(" ")
    );
    Ok(())
}

fn lint_javascript() -> Result<()> {
    let status = Command::new(BIOME.install()?.join("node_modules/.bin/biome"))
        .args(JAVASCRIPT_LINT_ARGS)
        .current_dir(workspace())
        .status()
        .context("Biome cannot be run")?;
    ensure!(status.success(), "Biome has found problems in JavaScript");
    Ok(())
}

fn product_selection(thorough: bool) -> Vec<&'static str> {
    let more = if thorough {
        THOROUGH_RUN_ARGS
    } else {
        DEFAULT_RUN_ARGS
    };
    [PRODUCT_SELECTION_ARGS, more].concat()
}

/// Runs the tests that need a real cluster.
///
/// # Errors
/// Returns an error if the kubeconfig is missing or a test fails.
pub fn real_cluster() -> Result<()> {
    const KUBECONFIG_VARIABLE: &str = "PICKET_TEST_KUBECONFIG";
    let given = std::env::var(KUBECONFIG_VARIABLE).with_context(|| {
        format!("set {KUBECONFIG_VARIABLE} to the kubeconfig of a disposable cluster")
    })?;
    // The tests run in the folder of their package.
    let kubeconfig = std::fs::canonicalize(&given)
        .with_context(|| format!("{KUBECONFIG_VARIABLE}: cannot open {given}"))?;
    let package = ["--package", "picket-kubernetes", "--lib"];
    let programs = test_programs::build(&[&package, SHARED_FEATURES_ARGS].concat())?;
    let program = programs
        .into_iter()
        .find(|program| program.source == REAL_CLUSTER_TEST_SOURCE)
        .with_context(|| format!("no test program is built from {REAL_CLUSTER_TEST_SOURCE}"))?;
    // The tests mostly wait for pods, so their number need not match the cores.
    let (mut command, mut tally) = (program.command(), TestCounts::default());
    command.args(["in_a_real_cluster", "--ignored", "--test-threads=6"]);
    command.env(KUBECONFIG_VARIABLE, kubeconfig);
    tally.run(command)?;
    ensure!(tally.failed == 0, "tests failed; each is named above");
    ensure!(
        tally.passed > 0,
        "{REAL_CLUSTER_TEST_SOURCE} has no test for a real cluster"
    );
    Ok(())
}

/// Checks the format and the lints, and runs the unit tests of the packages
/// that differ from `base`.
///
/// # Errors
/// Returns an error that names what failed.
pub fn check(base: Option<&str>) -> Result<()> {
    let mut stages = StageTimer::new();
    dashboard::build()?;
    stages.end_stage("page");
    run("format", FORMAT_CHECK_ARGS, &mut stages)?;
    run("lints", LINT_ARGS, &mut stages)?;
    print_heading("unit tests");
    let changed = changed_packages(base)?;
    if changed.is_empty() {
        println!("no package has changed");
        return Ok(());
    }
    println!("of {}", changed.join(", "));
    let (mut programs, mut selection) = (Vec::new(), Vec::new());
    for name in &changed {
        match name.as_str() {
            "xtask" => programs = test_programs::build(XTASK_SELECTION_ARGS)?,
            // These have no library.
            "picket-agent-example" | "picket-shared-features" => {}
            name => selection.extend(["--package", name]),
        }
    }
    if !selection.is_empty() {
        // With `--bins`, the package of the shared features would build the whole workspace.
        selection.extend(SHARED_FEATURES_ARGS);
        selection.extend(["--lib", INCREMENTAL_BUILD_ARG]);
        programs.extend(test_programs::build(&selection)?);
    }
    let result = run_unit_tests(&programs);
    stages.end_stage("unit tests");
    result
}

/// Runs cargo for one stage.
fn run(name: &'static str, arguments: &[&str], stages: &mut StageTimer) -> Result<()> {
    print_heading(name);
    let status = cargo()
        .args(arguments)
        .status()
        .context("cargo cannot be run")?;
    ensure!(
        status.success(),
        "{name}: cargo {} failed",
        arguments.join(" ")
    );
    stages.end_stage(name);
    Ok(())
}

fn print_heading(name: &str) {
    println!("\n== {name} ==");
}
