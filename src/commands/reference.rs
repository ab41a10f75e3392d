//! `picket reference`: generates `docs/reference/cli.md` from the help texts.

use clap::{Arg, Command};

const INTRODUCTION: &str = "\
# Command line

<!-- Generated: picket reference > docs/reference/cli.md -->

Commands print results to standard output and errors to standard error. The exit status is 0 for success, 1 for a
failure and 2 for wrong usage. `PICKET_AS` names the user whose certificate a command uses.
";

#[must_use]
pub fn render_markdown(mut root: Command) -> String {
    root.build();
    let mut page = format!("{INTRODUCTION}\n| command | description |\n|---|---|\n");
    for command in visible_subcommands(&root) {
        let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
        page += &format!(
            "| [`{name}`](#picket-{name}) | {} |\n",
            escape_table_cell(&with_final_period(about))
        );
    }
    page += "\n## Global options\n";
    page += &argument_table(
        root.get_arguments()
            .filter(|argument| argument.is_global_set()),
    );
    page.extend(
        visible_subcommands(&root).map(|command| render_command_section(&root, command, 2)),
    );
    page
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

fn render_command_section(root: &Command, command: &Command, depth: usize) -> String {
    let name = command.get_bin_name().unwrap_or_default();
    let about = command
        .get_long_about()
        .or(command.get_about())
        .unwrap_or_default();
    let mut text = format!(
        "\n{} {name}\n\n{}\n",
        "#".repeat(depth),
        with_final_period(about)
    );
    if !command.is_subcommand_required_set() {
        let usage = command.clone().help_template("{usage}").render_help();
        text += &format!("\n    {}\n", usage.to_string().trim());
    }
    text += &argument_table(
        command
            .get_arguments()
            .filter(|argument| !is_global(root, argument)),
    );
    text.extend(
        visible_subcommands(command)
            .map(|command| render_command_section(root, command, depth + 1)),
    );
    text
}

/// Returns true if all commands have the option. Options that only a group of commands shares are
/// listed with each of them.
fn is_global(root: &Command, argument: &Arg) -> bool {
    argument.is_global_set()
        && root
            .get_arguments()
            .any(|a| a.get_id() == argument.get_id())
}

fn argument_table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments
        .filter(|argument| !argument.is_hide_set() && argument.get_id() != "help")
        .map(|argument| {
            format!(
                "| `{argument}` | {} |\n",
                escape_table_cell(&describe_argument(argument))
            )
        })
        .collect();
    if rows.is_empty() {
        rows
    } else {
        format!("\n| argument | description |\n|---|---|\n{rows}")
    }
}

fn describe_argument(argument: &Arg) -> String {
    let mut text = with_final_period(
        argument
            .get_long_help()
            .or(argument.get_help())
            .unwrap_or_default(),
    );
    if !argument.get_action().takes_values() {
        return text;
    }
    let choices: Vec<_> = argument
        .get_possible_values()
        .iter()
        .map(|value| format!("`{}`", value.get_name()))
        .collect();
    if choices.len() > 1 {
        text += &format!(" One of {}.", choices.join(", "));
    }
    if let [default] = argument.get_default_values()
        && !default.is_empty()
    {
        text += &format!(" Default: `{}`.", default.display());
    }
    if let Some(variable) = argument.get_env() {
        text += &format!(" Environment: `{}`.", variable.display());
    }
    text
}

/// Restores the final period, which clap removes from short help texts.
fn with_final_period(help: &clap::builder::StyledStr) -> String {
    format!("{}.", help.to_string().trim_end_matches('.'))
}

fn escape_table_cell(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|")
}
