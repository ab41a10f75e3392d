//! Limits connections per caller and in total. Nodes are exempt from the total, so clients cannot
//! lock them out.

use picket_core::ids::Principal;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Maximum connections of one caller.
const CONNECTIONS_PER_CALLER_MAX: usize = 256;
/// Maximum connections of all clients together. Nodes do not count.
const CLIENT_CONNECTIONS_MAX: usize = 1024;

/// Counts open connections by caller.
#[derive(Clone, Debug, Default)]
pub(super) struct ConnectionSlots(Arc<Mutex<HashMap<Principal, usize>>>);

/// Counts one open connection towards the connection limits until it is dropped.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    slots: ConnectionSlots,
    caller: Principal,
}

impl ConnectionSlots {
    /// Reserves a slot. Returns `None` if the caller's limit or the total for clients is reached.
    pub(super) fn try_reserve(&self, caller: &Principal) -> Option<ConnectionSlot> {
        let is_node = |who: &Principal| matches!(who, Principal::Node(_));
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of_clients: usize = taken
            .iter()
            .filter(|(who, _)| !is_node(who))
            .map(|(_, count)| count)
            .sum();
        let from_independent_episodes = taken.get(caller).copied().unwrap_or(0);
        if from_independent_episodes >= CONNECTIONS_PER_CALLER_MAX
            || (!is_node(caller) && of_clients >= CLIENT_CONNECTIONS_MAX)
        {
            return None;
        }
        taken.insert(caller.clone(), from_independent_episodes + 1);
        Some(ConnectionSlot {
            slots: self.clone(),
            caller: caller.clone(),
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.slots.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = taken.get_mut(&self.caller) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn human_principal(n: usize) -> Principal {
        Principal::Human(format!("p{n}"))
    }

    #[test]
    fn one_caller_cannot_take_all_connections() {
        let slots = ConnectionSlots::default();
        let held: Vec<_> = (0..CONNECTIONS_PER_CALLER_MAX)
            .map(|_| slots.try_reserve(&human_principal(0)).unwrap())
            .collect();
        assert!(slots.try_reserve(&human_principal(0)).is_none());
        assert!(slots.try_reserve(&human_principal(1)).is_some());
        drop(held);
        assert!(
            slots.try_reserve(&human_principal(0)).is_some(),
            "a released slot is free again"
        );
        assert!(
            slots.0.lock().unwrap().is_empty(),
            "disconnected callers are forgotten"
        );
    }

    #[test]
    fn clients_cannot_lock_out_nodes() {
        let slots = ConnectionSlots::default();
        let held: Vec<_> = (0..CLIENT_CONNECTIONS_MAX)
            .map(|n| slots.try_reserve(&human_principal(n)).unwrap())
            .collect();
        assert!(
            slots
                .try_reserve(&human_principal(CLIENT_CONNECTIONS_MAX))
                .is_none()
        );
        assert!(slots.try_reserve(&Principal::Node(2)).is_some());
        drop(held);
    }
}
