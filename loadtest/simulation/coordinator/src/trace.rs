//! A line-by-line trace of a run. Two runs of one seed produce the same bytes.

use crate::executor;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hasher as _};

/// The trace's digest, and its text if requested.
#[derive(Debug, Default)]
pub struct Trace {
    keep: bool,
    text: String,
    digest: DefaultHasher,
    lines: u64,
}

impl Trace {
    /// The digest is always computed; the text is kept only if `keep` is true.
    #[must_use]
    pub fn new(keep: bool) -> Self {
        Self {
            keep,
            ..Self::default()
        }
    }

    /// Adds a line with the virtual time and the number of task polls so far. The poll count makes
    /// traces differ whenever the scheduling differs.
    pub fn add_line(&mut self, what: std::fmt::Arguments<'_>) {
        let mut line = String::with_capacity(80);
        // Writing to a string cannot fail.
        let _ = writeln!(
            line,
            "{:>9} {:>7} {what}",
            executor::now_ns() / 1_000 - 3_600_000_000,
            executor::poll_count()
        );
        self.digest.write(line.as_bytes());
        self.lines += 1;
        if self.keep {
            self.text.push_str(&line);
        }
    }

    /// Returns the digest of all lines, their number, and the text if it was kept.
    #[must_use]
    pub fn finish(self) -> (u64, u64, String) {
        (self.digest.finish(), self.lines, self.text)
    }
}
