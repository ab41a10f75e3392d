//! Makes each figure from the list of its records, so that the two always agree.

use super::history::{AppliedAction, IncidentSummary};
use super::{Figure, ReportQuery, ReportRecord, ReportRecords};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use picket_core::access::Activity;
use picket_core::finding::title_of;
use picket_core::finding_record::FindingRecord;
use picket_core::outcome::Outcome;
use picket_core::pages::PageDelivery;
use picket_core::time::{Timestamp, format_duration_ms};
use std::cmp::Reverse;

const RECORDS_PER_PAGE: usize = 100;

/// The name and the title of a figure.
pub type Label = (&'static str, &'static str);
pub const GRADES: [Label; 6] = [
    ("recovered", "Recovered"),
    ("helped_partly", "Helped partly"),
    ("no_effect", "No effect"),
    ("regressed", "Made it worse"),
    ("inconclusive", "Inconclusive"),
    ("not_graded", "Not graded"),
];

/// Something that a figure counts. Only those of a listed figure are put into words.
#[derive(Copy, Clone)]
pub enum Item<'a> {
    Page(&'a PageDelivery),
    Incident(&'a IncidentSummary),
    /// With the milliseconds from its first page.
    Acknowledged(&'a IncidentSummary, i64),
    Mark(&'a Activity, Option<&'a IncidentSummary>),
    Repair(&'a AppliedAction),
    Finding(&'a FindingRecord, Timestamp),
}

impl Item<'_> {
    const fn at(self) -> Timestamp {
        match self {
            Self::Page(delivery) => delivery.at,
            Self::Incident(incident) | Self::Acknowledged(incident, _) => incident.opened_at,
            Self::Mark(mark, _) => mark.at,
            Self::Repair(repair) => repair.made_at,
            Self::Finding(_, at) => at,
        }
    }

    fn to_record(self) -> ReportRecord {
        let of_incident = |id: &str| format!("/incidents/{}", encode(id));
        let of_action = |id: &str| format!("/actions/{}", encode(id));
        let (subject, text, link) = match self {
            Self::Page(PageDelivery { page, .. }) => {
                let what = if page.is_approval_request {
                    "Request for approval"
                } else {
                    "Page"
                };
                let incident = page.incident.as_ref().map(|id| of_incident(id.as_str()));
                let action = page.entry.as_ref().map(|id| of_action(id.as_str()));
                let subject = match page.place.to_string().trim_end_matches('/') {
                    "" => "Picket".to_owned(),
                    place => place.to_owned(),
                };
                let text = format!("{what} to {}/{}", page.receiver, page.channel);
                (subject, text, action.or(incident).unwrap_or_default())
            }
            Self::Incident(incident) => {
                let text = match incident.recovery_ms {
                    Some(ms) => format!("Recovered after {}", format_duration_ms(ms)),
                    None if incident.is_open => "Open".to_owned(),
                    None => "Ended without a known recovery".to_owned(),
                };
                let link = of_incident(incident.id.as_str());
                (incident.service.to_string(), text, link)
            }
            Self::Acknowledged(incident, ms) => (
                incident.service.to_string(),
                format!("Acknowledged after {}", format_duration_ms(ms)),
                of_incident(incident.id.as_str()),
            ),
            Self::Mark(mark, incident) => (
                incident.map_or_else(|| mark.target.to_string(), |it| it.service.to_string()),
                format!("Marked as not needed by {}", mark.by),
                of_incident(&mark.subject),
            ),
            Self::Repair(repair) => (
                repair.proposal.action.service.to_string(),
                format!(
                    "{}: {}",
                    grade_of(repair).1,
                    repair.proposal.action.sentence()
                ),
                of_action(repair.id.as_str()),
            ),
            Self::Finding(
                FindingRecord {
                    finding, cluster, ..
                },
                _,
            ) => (
                format!("{cluster}/{}", finding.subject),
                format!("{} ({})", title_of(&finding.check), finding.severity),
                format!("/findings?state=all&q={}", encode(&finding.id)),
            ),
        };
        ReportRecord {
            at: self.at(),
            subject,
            text,
            link,
        }
    }
}

pub fn grade_of(repair: &AppliedAction) -> Label {
    let [recovered, partly, no_effect, regressed, inconclusive, none] = GRADES;
    match &repair.outcome {
        Some(Outcome::Recovered { .. }) => recovered,
        Some(outcome) if outcome.has_helped_partly() => partly,
        Some(Outcome::NoEffect { .. }) => no_effect,
        Some(Outcome::Regressed { .. }) => regressed,
        Some(Outcome::Inconclusive { .. }) => inconclusive,
        None => none,
    }
}

/// Collects the figures, and the records of the one that the query names.
pub struct Sheet<'a> {
    pub query: &'a ReportQuery,
    /// It fixes the period, so that a link lists the same records later.
    link: String,
    section: &'static str,
    /// Goes into the figures that are added next.
    of: String,
    pub figures: Vec<Figure>,
    pub records: Option<ReportRecords>,
}

impl<'a> Sheet<'a> {
    pub fn new(query: &'a ReportQuery, until: Timestamp) -> Self {
        let names = Vec::from_iter(query.namespaces.iter().map(String::as_str));
        let mut link = format!("/report?since={}&until={}", query.since, until.0);
        for (key, value) in [
            ("cluster", &query.cluster),
            ("namespace", &names.join(",")),
            ("zone", &query.time_zone),
        ] {
            if !value.is_empty() {
                link = format!("{link}&{key}={}", encode(value));
            }
        }
        Self {
            query,
            link,
            section: "",
            of: String::new(),
            figures: Vec::new(),
            records: None,
        }
    }

    pub fn begin(&mut self, section: &'static str, of: &str) {
        self.section = section;
        of.clone_into(&mut self.of);
    }

    pub fn count(&mut self, label: Label, items: &[Item<'_>]) {
        self.add(label, Some(items.len() as f64), items);
    }

    /// Adds the median and the longest of the items' durations.
    pub fn durations(
        &mut self,
        [median, longest]: [Label; 2],
        mut ms: Vec<i64>,
        items: &[Item<'_>],
    ) {
        ms.sort_unstable();
        let seconds = |index: usize| ms.get(index).map(|&ms| ms as f64 / 1000.0);
        let last = ms.len().saturating_sub(1);
        let middle = seconds(last / 2).zip(seconds(ms.len() / 2));
        self.add(median, middle.map(|(a, b)| a.midpoint(b)), items);
        self.add(longest, seconds(last), items);
    }

    pub fn add(&mut self, (name, title): Label, value: Option<f64>, items: &[Item<'_>]) {
        let id = format!("{}/{name}/{}", self.section, self.of);
        let figure = Figure {
            section: self.section.to_owned(),
            of: self.of.clone(),
            name: name.to_owned(),
            title: title.to_owned(),
            value,
            link: format!("{}&figure={}", self.link, encode(&id)),
        };
        if id == self.query.figure {
            let mut items = items.to_vec();
            items.sort_by_key(|item| Reverse(item.at()));
            let end = self.query.after.saturating_add(RECORDS_PER_PAGE);
            let shown = items.iter().take(end).skip(self.query.after);
            self.records = Some(ReportRecords {
                title: figure.heading(),
                items: shown.map(|item| item.to_record()).collect(),
                next: (end < items.len()).then_some(end),
            });
        }
        self.figures.push(figure);
    }
}

/// Percent-encodes a part of a link.
fn encode(text: &str) -> impl std::fmt::Display {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(text, RESERVED)
}
