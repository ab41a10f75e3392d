//! Keeps the [`SpendRecord`] in one topic of the bus, so that the caps hold for all processes
//! together and across restarts.

use super::spend::{Caps, Reservation, SpendRecord};
use picket_core::config::Models;
use picket_core::opinion::{ModelRequest, UnusableReason};
use picket_core::ports::{Bus, PortError};
use picket_core::severity::Severity;
use picket_core::topics;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause after another process has written first.
const CONFLICT_PAUSE: Duration = Duration::from_millis(20);

type Change = Box<dyn Fn(&mut SpendRecord) -> Result<(), UnusableReason> + Send + Sync>;
type Update = Pin<Box<dyn Future<Output = Result<(), UnusableReason>> + Send>>;
type Read = Pin<Box<dyn Future<Output = Result<(SpendRecord, u64), UnusableReason>> + Send>>;

/// The spending caps that all calls to models share.
#[derive(Clone)]
pub struct Budget {
    caps: Caps,
    update: Arc<dyn Fn(Change) -> Update + Send + Sync>,
    read: Arc<dyn Fn() -> Read + Send + Sync>,
}

impl std::fmt::Debug for Budget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.caps.fmt(f)
    }
}

impl Budget {
    /// `draw` returns a random number in 0..1.
    pub fn new<B: Bus + Clone + 'static>(bus: B, settings: &Models, draw: fn() -> f64) -> Self {
        let reader = bus.clone();
        Self {
            read: Arc::new(move || {
                let bus = reader.clone();
                Box::pin(async move { read_record(&bus).await })
            }),
            caps: Caps {
                hour: (settings.hour_cap_usd * 1e6) as u64,
                account: (settings.incident_cap_usd * 1e6) as u64,
            },
            update: Arc::new(move |change| {
                let update = update_record(bus.clone(), change, draw);
                Box::pin(async move {
                    let updated = tokio::time::timeout(UPDATE_TIMEOUT, update).await;
                    updated.unwrap_or_else(|_| Err(unreachable_record(&"no answer in time")))
                })
            }),
        }
    }

    /// Returns false also if the record cannot be read, because no call could be paid then.
    pub(super) async fn has_room(&self, severity: Severity) -> bool {
        let caps = self.caps.for_severity(Some(severity));
        let read = tokio::time::timeout(UPDATE_TIMEOUT, (self.read)()).await;
        matches!(read, Ok(Ok((record, _))) if record.has_room(current_minute(), caps))
    }

    /// Sets money aside for one request. Unless it is settled, all of it counts as spent.
    pub(super) async fn reserve(
        &self,
        request: &ModelRequest,
        micro_usd: u64,
    ) -> Result<Reservation, UnusableReason> {
        let reservation = Reservation {
            account: request.account.clone(),
            minute: current_minute(),
            micro_usd,
        };
        if micro_usd > 0 {
            let wanted = reservation.clone();
            let caps = self.caps.for_severity(request.severity);
            (self.update)(Box::new(move |record| record.reserve(&wanted, caps))).await?;
        }
        Ok(reservation)
    }

    /// Replaces the reserved amount by the actual cost.
    pub(super) async fn settle(self, reservation: Reservation, micro_usd: u64) {
        if reservation.micro_usd == micro_usd {
            return;
        }
        let settled = (self.update)(Box::new(move |record| {
            record.settle(&reservation, micro_usd);
            Ok(())
        }));
        if let Err(why) = settled.await {
            tracing::warn!(%why, "the reserved cost of a model call counts as spent");
        }
    }
}

/// Only a conflict is retried. After another error the write may have happened, and a second one
/// could refund a call twice.
async fn update_record(
    bus: impl Bus,
    change: Change,
    draw: fn() -> f64,
) -> Result<(), UnusableReason> {
    let topic = spend_topic();
    loop {
        let (mut record, revision) = read_record(&bus).await?;
        change(&mut record)?;
        let value = serde_json::to_vec(&record).map_err(|e| unreachable_record(&e))?;
        match bus.put_if_unchanged(&topic, value, revision).await {
            Err(PortError::Conflict { .. }) => {
                tokio::time::sleep(CONFLICT_PAUSE.mul_f64(draw())).await
            }
            written => return written.map_err(|e| unreachable_record(&e)),
        }
    }
}

/// Returns the record and its revision.
async fn read_record(bus: &impl Bus) -> Result<(SpendRecord, u64), UnusableReason> {
    let stored = bus.get(&spend_topic(), 0).await;
    let Some(stored) = stored.map_err(|e| unreachable_record(&e))? else {
        return Ok((SpendRecord::default(), 0));
    };
    let record = serde_json::from_slice(&stored.value).map_err(|e| unreachable_record(&e))?;
    Ok((record, stored.revision))
}

/// Providers bill in real time, whatever the speed of the mesh's clock.
fn current_minute() -> u64 {
    picket_adapters::clock::wall_clock().0.unsigned_abs() / 60_000
}

fn spend_topic() -> String {
    topics::MODEL_SPEND.at("all").name
}

fn unreachable_record(error: &impl std::fmt::Display) -> UnusableReason {
    let topic = spend_topic();
    let why = format!("the spending record in the bus topic {topic} cannot be updated: {error}");
    UnusableReason::Unavailable { why }
}
