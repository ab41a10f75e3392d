//! What a process of agents hands to its sender for `mesh.page_url`, which runs beside it.

use crate::ids::{ClusterName, ServiceId};
use crate::severity::Severity;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Far more than the actions and playbooks that can need a person while a pager is down.
const NOTICES_MAX: usize = 1024;

/// A message without an incident, such as one about a requested action. No mute stops it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub key: String,
    pub text: String,
    /// Its rank among the pages.
    pub severity: Severity,
    /// What it is about, which decides whose report counts it.
    pub place: ServiceId,
}

/// Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct Outbox(Arc<Mutex<Content>>);

#[derive(Debug, Default)]
struct Content {
    clusters: BTreeSet<ClusterName>,
    /// By the name under which the bus marks each as sent.
    notices: BTreeMap<String, Notice>,
}

impl Outbox {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the clusters whose pages this process sends.
    pub fn set_clusters(&self, clusters: &[ClusterName]) {
        self.content().clusters = clusters.iter().cloned().collect();
    }

    pub(super) fn clusters(&self) -> BTreeSet<ClusterName> {
        self.content().clusters.clone()
    }

    /// Queues a notice. Returns the least severe one if that had to give way.
    #[must_use]
    pub fn add(&self, mark: String, notice: Notice) -> Option<Notice> {
        let notices = &mut self.content().notices;
        notices.insert(mark, notice);
        if notices.len() <= NOTICES_MAX {
            return None;
        }
        let least = notices.iter().min_by_key(|(_, notice)| notice.severity)?;
        notices.remove(&least.0.clone())
    }

    pub fn remove(&self, mark: &str) {
        self.content().notices.remove(mark);
    }

    pub(super) fn gravest(&self) -> Option<(String, Notice)> {
        let notices = &self.content().notices;
        let (mark, notice) = notices.iter().max_by_key(|(_, notice)| notice.severity)?;
        Some((mark.clone(), notice.clone()))
    }
}
