//! Spreads the sweeps of a full node over several reports, and keeps count of the open connections
//! in between. Each sweep reads the node's whole table of sockets, which takes some milliseconds.

use crate::layout::{Flow, Totals};
use std::collections::BTreeMap;

/// A node with 110 pods, the default limit, takes four turns.
const SWEEPS_PER_REPORT: u64 = 28;

#[derive(Default)]
pub struct Turns {
    reports: u64,
    /// The number of reports in which each namespace has one turn.
    round: u64,
    /// Each flow's open connections, and the report in which that number expires. The kernel can
    /// skip an event, so only a sweep extends it.
    open: BTreeMap<Flow, (u64, u64)>,
}

impl Turns {
    pub fn begin_report(&mut self, namespaces: usize) {
        self.reports += 1;
        self.round = (namespaces as u64).div_ceil(SWEEPS_PER_REPORT);
    }

    /// A namespace keeps its turn while others come and go.
    pub fn is_due(&self, inode: u64) -> bool {
        (inode + self.reports).is_multiple_of(self.round.max(1))
    }

    /// Adds the open connections of the namespaces that were not due.
    pub fn complete(&mut self, flows: &mut BTreeMap<Flow, Totals>) {
        let next_turn = self.reports + self.round;
        for (flow, totals) in &*flows {
            let (open, expiry) = self.open.entry(*flow).or_insert((0, next_turn - 1));
            if totals.open > 0 {
                (*open, *expiry) = (totals.open, next_turn);
            } else {
                *open = (*open + totals.opened).saturating_sub(totals.closed);
            }
        }
        self.open
            .retain(|_, (open, expiry)| *open > 0 && *expiry > self.reports);
        for (flow, (open, _)) in &self.open {
            flows.entry(*flow).or_default().open = *open;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Side;

    /// Takes what the kernel reports as (swept, opened, closed), and returns the open connections.
    fn open_counts(namespaces: usize, reports: &[(u64, u64, u64)]) -> Vec<u64> {
        let flow = Flow {
            client: [10, 0, 0, 1].into(),
            server: [10, 0, 0, 2].into(),
            port: 80,
            side: Side::Client,
        };
        let mut turns = Turns::default();
        let count = |&(open, opened, closed): &(u64, u64, u64)| {
            let totals = Totals {
                open,
                opened,
                closed,
                ..Totals::default()
            };
            let mut flows = BTreeMap::from([(flow, totals)]);
            flows.retain(|_, totals| *totals != Totals::default());
            turns.begin_report(namespaces);
            turns.complete(&mut flows);
            flows.get(&flow).map_or(0, |totals| totals.open)
        };
        reports.iter().map(count).collect()
    }

    #[test]
    fn counts_between_turns_until_a_sweep_finds_nothing() {
        let quiet = (0, 0, 0);
        let reports = [(0, 3, 1), (2, 0, 0), quiet, (0, 1, 2), quiet, quiet];
        assert_eq!(open_counts(110, &reports), [2, 2, 2, 1, 1, 0]);
        assert_eq!(open_counts(110, &[(2, 0, 0), (0, 0, 2)]), [2, 0]);
        assert_eq!(open_counts(28, &reports), [0, 2, 0, 0, 0, 0]);
    }
}
