//! Decides whether this observer works or stands by. The coordinator says so, and while it does not
//! answer, the observer works unless the bus shows that another does.

use super::Observer;
use super::names::PublishedNames;
use super::problems::ProblemIncidents;
use picket_core::coordination::{Answer, Command};
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortError, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;

/// A standby observer takes over after the active one has missed this many reports of the cluster's
/// state.
const MISSED_REPORTS_BEFORE_TAKEOVER: i64 = 4;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Returns true if this observer works in the step that begins.
    pub(super) async fn take_duty(&mut self, now: Timestamp) -> PortResult<bool> {
        let silence_ms = MISSED_REPORTS_BEFORE_TAKEOVER * self.settings.facts_period_ms;
        // The other one needs time for its first report, or the two would displace each other.
        let standby_since = self.standby_since;
        if standby_since.is_some_and(|since| now.since_ms(since) <= silence_ms) {
            return Ok(false);
        }
        let mut is_cut_off = self.coordinator_error.take().is_some();
        if self.epoch.is_none() {
            self.coordinator_error = self.register(silence_ms, now).await.err();
            is_cut_off = self.coordinator_error.is_some();
            if !is_cut_off && self.epoch.is_none() {
                return Ok(false);
            }
        }
        if is_cut_off && self.has_another_published().await? {
            self.stand_by(now);
            return Ok(false);
        }
        if self.standby_since.take().is_some() {
            // The other observer has published meanwhile, so these read the bus again.
            self.problems = ProblemIncidents::default();
            self.names = PublishedNames::default();
            self.published.read_again();
            if let Some(objects) = &mut self.objects {
                objects.forget_published();
            }
        }
        Ok(true)
    }

    pub(super) const fn stand_by(&mut self, now: Timestamp) {
        self.epoch = None;
        self.standby_since = Some(now);
    }

    /// Returns `None` after a call of this step has failed, because each may take until its deadline.
    pub(super) fn connected_epoch(&self) -> Option<u64> {
        self.epoch.filter(|_| self.coordinator_error.is_none())
    }

    /// A standby observer registers only if the active one has not reported for `silence_ms`.
    async fn register(&mut self, silence_ms: i64, now: Timestamp) -> PortResult<()> {
        let cluster = &self.settings.cluster;
        if self.standby_since.is_some() {
            let age_ms = self.coordinator.status().await?.silence_ms(cluster);
            if age_ms.is_some_and(|age_ms| age_ms <= silence_ms) {
                return Ok(());
            }
        }
        let id = format!("register-observer-{cluster}-{}", now.0).into();
        match self.coordinator.submit(id, Command::Register).await? {
            Answer::Epoch { epoch } => self.epoch = Some(epoch),
            other => return Err(PortError::refused("register", format!("{other:?}"))),
        }
        Ok(())
    }

    /// Returns true if the bus has got facts since the last call that are not this observer's.
    async fn has_another_published(&mut self) -> PortResult<bool> {
        let topic = topics::FACTS.of(&self.settings.cluster);
        let new = topic.get_new(&self.bus, &mut self.facts_revision).await?;
        let own = self.known.as_ref().map(|own| (own.seq, own.echo));
        Ok(new.is_some_and(|new| own != Some((new.facts.seq, new.facts.echo))))
    }
}
