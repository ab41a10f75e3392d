//! Sends pages to `mesh.page_url`. The observer and the agents share one record on the bus, so that
//! only one of them pages about a fault.

use super::{
    Author, Medium, Mutes, Outbox, PublishedPages, Recipient, SentPage, Step, StepKind, Told,
    ToldState, due_steps,
};
use crate::action::Digest;
use crate::ids::{ClusterName, IncidentId};
use crate::ports::{Bus, Notifier, PortResult};
use crate::steering::Steering;
use crate::topic::Address;
use crate::topics;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this many records, those that have ended are forgotten. They only keep the key of an
/// incident that opens again from repeating.
const TOLD_MAX: usize = 4096;
/// Each incident costs a request, so in a storm they take turns. Only the pages of authors that have
/// gone depend on them.
const INCIDENTS_PER_READ: usize = 32;

/// Sends the pages of an observer, or of a process of agents. It reads no clock and never sleeps.
#[derive(Debug)]
pub struct PageUrlSender {
    authors: Vec<Author>,
    outbox: Outbox,
    /// `None` if the clusters in the outbox change, so that it reads those of all.
    cluster: Option<ClusterName>,
    pages: PublishedPages,
    /// The last revision that was read of each incident with an open page.
    incident_revisions: BTreeMap<IncidentId, u64>,
    turn: usize,
    /// True between two messages of a backlog, when only news is read.
    is_busy: bool,
    /// By the first key.
    told: BTreeMap<String, Told>,
    told_revision: u64,
    /// The mutes as last known, and the muted pages that were sent since. Without the coordinator, two
    /// senders may know different mutes, and would otherwise mute and send a page in turn for ever.
    unmuted: (Option<Steering>, BTreeSet<String>),
    last_sent: Option<SentPage>,
    /// What the last decision rested on, if it found nothing due.
    idle_with: Option<Inputs>,
}

/// Identifies all that decides what is due.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    pages_version: u64,
    told_revision: u64,
    clusters: BTreeSet<ClusterName>,
    /// With the number of mutes that have not expired.
    mutes: Option<(Steering, usize)>,
}

impl PageUrlSender {
    /// Sends the pages of one author about one cluster.
    #[must_use]
    pub fn new(cluster: ClusterName, author: Author) -> Self {
        let outbox = Outbox::default();
        outbox.set_clusters(std::slice::from_ref(&cluster));
        Self {
            pages: PublishedPages::of_cluster(cluster.clone()),
            cluster: Some(cluster),
            ..Self::with_outbox(vec![author], outbox)
        }
    }

    /// Sends the notices in `outbox`, and the pages of `authors` about its clusters.
    #[must_use]
    pub fn with_outbox(authors: Vec<Author>, outbox: Outbox) -> Self {
        Self {
            authors,
            outbox,
            cluster: None,
            pages: PublishedPages::default(),
            incident_revisions: BTreeMap::new(),
            turn: 0,
            is_busy: false,
            told: BTreeMap::new(),
            told_revision: 0,
            unmuted: Default::default(),
            last_sent: None,
            idle_with: None,
        }
    }

    /// Reads the pages, and what was sent about them.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn read(&mut self, bus: &impl Bus) -> PortResult<()> {
        self.pages.read(bus).await?;
        let has_time = !std::mem::take(&mut self.is_busy);
        self.turn += usize::from(has_time);
        self.read_incidents(bus, has_time).await?;
        let topic = match &self.cluster {
            Some(cluster) => topics::TOLD.of(cluster),
            None => topics::TOLD.all(),
        };
        for told in topic.read_new(bus, &mut self.told_revision).await? {
            self.told.insert(key_of(&told, 1), told);
        }
        if self.told.len() > TOLD_MAX {
            self.told.retain(|_, told| told.state != ToldState::Ended);
        }
        if has_time {
            self.restore_lost_records(bus).await?;
        }
        Ok(())
    }

    async fn read_incidents(&mut self, bus: &impl Bus, takes_turn: bool) -> PortResult<()> {
        let clusters = self.outbox.clusters();
        let known = |id: &IncidentId| self.incident_revisions.get(id).copied().unwrap_or(0);
        let open = self.pages.open();
        let own = open.filter(|page| clusters.contains(&page.workload.cluster));
        let mut revisions =
            BTreeMap::from_iter(own.map(|page| (page.incident.clone(), known(&page.incident))));
        let mut records = Vec::new();
        let turns = revisions.len() / INCIDENTS_PER_READ + 1;
        for (index, (id, revision)) in revisions.iter_mut().enumerate() {
            let is_new = !self.incident_revisions.contains_key(id);
            if is_new || (takes_turn && index % turns == self.turn % turns) {
                records.extend(topics::INCIDENT.at(id).get_new(bus, revision).await?);
            }
        }
        self.pages.follow_incidents(&records);
        self.incident_revisions = revisions;
        Ok(())
    }

    /// Writes the records again that the bus has lost, or the next process would repeat their pages.
    /// One record in turn shows the loss.
    async fn restore_lost_records(&self, bus: &impl Bus) -> PortResult<()> {
        let lasting = self.told.values();
        let lasting = Vec::from_iter(lasting.filter(|told| told.state != ToldState::Ended));
        let Some(sample) = lasting.get(self.turn % lasting.len().max(1)) else {
            return Ok(());
        };
        if bus.get(&topic_of(sample).name, 0).await?.is_some() {
            return Ok(());
        }
        for told in lasting {
            if bus.get(&topic_of(told).name, 0).await?.is_none() {
                topic_of(told).put(bus, told).await?;
            }
        }
        Ok(())
    }

    #[must_use]
    pub fn has_open_page(&self) -> bool {
        !self.incident_revisions.is_empty()
    }

    /// Returns true if [`Self::send_next`] has something to do.
    #[must_use]
    pub fn is_due(&mut self, mutes: Mutes<'_>) -> bool {
        let inputs = Inputs {
            pages_version: self.pages.version,
            told_revision: self.told_revision,
            clusters: self.outbox.clusters(),
            mutes: mutes.map(|(steering, now)| {
                let lasting = steering.mutes.iter().filter(|mute| now < mute.until);
                (steering.clone(), lasting.count())
            }),
        };
        let is_idle = self.idle_with.as_ref() == Some(&inputs) || self.steps(mutes).is_empty();
        self.idle_with = is_idle.then_some(inputs);
        !is_idle || self.outbox.gravest().is_some()
    }

    fn steps(&self, mutes: Mutes<'_>) -> Vec<Step> {
        let (clusters, mut needs) = (self.outbox.clusters(), self.pages.needs());
        needs.retain(|need| clusters.contains(&need.page.workload.cluster));
        let told = self.told.values();
        let told = told.filter(|told| clusters.contains(&told.workload.cluster));
        let told = Vec::from_iter(told.cloned());
        let of_author = |author: &Author| {
            let to = Recipient {
                medium: Medium::PageUrl(*author),
                is_routed: &|need, _| !need.page.context.is_only_for_security,
            };
            due_steps(&needs, mutes, to, &told)
        };
        let has_same_mutes = self.unmuted.0.as_ref() == mutes.map(|(steering, _)| steering);
        let is_disputed = |step: &Step| {
            has_same_mutes && self.is_unmuting(step) && self.unmuted.1.contains(&step.first_key())
        };
        let steps = self.authors.iter().flat_map(of_author);
        steps.filter(|step| !is_disputed(step)).collect()
    }

    fn is_unmuting(&self, step: &Step) -> bool {
        let before = self.told.get(&step.first_key());
        step.kind == StepKind::Send
            && before.is_some_and(|told| {
                told.state == ToldState::Muted && step.told.severity <= told.severity
            })
    }

    /// Sends the gravest message that is due, and returns false if there was none. Call [`Self::read`]
    /// before each call. `mutes` must be newer than that, or this sender may undo what another has
    /// recorded.
    ///
    /// # Errors
    /// Returns an error if the bus or the pager is unavailable. The next call tries again.
    pub async fn send_next(
        &mut self,
        bus: &impl Bus,
        pager: &impl Notifier,
        mutes: Mutes<'_>,
    ) -> PortResult<bool> {
        self.idle_with = None;
        let steering = mutes.map(|(steering, _)| steering);
        if self.unmuted.0.as_ref() != steering {
            self.unmuted = (steering.cloned(), BTreeSet::new());
        }
        let steps = self.steps(mutes).into_iter();
        let (silent, loud): (Vec<_>, Vec<_>) = steps.partition(|s| s.kind == StepKind::Record);
        for step in silent {
            if self.told.get(&step.first_key()) != Some(&step.told) {
                self.record(bus, step.told).await?;
            }
        }
        let next = loud
            .into_iter()
            .min_by_key(|step| Reverse(step.page.severity));
        let is_first = |severity| next.as_ref().is_none_or(|at| severity >= at.page.severity);
        let notice = self.outbox.gravest();
        if let Some((mark, notice)) = notice.filter(|(_, notice)| is_first(notice.severity)) {
            let topic = topics::PAGED.at(&mark).name;
            if bus.get(&topic, 0).await?.is_none() {
                pager.notify(&notice.key, &notice.text).await?;
                self.last_sent = Some(SentPage::at_page_url(notice.key, notice.place));
                bus.put(&topic, b"{}".to_vec()).await?;
            }
            self.outbox.remove(&mark);
        } else if let Some(step) = next {
            let key = key_of(&step.told, step.key);
            pager.notify(&key, &step.page.text()).await?;
            self.last_sent = Some(SentPage {
                agent: step.told.agent,
                incident: Some(step.page.incident.clone()),
                ..SentPage::at_page_url(key, step.page.workload.clone())
            });
            if self.is_unmuting(&step) {
                self.unmuted.1.insert(step.first_key());
            }
            self.record(bus, step.told).await?;
        } else {
            return Ok(false);
        }
        self.is_busy = true;
        Ok(true)
    }

    /// Returns what the pager has accepted in the last [`Self::send_next`], also if that then failed.
    pub const fn take_sent(&mut self) -> Option<SentPage> {
        self.last_sent.take()
    }

    /// Sends all that is due, and reads the bus before each message.
    ///
    /// # Errors
    /// As for [`Self::send_next`].
    pub async fn send_all(
        &mut self,
        bus: &impl Bus,
        pager: &impl Notifier,
        mutes: Mutes<'_>,
    ) -> PortResult<()> {
        loop {
            self.read(bus).await?;
            if !self.send_next(bus, pager, mutes).await? {
                return Ok(());
            }
        }
    }

    async fn record(&mut self, bus: &impl Bus, told: Told) -> PortResult<()> {
        self.told.insert(key_of(&told, 1), told.clone());
        topic_of(&told).put(bus, &told).await
    }
}

impl Step {
    fn first_key(&self) -> String {
        key_of(&self.told, 1)
    }
}

fn topic_of(told: &Told) -> Address<Told> {
    let digest = Digest::of(key_of(told, 1).as_bytes());
    topics::TOLD.named(topics::TOLD.of(&told.workload.cluster).name + &digest.0)
}

/// Receivers drop a page whose key they know.
fn key_of(told: &Told, number: u32) -> String {
    match number {
        1 => format!("{}|{}", told.incident, told.workload),
        _ => format!("{}|{}|{number}", told.incident, told.workload),
    }
}
