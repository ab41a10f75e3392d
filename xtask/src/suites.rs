//! `cargo xtask test` and `cargo xtask check`: define what each runs, and print
//! how long each stage took.

mod changes;
mod linters;
mod machine;
mod needs;

use crate::cached_packages::Packages;
use crate::cargo::{cargo, target_directory, workspace};
use crate::test_programs::{self, Options, TestCounts, TestProgram, cargo_command};
use crate::{dashboard, model, python};
use anyhow::{Context as _, Result, ensure};
use changes::{changed_packages, git};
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
const THOROUGH_RUN_ARGS: &[&str] =
    &["--features=picket-mesh-simulation/planted-faults,picket/etcd-client"];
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
    r#"{"dependencies": {"@biomejs/biome": "2.6.11"}}"#,
);
const JAVASCRIPT_LINT_ARGS: &[&str] = &[
    "lint",
    "--error-on-warnings",
    "dashboard/ui/page/boot.js",
    "tests/browser",
    "tests/oidc",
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

/// Test programs that only compute and do not depend on real time, the longest first.
const CPU_BOUND_TESTS: &[&str] = &[
    "remaining lints",
    "loadtest/simulation/mesh/tests/planted_faults.rs",
    "loadtest/lab/tests/scenarios/main.rs",
    "loadtest/simulation/mesh/tests/mesh_seeds.rs",
    "loadtest/simulation/coordinator/tests/seeds.rs",
    "tests/chaos/tests/fuzz_requests.rs",
    "agents/built_in/tests/retrieval.rs",
    "agents/built_in/tests/grounding.rs",
    "loadtest/evaluation/tests/public_sets/main.rs",
    "agents/runtime/tests/recorded/main.rs",
    "coordinator/state_machine/tests/random/main.rs",
    "loadtest/simulation/coordinator/tests/planted_faults.rs",
    "tests/protocol_model/tests/protocol/main.rs",
    "loadtest/lab/src/lib.rs",
    "src/lib.rs",
    "agents/built_in/tests/diagnosis/main.rs",
    "agents/diagnosis/src/lib.rs",
    "shared/knowledge/src/lib.rs",
    "coordinator/state_machine/src/lib.rs",
    "loadtest/simulator/tests/emitters.rs",
    "shared/detection/src/lib.rs",
    "shared/embedding/src/lib.rs",
    "documentation",
];

/// Test programs that only `--thorough` runs: those for planted faults, public data sets and the
/// protocol model.
const THOROUGH_TESTS: &[&str] = &[
    "remaining lints",
    "loadtest/simulation/mesh/tests/planted_faults.rs",
    "loadtest/simulation/coordinator/tests/planted_faults.rs",
    "tests/protocol_model/tests/protocol/main.rs",
    "loadtest/evaluation/tests/public_sets/main.rs",
    "agents/built_in/tests/retrieval.rs",
    "agents/built_in/tests/grounding.rs",
    "agents/runtime/tests/recorded/main.rs",
    "loadtest/simulator/tests/emitters.rs",
];

/// Tests that run longer with `--thorough`: source, variable and value.
const THOROUGH_TEST_SETTINGS: &[(&str, &str, &str)] = &[
    (
        "loadtest/simulation/mesh/tests/mesh_seeds.rs",
        "PICKET_SIM_SEEDS",
        "100",
    ),
    (
        "loadtest/simulation/coordinator/tests/seeds.rs",
        "PICKET_SIM_SEEDS",
        "2000",
    ),
    (
        "tests/chaos/tests/fuzz_requests.rs",
        "PICKET_FUZZ_INPUTS",
        "10000000",
    ),
    ("tests/chaos/tests/chaos.rs", "PICKET_CHAOS_SECONDS", "600"),
    ("tests/mesh/main.rs", "PICKET_BUILD_EXAMPLE_OUTSIDE", "1"),
];

/// The test program whose ignored test needs llama.cpp. `--thorough` runs it.
const LANGUAGE_MODEL_TEST_SOURCE: &str = "agents/built_in/tests/http_models.rs";

/// The test program that contains the tests for a real cluster.
const REAL_CLUSTER_TEST_SOURCE: &str = "shared/cluster/kubernetes/src/lib.rs";

/// If this variable is set, `cargo xtask test` fails instead of leaving a test out.
const EVERYTHING_VARIABLE: &str = "PICKET_TEST_EVERYTHING";

/// Longest time that a test program may take.
const TEST_PROGRAM_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The same limit with `--thorough`.
const THOROUGH_TEST_PROGRAM_TIMEOUT: Duration = Duration::from_secs(4 * 60 * 60);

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
    missing.remove(&Need::Root);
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
        missing,
    } = machine::set_up(thorough)?;
    ensure!(
        missing.is_empty() || std::env::var_os(EVERYTHING_VARIABLE).is_none(),
        "{EVERYTHING_VARIABLE} is set, but some tests need {}; run as root on Debian",
        needs::names(&missing)
    );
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
    run("lints of the page", PAGE_LINT_ARGS, &mut stages)?;

    print_heading("tests");
    let mut programs = test_programs::build(XTASK_SELECTION_ARGS)?;
    let selection = product_selection(thorough);
    programs.extend(test_programs::build(&selection)?);
    stages.end_stage("compiling, lints");
    let model = model::ensure(&target_directory()?.join("debug/picket"))?;
    programs.push(cargo_command(
        "documentation",
        &[DOCTEST_ARGS, &selection].concat(),
    ));
    programs.push(cargo_command("remaining lints", REMAINING_LINT_ARGS));
    let is_run = |source: &str| thorough || !THOROUGH_TESTS.contains(&source);
    programs.retain(|program| is_run(&program.source));
    for program in &mut programs {
        if thorough && program.source == LANGUAGE_MODEL_TEST_SOURCE {
            *program = program.clone().with_arguments(&["--include-ignored"]);
        }
    }
    skip_tests(&mut programs, &missing, &mut left_out)?;
    environment.push(("PICKET_MODEL_DIR", model));
    let mut cpu_bound = CPU_BOUND_TESTS.to_vec();
    cpu_bound.retain(|source| is_run(source));
    let tally = test_programs::run(
        programs,
        &Options {
            cpu_bound: &cpu_bound,
            environment,
            settings: if thorough {
                THOROUGH_TEST_SETTINGS
            } else {
                &[]
            },
            limit: if thorough {
                THOROUGH_TEST_PROGRAM_TIMEOUT
            } else {
                TEST_PROGRAM_TIMEOUT
            },
            workers: std::thread::available_parallelism().map_or(2, usize::from),
        },
    )?;
    stages.end_stage("running tests");
    drop(stages);
    report(&tally, &left_out)
}

/// Runs the unit tests that need only Rust. It installs nothing.
///
/// # Errors
/// Returns an error that names what failed.
pub fn unit_tests() -> Result<()> {
    let mut programs = test_programs::build(XTASK_SELECTION_ARGS)?;
    let selection = [&product_selection(false)[..], &["--lib", "--bins"]].concat();
    programs.extend(test_programs::build(&selection)?);
    run_unit_tests(programs, &needs::all())
}

fn run_unit_tests(mut programs: Vec<TestProgram>, missing: &Missing) -> Result<()> {
    let mut left_out = LeftOut::default();
    skip_tests(&mut programs, missing, &mut left_out)?;
    let mut cpu_bound = CPU_BOUND_TESTS.to_vec();
    cpu_bound.retain(|source| programs.iter().any(|program| program.source == *source));
    let options = Options {
        cpu_bound: &cpu_bound,
        environment: Vec::new(),
        settings: &[],
        limit: TEST_PROGRAM_TIMEOUT,
        workers: std::thread::available_parallelism().map_or(2, usize::from),
    };
    report(&test_programs::run(programs, &options)?, &left_out)
}

/// Makes the programs skip the tests that need something missing, and notes these tests.
fn skip_tests(
    programs: &mut [TestProgram],
    missing: &Missing,
    left_out: &mut LeftOut,
) -> Result<()> {
    for program in programs {
        let (source, rules) = (program.source.clone(), needs::rules_of(&program.source));
        if rules.is_empty() {
            continue;
        }
        let tests = program.list().context(source.clone())?;
        for (test, lacks) in needs::decide(rules, &tests, missing).context(source.clone())? {
            program.skip(test);
            left_out.add(format!("{source}: {test}"), lacks);
        }
    }
    Ok(())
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
    let arguments = ["in_a_real_cluster", "--ignored", "--test-threads=6"];
    let tally = test_programs::run(
        vec![program.with_arguments(&arguments)],
        &Options {
            cpu_bound: &[],
            environment: vec![(KUBECONFIG_VARIABLE, kubeconfig)],
            settings: &[],
            limit: TEST_PROGRAM_TIMEOUT,
            workers: 1,
        },
    )?;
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
    let selection: Vec<&str> = changed
        .iter()
        .flat_map(|name| ["--package", name.as_str()])
        .chain(["--lib", "--bins", INCREMENTAL_BUILD_ARG])
        .collect();
    let result = run_unit_tests(test_programs::build(&selection)?, &Missing::new());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_test_sources_exist() {
        let sources = CPU_BOUND_TESTS
            .iter()
            .copied()
            .chain(THOROUGH_TEST_SETTINGS.iter().map(|(source, ..)| *source))
            .chain([REAL_CLUSTER_TEST_SOURCE, LANGUAGE_MODEL_TEST_SOURCE])
            .filter(|source| source.ends_with(".rs"));
        for source in sources {
            assert!(workspace().join(source).exists(), "{source} does not exist");
        }
    }
}
