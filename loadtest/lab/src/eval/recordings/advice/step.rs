//! Reads what a step for a person does first. No field of a conclusion says that.

use super::super::judge::plain;
use picket_core::action::RemediationKind as Kind;

const CLAUSE_ENDS: [&str; 7] = [". ", "; ", ", ", ": ", "\n", " then ", " — "];
/// A verb, the words that must follow it, and the action of Picket's that this amounts to.
const ACTIONS: [(&str, &str, Kind); 10] = [
    ("restart bounce", "", Kind::RolloutRestart),
    (
        "delete kill recreate replace recycle",
        "pod pods",
        Kind::RolloutRestart,
    ),
    ("rollback", "", Kind::Rollback),
    ("roll rollout go switch", "back undo", Kind::Rollback),
    (
        "revert undo restore redeploy deploy return pin",
        "release revision upgrade rollout image deployment statefulset",
        Kind::Rollback,
    ),
    ("revert undo", "", Kind::RevertChange),
    ("add increase raise set", "replica replicas", Kind::Scale),
    ("increase raise set give", "memory", Kind::SetMemoryLimit),
    (
        "expand enlarge grow resize increase",
        "volume claim pvc persistentvolumeclaim",
        Kind::ExpandVolume,
    ),
    ("renew reissue", "", Kind::RenewCertificate),
];
/// These verbs mark the clause that changes something. A step with another verb still counts.
const OTHER_VERBS: &str = "add allow apply block cancel change clear correct create delete disable \
    drop edit enable expand fix free grant increase install kill lift lower move patch point raise \
    rebuild recreate reduce remove rename repair replace reset resize restore scale set start stop \
    suspend switch terminate throttle truncate update";
const LOOKING_VERBS: &str = "ascertain check compare confirm debug determine diagnose escalate \
    examine find identify inspect investigate keep leave look monitor observe read review see \
    troubleshoot verify wait watch";
const NEGATIONS: &str = "avoid cannot decline deny don ignore no none not nothing never rather \
    reject skip without won";
/// As in "a rollback would do harm".
const REMARKS: &str = "would will won does cannot alone";
/// A verb's object ends here.
const PREPOSITIONS: &str = "and at because for from in inside on so that which";
const OBJECT_WORDS_MAX: usize = 7;
/// A step of only these words could stand under any incident.
const VAGUE_WORDS: &str = "a accordingly action address an and any application appropriate as \
    broken cause config configuration correct error errors failing failure fault fix if is issue it \
    its necessary needed of problem repair resolve root service take team the this to underlying \
    update whatever with workload";
const CONCRETE_WORDS_MIN: usize = 2;

/// The first clause of a step that changes something.
#[derive(Debug, PartialEq, Eq)]
pub struct Deed<'a> {
    pub clause: &'a str,
    /// `None` if Picket has no such action.
    pub kind: Option<Kind>,
}

pub fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn kind_of(verb: &str, rest: &[&str]) -> Option<Kind> {
    let object = rest.iter().take(OBJECT_WORDS_MAX);
    let object = object.take_while(|word| !is_in(PREPOSITIONS, word));
    if verb == "scale" {
        let is_down = object.clone().any(|word| is_in("down zero 0", word));
        return (!is_down).then_some(Kind::Scale);
    }
    let action = ACTIONS.iter().find(|(verbs, objects, _)| {
        is_in(verbs, verb)
            && (objects.is_empty() || object.clone().any(|word| is_in(objects, word)))
    });
    action.map(|(.., kind)| *kind)
}

fn with_known_verb(clause: &str) -> Option<Deed<'_>> {
    let text = plain(clause).replace(" instead of ", " not ");
    let words = Vec::from_iter(text.split_whitespace());
    let is_looking = is_in(LOOKING_VERBS, words.first()?);
    for (at, word) in words.iter().enumerate() {
        let rest = &words[at + 1..];
        if is_in(NEGATIONS, word) {
            return None;
        }
        // In "check the restart count", the word is no verb.
        let before = words[..at].last().copied();
        if before == Some("the") || (is_looking && before != Some("and")) {
            continue;
        }
        let kind = kind_of(word, rest);
        if kind.is_some() || is_in(OTHER_VERBS, word) {
            let is_remark = rest.iter().take(2).any(|word| is_in(REMARKS, word));
            return (!is_remark).then_some(Deed { clause, kind });
        }
    }
    None
}

fn with_any_verb(clause: &str) -> Option<Deed<'_>> {
    let text = plain(clause);
    let mut words = text.split_whitespace();
    let is_looking = is_in(LOOKING_VERBS, words.clone().next()?);
    let is_denied = words.any(|word| is_in(NEGATIONS, word) || is_in(REMARKS, word));
    (!is_looking && !is_denied).then_some(Deed { clause, kind: None })
}

fn is_concrete(text: &str) -> bool {
    let text = plain(text);
    let words = text.split_whitespace();
    words.filter(|word| !is_in(VAGUE_WORDS, word)).count() >= CONCRETE_WORDS_MIN
}

/// Returns `None` for a step that only looks, only advises against something, or is vague.
pub fn first_deed(step: &str) -> Option<Deed<'_>> {
    let mut clauses = vec![step];
    for end in CLAUSE_ENDS {
        clauses = clauses.iter().flat_map(|text| text.split(end)).collect();
    }
    let known = clauses.iter().copied().find_map(with_known_verb);
    // A later clause without a known verb is mostly the rest of a list, or a reason.
    let deed = known.or_else(|| with_any_verb(clauses.first()?))?;
    (deed.kind.is_some() || is_concrete(step)).then_some(deed)
}
