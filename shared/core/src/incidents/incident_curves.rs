//! What an agent saw during an incident. It is stored with the incident, because telemetry and
//! baselines are gone long before someone reviews it.

use crate::anomaly::Symptom;
use crate::diagnosis::Diagnosis;
use crate::ids::{DocumentId, IncidentId, ServiceId};
use crate::incident::ChangeEvent;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The limits keep a record under about 100 kB, however long its incident lasts.
pub const CURVES_MAX: usize = 8;
pub const POINTS_MAX: usize = 240;
const CHANGES_MAX: usize = 40;
const DEPENDANTS_MAX: usize = 100;
const PASSAGES_MAX: usize = 3;
const PASSAGE_CHARS_MAX: usize = 2_000;
/// The first points are never thinned out, because they show how the incident began.
const EXACT_POINTS: usize = 150;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentCurves {
    pub incident: IncidentId,
    /// Tells incidents with the same id apart.
    pub opened_at: Timestamp,
    pub curves: Vec<Curve>,
    /// The changes of the incident's services, oldest first.
    pub changes: Vec<ChangeEvent>,
    /// The service at fault with 0, and the services that depend on it with their distance.
    pub blast_radius: Vec<(ServiceId, u32)>,
    pub passages: Vec<CitedPassage>,
}

/// One series of one service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Curve {
    pub service: ServiceId,
    pub series: String,
    /// The symptom that a rise indicates. It determines the unit.
    pub symptom: Symptom,
    /// The lower and upper edge of the baseline when the incident was first recorded.
    pub band: Option<(f32, f32)>,
    /// The longest distance between two points that is no gap in the data.
    pub step_ms: i64,
    /// Oldest first.
    pub points: Vec<(Timestamp, f32)>,
}

/// A passage of a runbook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CitedPassage {
    pub document: DocumentId,
    pub title: String,
    pub heading: String,
    pub text: String,
}

/// Returns the passages of one document that the evidence cites, or else its first passage.
#[must_use]
pub fn select_cited(diagnosis: &Diagnosis, mut passages: Vec<CitedPassage>) -> Vec<CitedPassage> {
    let is_cited = |passage: &CitedPassage| {
        let citation = format!("{}, {}", passage.title, passage.heading);
        let mut evidence = diagnosis.evidence.iter();
        evidence.any(|one| one.text == citation || one.text == passage.heading)
    };
    if passages.iter().any(is_cited) {
        passages.retain(is_cited);
    } else {
        passages.truncate(1);
    }
    passages
}

impl IncidentCurves {
    /// Adds a later recording of the same incident, and applies the limits. Adding the same
    /// recording again changes nothing.
    pub fn add_recording(&mut self, later: Self) {
        (self.incident, self.opened_at) = (later.incident, later.opened_at);
        for mut curve in later.curves {
            curve.points.retain(|(_, value)| value.is_finite());
            let is_same = |one: &Curve| one.service == curve.service && one.series == curve.series;
            match self.curves.iter().position(is_same) {
                Some(index) => self.curves[index].append(curve),
                None if self.curves.len() < CURVES_MAX => self.curves.push(curve),
                None => {}
            }
        }
        self.curves.iter_mut().for_each(Curve::thin_out);
        for change in later.changes {
            if self.changes.len() < CHANGES_MAX && !self.changes.contains(&change) {
                self.changes.push(change);
            }
        }
        self.changes.sort_by_key(|change| change.at);
        if !later.blast_radius.is_empty() {
            self.blast_radius = later.blast_radius;
            self.blast_radius.sort_by_key(|(_, hops)| *hops);
            self.blast_radius.truncate(DEPENDANTS_MAX);
        }
        if !later.passages.is_empty() {
            self.passages = later.passages;
            self.passages.truncate(PASSAGES_MAX);
            for passage in &mut self.passages {
                passage.text = passage.text.chars().take(PASSAGE_CHARS_MAX).collect();
            }
        }
    }
}

impl Curve {
    /// Keeps the first baseline, because a later one may have learned the fault.
    fn append(&mut self, later: Self) {
        let last = self.points.last().map(|(at, _)| *at);
        let new = later.points.into_iter();
        self.points.extend(new.filter(|(at, _)| Some(*at) > last));
        self.band = self.band.or(later.band);
        self.step_ms = self.step_ms.max(later.step_ms);
    }

    /// Removes points where they are densest. Of two neighbours, the one that is further from the
    /// baseline stays, so that peaks survive.
    fn thin_out(&mut self) {
        let centre = self
            .band
            .map_or(0.0, |(low, high)| f32::midpoint(low, high));
        while self.points.len() > POINTS_MAX {
            let points = &self.points;
            let span_ms = |first: &usize| points[first + 2].0.since_ms(points[first - 1].0);
            let Some(first) = (EXACT_POINTS..points.len() - 2).min_by_key(span_ms) else {
                return;
            };
            let deviation = |index: usize| (points[index].1 - centre).abs();
            let index = first + usize::from(deviation(first) > deviation(first + 1));
            let gap_ms = points[index + 1].0.since_ms(points[index - 1].0);
            self.step_ms = self.step_ms.max(gap_ms);
            self.points.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn recording(seconds: Range<i64>, band: (f32, f32)) -> IncidentCurves {
        let value = |second| if second == 1_000 { 900.0 } else { 10.0 };
        let curve = Curve {
            service: ServiceId::new("east", "shop", "cart"),
            series: "latency".to_owned(),
            symptom: Symptom::LatencyHigh,
            band: Some(band),
            step_ms: 1_000,
            points: seconds.map(|s| (Timestamp(s * 1_000), value(s))).collect(),
        };
        IncidentCurves {
            curves: vec![curve],
            ..IncidentCurves::default()
        }
    }

    #[test]
    fn long_incident_keeps_its_beginning_its_peak_and_its_first_baseline() {
        let mut stored = IncidentCurves::default();
        stored.add_recording(recording(0..100, (5.0, 15.0)));
        for start in (50..3_000).step_by(50) {
            stored.add_recording(recording(start..start + 100, (0.0, 2_000.0)));
        }
        let before = stored.clone();
        stored.add_recording(recording(2_950..3_050, (0.0, 2_000.0)));
        assert_eq!(stored, before);
        let curve = &stored.curves[0];
        assert_eq!(
            (curve.points.len(), curve.band),
            (POINTS_MAX, Some((5.0, 15.0)))
        );
        assert_eq!(curve.points[149].0, Timestamp(149_000));
        assert_eq!(curve.points[POINTS_MAX - 1].0, Timestamp(3_049_000));
        assert!(curve.points.contains(&(Timestamp(1_000_000), 900.0)));
        let mut gaps = curve
            .points
            .windows(2)
            .map(|two| two[1].0.since_ms(two[0].0));
        assert!(gaps.all(|gap_ms| gap_ms <= curve.step_ms));
    }
}
