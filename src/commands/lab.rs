//! The commands of `picket` that the program `picket-lab` runs. They simulate clusters and faults,
//! so their code is not part of the program that watches and changes real clusters.

use crate::process::programs::PICKET_LAB;
use clap::Subcommand as _;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

/// The commands of `picket-lab`.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum LabCommand {
    /// Run a demo of the whole mesh on simulated clusters.
    #[command(disable_help_flag = true)]
    Demo(Arguments),
    /// Evaluate the accuracy of detection and diagnosis.
    #[command(disable_help_flag = true)]
    Eval(Arguments),
    /// Run performance benchmarks.
    #[command(disable_help_flag = true)]
    Bench(Arguments),
    /// Test the coordinator and the mesh in a deterministic simulation.
    #[command(disable_help_flag = true)]
    Sim(Arguments),
}

/// Arguments that are passed to `picket-lab` unchecked.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// Arguments to pass to `picket-lab`.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "ARGUMENTS"
    )]
    _arguments: Vec<OsString>,
}

/// Returns true if the arguments ask for help on a command of `picket-lab`, as `picket help demo`
/// does.
#[must_use]
pub fn asks_for_lab_help(arguments: &[OsString]) -> bool {
    let [help, command, ..] = arguments else {
        return false;
    };
    help == "help" && command.to_str().is_some_and(LabCommand::has_subcommand)
}

/// Replaces this process with `picket-lab`, which gets all arguments of this one. Returns only if
/// that fails, with the reason.
#[must_use]
pub fn exec_picket_lab() -> anyhow::Error {
    let program = match PICKET_LAB.find() {
        Ok(program) => program,
        Err(missing) => return missing,
    };
    let mut arguments = std::env::args_os();
    // Help texts of `picket-lab` show the name by which it is called.
    let name = arguments.next().unwrap_or_else(|| "picket".into());
    let error = Command::new(&program).arg0(name).args(arguments).exec();
    anyhow::Error::new(error).context(format!("{} cannot be started", program.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwards_help_only_for_lab_commands() {
        let is_help = |words: &str| {
            asks_for_lab_help(&words.split(' ').map(OsString::from).collect::<Vec<_>>())
        };
        assert!(is_help("help demo") && is_help("help eval scenarios"));
        assert!(!is_help("help") && !is_help("help doctor") && !is_help("demo help"));
    }
}
