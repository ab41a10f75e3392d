//! What one caller may see and do.

use super::{AccessScope, CallerKind, Permission, Role, Target};
use crate::coordination::{CoordinatorStatus, LedgerEntry, WatchPage};
use crate::ids::{AgentKind, ClusterName, IncidentId};
use crate::limits::{LimitRule, Violation};
use crate::scope::Scope;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Replaces a text that may name a workload outside the reader's scope.
const HIDDEN: &str = "(outside the scope of your role)";

/// One role of a caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    pub role: Role,
    pub scope: AccessScope,
}

/// The roles of one caller. [`super::Bindings::access_of`] computes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Access {
    /// The caller as records name it, such as `user:kim`.
    pub who: String,
    pub kind: CallerKind,
    /// Empty if the caller has no access. The caller sees what the scope of any of them shows.
    pub grants: Vec<Grant>,
}

impl Access {
    /// Returns the caller's highest role in any scope.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        self.grants.iter().map(|grant| grant.role).max()
    }

    /// Returns true if one of the caller's roles has the permission for the whole target.
    #[must_use]
    pub fn may(&self, permission: Permission, target: &Target) -> bool {
        self.kind.can_have(permission)
            && self.grants.iter().any(|grant| {
                grant.role >= permission.role()
                    && match permission {
                        Permission::Stop => true,
                        Permission::Read => grant.scope.shows(target),
                        _ => grant.scope.covers(target),
                    }
            })
    }

    /// Returns true if the caller has the permission for at least one target.
    #[must_use]
    pub fn may_somewhere(&self, permission: Permission) -> bool {
        self.kind.can_have(permission) && self.role() >= Some(permission.role())
    }

    /// Returns true if the caller may read a record about the target. A record without a namespace
    /// needs a role for all namespaces, and one without a cluster a role for all clusters.
    #[must_use]
    pub fn sees(&self, target: &Target) -> bool {
        self.may(Permission::Read, target)
    }

    #[must_use]
    pub fn sees_entry(&self, entry: &LedgerEntry) -> bool {
        self.sees(&Target::entry(entry))
    }

    /// Returns true if the caller may know the cluster's name and health.
    #[must_use]
    pub fn sees_cluster(&self, cluster: &ClusterName) -> bool {
        let mut grants = self.grants.iter();
        grants.any(|grant| grant.scope.has_cluster(cluster))
    }

    /// Returns true if the caller may know the agent's phase and track record.
    #[must_use]
    pub fn sees_agent(&self, agent: AgentKind) -> bool {
        self.grants.iter().any(|grant| grant.scope.has_agent(agent))
    }

    /// Returns true if the caller may read the policy, whose caps, freezes and rules can name any
    /// workload.
    #[must_use]
    pub fn sees_policy(&self) -> bool {
        self.sees(&Target::mesh())
    }

    /// Returns true if nothing is hidden from the caller.
    #[must_use]
    pub fn sees_everything(&self) -> bool {
        let mut grants = self.grants.iter();
        grants.any(|grant| grant.scope.covers(&Target::mesh()))
    }

    /// Hides the other clusters that an entry names, unless the reader sees all of them, and the
    /// callers of its service, unless the reader sees the whole cluster.
    ///
    /// The refusal of a request stores the result, so changing it for people needs a new rule level.
    pub fn filter_entry(&self, entry: &mut LedgerEntry) {
        let sees_all_clusters = self.sees(&Target {
            cluster: None,
            ..Target::entry(entry)
        });
        if !sees_all_clusters {
            for violation in &mut entry.violations {
                if violation.rule == LimitRule::OtherCluster {
                    let why = format!("the same action has no good grade in a cluster {HIDDEN}");
                    *violation = Violation::new(LimitRule::OtherCluster, None, why);
                }
            }
        }
        if self.sees(&Target {
            namespace: None,
            ..Target::entry(entry)
        }) {
            return;
        }
        for violation in &mut entry.violations {
            if violation.rule == LimitRule::BlastRadius {
                let why = format!("a failure of the service would reach others {HIDDEN}");
                *violation = Violation::new(violation.rule, violation.invariant, why);
            }
        }
    }

    /// Cuts a page where the caller's view of it changes. The page then has visible changes without
    /// a gap, or none and a revision behind the hidden ones. A cluster gets all of its changes at
    /// once, because with one page for each it would fall behind a busy fleet.
    pub fn filter_page(&self, page: &mut WatchPage) {
        if self.sees_everything() {
            return;
        }
        if self.kind == CallerKind::Component {
            page.changes.retain(|one| self.sees_entry(&one.entry));
        } else {
            self.cut_page(page);
        }
        for change in &mut page.changes {
            self.filter_entry(&mut change.entry);
        }
    }

    fn cut_page(&self, page: &mut WatchPage) {
        let Some(is_shown) = page.changes.first().map(|one| self.sees_entry(&one.entry)) else {
            return;
        };
        let alike = page.changes.iter();
        let count = alike
            .take_while(|one| self.sees_entry(&one.entry) == is_shown)
            .count();
        page.revision = page.changes[count - 1].revision;
        page.changes.truncate(if is_shown { count } else { 0 });
    }

    /// Removes what the caller may not see. STOP and the counts of violations stay, because they
    /// concern everyone. `sees_incident` decides about the diagnoses that wait for a verdict.
    pub fn filter_status(
        &self,
        status: &mut CoordinatorStatus,
        sees_incident: impl Fn(AgentKind, &IncidentId) -> bool,
    ) {
        if self.sees_everything() {
            return;
        }
        status.phases.retain(|agent, _| self.sees_agent(*agent));
        for (agent, view) in &mut status.phases {
            let grants = &mut view.state.assist_in;
            grants.retain(|cluster, _| self.sees_cluster(cluster));
            let caps = &mut view.state.capped_in;
            caps.retain(|cluster, _| self.sees_cluster(cluster));
            if !self.sees(&Target::mesh().of_agent(*agent)) {
                view.state.because = HIDDEN.to_owned();
                let due = &mut view.judgements_due;
                due.retain(|due| sees_incident(*agent, &due.incident));
            }
        }
        let leases = &mut status.leases;
        leases.retain(|lease| self.sees(&Target::from(&lease.scope)));
        status.leases_total = status.leases.len() as u64;
        status.steering.show_to(self);
        status.playbooks.show_to(self);
        status.suggestions.show_to(self);
        let holds = &mut status.holds;
        holds.retain(|service, _| self.sees(&Target::service(service)));
        let sees = |cluster: &ClusterName| self.sees_cluster(cluster);
        status.facts_age_ms.retain(|cluster, _| sees(cluster));
        status.report_age_ms.retain(|cluster, _| sees(cluster));
        status.actuator_epochs.retain(|cluster, _| sees(cluster));
        status.breakers.retain(|cluster, _| sees(cluster));
        status.stop.fences_confirmed.retain(sees);
        status.stop.fences_missing.retain(sees);
        status.stop.taken.retain_mut(|held| {
            held.assist_in.retain(sees);
            self.sees_agent(held.agent) && !held.is_empty()
        });
        for (cluster, breaker) in &mut status.breakers {
            if !self.sees(&Target::cluster(cluster)) {
                breaker.why = HIDDEN.to_owned();
            }
        }
        status.fleet.members.retain(|cluster, _| sees(cluster));
        status.fleet.caps.retain(|cluster, _| sees(cluster));
        for (cluster, cap) in &mut status.fleet.caps {
            if !self.sees(&Target::cluster(cluster)) {
                cap.why = HIDDEN.to_owned();
            }
        }
        if self.sees(&Target::mesh()) {
            return;
        }
        if let Some(why) = &mut status.stop.not_restorable {
            *why = format!("something has changed since STOP {HIDDEN}");
        }
        // An actuator must learn of a restore, to upload its journal.
        if self.kind != CallerKind::Component {
            status.restore = None;
        }
        if let Some(restore) = &mut status.restore {
            restore.fences_missing.retain(sees);
            restore.journals_missing.retain(sees);
            restore.unknown_acts.clear();
        }
    }
}

impl From<&Scope> for Target {
    fn from(scope: &Scope) -> Self {
        match scope {
            Scope::Namespace(cluster, namespace) => Self::namespace(cluster, namespace),
            Scope::Cluster(cluster) => Self::cluster(cluster),
            Scope::External(..) | Scope::Election(_) => Self::mesh(),
        }
    }
}
