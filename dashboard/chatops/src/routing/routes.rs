//! Decides which receivers get a message. [`Routes::receivers`] is the whole decision.

use super::settings::{DEFAULT_RECEIVER, Route};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::selector::Selector;
use picket_core::severity::Severity;
use std::collections::BTreeSet;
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

/// The routes in their order. Without any, everything goes to the default receiver.
#[derive(Clone, Debug, Default)]
pub struct Routes(Arc<Vec<(Selector, Route)>>);

impl Routes {
    #[must_use]
    pub fn new(routes: &[Route]) -> Self {
        let all = routes.iter().map(|one| (one.selector(), one.clone()));
        Self(Arc::new(all.collect()))
    }

    /// Returns the receivers of the matching routes up to the first that does not continue, or the
    /// default receiver if none matches.
    #[must_use]
    pub fn receivers(&self, event: &Event) -> BTreeSet<&str> {
        let mut receivers = BTreeSet::new();
        let matching = self.0.iter().filter(|(selector, route)| {
            covers(selector, &event.place)
                && (route.agents.is_empty()
                    || event.agent.is_some_and(|one| route.agents.contains(&one)))
                && (route.severities.is_empty() || route.severities.contains(&event.severity))
        });
        for (_, route) in matching {
            receivers.insert(route.receiver.as_str());
            if !route.continues {
                break;
            }
        }
        if receivers.is_empty() {
            receivers.insert(DEFAULT_RECEIVER);
        }
        receivers
    }

    /// Returns true if nothing is kept from the receiver.
    #[must_use]
    pub fn shows_everything(&self, receiver: &str) -> bool {
        self.shows(receiver, &ServiceId::default())
    }

    /// Returns true if the receiver may read about a workload.
    #[must_use]
    pub fn shows(&self, receiver: &str, place: &ServiceId) -> bool {
        let mut own = self.0.iter().filter(|(_, one)| one.receiver == receiver);
        receiver == DEFAULT_RECEIVER || own.any(|(selector, _)| covers(selector, place))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
