//! `picket lease watch`: prints changes of leases.

use picket_core::coordination::{CoordinatorStatus, LeaseView};
use picket_core::ports::{Coordinator, PortError};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// Time between two queries for the coordinator's leases.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A change of a scope's lease between two queries.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum LeaseEvent {
    /// The scope has a new lease.
    Granted {
        scope: Scope,
        holder: String,
        token: FencingToken,
        at: Timestamp,
    },
    /// The holder was notified that its lease will be preempted.
    Noticed {
        scope: Scope,
        holder: String,
        token: FencingToken,
        preempt_at: Timestamp,
        at: Timestamp,
    },
    /// The lease with this token has ended.
    Ended {
        scope: Scope,
        holder: String,
        token: FencingToken,
        at: Timestamp,
    },
}

/// Prints all current leases and then every change, until it is interrupted.
pub(super) async fn run(coordinator: &impl Coordinator, json: bool) -> anyhow::Result<()> {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = BTreeMap::new();
    let mut is_unreachable = false;
    loop {
        ticks.tick().await;
        match coordinator.status().await {
            Ok(status) => {
                is_unreachable = false;
                let now = leases_by_scope(&status);
                for event in diff_leases(&before, &now, status.now) {
                    println!(
                        "{}",
                        if json {
                            picket_core::visible::json(&serde_json::to_string(&event)?)
                        } else {
                            format_lease_event(&event)
                        }
                    );
                }
                before = now;
            }
            Err(
                error @ (PortError::Unavailable { .. }
                | PortError::Timeout { .. }
                | PortError::Full { .. }),
            ) => {
                if !std::mem::replace(&mut is_unreachable, true) {
                    eprintln!("picket: {error}; still watching");
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn leases_by_scope(status: &CoordinatorStatus) -> BTreeMap<Scope, LeaseView> {
    status
        .leases
        .iter()
        .map(|lease| (lease.scope.clone(), lease.clone()))
        .collect()
}

/// Returns the changes. The end of a lease comes first, because a scope is released before its next
/// holder gets it.
fn diff_leases(
    before: &BTreeMap<Scope, LeaseView>,
    now: &BTreeMap<Scope, LeaseView>,
    at: Timestamp,
) -> Vec<LeaseEvent> {
    let same = |lease: &LeaseView, others: &BTreeMap<Scope, LeaseView>| {
        others
            .get(&lease.scope)
            .is_some_and(|o| o.token == lease.token)
    };
    let own = |l: &LeaseView| (l.scope.clone(), l.holder.clone(), l.token);
    let ended = before.values().filter(|l| !same(l, now)).map(|l| {
        let (scope, holder, token) = own(l);
        LeaseEvent::Ended {
            scope,
            holder,
            token,
            at,
        }
    });
    let granted = now.values().filter(|l| !same(l, before)).map(|l| {
        let (scope, holder, token) = own(l);
        LeaseEvent::Granted {
            scope,
            holder,
            token,
            at,
        }
    });
    let noticed = now.values().filter_map(|l| {
        let preempt_at = l.preempt_at?;
        let known = before
            .get(&l.scope)
            .is_some_and(|b| b.token == l.token && b.preempt_at.is_some());
        let (scope, holder, token) = own(l);
        (!known).then_some(LeaseEvent::Noticed {
            scope,
            holder,
            token,
            preempt_at,
            at,
        })
    });
    ended.chain(granted).chain(noticed).collect()
}

fn format_lease_event(event: &LeaseEvent) -> String {
    match event {
        LeaseEvent::Granted {
            scope,
            holder,
            token,
            at,
        } => format!("{at}  granted  {scope}  to {holder}, token {token}"),
        LeaseEvent::Noticed {
            scope,
            holder,
            token,
            preempt_at,
            at,
        } => {
            let left_s = preempt_at.since_ms(*at) as f64 / 1000.0;
            format!("{at}  noticed  {scope}  {holder}, token {token}, has {left_s:.0} s left")
        }
        LeaseEvent::Ended {
            scope,
            holder,
            token,
            at,
        } => format!("{at}  ended    {scope}  of {holder}, token {token}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_lease(name: &str, token: u64, preempt_at: Option<i64>) -> (Scope, LeaseView) {
        let scope = Scope::External("test".into(), name.into());
        let view = LeaseView {
            scope: scope.clone(),
            holder: format!("holder-{token}"),
            token: FencingToken(token),
            expires_at: Timestamp(9),
            waiting: Vec::new(),
            preempt_at: preempt_at.map(Timestamp),
        };
        (scope, view)
    }

    #[test]
    fn reports_holder_changes_but_not_renewals() {
        let before = BTreeMap::from([
            sample_lease("kept", 1, None),
            sample_lease("handed", 2, None),
            sample_lease("gone", 3, None),
            sample_lease("noticed", 4, None),
        ]);
        let now = BTreeMap::from([
            sample_lease("kept", 1, None),
            sample_lease("handed", 7, None),
            sample_lease("new", 6, None),
            sample_lease("noticed", 4, Some(50)),
        ]);
        let events = diff_leases(&before, &now, Timestamp(5));
        let kinds: Vec<String> = events
            .iter()
            .map(|e| {
                format_lease_event(e)
                    .split_whitespace()
                    .skip(1)
                    .take(2)
                    .collect::<Vec<_>>()
                    .join(" ")
            })
            .collect();
        assert_eq!(
            kinds,
            [
                "ended ext:test/gone",
                "ended ext:test/handed",
                "granted ext:test/handed",
                "granted ext:test/new",
                "noticed ext:test/noticed"
            ]
        );
        assert_eq!(
            diff_leases(&now, &now, Timestamp(6)),
            [],
            "each change is reported once"
        );
    }
}
