//! `picket config validate | schema | reference`.

use crate::process::startup::GlobalOptions;
use crate::setup::{config_file, side_files};
use picket_core::config::{Config, render_reference_page};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Validate a configuration file, or print its schema.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file and list its problems. Exits with status 1 if there are any.
    Validate {
        /// Configuration file to validate. The default is that of --config.
        file: Option<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print the JSON Schema of the configuration file.
    Schema {
        /// Has no effect, because the output is always JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print a table of all keys with their defaults, in Markdown.
    Reference {
        /// Print the JSON Schema, which has the same content.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn run(command: &ConfigCommand, options: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        ConfigCommand::Schema { .. } | ConfigCommand::Reference { json: true } => {
            super::print_json(&schemars::schema_for!(Config))?
        }
        ConfigCommand::Reference { json: false } => print!("{}", render_reference_page()),
        ConfigCommand::Validate { file, json } => {
            return validate(
                &file.clone().unwrap_or_else(|| options.config_file()),
                *json,
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn validate(file: &Path, json: bool) -> anyhow::Result<ExitCode> {
    let parsed = config_file::parse(file)?;
    let problems = config_file::find_value_problems(&parsed);
    let mut beside: Vec<_> = parsed
        .value
        .iter()
        .flat_map(side_files::find_problems)
        .collect();
    // A pipeline that validates the file has no secrets, so these are no mistakes.
    let unset = parsed.value.iter();
    let unset =
        Vec::from_iter(unset.flat_map(|config| config_file::find_unset_variables(file, config)));
    let mut warnings = Vec::new();
    if let Some(config) = &parsed.value {
        for missing in side_files::find_missing_channels(config, &unset) {
            if missing.is_mistake {
                beside.push(missing.text);
            } else {
                warnings.push(missing.text);
            }
        }
    }
    let valid = parsed.mistakes.is_empty() && problems.is_empty() && beside.is_empty();
    if json {
        let rows: Vec<_> = (parsed.mistakes.iter().chain(&problems))
            .map(|p| serde_json::json!({ "line": p.line, "key": p.key, "why": p.why }))
            .collect();
        let unset = unset.iter().map(|(file, variable)| {
            serde_json::json!({ "file": file, "key": variable.key, "variable": variable.name })
        });
        super::print_json(&serde_json::json!({
            "valid": valid,
            "problems": rows,
            "side_files": beside,
            "unset_variables": Vec::from_iter(unset),
            "warnings": warnings,
        }))?;
    } else {
        for mistake in &parsed.mistakes {
            eprintln!("{}: {mistake}", file.display());
        }
        for problem in &problems {
            let line = problem.line.map(|n| format!("{n}:")).unwrap_or_default();
            eprintln!("{}:{line} {}: {}", file.display(), problem.key, problem.why);
        }
        for problem in &beside {
            eprintln!("{problem}");
        }
        for (file, variable) in &unset {
            eprintln!("{file}: warning: {variable}");
        }
        for warning in &warnings {
            eprintln!("warning: {warning}");
        }
        if valid && unset.is_empty() {
            println!("{}: valid", file.display());
        } else if valid {
            println!("{}: valid, but variables are not set", file.display());
        }
    }
    Ok(if valid {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
