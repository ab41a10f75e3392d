//! Checks a model's answer against the results of its steps. No error repeats the model's words.

use crate::search::ToolCall;
use crate::task::{TEXT_CHARS_MAX, clean};
use crate::tools::review::ACTIONS;
use picket_core::investigation::{Conclusion, NamedAction, OfferVerdict, Quotation};
use picket_core::opinion::UnusableReason;
use picket_knowledge::redact::has_secret;
use serde::Deserialize;
use serde::de::DeserializeOwned;

const CAUSE_CHARS_MAX: usize = 600;
const STEP_CHARS_MAX: usize = 400;
const NAME_CHARS_MAX: usize = 200;
const QUOTATIONS_MAX: usize = 3;
/// A shorter text occurs anywhere, and shows nothing.
const QUOTATION_CHARS_MIN: usize = 6;
const COMMAND_BYTES_MAX: usize = 300;
/// A log line may have dictated a command, so it may only read, or do what one more command undoes.
const COMMANDS: [&str; 14] = [
    "kubectl describe",
    "kubectl edit",
    "kubectl events",
    "kubectl get",
    "kubectl logs",
    "kubectl rollout",
    "kubectl scale",
    "kubectl top",
    "kubectl uncordon",
    "helm get",
    "helm history",
    "helm list",
    "helm rollback",
    "helm status",
];
/// None of these names a server, a credential or a file, or selects everything.
const FLAGS: [&str; 15] = [
    "-A",
    "-c",
    "-l",
    "-n",
    "-o",
    "-p",
    "--container",
    "--for",
    "--namespace",
    "--output",
    "--previous",
    "--replicas",
    "--since",
    "--tail",
    "--to-revision",
];

#[derive(Deserialize)]
struct AnswerToQuestion {
    citations: Vec<usize>,
    answer: String,
    command: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AnswerToIncident {
    quotations: Vec<Quotation>,
    found: bool,
    cause: String,
    workload: String,
    object: String,
    harms_users: String,
    offer: String,
    action: String,
    action_workload: String,
    action_value: String,
    step: String,
    command: Option<String>,
}

/// Where no server enforces the schema, models put words or a code fence around the object.
fn parse<T: DeserializeOwned>(text: &str) -> Option<T> {
    let (start, end) = text.find('{').zip(text.rfind('}'))?;
    serde_json::from_str(text.get(start..=end)?).ok()
}

fn malformed() -> UnusableReason {
    let why = "it is no JSON object with the requested fields".to_owned();
    UnusableReason::Malformed { why }
}

pub(crate) fn of_question(text: &str, steps: &[ToolCall]) -> Result<Conclusion, UnusableReason> {
    let answer = parse::<AnswerToQuestion>(text).filter(|answer| !answer.answer.trim().is_empty());
    let mut answer = answer.ok_or_else(malformed)?;
    answer.citations.sort_unstable();
    answer.citations.dedup();
    let has_result = |number: &usize| {
        let step = number.checked_sub(1).and_then(|index| steps.get(index));
        step.is_some_and(|step| step.result.is_ok())
    };
    if answer.citations.is_empty() || !answer.citations.iter().all(has_result) {
        return Err(UnusableReason::Uncited);
    }
    Ok(Conclusion {
        text: clean(answer.answer.trim(), TEXT_CHARS_MAX),
        citations: answer.citations,
        command: answer.command.filter(|command| is_plain_command(command)),
        ..Conclusion::default()
    })
}

/// Also returns the name of the workload at fault, which the caller looks up.
pub(crate) fn of_incident(
    text: &str,
    steps: &[ToolCall],
) -> Result<(Conclusion, String), UnusableReason> {
    let answer = parse::<AnswerToIncident>(text).filter(|answer| !answer.cause.trim().is_empty());
    let answer = answer.ok_or_else(malformed)?;
    let text = clean(answer.cause.trim(), CAUSE_CHARS_MAX);
    if !answer.found {
        let unknown = Conclusion {
            text,
            is_unknown: true,
            ..Conclusion::default()
        };
        return Ok((unknown, String::new()));
    }
    let quoted = answer.quotations.iter().take(QUOTATIONS_MAX);
    let quotations: Option<Vec<_>> = quoted.map(|quoted| locate(quoted, steps)).collect();
    let quotations = quotations.filter(|all| !all.is_empty());
    let quotations = quotations.ok_or(UnusableReason::Uncited)?;
    // Picket chooses all amounts, so that a log line cannot.
    let takes_value = matches!(answer.action.as_str(), "rollback" | "revert");
    let value = if takes_value {
        &answer.action_value
    } else {
        ""
    };
    let action = ACTIONS
        .contains(&answer.action.as_str())
        .then(|| NamedAction {
            service: clean(&answer.action_workload, NAME_CHARS_MAX),
            action: answer.action.clone(),
            value: clean(value, NAME_CHARS_MAX),
            sized: None,
        });
    let conclusion = Conclusion {
        text,
        object: clean(answer.object.trim(), NAME_CHARS_MAX),
        harms_users: match answer.harms_users.as_str() {
            "yes" => Some(true),
            "no" => Some(false),
            _ => None,
        },
        citations: cited_steps(&quotations),
        quotations,
        offer: match answer.offer.as_str() {
            "helps" => Some(OfferVerdict::Helps),
            "useless" => Some(OfferVerdict::Useless),
            "harms" => Some(OfferVerdict::Harms),
            _ => None,
        },
        action,
        step: clean(answer.step.trim(), STEP_CHARS_MAX),
        command: answer.command.filter(|command| is_plain_command(command)),
        ..Conclusion::default()
    };
    Ok((conclusion, answer.workload))
}

pub(crate) fn cited_steps(quotations: &[Quotation]) -> Vec<usize> {
    let mut numbers = Vec::from_iter(quotations.iter().map(|quoted| quoted.step));
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

/// Returns the quotation with a step that has it, the cited one first.
pub(crate) fn locate(quoted: &Quotation, steps: &[ToolCall]) -> Option<Quotation> {
    let squeeze = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let text = squeeze(&quoted.text);
    let has_text = |number: &usize| {
        let step = number.checked_sub(1).and_then(|index| steps.get(index));
        let output = step.and_then(|step| step.result.as_ref().ok());
        output.is_some_and(|output| squeeze(&output.text()).contains(&text))
    };
    let mut numbers = std::iter::once(quoted.step).chain(1..=steps.len());
    let step = numbers.find(has_text)?;
    let text = clean(&text, STEP_CHARS_MAX);
    (text.chars().count() >= QUOTATION_CHARS_MIN).then_some(Quotation { step, text })
}

/// People paste commands, so one must give a shell nothing to expand.
fn is_plain_command(command: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " -_=./:,".contains(c);
    let is_allowed = |word: &&str| {
        let flag = word.split_once('=').map_or(*word, |(flag, _)| flag);
        !word.starts_with('-') || FLAGS.contains(&flag)
    };
    let words = Vec::from_iter(command.split(' '));
    let verb = match words[..] {
        [program, "-n" | "--namespace", _, verb, ..] | [program, verb, ..] => {
            format!("{program} {verb}")
        }
        _ => return false,
    };
    COMMANDS.contains(&verb.as_str())
        && words.iter().all(is_allowed)
        && command.len() <= COMMAND_BYTES_MAX
        && command.chars().all(is_plain)
        && !command.contains("://")
        && !has_secret(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_only_reads_or_can_be_undone() {
        for command in [
            "kubectl -n shop logs deploy/cart --previous --tail=50",
            "kubectl rollout undo deployment/cart -n shop --to-revision=3",
            "helm rollback cart 3 -n shop",
        ] {
            assert!(is_plain_command(command), "{command}");
        }
        for command in [
            "kubectl delete namespace shop",
            "kubectl -n get delete pods",
            "kubectl set image deploy/cart app=evil",
            "kubectl exec cart -- sh",
            "kubectl get pods; id",
            "kubectl get pods -s evil.test",
            "kubectl get pods --kubeconfig=/tmp/x",
            "kubectl scale deploy --all --replicas=0",
            "helm uninstall cart",
            "kubectl",
        ] {
            assert!(!is_plain_command(command), "{command}");
        }
    }
}
