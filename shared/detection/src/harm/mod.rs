//! Measures the harm to requests: how many fail or are late, beyond what is usual for their route.

mod extra;
mod habits;
#[cfg(test)]
mod tests;
mod track;
mod usual;

pub(crate) use track::{Run, Sample, Terms};

use extra::TimelyRate;
use picket_core::anomaly::Anomaly;
use picket_core::clues::WAITING_MS;
use picket_core::harm::{Degree, Harm, PAGE_WAIT_MAX_MS, Urgency, page_after_ms};
use picket_core::time::{Timestamp, WEEK_MS};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use track::{DOUBT_MAX_MS, FEW_REQUESTS, Track};
use usual::{Requests, Usual};

/// Further routes are measured together, like requests without a route.
const ROUTES_MAX: usize = 300;
/// However rare a route is, its outage counts like harm to this share of all requests.
const ROUTE_WEIGHT: f64 = 0.08;
/// A history needs this many requests to say how many fail, and this many reports for latency.
const REQUESTS_MIN: f64 = 10.0;
const REPORTS_MIN: u32 = 4;
/// The recent requests are those of as few reports as have this many.
const RECENT_REQUESTS: f64 = 30.0;
const RECENT_REPORTS_MAX: usize = 6;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Failed,
    Late,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Good,
    /// It blames the client, so it is a failure only if it takes the place of good answers.
    Refused,
    Failed,
}

impl Answer {
    pub const fn of(failed: bool, refused: bool) -> Self {
        match (failed, refused) {
            (true, _) => Self::Failed,
            (false, true) => Self::Refused,
            (false, false) => Self::Good,
        }
    }
}

impl Kind {
    pub const ALL: [Self; 2] = [Self::Failed, Self::Late];
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Route {
    usual: Usual,
    tracks: [Track; 2],
    last_seen: Timestamp,
    #[serde(skip)]
    open: Requests,
    /// How many answers it would usually have given since the last one that was no refusal.
    #[serde(skip)]
    missed: f64,
    /// Requests that become usual unless they turn out to be the start of harm.
    #[serde(skip)]
    doubtful: Requests,
}

impl Route {
    /// Returns true if refusals have taken the place of all its answers. `part` is the size of the
    /// open report, relative to the history.
    fn is_lost(&mut self, part: f64) -> bool {
        let usual = &self.usual.requests;
        self.missed = match self.open.all > self.open.refused {
            true => 0.0,
            false => self.missed + part * usual.all,
        };
        self.missed > FEW_REQUESTS
            && usual.all >= RECENT_REQUESTS
            && Degree::of(usual.refused / usual.all) < Degree::Severe
    }

    fn late_requests(&self, terms: &Terms) -> Option<Sample> {
        let usual = &self.usual.requests;
        let (p95_ms, limit_ms) = usual.p95_and_limit_ms()?;
        // Means lie closer together than the requests behind them.
        let margin_ms = (limit_ms - p95_ms).max(if terms.has_only_means { p95_ms } else { 0.0 });
        let limit_ms = p95_ms + margin_ms / terms.sensitivity;
        let (late, late_ms) = self.open.slower_than(limit_ms);
        let usual_share = (usual.slower_than(limit_ms).0 + 1.0) / (usual.timed() + 2.0);
        Some(Sample {
            late_ms,
            usual_ms: late * p95_ms,
            ..Sample::new(self.open.timed(), late, usual_share)
        })
    }
}

/// The requests that a service serves, or its calls to one callee. Only what is usual is stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HarmMeter {
    /// Boxed, because a map reserves room for eleven entries.
    routes: BTreeMap<String, Box<Route>>,
    tracks: [Track; 2],
    since: Option<Timestamp>,
    reports: u32,
    /// When a person last made a harmful level the usual one.
    accepted_at: Option<Timestamp>,
    /// False while only mean durations are known, which hide the slow requests.
    pub has_tail: bool,
    #[serde(skip)]
    recent: VecDeque<[Sample; 2]>,
    #[serde(skip)]
    timely: TimelyRate,
    /// The time and the interval of the last report with requests.
    #[serde(skip)]
    pub reported: Option<(Timestamp, i64)>,
}

impl HarmMeter {
    /// Adds requests to the open report, with their durations in ms and the number of each. `all`
    /// is 0 if another metric counts these requests.
    pub fn add(
        &mut self,
        route: &str,
        all: f64,
        answer: Answer,
        durations: impl IntoIterator<Item = (f64, f64)>,
    ) {
        // Scanners make up paths, and a fault brings new ones.
        let room = match answer {
            Answer::Refused => 0,
            Answer::Good => ROUTES_MAX,
            Answer::Failed => 2 * ROUTES_MAX,
        };
        let name = if self.routes.len() < room { route } else { "" };
        let route = match self.routes.get_mut(route) {
            Some(known) => known,
            None => self.routes.entry(name.to_owned()).or_default(),
        };
        route.open.all += all;
        match answer {
            Answer::Good => {}
            Answer::Refused => return route.open.refused += all,
            Answer::Failed => route.open.failed += all,
        }
        for (ms, count) in durations {
            route.open.add_durations(ms, count);
        }
    }

    /// Notes that the durations from now on are those of single requests.
    pub fn expect_tail(&mut self) {
        if !std::mem::replace(&mut self.has_tail, true) {
            for route in self.routes.values_mut() {
                route.usual.requests.durations.clear();
                route.usual.newer.durations.clear();
            }
        }
    }

    /// Leaves out the durations of a report whose late requests have come on top of the usual ones.
    pub fn excuse_extra_requests(&mut self, terms: &Terms) {
        let samples = self
            .routes
            .values()
            .filter_map(|route| route.late_requests(terms));
        let Sample { all, bad, .. } = samples.fold(Sample::default(), |sum, sample| sum + sample);
        let ms = self.reported.map_or(0, |(at, _)| terms.now.since_ms(at));
        if all > 0.0 && ms > 0 && self.timely.are_extra(all, bad, ms as f64) && !terms.is_saturated
        {
            for route in self.routes.values_mut() {
                route.open.durations.clear();
            }
        }
    }

    /// Ends a report in which `failed` requests failed, also those whose status hides that. Without
    /// a history, `assumed_share` of the requests is taken to fail usually.
    pub fn close(&mut self, failed: f64, assumed_share: f64, terms: &Terms) {
        let sum = |of: fn(&Route) -> f64| self.routes.values().map(|one| of(one)).sum::<f64>();
        let (now, all, known) = (
            terms.now,
            sum(|one| one.open.all),
            sum(|one| one.usual.requests.all),
        );
        if all <= 0.0 {
            return;
        }
        let (marked, refused) = (sum(|one| one.open.failed), sum(|one| one.open.refused));
        let share = |part: f64, whole: f64| (part / whole.max(1.0)).clamp(0.0, 1.0);
        let (of_refused, of_others) = (
            share(failed - marked, refused),
            share(failed - marked - refused, all - marked - refused),
        );
        let of_all_routes = self.usual_failing_share();
        let assumed_share = self.accepted_at.map_or(assumed_share, |_| 1.0);
        let mut whole = [Sample::default(); 2];
        for (name, route) in &mut self.routes {
            let is_lost = route.is_lost((all - refused) / known.max(1.0)) && !name.is_empty();
            if route.open.seen() <= 0.0 {
                continue;
            }
            route.open.failed += route.open.refused * if is_lost { 1.0 } else { of_refused };
            route.open.failed += of_others * (route.open.all - route.open.failed);
            let usual = &route.usual.requests;
            let usual_share = match known >= REQUESTS_MIN {
                // A short history may have missed the usual failures.
                true => {
                    (usual.failed + of_all_routes) / (usual.all + 1.0)
                        + 1.5 / (known + REQUESTS_MIN)
                }
                false => assumed_share,
            };
            let late = route
                .late_requests(terms)
                .filter(|_| self.reports >= REPORTS_MIN);
            // A rare route that has never worked is news only after a release.
            let should_work = usual.seen() > 2.0 * usual.failed
                || (usual.seen() <= 0.0 && terms.changed_at >= Some(now.plus_ms(-DOUBT_MAX_MS)));
            let samples = [
                Sample::new(route.open.all, route.open.failed, usual_share),
                late.unwrap_or_default(),
            ];
            for (kind, sample) in Kind::ALL.into_iter().zip(samples) {
                whole[kind as usize] = whole[kind as usize] + sample;
                let track = &mut route.tracks[kind as usize];
                if !name.is_empty() && (should_work || track.run.is_some()) {
                    track.record(kind, sample, ROUTE_WEIGHT, terms);
                }
            }
            route.last_seen = now;
        }
        for (kind, sample) in Kind::ALL.into_iter().zip(whole) {
            let track = &mut self.tracks[kind as usize];
            let began = track.confirmed().map(|run| (run.onset, run.last_bad));
            track.record(kind, sample, 1.0, terms);
            // Rare routes have recovered with the service, although no request shows that yet.
            if let Some((onset, end)) = began.filter(|_| track.run.is_none()) {
                for route in self.routes.values_mut() {
                    route.tracks[kind as usize].run.take_if(|run| {
                        run.is_confirmed
                            && onset.since_ms(run.onset) <= PAGE_WAIT_MAX_MS
                            && run.last_bad <= end
                    });
                }
            }
        }
        self.recent.truncate(RECENT_REPORTS_MAX - 1);
        self.recent.push_front(whole);
        (self.reports, self.reported) =
            (self.reports.saturating_add(1), Some((now, terms.every_ms)));
        self.learn(now);
    }

    fn learn(&mut self, now: Timestamp) {
        let since = *self.since.get_or_insert(now);
        let is_full = self.routes.len() >= ROUTES_MAX;
        self.routes.retain(|_, route| {
            let silent_ms = now.since_ms(route.last_seen);
            let tracks = self.tracks.iter().chain(&route.tracks);
            let mut runs = tracks.filter_map(|track| track.run.as_deref());
            route.doubtful.take_from(&mut route.open);
            if runs.clone().any(|run| run.matters) {
                route.doubtful = Requests::default();
            } else if route.doubtful.seen() > 0.0 && !runs.any(|run| run.is_doubtful(now)) {
                route.usual.learn(&mut route.doubtful, since, now);
            }
            // The service goes on without this route.
            for track in route.tracks.iter_mut().filter(|_| silent_ms > DOUBT_MAX_MS) {
                track.run = None;
            }
            let is_stray = is_full && route.usual.requests.seen() < REQUESTS_MIN;
            silent_ms <= if is_stray { DOUBT_MAX_MS } else { WEEK_MS }
        });
    }

    pub fn usual_failing_share(&self) -> f64 {
        let usual = || self.routes.values().map(|route| &route.usual.requests);
        usual().map(|one| one.failed).sum::<f64>()
            / usual().map(|one| one.all).sum::<f64>().max(1.0)
    }

    pub fn recent(&self, kind: Kind) -> Sample {
        let reports = self.recent.iter().map(|both| both[kind as usize]);
        reports.fold(Sample::default(), |sum, one| {
            if sum.all < RECENT_REQUESTS {
                sum + one
            } else {
                sum
            }
        })
    }

    /// Returns the confirmed harm, and its route if the other routes are well.
    pub fn run(&self, kind: Kind) -> Option<(&Run, Option<&String>)> {
        let routes = self.routes.iter();
        let routes = routes.filter_map(|(name, one)| {
            Some((one.tracks[kind as usize].run.as_deref()?, Some(name)))
        });
        let Some(whole) = self.tracks[kind as usize].confirmed() else {
            return routes
                .filter(|(run, _)| run.is_confirmed)
                .min_by_key(|(run, _)| run.onset);
        };
        let has_it_all = |(run, _): &(&Run, _)| {
            run.total.bad >= 0.9 * (whole.total.bad - whole.total.usual)
                && run.total.share() >= 1.5 * whole.total.share()
        };
        Some((
            whole,
            routes.clone().find(has_it_all).and_then(|(_, name)| name),
        ))
    }

    pub fn harm(&self, kind: Kind, now: Timestamp) -> Option<(&Run, Harm)> {
        let ((run, route), (reported_at, every_ms)) = (self.run(kind)?, self.reported?);
        let of_route =
            route.and_then(|name| self.routes[name].tracks[kind as usize].run.as_deref());
        let total = of_route.unwrap_or(run).total;
        let is_rare = self.tracks[kind as usize].confirmed().is_none();
        let weight = match kind {
            _ if is_rare => ROUTE_WEIGHT,
            Kind::Failed => 1.0,
            Kind::Late if !self.has_tail => 0.0,
            Kind::Late => (total.added_ms() / (2.0 * WAITING_MS)).min(1.0),
        };
        let goes_on =
            run.calm_reports == 0 && !run.is_fading && (run.last_bad == reported_at || !is_rare);
        // A busy service that falls silent in an outage has not recovered.
        let (silent_ms, lasted_ms) = (now.since_ms(reported_at), run.total.period_ms);
        let is_missed = goes_on
            && silent_ms > 2 * every_ms
            && Degree::of(run.total.share()) == Degree::Outage
            && run.total.all * silent_ms as f64 >= RECENT_REQUESTS * lasted_ms as f64;
        // On average, harm begins in the middle of its first report.
        let lasted_ms = lasted_ms - every_ms / 2 + if is_missed { silent_ms } else { 0 };
        let has_lasted = lasted_ms >= page_after_ms(weight * run.total.share())
            && (run.total.bad > 2.0 * FEW_REQUESTS
                || lasted_ms >= 2 * PAGE_WAIT_MAX_MS
                || is_missed);
        let harm = Harm {
            urgency: if has_lasted {
                Urgency::Page
            } else {
                Urgency::Incident
            },
            goes_on,
            bad: total.bad,
            all: total.all,
            late_ms: total.late_ms / total.bad.max(1.0),
            route: route.cloned(),
        };
        Some((run, harm))
    }

    pub fn is_harmed(&self) -> bool {
        Kind::ALL.into_iter().any(|kind| self.run(kind).is_some())
    }

    /// Returns true if there is harm, or will be if the present goes on.
    pub fn is_troubled(&self) -> bool {
        let mut runs = self.tracks.iter().filter_map(|track| track.run.as_deref());
        runs.any(|run| run.matters) || self.is_harmed()
    }

    /// Ends all harm. With `relearns`, the next requests are the usual ones.
    pub fn accept(&mut self, at: Timestamp, relearns: bool) {
        if relearns {
            self.routes.clear();
            self.recent.clear();
            (self.accepted_at, self.since, self.reports) = (Some(at), Some(at), 0);
        }
        let of_routes = self.routes.values_mut().flat_map(|route| &mut route.tracks);
        of_routes
            .chain(&mut self.tracks)
            .for_each(|track| track.run = None);
    }

    /// Continues harm that an earlier detector found. This one may have seen nothing but the fault.
    pub fn inherit(&mut self, kind: Kind, anomaly: &Anomaly) {
        if self.reported.is_none() || self.run(kind).is_some() {
            return;
        }
        let harm = anomaly.harm.clone().unwrap_or_default();
        let is_harmed = |name: &String| harm.route.as_ref().is_none_or(|route| route == name);
        let harmed = self.routes.iter_mut().filter(|(name, _)| is_harmed(name));
        for (_, route) in harmed.filter(|_| self.since >= Some(anomaly.onset)) {
            let usual = &mut route.usual.requests;
            usual.take_from(&mut route.usual.newer);
            usual.all = usual.all.max(REQUESTS_MIN * REQUESTS_MIN);
            match kind {
                Kind::Failed => usual.failed = anomaly.expected * usual.all,
                Kind::Late => {
                    usual.durations.clear();
                    usual.add_durations(anomaly.expected, usual.all);
                }
            }
        }
        self.reports = self.reports.max(REPORTS_MIN);
        let total = Sample {
            late_ms: harm.late_ms * harm.bad,
            period_ms: anomaly.last_seen.since_ms(anomaly.onset),
            ..Sample::new(harm.all.max(1.0), harm.bad.max(1.0), 0.0)
        };
        let route = harm.route.and_then(|name| self.routes.get_mut(&name));
        let tracks = route.map_or(&mut self.tracks, |route| &mut route.tracks);
        tracks[kind as usize].run = Some(Box::new(Run::continued(
            anomaly.onset,
            anomaly.last_seen,
            total,
        )));
    }

    pub fn is_recent(&self, now: Timestamp) -> bool {
        self.routes
            .values()
            .any(|route| now.since_ms(route.last_seen) < WEEK_MS)
    }

    /// Returns true if this history is longer, or follows a later decision of a person.
    fn knows_more_than(&self, other: &Self) -> bool {
        let rank = |of: &Self| (of.accepted_at, of.since.map(std::cmp::Reverse));
        rank(self) > rank(other)
    }

    /// Takes what is usual from a meter that knows more.
    pub fn restore(&mut self, stored: &Self) {
        if !stored.knows_more_than(self) {
            return;
        }
        let restore = |own: &mut [Track; 2], stored: &[Track; 2]| {
            (own.iter_mut().zip(stored))
                .for_each(|(own, stored)| own.habits = stored.habits.clone());
        };
        if stored.accepted_at > self.accepted_at {
            self.accept(Timestamp(0), false);
        }
        for (name, known) in &stored.routes {
            let route = self.routes.entry(name.clone()).or_default();
            let own = std::mem::replace(&mut route.usual, known.usual.clone());
            if (self.has_tail && !stored.has_tail) || known.usual.requests.durations.is_empty() {
                route.usual.requests.durations = own.requests.durations;
            }
            route.last_seen = route.last_seen.max(known.last_seen);
            restore(&mut route.tracks, &known.tracks);
        }
        restore(&mut self.tracks, &stored.tracks);
        self.has_tail |= stored.has_tail;
        self.reports = self.reports.max(stored.reports);
        (self.since, self.accepted_at) = (stored.since, stored.accepted_at);
    }
}
