//! Turns the steps that `picket_core::pages::due_steps` returns into messages on the channels.

use super::decide::{MessageKind, NotificationChannel, OutgoingMessage};
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::{SentMessageLog, SentMessageLogFile};
use crate::routing::routes::{Event, Routes};
use crate::routing::surroundings::Surroundings;
use picket_core::fleet::ClusterCap;
use picket_core::ids::{AgentKind, ClusterName, EntryId, IncidentId, ServiceId};
use picket_core::pages::{
    Medium, Need, PageContext, ProblemPage, Recipient, Step, StepKind, Told, due_steps,
};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use std::sync::Arc;

const ID_PREFIX: &str = "problem-";

/// A function that returns the pages, including those that have ended.
pub type ProblemsView = Arc<dyn Fn() -> Vec<Need> + Send + Sync>;

/// Returns the page about a whole cluster, which lasts while its cap pages. It names no workload
/// and no incident.
#[must_use]
pub fn cap_page(cluster: &ClusterName, cap: Option<&ClusterCap>, now: Timestamp) -> ProblemPage {
    let describe = |cap: &ClusterCap| {
        let (phase, why) = (cap.at_most, &cap.why);
        format!("Agents are capped at {phase} in {cluster}: {why}")
    };
    let summary = cap.map(describe).unwrap_or_default();
    let lines = PageLines::new("its agents are capped", &summary);
    ProblemPage {
        workload: ServiceId::new(cluster.clone(), "", ""),
        incident: IncidentId::default(),
        severity: Severity::Two,
        summary,
        next_step: format!(
            "find the cause, then run `picket cluster cap {cluster} --at-most PHASE --why REASON`"
        ),
        since: cap.map(|cap| cap.since).unwrap_or_default(),
        over_at: cap.is_none_or(|cap| !cap.paging).then_some(now),
        sent_by_agent: false,
        has_recovered: false,
        is_about_action: true,
        context: PageContext {
            lines: Some(Box::new(lines)),
            ..PageContext::default()
        },
    }
}

/// A step for one channel, with the id under which it is recorded, for example
/// `problem-east/shop/cart`. All incidents about a workload share it, except those about its
/// security events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemUpdate {
    pub id: EntryId,
    pub step: Step,
    /// The record from which the step follows. Once that has changed, the step is void.
    pub before: Option<Told>,
}

impl ProblemUpdate {
    #[must_use]
    pub fn new(step: Step, before: Option<Told>) -> Self {
        Self {
            id: problem_id(&step.told),
            step,
            before,
        }
    }

    /// Returns true if the step sends or raises a page.
    #[must_use]
    pub const fn pages(&self) -> bool {
        matches!(self.step.kind, StepKind::Send | StepKind::Raise)
    }

    /// Returns the agent of the incident that the message names.
    #[must_use]
    pub fn agent(&self) -> Option<AgentKind> {
        self.step.page.context.agent.or(self.step.told.agent)
    }

    pub(super) fn due_messages(&self, sent: &SentMessageLog) -> Vec<OutgoingMessage> {
        let channels = NotificationChannel::ALL.into_iter();
        let due = channels.filter(|channel| sent.page(&self.id, *channel) == self.before.as_ref());
        due.map(|channel| OutgoingMessage {
            channel,
            kind: match (channel, self.pages()) {
                (NotificationChannel::PagerDuty, true) => MessageKind::Raise,
                (NotificationChannel::PagerDuty, false) => MessageKind::Resolve,
                (_, true) => MessageKind::Page,
                (_, false) => MessageKind::Over,
            },
            entry: self.id.clone(),
            step: 0,
        })
        .collect()
    }
}

fn problem_id(told: &Told) -> EntryId {
    let suffix = if told.is_security { "|security" } else { "" };
    format!("{ID_PREFIX}{}{suffix}", told.workload).into()
}

/// Returns true if a receiver of the SecOps agent's event would not get it from the SRE agent.
fn is_security_team(routes: &Routes, event: Event, receiver: &str) -> bool {
    let agent = Some(AgentKind::Sre);
    !routes
        .receivers(&Event { agent, ..event })
        .contains(receiver)
}

/// Replaces the pages in each queue with those that are due now.
pub fn enqueue(
    mut needs: Vec<Need>,
    surroundings: &Surroundings,
    routes: &Routes,
    store: &SentMessageLogFile,
    queues: &[Arc<ChannelQueue>],
) {
    surroundings.complete(&mut needs);
    let mutes = surroundings.mutes.as_ref().map(|(all, now)| (all, *now));
    for queue in queues {
        let (receiver, channel) = (queue.receiver(), queue.channel());
        let is_routed = |need: &Need, place: &ServiceId| {
            let event = Event {
                place: place.clone(),
                agent: need.agent(),
                severity: need.page.severity,
            };
            routes.receivers(&event).contains(receiver)
                && (!need.page.context.is_only_for_security
                    || is_security_team(routes, event, receiver))
        };
        let to = Recipient {
            medium: match channel {
                NotificationChannel::PagerDuty => Medium::PagerDuty,
                _ => Medium::Chat,
            },
            is_routed: &is_routed,
        };
        let told = store.read(|all| Vec::from_iter(all.of(receiver).pages(channel).cloned()));
        let steps = due_steps(&needs, mutes, to, &told).into_iter();
        queue.replace_pages(steps.map(|step| {
            let before = told.iter().find(|told| {
                told.workload == step.told.workload && told.is_security == step.told.is_security
            });
            MessageSubject::Problem(Box::new(ProblemUpdate::new(step, before.cloned())))
        }));
    }
}
