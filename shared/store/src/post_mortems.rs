//! Post-mortems that users have confirmed. Unlike a runbook, each belongs to an incident, and only
//! those who see the incident find it.

use crate::backend::SqlBackend;
use crate::sql::{Cell, KEY_BYTES_MAX, json_cell, text_cell, variant_name};
use crate::tables::POST_MORTEMS;
use picket_core::access::{Access, NameMask, Target};
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_knowledge::redact::RedactedProse;
use picket_knowledge::terms::split_into_terms;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;

const FOUND_MAX: usize = 3;
const LINES_MAX: usize = 8;
const LINE_CHARS_MAX: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedPostMortem {
    pub incident: IncidentId,
    pub opened_at: Timestamp,
    pub agent: AgentKind,
    pub service: ServiceId,
    /// The services that the incident names, so that other teams' can be recognised in the text.
    pub services: BTreeSet<ServiceId>,
    /// Markdown.
    pub text: String,
    /// The user who confirmed it.
    pub by: String,
    pub at: Timestamp,
}

impl ConfirmedPostMortem {
    /// Returns it without the lines that name another team's workload, or `None` if the incident
    /// belongs to another team.
    #[must_use]
    pub fn shown_to(mut self, access: &Access) -> Option<Self> {
        if !access.sees(&Target::service(&self.service).of_agent(self.agent)) {
            return None;
        }
        let services = std::mem::take(&mut self.services);
        let mask = NameMask::new(access, services.iter().chain([&self.service]));
        let lines = self.text.split_inclusive('\n');
        self.text = lines.filter(|line| mask.apply(line) == *line).collect();
        Some(self)
    }
}

/// Stores a post-mortem without secrets, in place of an earlier one of the same incident.
pub async fn put(store: &impl SqlBackend, one: &ConfirmedPostMortem) -> PortResult<()> {
    if one.incident.as_str().len() > KEY_BYTES_MAX {
        return Err(PortError::refused(
            "the store",
            "the incident's id is too long",
        ));
    }
    let one = ConfirmedPostMortem {
        text: RedactedProse::document(&one.text).into(),
        ..one.clone()
    };
    let row = vec![
        text_cell(&one.incident),
        Cell::Number(one.opened_at.0),
        Cell::Number(one.at.0),
        variant_name(&one.agent),
        text_cell(&one.service),
        json_cell(&one),
    ];
    store.put(vec![(&POST_MORTEMS, vec![row])]).await
}

/// Returns those that share the most words with a question, each cut to its matching lines.
pub fn best_matches(all: Vec<ConfirmedPostMortem>, question: &str) -> Vec<ConfirmedPostMortem> {
    let asked = BTreeSet::from_iter(split_into_terms(question));
    let shared = |text: &str| {
        let terms = split_into_terms(text).into_iter();
        BTreeSet::from_iter(terms.filter(|term| asked.contains(term))).len()
    };
    let scored = all.into_iter().map(|one| (shared(&one.text), one));
    let mut scored = Vec::from_iter(scored.filter(|(score, _)| *score > 0));
    scored.sort_by_key(|(score, _)| Reverse(*score));
    let cut = |(_, one): (usize, ConfirmedPostMortem)| {
        let mut lines = Vec::from_iter(one.text.lines().filter(|line| shared(line) > 0));
        lines.sort_by_cached_key(|line| Reverse(shared(line)));
        let lines = lines.iter().take(LINES_MAX);
        let text = Vec::from_iter(lines.map(|line| format!("{line:.LINE_CHARS_MAX$}"))).join("\n");
        ConfirmedPostMortem { text, ..one }
    };
    scored.into_iter().take(FOUND_MAX).map(cut).collect()
}
