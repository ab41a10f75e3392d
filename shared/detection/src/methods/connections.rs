//! Notices that a caller can no longer connect to a port that accepted its connections before.
//!
//! Only a complete failure counts. Healthy clients fail in part all the time: during a rollout, or
//! when they try an IPv6 address first. All times are those of the detector's ticks, so the clocks
//! of the nodes play no part.

use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::signal::TcpStats;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The probe's interval.
const WINDOW_MS: i64 = 10_000;
/// Ticks come a little early or late.
const JITTER_MS: i64 = 1_000;
/// An outage has this many windows with failures, this many failures, and no success.
const WINDOWS_MIN: u32 = 3;
const FAILURES_MIN: u64 = 10;
/// New pods get this long to listen, and clients to look up another address of an outside host.
const PATIENCE_MS: i64 = 120_000;
/// After this long without a failure, the caller has stopped trying. Linux takes 127 s to give up a
/// connection that gets no answer.
const FAILURES_KEPT_MS: i64 = 180_000;
/// An unused link is forgotten after this time. Outside hosts change their addresses sooner.
const LINK_KEPT_MS: i64 = 25 * 3_600_000;
const OUTSIDE_LINK_KEPT_MS: i64 = 3_600_000;
const LINKS_MAX: usize = 100_000;
const LINKS_PER_CALLER_MAX: usize = 256;
/// A port scan or a crawler leaves the remaining links to the workloads that accept connections.
const LINKS_PER_CALLER_RESERVED: usize = 64;
/// How long the reports about a link grade an action after the link's outage.
const GRADED_FOR_MS: i64 = 900_000;
const DESCRIBED_MAX: usize = 5;
/// The score of every anomaly that needs no statistics.
const OUTAGE_SCORE: f64 = 10.0;

/// The callee and the port that the caller dials.
type Target = (ServiceId, u16);

/// What the connections of a link are expected to do.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
enum Expectation {
    #[default]
    Unknown,
    Works,
    /// They have always failed, or a person has accepted that they do.
    Fails,
}

/// The attempts since a first failure.
#[derive(Copy, Clone, Debug)]
struct Tally {
    since: Timestamp,
    failed_at: Timestamp,
    windows: u32,
    failed: u64,
    opened: u64,
}

impl Tally {
    const fn new(since: Timestamp) -> Self {
        Self {
            since,
            failed_at: since,
            windows: 0,
            failed: 0,
            opened: 0,
        }
    }

    const fn add(&mut self, window: &TcpStats, now: Timestamp) {
        self.opened = self.opened.saturating_add(window.opened);
        if window.failed > 0 {
            self.failed = self.failed.saturating_add(window.failed);
            (self.windows, self.failed_at) = (self.windows.saturating_add(1), now);
        }
    }

    fn describe(&self, caller: &ServiceId, (callee, port): &Target) -> String {
        let time = match (self.failed_at.since_ms(self.since) + WINDOW_MS) / 1000 {
            seconds @ ..120 => format!("{seconds} s"),
            seconds => format!("{} min", seconds / 60),
        };
        format!(
            "{} of {} connections from {} to port {port} of {} failed in {time}",
            self.failed,
            self.failed.saturating_add(self.opened),
            caller.name,
            callee.name
        )
    }
}

/// The connections of one caller to one target.
#[derive(Clone, Debug, Default)]
struct Link {
    /// The counts of the current window.
    window: TcpStats,
    expectation: Expectation,
    /// The address and the name of the Service that the caller last dialled.
    dialled: Option<(IpAddr, String)>,
    /// Whether the callee has new pods.
    is_starting: bool,
    recent: Option<Tally>,
    /// The failures since the last success.
    streak: Option<Tally>,
    is_out: bool,
    out_at: Option<Timestamp>,
    used_at: Timestamp,
    /// Only time in which probes report counts.
    without_failure_ms: i64,
    unused_ms: i64,
}

impl Link {
    fn close_window(&mut self, is_outside: bool, length_ms: i64, now: Timestamp) {
        let window = std::mem::take(&mut self.window);
        self.unused_ms += length_ms;
        self.without_failure_ms += length_ms;
        if window.opened > 0 || window.open > 0 || window.failed > 0 {
            (self.unused_ms, self.used_at) = (0, now);
        }
        if window.failed > 0 {
            self.without_failure_ms = 0;
            self.recent.get_or_insert(Tally::new(now));
            let streak = self.streak.get_or_insert(Tally::new(now));
            streak.add(&window, now);
        }
        if let Some(recent) = &mut self.recent {
            recent.add(&window, now);
        }
        let has_given_up = self.without_failure_ms >= FAILURES_KEPT_MS;
        self.recent.take_if(|_| has_given_up);
        // An open connection outlives a new NetworkPolicy, so it ends no outage. But a caller that
        // dials each pod may use some while it still tries one that is gone.
        let has_other_pods = window.open > 0 && self.dialled.is_none() && !is_outside;
        if window.opened > 0 || has_other_pods || has_given_up {
            (self.streak, self.is_out) = (None, false);
        }
        if window.opened > 0 || (window.open > 0 && self.expectation == Expectation::Unknown) {
            self.expectation = Expectation::Works;
        }
        let sustained = |s: &Tally| s.windows >= WINDOWS_MIN && s.failed >= FAILURES_MIN;
        match (self.streak.filter(sustained), self.expectation) {
            (Some(streak), Expectation::Works) => {
                let is_overdue = streak.failed_at.since_ms(streak.since) >= PATIENCE_MS;
                self.is_out |=
                    window.failed > 0 && (is_overdue || !(is_outside || self.is_starting));
            }
            (Some(_), _) => self.expectation = Expectation::Fails,
            (None, _) => {}
        }
        if self.is_out {
            self.out_at = Some(now);
        }
    }

    fn is_kept(&self, is_outside: bool) -> bool {
        self.unused_ms
            < match self.expectation {
                Expectation::Unknown => FAILURES_KEPT_MS,
                _ if is_outside => OUTSIDE_LINK_KEPT_MS,
                _ => LINK_KEPT_MS,
            }
    }

    fn anomaly(&self, caller: &ServiceId, target: &Target, now: Timestamp) -> Option<Anomaly> {
        let streak = self.streak.filter(|s| self.is_out && s.failed > 0)?;
        let is_current = now.since_ms(streak.failed_at) <= 3 * WINDOW_MS;
        Some(Anomaly {
            service: caller.clone(),
            pod: None,
            symptom: Symptom::DependencyErrorsHigh,
            detector: DetectorKind::Direct,
            series: streak.describe(caller, target),
            score: OUTAGE_SCORE,
            direction: Direction::Up,
            value: 1.0,
            expected: 0.0,
            onset: streak.since,
            last_seen: if is_current { now } else { streak.failed_at },
            peer: Some(target.0.clone()),
            object: Some(format!("port {}", target.1)),
            alert: None,
            fault: None,
            harm: None,
        })
    }
}

/// The connections of all callers, as their own sockets saw them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectionWatch {
    callers: BTreeMap<ServiceId, BTreeMap<Target, Link>>,
    links: usize,
    window_start: Option<Timestamp>,
    has_report: bool,
}

impl ConnectionWatch {
    /// Records that a probe has reported, so that the current window counts.
    pub const fn record_report(&mut self) {
        self.has_report = true;
    }

    /// Adds counts to the current window. Returns false if there is no room for a new link.
    pub fn record(
        &mut self,
        caller: &ServiceId,
        target: Target,
        dialled: Option<(IpAddr, String)>,
        tcp: &TcpStats,
    ) -> bool {
        let has_worked = tcp.opened > 0 || tcp.open > 0;
        let may_use_reserve = has_worked && !is_outside(&target);
        let Some(link) = self.link(caller, target, may_use_reserve) else {
            return false;
        };
        let window = &mut link.window;
        window.opened = window.opened.saturating_add(tcp.opened);
        window.failed = window.failed.saturating_add(tcp.failed);
        window.open = window.open.max(tcp.open);
        if dialled.is_some() {
            link.dialled = dialled;
        }
        true
    }

    fn link(
        &mut self,
        caller: &ServiceId,
        target: Target,
        may_use_reserve: bool,
    ) -> Option<&mut Link> {
        let reserved = if may_use_reserve {
            0
        } else {
            LINKS_PER_CALLER_RESERVED
        };
        let own = self.callers.get(caller);
        if own.is_some_and(|own| own.contains_key(&target)) {
            return self.callers.get_mut(caller)?.get_mut(&target);
        }
        if self.links >= LINKS_MAX
            || own.map_or(0, BTreeMap::len) + reserved >= LINKS_PER_CALLER_MAX
        {
            return None;
        }
        self.links += 1;
        let own = self.callers.entry(caller.clone()).or_default();
        Some(own.entry(target).or_default())
    }

    /// Returns the callee and the Service that an address has led to so far.
    pub fn last_behind(
        &self,
        caller: &ServiceId,
        address: IpAddr,
        port: u16,
    ) -> Option<(&ServiceId, &String)> {
        let mut links = self.callers.get(caller)?.iter();
        links.find_map(|((callee, own_port), link)| {
            let (own, service) = link.dialled.as_ref()?;
            ((*own, *own_port) == (address, port) && link.expectation != Expectation::Unknown)
                .then_some((callee, service))
        })
    }

    /// Records what the cluster's API shows about the callees to which connections fail.
    pub fn observe_callees<'a>(
        &mut self,
        readings: impl Fn(&ServiceId) -> Option<&'a Readings>,
        now: Timestamp,
    ) {
        let links = self.callers.values_mut().flatten();
        for ((callee, _), link) in links.filter(|(_, link)| link.streak.is_some()) {
            let readings = readings(callee);
            link.is_starting = readings.and_then(|r| r.pods).is_some_and(|pods| {
                let is_new = |at| now.since_ms(at) < PATIENCE_MS;
                pods.is_rolling_out || pods.newest_at.is_some_and(is_new)
            });
            // Picket has stopped it because nobody called it, so no caller is known to have worked.
            if link.expectation == Expectation::Unknown
                && readings.is_some_and(|r| r.replicas_before_zero.is_some())
            {
                link.expectation = Expectation::Works;
            }
        }
    }

    /// Ends the current window if it is due, and returns the outages.
    pub fn tick(&mut self, now: Timestamp) -> Vec<Anomaly> {
        let length_ms = now.since_ms(*self.window_start.get_or_insert(now));
        if !(0..WINDOW_MS - JITTER_MS).contains(&length_ms) {
            self.window_start = Some(now);
            if std::mem::take(&mut self.has_report) {
                self.close_window(length_ms.clamp(0, 2 * WINDOW_MS), now);
            }
        }
        let found = self.all_links();
        found
            .filter_map(|(caller, target, link)| link.anomaly(caller, target, now))
            .collect()
    }

    fn close_window(&mut self, length_ms: i64, now: Timestamp) {
        self.callers.retain(|_, links| {
            links.retain(|target, link| {
                link.close_window(is_outside(target), length_ms, now);
                link.is_kept(is_outside(target))
            });
            !links.is_empty()
        });
        self.links = self.callers.values().map(BTreeMap::len).sum();
    }

    fn all_links(&self) -> impl Iterator<Item = (&ServiceId, &Target, &Link)> {
        self.callers.iter().flat_map(|(caller, links)| {
            links
                .iter()
                .map(move |(target, link)| (caller, target, link))
        })
    }

    /// Returns true while the outage behind an anomaly lasts.
    pub fn lasts(&self, anomaly: &Anomaly) -> bool {
        let own = self.callers.get(&anomaly.service);
        let link = own.zip(target_of(anomaly));
        link.is_some_and(|(own, target)| own.get(&target).is_some_and(|link| link.is_out))
    }

    /// Continues an outage that an earlier detector found, however long ago the link worked.
    pub fn inherit(&mut self, anomaly: &Anomaly) {
        let link = target_of(anomaly).and_then(|one| self.link(&anomaly.service, one, true));
        if let Some(link) = link {
            (link.expectation, link.is_out) = (Expectation::Works, true);
            link.streak.get_or_insert(Tally::new(anomaly.onset));
        }
    }

    /// Ends the outages of a caller that began by `at`. Each link must work again before its next.
    pub fn accept(&mut self, caller: &ServiceId, at: Timestamp) {
        for link in self
            .callers
            .get_mut(caller)
            .into_iter()
            .flat_map(BTreeMap::values_mut)
        {
            if link.is_out && link.streak.is_some_and(|streak| streak.since <= at) {
                (link.expectation, link.is_out) = (Expectation::Fails, false);
            }
        }
    }

    /// Describes the most frequent recent failures from or to these services, except for outages.
    pub fn describe_failures(&self, services: &[ServiceId]) -> Vec<String> {
        let mut found = Vec::from_iter(self.all_links().filter_map(|(caller, target, link)| {
            let recent = link.recent.filter(|_| !link.is_out)?;
            let is_involved = services.contains(caller) || services.contains(&target.0);
            is_involved.then_some((recent, caller, target))
        }));
        found.sort_by_key(|(recent, ..)| Reverse(recent.failed));
        let described = found.into_iter().take(DESCRIBED_MAX);
        described
            .map(|(recent, caller, target)| recent.describe(caller, target))
            .collect()
    }

    /// Returns when all links of a caller that had an outage were last in use, and the time between
    /// two reports in ms.
    pub fn last_report(&self, caller: &ServiceId) -> Option<(Timestamp, i64)> {
        let (now, links) = (self.window_start?, self.callers.get(caller)?.values());
        let was_out = |link: &&Link| {
            link.out_at
                .is_some_and(|at| now.since_ms(at) < GRADED_FOR_MS)
        };
        let used_at = links.filter(was_out).map(|link| link.used_at).min()?;
        Some((used_at, WINDOW_MS))
    }
}

fn is_outside((callee, _): &Target) -> bool {
    callee.namespace.is_empty()
}

fn target_of(anomaly: &Anomaly) -> Option<Target> {
    let port = anomaly.object.as_deref()?.strip_prefix("port ")?;
    Some((anomaly.peer.clone()?, port.parse().ok()?))
}
