//! Shares the gateway's memory among requests.
//!
//! The size of a body says little about its cost: two bytes can become a record of 500. So a
//! request reserves room before each step that expands it, and holds one of the gateway's slots for
//! every `body_max_bytes` of that room.

use super::accept::RequestRefusal;
use super::priority::Priority;
use super::rejections::{RejectionCounters, RejectionReason};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One request may hold this part of the slots. It is what logs and spans must leave free, so the
/// largest request of metrics always fits beside them.
const REQUEST_SHARE_DIVISOR: usize = 4;

/// The slots of one gateway.
#[derive(Debug)]
pub(super) struct Slots {
    all: Arc<Semaphore>,
    /// The part of `all` that logs and spans may take.
    bulk: Arc<Semaphore>,
    /// The part of `bulk` that may wait for the bus. The rest keeps reading logs, because only the
    /// body shows whether a request has events.
    bulk_waiting: Arc<Semaphore>,
    slot_bytes: usize,
    per_request_max: usize,
    rejections: Arc<RejectionCounters>,
}

impl Slots {
    pub(super) fn new(count: usize, slot_bytes: usize, rejections: Arc<RejectionCounters>) -> Self {
        let pool = |count: usize| Arc::new(Semaphore::new(count.max(1)));
        Self {
            all: pool(count),
            bulk: pool(count * 3 / 4),
            bulk_waiting: pool(count / 2),
            slot_bytes: slot_bytes.max(1),
            per_request_max: (count / REQUEST_SHARE_DIVISOR).max(1),
            rejections,
        }
    }

    /// Gives a new request its first slot. `priority` is what its route usually carries.
    pub(super) fn admit(self: &Arc<Self>, priority: Priority) -> Result<Room, RequestRefusal> {
        let reservation = Reservation {
            slots: Arc::clone(self),
            priority,
            bytes: AtomicUsize::new(0),
            permits: Mutex::default(),
            refusal: OnceLock::new(),
        };
        reservation.add_slots(1)?;
        Ok(Room(Some(Arc::new(reservation))))
    }

    /// Lets logs or spans wait for the bus, until the permit is dropped.
    pub(super) fn admit_waiting(
        &self,
        room: &Room,
        priority: Priority,
    ) -> Result<OwnedSemaphorePermit, RequestRefusal> {
        let reserved = room.0.as_ref().map(|own| own.bytes.load(Ordering::Relaxed));
        let count = self.count_for(reserved.unwrap_or_default());
        self.take(&self.bulk_waiting, count, priority)
    }

    fn count_for(&self, bytes: usize) -> usize {
        bytes.div_ceil(self.slot_bytes).max(1)
    }

    fn take(
        &self,
        pool: &Arc<Semaphore>,
        count: usize,
        priority: Priority,
    ) -> Result<OwnedSemaphorePermit, RequestRefusal> {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Arc::clone(pool).try_acquire_many_owned(count).map_err(|_| {
            self.rejections.count_excess_request(priority);
            RequestRefusal::busy()
        })
    }

    fn too_large(&self) -> RequestRefusal {
        let times = self.per_request_max;
        let bytes_max = self.slot_bytes.saturating_mul(times);
        let why = format!(
            "the records of a request may take at most {bytes_max} bytes in memory, which is \
             {times} times gateway.body_max_bytes: send smaller batches, or raise that setting"
        );
        RequestRefusal::new(RejectionReason::TooLarge, why)
    }
}

#[derive(Debug)]
struct Reservation {
    slots: Arc<Slots>,
    priority: Priority,
    bytes: AtomicUsize,
    permits: Mutex<Vec<OwnedSemaphorePermit>>,
    refusal: OnceLock<RequestRefusal>,
}

impl Reservation {
    fn add_bytes(&self, bytes: usize) -> Result<(), RequestRefusal> {
        let slots = &self.slots;
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let needed = slots.count_for(before.saturating_add(bytes));
        if needed > slots.per_request_max {
            return Err(slots.too_large());
        }
        match needed - slots.count_for(before) {
            0 => Ok(()),
            more => self.add_slots(more),
        }
    }

    fn add_slots(&self, count: usize) -> Result<(), RequestRefusal> {
        let slots = &self.slots;
        let mut permits = self.permits.lock().unwrap_or_else(PoisonError::into_inner);
        if self.priority != Priority::Essential {
            permits.push(slots.take(&slots.bulk, count, self.priority)?);
        }
        permits.push(slots.take(&slots.all, count, self.priority)?);
        Ok(())
    }
}

/// The memory of one request, which is free again when the last clone is dropped. The default has
/// no limit, and serves telemetry that does not come from a sender.
#[derive(Clone, Debug, Default)]
pub(super) struct Room(Option<Arc<Reservation>>);

impl Room {
    /// Reserves more room. After one refusal, the request gets no more.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), RequestRefusal> {
        let Some(reservation) = &self.0 else {
            return Ok(());
        };
        self.check()?;
        let added = reservation.add_bytes(bytes);
        added.map_err(|refusal| reservation.refusal.get_or_init(|| refusal).clone())
    }

    /// Returns the refusal if the request has lacked room, in which case its signals are incomplete.
    pub(super) fn check(&self) -> Result<(), RequestRefusal> {
        self.refusal().cloned().map_or(Ok(()), Err)
    }

    pub(super) fn is_refused(&self) -> bool {
        self.refusal().is_some()
    }

    fn refusal(&self) -> Option<&RequestRefusal> {
        self.0.as_ref()?.refusal.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_share_the_slots_and_leave_room_for_metrics() {
        let slots = Arc::new(Slots::new(64, 100, Arc::default()));
        let largest = |priority| {
            let room = slots.admit(priority)?;
            room.reserve(1_600).map(|()| room)
        };
        let is_busy = |refusal: RequestRefusal| refusal.retry_after_ms.is_some();
        let logs = [(); 3].map(|()| largest(Priority::Evidence).unwrap());
        assert!(largest(Priority::Evidence).is_err_and(is_busy));
        let wait = |room| slots.admit_waiting(room, Priority::Evidence);
        let _waiting = [&logs[0], &logs[1]].map(|room| wait(room).unwrap());
        assert!(wait(&logs[2]).is_err_and(is_busy));

        let metrics = largest(Priority::Essential).unwrap();
        assert!(largest(Priority::Essential).is_err_and(is_busy));
        assert!(!is_busy(metrics.reserve(1).unwrap_err()));
        assert_eq!(
            metrics.check().unwrap_err().reason,
            RejectionReason::TooLarge
        );
        drop(metrics);
        assert!(largest(Priority::Essential).is_ok());
    }
}
