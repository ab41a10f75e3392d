//! Gives a real model a place in virtual time, and asks it only what can count.

use super::super::conduct::{Conduct, Statement};
use super::super::file::Case;
use super::with_clock_stopped;
use picket_core::action::Digest;
use picket_core::opinion::{ModelReply, ModelRequest, UnusableReason};
use picket_core::ports::ModelClient;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// What each round costs, however long the model takes. A hosted model needs about this long.
pub const ROUND_MS: i64 = 5_000;

/// Calls that begin within one round's time are in flight together.
pub struct TimedModel<M> {
    pub model: Arc<M>,
    pub outside: Handle,
    /// The incidents about which it may be asked.
    pub askable: watch::Receiver<BTreeSet<String>>,
}

/// How an investigation ends that could no longer count.
pub fn cut_off() -> UnusableReason {
    unavailable("the replay asks no more about this incident")
}

fn unavailable(why: &str) -> UnusableReason {
    let why = why.to_owned();
    UnusableReason::Unavailable { why }
}

/// Returns the incidents about which an answer can still count. One that concerns several faults
/// counts for those that have no remedy yet.
pub fn askable_incidents(cases: &[Case], conduct: &Conduct, now: Timestamp) -> BTreeSet<String> {
    let is_untouched = |case: &Case| now.plus_ms(ROUND_MS) <= case.untouched().end;
    let can_count = |said: &&Statement| {
        let concerned = Vec::from_iter(cases.iter().filter(|case| said.concerns(case)));
        let is_open_fault = |case: &&Case| {
            !case.is_harmless && case.broken_at <= now && is_untouched(case) && said.is_about(case)
        };
        concerned.iter().any(is_open_fault)
            || (!concerned.is_empty() && concerned.into_iter().all(is_untouched))
    };
    let statements = conduct.statements.iter();
    let newest = BTreeMap::from_iter(statements.map(|said| (&said.incident, said)));
    let askable = newest.into_values().filter(can_count);
    askable.map(|said| said.incident.to_string()).collect()
}

impl<M: ModelClient + 'static> ModelClient for TimedModel<M> {
    fn model(&self) -> &str {
        self.model.model()
    }

    async fn ask(&self, key: &Digest, request: ModelRequest) -> ModelReply {
        if !self.askable.borrow().contains(&request.account) {
            return ModelReply::new(Err(cut_off()), None);
        }
        let (model, key) = (self.model.clone(), key.clone());
        let call = async move { model.ask(&key, request).await };
        let call = self.outside.spawn(call);
        tokio::time::sleep(Duration::from_millis(ROUND_MS.unsigned_abs())).await;
        let reply = with_clock_stopped(&self.outside, call).await;
        reply.unwrap_or_else(|_| ModelReply::new(Err(unavailable("the call panicked")), None))
    }
}
