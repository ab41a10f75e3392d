//! Formats the results as a table.

use super::measure::median;
use serde_json::Value;
use std::fmt::Write as _;

/// The name that marks the results table in the Markdown file given to `--write`.
pub const TABLE_NAME: &str = "cargo xtask bench coordinator";

/// The throughput results of all rounds for one number of clients.
pub struct ThroughputRow {
    pub clients: usize,
    pub picket: Vec<Value>,
    /// Results for etcd when acquires reuse a lease that was granted in advance.
    pub standing: Vec<Value>,
    /// Results for etcd when each acquire is granted a new lease.
    pub fresh: Vec<Value>,
}

/// The results of all benchmarks that were run.
#[derive(Default)]
pub struct BenchmarkReport {
    pub machine: String,
    /// Cargo's profile for Picket.
    pub profile: String,
    /// The arguments of `cargo xtask`.
    pub command: String,
    /// etcd's version, if it was measured.
    pub etcd: Option<String>,
    pub cycles: Vec<ThroughputRow>,
    /// Time without service after each kill of the coordinator's leader.
    pub failover_ms: Vec<f64>,
    /// Time without service after each kill of etcd's leader.
    pub etcd_failover_ms: Vec<f64>,
    /// Number of leases that were held.
    pub leases: Option<usize>,
    /// Resident memory of each coordinator process while `leases` leases were held.
    pub resident_mb: Vec<f64>,
    /// p99 latency of an acquire while no leases were held.
    pub p99_empty_ms: Option<f64>,
    /// p99 latency of an acquire while `leases` leases were held.
    pub p99_full_ms: Option<f64>,
    /// Size of the log in megabytes, and seconds until the restarted node answered.
    pub restart: Option<(u64, f64)>,
}

fn median_of(reports: &[Value], key: &str) -> f64 {
    median(reports.iter().filter_map(|r| r[key].as_f64()).collect())
}

fn total_errors(reports: &[Value]) -> u64 {
    reports.iter().filter_map(|r| r["errors"].as_u64()).sum()
}

impl BenchmarkReport {
    /// Formats the results as Markdown.
    pub fn to_markdown(&self) -> String {
        let mut text = format!("{}\n", self.heading());
        if !self.cycles.is_empty() {
            text.push_str(&self.throughput_table());
        }
        for line in self.summary_lines() {
            _ = writeln!(text, "- {line}");
        }
        text
    }

    fn heading(&self) -> String {
        let etcd = self
            .etcd
            .as_ref()
            .map(|version| format!(" beside {version}"))
            .unwrap_or_default();
        format!(
            "`cargo xtask {}`: three processes on loopback, mutual TLS, fdatasync{etcd} (three \
             processes, its defaults).\nMachine: {}. Profile: {}.\n",
            self.command, self.machine, self.profile
        )
    }

    fn throughput_table(&self) -> String {
        let mut text = String::from(
            "| clients | picket, cycles/s | etcd, standing lease | picket is | etcd, fresh leases \
             | picket is | picket, acquire p50 / p99 ms | etcd, acquire p50 / p99 ms | errors \
             |\n|---|---|---|---|---|---|---|---|---|\n",
        );
        for row in &self.cycles {
            let picket = median_of(&row.picket, "cycles_per_s");
            let beside = |other: &[Value]| {
                if other.is_empty() {
                    return ("-".to_owned(), "-".to_owned());
                }
                let theirs = median_of(other, "cycles_per_s");
                (format!("{theirs:.0}"), format!("{:.1}x", picket / theirs))
            };
            let ((standing, times), (fresh, times_fresh)) =
                (beside(&row.standing), beside(&row.fresh));
            let latency = |reports: &[Value]| match reports {
                [] => "-".to_owned(),
                all => format!(
                    "{:.2} / {:.2}",
                    median_of(all, "acquire_p50_ms"),
                    median_of(all, "acquire_p99_ms")
                ),
            };
            _ = writeln!(
                text,
                "| {} | {picket:.0} | {standing} | {times} | {fresh} | {times_fresh} | {} | {} | \
                 {} |",
                row.clients,
                latency(&row.picket),
                latency(&row.standing),
                total_errors(&row.picket) + total_errors(&row.standing) + total_errors(&row.fresh),
            );
        }
        text.push('\n');
        text
    }

    fn summary_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let spread = |all: &[f64]| {
            let (least, most) = all
                .iter()
                .fold((f64::INFINITY, 0.0f64), |(least, most), ms| {
                    (least.min(*ms), most.max(*ms))
                });
            format!(
                "median {:.0} ms of {} ({least:.0} to {most:.0})",
                median(all.to_vec()),
                all.len()
            )
        };
        if !self.failover_ms.is_empty() {
            let etcd = if self.etcd_failover_ms.is_empty() {
                String::new()
            } else {
                format!("; etcd {}", spread(&self.etcd_failover_ms))
            };
            lines.push(format!(
                "kill -9 of the leader until the next acquire: picket {}{etcd}",
                spread(&self.failover_ms)
            ));
        }
        if let (Some(leases), Some(empty), Some(full)) =
            (self.leases, self.p99_empty_ms, self.p99_full_ms)
        {
            let resident = self.resident_mb.iter().copied().fold(0.0, f64::max);
            lines.push(format!(
                "{leases} live leases: {resident:.0} MB resident (the largest of the three \
                 processes), acquire p99 at 16 clients {full:.2} ms, {empty:.2} ms when empty"
            ));
        }
        if let Some((log_mb, seconds)) = self.restart {
            lines.push(format!(
                "restart of a node with a log of {log_mb} MB: {seconds:.1} s until it answers a \
                 linearizable read"
            ));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn sample_report(cycles_per_s: f64, errors: u64) -> Value {
        json!({ "cycles_per_s": cycles_per_s, "acquire_p50_ms": 1.0, "acquire_p99_ms": 2.0, "errors": errors })
    }

    #[test]
    fn row_shows_medians_ratios_and_errors() {
        let row = ThroughputRow {
            clients: 16,
            picket: vec![
                sample_report(900.0, 0),
                sample_report(1000.0, 1),
                sample_report(5000.0, 0),
            ],
            standing: vec![
                sample_report(100.0, 2),
                sample_report(250.0, 0),
                sample_report(300.0, 0),
            ],
            fresh: Vec::new(),
        };
        let report = BenchmarkReport {
            cycles: vec![row],
            ..BenchmarkReport::default()
        };
        assert!(
            report
                .to_markdown()
                .contains("| 16 | 1000 | 250 | 4.0x | - | - | 1.00 / 2.00 | 1.00 / 2.00 | 3 |"),
            "{}",
            report.to_markdown()
        );
    }

    #[test]
    fn lists_failover_and_restart() {
        let report = BenchmarkReport {
            failover_ms: vec![3.0, 1.0, 2.0],
            restart: Some((1024, 1.44)),
            ..BenchmarkReport::default()
        };
        let text = report.to_markdown();
        assert!(
            text.contains("picket median 2 ms of 3 (1 to 3)\n") && text.contains("1024 MB: 1.4 s"),
            "{text}"
        );
    }
}
