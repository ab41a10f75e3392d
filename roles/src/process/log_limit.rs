//! Limits the log output of libraries. While a server does not answer, a library may log many
//! failed attempts per second.

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::OptionalWriter;

/// Maximum number of lines from one place in a library's code within [`RATE_LIMIT_WINDOW`].
const LINES_PER_WINDOW_MAX: u32 = 5;
/// Length of the period in which lines are counted.
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(60);

/// Counts the lines that one log statement has written in the current window.
struct LineCounter {
    since: Instant,
    written: u32,
    left_out: u64,
}

impl LineCounter {
    /// Returns `None` if the next line must be left out, and otherwise how many lines were left out
    /// before it.
    fn admit_line(&mut self, now: Instant) -> Option<u64> {
        if now.duration_since(self.since) >= RATE_LIMIT_WINDOW {
            (self.since, self.written) = (now, 0);
        }
        if self.written >= LINES_PER_WINDOW_MAX {
            self.left_out += 1;
            return None;
        }
        self.written += 1;
        Some(std::mem::take(&mut self.left_out))
    }
}

/// Limits warnings and errors of libraries to a few lines per minute for each place in their code.
/// All other lines are always written.
pub struct RateLimitedLogWriter<M> {
    inner: M,
    /// One counter per log statement, so the map cannot grow without bound.
    lines: Mutex<HashMap<Identifier, LineCounter>>,
}

impl<M> RateLimitedLogWriter<M> {
    /// Creates a limit for the output to `inner`.
    pub fn new(inner: M) -> Self {
        Self {
            inner,
            lines: Mutex::default(),
        }
    }
}

/// Returns true for warnings and errors of libraries. Picket's own lines are never left out,
/// because each reports a separate event, such as a page.
fn is_limited(line: &Metadata<'_>) -> bool {
    *line.level() <= Level::WARN && !line.target().starts_with("picket")
}

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for RateLimitedLogWriter<M> {
    type Writer = OptionalWriter<M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        OptionalWriter::some(self.inner.make_writer())
    }

    fn make_writer_for(&'a self, line: &Metadata<'_>) -> Self::Writer {
        let mut writer = self.inner.make_writer_for(line);
        if !is_limited(line) {
            return OptionalWriter::some(writer);
        }
        let now = Instant::now();
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let next = lines
            .entry(line.callsite())
            .or_insert(LineCounter {
                since: now,
                written: 0,
                left_out: 0,
            })
            .admit_line(now);
        drop(lines);
        match next {
            None => OptionalWriter::none(),
            Some(0) => OptionalWriter::some(writer),
            Some(left_out) => {
                // If this line cannot be written, the next one cannot be written either.
                _ = writeln!(writer, "{left_out} lines like the next one were left out");
                OptionalWriter::some(writer)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::Arc;

    #[derive(Clone, Default)]
    struct LogBuffer(Arc<Mutex<Vec<u8>>>);

    impl io::Write for LogBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn limits_only_library_warnings() {
        let written = LogBuffer::default();
        let out = written.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(RateLimitedLogWriter::new(move || out.clone()))
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            for n in 0..1000 {
                tracing::warn!(target: "openraft::replication", n, "unreachable");
                tracing::warn!(target: "picket::roles::pager", n, "page");
                tracing::info!(target: "openraft::core", n, "progress");
            }
        });
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        let count = |what: &str| text.lines().filter(|line| line.contains(what)).count();
        assert_eq!(
            [count("unreachable"), count("page"), count("progress")],
            [LINES_PER_WINDOW_MAX as usize, 1000, 1000]
        );
    }

    #[test]
    fn resumes_after_window_and_counts_dropped_lines() {
        let began = Instant::now();
        let mut lines = LineCounter {
            since: began,
            written: 0,
            left_out: 0,
        };
        let heard = (0..100)
            .filter(|_| lines.admit_line(began).is_some())
            .count();
        assert_eq!(heard, LINES_PER_WINDOW_MAX as usize);
        assert_eq!(
            lines.admit_line(began + RATE_LIMIT_WINDOW),
            Some(100 - u64::from(LINES_PER_WINDOW_MAX))
        );
        assert_eq!(lines.admit_line(began + RATE_LIMIT_WINDOW), Some(0));
    }
}
