//! Feeds the meters of harm, and adds what they find to a service's anomalies.

use super::calls::CallAggregator;
use super::{DetectedAnomaly, SeriesKey, ServiceState};
use crate::harm::{HarmMeter, Kind, Terms};
use crate::settings::DetectionSettings;
use picket_core::anomaly::{DetectorKind, Direction, Symptom};
use picket_core::harm::{BUDGET_BURNING, Degree, Harm, PAGE_WAIT_MAX_MS, Urgency};
use picket_core::time::Timestamp;

const SCORE: f64 = 10.0;
/// The threshold at which the sensitivity is 1.
const DEFAULT_SIGMA: f64 = 3.0;
/// What may usually fail in a service without a history. Twice as much is harm from the start.
const ASSUMED_FAILING_SHARE: f64 = 0.075;
/// The same where only spans show the requests, because a sample may prefer failed ones.
const ASSUMED_FAILING_SHARE_OF_SPANS: f64 = 0.8;
/// The two burn rates at which Google's SRE workbook pages, and how long each must last. A rate
/// covers five minutes, so it shows a blip for that long.
const BURN_RATES: [(f64, i64); 2] = [(14.4, 600_000), (6.0, 1_800_000)];

pub(super) const fn kind_of(symptom: Symptom) -> Option<Kind> {
    match symptom {
        Symptom::ErrorRateHigh | Symptom::DependencyErrorsHigh => Some(Kind::Failed),
        Symptom::LatencyHigh | Symptom::DependencyLatencyHigh => Some(Kind::Late),
        _ => None,
    }
}

impl CallAggregator {
    /// Passes the window that has just closed to the meter.
    pub(super) fn measure_harm(&mut self, is_served: bool, mut terms: Terms) {
        let assumed_share = match (is_served, self.reported_every_ms) {
            // A caller may always try something that fails.
            (false, _) => 1.0,
            (true, None) => ASSUMED_FAILING_SHARE_OF_SPANS,
            (true, Some(_)) => ASSUMED_FAILING_SHARE,
        };
        // The spans of one moment can arrive in two batches.
        terms.reports_min += usize::from(self.reported_every_ms.is_none());
        terms.has_only_means = !self.harm.has_tail;
        terms.every_ms = terms.every_ms.max(self.reported_every_ms.unwrap_or(0));
        if self.is_measured_at_ingress() {
            self.harm.excuse_extra_requests(&terms);
        }
        self.harm
            .close(self.newest_failures(), assumed_share, &terms);
    }
}

impl ServiceState {
    pub(super) fn harm_terms(
        &self,
        is_served: bool,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Terms {
        let is_in_budget =
            is_served && self.burn_rate(now, settings).is_some_and(|rate| rate < 1.0);
        // Calls have no routes, so the caller's own requests say better whether they are late.
        let is_caller_well = !is_served
            && self.meter(None).is_some_and(|own| !own.is_troubled())
            && self
                .series_by_key(SeriesKey::Latency)
                .is_some_and(|own| own.is_recent(now, settings));
        Terms {
            now,
            every_ms: settings.interval_ms,
            sensitivity: DEFAULT_SIGMA / settings.threshold_sigma,
            reports_min: 2,
            has_only_means: false,
            is_saturated: [Symptom::CpuHigh, Symptom::ConnectionsSaturated]
                .into_iter()
                .any(|symptom| {
                    self.gates
                        .get(&(symptom, None))
                        .is_some_and(|(gate, ..)| gate.has_recent_breach())
                }),
            // An objective may not cover these requests, so it excuses no severe harm.
            allowed: match is_in_budget {
                true => [Degree::Severe.share(); 2],
                false => [0.0, f64::from(u8::from(is_caller_well))],
            },
            changed_at: self.pods.values().filter_map(|pod| pod.appeared).max(),
        }
    }

    /// Returns the calls to `peer`, or the served ones, from the source that shows them best.
    fn best_calls(&self, peer: Option<&str>) -> Option<&CallAggregator> {
        let (metrics, spans) = match peer {
            None => (Some(&self.served), Some(&self.traced.served)),
            Some(peer) => (self.sent.get(peer), self.traced.sent.get(peer)),
        };
        let is_best = |metrics: &&CallAggregator| {
            let has_spans = spans.is_some_and(|spans| spans.harm.reported.is_some());
            // Until then, nothing says whether the spans are complete.
            let is_known = metrics.is_counted_by_metrics() && metrics.has_two_windows();
            !has_spans || (is_known && !metrics.spans_are_ahead)
        };
        metrics.filter(is_best).or(spans)
    }

    pub(super) fn meter(&self, peer: Option<&str>) -> Option<&HarmMeter> {
        self.best_calls(peer).map(|calls| &calls.harm)
    }

    pub(super) fn meters_mut(
        &mut self,
        peer: Option<&str>,
    ) -> impl Iterator<Item = &mut HarmMeter> {
        let both = match peer {
            None => [Some(&mut self.served), Some(&mut self.traced.served)],
            Some(peer) => [self.sent.get_mut(peer), self.traced.sent.get_mut(peer)],
        };
        both.into_iter().flatten().map(|calls| &mut calls.harm)
    }

    /// Returns `None` for the served requests, and the name of each callee.
    pub(super) fn peers(&self) -> impl Iterator<Item = Option<&str>> {
        let traced = self
            .traced
            .sent
            .keys()
            .filter(|peer| !self.sent.contains_key(*peer));
        let callees = self.sent.keys().chain(traced);
        [None]
            .into_iter()
            .chain(callees.map(|peer| Some(peer.as_str())))
    }

    /// Starts the history of the calls anew whose harm began before `at`.
    pub fn forget_harm_before(&mut self, at: Timestamp) {
        for calls in self.sent.values_mut().chain([&mut self.served]) {
            if Kind::ALL
                .into_iter()
                .filter_map(|kind| calls.harm.run(kind))
                .any(|(run, _)| run.onset < at)
            {
                calls.harm = HarmMeter::default();
            }
        }
    }

    pub fn recent_harm(&self) -> Option<[f64; 2]> {
        let meter = self.meter(None).filter(|meter| meter.reported.is_some())?;
        Some(Kind::ALL.map(|kind| meter.recent(kind).share()))
    }

    /// Says of each deviation of latency or errors whether it is harm, and adds the harm that no
    /// baseline shows.
    pub(super) fn add_harm(
        &mut self,
        found: &mut Vec<DetectedAnomaly>,
        now: Timestamp,
        settings: &DetectionSettings,
    ) {
        for one in found
            .iter_mut()
            .filter(|one| kind_of(one.anomaly.symptom).is_some())
        {
            one.anomaly.harm = Some(Harm::default());
        }
        let all = self
            .peers()
            .flat_map(|peer| Kind::ALL.map(|kind| (peer, kind)));
        for new in all.filter_map(|(peer, kind)| self.harm_detection(peer, kind, now, settings)) {
            let is_same = |one: &&mut DetectedAnomaly| {
                one.anomaly.symptom == new.anomaly.symptom && one.peer_name == new.peer_name
            };
            match found.iter_mut().find(is_same) {
                Some(DetectedAnomaly { anomaly, .. }) => {
                    // The series includes requests from before the onset.
                    if new.anomaly.added_delay_ms().is_none()
                        && new.anomaly.ongoing_harm().is_some()
                    {
                        anomaly.value = new.anomaly.value;
                    }
                    anomaly.last_seen = anomaly.last_seen.max(new.anomaly.last_seen);
                    (anomaly.onset, anomaly.harm) = (new.anomaly.onset, new.anomaly.harm);
                }
                None => found.push(new),
            }
        }
        self.is_in_incident = found
            .iter()
            .any(|one| one.anomaly.confirmed_harm().is_some());
        found.extend(self.burning_budget(now, settings));
    }

    fn harm_detection(
        &self,
        peer: Option<&str>,
        kind: Kind,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<DetectedAnomaly> {
        let calls = self.best_calls(peer)?;
        let ((run, harm), (reported_at, every_ms)) =
            (calls.harm.harm(kind, now)?, calls.harm.reported?);
        let key = SeriesKey::of_calls(peer)[1 - kind as usize];
        let series = self.series_by_key(key);
        // A service that has fallen silent keeps its incident, and must still get its page.
        let awaits_page = harm.goes_on
            && !self.workload.is_deleted
            && now.since_ms(run.onset) <= PAGE_WAIT_MAX_MS + every_ms;
        if !awaits_page && !series.is_some_and(|series| series.is_recent(now, settings)) {
            return None;
        }
        let name = series.map_or_else(|| key.name(), |series| series.name.clone().into());
        let mut found = self.new_detection(
            key.symptom(),
            DetectorKind::Baseline,
            &name,
            SCORE,
            Direction::Up,
        );
        let recent = Some(calls.harm.recent(kind))
            .filter(|recent| recent.share() > 0.0 && recent.all <= run.total.all);
        let (shown, a) = (recent.unwrap_or(run.total), &mut found.anomaly);
        (a.value, a.expected) = match kind {
            Kind::Failed => (shown.bad / shown.all, calls.harm.usual_failing_share()),
            Kind::Late => (shown.late_ms / shown.bad, shown.usual_ms / shown.bad),
        };
        let is_current = harm.goes_on && 2 * now.since_ms(reported_at) <= 3 * every_ms;
        let dated = |at| {
            calls
                .reported_every_ms
                .map_or(at, |_| self.arrival.measured_at(at))
        };
        (a.onset, a.last_seen) = (
            dated(run.onset),
            dated(if is_current { now } else { run.last_bad }),
        );
        (a.harm, found.peer_name) = (Some(harm), peer.map(str::to_owned));
        Some(found)
    }

    /// Reports an objective that calls harm what the meters do not.
    fn burning_budget(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<DetectedAnomaly> {
        let rate = self
            .burn_rate(now, settings)
            .filter(|_| !self.is_in_incident);
        let sensitive = rate.map(|rate| rate * DEFAULT_SIGMA / settings.threshold_sigma);
        // After a recovery, the rate takes five minutes to fall.
        let goes_on = rate >= Some(0.97 * self.recent_burn_rate);
        self.recent_burn_rate += 0.1 * (rate.unwrap_or(0.0) - self.recent_burn_rate);
        let mut onset = None;
        for (since, (least, needed_ms)) in self.burning_since.iter_mut().zip(BURN_RATES) {
            *since = since.or(Some(now)).filter(|_| sensitive >= Some(least));
            onset = since
                .filter(|since| now.since_ms(*since) >= needed_ms)
                .or(onset);
        }
        let (onset, rate) = onset.zip(rate)?;
        let (objective, _) = self
            .burn_rates
            .iter()
            .find(|(_, one)| one.value() == Some(rate))?;
        let mut found = self.new_detection(
            BUDGET_BURNING,
            DetectorKind::Direct,
            "slo.burn_rate",
            SCORE,
            Direction::Up,
        );
        let a = &mut found.anomaly;
        (a.value, a.expected, a.onset, a.last_seen) = (rate, 1.0, onset, now);
        a.object = Some(objective.clone()).filter(|name| !name.is_empty());
        a.harm = Some(Harm {
            urgency: Urgency::Page,
            goes_on,
            ..Harm::default()
        });
        Some(found)
    }
}
