//! Checks the order of the log against real time, and that every call is answered.

use crate::finding::{Finding, FindingKind};
use crate::history::{CallRequest, CallResult, History};
use std::collections::BTreeMap;

/// Checks that each call takes effect later in the log than every result that any client had
/// received before the call began.
pub fn check_real_time_order(history: &History) -> Vec<Finding> {
    let mut found = Vec::new();
    // A queued lease request is repeated under the same id. The entry that took effect may belong
    // to an earlier poll whose answer was lost.
    let mut first_floor = BTreeMap::new();
    for call in &history.calls {
        if let CallRequest::Submit {
            principal,
            request_id,
            ..
        } = &call.asked
        {
            first_floor
                .entry((principal, request_id))
                .or_insert(call.floor);
        }
        let Some((at, ended)) = &call.ended else {
            continue;
        };
        let (place, in_order) = match (&call.asked, ended) {
            (
                CallRequest::Submit {
                    principal,
                    request_id,
                    ..
                },
                CallResult::Answered(_),
            ) => {
                let Some(place) = history.effective_log_index(principal, request_id) else {
                    continue;
                };
                let floor = first_floor
                    .get(&(principal, request_id))
                    .copied()
                    .unwrap_or(call.floor);
                (place, place > floor)
            }
            // A read may return exactly the state that was known before, but nothing older.
            (_, CallResult::Read { index, .. }) => (*index, *index >= call.floor),
            _ => continue,
        };
        if !in_order {
            let asked = match &call.asked {
                CallRequest::Submit {
                    principal,
                    request_id,
                    ..
                } => format!("{request_id} of {principal}"),
                read => format!("{read:?}"),
            };
            let detail = format!(
                "{asked} began at {} ms, when entry {} was known; it ended at {at} ms but took \
                 effect at entry {place}",
                call.began_ms, call.floor
            );
            found.push(Finding::new(FindingKind::Linearizability, detail));
        }
    }
    found
}

/// Checks that every call made at least `settle_ms` after the faults were healed has an answer.
pub fn check_liveness(history: &History, settle_ms: u64) -> Vec<Finding> {
    let Some(healed_ms) = history.healed_ms else {
        return Vec::new();
    };
    let unanswered = history
        .calls
        .iter()
        .filter(|c| c.began_ms >= healed_ms + settle_ms && !c.is_answered());
    unanswered
        .map(|call| {
            let detail = format!(
                "a call at {} ms got no answer, although the faults ended at {healed_ms} ms: {:?}",
                call.began_ms, call.asked
            );
            Finding::new(FindingKind::Liveness, detail)
        })
        .collect()
}
