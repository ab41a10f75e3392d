//! Says whether an incident has paged, and why not.

use crate::incident::IncidentStatus;
use crate::incident_record::IncidentRecord;
use crate::pages::Quiet;
use crate::steering::Mute;
use crate::time::Timestamp;

/// What keeps every page from reaching a person.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Undelivered {
    NoReceiver,
    NotifierFails,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PagingWords {
    /// A few words for a list, if the incident does not page.
    pub label: Option<&'static str>,
    pub text: String,
}

impl PagingWords {
    /// Returns `None` for an incident that is over, or that its author has not judged yet.
    #[must_use]
    pub fn of(
        record: &IncidentRecord,
        mute: Option<&Mute>,
        undelivered: Option<Undelivered>,
    ) -> Option<Self> {
        if record.incident.status != IncidentStatus::Open {
            return None;
        }
        let (label, text) = match (record.quiet_with(mute), undelivered) {
            (Some(Quiet::SharesPage { .. }) | None, Some(obstacle)) => obstacle.words(),
            (Some(quiet), _) => quiet.words(),
            (None, None) => {
                let since = record.needs_person_since?.time_of_day();
                let text = format!("It began to page at {since}.");
                return Some(Self { label: None, text });
            }
        };
        let label = Some(label);
        Some(Self { label, text })
    }
}

fn because(why: &str) -> String {
    format!("It pages nobody, because {why}.")
}

impl Undelivered {
    fn words(self) -> (&'static str, String) {
        match self {
            Self::NoReceiver => (
                "no receiver",
                because("the configuration names no receiver (docs/guides/chatops.md)"),
            ),
            Self::NotifierFails => (
                "not delivered",
                "Its page may have reached nobody, because the notifier is not working.".to_owned(),
            ),
        }
    }
}

impl Quiet {
    fn words(&self) -> (&'static str, String) {
        let waits = |why: &str, until: &Timestamp| {
            let deadline = until.time_of_day();
            format!("It does not page yet, because {why}. This wait ends by {deadline}.")
        };
        match self {
            Self::Muted { until } => (
                "muted",
                because(&format!("it is muted until {}", until.to_rfc3339())),
            ),
            Self::Tuned {
                setting,
                until: Some(until),
                is_security: true,
            } => (
                "page setting",
                format!(
                    "The page setting {setting} holds it back until {}. Only receivers whose route has `agents: [secops]` get it.",
                    until.to_rfc3339()
                ),
            ),
            Self::Tuned { setting, until, .. } => {
                let why = format!("the page setting {setting} holds it back");
                let text = until.map_or_else(|| because(&why), |until| waits(&why, &until));
                ("page setting", text)
            }
            Self::Informational => ("informational", because("it is only informational")),
            Self::Harmless => (
                "harmless",
                because("the harm has ended, or is too small to notice"),
            ),
            Self::BeforeInstallation => (
                "before the installation",
                because("it was so before Picket was installed"),
            ),
            Self::TooEarly { until } => {
                ("too early to tell", waits("it is too early to tell", until))
            }
            Self::AwaitingApproval { until } => (
                "approval requested",
                waits("its repair has a request for approval", until),
            ),
            Self::Repairing { until } => {
                ("repair under way", waits("a repair is under way", until))
            }
            Self::SharesPage { incident } => (
                "shares a page",
                format!(
                    "It pages only those who have not heard of it through incident {incident}."
                ),
            ),
        }
    }
}
