//! Adds the rollouts that only the cluster's API shows. Pods that never start send no telemetry.

use picket_core::details::Release;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind};
use picket_core::revisions::RevisionHistory;

/// Telemetry may date a rollout this much earlier than the API server, because clocks differ.
const CLOCK_SKEW_TOLERANCE_MS: i64 = 120_000;

/// Returns the rollout of the current revision, unless telemetry has reported it.
pub(crate) fn unreported_rollout(
    service: &ServiceId,
    history: &RevisionHistory,
    reported: &[ChangeEvent],
) -> Option<ChangeEvent> {
    let [current, previous, ..] = &history.revisions[..] else {
        return None;
    };
    let at = current.created?;
    // A restart keeps the template. A rollback reuses an older revision, so its time is unknown.
    let is_release = current.template != previous.template && previous.created? < at;
    let is_reported = reported.iter().any(|change| {
        change.service == *service
            && change.kind == ChangeKind::Deployment
            && at.since_ms(change.at) < CLOCK_SKEW_TOLERANCE_MS
    });
    (is_release && !is_reported).then(|| ChangeEvent {
        service: service.clone(),
        kind: ChangeKind::Deployment,
        at,
        what: format!("revision {} rolled out", current.number),
        release: Some(Release {
            revision: Some(current.number),
            ..Release::default()
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::revisions::{Revision, TemplateId};
    use picket_core::time::Timestamp;

    #[test]
    fn adds_only_releases_that_telemetry_missed() {
        let revision = |number, image, hour: i64| Revision {
            number,
            template: TemplateId::from_template(image),
            created: Some(Timestamp(hour * 3_600_000)),
            ready_since: None,
        };
        let rollout = |image, hour, reported: &[ChangeEvent]| {
            let history = RevisionHistory {
                revisions: vec![revision(4, image, hour), revision(3, "cart:1", 5)],
                ..RevisionHistory::default()
            };
            unreported_rollout(&ServiceId::new("east", "shop", "cart"), &history, reported)
        };
        let reported = [rollout("cart:2", 6, &[]).unwrap()];
        assert_eq!(reported[0].what, "revision 4 rolled out");
        assert_eq!(rollout("cart:2", 6, &reported), None);
        assert!(rollout("cart:3", 7, &reported).is_some());
        assert_eq!(rollout("cart:1", 6, &[]), None, "a restart");
        assert_eq!(rollout("cart:0", 4, &[]), None, "a rollback");
    }
}
