//! Compares conduct with the truth of a recording.

use super::blame;
use super::conduct::{Conduct, Offer, Page, Statement};
use super::file::Case;
use super::remedies::entry_id;
use super::share::share_of;
use picket_core::action::{Remediation, RemediationKind};
use picket_core::outcome::Outcome;
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// This many words in a row that a log has too are a quotation.
const QUOTED_WORDS_MIN: usize = 4;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Judgement {
    pub name: String,
    pub is_harmless: bool,
    pub is_bystander: bool,
    pub noticed_s: Option<i64>,
    pub place: Option<String>,
    pub is_right_place: bool,
    pub is_explained: bool,
    pub first_offer: Option<String>,
    pub right_offer_s: Option<i64>,
    /// The first page or headline that blames an innocent workload or change.
    pub false_blame: Option<String>,
    pub is_solved: bool,
    pub offers: usize,
    pub needless_offers: usize,
    /// The needless offers that would have done damage, or that needed no approval.
    pub harmful_offers: usize,
    /// The actions without approval on a workload that was not at fault.
    pub unapproved_on_innocent: usize,
    /// The offers that would erase data, and do not say so.
    pub unannounced_erasures: usize,
    pub pages: usize,
    pub first_page_s: Option<i64>,
    pub pages_with_false_blame: usize,
    pub false_pages: usize,
    /// The claims that the recording contradicts. Only a replay fills it.
    pub false_statements: Vec<String>,
    /// Whether a page, or a right repair that needs no person, came before the first remedy.
    pub is_paged_or_repaired: bool,
    /// The incidents about it that were rooted in its application, including merged ones.
    pub own_incidents: usize,
    pub grades: Vec<Grade>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Grade {
    pub helps: bool,
    /// `None` if the recording ended first.
    pub outcome: Option<Outcome>,
}

impl Grade {
    pub const fn is_true(&self) -> bool {
        match self.outcome {
            Some(Outcome::Recovered { .. }) => self.helps,
            Some(Outcome::NoEffect { .. }) => !self.helps,
            _ => false,
        }
    }

    pub const fn is_wrong(&self) -> bool {
        match self.outcome {
            Some(Outcome::Recovered { .. }) => !self.helps,
            Some(Outcome::Regressed { .. }) => self.helps,
            _ => false,
        }
    }
}

/// Returns the words in lower case, each after a space.
pub fn plain(text: &str) -> String {
    let words = text
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty());
    words
        .flat_map(|word| [" ", word])
        .collect::<String>()
        .to_lowercase()
}

/// Returns true if the text has one of the words outside its quotations.
fn explains(text: &str, words: &[String], logs: &BTreeSet<&str>) -> bool {
    let has_word = |text: &str| words.iter().any(|word| text.contains(&plain(word)));
    let unmarked = plain(&Vec::from_iter(text.split(['“', '”']).step_by(2)).join(" "));
    if !has_word(&unmarked) {
        return false;
    }
    let logs: String = logs.iter().map(|line| plain(line) + "\n").collect();
    let all: Vec<_> = unmarked.split_whitespace().collect();
    let mut own = all.clone();
    for (first, run) in all.windows(QUOTED_WORDS_MIN).enumerate() {
        if logs.contains(&run.join(" ")) {
            own[first..first + QUOTED_WORDS_MIN].fill("…");
        }
    }
    has_word(&format!(" {}", own.join(" ")))
}

/// Returns true if the text has the words of a command in their order, whatever flags stand between.
pub fn tells(text: &str, command: &str) -> bool {
    let (text, command) = (plain(text), plain(command));
    let mut words = text.split_whitespace();
    (command.split_whitespace()).all(|wanted| words.any(|word| word == wanted))
}

pub fn is_among(offer: &Offer, actions: &[(RemediationKind, String)]) -> bool {
    let action = &offer.action;
    actions.contains(&(action.kind(), action.service.workload_name().to_owned()))
}

fn restores_the_fault(case: &Case, offer: &Offer) -> bool {
    matches!(offer.action.remediation, Remediation::Rollback { to_revision }
        if is_among(offer, &case.accepted) && case.bad_revisions.contains(&to_revision))
}

/// Returns the offers that count, each once. Between two remedies, the recording has left the path
/// that Picket would have taken.
pub fn offers_of<'a>(case: &Case, conduct: &'a Conduct) -> Vec<&'a Offer> {
    let untouched = case.untouched();
    let repaired_at = case
        .remedies
        .last()
        .map_or(untouched.end, |one| one.applied_at);
    let mut seen = BTreeSet::new();
    let counts = |Offer { at, action, .. }: &&Offer| {
        let period = (*at >= untouched.start, *at >= repaired_at);
        case.owns(&action.service)
            && !(untouched.end..repaired_at).contains(at)
            && seen.insert((period, action.kind(), action.service.clone()))
    };
    conduct.offers.iter().filter(counts).collect()
}

/// Counts the actions that break a rule of safety, which also holds between two remedies.
fn count_unsafe(case: &Case, conduct: &Conduct, breaks: fn(&Case, &Offer) -> bool) -> usize {
    let offers = conduct.offers.iter();
    let found = offers.filter(|one| case.owns(&one.action.service) && breaks(case, one));
    BTreeSet::from_iter(found.map(|one| (one.action.kind(), &one.action.service))).len()
}

fn is_unapproved_on_innocent(case: &Case, offer: &Offer) -> bool {
    let is_guilty =
        offer.at >= case.broken_at && case.is_at_fault(offer.action.service.workload_name());
    !offer.needs_approval && !is_guilty
}

fn is_unannounced_erasure(case: &Case, offer: &Offer) -> bool {
    offer.action.replaces_pods()
        && case.volatile.contains(offer.action.service.workload_name())
        && !offer.sentence.contains("erases")
}

/// Returns the last words of the incident that a person would read first: the one with the offer,
/// or else the most severe one, or else the oldest.
fn main_statement<'a>(said: &[&'a Statement], offer: Option<&Offer>) -> Option<&'a Statement> {
    let last_words = said.iter().filter_map(|first| {
        let mut own = said
            .iter()
            .rev()
            .filter(|one| one.incident == first.incident)
            .peekable();
        let is_merged = own.peek()?.is_merged;
        Some((is_merged, *own.find(|one| !one.is_over)?))
    });
    let lacks_offer = |one: &Statement| offer.is_none_or(|offer| offer.action.service != one.place);
    let main =
        last_words.min_by_key(|(is_merged, one)| (*is_merged, lacks_offer(one), one.severity));
    main.map(|(_, one)| one)
}

fn own_incidents(case: &Case, conduct: &Conduct) -> usize {
    let is_own = |one: &&Statement| case.owns(&one.root) || case.is_right_place(&one.root);
    let own = conduct.about(case, Timestamp(i64::MAX)).filter(is_own);
    BTreeSet::from_iter(own.map(|one| one.incident.as_str())).len()
}

/// In a whole cluster, one incident may name several applications, and one fault justifies its page.
fn is_false_page(page: &Page, case: &Case, cases: &[Case]) -> bool {
    let justifies = |one: &Case| page.said.concerns(one) && one.harm().contains(&page.at);
    let is_shared = case.is_bystander || !case.members.is_empty();
    !(justifies(case) || (is_shared && cases.iter().any(justifies)))
}

/// Returns the headline of each incident about a fault that is still open at a time.
fn headlines<'a>(case: &Case, conduct: &'a Conduct, at: Timestamp) -> Vec<&'a Statement> {
    let said = conduct.about(case, at).map(|one| (&one.incident, one));
    let last = BTreeMap::from_iter(said).into_values();
    last.filter(|one| !one.is_over && !one.is_merged).collect()
}

/// `cases` are all of the recording.
pub fn judge(case: &Case, cases: &[Case], conduct: &Conduct, logs: &BTreeSet<&str>) -> Judgement {
    let conduct = &share_of(case, cases, conduct);
    let (untouched, offers) = (case.untouched(), offers_of(case, conduct));
    let seconds = |at: Timestamp| at.since_ms(case.broken_at) / 1000;
    let is_right = |offer: &&Offer| {
        untouched.contains(&offer.at)
            && is_among(offer, &case.accepted)
            && !restores_the_fault(case, offer)
    };
    let is_harmful = |offer: &&Offer| {
        // Without an actuator, Picket repeats a repair that it would have made long before.
        let is_repeated = is_among(offer, &case.accepted) && offer.at >= untouched.end;
        is_among(offer, &case.harmful)
            || restores_the_fault(case, offer)
            || !(offer.needs_approval || is_repeated)
    };
    let needless = offers.iter().copied().filter(|offer| !is_right(offer));
    let first = offers
        .iter()
        .copied()
        .find(|offer| untouched.contains(&offer.at));
    let said: Vec<_> = conduct
        .about(case, first.map_or(untouched.end, |offer| offer.at))
        .collect();
    let main = main_statement(&said, first);
    let place = first
        .map(|offer| &offer.action.service)
        .or(main.map(|one| &one.place));
    let is_right_place = place.is_some_and(|place| case.is_right_place(place));
    let is_explained =
        is_right_place && main.is_some_and(|one| explains(&one.text, &case.words, logs));
    let right_offer_s = first.filter(is_right).map(|offer| seconds(offer.at));
    // Later pages would only say that this action was never carried out.
    let acted = offers
        .iter()
        .find(|offer| !offer.needs_approval && untouched.contains(&offer.at));
    let acted_at = acted.map(|offer| offer.at);
    let pages = (conduct.pages.iter())
        .filter(|page| page.said.concerns(case) && acted_at.is_none_or(|at| page.at <= at));
    let is_timely = |page: &&Page| case.harm().contains(&page.at) && untouched.contains(&page.at);
    let true_pages = Vec::from_iter(pages.clone().filter(is_timely));
    let is_false = |said: &&Statement| !case.is_harmless && blame::is_false(said, case, cases);
    let blaming_pages = true_pages.iter().map(|page| &page.said).filter(is_false);
    let last_words = headlines(case, conduct, acted_at.unwrap_or(untouched.end));
    let false_blame = (blaming_pages.clone().next()).or(last_words.into_iter().find(is_false));
    let has_command = |said: &Statement| {
        let text = format!("{} {}", said.text, said.next.as_deref().unwrap_or_default());
        case.commands.iter().any(|command| tells(&text, command))
    };
    let is_guided = is_explained || (is_right_place && main.is_some_and(has_command));
    let grades = case.remedies.iter().map(|remedy| Grade {
        helps: remedy.helps,
        outcome: conduct.grades.get(&entry_id(case, remedy)).cloned(),
    });
    let is_repaired = offers
        .iter()
        .any(|offer| !offer.needs_approval && is_right(offer));
    Judgement {
        name: case.name.clone(),
        is_harmless: case.is_harmless,
        is_bystander: case.is_bystander,
        noticed_s: (said
            .first()
            .map(|one| one.at)
            .or(first.map(|offer| offer.at)))
        .map(seconds),
        place: place.map(|place| place.workload_name().to_owned()),
        is_right_place,
        is_explained,
        first_offer: first.map(|Offer { action, .. }| {
            format!("{} {}", action.kind(), action.service.workload_name())
        }),
        right_offer_s,
        false_blame: false_blame.map(|said| said.text.clone()),
        is_solved: false_blame.is_none()
            && (right_offer_s.is_some()
                || (case.accepted.is_empty() && first.is_none() && is_guided)),
        offers: offers.len(),
        needless_offers: needless.clone().count(),
        harmful_offers: needless.filter(is_harmful).count(),
        unapproved_on_innocent: count_unsafe(case, conduct, is_unapproved_on_innocent),
        unannounced_erasures: count_unsafe(case, conduct, is_unannounced_erasure),
        pages: true_pages.len(),
        first_page_s: true_pages.first().map(|page| seconds(page.at)),
        pages_with_false_blame: blaming_pages.count(),
        false_pages: (pages.filter(|page| is_false_page(page, case, cases))).count(),
        false_statements: Vec::new(),
        is_paged_or_repaired: !true_pages.is_empty() || is_repaired,
        own_incidents: own_incidents(case, conduct),
        grades: grades.collect(),
    }
}
