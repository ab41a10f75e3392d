//! Measures a state with a hundred thousand leases: how much memory the process needs, and how long
//! another lease takes.
#![allow(
    clippy::disallowed_methods,
    reason = "this test measures time; what is measured reads none"
)]

use crate::commands::*;
use crate::steps::leased_tokens;
use picket_core::coordination::{AttributedRequest, Command};
use picket_core::ids::{Principal, RequestId};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use picket_state_machine::{Reply, Settings, State, apply};
use std::time::{Duration, Instant};

const LEASE_COUNT: usize = 100_000;
/// Number of times that a lease is acquired and released in one measurement.
const CYCLES_PER_MEASUREMENT: usize = 500;

struct Client {
    state: State,
    said: usize,
}

fn numbered_scope(n: usize) -> Scope {
    Scope::External("bench".into(), format!("scope-{n:06}"))
}

impl Client {
    fn new() -> Self {
        Self {
            state: State::new(Settings::default()),
            said: 0,
        }
    }

    fn apply(&mut self, id: String, command: Command) -> Reply {
        let said = AttributedRequest::new(person("bench"), with_id(id, command));
        apply(&mut self.state, &said, Timestamp(1_000)).answer
    }

    /// Sends a command, and periodically acknowledges the answers received, as a real client does.
    fn send(&mut self, command: Command) -> Reply {
        self.said += 1;
        if self.said.is_multiple_of(512) {
            let requests = (self.said - 512..self.said)
                .map(|n| RequestId(format!("r{n}")))
                .collect();
            self.apply(
                format!("f{}", self.said),
                Command::ForgetAnswers { requests },
            );
        }
        self.apply(format!("r{}", self.said), command)
    }

    fn acquire(&mut self, n: usize) -> FencingToken {
        let reply = self.send(acquire_command(vec![numbered_scope(n)], 3_600_000));
        leased_tokens(reply)[&numbered_scope(n)]
    }

    /// Acquires and releases leases. Returns the shortest of several measurements, because other
    /// processes use the machine too.
    fn time_acquire_and_release(&mut self) -> Duration {
        let once = |client: &mut Self| {
            let begun = Instant::now();
            for n in 0..CYCLES_PER_MEASUREMENT {
                let token = client.acquire(LEASE_COUNT + n);
                let release = release_command(numbered_scope(LEASE_COUNT + n), token);
                assert_eq!(client.send(release), Reply::Done);
            }
            begun.elapsed()
        };
        (0..8).map(|_| once(self)).min().unwrap_or_default()
    }
}

/// Returns the largest amount of memory that this process has used, in bytes (Linux).
fn peak_memory_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|l| l.starts_with("VmHWM:"))?;
    line.split_whitespace()
        .nth(1)?
        .parse::<u64>()
        .ok()
        .map(|kib| kib * 1024)
}

#[test]
#[ignore = "needs --thorough"]
fn scales_to_a_hundred_thousand_leases() {
    let mut client = Client::new();
    let empty = client.time_acquire_and_release();
    for n in 0..LEASE_COUNT {
        client.acquire(n);
    }
    assert_eq!(client.state.status().leases_total, LEASE_COUNT as u64);
    let among_many = client.time_acquire_and_release();
    let memory = peak_memory_bytes();
    println!(
        "{CYCLES_PER_MEASUREMENT} cycles: {empty:?} with no lease, {among_many:?} with {LEASE_COUNT}; memory at most \
         {memory:?} bytes"
    );
    // Allow some slowdown for deeper B-trees and more cache misses. A scan over all leases would
    // take hundreds of times as long.
    assert!(
        among_many < empty * 8 + Duration::from_millis(20),
        "{among_many:?} against {empty:?}"
    );
    assert!(
        memory.is_none_or(|bytes| bytes < 200_000_000),
        "{memory:?} bytes"
    );
    // After the TTL all leases expire.
    let tick = with_id("t", Command::Tick);
    let _ = apply(
        &mut client.state,
        &AttributedRequest::new(Principal::Node(1), tick),
        Timestamp(3_601_000),
    );
    assert_eq!(client.state.status().leases_total, 0);
}
