//! What the asker may see.

use picket_core::access::{Access, AccessScope, CallerKind, Grant, Role};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use std::collections::BTreeSet;

/// The clusters, namespaces and agents whose records the tools show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope(Access);

impl Scope {
    /// Shows what the caller's roles show.
    #[must_use]
    pub const fn of_caller(access: Access) -> Self {
        Self(access)
    }

    /// Shows the namespaces of the incident's services, and the records of its agent there.
    #[must_use]
    pub fn of_incident(incident: &Incident) -> Self {
        let services = std::iter::once(&incident.service).chain(&incident.services);
        let scope_of = |service: &ServiceId| AccessScope {
            clusters: [service.cluster.clone()].into(),
            namespaces: [service.namespace.clone()].into(),
            agents: [incident.agent].into(),
        };
        let scopes: BTreeSet<_> = services.map(scope_of).collect();
        let role = Role::Viewer;
        let grants = scopes.into_iter().map(|scope| Grant { role, scope });
        Self(Access {
            who: format!("agent:{}", incident.agent),
            kind: CallerKind::Component,
            grants: grants.collect(),
        })
    }

    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.0
    }

    #[must_use]
    pub fn sees(&self, service: &ServiceId) -> bool {
        picket_store::sees_service(&self.0, service)
    }
}
