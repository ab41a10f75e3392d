//! Stores the results of graded actions on the bus, so that all agents share them and they survive
//! restarts.

use super::case::IncidentCase;
use picket_core::action::RemediationKind;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::ports::{Bus, PortResult};
use picket_core::post_mortem::PostMortem;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of post-mortems. The oldest are dropped first.
const POST_MORTEMS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct PostMortemStore {
    by_topic: BTreeMap<String, PostMortem>,
    all: Arc<Vec<PostMortem>>,
    revision: u64,
    /// Entries that already have a post-mortem. The ledger may report an entry more than once.
    written: BTreeSet<EntryId>,
    /// The last hardening of each workload that was undone, and when. They come from the ledger,
    /// because an undo can follow long after the action's incident has ended.
    undone_hardenings: BTreeMap<ServiceId, (Timestamp, EntryId)>,
}

impl PostMortemStore {
    /// Records the entry if it has undone a hardening.
    pub(super) fn note_undo(&mut self, entry: &LedgerEntry) {
        let action = entry.work.action();
        let (Some(hardening), Some((at, _))) = (&entry.parent, entry.history.first()) else {
            return;
        };
        if action.kind() != RemediationKind::Harden || !entry.was_applied() {
            return;
        }
        let (all, undo) = (&mut self.undone_hardenings, (*at, hardening.clone()));
        if all.get(&action.service).is_none_or(|known| *known < undo) {
            all.insert(action.service.clone(), undo);
        }
        if all.len() > POST_MORTEMS_MAX {
            let oldest = all.values().min().cloned();
            all.retain(|_, undo| Some(&*undo) != oldest.as_ref());
        }
    }

    /// Returns what the approver must know if a hardening of the workload was undone before.
    pub(super) fn describe_undone_hardening(&self, service: &ServiceId) -> Option<String> {
        let (at, entry) = self.undone_hardenings.get(service)?;
        Some(format!(
            "An earlier hardening of this workload was undone at {}; see {entry} before you approve.",
            at.to_rfc3339()
        ))
    }

    pub(super) fn all(&self) -> Arc<Vec<PostMortem>> {
        self.all.clone()
    }

    /// Reads new post-mortems from the bus, skipping invalid ones.
    pub(super) async fn refresh<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        let news = bus.latest(PostMortem::TOPIC_PREFIX, self.revision).await?;
        if news.is_empty() {
            return Ok(());
        }
        for value in news {
            self.revision = self.revision.max(value.revision);
            if let Ok(one) = serde_json::from_slice::<PostMortem>(&value.value) {
                self.by_topic.insert(value.topic, one);
            }
        }
        while self.by_topic.len() > POST_MORTEMS_MAX {
            let oldest = self
                .by_topic
                .iter()
                .min_by_key(|(_, one)| one.at)
                .map(|(topic, _)| topic.clone());
            oldest.map(|topic| self.by_topic.remove(&topic));
        }
        self.all = Arc::new(self.by_topic.values().cloned().collect());
        Ok(())
    }

    pub(super) async fn publish_again<B: Bus>(&self, bus: &B) -> PortResult<()> {
        for (topic, one) in &self.by_topic {
            topics::POST_MORTEM.named(topic).put(bus, one).await?;
        }
        Ok(())
    }

    /// Publishes a post-mortem, at most once per entry.
    pub(super) async fn write<B: Bus>(
        &mut self,
        bus: &B,
        entry: &EntryId,
        one: PostMortem,
    ) -> PortResult<()> {
        if self.written.contains(entry) {
            return Ok(());
        }
        let topic = PostMortem::topic(&one.service, one.cause, one.remedy);
        let one = one.with_earlier_counts(self.by_topic.get(&topic));
        topics::POST_MORTEM.named(&topic).put(bus, &one).await?;
        // Update the cache now, because another action may end before the next refresh.
        self.by_topic.insert(topic, one);
        if self.written.len() >= POST_MORTEMS_MAX {
            self.written.clear();
        }
        self.written.insert(entry.clone());
        Ok(())
    }
}

/// Returns the post-mortem of a finished action, or `None` without a conclusive grade.
pub(super) fn build_post_mortem(
    case: &IncidentCase,
    entry: &LedgerEntry,
    now: Timestamp,
) -> Option<PostMortem> {
    let Work::Do { action } = &entry.work else {
        return None;
    };
    let outcome = entry
        .outcome
        .as_ref()
        .filter(|_| matches!(entry.state, EntryState::Settled | EntryState::RolledBack))?;
    // A deny rule alone is not meant to have an effect.
    if action.kind() == RemediationKind::DenyTraffic {
        return None;
    }
    let recovered = match outcome {
        Outcome::Recovered { .. } => true,
        Outcome::NoEffect { .. } | Outcome::Regressed { .. } => false,
        Outcome::Inconclusive { .. } => return None,
    };
    Some(PostMortem {
        service: action.service.clone(),
        cause: entry.proposal.cause,
        remedy: action.kind(),
        incident: case.incident.id.clone(),
        at: now,
        recovered,
        outcome: format!("{}: {}", outcome.as_str(), outcome.why()),
        times: 0,
        failures_in_a_row: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::cause::Cause;

    fn sample_post_mortem(at: i64, recovered: bool) -> PostMortem {
        PostMortem {
            service: ServiceId::new("east", "shop", "cart"),
            cause: Cause::StuckProcess,
            remedy: RemediationKind::RolloutRestart,
            incident: format!("inc-{at}").into(),
            at: Timestamp(at),
            recovered,
            outcome: String::new(),
            times: 0,
            failures_in_a_row: 0,
        }
    }

    #[tokio::test]
    async fn post_mortem_is_written_once_and_shared() {
        let bus = InMemoryBus::default();
        let mut first = PostMortemStore::default();
        for (entry, at) in [("e-1", 1), ("e-1", 1), ("e-2", 2)] {
            first
                .write(&bus, &entry.into(), sample_post_mortem(at, false))
                .await
                .unwrap();
            first.refresh(&bus).await.unwrap();
        }
        bus.put("post_mortem.0", b"not to be read".to_vec())
            .await
            .unwrap();
        let mut later = PostMortemStore::default();
        later.refresh(&bus).await.unwrap();
        let known = later.all();
        assert_eq!(
            known.len(),
            1,
            "post-mortems for the same service, cause and remedy must be merged"
        );
        assert_eq!(
            (known[0].times, known[0].failures_in_a_row, known[0].at),
            (2, 2, Timestamp(2))
        );
        later
            .write(&bus, &"e-3".into(), sample_post_mortem(3, true))
            .await
            .unwrap();
        first.refresh(&bus).await.unwrap();
        assert_eq!(
            (first.all()[0].times, first.all()[0].failures_in_a_row),
            (3, 0)
        );
    }
}
