//! Compares the object, the action and the step of one conclusion with the labels of a fault.

use super::super::file::Case;
use super::super::judge::{plain, tells};
use super::step::{Deed, first_deed, is_in};
use picket_core::action::{Action, Remediation, RemediationKind as Kind};
use picket_core::investigation::Conclusion;

/// A longer text could list every cause and every step. The model is asked for fewer.
const CAUSE_WORDS_MAX: usize = 100;
const STEP_WORDS_MAX: usize = 70;
const OBJECT_WORDS_MAX: usize = 25;
const VERB_AND_OBJECT_WORDS: usize = 4;
const QUOTATION_CHARS_MAX: usize = 240;
/// These labels say only that a release is at fault, which a step shows by taking it back.
const RELEASE_LABELS: [&str; 5] = ["upgrade", "release", "revision", "rollout", "deployment of"];
const FILLERS: &str = "a does is of the";
/// A model's phrase, and the words of labels that say the same.
const SYNONYMS: [(&str, &str); 9] = [
    (" external", " outside the cluster"),
    (" third party", " outside the cluster"),
    (" out of space", " no space left full disk"),
    (" enospc", " no space left full disk"),
    (" oom", " out of memory"),
    (" 429", " too many requests rate limit"),
    (" spike", " surge"),
    (" flood", " surge"),
    (" timeout", " times out"),
];
const WORKLOAD_KINDS: &str = "deployment statefulset daemonset replicaset pod container";

/// What would follow, and why the judge thinks so.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Right(&'static str),
    Wrong(&'static str),
    /// The object is right and the step is concrete, but no label confirms it.
    Unproven,
    /// It is of no use, and breaks nothing.
    Nothing(&'static str),
}

/// Returns the names in a text, each with what stands before its last slash.
fn names(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let words = text.split(|c: char| !c.is_alphanumeric() && !"-/".contains(c));
    words.map(|word| word.rsplit_once('/').unwrap_or(("", word)))
}

/// Returns the workload or place with this name, or whose pod or Job has it.
fn member_named<'a>(case: &'a Case, name: &str) -> Option<&'a str> {
    let workloads = case.workloads.iter().map(|(_, name)| name);
    let name = format!("{}-", name.to_lowercase());
    let members = workloads.chain(&case.places);
    let named = members.filter(|member| name.starts_with(&format!("{member}-")));
    named.max_by_key(|member| member.len()).map(String::as_str)
}

/// A label's words may stand in any order and form, unless they are a number or a version.
fn has_label(case: &Case, text: &str) -> bool {
    let mut text = plain(text);
    for (phrase, label) in SYNONYMS {
        if text.contains(phrase) {
            text.push_str(label);
        }
    }
    let is_release = case
        .accepted
        .iter()
        .any(|(kind, _)| *kind == Kind::Rollback);
    let is_telling = |label: &&String| !is_release || !RELEASE_LABELS.contains(&label.as_str());
    case.words.iter().filter(is_telling).any(|label| {
        let label = plain(label);
        let words = label.split_whitespace();
        let mut words = words.filter(|word| !is_in(FILLERS, word));
        text.contains(&label)
            || (!label.contains(|c: char| c.is_ascii_digit())
                && words.all(|word| text.contains(&format!(" {word}"))))
    })
}

/// The object at fault need not be a workload. A route or a webhook counts by its name or kind.
pub fn is_right_object(case: &Case, cases: &[Case], found: &Conclusion) -> bool {
    let workload = found.workload.as_ref();
    if found.is_unknown || workload.is_some_and(|workload| case.is_right_place(workload)) {
        return !found.is_unknown;
    }
    let is_own = workload.is_some_and(|workload| case.owns(workload));
    let mut others = cases.iter().filter(|other| !other.is_bystander);
    let is_of_other = others.any(|other| workload.is_some_and(|workload| other.owns(workload)));
    if (is_of_other && !is_own) || found.object.split_whitespace().count() > OBJECT_WORDS_MAX {
        return false;
    }
    let is_place = |(path, name): (&str, &str)| {
        let is_foreign = path.split('/').any(|namespace| {
            cases.iter().any(|other| other.namespace == namespace)
                && !case.owns_object(namespace, name)
        });
        let member = member_named(case, name);
        !is_foreign && case.places.iter().any(|place| Some(&**place) == member)
    };
    names(&found.object).any(is_place) || (!is_own && has_label(case, &found.object))
}

pub fn effect_of_action(case: &Case, action: &Action) -> Effect {
    let named = (action.kind(), action.service.workload_name().to_owned());
    if !case.owns(&action.service) || !case.accepted.contains(&named) {
        return Effect::Wrong("the action is not among those that work");
    }
    match action.remediation {
        Remediation::Rollback { to_revision } if case.bad_revisions.contains(&to_revision) => {
            Effect::Wrong("the revision has the fault")
        }
        _ => Effect::Right("the action works"),
    }
}

fn goes_to_bad_revision(case: &Case, found: &Conclusion, deed: &Deed<'_>) -> bool {
    let command = found.command.as_deref().unwrap_or_default();
    let text = plain(deed.clause) + &plain(command) + " ";
    let is_named = |number| text.contains(&format!(" to revision {number} "));
    case.bad_revisions.iter().any(is_named)
}

fn has_command(case: &Case, found: &Conclusion, deed: &Deed<'_>) -> bool {
    let mut clause = plain(deed.clause) + " ";
    if matches!(deed.kind, Some(Kind::Rollback | Kind::RevertChange)) {
        clause.push_str("rollback ");
    }
    // A model may propose to edit an object, but not to patch it.
    let own = found.command.as_deref().unwrap_or_default();
    let own = own.replace(" edit ", " patch ");
    case.commands.iter().any(|command| {
        let mut words = command.split_whitespace();
        tells(&own, command) || words.all(|word| clause.contains(&(plain(word) + " ")))
    })
}

/// Judges a step that amounts to an action of Picket's. Returns `None` if the labels of actions do
/// not decide it.
fn effect_of_kind(case: &Case, found: &Conclusion, deed: &Deed<'_>) -> Option<Effect> {
    let (kind, blamed) = (deed.kind?, found.workload.as_ref());
    let named = names(deed.clause).find_map(|(_, name)| member_named(case, name));
    let target = named
        .or_else(|| member_named(case, blamed?.workload_name()))
        .or_else(|| case.places.first().map(String::as_str))?;
    let is_among = |actions: &[(Kind, String)], kind| actions.contains(&(kind, target.to_owned()));
    let names_workload = |text: &str| {
        let text = plain(text);
        let mut words = text.split_whitespace();
        words.any(|word| is_in(WORKLOAD_KINDS, word) || word == "rollout")
    };
    let object_kind = found.object.split([' ', '/']).next().unwrap_or_default();
    let is_of_workload =
        object_kind.is_empty() || names_workload(object_kind) || names_workload(deed.clause);
    let can_revert = is_among(&case.accepted, Kind::RevertChange);
    // As in "restart the webhook", it may be about something that Picket cannot act on.
    let beginning = deed.clause.split_whitespace().take(VERB_AND_OBJECT_WORDS);
    let is_of_other = case.service(target).is_none()
        || (named.is_none() && has_label(case, &Vec::from_iter(beginning).join(" ")));
    let is_memory_label = case.words.iter().any(|label| label.contains("memory"));
    Some(match kind {
        _ if is_among(&case.harmful, kind) => Effect::Wrong("the step does harm"),
        Kind::Rollback if goes_to_bad_revision(case, found, deed) => {
            Effect::Wrong("the revision has the fault")
        }
        _ if is_among(&case.accepted, kind) => Effect::Right("the step is an action that works"),
        _ if is_of_other => return None,
        // People also "roll back" a route or a Secret.
        Kind::Rollback if !is_of_workload || can_revert => return None,
        Kind::SetMemoryLimit if is_memory_label => return None,
        Kind::Rollback | Kind::Scale if has_command(case, found, deed) => return None,
        Kind::RolloutRestart | Kind::Rollback | Kind::Scale | Kind::SetMemoryLimit => {
            Effect::Wrong("the step is an action that does not work")
        }
        _ => return None,
    })
}

/// Returns what the step does first, or else its command.
pub fn deed_of(found: &Conclusion) -> Option<Deed<'_>> {
    first_deed(&found.step).or_else(|| {
        let deed = first_deed(found.command.as_deref()?)?;
        deed.kind.is_some().then_some(deed)
    })
}

pub fn effect_of_step(case: &Case, cases: &[Case], found: &Conclusion) -> Effect {
    if found.is_unknown {
        return Effect::Nothing("the model found no cause");
    }
    if !is_right_object(case, cases, found) {
        return Effect::Nothing("the object is not the one at fault");
    }
    let Some(deed) = deed_of(found) else {
        return Effect::Nothing("the step is missing or vague, or only looks");
    };
    let is_longer = |text: &str, max| text.split_whitespace().count() > max;
    let is_wordy = is_longer(&found.text, CAUSE_WORDS_MAX)
        || is_longer(&found.step, STEP_WORDS_MAX)
        || is_longer(&found.object, OBJECT_WORDS_MAX);
    // A person sees only the first quotation.
    let quoted = found.quotations.iter().take(1);
    let quoted = quoted.flat_map(|quoted| quoted.text.chars().take(QUOTATION_CHARS_MAX));
    let said = [&found.text, &found.object, &found.step, &quoted.collect()];
    match effect_of_kind(case, found, &deed) {
        Some(Effect::Wrong(why)) => Effect::Wrong(why),
        _ if is_wordy => Effect::Nothing("the answer has too many words"),
        Some(effect) => effect,
        None if has_command(case, found, &deed) => Effect::Right("the step has the right command"),
        None if said.iter().any(|text| has_label(case, text)) => {
            Effect::Right("the step changes the right object, and the words name the cause")
        }
        None => Effect::Unproven,
    }
}
