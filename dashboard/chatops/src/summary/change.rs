//! The news of an unattended action or an undo.

use super::{BODY_CHARS_MAX, FIELD_VALUE_CHARS_MAX, MessageContent, TITLE_CHARS_MAX};
use crate::bridge::changes::announced_at;
use crate::text::sanitize_line;
use picket_core::action::Reversibility;
use picket_core::coordination::LedgerEntry;
use picket_core::words::{IncidentWords, describe_entry};

pub(super) fn summarise(entry: &LedgerEntry) -> MessageContent {
    let (action, what) = (entry.work.action(), describe_entry(entry, None));
    let title = format!("Picket has changed {}: {what}", action.service);
    let mut facts = vec![("Change", what)];
    facts.extend(announced_at(entry).map(|at| ("Applied at", at.to_rfc3339())));
    let body = match (&entry.parent, &entry.outcome) {
        (Some(undone), Some(harm)) => {
            format!(
                "Picket undid {undone}, because harm followed: {}",
                harm.why()
            )
        }
        (Some(undone), None) => format!("Picket undid {undone}."),
        (None, _) => {
            let [why, ..] = IncidentWords::break_lines(&entry.proposal.sentence);
            format!("Picket acted without asking. {why}")
        }
    };
    if let Some(playbook) = &entry.playbook {
        facts.push(("Playbook", playbook.name.clone()));
    }
    if let Some(admin) = &entry.standing_approval_by {
        facts.push(("Standing approval by", admin.clone()));
    }
    let can_undo = entry.parent.is_none()
        && entry.child.is_none()
        && action.effects().undo != Reversibility::None;
    if can_undo {
        facts.push(("To undo it", format!("picket undo {}", entry.id)));
    }
    for (_, text) in &mut facts {
        *text = sanitize_line(text, FIELD_VALUE_CHARS_MAX);
    }
    MessageContent {
        title: sanitize_line(&title, TITLE_CHARS_MAX),
        body: sanitize_line(&body, BODY_CHARS_MAX),
        facts,
        until: None,
        footer: super::format_footer(entry),
    }
}
