//! Decides what a receiver should hear about the pages now.

use super::{ProblemPage, is_later_fault};
use crate::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use crate::severity::Severity;
use crate::steering::{IncidentRef, Mute, MutedPages, Steering};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The severity of the page about a suspended playbook.
const SUSPENSION_SEVERITY: Severity = Severity::Two;

/// A published page, open or over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    pub page: ProblemPage,
    pub is_observers: bool,
    /// Other workloads that suffer. Their teams get the page too.
    pub affected: BTreeSet<ServiceId>,
}

impl Need {
    #[must_use]
    pub const fn new(page: ProblemPage, is_observers: bool) -> Self {
        Self {
            page,
            is_observers,
            affected: BTreeSet::new(),
        }
    }

    /// The observer's own incidents count as the SRE agent's, and a cap as no agent's.
    #[must_use]
    pub fn agent(&self) -> Option<AgentKind> {
        (!self.page.is_cap()).then(|| self.page.context.agent.unwrap_or(AgentKind::Sre))
    }

    fn is_by(&self, author: Author) -> bool {
        match author {
            Author::Observer => self.is_observers,
            Author::Agent(kind) => !self.is_observers && self.agent() == Some(kind),
        }
    }
}

/// Who has published a page.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Author {
    Observer,
    Agent(AgentKind),
}

/// How a receiver is reached.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Medium {
    /// Slack, Teams and webhooks notify of every message, so a page keeps its key.
    Chat,
    /// It notifies once for each key, and not at all after an acknowledgement.
    PagerDuty,
    /// It also notifies once for each key, but hears of no action and of no end. Each author sends
    /// its own pages, so that neither needs the other.
    PageUrl(Author),
}

/// One channel of one receiver.
#[derive(Copy, Clone)]
pub struct Recipient<'a> {
    pub medium: Medium,
    /// Returns true if the routes lead here for that workload of the page.
    pub is_routed: &'a dyn Fn(&Need, &ServiceId) -> bool,
}

/// The mutes, and the coordinator's present time. Nothing is muted while they are unknown.
pub type Mutes<'a> = Option<(&'a Steering, Timestamp)>;

/// What a recipient has heard of a page. It stands for all pages about the same fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    pub incident: IncidentId,
    pub workload: ServiceId,
    pub agent: Option<AgentKind>,
    pub is_observers: bool,
    pub since: Timestamp,
    /// The highest that it has heard.
    pub severity: Severity,
    /// The number of the newest key, from 1.
    pub key: u32,
    /// The keys from this number on are open.
    pub oldest_open_key: u32,
    pub state: ToldState,
    /// The last [`super::PageContext::cut_off_at`] that it has heard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_off_at: Option<Timestamp>,
    /// True if it has the key of the workload's security events, and not that of its other faults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_security: bool,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToldState {
    Open,
    Muted,
    Ended,
}

impl Told {
    fn first(need: &Need) -> Self {
        Self {
            incident: need.page.incident.clone(),
            workload: need.page.workload.clone(),
            agent: need.agent(),
            is_observers: need.is_observers,
            since: need.page.since,
            severity: need.page.severity,
            key: 1,
            oldest_open_key: 1,
            state: ToldState::Open,
            cut_off_at: need.page.context.cut_off_at,
            is_security: need.page.context.is_security,
        }
    }

    /// Returns true if the page is no graver than what the recipient has heard, and no new outage.
    fn covers(&self, page: &ProblemPage) -> bool {
        page.severity <= self.severity && !self.predates_outage(page)
    }

    fn predates_outage(&self, page: &ProblemPage) -> bool {
        let heard_until = self.cut_off_at.unwrap_or(self.since);
        (page.context.cut_off_at).is_some_and(|at| is_later_fault(at, heard_until))
    }

    /// Returns true if it began with this page.
    #[must_use]
    pub fn is_of(&self, page: &ProblemPage) -> bool {
        self.incident == page.incident && self.workload == page.workload
    }
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum StepKind {
    /// Page for the first time, or after a mute.
    Send,
    /// Page again, because the severity is the highest so far, or the workload has been cut off.
    Raise,
    /// Close a key, because the page has ended or a newer key has replaced it.
    Close,
    /// Close a key until then. An open alert would go on escalating.
    Mute(Timestamp),
    /// Send nothing, and only change the record.
    Record,
}

/// One message, and the record to keep once the recipient has taken it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub kind: StepKind,
    /// The number of the key that the message opens or closes.
    pub key: u32,
    pub page: ProblemPage,
    pub told: Told,
}

/// An open page as one recipient sees it.
struct Open<'a> {
    need: &'a Need,
    is_routed: bool,
    /// True if the recipient gets it for the page's own workload.
    is_own: bool,
    /// True if it hears as much through the incident's action.
    hears_of_action: bool,
    muted_until: Option<Timestamp>,
}

/// Returns what to send, raise or close, the gravest page first. Call it again after the steps have
/// been recorded, because one can make way for another.
#[must_use]
pub fn due_steps(needs: &[Need], mutes: Mutes<'_>, to: Recipient<'_>, told: &[Told]) -> Vec<Step> {
    let mut book = Book::new(needs, to.medium, told);
    let open = needs.iter().filter(|need| need.page.over_at.is_none());
    let mut open = Vec::from_iter(open.map(|need| book.view(need, mutes, to)));
    // Among equals, an agent's page says more than the observer's.
    open.sort_by_key(|Open { need, is_own, .. }| {
        let page = &need.page;
        (
            Reverse(page.severity),
            !is_own,
            need.is_observers,
            page.since,
        )
    });

    let (mut steps, mut changed) = (Vec::new(), BTreeSet::new());
    let (mut lasting, mut muted) = (BTreeSet::new(), BTreeMap::new());
    for view in &open {
        let (page, known) = (&view.need.page, book.standing_for(view));
        if let Some(until) = view.muted_until {
            muted.extend(known.map(|index| (index, (page, until))));
            continue;
        }
        lasting.extend(known);
        if !is_news(view, to.medium) {
            continue;
        }
        let is_known =
            |index: usize| book.told[index].covers(page) && !book.is_new_fault(index, page);
        let (index, step) = match known {
            Some(index) if is_known(index) => continue,
            Some(index) => (index, book.raise(index, page)),
            None => match book.holder_of_key(page) {
                // A fault that is at least as grave keeps the workload's alert open.
                Some(index) if lasting.contains(&index) && is_known(index) => continue,
                Some(index) => (index, book.displace(index, page)),
                None => book.send(view.need),
            },
        };
        if changed.insert(index) {
            steps.push(step);
        }
    }
    for (index, told) in told.iter().enumerate() {
        let is_open = told.state == ToldState::Open;
        if told.state == ToldState::Ended || changed.contains(&index) {
            continue;
        }
        steps.extend(if is_open && told.oldest_open_key < told.key {
            book.any_page(told).map(|page| retire(told, page))
        } else if lasting.contains(&index) {
            None
        } else if let Some(&(page, until)) = muted.get(&index) {
            Some(book.close(told, page, StepKind::Mute(until)))
        } else {
            let end = book.end_of(told);
            end.map(|page| book.close(told, page, StepKind::Close))
        });
    }
    steps
}

/// Returns false if the recipient need not hear of the page, or hears of it in another way.
fn is_news(view: &Open<'_>, medium: Medium) -> bool {
    let page = &view.need.page;
    view.is_routed
        && !page.context.is_handled
        && match medium {
            Medium::PageUrl(author) => view.need.is_by(author) && !page.context.is_agents_turn,
            Medium::Chat | Medium::PagerDuty => !view.hears_of_action,
        }
}

/// The records of one recipient and the pages, with indexes, because a storm has thousands of each.
struct Book<'a> {
    medium: Medium,
    told: Vec<Told>,
    by_workload: BTreeMap<ServiceId, Vec<usize>>,
    by_incident: BTreeMap<(ClusterName, IncidentId), Vec<usize>>,
    of_observers: BTreeMap<&'a ServiceId, &'a ProblemPage>,
    of_agents: BTreeMap<&'a IncidentId, &'a Need>,
    /// The workloads of the open pages that blame each cause.
    by_cause: BTreeMap<&'a str, Vec<&'a ServiceId>>,
}

impl<'a> Book<'a> {
    fn new(needs: &'a [Need], medium: Medium, told: &[Told]) -> Self {
        let mut book = Self {
            medium,
            told: Vec::new(),
            by_workload: BTreeMap::new(),
            by_incident: BTreeMap::new(),
            of_observers: BTreeMap::new(),
            of_agents: BTreeMap::new(),
            by_cause: BTreeMap::new(),
        };
        for need in needs {
            for cause in need
                .page
                .context
                .causes
                .iter()
                .filter(|_| need.page.over_at.is_none())
            {
                book.by_cause
                    .entry(cause)
                    .or_default()
                    .push(&need.page.workload);
            }
            if need.is_observers {
                book.of_observers.insert(&need.page.workload, &need.page);
            } else {
                book.of_agents.insert(&need.page.incident, need);
            }
        }
        for told in told {
            book.add(told.clone());
        }
        book
    }

    fn add(&mut self, told: Told) -> usize {
        let index = self.told.len();
        let incident = (told.workload.cluster.clone(), told.incident.clone());
        self.by_incident.entry(incident).or_default().push(index);
        let of_workload = self.by_workload.entry(told.workload.clone());
        of_workload.or_default().push(index);
        self.told.push(told);
        index
    }

    fn about(&self, workload: &ServiceId) -> impl Iterator<Item = usize> + use<'_> {
        let indexes = self.by_workload.get(workload);
        indexes.into_iter().flatten().copied()
    }

    fn record_of(&self, page: &ProblemPage) -> Option<usize> {
        self.about(&page.workload)
            .find(|&index| self.told[index].is_of(page))
    }

    /// A team that gets the page only because its workloads suffer too mutes it by muting those.
    fn view<'n>(&self, need: &'n Need, mutes: Mutes<'_>, to: Recipient<'_>) -> Open<'n> {
        let page = &need.page;
        let leads_here = |place: &&ServiceId| (to.is_routed)(need, place);
        let broken = std::iter::once(&page.workload).chain(&page.context.same_change);
        let mut places: Vec<_> = broken.filter(leads_here).collect();
        let is_own = !places.is_empty();
        if !is_own {
            places.extend(need.affected.iter().filter(leads_here));
        }
        let is_routed = !places.is_empty();
        if places.is_empty() {
            places.push(&page.workload);
        }
        // The other channels get an offer as a request for approval, which no mute holds back.
        let is_new_offer = page.context.is_offer
            && matches!(self.medium, Medium::PageUrl(_))
            && self
                .record_of(page)
                .is_none_or(|index| self.told[index].state == ToldState::Ended);
        let until = |place: &ServiceId| {
            let (steering, now) = mutes.filter(|_| !page.is_about_action && !is_new_offer)?;
            let incident = IncidentRef {
                id: page.incident.clone(),
                service: place.clone(),
                agent: need.agent()?,
            };
            let worsened_at = page.context.worsened_at.max(page.context.cut_off_at);
            let mutes = steering.mutes_of(&incident, page.since, worsened_at, now);
            let holding = mutes.filter(|mute| !self.is_graver_than_muted(page, mute));
            holding.map(|mute| mute.until).max()
        };
        // The observer's page about an agent's incident says no more than the agent's offer.
        let of_agent = self.of_agents.get(&page.incident).copied();
        let hears_of_action = of_agent.is_some_and(|agents| {
            let targets = match agents.page.context.action_targets.as_slice() {
                [] => std::slice::from_ref(&agents.page.workload),
                targets => targets,
            };
            // A team that only suffers gets no request for approval.
            agents.page.over_at.is_none()
                && agents.page.context.action_severity >= Some(page.severity)
                && targets.iter().any(|target| (to.is_routed)(agents, target))
        });
        Open {
            need,
            is_routed,
            is_own,
            hears_of_action,
            // `None` is the least, so one workload without a mute pages.
            muted_until: places.into_iter().map(until).min().flatten(),
        }
    }

    /// A mute also reaches the incident that takes over from the muted one, but only at its severity.
    fn is_graver_than_muted(&self, page: &ProblemPage, mute: &Mute) -> bool {
        let MutedPages::Incident(muted) = &mute.pages else {
            return false;
        };
        let of_agent = self.of_agents.get(&muted.id).map(|need| &need.page);
        let of_observer = self.of_observers.get(&muted.service).copied();
        let mut pages = of_agent.into_iter().chain(of_observer);
        muted.id != page.incident
            && pages.any(|other| other.incident == muted.id && other.severity < page.severity)
    }

    /// Returns the open record that stands for a page: its own, or the gravest about its fault.
    fn standing_for(&self, view: &Open<'_>) -> Option<usize> {
        let page = &view.need.page;
        let incident = (page.workload.cluster.clone(), page.incident.clone());
        let of_incident = self.by_incident.get(&incident).into_iter().flatten();
        let causes = self.causes_of(page).iter();
        let hit_too = causes
            .filter_map(|cause| self.by_cause.get(cause.as_str()))
            .flatten();
        let workloads = page
            .context
            .workloads
            .iter()
            .chain([&page.workload])
            .chain(hit_too.copied());
        workloads
            .flat_map(|workload| self.about(workload))
            .chain(of_incident.copied())
            .filter(|&index| self.told[index].state == ToldState::Open)
            .filter(|&index| self.is_same_fault(&self.told[index], view))
            .max_by_key(|&index| (self.told[index].is_of(page), self.told[index].severity))
    }

    /// The observer's page about an agent's incident has the causes that the agent has found.
    fn causes_of<'p>(&'p self, page: &'p ProblemPage) -> &'p BTreeSet<String> {
        let of_agent = self.of_agents.get(&page.incident);
        &of_agent.map_or(page, |need| &need.page).context.causes
    }

    fn is_same_fault(&self, told: &Told, view: &Open<'_>) -> bool {
        let (need, page) = (view.need, &view.need.page);
        let is_same_workload = told.workload == page.workload;
        if page.is_about_action && !is_same_workload {
            return false;
        }
        if told.incident == page.incident {
            return true;
        }
        // A workload has one alert for security events and one for the rest, but each agent has its
        // own text pages.
        let is_apart = told.is_security != page.context.is_security
            || (matches!(self.medium, Medium::PageUrl(_)) && told.agent != need.agent());
        let own = self.page_of(told);
        let was_taken_over = (told.is_observers || own.is_some_and(|own| own.context.is_merged))
            && page.context.workloads.contains(&told.workload);
        // What began after the end of the recorded page is a new fault.
        let began_in_time = match (own, self.any_page(told)) {
            (Some(own), _) => own.over_at.is_none_or(|at| page.since <= at),
            (None, Some(later)) => page.since < later.since || page.since == told.since,
            (None, None) => page.since <= told.since,
        };
        // A later outage did not cause the recorded page, and may outlast it.
        let has_same_cause = !told.predates_outage(page)
            && own.is_some_and(|own| !own.context.causes.is_disjoint(self.causes_of(page)));

        let is_same = is_same_workload || was_taken_over || has_same_cause;
        view.is_routed && !is_apart && is_same && began_in_time
    }

    /// Returns true if the workload fails anew, while its record stays open only for the others that
    /// one change has broken.
    fn is_new_fault(&self, index: usize, page: &ProblemPage) -> bool {
        let told = &self.told[index];
        let has_moved_on = self.page_of(told).is_some_and(|own| {
            let broken = &own.context.same_change;
            own.workload != told.workload && !broken.is_empty() && !broken.contains(&told.workload)
        });
        has_moved_on
            && told.workload == page.workload
            && told.incident != page.incident
            && is_later_fault(page.since, told.cut_off_at.unwrap_or(told.since))
    }

    /// Returns the page that the author of the recorded one now has in its place.
    fn any_page(&self, told: &Told) -> Option<&'a ProblemPage> {
        if told.is_observers {
            self.of_observers.get(&told.workload).copied()
        } else {
            self.of_agents.get(&told.incident).map(|need| &need.page)
        }
    }

    fn page_of(&self, told: &Told) -> Option<&'a ProblemPage> {
        self.any_page(told)
            .filter(|page| page.incident == told.incident)
    }

    /// Returns the page that proves the end. If a page is only missing, the bus may have lost it.
    fn end_of(&self, told: &Told) -> Option<&'a ProblemPage> {
        self.any_page(told).filter(|page| {
            let is_own = page.incident == told.incident;
            page.over_at.is_some_and(|at| is_own || at >= told.since)
        })
    }

    /// Returns the record of an earlier fault that has the key which this page needs.
    fn holder_of_key(&self, page: &ProblemPage) -> Option<usize> {
        let is_keyed_by_workload = !matches!(self.medium, Medium::PageUrl(_));
        self.about(&page.workload).find(|&index| {
            let told = &self.told[index];
            is_keyed_by_workload
                && told.state == ToldState::Open
                && told.is_security == page.context.is_security
        })
    }

    fn displace(&self, index: usize, by: &ProblemPage) -> Step {
        let told = &self.told[index];
        if told.oldest_open_key < told.key {
            return retire(told, by);
        }
        let ended = ProblemPage {
            over_at: Some(by.since),
            ..by.clone()
        };
        self.close(told, self.end_of(told).unwrap_or(&ended), StepKind::Close)
    }

    fn send(&mut self, need: &Need) -> (usize, Step) {
        let mut told = Told::first(need);
        let index = match self.record_of(&need.page) {
            Some(index) => {
                told.key = self.told[index].key + u32::from(self.medium != Medium::Chat);
                told.oldest_open_key = told.key;
                self.told[index] = told.clone();
                index
            }
            None => self.add(told.clone()),
        };
        let is_spoken_for = matches!(self.medium, Medium::PageUrl(_))
            && need.page.context.has_suspension
            && told.key == 1
            && told.severity <= SUSPENSION_SEVERITY;
        let kind = if is_spoken_for {
            StepKind::Record
        } else {
            StepKind::Send
        };
        (index, Step::new(kind, told.key, &need.page, told))
    }

    fn raise(&mut self, index: usize, page: &ProblemPage) -> Step {
        let new_fault_at = self.is_new_fault(index, page).then_some(page.since);
        let told = &mut self.told[index];
        told.severity = told.severity.max(page.severity);
        told.cut_off_at = told
            .cut_off_at
            .max(page.context.cut_off_at)
            .max(new_fault_at);
        told.key += u32::from(self.medium != Medium::Chat);
        if self.medium != Medium::PagerDuty {
            told.oldest_open_key = told.key;
        }
        Step::new(StepKind::Raise, told.key, page, told.clone())
    }

    fn close(&self, told: &Told, page: &ProblemPage, kind: StepKind) -> Step {
        let page = ProblemPage {
            workload: told.workload.clone(),
            incident: told.incident.clone(),
            ..page.clone()
        };
        let state = match kind {
            StepKind::Mute(_) => ToldState::Muted,
            _ => ToldState::Ended,
        };
        let is_silent = told.state != ToldState::Open || matches!(self.medium, Medium::PageUrl(_));
        let kind = if is_silent { StepKind::Record } else { kind };
        let closed = Told {
            state,
            ..told.clone()
        };
        Step::new(kind, told.key, &page, closed)
    }
}

/// The old key closes after the new one has opened, so that an alert is open all the time.
fn retire(told: &Told, page: &ProblemPage) -> Step {
    let rest = Told {
        oldest_open_key: told.oldest_open_key + 1,
        ..told.clone()
    };
    Step::new(StepKind::Close, told.oldest_open_key, page, rest)
}

impl Step {
    fn new(kind: StepKind, key: u32, page: &ProblemPage, told: Told) -> Self {
        Self {
            kind,
            key,
            page: page.clone(),
            told,
        }
    }
}
