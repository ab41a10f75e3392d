//! How people steer an incident: they acknowledge it, add notes, mute or tune pages and ask again.

mod mute;
mod page_setting;

pub use mute::{MUTE_DAYS_MAX, Mute, MuteRequest, MutedPages};
pub use page_setting::{PAGE_NOT_NEEDED, PageRule, PageSetting, PageTiming, SettingChange};

use crate::access::{Access, Target};
use crate::coordination::Command;
use crate::ids::{AgentKind, IncidentId, Principal, ServiceId};
use crate::incident::Incident;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub const NOTE_CHARS_MAX: usize = 2000;
/// Maximum length of the reason for a mute or a request.
pub const REASON_CHARS_MAX: usize = 500;

/// Names an incident. The coordinator knows no incidents, so the sender states workload and agent.
/// They decide which role is needed, and a record never applies outside their namespace and agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncidentRef {
    pub id: IncidentId,
    pub service: ServiceId,
    pub agent: AgentKind,
}

impl From<&Incident> for IncidentRef {
    fn from(incident: &Incident) -> Self {
        Self {
            id: incident.id.clone(),
            service: incident.service.clone(),
            agent: incident.agent,
        }
    }
}

impl IncidentRef {
    #[must_use]
    pub fn target(&self) -> Target {
        Target::service(&self.service).of_agent(self.agent)
    }

    /// Returns true if a record that was made `at` this time also concerns `other`. An incident can
    /// get a new id when its agent restarts, so harm that had begun by then counts too.
    fn goes_on_as(&self, at: Timestamp, other: &Self, onset: Timestamp) -> bool {
        (self.id == other.id || (self.service == other.service && onset <= at))
            && self.target() == other.target()
    }
}

/// What a person can do about an incident without changing a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum SteeringStep {
    /// Says that the sender takes care of the incident, in place of whoever did before.
    Acknowledge {
        incident: IncidentRef,
    },
    Note {
        incident: IncidentRef,
        text: String,
    },
    /// Lifts the incident's denials, and asks its agent for a new proposal.
    AskAgain {
        incident: IncidentRef,
    },
    /// Replaces an earlier mute of the same pages.
    Mute(MuteRequest),
    Unmute {
        id: String,
    },
    /// Says whether the sender wants a page for such an incident, and changes the settings to match.
    JudgePage {
        incident: IncidentRef,
        is_needed: bool,
        change: Option<SettingChange>,
        why: String,
    },
    EndPageSetting {
        id: String,
    },
}

impl SteeringStep {
    #[must_use]
    pub const fn is_tuning(&self) -> bool {
        matches!(self, Self::JudgePage { .. } | Self::EndPageSetting { .. })
    }
}

impl From<SteeringStep> for Command {
    fn from(step: SteeringStep) -> Self {
        Self::Steer {
            step: Box::new(step),
        }
    }
}

/// Who has responded to an incident, and when by the coordinator's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Remark {
    pub incident: IncidentRef,
    pub by: String,
    pub at: Timestamp,
    /// Only a note has a text. It is as the user wrote it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
}

impl Remark {
    /// Returns true if it concerns this incident, whose harm began at `onset`.
    #[must_use]
    pub fn is_about(&self, incident: &IncidentRef, onset: Timestamp) -> bool {
        self.incident.goes_on_as(self.at, incident, onset)
    }
}

/// The notes that the coordinator keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Notes {
    /// Oldest first.
    pub kept: Vec<Remark>,
    /// Notes up to this time may have made room for newer ones. The audit has them.
    pub dropped_until: Option<Timestamp>,
}

/// What agents, pagers and pages must know of the people's steps. The lists are oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Steering {
    pub mutes: Vec<Mute>,
    pub acknowledgements: Vec<Remark>,
    pub asked_again: Vec<Remark>,
    /// Rises with every note. The notes are too long for the status.
    pub notes_version: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub page_settings: Vec<PageSetting>,
}

impl Steering {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the mutes that hold back the incident's pages. Whoever mutes an incident has judged it
    /// as it was then, so that mute ends when it worsens. Pages about Picket's own actions are never
    /// muted, so their senders do not ask.
    pub fn mutes_of<'a>(
        &'a self,
        incident: &IncidentRef,
        onset: Timestamp,
        worsened_at: Option<Timestamp>,
        now: Timestamp,
    ) -> impl Iterator<Item = &'a Mute> {
        self.mutes.iter().filter(move |mute| {
            let is_outgrown =
                matches!(mute.pages, MutedPages::Incident(_)) && worsened_at > Some(mute.since);
            now < mute.until && mute.covers(incident, onset) && !is_outgrown
        })
    }

    #[must_use]
    pub fn acknowledgement_of(&self, incident: &IncidentRef, onset: Timestamp) -> Option<&Remark> {
        self.acknowledgements
            .iter()
            .rfind(|one| one.is_about(incident, onset))
    }

    /// Returns when a person last asked for a new proposal.
    #[must_use]
    pub fn asked_again_at(&self, incident: &IncidentRef, onset: Timestamp) -> Option<Timestamp> {
        let mut all = self.asked_again.iter();
        Some(all.rfind(|one| one.is_about(incident, onset))?.at)
    }

    pub(crate) fn show_to(&mut self, access: &Access) {
        // The hub sees no namespace, but sends the pages of the joined clusters.
        if access.who == Principal::Hub.to_string() {
            for one in &mut self.mutes {
                one.by.clear();
                one.why.clear();
            }
        } else {
            self.mutes.retain_mut(|one| one.show_to(access));
        }
        self.page_settings
            .retain(|setting| access.sees(&setting.incident.target()));
        for all in [&mut self.acknowledgements, &mut self.asked_again] {
            all.retain(|one| access.sees(&one.incident.target()));
        }
    }
}
