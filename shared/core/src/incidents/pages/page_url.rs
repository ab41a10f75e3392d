//! Sends pages to `mesh.page_url`. The observer and the agents share one record on the bus, so that
//! only one of them pages about a fault.

use super::{
    Author, Medium, Mutes, Need, PublishedPages, Recipient, Step, StepKind, Told, ToldState,
    due_steps,
};
use crate::action::Digest;
use crate::ids::{ClusterName, IncidentId};
use crate::ports::{Bus, Notifier, PortResult};
use crate::topics;
use std::collections::BTreeMap;

/// Beyond this many records, those that have ended are forgotten. They only keep the key of an
/// incident that opens again from repeating.
const TOLD_MAX: usize = 4096;
/// Each incident costs a request, so in a storm they take turns. Only the pages of authors that have
/// gone, or are of an earlier release, depend on them.
const INCIDENTS_PER_READ: usize = 32;

/// Sends the pages of one author about one cluster.
#[derive(Debug)]
pub struct PageUrlSender {
    cluster: ClusterName,
    author: Author,
    pages: PublishedPages,
    /// The last revision that was read of each incident with an open page.
    incident_revisions: BTreeMap<IncidentId, u64>,
    turn: usize,
    /// By the first key.
    told: BTreeMap<String, Told>,
    told_revision: u64,
}

impl PageUrlSender {
    #[must_use]
    pub fn new(cluster: ClusterName, author: Author) -> Self {
        Self {
            pages: PublishedPages::of_cluster(cluster.clone()),
            cluster,
            author,
            incident_revisions: BTreeMap::new(),
            turn: 0,
            told: BTreeMap::new(),
            told_revision: 0,
        }
    }

    /// Reads the pages, and what was sent about them.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn read(&mut self, bus: &impl Bus) -> PortResult<()> {
        self.pages.read(bus).await?;
        let known = |id: &IncidentId| self.incident_revisions.get(id).copied().unwrap_or(0);
        let open = self.pages.open().map(|page| &page.incident);
        let mut revisions = BTreeMap::from_iter(open.map(|id| (id.clone(), known(id))));
        let mut records = Vec::new();
        let turns = revisions.len() / INCIDENTS_PER_READ + 1;
        self.turn = (self.turn + 1) % turns;
        for (index, (id, revision)) in revisions.iter_mut().enumerate() {
            if *revision == 0 || index % turns == self.turn {
                records.extend(topics::INCIDENT.at(id).get_new(bus, revision).await?);
            }
        }
        self.pages.follow_incidents(&records);
        self.incident_revisions = revisions;
        let topic = topics::TOLD.of(&self.cluster);
        for told in topic.read_new(bus, &mut self.told_revision).await? {
            self.told.insert(key_of(&told, 1), told);
        }
        if self.told.len() > TOLD_MAX {
            self.told.retain(|_, told| told.state != ToldState::Ended);
        }
        Ok(())
    }

    #[must_use]
    pub fn has_open_page(&self) -> bool {
        self.pages.open().next().is_some()
    }

    /// Returns true if [`Self::send`] has something to do.
    #[must_use]
    pub fn is_due(&self, mutes: Mutes<'_>) -> bool {
        !self.steps(mutes).is_empty()
    }

    fn steps(&self, mutes: Mutes<'_>) -> Vec<Step> {
        let to = Recipient {
            medium: Medium::PageUrl(self.author),
            is_routed: &|_, _| true,
        };
        let told = Vec::from_iter(self.told.values().cloned());
        due_steps(&self.pages.needs(), mutes, to, &told)
    }

    /// Sends what is due. `mutes` must be fresh, or this sender may undo what another has recorded.
    ///
    /// # Errors
    /// Returns an error if the bus or the pager is unavailable. The next call tries again.
    pub async fn send(
        &mut self,
        bus: &impl Bus,
        pager: &impl Notifier,
        mutes: Mutes<'_>,
    ) -> PortResult<()> {
        let mut steps = self.steps(mutes);
        if steps.iter().any(|step| step.kind == StepKind::Send) {
            self.adopt_earlier_marks(bus).await?;
            steps = self.steps(mutes);
        }
        let mut result = Ok(());
        for step in steps {
            if step.kind != StepKind::Record {
                // A pager that is down costs only one timeout, and the gravest page stays first.
                if result.is_ok() {
                    let key = key_of(&step.told, step.key);
                    result = pager.notify(&key, &step.page.text()).await;
                }
                if result.is_err() {
                    continue;
                }
            }
            self.record(bus, step.told).await?;
        }
        result
    }

    async fn record(&mut self, bus: &impl Bus, told: Told) -> PortResult<()> {
        let key = key_of(&told, 1);
        let name = topics::TOLD.of(&self.cluster).name + &Digest::of(key.as_bytes()).0;
        self.told.insert(key, told.clone());
        topics::TOLD.named(name).put(bus, &told).await
    }

    /// Takes over what a process of an earlier release has sent or muted.
    async fn adopt_earlier_marks(&mut self, bus: &impl Bus) -> PortResult<()> {
        for need in self.pages.needs() {
            let told = Told::by_earlier_release(&need);
            let key = key_of(&told, 1);
            if need.page.over_at.is_none()
                && !self.told.contains_key(&key)
                && let Some(state) = earlier_mark(bus, &need, &key).await?
            {
                self.record(bus, Told { state, ..told }).await?;
            }
        }
        Ok(())
    }
}

/// Receivers drop a page whose key they know.
fn key_of(told: &Told, number: u32) -> String {
    match number {
        1 => format!("{}|{}", told.incident, told.workload),
        _ => format!("{}|{}|{number}", told.incident, told.workload),
    }
}

/// An agent wrote `{}` after a page, and the observer its key. A mute added its end to either.
async fn earlier_mark(bus: &impl Bus, need: &Need, key: &str) -> PortResult<Option<ToldState>> {
    let (topic, sent, muted) = if need.page.sent_by_agent {
        (topics::PAGED.at(&need.page.incident), "{}", String::new())
    } else {
        let topic = topics::PAGE_SENT.of_service(&need.page.workload);
        (topic, key, format!("{key}|"))
    };
    Ok(match bus.get(&topic.name, 0).await? {
        Some(mark) if mark.value == sent.as_bytes() => Some(ToldState::Open),
        Some(mark) if mark.value.starts_with(muted.as_bytes()) => Some(ToldState::Muted),
        _ => None,
    })
}
