//! Hides the names of other teams' workloads in a text.

use super::{Access, Target};
use crate::ids::{ClusterName, ServiceId};
use std::collections::BTreeSet;

/// Stands for a name that the caller may not see.
pub const HIDDEN_NAME: &str = "[another team's workload]";

/// Returns true if the caller may know the service. Hosts and nodes have no namespace, and belong
/// to no team.
#[must_use]
pub fn sees_service(access: &Access, service: &ServiceId) -> bool {
    access.sees(&Target::service(service))
        || (service.namespace.is_empty() && access.sees_cluster(&service.cluster))
}

/// Hides names in the texts of one record.
pub struct NameMask<'a> {
    sees: Box<dyn Fn(&ServiceId) -> bool + Send + Sync + 'a>,
    clusters: BTreeSet<ClusterName>,
    shown: BTreeSet<String>,
    hidden: BTreeSet<String>,
}

impl<'a> NameMask<'a> {
    /// `related` are the services that a text may call by their bare name. A name with its cluster
    /// and namespace is recognised in any case.
    pub fn new<'s>(access: &'a Access, related: impl IntoIterator<Item = &'s ServiceId>) -> Self {
        let sees_all = access.sees(&Target::mesh());
        let related = related.into_iter().filter(|_| !sees_all);
        Self::of_reader(|service| sees_service(access, service), related)
    }

    /// Like [`Self::new`], for a reader who has no role.
    pub fn of_reader<'s>(
        sees: impl Fn(&ServiceId) -> bool + Send + Sync + 'a,
        related: impl IntoIterator<Item = &'s ServiceId>,
    ) -> Self {
        let mut mask = Self {
            sees: Box::new(sees),
            clusters: BTreeSet::new(),
            shown: BTreeSet::new(),
            hidden: BTreeSet::new(),
        };
        for service in related {
            mask.clusters.insert(service.cluster.clone());
            let names = if mask.shows(service) {
                &mut mask.shown
            } else {
                &mut mask.hidden
            };
            names.extend([
                service.namespace.clone(),
                service.workload_name().to_owned(),
            ]);
        }
        mask.shown.remove("");
        mask.hidden.remove("");
        mask
    }

    /// A pod's name begins with that of its workload, so the longest known prefix decides.
    fn hides_name(&self, name: &str) -> bool {
        let ends = name.rmatch_indices('-').map(|(end, _)| end);
        let mut prefixes = std::iter::once(name.len())
            .chain(ends)
            .map(|end| &name[..end]);
        let known = prefixes.find(|one| self.shown.contains(*one) || self.hidden.contains(*one));
        known.is_some_and(|one| !self.shown.contains(one))
    }

    fn hides_word(&self, word: &str) -> bool {
        let mut parts = word.split('/');
        let cluster = ClusterName::from(parts.next().unwrap_or_default());
        match parts.next() {
            Some(namespace) if self.clusters.contains(&cluster) => {
                !self.shows(&ServiceId::new(cluster, namespace, ""))
            }
            _ => self.hides_name(word) || word.split(['/', '.']).any(|name| self.hides_name(name)),
        }
    }

    /// Returns the text without the names that the caller may not see.
    #[must_use]
    pub fn apply(&self, text: &str) -> String {
        if self.clusters.is_empty() {
            return text.to_owned();
        }
        let is_in_word = |c: char| c.is_alphanumeric() || "-_./".contains(c);
        let mut masked = String::with_capacity(text.len());
        for piece in text.split_inclusive(|c: char| !is_in_word(c)) {
            let word = piece.trim_end_matches(|c: char| !is_in_word(c) || c == '.');
            masked.push_str(if self.hides_word(word) {
                HIDDEN_NAME
            } else {
                word
            });
            masked.push_str(&piece[word.len()..]);
        }
        masked
    }

    #[must_use]
    pub fn shows_text(&self, text: &str) -> bool {
        self.apply(text) == text
    }

    #[must_use]
    pub fn shows(&self, service: &ServiceId) -> bool {
        (self.sees)(service)
    }
}
