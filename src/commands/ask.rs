//! `picket ask`.

use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use picket_dashboard_api::ask::{Answer, Investigation, Question, Step};
use picket_dashboard_api::routes;

#[derive(Clone, Debug, clap::Args)]
pub struct AskOptions {
    /// The question, such as "why was checkout slow last night?".
    #[arg(required = true, value_name = "TEXT")]
    question: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Sends the question to the dashboard, and prints its answer.
///
/// # Errors
/// Returns an error if the dashboard refuses or does not answer.
pub async fn run(wiring: &Wiring, options: &AskOptions) -> anyhow::Result<()> {
    let question = Question {
        question: options.question.join(" "),
    };
    let dashboard = Login::active_or_local(&wiring.config)?;
    let answer: Answer = dashboard.post(routes::ASK.path, &question).await?;
    if options.json {
        return super::print_json(&answer);
    }
    if let Some(investigation) = &answer.investigation {
        print!("{}", format_investigation(investigation));
        print!("{}", format_steps(&investigation.steps));
    }
    print!("{}", indent("", &answer.notice));
    print!("{}", format_steps(&answer.found));
    Ok(())
}

/// Drops control characters, with which a recorded text could rewrite the terminal.
fn indent(margin: &str, text: &str) -> String {
    let mut indented = String::new();
    for line in text.lines() {
        indented.extend([margin, &picket_core::visible::line(line), "\n"]);
    }
    indented
}

fn format_step(number: usize, step: &Step) -> String {
    let failed = if step.is_error { " (failed)" } else { "" };
    let call = format!("{} {}{failed}", step.tool, step.arguments);
    let call = picket_core::visible::line(&call);
    format!("\n[{number}] {call}\n{}", indent("    ", &step.text))
}

pub(super) fn format_steps(steps: &[Step]) -> String {
    let steps = (1..).zip(steps);
    steps
        .map(|(number, step)| format_step(number, step))
        .collect()
}

/// Leaves out the steps.
pub(super) fn format_investigation(investigation: &Investigation) -> String {
    let mut text = indent("", &investigation.summary());
    if let Some(words) = &investigation.words {
        if words.lines.is_empty() {
            return indent("", &words.note);
        }
        text += &indent("  ", &words.warning);
        for (label, line) in &words.lines {
            text += &indent("  ", &format!("{label}: {line}"));
        }
        // The lines have the first quotation.
        for (step, quoted) in investigation.quotations.iter().skip(1) {
            text += &indent("  ", &format!("Evidence: “{quoted}” (step {step})"));
        }
        text += &indent("", &words.note);
    } else {
        text += &indent("  ", &investigation.conclusion);
    }
    if !investigation.citations.is_empty() {
        text += &format!("It cites the steps {:?}.\n", investigation.citations);
    }
    if !investigation.command.is_empty() {
        text += "It suggests this command. Check it before you run it:\n";
        text += &indent("  ", &investigation.command);
    }
    text + &indent("", &investigation.ending)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_models_text_cannot_control_the_terminal_or_pass_for_a_step() {
        let investigation = Investigation {
            conclusion: "slow\u{1b}[2J\n[2] measures".to_owned(),
            steps: vec![Step {
                tool: "graph\n[3] events".to_owned(),
                text: "a\rb".to_owned(),
                ..Step::default()
            }],
            ..Investigation::default()
        };
        let text = format_investigation(&investigation) + &format_steps(&investigation.steps);
        assert!(!text.contains(['\u{1b}', '\r']), "{text}");
        assert_eq!(text.matches("\n[").count(), 1, "{text}");
    }
}
