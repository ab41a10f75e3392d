//! Says whether an incident has paged, and why not.

use crate::ids::ServiceId;
use crate::incident::IncidentStatus;
use crate::incident_record::{IncidentRecord, PodsNow};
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
            (Some(quiet), _) => {
                let has_paged = record.needs_person_since.is_some()
                    || record
                        .trouble
                        .as_ref()
                        .is_some_and(|trouble| trouble.has_paged);
                quiet.words(has_paged, record.with_pods(PodsNow::NotServing).next())
            }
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

impl Undelivered {
    fn words(self) -> (&'static str, String) {
        match self {
            Self::NoReceiver => (
                "no receiver",
                "It pages nobody, because the configuration names no receiver (docs/guides/chatops.md).".to_owned(),
            ),
            Self::NotifierFails => (
                "not delivered",
                "Its page may have reached nobody, because the notifier is not working.".to_owned(),
            ),
        }
    }
}

impl Quiet {
    /// A mute may have held back the page of an incident that `has_paged`, and the observer may
    /// have paged for one that has not. So no text says whether anybody has heard of it.
    fn words(&self, has_paged: bool, not_serving: Option<&ServiceId>) -> (&'static str, String) {
        let (earlier, yet) = if has_paged {
            ("It needed a person earlier. ", "now")
        } else {
            ("", "yet")
        };
        let because = |why: &str| format!("{earlier}It does not page now, because {why}.");
        let waits = |why: &str, until: &Timestamp| {
            let deadline = until.time_of_day();
            format!("{earlier}It does not page {yet}, because {why}. This wait ends by {deadline}.")
        };
        match self {
            Self::Muted { until } => (
                "muted",
                format!(
                    "It does not page now, because it is muted until {}.",
                    until.to_rfc3339()
                ),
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
            Self::Harmless if let Some(workload) = not_serving => {
                let (reason, name) = (because("its symptoms have paused"), &workload.name);
                (
                    "not serving",
                    format!("{reason} Requests still reach no pod of {name}."),
                )
            }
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
