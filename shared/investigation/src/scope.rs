//! What the asker may see.

use crate::Reach;
use picket_core::access::{Access, AccessScope, CallerKind, Grant, Role};
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::readers::Sharing;
use std::collections::BTreeSet;

/// The clusters, namespaces and agents whose records the tools show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    access: Access,
    pub(crate) sharing: Sharing,
    blind_to: Option<IncidentId>,
    pub(crate) reach: Reach,
}

impl Scope {
    /// Shows what the caller's roles show.
    #[must_use]
    pub const fn of_caller(access: Access) -> Self {
        Self {
            access,
            sharing: Sharing::OwnPart,
            blind_to: None,
            reach: Reach::Records,
        }
    }

    /// Shows the namespaces of these services, and the records of the agent there.
    pub fn of_namespaces<'a>(
        services: impl Iterator<Item = &'a ServiceId>,
        agent: AgentKind,
    ) -> Self {
        let scope_of = |service: &ServiceId| AccessScope {
            clusters: [service.cluster.clone()].into(),
            namespaces: [service.namespace.clone()].into(),
            agents: [agent].into(),
        };
        let scopes: BTreeSet<_> = services.map(scope_of).collect();
        let role = Role::Viewer;
        let grants = scopes.into_iter().map(|scope| Grant { role, scope });
        Self::of_caller(Access {
            who: format!("agent:{agent}"),
            kind: CallerKind::Component,
            grants: grants.collect(),
        })
    }

    #[must_use]
    pub fn with_sharing(self, sharing: Sharing) -> Self {
        Self { sharing, ..self }
    }

    #[must_use]
    pub fn with_reach(self, reach: Reach) -> Self {
        Self { reach, ..self }
    }

    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.access
    }

    #[must_use]
    pub fn sees(&self, service: &ServiceId) -> bool {
        picket_store::sees_service(&self.access, service)
    }

    /// Also hides this incident, which the brief has, and what models have concluded about others.
    /// That keeps a second opinion independent.
    #[must_use]
    pub fn blind_to(self, incident: IncidentId) -> Self {
        let blind_to = Some(incident);
        Self { blind_to, ..self }
    }

    pub(crate) const fn is_blind(&self) -> bool {
        self.blind_to.is_some()
    }

    pub(crate) fn is_blind_to(&self, incident: &IncidentId) -> bool {
        self.blind_to.as_ref() == Some(incident)
    }

    /// Returns `None` for all clusters.
    pub(crate) fn clusters(&self) -> Option<BTreeSet<ClusterName>> {
        let lists = self.access.grants.iter().map(|grant| &grant.scope.clusters);
        (!lists.clone().any(BTreeSet::is_empty)).then(|| lists.flatten().cloned().collect())
    }
}
