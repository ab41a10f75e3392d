//! Decides which records each figure of the report counts.

use super::history::{AppliedAction, History, IncidentSummary};
use super::sheet::{GRADES, Item, Label, Sheet, grade_of};
use super::{Period, Report, ReportQuery};
use picket_core::access::{Activity, Target};
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Containment, Outcome};
use picket_core::pages::PageDelivery;
use picket_core::saving::SavingsReport;
use picket_core::steering::PAGE_NOT_NEEDED;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

/// The night lasts from the first of these hours to the second.
const NIGHT: (i8, i8) = (22, 6);
const WORKLOADS_MAX: usize = 10;
/// Records on the bus could merge in a circle.
const MERGES_MAX: usize = 8;

const PAGES: Label = ("pages", "Pages");
const AT_NIGHT: Label = ("pages_at_night", "Pages at night");
const REQUESTS: Label = ("approval_requests", "Requests for approval");
const INCIDENTS: Label = ("incidents", "Incidents");
const NOT_NEEDED: Label = ("not_needed", "Marked as not needed");

/// The reader's incidents, by the id that pages and people name.
struct Incidents<'a> {
    all: Vec<&'a IncidentSummary>,
    /// Positions in `all`. An id is used again when a problem returns.
    by_id: HashMap<&'a str, Vec<usize>>,
}

impl<'a> Incidents<'a> {
    fn new(query: &ReportQuery, history: &'a History) -> Self {
        let is_own = |it: &&IncidentSummary| !it.is_episode && query.selects(&target_of(it));
        let all = Vec::from_iter(history.incidents.iter().filter(is_own));
        let mut by_id = HashMap::<_, Vec<_>>::with_capacity(all.len());
        for (index, &incident) in all.iter().enumerate() {
            by_id.entry(incident.id.as_str()).or_default().push(index);
        }
        Self { all, by_id }
    }

    /// Returns the last one with this id that had begun by then. Clocks differ, so otherwise the first.
    fn find(&self, id: &str, at: Timestamp) -> Option<usize> {
        let namesakes = self.by_id.get(id)?;
        let has_begun = |&&index: &&usize| self.all[index].opened_at <= at;
        namesakes
            .iter()
            .rfind(has_begun)
            .or(namesakes.first())
            .copied()
    }

    /// Returns the incident in which this one goes on.
    fn follow(&self, mut index: usize) -> usize {
        for _ in 0..MERGES_MAX {
            let incident = self.all[index];
            let into = incident.merged_into.as_ref().map(IncidentId::as_str);
            match into.and_then(|id| self.find(id, incident.opened_at)) {
                Some(next) => index = next,
                None => break,
            }
        }
        index
    }

    /// The sender of a command states the incident's namespace, so it counts only there.
    fn named_by(&self, command: &Activity) -> Option<usize> {
        let index = self.find(&command.subject, command.at)?;
        (target_of(self.all[index]) == command.target).then(|| self.follow(index))
    }
}

fn target_of(incident: &IncidentSummary) -> Target {
    Target::service(&incident.service).of_agent(incident.agent)
}

/// The records of one receiver, of one workload, or of all.
#[derive(Default)]
struct Tally<'a> {
    pages: Vec<Item<'a>>,
    at_night: Vec<Item<'a>>,
    requests: Vec<Item<'a>>,
    incidents: Vec<Item<'a>>,
    marks: Vec<Item<'a>>,
}

impl<'a> Tally<'a> {
    fn add(&mut self, delivery: &'a PageDelivery, is_night: bool) {
        let item = Item::Page(delivery);
        if delivery.page.is_approval_request {
            self.requests.push(item);
        } else {
            self.pages.push(item);
            self.at_night.extend(is_night.then_some(item));
        }
    }
}

#[derive(Default)]
struct Tallies<'a> {
    total: Tally<'a>,
    receivers: BTreeMap<(&'a str, &'a str), Tally<'a>>,
    workloads: HashMap<&'a ServiceId, Tally<'a>>,
    /// For each incident that has paged or asked for approval, when it first did.
    first_paged: BTreeMap<usize, Timestamp>,
    first_acknowledged: HashMap<usize, Timestamp>,
}

fn tally<'a>(
    query: &ReportQuery,
    period: &Period,
    history: &'a History,
    incidents: &Incidents<'a>,
) -> Tallies<'a> {
    let (mut all, mut keys) = (Tallies::default(), HashSet::new());
    for delivery in &history.deliveries {
        let page = &delivery.page;
        let target = Target {
            agent: page.agent,
            ..Target::service(&page.place)
        };
        if marks_gap(delivery)
            || !period.times.contains(&delivery.at)
            || !query.selects(&target)
            || page.key.as_ref().is_some_and(|key| !keys.insert(key))
        {
            continue;
        }
        let hour = period.zone.to_datetime(to_jiff(delivery.at)).hour();
        let is_night = hour >= NIGHT.0 || hour < NIGHT.1;
        all.total.add(delivery, is_night);
        let receiver = (page.receiver.as_str(), page.channel.as_str());
        all.receivers
            .entry(receiver)
            .or_default()
            .add(delivery, is_night);
        if !page.place.name.is_empty() {
            all.workloads
                .entry(&page.place)
                .or_default()
                .add(delivery, is_night);
        }
        let id = page.incident.as_ref();
        if let Some(index) = id.and_then(|id| incidents.find(id.as_str(), delivery.at)) {
            all.first_paged
                .entry(incidents.follow(index))
                .or_insert(delivery.at);
        }
    }
    for (index, &incident) in incidents.all.iter().enumerate() {
        if incidents.follow(index) == index {
            let item = Item::Incident(incident);
            all.total.incidents.push(item);
            all.workloads
                .entry(&incident.service)
                .or_default()
                .incidents
                .push(item);
        }
    }
    let mut marked = HashSet::new();
    let is_own = |it: &&Activity| it.result == "done" && query.selects(&it.target);
    for command in history.commands.iter().filter(is_own) {
        let index = incidents.named_by(command);
        if let ("acknowledge", Some(index)) = (command.kind.as_str(), index) {
            all.first_acknowledged.entry(index).or_insert(command.at);
        } else if command.kind == PAGE_NOT_NEEDED && marked.insert(index.ok_or(&command.subject)) {
            let incident = index.map(|index| incidents.all[index]);
            let item = Item::Mark(command, incident);
            all.total.marks.push(item);
            if let Some(incident) = incident {
                all.workloads
                    .entry(&incident.service)
                    .or_default()
                    .marks
                    .push(item);
            }
        }
    }
    all
}

fn add_pages(sheet: &mut Sheet<'_>, tallies: &Tallies<'_>) {
    let count_pages = |sheet: &mut Sheet<'_>, tally: &Tally<'_>| {
        sheet.count(PAGES, &tally.pages);
        sheet.count(AT_NIGHT, &tally.at_night);
    };
    sheet.begin("pages", "");
    count_pages(sheet, &tallies.total);
    sheet.count(REQUESTS, &tallies.total.requests);
    sheet.count(NOT_NEEDED, &tallies.total.marks);
    for ((receiver, channel), tally) in &tallies.receivers {
        sheet.begin("receivers", &format!("{receiver}/{channel}"));
        count_pages(sheet, tally);
        sheet.count(REQUESTS, &tally.requests);
    }
    let mut workloads = Vec::from_iter(&tallies.workloads);
    workloads.retain(|(_, tally)| tally.pages.len() + tally.incidents.len() > 0);
    workloads.sort_by_key(|&(name, it)| (Reverse((it.pages.len(), it.incidents.len())), *name));
    for (workload, tally) in workloads.into_iter().take(WORKLOADS_MAX) {
        sheet.begin("workloads", &workload.to_string());
        count_pages(sheet, tally);
        sheet.count(INCIDENTS, &tally.incidents);
        sheet.count(NOT_NEEDED, &tally.marks);
    }
}

fn add_incidents(sheet: &mut Sheet<'_>, tallies: &Tallies<'_>, incidents: &Incidents<'_>) {
    let (mut open, mut recovered, mut recoveries_ms) = (Vec::new(), Vec::new(), Vec::new());
    for &item in &tallies.total.incidents {
        if let Item::Incident(incident) = item {
            open.extend(incident.is_open.then_some(item));
            recovered.extend(incident.recovery_ms.map(|_| item));
            recoveries_ms.extend(incident.recovery_ms);
        }
    }
    let (mut answered, mut unanswered, mut waits_ms) = (Vec::new(), Vec::new(), Vec::new());
    for (index, paged_at) in &tallies.first_paged {
        let incident = incidents.all[*index];
        if let Some(at) = tallies.first_acknowledged.get(index) {
            let ms = at.since_ms(*paged_at).max(0);
            answered.push(Item::Acknowledged(incident, ms));
            waits_ms.push(ms);
        } else {
            unanswered.push(Item::Incident(incident));
        }
    }
    sheet.begin("incidents", "");
    sheet.count(INCIDENTS, &tallies.total.incidents);
    sheet.count(("acknowledged", "Paged and acknowledged"), &answered);
    sheet.count(("not_acknowledged", "Paged, not acknowledged"), &unanswered);
    let labels = [
        ("acknowledge_p50_s", "Median time to acknowledge"),
        ("acknowledge_max_s", "Longest time to acknowledge"),
    ];
    sheet.durations(labels, waits_ms, &answered);
    sheet.count(("open", "Still open"), &open);
    sheet.count(("recovered", "Recovered"), &recovered);
    let labels = [
        ("recover_p50_s", "Median time to recover"),
        ("recover_max_s", "Longest time to recover"),
    ];
    sheet.durations(labels, recoveries_ms, &recovered);
}

/// Returns their number. An undo, a saving and the preparation of a quarantine repair nothing.
fn add_repairs(sheet: &mut Sheet<'_>, history: &History) -> usize {
    let repairs = Vec::from_iter(history.actions.iter().filter(|it| {
        let target = Target::service(&it.proposal.action.service).of_agent(it.agent);
        it.undoes.is_none()
            && it.proposal.monthly_saving_usd.is_none_or(|usd| usd <= 0.0)
            && it.outcome.as_ref().and_then(Outcome::containment) != Some(Containment::Prepared)
            && sheet.query.selects(&target)
    }));
    let those = |is_wanted: &dyn Fn(&AppliedAction) -> bool| {
        let wanted = repairs.iter().copied().filter(|it| is_wanted(it));
        Vec::from_iter(wanted.map(Item::Repair))
    };
    sheet.begin("repairs", "");
    sheet.count(("repairs", "Repairs"), &those(&|_| true));
    for grade in GRADES {
        sheet.count(grade, &those(&|it| grade_of(it) == grade));
    }
    // An action that is undone after its grade stays settled, and only its undo shows that.
    let undos = history.actions.iter();
    let undos = undos.filter(|undo| undo.state != EntryState::Indeterminate);
    let undone_late: HashSet<_> = undos.filter_map(|undo| undo.undoes.as_ref()).collect();
    let undone = those(&|it| it.state == EntryState::RolledBack || undone_late.contains(&it.id));
    sheet.count(("undone", "Undone afterwards"), &undone);
    repairs.len()
}

fn add_findings(sheet: &mut Sheet<'_>, period: &Period, history: &History) {
    type When = fn(&FindingRecord) -> Option<Timestamp>;
    let own = history
        .findings
        .iter()
        .filter(|it| sheet.query.selects(&it.target()));
    let (savings, mut risks): (Vec<&FindingRecord>, _) = own.partition(|it| it.is_saving());
    risks.retain(|it| !it.finding.is_system && it.finding.part_of.is_none());
    let came: When = |it| Some(it.first_seen);
    let went: When = |it| it.gone_at;
    let applied: When = |it| it.progress.as_ref()?.applied_at;
    let in_period =
        |when: When, it: &FindingRecord| when(it).filter(|at| period.times.contains(at));

    for (section, records) in [("risks", &risks), ("savings", &savings)] {
        sheet.begin(section, "");
        for (label, when) in [(("new", "New"), came), (("gone", "Gone"), went)] {
            let all = records.iter().copied();
            let items = all.filter_map(|it| Some(Item::Finding(it, in_period(when, it)?)));
            sheet.count(label, &Vec::from_iter(items));
        }
    }
    let found_label = ("found_monthly", "New and still open, a month");
    let applied_label = ("applied_monthly", "Applied, a month");
    for (label, when) in [(found_label, came), (applied_label, applied)] {
        let records = savings
            .iter()
            .copied()
            .filter(|it| in_period(when, it).is_some());
        let mut currencies = BTreeMap::<String, (f64, Vec<Item<'_>>)>::new();
        for (record, amounts) in SavingsReport::of(records, *period.times.end()).rows {
            let amount = if label == found_label {
                amounts.found
            } else {
                amounts.applied
            };
            if let Some(at) = when(record).filter(|_| amount > 0.0) {
                let (sum, items) = currencies.entry(amounts.currency).or_default();
                *sum += amount;
                items.push(Item::Finding(record, at));
            }
        }
        for (currency, (sum, items)) in currencies {
            sheet.begin("savings", &currency);
            sheet.add(label, Some((sum * 100.0).round() / 100.0), &items);
        }
    }
}

fn to_jiff(at: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(at.0).unwrap_or_default()
}

fn local_time(period: &Period, at: Timestamp) -> String {
    let time = period.zone.to_datetime(to_jiff(at));
    time.strftime("%Y-%m-%d %H:%M").to_string()
}

/// A notifier writes a record without a channel when it finds that its predecessor was killed.
const fn marks_gap(delivery: &PageDelivery) -> bool {
    delivery.page.channel.is_empty()
}

fn find_gaps(query: &ReportQuery, period: &Period, history: &History) -> Vec<String> {
    let (from, mut gaps) = (*period.times.start(), Vec::new());
    if history.is_behind {
        gaps.push("The store is behind, so the newest records may be missing.".to_owned());
    }
    if history.known_since > from {
        let at = local_time(period, history.known_since);
        gaps.push(format!("The store's records begin at {at}."));
    }
    let pages_since = history.pages_known_since;
    if let Some(at) = pages_since.filter(|at| *at > from.max(history.known_since)) {
        let at = local_time(period, at);
        gaps.push(format!("Pages have been recorded only since {at}."));
    }
    let all = &history.deliveries;
    let is_stored = |at: Timestamp, sender: &str| {
        let same_time = all[all.partition_point(|it| it.at < at)..].iter();
        same_time
            .take_while(|it| it.at == at)
            .any(|it| it.sender == sender)
    };
    let follows_loss = |it: &PageDelivery| {
        // Several may be lost in a row, so the last of them can lie after the period.
        let lost = it
            .previous_at
            .filter(|at| *at >= from.max(history.known_since));
        lost.is_some_and(|at| !is_stored(at, &it.sender))
    };
    if all.iter().any(follows_loss) {
        gaps.push("The records of some pages were lost, so there may have been more.".to_owned());
    }
    if let Some(mark) = all.iter().rfind(|delivery| marks_gap(delivery)) {
        let at = local_time(period, mark.at);
        gaps.push(format!(
            "A notifier was interrupted before {at}, so its last pages may be missing."
        ));
    }
    for namespace in &query.namespaces {
        let mut scopes = query
            .access
            .grants
            .iter()
            .map(|grant| &grant.scope.namespaces);
        if !scopes.any(|own| own.is_empty() || own.contains(namespace)) {
            gaps.push(format!(
                "Your role does not cover the namespace {namespace}."
            ));
        }
    }
    gaps
}

/// Counts what the reader may see. The same query and history always give the same report.
pub(super) fn compute(query: &ReportQuery, period: &Period, history: &History) -> Report {
    let (from, until) = (*period.times.start(), *period.times.end());
    let names = Vec::from_iter(query.namespaces.iter().map(String::as_str));
    let mut sheet = Sheet::new(query, until);
    let incidents = Incidents::new(query, history);
    let tallies = tally(query, period, history, &incidents);
    add_pages(&mut sheet, &tallies);
    add_incidents(&mut sheet, &tallies, &incidents);
    let repairs = add_repairs(&mut sheet, history);
    add_findings(&mut sheet, period, history);

    let mut scope = match names[..] {
        [] if query.access.sees_everything() => "all namespaces".to_owned(),
        [] => format!("what {} may see", query.access.who),
        _ => names.join(", "),
    };
    if !query.cluster.is_empty() {
        scope = format!("{scope} in {}", query.cluster);
    }
    Report {
        from_ms: from.0,
        until_ms: until.0,
        description: format!(
            "From {} to {} ({}), for {scope}. The night lasts from {}:00 to {:02}:00.",
            local_time(period, from),
            local_time(period, until),
            query.time_zone,
            NIGHT.0,
            NIGHT.1
        ),
        gaps: find_gaps(query, period, history),
        pages: tallies.total.pages.len(),
        incidents: tallies.total.incidents.len(),
        repairs,
        figures: sheet.figures,
        records: sheet.records,
    }
}
