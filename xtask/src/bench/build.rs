//! Builds Picket and the load generator for etcd.

use crate::cargo::{cargo, target_directory};
use anyhow::{Context as _, bail};
use std::path::PathBuf;

/// The paths of the built executables and the Cargo profile that they were built with.
pub struct BuiltPrograms {
    /// The `picket` executable. It starts `picket-lab` from the same folder for benchmarks and
    /// evaluations.
    pub picket: PathBuf,
    /// The program that puts the same load on etcd.
    pub etcd_bench: PathBuf,
    /// The Cargo profile, including overrides from environment variables.
    pub profile: String,
    /// Cargo's target folder. The benchmarked servers keep their data below it, so that they all
    /// use the same disk.
    pub target: PathBuf,
}

/// Builds the programs with a cargo profile: `dist`, or `test` for quick trials.
///
/// # Errors
/// Returns an error if they do not compile.
pub fn build_programs(profile: &str) -> anyhow::Result<BuiltPrograms> {
    println!("building picket in profile {profile} (the first time takes many minutes)");
    let programs = [
        ("picket", "picket"),
        ("picket-lab", "picket-lab"),
        ("picket-loadtest", "etcd_bench"),
    ];
    let programs = programs
        .iter()
        .flat_map(|(package, program)| ["-p", package, "--bin", program]);
    let status = cargo()
        .args(["build", "--locked", "--profile", profile])
        .args(programs)
        .status();
    if !status.context("cargo cannot be run")?.success() {
        bail!("the build failed");
    }
    let target = target_directory()?;
    let folder = target.join(match profile {
        "dev" | "test" => "debug",
        other => other,
    });
    Ok(BuiltPrograms {
        picket: folder.join("picket"),
        etcd_bench: folder.join("etcd_bench"),
        profile: describe_profile(profile),
        target,
    })
}

/// Describes the profile. `CARGO_PROFILE_*` variables change it, so the report has to mention them.
fn describe_profile(profile: &str) -> String {
    let prefix = format!(
        "CARGO_PROFILE_{}_",
        profile.to_uppercase().replace('-', "_")
    );
    let mut changed: Vec<String> = std::env::vars()
        .filter_map(|(name, value)| {
            Some(format!(
                "{} = {value}",
                name.strip_prefix(&prefix)?.to_lowercase()
            ))
        })
        .collect();
    changed.sort();
    if changed.is_empty() {
        profile.to_owned()
    } else {
        format!("{profile} ({})", changed.join(", "))
    }
}
