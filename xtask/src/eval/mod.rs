//! `cargo xtask eval`: runs Picket's evaluations of detection and diagnosis and writes their scores
//! into the documentation. Each score comes from a `picket` command that anyone can run.

mod sections;
mod table;

use crate::bench::{build, machine};
use crate::{document, model};
use anyhow::{Context as _, bail};
use clap::Args;
use sections::{EvalInputs, EvalSection, all_sections};
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

/// Options of the evaluation.
#[derive(Args)]
pub struct EvalOptions {
    /// Folder with the public data sets `nab`, `petshop`, `nezha`, `itbench`, `runbooks` and
    /// `other-alerts`.
    /// Missing sets are reported and skipped.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Run only these parts: nab, petshop, nezha, itbench, retrieval, pipelines, scenarios,
    /// emitters, quiet.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Number of runs per scenario.
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Random seed of the first run of each scenario.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Cargo profile.
    #[arg(long, default_value = "dist", env = "PICKET_BENCH_PROFILE")]
    profile: String,
    /// Replace the tables in this file with the results.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

/// Runs the evaluations and prints their tables, or writes them into the document.
///
/// # Errors
/// Returns an error that names what could not be built or which evaluation failed. Tables that were
/// finished before it are already written.
pub fn run(options: &EvalOptions) -> anyhow::Result<()> {
    let wanted = select_sections(options)?;
    let programs = build::build_programs(&options.profile)?;
    let model = model::ensure(&programs.picket)?;
    let on = machine::describe_machine(&programs.target)?;
    for section in wanted {
        println!("{}", section.name);
        let mut rows = Vec::new();
        for run in &section.runs {
            println!("  picket {}", run.arguments.join(" "));
            let begun = Instant::now();
            let out = Command::new(&programs.picket)
                .args(&run.arguments)
                .arg("--json")
                .env("PICKET_MODEL_DIR", &model)
                .output();
            let out = out.context("picket cannot be run")?;
            if !out.status.success() {
                bail!(
                    "`picket {}` failed: {}",
                    run.arguments.join(" "),
                    String::from_utf8_lossy(&out.stderr).trim()
                );
            }
            let report = serde_json::from_slice(&out.stdout)
                .with_context(|| format!("`picket {}` printed no JSON", run.arguments.join(" ")))?;
            rows.push(table::RowResult {
                label: run.label.clone(),
                report,
                took: begun.elapsed(),
            });
        }
        let text = table::section_markdown(
            &section,
            &rows,
            &on,
            &programs.profile,
            &describe_git_revision(),
        );
        println!("\n{text}");
        if let Some(file) = &options.write {
            document::replace(file, &format!("cargo xtask eval {}", section.name), &text)?;
        }
    }
    Ok(())
}

/// Returns the commit that is measured, and whether the source has changed since.
fn describe_git_revision() -> String {
    let git = |arguments: &[&str]| {
        let out = Command::new("git")
            .args(arguments)
            .output()
            .ok()
            .filter(|out| out.status.success())?;
        Some(String::from_utf8_lossy(&out.stdout).trim().to_owned())
    };
    let commit = git(&["rev-parse", "--short", "HEAD"]).unwrap_or_else(|| "unknown".to_owned());
    let changed =
        git(&["status", "--porcelain", "--", "*.rs"]).is_some_and(|changes| !changes.is_empty());
    if changed {
        format!("{commit} with changes")
    } else {
        commit
    }
}

fn select_sections(options: &EvalOptions) -> anyhow::Result<Vec<EvalSection>> {
    let inputs = EvalInputs {
        data: options.data.as_deref(),
        seeds: options.seeds,
        from: options.from,
    };
    let all = all_sections(&inputs);
    if let Some(unknown) = options
        .only
        .iter()
        .find(|name| !all.iter().any(|section| section.name == name.as_str()))
    {
        let names: Vec<_> = all.iter().map(|section| section.name).collect();
        bail!(
            "unknown part `{unknown}`; expected one of: {}",
            names.join(", ")
        );
    }
    let wanted = all.into_iter().filter(|section| {
        options.only.is_empty() || options.only.iter().any(|name| name == section.name)
    });
    let (able, missing): (Vec<_>, Vec<_>) =
        wanted.partition(|section| section.needs.as_ref().is_none_or(|path| path.exists()));
    for section in missing {
        let path = section
            .needs
            .map(|path| path.display().to_string())
            .unwrap_or_default();
        println!(
            "skipping {}: {path} does not exist (set --data to the folder that contains it)",
            section.name
        );
    }
    Ok(able)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(only: &[&str]) -> EvalOptions {
        let only = only.iter().map(|name| (*name).to_owned()).collect();
        EvalOptions {
            data: None,
            only,
            seeds: 2,
            from: 5,
            profile: "dev".into(),
            write: None,
        }
    }

    #[test]
    fn skips_sections_without_data() {
        let names: Vec<_> = select_sections(&options(&[]))
            .unwrap()
            .iter()
            .map(|section| section.name)
            .collect();
        assert_eq!(names, ["scenarios", "emitters", "quiet"]);
        assert!(select_sections(&options(&["everything"])).is_err());
    }

    #[test]
    fn document_has_markers_for_every_section() {
        let document = concat!(
            include_str!("../../../docs/internals/evaluation.md"),
            include_str!("../../../loadtest/evaluation/README.md")
        );
        for section in all_sections(&EvalInputs {
            data: None,
            seeds: 1,
            from: 1,
        }) {
            for mark in ["begin", "end"] {
                let line = format!("<!-- {mark}: cargo xtask eval {} -->", section.name);
                assert!(document.contains(&line), "{line}");
            }
        }
    }
}
