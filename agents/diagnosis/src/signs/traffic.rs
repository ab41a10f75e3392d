//! Gathers evidence from a service's request rate.

use super::{DiagnosticSignEvaluator, Observation};
use picket_core::anomaly::Symptom;
use picket_core::evidence::EvidenceSource;

/// Traffic that has been high for this long counts as sustained, not as a brief spike.
pub const SUSTAINED_TRAFFIC_MIN_MS: i64 = 40_000;
pub const SUSTAINED_TRAFFIC_MIN_REPORTS: i64 = 3;
/// At this multiple of the usual traffic it counts as high; a surge is over below
/// `SURGE_OVER_TRAFFIC_RATIO`.
pub(crate) const HIGH_TRAFFIC_RATIO: f64 = 1.5;
const SURGE_OVER_TRAFFIC_RATIO: f64 = 1.2;
/// With fewer requests per second, a service counts as unused.
pub const IDLE_REQUESTS_PER_SECOND: f64 = 0.01;

impl DiagnosticSignEvaluator<'_> {
    pub(super) fn observe_request_metrics(&self) -> Observation {
        let name = &self.service.name;
        self.observation_from_condition(
            self.readings.is_some_and(|r| r.request_rate.is_some()),
            EvidenceSource::Graph,
            None,
            format!("{name} measures its own requests"),
            format!("{name} does not count its own requests"),
        )
    }

    pub(super) fn observe_high_traffic(&self) -> Observation {
        let name = &self.service.name;
        let figures = self.traffic_ratio().map_or_else(
            || "compared with its baseline".to_owned(),
            |r| format!("{r:.1} times the usual"),
        );
        self.observation_from_condition(
            self.is_traffic_high(),
            EvidenceSource::Facts,
            None,
            format!("{name} gets more requests than usual, {figures}"),
            format!("{name} gets no more requests than usual"),
        )
    }

    pub(super) fn observe_sustained_traffic(&self) -> Observation {
        let name = &self.service.name;
        let Some(since) = self.earliest_anomaly_with_symptom(Symptom::TrafficHigh) else {
            return self.observation_without_data("how long traffic is high");
        };
        let seconds = self.context.now.since_ms(since.onset) / 1000;
        self.observation_from_condition(
            seconds * 1000
                >= self
                    .window_for_reports_ms(SUSTAINED_TRAFFIC_MIN_MS, SUSTAINED_TRAFFIC_MIN_REPORTS),
            EvidenceSource::Anomaly,
            Some(since.last_seen),
            format!("the higher load on {name} has lasted {seconds} s"),
            format!("the higher load on {name} has lasted only {seconds} s"),
        )
    }

    pub(super) fn observe_scaled_to_zero(&self) -> Observation {
        let name = &self.service.name;
        let by_picket = self.readings.and_then(|r| r.replicas_before_zero);
        self.observation_from_condition(
            self.readings.is_some_and(|r| r.replicas_desired == Some(0)),
            EvidenceSource::Facts,
            None,
            by_picket.map_or_else(
                || format!("{name} has no replicas, and Picket did not take them"),
                |before| {
                    format!("{name} has no replicas since picket scaled it from {before} to zero")
                },
            ),
            format!("{name} is not scaled to zero"),
        )
    }

    pub(super) fn traffic_ratio(&self) -> Option<f64> {
        let readings = self.readings?;
        let (now, usual) = (readings.request_rate?, readings.request_rate_usual?);
        (usual > IDLE_REQUESTS_PER_SECOND && now.is_finite()).then(|| now / usual)
    }

    fn is_traffic_high(&self) -> bool {
        let shown = self
            .earliest_anomaly_with_symptom(Symptom::TrafficHigh)
            .is_some();
        self.traffic_ratio().map_or(shown, |ratio| {
            ratio >= HIGH_TRAFFIC_RATIO || (shown && ratio >= SURGE_OVER_TRAFFIC_RATIO)
        })
    }
}
