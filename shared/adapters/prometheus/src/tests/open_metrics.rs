//! Series for a real server to import.

use std::fmt::{Display, Write as _};

/// Text in the OpenMetrics format.
#[derive(Default)]
pub struct OpenMetrics(String);

impl OpenMetrics {
    /// Adds the samples of one series, each with its second. Labels may have single quotes.
    pub fn add(&mut self, series: &str, samples: impl IntoIterator<Item = (i64, impl Display)>) {
        let series = series.replace('\'', "\"");
        for (at_s, value) in samples {
            writeln!(self.0, "{series} {value} {at_s}").unwrap();
        }
    }

    pub fn into_text(self) -> String {
        self.0 + "# EOF\n"
    }
}
