//! The result of a replay, as text and as JSON.

use super::alerts::Alert;
use crate::commands::scan::printable;
use picket_core::blind_spot::BlindSpot;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::time::{Timestamp, format_duration_ms};
use picket_core::words::IncidentWords;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const NAMES_SHOWN: usize = 10;
/// A page that moves by less than this counts as the same.
const MOVED_MS: i64 = 60_000;

/// A page or a proposal.
#[derive(Serialize)]
pub struct Said {
    #[serde(serialize_with = "seconds")]
    pub at: Timestamp,
    pub incident: IncidentId,
    pub service: String,
    pub text: String,
}

#[derive(Serialize)]
pub struct PastIncident {
    pub id: IncidentId,
    service: String,
    #[serde(serialize_with = "seconds")]
    opened_at: Timestamp,
    /// When it was resolved, or else the end of the data.
    #[serde(serialize_with = "seconds")]
    until: Timestamp,
    resolved: bool,
    title: String,
    paged: bool,
    pub diagnosed: bool,
    #[serde(skip)]
    pub affected: Vec<ServiceId>,
}

impl PastIncident {
    fn is_like(&self, other: &Self) -> bool {
        self.service == other.service && self.overlaps(other.opened_at, other.until)
    }

    pub fn overlaps(&self, from: Timestamp, until: Timestamp) -> bool {
        self.opened_at <= until && from <= self.until
    }
}

/// What one installation has done.
pub struct Outcome {
    pub incidents: Vec<PastIncident>,
    pages: Vec<Said>,
    proposals: Vec<Said>,
}

impl Outcome {
    /// A merged incident leaves its pages and proposals to the one that went on.
    pub fn new(
        records: &[IncidentRecord],
        mut pages: Vec<Said>,
        mut proposals: Vec<Said>,
        end: Timestamp,
    ) -> Self {
        let merged: BTreeMap<_, _> = (records.iter())
            .filter_map(|one| Some((&one.incident.id, one.incident.merged_into.as_ref()?)))
            .collect();
        for said in pages.iter_mut().chain(&mut proposals) {
            // A merged incident never opens again, so there is no circle.
            while let Some(&into) = merged.get(&said.incident) {
                said.incident = into.clone();
            }
        }
        let mut incidents = Vec::new();
        for record in records {
            let incident = &record.incident;
            if incident.merged_into.is_some() || incident.is_episode() {
                continue;
            }
            let resolved = incident.status != IncidentStatus::Open;
            let cause = record.diagnosis.as_ref().and_then(Diagnosis::named_cause);
            let affected = incident.services.iter().chain([&incident.service]);
            incidents.push(PastIncident {
                id: incident.id.clone(),
                service: name_of(&incident.service),
                opened_at: incident.opened_at,
                until: if resolved { incident.updated_at } else { end },
                resolved,
                title: IncidentWords::of(record).title,
                paged: pages.iter().any(|page| page.incident == incident.id),
                diagnosed: cause.is_some(),
                affected: affected.cloned().collect(),
            });
        }
        incidents.sort_by_key(|one| one.opened_at);
        Self {
            incidents,
            pages,
            proposals,
        }
    }

    fn totals(&self) -> String {
        format!(
            "{}, {} and {}",
            count(self.incidents.len(), "incident"),
            count(self.pages.len(), "page"),
            count(self.proposals.len(), "proposal"),
        )
    }

    fn first_page(&self, incident: &PastIncident) -> Option<Timestamp> {
        let page = self.pages.iter().find(|one| one.incident == incident.id);
        page.map(|one| one.at)
    }

    /// Returns the incidents that `other` lacks, and those for which it lacks the page, each with
    /// its word.
    fn beyond(&self, other: &Self, words: [&'static str; 2]) -> Vec<Difference<'_>> {
        let differences = self.incidents.iter().filter_map(|incident| {
            let same = other.incidents.iter().filter(|one| one.is_like(incident));
            let change = match same.map(|one| one.paged).max() {
                None => words[0],
                Some(false) if incident.paged => words[1],
                Some(_) => return None,
            };
            Some(Difference { change, incident })
        });
        differences.collect()
    }
}

#[derive(Serialize)]
struct Difference<'a> {
    change: &'static str,
    #[serde(flatten)]
    incident: &'a PastIncident,
}

pub struct Report {
    pub period: Range<Timestamp>,
    /// Whether each workload has reported requests.
    pub workloads: BTreeMap<ServiceId, bool>,
    pub outcome: Outcome,
    pub without_policy: Option<Outcome>,
    /// `None` if they are unknown.
    pub alerts: Option<Vec<Alert>>,
    pub notes: Vec<BlindSpot>,
}

impl Report {
    fn without_requests(&self) -> Vec<String> {
        let silent = self.workloads.iter().filter(|(_, has)| !**has);
        silent.map(|(service, _)| name_of(service)).collect()
    }

    fn differences<'a>(&'a self, before: &'a Outcome) -> Vec<Difference<'a>> {
        let mut all = self.outcome.beyond(before, ["new incident", "new page"]);
        all.extend(before.beyond(&self.outcome, ["no incident", "no page"]));
        all.extend(self.outcome.incidents.iter().filter_map(|incident| {
            let at = self.outcome.first_page(incident)?;
            let same = before.incidents.iter().filter(|one| one.is_like(incident));
            let shifts = same.filter_map(|one| Some(at.0 - before.first_page(one)?.0));
            let ms = shifts.min_by_key(|ms| ms.abs())?;
            let change = if ms < 0 { "earlier page" } else { "later page" };
            (ms.abs() >= MOVED_MS).then_some(Difference { change, incident })
        }));
        all.sort_by_key(|one| one.incident.opened_at);
        all
    }

    pub fn to_json(&self) -> Value {
        let mut json = json!({
            "from": self.period.start.0 / 1_000,
            "until": self.period.end.0 / 1_000,
            "services": self.workloads.len(),
            "incidents": self.outcome.incidents,
            "pages": self.outcome.pages.len(),
            "page_list": self.outcome.pages,
            "proposals": self.outcome.proposals,
            "alerts": self.alerts,
            "without_requests": self.without_requests(),
            "notes": self.notes,
        });
        if let Some(before) = &self.without_policy {
            json["without_policy"] =
                json!({"incidents": before.incidents, "pages": before.pages.len()});
            json["differences"] = json!(self.differences(before));
        }
        json
    }

    pub fn print(&self) {
        println!(
            "{} from {} to {}: Picket would have produced {}.",
            count(self.workloads.len(), "workload"),
            self.period.start.to_rfc3339(),
            self.period.end.to_rfc3339(),
            self.outcome.totals(),
        );
        let rows = self.outcome.incidents.iter().map(|one| self.row(one));
        print_table(
            "Incidents",
            ["OPENED", "SERVICE", "LASTED", "PAGED", "WHAT"],
            rows,
        );
        for (title, all) in [
            ("Pages", &self.outcome.pages),
            ("Proposals", &self.outcome.proposals),
        ] {
            let row = |one: &Said| [one.at.to_rfc3339(), one.service.clone(), one.text.clone()];
            print_table(title, ["AT", "SERVICE", "TEXT"], all.iter().map(row));
        }
        if let Some(alerts) = &self.alerts {
            print_alerts(alerts);
        }
        if let Some(before) = &self.without_policy {
            println!("\nWithout the policy: {}.", before.totals());
            let rows = self.differences(before).into_iter().map(|one| {
                let Difference { change, incident } = one;
                let (service, title) = (incident.service.clone(), incident.title.clone());
                [
                    incident.opened_at.to_rfc3339(),
                    service,
                    change.to_owned(),
                    title,
                ]
            });
            let header = ["OPENED", "SERVICE", "WITH THE POLICY", "WHAT"];
            print_table("What the policy changes", header, rows);
        }
        let silent = self.without_requests();
        let silent = (!silent.is_empty()).then(|| {
            let names = list(&silent);
            format!("No requests were measured for {names}, so failed or late ones would not show.")
        });
        let notes = (self.notes.iter()).map(|one| format!("{} {}", one.what, one.fix));
        let lines = Vec::from_iter(silent.into_iter().chain(notes));
        if !lines.is_empty() {
            println!("\nWhat this replay cannot show");
        }
        for line in lines {
            println!("- {}", printable(&line));
        }
    }

    fn row(&self, incident: &PastIncident) -> [String; 5] {
        let alerts = self.alerts.as_deref().unwrap_or_default();
        let near = alerts
            .iter()
            .filter(|one| one.incidents.contains(&incident.id));
        let names = Vec::from_iter(BTreeSet::from_iter(near.map(|one| one.name.clone())));
        let beside = match (alerts.is_empty(), names.is_empty()) {
            (true, _) => String::new(),
            (_, true) => " (no alert of yours)".to_owned(),
            _ => format!(" (your alerts: {})", list(&names)),
        };
        let lasted = format_duration_ms(incident.until.since_ms(incident.opened_at));
        [
            incident.opened_at.to_rfc3339(),
            incident.service.clone(),
            lasted
                + if incident.resolved {
                    ""
                } else {
                    ", still open"
                },
            yes_or_no(incident.paged),
            format!("{}{beside}", incident.title),
        ]
    }
}

fn print_alerts(alerts: &[Alert]) {
    if alerts.is_empty() {
        println!("\nThe series ALERTS shows no alert of yours in this time.");
    }
    let title = format!(
        "Your own alerts fired {}, {} of them without an incident",
        count(alerts.len(), "time"),
        alerts
            .iter()
            .filter(|one| one.has_place() && one.incidents.is_empty())
            .count(),
    );
    let rows = alerts.iter().map(|one| {
        let place = format!("{}/{}", one.namespace, one.workload);
        [
            one.fired_at.to_rfc3339(),
            one.name.clone(),
            place.trim_matches('/').to_owned(),
            format_duration_ms(one.until.since_ms(one.fired_at)),
            if one.has_place() {
                yes_or_no(!one.incidents.is_empty())
            } else {
                "unknown".to_owned()
            },
        ]
    });
    print_table(
        &title,
        ["FIRED", "ALERT", "WHERE", "LASTED", "INCIDENT"],
        rows,
    );
}

fn print_table<const N: usize>(
    title: &str,
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) {
    let rows = Vec::from_iter(rows.map(|row| row.map(|cell| printable(&cell))));
    if !rows.is_empty() {
        println!("\n{title}");
        crate::commands::table::print(header, &rows, "");
    }
}

fn yes_or_no(is_so: bool) -> String {
    String::from(if is_so { "yes" } else { "no" })
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

pub fn list(names: &[String]) -> String {
    match names.split_at(names.len().min(NAMES_SHOWN)) {
        (shown, []) => shown.join(", "),
        (shown, rest) => format!("{} and {} more", shown.join(", "), rest.len()),
    }
}

pub fn name_of(service: &ServiceId) -> String {
    let name = format!("{}/{}", service.namespace, service.name);
    name.trim_start_matches('/').to_owned()
}

pub fn seconds<S: Serializer>(at: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_i64(at.0 / 1_000)
}
