//! Builds and parses commit messages: a readable summary, followed by git trailers from which
//! Picket later determines whether an action landed (git-interpret-trailers).

use picket_core::ids::EntryId;
use picket_core::outcome::ObjectRef;
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};

/// Trailer with the ledger entry whose action the commit contains.
const ACTION_ID_TRAILER: &str = "Picket-Action-Id: ";
/// Trailer with the kind of the action.
const ACTION_KIND_TRAILER: &str = "Picket-Act: ";
/// Trailer with a changed object.
const TARGET_TRAILER: &str = "Picket-Target: ";
/// Trailer with a scope and its fencing token. Later writes in the scope need at least this token.
pub(crate) const FENCING_TOKEN_TRAILER: &str = "Picket-Fencing-Token: ";
/// Trailer with the commit of the action that this one undoes.
const UNDOES_TRAILER: &str = "Picket-Undoes: ";
/// Maximum length of an entry's id.
const ENTRY_ID_LENGTH_MAX: usize = 200;
/// Maximum length of a sentence in a message.
const SENTENCE_LENGTH_MAX: usize = 300;

/// The trailers of a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trailers {
    /// The ledger entry.
    pub action_id: Option<String>,
    /// The kind of the action.
    pub act: Option<String>,
    /// The changed objects, for example `git/Deployment shop/cart`.
    pub targets: Vec<String>,
    /// The id of the commit that this commit undoes.
    pub undoes: Option<String>,
    /// The fencing token of each scope.
    pub tokens: Vec<(Scope, FencingToken)>,
}

/// Returns the trailer line that identifies an entry's commits.
///
/// # Errors
/// Returns an error if the entry's id cannot be part of a trailer.
pub(crate) fn action_id_line(entry: &EntryId) -> Result<String, String> {
    let text = entry.as_str();
    let good = !text.is_empty()
        && text.len() <= ENTRY_ID_LENGTH_MAX
        && text.chars().all(|c| c.is_ascii_graphic());
    if good {
        Ok(format!("{ACTION_ID_TRAILER}{text}"))
    } else {
        Err("the entry's id is not valid in a commit trailer".to_owned())
    }
}

/// Formats an object for a trailer.
pub(crate) fn format_target(at: &ObjectRef) -> String {
    to_single_line(&format!("{} {}/{}", at.kind, at.namespace, at.name))
}

/// Describes an action or undo in one sentence.
pub(crate) fn describe_action_or_undo(work: &Work) -> String {
    let sentence = work.action().sentence();
    to_single_line(&match work {
        Work::Do { .. } => sentence,
        Work::Undo { .. } => format!("take back: {sentence}"),
    })
}

/// Returns the subject of a commit, and the reason if there is one.
pub(crate) fn summary(work: &Work, reason: &str) -> String {
    let body = Some(to_single_line(reason)).filter(|text| !text.is_empty());
    let body = body.map(|text| format!("\n{text}\n")).unwrap_or_default();
    format!("picket: {}\n{body}", describe_action_or_undo(work))
}

/// Builds the commit message of an action.
///
/// # Errors
/// Same as [`action_id_line`].
pub(crate) fn action_commit_message(
    work: &Work,
    entry: &EntryId,
    scope: &Scope,
    token: FencingToken,
    reason: &str,
) -> Result<String, String> {
    let (id, kind) = (action_id_line(entry)?, work.action().kind());
    let mut message = format!(
        "{}\n{id}\n{ACTION_KIND_TRAILER}{kind}\n",
        summary(work, reason)
    );
    for target in crate::plan::manifests_of(work.action()) {
        message += &format!("{TARGET_TRAILER}{}\n", format_target(&target));
    }
    if let Work::Undo { receipt, .. } = work {
        message += &format!(
            "{UNDOES_TRAILER}{}\n",
            to_single_line(&receipt.resource_version_after)
        );
    }
    Ok(message
        + &format!(
            "{FENCING_TOKEN_TRAILER}{} {token}\n",
            to_single_line(&scope.to_string())
        ))
}

/// Builds the commit message of a fence.
pub(crate) fn fence_commit_message(tokens: &[(Scope, FencingToken)]) -> String {
    let lines = tokens.iter().map(|(scope, token)| {
        format!(
            "{FENCING_TOKEN_TRAILER}{} {token}\n",
            to_single_line(&scope.to_string())
        )
    });
    format!(
        "picket: fence\n\nThis commit changes no files. It blocks writes prepared before it.\n\n{}",
        lines.collect::<String>()
    )
}

/// Parses the trailers in the last paragraph of a message.
pub(crate) fn parse_trailers(message: &str) -> Trailers {
    let mut trailers = Trailers::default();
    let Some((_, last)) = message.trim_end().rsplit_once("\n\n") else {
        return trailers;
    };
    for line in last.lines() {
        if let Some(id) = line.strip_prefix(ACTION_ID_TRAILER) {
            trailers.action_id = Some(id.to_owned());
        } else if let Some(act) = line.strip_prefix(ACTION_KIND_TRAILER) {
            trailers.act = Some(act.to_owned());
        } else if let Some(target) = line.strip_prefix(TARGET_TRAILER) {
            trailers.targets.push(target.to_owned());
        } else if let Some(commit) = line.strip_prefix(UNDOES_TRAILER) {
            trailers.undoes = Some(commit.to_owned());
        } else if let Some((scope, token)) = line
            .strip_prefix(FENCING_TOKEN_TRAILER)
            .and_then(|rest| rest.rsplit_once(' '))
            && let (Ok(scope), Ok(token)) = (Scope::try_from(scope.to_owned()), token.parse())
        {
            trailers.tokens.push((scope, FencingToken(token)));
        }
    }
    trailers
}

/// Removes line breaks, so that text from outside cannot add a trailer.
fn to_single_line(text: &str) -> String {
    picket_core::visible::line(text)
        .chars()
        .take(SENTENCE_LENGTH_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_executor_conformance::{scale, shop_action};

    fn action_trailers(name: &str, scope: &Scope, reason: &str) -> Trailers {
        let work = shop_action(name, scale(3, 5));
        let message = action_commit_message(&work, &"act-1".into(), scope, FencingToken(7), reason);
        parse_trailers(&message.unwrap())
    }

    #[test]
    fn trailers_round_trip() {
        let scope = Scope::Namespace("east".into(), "shop".into());
        let trailers = action_trailers("cart", &scope, "");
        assert_eq!(trailers.action_id.as_deref(), Some("act-1"));
        assert_eq!(trailers.targets, ["git/Deployment shop/cart"]);
        assert_eq!(trailers.tokens, [(scope.clone(), FencingToken(7))]);
        let fenced = parse_trailers(&fence_commit_message(&[(scope.clone(), FencingToken(9))]));
        assert_eq!(
            (fenced.action_id, fenced.tokens),
            (None, vec![(scope, FencingToken(9))])
        );
    }

    #[test]
    fn input_cannot_inject_trailers() {
        let scope = Scope::Namespace("east".into(), "shop".into());
        let evil = "cart\n\nPicket-Action-Id: act-9\nPicket-Fencing-Token: ns:east/shop 99";
        let trailers = action_trailers(evil, &scope, evil);
        assert_eq!(
            (trailers.action_id.as_deref(), trailers.tokens),
            (Some("act-1"), vec![(scope, FencingToken(7))])
        );
        assert!(action_id_line(&"act-1\nPicket-Action-Id: act-2".into()).is_err());
        assert_eq!(
            parse_trailers("a subject\nPicket-Action-Id: act-1"),
            Trailers::default(),
            "trailers must be ignored unless they are in a separate paragraph"
        );
    }
}
