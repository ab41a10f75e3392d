//! Checks a run against the clients' records and the registers, without the coordinator's own data.

use crate::history::{LockRequest, LockResponse, Operation};
use crate::linearize::{self, SearchResult};
use crate::register::RegisterContents;
use crate::writer::ClientCallHistory;
use std::collections::BTreeMap;
use std::fmt;

/// The statistics of a chaos run and the guarantees that it violated.
#[derive(Clone, Debug, Default)]
pub struct RunReport {
    /// Calls with an answer.
    pub answered: u64,
    /// Calls without an answer.
    pub unknown: u64,
    /// Leases granted.
    pub granted: u64,
    /// Writes accepted by the registers.
    pub written: u64,
    /// Accesses refused by the registers because of a low token.
    pub refused: u64,
    /// Writes attempted after the end of their lease.
    pub late: u64,
    /// Number of steps that the linearizability search took.
    pub steps: u64,
    /// Acknowledged commands that were sent again at the end.
    pub resent: u64,
    /// All violated guarantees.
    pub findings: Vec<String>,
}

impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            answered,
            unknown,
            granted,
            written,
            refused,
            late,
            steps,
            resent,
            findings,
        } = self;
        writeln!(
            f,
            "{answered} calls answered, {unknown} unknown, {granted} leases"
        )?;
        writeln!(
            f,
            "{written} writes accepted, {refused} stale accesses refused, {late} writes tried \
             after the end of their lease"
        )?;
        writeln!(
            f,
            "{resent} acknowledged commands resent; an order was found in {steps} steps"
        )?;
        findings
            .iter()
            .try_for_each(|finding| writeln!(f, "BROKEN: {finding}"))
    }
}

/// Checks the recorded calls and the registers.
#[must_use]
pub fn check_run(records: &[ClientCallHistory], registers: &[RegisterContents]) -> RunReport {
    let mut verdict = RunReport::default();
    for record in records {
        verdict.late += record.late_writes;
        verdict.unknown += record.unknown;
        verdict.findings.extend(
            record
                .unexpected
                .iter()
                .map(|what| format!("unexpected answer: {what}")),
        );
    }
    let mut by_scope: BTreeMap<usize, Vec<Operation>> = BTreeMap::new();
    for (scope, operation) in records.iter().flat_map(|record| &record.operations) {
        by_scope.entry(*scope).or_default().push(*operation);
    }
    for (scope, operations) in by_scope {
        verdict.answered += operations.iter().filter(|o| o.is_answered()).count() as u64;
        let granted = granted_leases(&operations);
        verdict.granted += granted.len() as u64;
        verdict.findings.extend(check_tokens(scope, &granted));
        match linearize::find_linearization(operations) {
            SearchResult::Order { steps } => verdict.steps += steps,
            SearchResult::None {
                placed,
                lock,
                stuck,
            } => {
                verdict.findings.push(format!(
                    "scope {scope}: not linearizable; after {placed} calls, with {lock:?}, none \
                     of these can be next: {stuck:?}"
                ));
            }
            SearchResult::GaveUp => verdict.findings.push(format!(
                "scope {scope}: the linearizability search gave up after {} steps",
                linearize::SEARCH_STEPS_MAX
            )),
        }
    }
    for (scope, contents) in registers.iter().enumerate() {
        verdict.written += contents.taken.len() as u64;
        verdict.refused += contents.refused.len() as u64;
        verdict
            .findings
            .extend(check_register(scope, contents, records));
    }
    verdict
}

/// Returns the granted leases, sorted by token.
fn granted_leases(operations: &[Operation]) -> Vec<(u64, &Operation)> {
    let takes = operations.iter().filter(|o| o.asked == LockRequest::Take);
    let mut granted: Vec<_> = takes
        .filter_map(|o| {
            if let LockResponse::Leased(token) = o.response {
                Some((token, o))
            } else {
                None
            }
        })
        .collect();
    granted.sort_by_key(|(token, _)| *token);
    granted
}

/// Checks invariant I2: fencing tokens are unique, and a lease requested after another was granted
/// has a higher token.
fn check_tokens(scope: usize, granted: &[(u64, &Operation)]) -> Vec<String> {
    let mut found = Vec::new();
    // In the order of their tokens, no call may have ended before one with a lower token began.
    let mut began_us_max = 0;
    for (index, (token, operation)) in granted.iter().enumerate() {
        if index > 0 && granted[index - 1].0 == *token {
            found.push(format!(
                "scope {scope}: token {token} was granted twice (I2)"
            ));
        }
        if operation.ended_us < began_us_max {
            found.push(format!(
                "scope {scope}: token {token} was granted before a lower one was requested (I2)"
            ));
        }
        began_us_max = began_us_max.max(operation.began_us);
    }
    found
}

/// Checks a register: tokens never decreased, each one belonged to its writer, no write was lost,
/// and only outdated tokens were refused.
fn check_register(
    scope: usize,
    contents: &RegisterContents,
    records: &[ClientCallHistory],
) -> Vec<String> {
    let mut found = Vec::new();
    let mut highest = 0;
    for (taken, expected) in contents.taken.iter().zip(1..) {
        if taken.token < highest {
            found.push(format!(
                "register {scope} accepted a write with token {} after one with {highest} (I3)",
                taken.token
            ));
        }
        highest = taken.token.max(highest);
        let owner = records.get(taken.client as usize);
        if !owner.is_some_and(|record| {
            record
                .granted
                .iter()
                .any(|g| g.scope == scope && g.token == taken.token)
        }) {
            found.push(format!(
                "register {scope}: writer {} wrote with token {}, which is not its own",
                taken.client, taken.token
            ));
        }
        if taken.value != expected {
            found.push(format!(
                "register {scope}: write {expected} has value {}: two writers held the lease at \
                 once (I1)",
                taken.value
            ));
        }
    }
    for refused in &contents.refused {
        let live = records
            .get(refused.client as usize)
            .into_iter()
            .flat_map(|a| &a.granted);
        let mut live = live.filter(|g| {
            g.scope == scope && g.token == refused.token && g.holds_until_us > refused.at_us
        });
        if live.next().is_some() {
            found.push(format!(
                "register {scope}: {refused:?}, although its lease was active: another writer got \
                 a higher token (I1)"
            ));
        }
    }
    found
}
