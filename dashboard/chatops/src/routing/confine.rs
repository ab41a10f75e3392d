//! Removes from a message what concerns namespaces outside a receiver's routes.

use super::routes::Routes;
use super::surroundings::{FleetNames, Parties, Surroundings};
use crate::answers::finding::AlertDiagnosis;
use crate::bridge::notice::{Notice, NoticeKind};
use crate::bridge::pending::MessageSubject;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{Principal, ServiceId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::{Outcome, Report};
use picket_core::pages::ProblemPage;
use picket_core::words::{PageLines, describe_failed_rule};
use std::collections::BTreeSet;

const ALL_LEFT_OUT: &str =
    "The details may concern other teams' workloads, so only the dashboard shows them.";
const SOME_LEFT_OUT: &str = "Details about other teams' workloads are left out.";
const SHARED: &str = "It is part of an incident that also involves another team's workload.";
const NEXT_STEP: &str = "look at the workload on the dashboard";
const HIDDEN_NAME: &str = "(hidden)";
/// Most clusters have a Service or a namespace of these names, which say nothing about a team.
const PUBLIC_NAMES: [&str; 2] = ["kubernetes", "picket"];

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
            drop_reason_of_own_model(entry);
        }
        // Only a route for the whole cluster gets its cap.
        MessageSubject::Problem(update) if update.step.page.is_cap() => {}
        MessageSubject::Problem(update) if shows(&update.step.page.workload) => {
            let filter = TextFilter::new(&update.step.page.workload, &shows, parties, surroundings);
            filter.apply_to_problem(&mut update.step.page);
        }
        MessageSubject::Problem(update) => {
            let mut affected = parties.into_iter().flat_map(|one| &one.affected);
            let Some(own) = affected.find(|one| shows(one)) else {
                // The routes have changed since the page, or its incident is no longer known.
                let incident = &update.step.page.incident;
                return MessageSubject::Notice(Box::new(Notice {
                    id: update.id.clone(),
                    kind: NoticeKind::Incident,
                    event: None,
                    title: format!("The page about incident {incident} has ended"),
                    body: ALL_LEFT_OUT.to_owned(),
                    is_over: true,
                }));
            };
            let problem = &mut update.step.page;
            if has_team(&problem.workload) {
                (problem.summary, problem.next_step) = (SHARED.to_owned(), NEXT_STEP.to_owned());
                problem.context.lines = None;
            } else {
                let filter = TextFilter::new(own, &shows, parties, surroundings);
                filter.apply_to_problem(problem);
                let fault = parties.and_then(|one| one.shared_fault.as_ref());
                if let Some(fault) = fault.filter(|_| !filter.is_own_story) {
                    problem.summary = format!("{fault}. {SOME_LEFT_OUT}");
                    problem.context.lines = Some(Box::new(PageLines::new(fault, &problem.summary)));
                }
                // The title will name another workload than the one that was down.
                if let Some(lines) = &mut problem.context.lines
                    && lines.down_min.take().is_some()
                    && lines.what.is_empty()
                {
                    lines.what = format!("{} is down", problem.workload.name);
                }
            }
            problem.workload = own.clone();
            problem.has_recovered &= parties.is_some_and(|one| one.has_recovered);
        }
        // A receiver gets a conclusion whole or not at all.
        MessageSubject::Conclusion(update) => {
            update.page = confine(update.page.clone(), receiver, routes, surroundings);
        }
        MessageSubject::Gone(_) | MessageSubject::Part(_) | MessageSubject::Notice(_) => {}
    }
    subject
}

/// The reason for which Picket's own model suggests an action is part of its conclusion.
pub(super) fn drop_reason_of_own_model(entry: &mut LedgerEntry) {
    if let Some(suggestion) = &mut entry.suggestion
        && matches!(suggestion.by.owner.parse(), Ok(Principal::Agent(_)))
    {
        suggestion.reason.clear();
    }
}

/// Returns the answer to an alert as `receiver` may read it, or `None` if its routes cover none of
/// the alerts. Readers that are no receiver learn only about the namespace of the alert.
pub(crate) fn confine_answer(
    finding: &AlertDiagnosis,
    receiver: Option<&str>,
    routes: &Routes,
    surroundings: &Surroundings,
) -> Option<AlertDiagnosis> {
    if routes.is_empty() || receiver.is_some_and(|name| routes.shows_everything(name)) {
        return Some(finding.clone());
    }
    let place = &finding.incident.service;
    let alerts = finding
        .incident
        .anomalies
        .iter()
        .filter(|anomaly| anomaly.alert_level().is_some());
    let alerted = alerts
        .map(|alert| &alert.service)
        .filter(|service| receiver.is_none_or(|name| routes.shows(name, service)))
        .min_by_key(|service| *service != place)?;
    let shows = |service: &ServiceId| match receiver {
        Some(name) => routes.shows(name, service),
        None => service.cluster == alerted.cluster && service.namespace == alerted.namespace,
    };
    let mut shown = finding.clone();
    shown
        .incident
        .anomalies
        .retain(|anomaly| shows(&anomaly.service));
    if shows(place) || !has_team(place) {
        let parties = surroundings.incidents.get(&finding.incident.id);
        let filter = TextFilter::new(alerted, &shows, parties, surroundings);
        shown.sentence = filter.filter(&finding.sentence, filter.is_own_story);
    } else {
        shown.incident.service = alerted.clone();
        SHARED.clone_into(&mut shown.sentence);
    }
    Some(shown)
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
        MessageSubject::Problem(update) => surroundings.incidents.get(&update.step.page.incident),
        _ => None,
    }
}

/// Outside hosts have no namespace. Nodes and whole clusters have the namespace `_`. A Gateway is as
/// much a part of each team's way in as a node is of its pods.
fn has_team(one: &ServiceId) -> bool {
    !matches!(one.namespace.as_str(), "" | "_") && one.kind() != Some("Gateway")
}

/// Returns the longest first, because a pod's name begins with that of its workload.
fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    let shorter = name.rmatch_indices('-').map(move |(end, _)| &name[..end]);
    std::iter::once(name)
        .chain(shorter)
        .filter(|one| !one.is_empty())
}

struct TextFilter<'a> {
    /// The workload that the message is about.
    own: ServiceId,
    shows: &'a dyn Fn(&ServiceId) -> bool,
    /// `None` if Picket cannot tell which names are foreign.
    fleet: Option<&'a FleetNames>,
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
        shows: &'a dyn Fn(&ServiceId) -> bool,
        parties: Option<&'a Parties>,
        surroundings: &'a Surroundings,
    ) -> Self {
        let mut filter = Self {
            own: own.clone(),
            shows,
            fleet: None,
            is_own_story: false,
            own_names: BTreeSet::new(),
            foreign_names: BTreeSet::new(),
            foreign_namespaces: BTreeSet::new(),
        };
        let (Some(parties), Some(fleet)) = (parties, &surroundings.names) else {
            return filter;
        };
        for one in parties.named.iter().filter(|one| has_team(one)) {
            let names = match filter.is_foreign(one) {
                true => &mut filter.foreign_names,
                false => &mut filter.own_names,
            };
            names.extend([one.namespace.as_str(), one.workload_name()]);
        }
        for one in fleet.namespaces.iter().chain(&parties.named) {
            if filter.is_foreign(one) {
                let foreign = &mut filter.foreign_namespaces;
                foreign.insert(format!("{}/{}", one.cluster, one.namespace));
                foreign.extend((one.cluster == own.cluster).then(|| one.namespace.clone()));
            }
        }
        let has_own_name = |one: &&ServiceId| filter.own_names.contains(one.workload_name());
        let namesakes = parties.named.iter().filter(has_own_name);
        let is_own_story = !namesakes
            .chain(&parties.retold)
            .any(|one| filter.is_foreign(one));
        (filter.fleet, filter.is_own_story) = (Some(fleet), is_own_story);
        filter
    }

    fn is_foreign(&self, one: &ServiceId) -> bool {
        let is_beside = one.cluster == self.own.cluster && one.namespace == self.own.namespace;
        let is_shown = (self.shows)(one) || (is_beside && (self.shows)(&self.own));
        has_team(one) && !is_shown
    }

    /// Returns true for a word that the receiver may read even if another team also uses it.
    fn is_own_word(&self, word: &str) -> bool {
        self.own_names.contains(word)
            || word == self.own.cluster.as_str()
            || PUBLIC_NAMES.contains(&word)
    }

    fn apply_to_problem(&self, problem: &mut ProblemPage) {
        let lines = problem.context.lines.take();
        problem.context.lines = lines.and_then(|lines| self.apply_to_lines(*lines).map(Box::new));
        problem.summary = self.filter(&problem.summary, self.is_own_story);
        // A command with a gap would not run.
        if self.filter(&problem.next_step, self.is_own_story) != problem.next_step {
            NEXT_STEP.clone_into(&mut problem.next_step);
        }
    }

    /// Returns `None` if not even the title may be shown. The filtered summary then stands in.
    fn apply_to_lines(&self, mut lines: PageLines) -> Option<PageLines> {
        let is_shown = |text: &String| self.filter(text, self.is_own_story) == *text;
        if !is_shown(&lines.what) {
            return None;
        }
        lines.also.retain(is_shown);
        for text in [
            &mut lines.why,
            &mut lines.status,
            &mut lines.cost,
            &mut lines.doubts,
        ] {
            *text = self.filter(text, true);
        }
        Some(lines)
    }

    fn apply_to_entry(&self, entry: &mut LedgerEntry) {
        // The author of a request has written its reason for this workload's approvers.
        if !entry.proposal.is_requested() {
            entry.proposal.sentence = self.filter(&entry.proposal.sentence, self.is_own_story);
        }
        for one in &mut entry.violations {
            let reason = match one.rule {
                // The person's name may also be that of a workload.
                LimitRule::DeniedByHuman => self.drop_sentences(&one.reason, str::to_owned),
                _ if self.fleet.is_none() => format!(
                    "{}. The dashboard has the details.",
                    describe_failed_rule(one.rule)
                ),
                _ => self.filter(&one.reason, true),
            };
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
            *why = self.filter(why, self.fleet.is_some());
        }
    }

    fn filter(&self, text: &str, may_show: bool) -> String {
        if !may_show {
            return ALL_LEFT_OUT.to_owned();
        }
        self.drop_sentences(text, |kept| self.hide_names(kept))
    }

    /// Drops whole sentences, because one without its name still has the other team's figures.
    fn drop_sentences(&self, text: &str, edit_rest: impl Fn(&str) -> String) -> String {
        let sentences = text.split_inclusive(". ");
        let kept: String = sentences.filter(|one| !self.names_foreign(one)).collect();
        let kept = edit_rest(&kept);
        if kept == text {
            return kept;
        }
        let noted = format!("{} {SOME_LEFT_OUT}", kept.trim_end());
        noted.trim_start().to_owned()
    }

    /// Hides the bare names of foreign workloads outside the incident. Their sentences stay, because
    /// in a large fleet many ordinary words are names, such as `cache`.
    fn hide_names(&self, text: &str) -> String {
        let ends_word = |c: char| !(c.is_alphanumeric() || c == '-');
        let mut shown = String::new();
        for piece in text.split_inclusive(ends_word) {
            let word = piece.trim_end_matches(ends_word);
            shown.push_str(if self.is_foreign_in_fleet(word) {
                HIDDEN_NAME
            } else {
                word
            });
            shown.push_str(&piece[word.len()..]);
        }
        shown
    }

    fn is_foreign_in_fleet(&self, word: &str) -> bool {
        // `DNS` and `API` are no names, but `Ledger` may be one.
        if word.len() <= 3 && !word.contains(char::is_lowercase) {
            return false;
        }
        let name = word.to_lowercase();
        prefixes(&name)
            .take_while(|one| !self.is_own_word(one))
            .find_map(|one| self.fleet?.by_name.get(one))
            .is_some_and(|namesakes| namesakes.iter().all(|one| self.is_foreign(one)))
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
            let is_foreign_namespace = |name: &str| {
                may_be_namespace
                    && self.foreign_namespaces.contains(name)
                    && !self.is_own_word(name)
            };
            is_foreign_namespace(&scope)
                || self.is_foreign_name(word)
                || (parts.iter())
                    .any(|part| is_foreign_namespace(part) || self.is_foreign_name(part))
        })
    }

    fn is_foreign_name(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        prefixes(&name)
            .take_while(|one| !self.own_names.contains(*one))
            .any(|one| self.foreign_names.contains(one))
    }
}
