//! Decides which receivers get a message. [`Routes::receivers`] is the whole decision.

use super::gaps::Gap;
use super::settings::{DEFAULT_RECEIVER, Receiver, Route};
use crate::bridge::decide::NotificationChannel;
use crate::settings::ChatOpsSettings;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::readers::{Reader, Sharing};
use picket_core::selector::Selector;
use picket_core::severity::Severity;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What routes know of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// A whole cluster has no namespace and no name, and the hub no cluster either.
    pub place: ServiceId,
    pub agent: Option<AgentKind>,
    pub severity: Severity,
}

impl Event {
    /// The place is the workload that the action changes, because an approver needs a role there.
    #[must_use]
    pub fn of_entry(entry: &LedgerEntry) -> Self {
        Self {
            place: entry.work.action().service.clone(),
            agent: Some(entry.proposal.agent),
            severity: entry.alert_severity(),
        }
    }

    /// Returns the event of a component of Picket in a cluster, or in the hub.
    #[must_use]
    pub fn of_component(cluster: Option<&ClusterName>) -> Self {
        Self {
            place: ServiceId::new(cluster.cloned().unwrap_or_default(), "", ""),
            agent: None,
            severity: Severity::Two,
        }
    }
}

/// A pattern such as `*` also matches an empty name, but a team's namespaces are not its cluster.
fn covers(selector: &Selector, place: &ServiceId) -> bool {
    selector.matches(place)
        && (selector.clusters.is_empty() || !place.cluster.as_str().is_empty())
        && (selector.namespaces.is_empty() || !place.namespace.is_empty())
        && (selector.workloads.is_empty() || !place.name.is_empty())
}

fn is_beside(own: &ServiceId, other: &ServiceId) -> bool {
    own.has_team() && own.cluster == other.cluster && own.namespace == other.namespace
}

/// Which messages a receiver's channels can take.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Reach {
    Everything,
    /// It has only PagerDuty.
    Alerts,
    /// It is declared empty.
    Silent,
    /// It should have a channel, and has none.
    Missing,
}

/// The routes in their order. Without any, everything goes to the default receiver.
#[derive(Clone, Debug, Default)]
pub struct Routes {
    list: Arc<Vec<(Selector, Route)>>,
    reach: Arc<BTreeMap<String, Reach>>,
    sharing: Sharing,
}

impl Routes {
    /// Assumes that every receiver has a chat.
    #[must_use]
    pub fn new(routes: &[Route]) -> Self {
        let all = routes.iter().map(|one| (one.selector(), one.clone()));
        Self {
            list: Arc::new(all.collect()),
            ..Self::default()
        }
    }

    /// Returns the routes of a channels file, with the channels that each receiver has there.
    #[must_use]
    pub fn of(settings: &ChatOpsSettings) -> Self {
        let mut routes = Self::new(&settings.routes);
        routes.sharing = settings.sharing;
        for receiver in settings.all_receivers() {
            routes.set_channels(&receiver, &receiver.channels());
        }
        routes
    }

    pub(crate) fn set_channels(&mut self, receiver: &Receiver, channels: &[NotificationChannel]) {
        let reach = match channels {
            [] if receiver.is_declared_empty => Reach::Silent,
            [] => Reach::Missing,
            [NotificationChannel::PagerDuty] => Reach::Alerts,
            _ => Reach::Everything,
        };
        Arc::make_mut(&mut self.reach).insert(receiver.name.clone(), reach);
    }

    fn reach_of(&self, receiver: &str) -> Reach {
        let reach = self.reach.get(receiver);
        reach.copied().unwrap_or(Reach::Everything)
    }

    /// Returns the receivers of the matching routes up to the first that does not continue. The
    /// default receiver stands in if none matches, and for a receiver that lacks its channel.
    #[must_use]
    pub fn receivers(&self, event: &Event) -> BTreeSet<&str> {
        self.choose(event, |_| true)
    }

    /// Returns the receivers of a message that PagerDuty does not get. It passes over the routes
    /// to receivers that have nothing else.
    #[must_use]
    pub fn chat_receivers(&self, event: &Event) -> BTreeSet<&str> {
        self.choose(event, |reach| reach != Reach::Alerts)
    }

    fn choose(&self, event: &Event, takes_it: impl Fn(Reach) -> bool) -> BTreeSet<&str> {
        let mut receivers = BTreeSet::new();
        for route in self.matching(event) {
            match self.reach_of(&route.receiver) {
                reach if !takes_it(reach) => continue,
                Reach::Missing => receivers.insert(DEFAULT_RECEIVER),
                _ => receivers.insert(route.receiver.as_str()),
            };
            if !route.continues {
                break;
            }
        }
        if receivers.is_empty() {
            receivers.insert(DEFAULT_RECEIVER);
        }
        receivers
    }

    fn matching(&self, event: &Event) -> impl Iterator<Item = &Route> {
        let matching = self.list.iter().filter(|(selector, route)| {
            covers(selector, &event.place)
                && (route.agents.is_empty()
                    || event.agent.is_some_and(|one| route.agents.contains(&one)))
                && (route.severities.is_empty() || route.severities.contains(&event.severity))
        });
        matching.map(|(_, route)| route)
    }

    /// Returns the receivers that may get a page and lack a channel.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        // A route that matches the hub itself matches every place and agent.
        let is_unmatched = |severity| {
            let event = Event {
                severity,
                ..Event::of_component(None)
            };
            self.matching(&event).next().is_none()
        };
        let named = self.list.iter().map(|(_, route)| route.receiver.as_str());
        let mut used: BTreeSet<_> = named.collect();
        let severities = [
            Severity::One,
            Severity::Two,
            Severity::Three,
            Severity::Four,
        ];
        if severities.into_iter().any(is_unmatched) {
            used.insert(DEFAULT_RECEIVER);
        }
        let is_covered = self.has_channel(DEFAULT_RECEIVER);
        used.into_iter()
            .filter(|name| self.reach_of(name) == Reach::Missing)
            .map(|name| Gap {
                receiver: name.to_owned(),
                is_covered,
            })
            .collect()
    }

    /// Returns true if nothing is kept from the receiver.
    #[must_use]
    pub fn shows_everything(&self, receiver: &str) -> bool {
        self.shows(receiver, &ServiceId::default())
    }

    /// Returns true if the receiver may read about a workload.
    #[must_use]
    pub fn shows(&self, receiver: &str, place: &ServiceId) -> bool {
        let mut own = self.list.iter().filter(|(_, one)| one.receiver == receiver);
        receiver == DEFAULT_RECEIVER || own.any(|(selector, _)| covers(selector, place))
    }

    /// Returns the receiver as the reader of a message about `own`. A route for one workload opens
    /// the rest of its namespace only in such messages.
    pub(crate) fn reader<'a>(&'a self, receiver: &'a str, own: &'a ServiceId) -> Reader<'a> {
        let reads =
            move |workload: &ServiceId| self.shows(receiver, workload) || is_beside(own, workload);
        Reader::new(reads, self.sharing)
    }

    pub(crate) fn reader_of_namespace<'a>(&self, own: &'a ServiceId) -> Reader<'a> {
        Reader::new(move |workload| is_beside(own, workload), self.sharing)
    }

    pub(crate) const fn sharing(&self) -> Sharing {
        self.sharing
    }

    pub(crate) fn has_channel(&self, receiver: &str) -> bool {
        matches!(self.reach_of(receiver), Reach::Everything | Reach::Alerts)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}
