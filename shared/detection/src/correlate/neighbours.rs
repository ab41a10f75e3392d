//! Joins the workloads of a namespace that fail together while nothing shows who calls whom.

use super::evidence::may_explain;
use super::failure::{Failure, OwnFault, Surroundings};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::ops::RangeInclusive;

/// The lowest comes first: a workload that is down or has a fault of its own, then one that
/// changed, and among equals the fastest, because a caller's latency includes its callee's.
type Rank<'a> = (u8, u64, &'a ServiceId);

fn rank<'a>(service: &'a ServiceId, own: OwnFault, around: &Surroundings) -> Rank<'a> {
    let class = match own {
        _ if around.lost_pods.contains_key(service) || around.stalled.contains_key(service) => 0,
        OwnFault::Certain => 0,
        OwnFault::Release => 1,
        OwnFault::Possible if around.has(service, |clues| clues.contrast().is_some()) => 1,
        OwnFault::Possible | OwnFault::None => 2,
    };
    let usual_ms = around.clues.get(service).and_then(|clues| clues.usual_ms);
    (
        class,
        usual_ms.map_or(0, |ms| (ms * 1000.0) as u64),
        service,
    )
}

/// Returns true if more than the time suggests that a failure comes from a neighbour: one names the
/// other, or the failure looks like that of a caller.
fn may_depend_on(of: &Failure<'_>, neighbour: &ServiceId, now: Timestamp) -> bool {
    let around = of.around;
    let is_like_caller = of.waits()
        || around.may_be_victims.contains(&of.root)
        || around.current_failed_calls(&of.root, now).next().is_some();
    of.is_only_slow()
        || (is_like_caller && of.own < OwnFault::Release)
        || around.names(&of.root, neighbour)
        || around.names(neighbour, &of.root)
}

/// Returns the neighbour whose failure probably explains this one. `apart_ms` is the allowed time
/// from this failure to the neighbour's, and `before` its leader so far.
pub(super) fn leader<'a>(
    of: &Failure<'a>,
    failures: &'a [Failure<'a>],
    apart_ms: &RangeInclusive<i64>,
    before: Option<&ServiceId>,
    now: Timestamp,
) -> Option<&'a ServiceId> {
    let around = of.around;
    if of.own == OwnFault::Certain
        || of.has_own_evidence
        || !around.has(&of.root, |clues| clues.callees_unknown)
    {
        return None;
    }
    let is_near = |other: &ServiceId, since: Timestamp, own: OwnFault| {
        // The first report of a new pod has nothing to be compared with, and CPU is a mean of
        // several reports.
        let is_late = own == OwnFault::Release || around.stalled.contains_key(other);
        let latest_ms = apart_ms.end() * if is_late { 2 } else { 1 };
        let is_together = of.first_onset().since_ms(since) <= *apart_ms.end();
        other.namespace == of.root.namespace
            && (*apart_ms.start()..=latest_ms).contains(&since.since_ms(of.onset))
            && (is_together || before == Some(other) || may_depend_on(of, other, now))
    };
    let failing = (failures.iter())
        .filter(|one| one.root.namespace == of.root.namespace)
        .filter(|one| one.harm.iter().any(|a| may_explain(a, &of.harm)))
        .map(|one| (&one.root, one.onset, one.own));
    let stalled = around.stalled.iter().filter(|_| of.waits());
    let down = (around.lost_pods.iter().chain(stalled))
        .map(|(service, since)| (service, *since, OwnFault::Possible));
    let best = (failing.chain(down))
        .filter(|(other, since, own)| is_near(other, *since, *own))
        .map(|(other, _, own)| rank(other, own, around))
        .min()?;
    (best < rank(&of.root, of.own, around)).then_some(best.2)
}
