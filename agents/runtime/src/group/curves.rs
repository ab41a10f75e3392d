//! Records the curves of an incident from the detector's series.

use super::AgentGroup;
use crate::cluster::ClusterView;
use crate::{AgentProfile, IncidentCase, documents_of};
use picket_core::anomaly::Symptom;
use picket_core::diagnosis::Diagnosis;
use picket_core::harm::{BACKLOG_GROWING, WORK_STOPPED};
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::incident_curves::{CURVES_MAX, CitedPassage, Curve, IncidentCurves, select_cited};
use picket_core::time::Timestamp;
use picket_detection::{Detector, SeriesView};
use picket_diagnosis::split_into_passages;

/// A curve begins this many points before the first symptom.
const POINTS_BEFORE_ONSET: usize = 60;
const CHANGE_LOOKBACK_MS: i64 = 10 * 60_000;
/// Many alerts must leave room for the measurements.
const OWN_CURVES_MAX: usize = 3;
/// The band reaches this many standard deviations from the baseline.
const BAND_SIGMA: f64 = 3.0;
/// The curves of the incident's own service that are recorded even if they do not deviate.
const BASIC_SYMPTOMS: [Symptom; 5] = [
    Symptom::LatencyHigh,
    Symptom::ErrorRateHigh,
    Symptom::MemoryHigh,
    Symptom::CpuHigh,
    Symptom::TrafficHigh,
];

impl<B, C, D, P> AgentGroup<B, C, D, P> {
    /// Returns what the detector still has of an incident, or `None` if no agent knows it.
    #[must_use]
    pub fn curves_of(&self, id: &IncidentId) -> Option<IncidentCurves> {
        self.agents.iter().find_map(|agent| {
            let case = agent.cases.get(id)?;
            let view = self.clusters.get(&case.incident.service.cluster)?;
            Some(record(&agent.profile, case, view))
        })
    }
}

fn record(profile: &AgentProfile, case: &IncidentCase, view: &ClusterView) -> IncidentCurves {
    let (incident, diagnosis) = (&case.incident, case.diagnosis.as_ref());
    let cause = diagnosis.and_then(|diagnosis| diagnosis.verdict.cause());
    let at_fault = cause.map_or(&incident.service, |(_, service)| service);
    let mut services = incident.services.clone();
    if !services.contains(at_fault) {
        services.push(at_fault.clone());
    }
    let mut changes = view.changes_since(&services, incident.onset.plus_ms(-CHANGE_LOOKBACK_MS));
    changes.retain(|change| services.contains(&change.service));
    let mut blast_radius = vec![(at_fault.clone(), 0)];
    blast_radius.extend(view.dependants(at_fault));
    let mut bounded = IncidentCurves::default();
    bounded.add_recording(IncidentCurves {
        incident: incident.id.clone(),
        opened_at: incident.opened_at,
        curves: [
            curves_without_series(incident, view),
            select_curves(incident, &view.detector),
        ]
        .concat(),
        changes,
        blast_radius,
        passages: diagnosis.map_or_else(Vec::new, |found| cited_passages(profile, found)),
    });
    bounded
}

/// Returns the harm for which the detector keeps no series: pods that are not ready, and what an
/// anomaly itself says. Each recording adds a point to the curve of an anomaly.
fn curves_without_series(incident: &Incident, view: &ClusterView) -> Vec<Curve> {
    let (service, mut curves) = (&incident.service, Vec::new());
    let desired = view
        .facts()
        .and_then(|facts| Some(facts.services.get(service)?.desired));
    for anomaly in incident
        .anomalies
        .iter()
        .filter(|anomaly| anomaly.service == *service)
    {
        let own = |symptom, usual: f64, points| Curve {
            service: service.clone(),
            series: anomaly.series.clone(),
            symptom,
            band: Some((usual as f32, usual as f32)),
            step_ms: 0,
            points,
        };
        curves.extend(match anomaly.symptom {
            Symptom::CrashLoop
            | Symptom::OomKilled
            | Symptom::Restarts
            | Symptom::ReplicasUnavailable => {
                desired.and_then(|desired| view.readiness.curve(service, desired, incident.onset))
            }
            BACKLOG_GROWING | WORK_STOPPED => Some(own(
                anomaly.symptom,
                anomaly.expected,
                vec![(anomaly.last_seen, anomaly.value as f32)],
            )),
            _ if anomaly.alert.is_some() => Some(own(
                Symptom::AlertFiring,
                0.0,
                vec![(anomaly.onset, 1.0), (anomaly.last_seen, 1.0)],
            )),
            _ => None,
        });
    }
    curves.truncate(OWN_CURVES_MAX);
    curves
}

/// Returns the series of the incident's own service, those that deviate first, and then the deviating
/// series of the others. A curve that is left out of a later recording would end early.
fn select_curves(incident: &Incident, detector: &Detector) -> Vec<Curve> {
    let mut curves = Vec::new();
    let others = incident
        .services
        .iter()
        .filter(|one| **one != incident.service);
    for service in std::iter::once(&incident.service)
        .chain(others)
        .take(CURVES_MAX)
    {
        let deviates = |series: &SeriesView| {
            let mut own = incident.anomalies.iter().filter(|a| a.service == *service);
            own.any(|a| {
                a.series == series.name
                    || (a.symptom == series.symptom && a.peer.is_none())
                    || (a.symptom, series.symptom) == (Symptom::OomKilled, Symptom::MemoryHigh)
                    || (a.symptom, series.symptom) == (Symptom::OverRequested, Symptom::CpuHigh)
            })
        };
        let all = detector.series_of(service);
        let deviating = all.iter().filter(|series| deviates(series));
        curves.extend(deviating.filter_map(|series| to_curve(service, series, incident.onset)));
        if *service == incident.service {
            let is_quiet =
                |symptom: &Symptom| !all.iter().any(|s| s.symptom == *symptom && deviates(s));
            let basic = BASIC_SYMPTOMS.into_iter().filter(is_quiet);
            let basic = basic.filter_map(|symptom| all.iter().find(|s| s.symptom == symptom));
            curves.extend(basic.filter_map(|series| to_curve(service, series, incident.onset)));
        }
    }
    curves
}

fn to_curve(service: &ServiceId, series: &SeriesView, onset: Timestamp) -> Option<Curve> {
    let before = series.points.partition_point(|(at, _)| *at < onset);
    let points = &series.points[before.saturating_sub(POINTS_BEFORE_ONSET)..];
    let mut gaps: Vec<_> = points
        .windows(2)
        .map(|two| two[1].0.since_ms(two[0].0))
        .collect();
    gaps.sort_unstable();
    let band = series.expected.zip(series.sigma).map(|(usual, sigma)| {
        let reach = BAND_SIGMA * sigma;
        ((usual - reach).max(0.0) as f32, (usual + reach) as f32)
    });
    (!points.is_empty()).then(|| Curve {
        service: service.clone(),
        series: series.name.clone(),
        symptom: series.symptom,
        band: band.filter(|(low, high)| low.is_finite() && high.is_finite()),
        step_ms: gaps.get(gaps.len() / 2).copied().unwrap_or(0),
        points: points
            .iter()
            .map(|(at, value)| (*at, *value as f32))
            .collect(),
    })
}

/// Returns the cited passages of the agent's own runbooks. The store adds those of the team.
fn cited_passages(profile: &AgentProfile, diagnosis: &Diagnosis) -> Vec<CitedPassage> {
    if diagnosis.documents.is_empty() {
        return Vec::new();
    }
    let documents = documents_of(std::slice::from_ref(profile)).unwrap_or_default();
    let mut cited = Vec::new();
    for document in documents
        .iter()
        .filter(|one| diagnosis.documents.contains(&one.id))
    {
        let chunks = split_into_passages(0, document).into_iter();
        let passages = chunks.map(|chunk| CitedPassage {
            document: document.id.clone(),
            title: document.title.clone(),
            heading: chunk.heading,
            text: chunk.text,
        });
        cited.extend(select_cited(diagnosis, passages.collect()));
    }
    cited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn curve_begins_before_the_onset_and_has_the_baseline() {
        let series = SeriesView {
            name: "latency".to_owned(),
            symptom: Symptom::LatencyHigh,
            points: (0..300).map(|n| (Timestamp(n * 5_000), 40.0)).collect(),
            expected: Some(40.0),
            sigma: Some(20.0),
        };
        let service = ServiceId::new("east", "shop", "cart");
        let curve = to_curve(&service, &series, Timestamp(1_000_000)).unwrap();
        assert_eq!(curve.points[0].0, Timestamp(700_000));
        assert_eq!((curve.band, curve.step_ms), (Some((0.0, 100.0)), 5_000));
    }
}
