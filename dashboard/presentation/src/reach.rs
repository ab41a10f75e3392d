//! Finds the services that a fault in one service can reach.

/// Returns for each node whether it is `start` or calls it, directly or through others.
#[must_use]
pub fn blast_radius(nodes: usize, calls: &[(usize, usize)], start: usize) -> Vec<bool> {
    let mut callers = vec![Vec::new(); nodes];
    for &(from, to) in calls {
        if to < nodes {
            callers[to].push(from);
        }
    }
    let (mut reached, mut open) = (vec![false; nodes], vec![start]);
    while let Some(node) = open.pop() {
        if node < nodes && !std::mem::replace(&mut reached[node], true) {
            open.extend(&callers[node]);
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_reaches_callers_and_spares_callees() {
        let calls = [(0, 1), (1, 0), (1, 2), (2, 3), (4, 3), (9, 2)];
        assert_eq!(blast_radius(5, &calls, 2), [true, true, true, false, false]);
    }
}
