//! The maximum of a sliding window, in constant amortised time.

use std::collections::VecDeque;

/// A monotonic queue of candidates for the maximum, oldest and largest first.
#[derive(Clone, Debug)]
pub(crate) struct SlidingMax {
    window: u64,
    seen: u64,
    candidates: VecDeque<(u64, f64)>,
}

impl SlidingMax {
    pub fn new(window: usize) -> Self {
        Self {
            window: window as u64,
            seen: 0,
            candidates: VecDeque::new(),
        }
    }

    /// Adds a value and returns the new maximum.
    pub fn push(&mut self, value: f64) -> f64 {
        while self
            .candidates
            .back()
            .is_some_and(|(_, other)| *other <= value)
        {
            self.candidates.pop_back();
        }
        self.candidates.push_back((self.seen, value));
        self.seen += 1;
        self.remove_expired();
        self.max().unwrap_or(value)
    }

    /// Advances the window without adding a value.
    pub fn skip(&mut self) {
        self.seen += 1;
        self.remove_expired();
    }

    pub fn max(&self) -> Option<f64> {
        self.candidates.front().map(|(_, value)| *value)
    }

    pub fn heap_bytes(&self) -> usize {
        self.candidates.capacity() * size_of::<(u64, f64)>()
    }

    fn remove_expired(&mut self) {
        while self
            .candidates
            .front()
            .is_some_and(|(at, _)| at + self.window < self.seen)
        {
            self.candidates.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_maximum_of_window() {
        let values: Vec<f64> = (0..200).map(|i| f64::from((i * 37) % 101)).collect();
        for window in [1, 2, 7, 50] {
            let mut sliding = SlidingMax::new(window);
            for (i, value) in values.iter().enumerate() {
                let plain = values[(i + 1).saturating_sub(window)..=i]
                    .iter()
                    .copied()
                    .fold(f64::MIN, f64::max);
                assert_eq!(sliding.push(*value), plain, "window {window}, value {i}");
            }
        }
    }
}
