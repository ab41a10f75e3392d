//! Computes the difference between two snapshots.

use crate::wire::{Delta, Snapshot};

/// Returns what changed from `old` to `new`, or `None` if nothing did.
#[must_use]
pub fn diff_snapshots(old: &Snapshot, new: &Snapshot) -> Option<Delta> {
    let mut delta = Delta::default();
    if old.clock != new.clock {
        delta.clock = Some(new.clock.clone());
    }
    if old.headline != new.headline {
        delta.headline = Some(new.headline.clone());
    }
    if old.safety != new.safety {
        delta.safety = Some(new.safety.clone());
    }
    if old.freshness != new.freshness {
        delta.freshness = Some(new.freshness.clone());
    }
    if old.unattributed != new.unattributed {
        delta.unattributed = Some(new.unattributed.clone());
    }
    if old.leases != new.leases {
        delta.leases = Some(new.leases.clone());
    }
    (delta.incidents, delta.incidents_gone) = diff_by_id(&old.incidents, &new.incidents, |i| &i.id);
    (delta.entries, delta.entries_gone) = diff_by_id(&old.entries, &new.entries, |e| &e.id);
    (delta != Delta::default()).then_some(delta)
}

fn diff_by_id<T: Clone + PartialEq>(
    old: &[T],
    new: &[T],
    id: impl Fn(&T) -> &String,
) -> (Vec<T>, Vec<String>) {
    let before: std::collections::HashMap<_, _> = old.iter().map(|item| (id(item), item)).collect();
    let after: std::collections::HashSet<_> = new.iter().map(&id).collect();
    let changed = new
        .iter()
        .filter(|item| before.get(id(item)).is_none_or(|was| was != item))
        .cloned()
        .collect();
    let gone = old
        .iter()
        .map(&id)
        .filter(|was| !after.contains(was))
        .cloned()
        .collect();
    (changed, gone)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Incident, Lease};

    fn sample_incident(id: &str, severity: u8) -> Incident {
        Incident {
            id: id.into(),
            severity,
            ..Incident::default()
        }
    }

    #[test]
    fn equal_snapshots_have_no_delta() {
        let one = Snapshot {
            incidents: vec![sample_incident("a", 2)],
            ..Snapshot::default()
        };
        assert_eq!(diff_snapshots(&one, &one), None);
    }

    #[test]
    fn delta_contains_only_changes() {
        let old = Snapshot {
            incidents: vec![
                sample_incident("a", 2),
                sample_incident("b", 3),
                sample_incident("c", 4),
            ],
            ..Snapshot::default()
        };
        let new = Snapshot {
            incidents: vec![
                sample_incident("d", 1),
                sample_incident("a", 2),
                sample_incident("b", 2),
            ],
            leases: vec![Lease {
                scope: "ns:east/shop".into(),
                ..Lease::default()
            }],
            ..Snapshot::default()
        };
        let delta = diff_snapshots(&old, &new).unwrap();
        assert_eq!(
            delta
                .incidents
                .iter()
                .map(|i| i.id.as_str())
                .collect::<Vec<_>>(),
            ["d", "b"]
        );
        assert_eq!(delta.incidents_gone, ["c"]);
        assert_eq!(delta.leases.unwrap().len(), 1);
        assert!(delta.clock.is_none() && delta.safety.is_none() && delta.entries.is_empty());
    }
}
