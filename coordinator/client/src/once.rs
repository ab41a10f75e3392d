//! Request ids that are used for one call only. Once the call has its answer, the coordinator no
//! longer needs to store it.
//!
//! The coordinator stores a limited number of answers per principal, for minutes. A client that
//! sends thousands of commands per second would reach that limit. Therefore the client reports the
//! answered ids in batches, and the coordinator forgets them.

use picket_core::coordination::Command;
use picket_core::ids::RequestId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Number of answered request ids that are reported in one command. Small enough to keep the
/// coordinator's cache of answers below its limit, large enough to add little traffic.
const ANSWERED_IDS_PER_BATCH: usize = 512;

/// Generates request ids and collects the answered ones.
#[derive(Debug)]
pub(crate) struct SingleUseIds {
    session: String,
    count: AtomicU64,
    answered: Mutex<Vec<RequestId>>,
}

impl SingleUseIds {
    /// Creates a generator of request ids. `session` must be unique among all clients of the same
    /// principal.
    pub(crate) const fn new(session: String) -> Self {
        Self {
            session,
            count: AtomicU64::new(0),
            answered: Mutex::new(Vec::new()),
        }
    }

    /// Returns an id that was never returned before.
    pub(crate) fn generate(&self) -> RequestId {
        RequestId(format!(
            "{}-{}",
            self.session,
            self.count.fetch_add(1, Ordering::Relaxed)
        ))
    }

    /// Records that the request got its answer. Once a batch of ids is full, returns the command
    /// that tells the coordinator to forget their answers.
    pub(crate) fn record_answer(&self, id: RequestId) -> Option<Command> {
        let mut answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        answered.push(id);
        (answered.len() >= ANSWERED_IDS_PER_BATCH).then(|| Command::ForgetAnswers {
            requests: std::mem::take(&mut *answered),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn reports_every_answered_id_once() {
        let ids = SingleUseIds::new("s".to_owned());
        let mut drawn = BTreeSet::new();
        let mut named = Vec::new();
        for _ in 0..ANSWERED_IDS_PER_BATCH * 3 + 1 {
            let id = ids.generate();
            assert!(drawn.insert(id.clone()), "duplicate id {id}");
            if let Some(Command::ForgetAnswers { requests }) = ids.record_answer(id) {
                assert!(
                    requests.len() <= 1024,
                    "the batch exceeds the coordinator's limit"
                );
                named.extend(requests);
            }
        }
        assert_eq!(named.len(), ANSWERED_IDS_PER_BATCH * 3);
        assert_eq!(named.iter().collect::<BTreeSet<_>>().len(), named.len());
        assert!(named.iter().all(|id| drawn.contains(id)));
    }
}
