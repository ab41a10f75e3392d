//! `picket config validate | schema | reference`.

use crate::{config_file, side_files};
use picket_core::config::{Config, render_reference_page};
use std::path::PathBuf;
use std::process::ExitCode;

/// Validate a configuration file, or print its schema.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file and list its problems. Exits with status 1 if there are any.
    Validate {
        /// Configuration file to validate.
        #[arg(env = "PICKET_CONFIG")]
        file: PathBuf,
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
/// Returns an error if the file cannot be read or contains an unknown key.
pub fn run(command: &ConfigCommand) -> anyhow::Result<ExitCode> {
    match command {
        ConfigCommand::Schema { .. } | ConfigCommand::Reference { json: true } => {
            super::print_json(&schemars::schema_for!(Config))?
        }
        ConfigCommand::Reference { json: false } => print!("{}", render_reference_page()),
        ConfigCommand::Validate { file, json } => return validate(file, *json),
    }
    Ok(ExitCode::SUCCESS)
}

fn validate(file: &PathBuf, json: bool) -> anyhow::Result<ExitCode> {
    let config = config_file::parse(file)?;
    let text = picket_files::read_text(file)?;
    let problems = config.problems();
    let rows: Vec<_> = problems
        .iter()
        .map(|p| (config_file::line_of_key(&text, &p.key), p))
        .collect();
    let beside = side_files::find_problems(&config);
    let valid = rows.is_empty() && beside.is_empty();
    if json {
        let rows: Vec<_> = rows
            .iter()
            .map(|(line, p)| serde_json::json!({ "line": line, "key": p.key, "why": p.why }))
            .collect();
        super::print_json(
            &serde_json::json!({ "valid": valid, "problems": rows, "side_files": beside }),
        )?;
    } else {
        for (line, problem) in &rows {
            let line = line.map(|n| format!("{n}:")).unwrap_or_default();
            eprintln!("{}:{line} {problem}", file.display());
        }
        for problem in &beside {
            eprintln!("{problem}");
        }
        if valid {
            println!("{}: valid", file.display());
        }
    }
    Ok(if valid {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
