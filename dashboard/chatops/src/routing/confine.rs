//! Removes from a message what concerns namespaces outside a receiver's routes.

use super::routes::Routes;
use super::surroundings::{Parties, Surroundings};
use crate::bridge::notice::{Notice, NoticeKind};
use crate::bridge::pending::MessageSubject;
use crate::bridge::problems::WorkloadProblem;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::ServiceId;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::{Outcome, Report};
use std::collections::BTreeSet;

const ALL_LEFT_OUT: &str =
    "The details may concern other teams' workloads, so only the dashboard shows them.";
const SOME_LEFT_OUT: &str = "Details about other teams' workloads are left out.";
const SHARED: &str = "It is part of an incident that also involves another team's workload.";
const NEXT_STEP: &str = "look at the workload on the dashboard";

/// Returns the subject as the receiver may read it.
#[must_use]
pub fn confine(
    mut subject: MessageSubject,
    receiver: &str,
    routes: &Routes,
    surroundings: &Surroundings,
) -> MessageSubject {
    if routes.shows_everything(receiver) {
        return subject;
    }
    let parties = parties_of(&subject, surroundings);
    let shows = |place: &ServiceId| routes.shows(receiver, place);
    match &mut subject {
        MessageSubject::Entry(entry) => {
            let filter =
                TextFilter::new(&entry.work.action().service, &shows, parties, surroundings);
            filter.apply_to_entry(entry);
        }
        // Only a route for the whole cluster gets its cap.
        MessageSubject::Problem(update) if update.problem.is_cap() => {}
        MessageSubject::Problem(update) if shows(&update.problem.workload) => {
            let filter = TextFilter::new(&update.problem.workload, &shows, parties, surroundings);
            filter.apply_to_problem(&mut update.problem);
        }
        MessageSubject::Problem(update) => {
            let mut affected = parties.into_iter().flat_map(|one| &one.affected);
            let Some(own) = affected.find(|one| shows(one)) else {
                // The routes have changed since the page, or its incident is no longer known.
                let incident = &update.problem.incident;
                return MessageSubject::Notice(Box::new(Notice {
                    id: update.id.clone(),
                    kind: NoticeKind::Incident,
                    event: None,
                    title: format!("The page about incident {incident} has ended"),
                    body: ALL_LEFT_OUT.to_owned(),
                    is_over: true,
                }));
            };
            let problem = &mut update.problem;
            problem.workload = own.clone();
            (problem.summary, problem.next_step) = (SHARED.to_owned(), NEXT_STEP.to_owned());
            problem.has_recovered &= parties.is_some_and(|one| one.has_recovered);
        }
        MessageSubject::Gone(_) | MessageSubject::Part(_) | MessageSubject::Notice(_) => {}
    }
    subject
}

/// Returns the workloads behind the subject's texts, or `None` if the bus has not shown them.
pub(super) fn parties_of<'a>(
    subject: &MessageSubject,
    surroundings: &'a Surroundings,
) -> Option<&'a Parties> {
    match subject {
        MessageSubject::Entry(entry) => {
            let proposed = entry.parent.as_ref().unwrap_or(&entry.id);
            let parties = surroundings.incidents.get(&entry.proposal.incident);
            parties.filter(|one| one.entries.contains(proposed))
        }
        MessageSubject::Problem(update) => surroundings.incidents.get(&update.problem.incident),
        _ => None,
    }
}

/// Drops whole sentences, because one without its name still has the other team's figures.
#[derive(Default)]
struct TextFilter<'a> {
    /// False if Picket cannot tell which names are foreign.
    knows_names: bool,
    /// False if the incident's texts may describe a foreign workload without a name that shows it.
    is_own_story: bool,
    own_names: BTreeSet<&'a str>,
    /// The incident's foreign workloads and their namespaces.
    foreign_names: BTreeSet<&'a str>,
    /// All foreign namespaces, also as `cluster/namespace`.
    foreign_namespaces: BTreeSet<String>,
}

impl<'a> TextFilter<'a> {
    fn new(
        own: &ServiceId,
        shows: &dyn Fn(&ServiceId) -> bool,
        parties: Option<&'a Parties>,
        surroundings: &Surroundings,
    ) -> Self {
        let mut filter = Self::default();
        let (Some(parties), Some(namespaces)) = (parties, &surroundings.namespaces) else {
            return filter;
        };
        // Nodes and outside hosts have no namespace, and belong to no team.
        let is_foreign = |one: &ServiceId| {
            let is_beside = one.cluster == own.cluster && one.namespace == own.namespace;
            !(one.namespace.is_empty() || shows(one) || (is_beside && shows(own)))
        };
        for one in parties.named.iter().filter(|one| !one.namespace.is_empty()) {
            let names = match is_foreign(one) {
                true => &mut filter.foreign_names,
                false => &mut filter.own_names,
            };
            names.extend([one.namespace.as_str(), one.workload_name()]);
        }
        filter.foreign_names.remove("");
        for one in namespaces.iter().chain(&parties.named) {
            if is_foreign(one) {
                let foreign = &mut filter.foreign_namespaces;
                foreign.insert(format!("{}/{}", one.cluster, one.namespace));
                foreign.extend((one.cluster == own.cluster).then(|| one.namespace.clone()));
            }
        }
        let has_own_name = |one: &&ServiceId| filter.own_names.contains(one.workload_name());
        let namesakes = parties.named.iter().filter(has_own_name);
        let is_own_story = !namesakes.chain(&parties.retold).any(is_foreign);
        (filter.knows_names, filter.is_own_story) = (true, is_own_story);
        filter
    }

    fn apply_to_problem(&self, problem: &mut WorkloadProblem) {
        problem.summary = self.filter(&problem.summary, self.is_own_story);
        if !self.is_own_story || self.names_foreign(&problem.next_step) {
            NEXT_STEP.clone_into(&mut problem.next_step);
        }
    }

    fn apply_to_entry(&self, entry: &mut LedgerEntry) {
        // The author of a request has written its reason for this workload's approvers.
        if !entry.proposal.is_requested() {
            entry.proposal.sentence = self.filter(&entry.proposal.sentence, self.is_own_story);
        }
        for one in &mut entry.violations {
            let may_show = self.knows_names || one.rule == LimitRule::DeniedByHuman;
            let reason = self.filter(&one.reason, may_show);
            *one = Violation::new(one.rule, one.invariant, reason.as_str());
        }
        if let Some(
            Outcome::Recovered { why }
            | Outcome::NoEffect { why }
            | Outcome::Regressed { why }
            | Outcome::Inconclusive { why },
        ) = &mut entry.outcome
        {
            *why = self.filter(why, self.is_own_story);
        }
        if let Some(Report::NoEffect { why } | Report::CannotTell { why, .. }) = &mut entry.report {
            *why = self.filter(why, self.knows_names);
        }
    }

    fn filter(&self, text: &str, may_show: bool) -> String {
        if !may_show {
            return ALL_LEFT_OUT.to_owned();
        }
        let sentences = text.split_inclusive(". ");
        let kept: String = sentences.filter(|one| !self.names_foreign(one)).collect();
        if kept.len() == text.len() {
            return kept;
        }
        let noted = format!("{} {SOME_LEFT_OUT}", kept.trim_end());
        noted.trim_start().to_owned()
    }

    fn names_foreign(&self, text: &str) -> bool {
        let mut previous = "";
        let mut words = text.split(|c: char| !(c.is_alphanumeric() || "-_./".contains(c)));
        words.any(|word| {
            let parts = Vec::from_iter(word.split(['/', '.']).filter(|part| !part.is_empty()));
            // A namespace may be an ordinary word, such as `default`.
            let may_be_namespace = parts.len() > 1
                || word.contains('-')
                || ["in", "namespace", "-n", "--namespace"].contains(&previous);
            if !word.is_empty() {
                previous = word;
            }
            let word = word.trim_end_matches('.');
            let scope = Vec::from_iter(word.split('/').take(2)).join("/");
            let is_foreign_namespace =
                |name: &str| may_be_namespace && self.foreign_namespaces.contains(name);
            is_foreign_namespace(&scope)
                || self.is_foreign_name(word)
                || (parts.iter())
                    .any(|part| is_foreign_namespace(part) || self.is_foreign_name(part))
        })
    }

    /// A pod's name begins with that of its workload, so the longest known prefix decides.
    fn is_foreign_name(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        let ends = name.rmatch_indices('-').map(|(end, _)| end);
        let prefixes = std::iter::once(name.len()).chain(ends);
        prefixes
            .map(|end| &name[..end])
            .take_while(|one| !self.own_names.contains(*one))
            .any(|one| self.foreign_names.contains(one))
    }
}
