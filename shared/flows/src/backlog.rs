//! The requests that wait for the gateway.

use bytes::Bytes;
use std::collections::VecDeque;

/// An hour of reports from a node with up to 500 flows.
const REQUESTS_MAX: usize = 360;
/// Room for one report of a full table.
const BYTES_MAX: usize = 32 << 20;

#[derive(Default)]
pub struct Backlog(VecDeque<Bytes>);

impl Backlog {
    /// Returns how many of the oldest requests had to make room.
    pub fn push(&mut self, request: Bytes) -> u64 {
        self.0.push_back(request);
        let mut dropped = 0;
        while self.0.len() > REQUESTS_MAX
            || self.0.iter().map(Bytes::len).sum::<usize>() > BYTES_MAX
        {
            self.0.pop_front();
            dropped += 1;
        }
        dropped
    }

    pub fn pop(&mut self) -> Option<Bytes> {
        self.0.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_the_oldest_requests_at_either_limit() {
        let mut backlog = Backlog::default();
        let dropped: u64 = (0..=REQUESTS_MAX)
            .map(|number| backlog.push(number.to_string().into()))
            .sum();
        assert_eq!((dropped, backlog.pop()), (1, Some("1".into())));
        let dropped = backlog.push(vec![0; BYTES_MAX].into());
        assert_eq!(dropped, REQUESTS_MAX as u64 - 1);
    }
}
