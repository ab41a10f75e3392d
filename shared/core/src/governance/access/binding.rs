//! Bindings: who has which role, and where.

use super::{Access, CallerKind, Grant, Role, UserKind, check_name};
use crate::coordination::LedgerEntry;
use crate::ids::{AgentKind, ClusterName, Principal, ServiceId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Whom a binding gives a role. JSON holds it as text.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[schemars(with = "String")]
#[serde(try_from = "String", into = "String")]
pub enum Subject {
    /// `user:NAME`: a person, signed in or in chat.
    User(String),
    /// `group:NAME`: everyone whose token lists the group.
    Group(String),
    /// `service:NAME`: a service token.
    Service(String),
    /// `human:NAME`: a certificate.
    Certificate(String),
    /// `chat`: everyone for whom the notifier vouches.
    Chat,
}

impl Subject {
    fn includes(&self, who: &Principal, is_same: fn(&str, &str) -> bool) -> bool {
        match (self, who) {
            (Self::Certificate(name), Principal::Human(human)) => name == human,
            (Self::User(name), Principal::User(user)) => {
                user.kind != UserKind::Service && is_same(name, &user.name)
            }
            (Self::Service(name), Principal::User(user)) => {
                user.kind == UserKind::Service && *name == user.name
            }
            (Self::Group(name), Principal::User(user)) => user.groups.contains(name),
            (Self::Chat, Principal::User(user)) => user.kind == UserKind::Chat,
            _ => false,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user:{name}"),
            Self::Group(name) => write!(f, "group:{name}"),
            Self::Service(name) => write!(f, "service:{name}"),
            Self::Certificate(name) => write!(f, "human:{name}"),
            Self::Chat => f.write_str("chat"),
        }
    }
}

impl std::str::FromStr for Subject {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = |name: &str| check_name(name).map(|()| name.to_owned());
        match text.split_once(':') {
            Some(("user", name)) => named(name).map(Self::User),
            Some(("group", name)) => named(name).map(Self::Group),
            Some(("service", name)) => named(name).map(Self::Service),
            Some(("human", name)) => named(name).map(Self::Certificate),
            None if text == "chat" => Ok(Self::Chat),
            _ => Err(format!(
                "`{text:.80}` cannot have a role: use user:NAME, group:NAME, service:NAME, \
                 human:NAME or chat"
            )),
        }
    }
}

impl From<Subject> for String {
    fn from(subject: Subject) -> Self {
        subject.to_string()
    }
}

impl TryFrom<String> for Subject {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

/// What a command or a record concerns. `None` means that it is not limited to one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Target {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentKind>,
}

impl Target {
    /// Returns the target that only a role without limits covers.
    #[must_use]
    pub fn mesh() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn cluster(cluster: &ClusterName) -> Self {
        Self {
            cluster: Some(cluster.clone()),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn namespace(cluster: &ClusterName, namespace: &str) -> Self {
        Self {
            namespace: Some(namespace.to_owned()),
            ..Self::cluster(cluster)
        }
    }

    #[must_use]
    pub fn service(service: &ServiceId) -> Self {
        Self::namespace(&service.cluster, &service.namespace)
    }

    /// Returns the namespace that the entry changes, and the agent that proposed it.
    #[must_use]
    pub fn entry(entry: &LedgerEntry) -> Self {
        Self::service(&entry.work.action().service).of_agent(entry.proposal.agent)
    }

    #[must_use]
    pub fn of_agent(self, agent: AgentKind) -> Self {
        Self {
            agent: Some(agent),
            ..self
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scope = AccessScope {
            clusters: self.cluster.iter().cloned().collect(),
            namespaces: self.namespace.iter().cloned().collect(),
            agents: self.agent.into_iter().collect(),
        };
        fmt::Display::fmt(&scope, f)
    }
}

/// Where a role applies. An empty list means all, and a target must fit all three. A misspelt key
/// is an error, because ignoring it would widen the role.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct AccessScope {
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub clusters: BTreeSet<ClusterName>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub namespaces: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub agents: BTreeSet<AgentKind>,
}

fn fits<T: Ord>(allowed: &BTreeSet<T>, value: Option<&T>) -> bool {
    allowed.is_empty() || value.is_some_and(|value| allowed.contains(value))
}

impl AccessScope {
    /// Returns what a certificate without bindings may read.
    fn of_certificate(who: &Principal) -> Self {
        let mut scope = Self::default();
        scope.clusters.extend(who.cluster().cloned());
        if matches!(who, Principal::Gateway | Principal::Hub) {
            // No namespace has this name, so they see the clusters but nothing in them.
            scope.namespaces.insert(String::new());
        }
        scope
    }

    /// Returns true if the whole target lies in this scope.
    #[must_use]
    pub fn covers(&self, target: &Target) -> bool {
        self.shows(target) && fits(&self.agents, target.agent.as_ref())
    }

    /// Like [`Self::covers`], but a record that belongs to no agent is shown for every agent.
    #[must_use]
    pub fn shows(&self, target: &Target) -> bool {
        fits(&self.clusters, target.cluster.as_ref())
            && fits(&self.namespaces, target.namespace.as_ref())
            && target.agent.is_none_or(|agent| self.has_agent(agent))
    }

    /// Returns a clause for each cluster and namespace in which it has none of these workloads.
    #[must_use]
    pub fn unmatched<'a>(&self, known: impl IntoIterator<Item = &'a ServiceId>) -> Vec<String> {
        let (mut clusters, mut namespaces) = (self.clusters.clone(), self.namespaces.clone());
        for service in known {
            clusters.remove(&service.cluster);
            if self.has_cluster(&service.cluster) {
                namespaces.remove(&service.namespace);
            }
        }
        let clusters = clusters.iter().map(|name| ("cluster", name.as_str()));
        let namespaces = namespaces.iter().map(|name| ("namespace", name.as_str()));
        let clause = |(noun, name): (&str, &str)| {
            format!("the {noun} `{name}` matches no workload now: check the name")
        };
        clusters.chain(namespaces).map(clause).collect()
    }

    /// Returns what lies in both scopes, if anything does.
    pub(crate) fn overlap(&self, other: &Self) -> Option<Self> {
        fn both<T: Clone + Ord>(one: &BTreeSet<T>, other: &BTreeSet<T>) -> Option<BTreeSet<T>> {
            if one.is_empty() || other.is_empty() {
                return Some(one | other);
            }
            (!one.is_disjoint(other)).then(|| one & other)
        }
        Some(Self {
            clusters: both(&self.clusters, &other.clusters)?,
            namespaces: both(&self.namespaces, &other.namespaces)?,
            agents: both(&self.agents, &other.agents)?,
        })
    }

    /// Returns the narrowest target that contains the scope.
    pub(crate) fn narrowest_target(&self) -> Target {
        fn only<T: Clone + Ord>(names: &BTreeSet<T>) -> Option<T> {
            names.first().filter(|_| names.len() == 1).cloned()
        }
        Target {
            cluster: only(&self.clusters),
            namespace: only(&self.namespaces),
            agent: only(&self.agents),
        }
    }

    pub(super) fn has_cluster(&self, cluster: &ClusterName) -> bool {
        fits(&self.clusters, Some(cluster))
    }

    pub(crate) fn has_agent(&self, agent: AgentKind) -> bool {
        fits(&self.agents, Some(&agent))
    }
}

impl fmt::Display for AccessScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn part<T: fmt::Display>(what: &str, names: &BTreeSet<T>) -> String {
            let names: Vec<_> = names.iter().map(ToString::to_string).collect();
            match names.as_slice() {
                [] => format!("all {what}s"),
                [one] => format!("{what} {one}"),
                _ => format!("{what}s {}", names.join(" and ")),
            }
        }
        write!(
            f,
            "{}, {}, {}",
            part("cluster", &self.clusters),
            part("namespace", &self.namespaces),
            part("agent", &self.agents)
        )
    }
}

/// Gives a role to a subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    pub subject: Subject,
    pub role: Role,
    #[serde(default)]
    pub scope: AccessScope,
}

impl Binding {
    /// Creates a binding for all clusters, namespaces and agents.
    #[must_use]
    pub fn everywhere(subject: Subject, role: Role) -> Self {
        Self {
            subject,
            role,
            scope: AccessScope::default(),
        }
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as {} for {}", self.subject, self.role, self.scope)
    }
}

/// All bindings in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Bindings {
    pub all: BTreeSet<Binding>,
    /// The names of the certificates that have only what their bindings give. A name stays here
    /// when its last binding is revoked, because revoking a role must not make an admin.
    pub narrowed: BTreeSet<String>,
    /// Set from a restore until an admin confirms the bindings, because some may have been revoked
    /// after the backup. Meanwhile none is in force, and this certificate, `human:NAME`, is an
    /// admin, so that somebody can confirm them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended_by: Option<String>,
}

impl Bindings {
    /// Returns what a caller may see and do.
    #[must_use]
    pub fn access_of(&self, who: &Principal) -> Access {
        self.access_by(who, super::is_same_user_name)
    }

    /// Returns true if a binding names the caller, even while the bindings are suspended.
    #[must_use]
    pub fn binds(&self, who: &Principal) -> bool {
        let mut subjects = self.all.iter().map(|binding| &binding.subject);
        subjects.any(|subject| subject.includes(who, super::is_same_user_name))
    }

    /// Like [`Self::access_of`], with another comparison of users' names.
    #[must_use]
    pub fn access_by(&self, who: &Principal, is_same: fn(&str, &str) -> bool) -> Access {
        let has_restored = || self.suspended_by == Some(who.to_string());
        let (kind, implicit) = match who {
            Principal::Human(name) if self.narrowed.contains(name) && !has_restored() => {
                (CallerKind::Certificate, None)
            }
            Principal::Human(_) => (CallerKind::Certificate, Some(Role::Admin)),
            Principal::User(user) => match user.kind {
                UserKind::Person => (CallerKind::Person, None),
                UserKind::Service => (CallerKind::Service, None),
                UserKind::Chat => (CallerKind::Chat, None),
                UserKind::Model => {
                    let owner = user.owner_and_token();
                    let of_owner = owner.map(|(owner, _)| self.access_by(&owner.into(), is_same));
                    return Access {
                        who: who.to_string(),
                        kind: CallerKind::Model,
                        grants: of_owner.map(|access| access.grants).unwrap_or_default(),
                    };
                }
            },
            _ => (CallerKind::Component, Some(Role::Viewer)),
        };
        let grants = match implicit {
            Some(role) => vec![Grant {
                role,
                scope: AccessScope::of_certificate(who),
            }],
            None if self.suspended_by.is_some() => Vec::new(),
            None => {
                let own = self
                    .all
                    .iter()
                    .filter(|one| one.subject.includes(who, is_same));
                own.map(|one| Grant {
                    role: one.role,
                    scope: one.scope.clone(),
                })
                .collect()
            }
        };
        Access {
            who: who.to_string(),
            kind,
            grants,
        }
    }

    /// Adds a binding. The first one for a certificate replaces its role of admin.
    pub fn grant(&mut self, binding: &Binding) {
        if let Subject::Certificate(name) = &binding.subject {
            self.narrowed.insert(name.clone());
        }
        self.all.insert(binding.clone());
    }

    /// Removes a binding, or the role of admin that a certificate has without one. Returns false if
    /// there is no such binding.
    pub fn revoke(&mut self, binding: &Binding) -> bool {
        let is_implicit = *binding == Binding::everywhere(binding.subject.clone(), Role::Admin);
        self.all.remove(binding)
            || match &binding.subject {
                Subject::Certificate(name) if is_implicit => self.narrowed.insert(name.clone()),
                _ => false,
            }
    }
}
