//! Carries blind spots in the components' reports, and merges those of several processes.

use super::{PartReport, PartState, SILENT_AFTER_MS};
use crate::action::Digest;
use crate::blind_spot::BlindSpot;
use crate::time::Timestamp;
use std::collections::BTreeMap;

/// With these limits, a report fits into a message of the bus.
const SPOTS_MAX: usize = 256;
const KIND_CHARS_MAX: usize = 64;
const SENTENCE_CHARS_MAX: usize = 450;
const REPLICAS_MAX: usize = 64;

impl PartReport {
    /// Replaces the blind spots. A component of one cluster can speak only for that cluster.
    pub fn set_blind_spots(&mut self, mut spots: Vec<BlindSpot>) {
        if spots.len() > SPOTS_MAX {
            spots.sort_by_key(|spot| spot.is_notice);
            let is_notice = spots[SPOTS_MAX - 1].is_notice;
            spots.truncate(SPOTS_MAX - 1);
            let what = "There are more blind spots than Picket can list.";
            spots.push(BlindSpot {
                is_notice,
                ..BlindSpot::new("more", what, "Fix the listed ones to see the others.")
            });
        }
        for spot in &mut spots {
            if let Some(cluster) = self.part.cluster() {
                spot.cluster = Some(cluster.clone());
            }
            shorten(&mut spot.kind, KIND_CHARS_MAX);
            shorten(&mut spot.what, SENTENCE_CHARS_MAX);
            shorten(&mut spot.fix, SENTENCE_CHARS_MAX);
        }
        self.blind_spots = spots;
    }

    /// Returns the topic on which a process also reports while it has blind spots. On the shared
    /// topic, another replica could replace its report before anyone has read it. A short digest
    /// bounds the number of topics that restarts leave behind.
    #[must_use]
    pub fn replica_topic(&self) -> String {
        let digest = Digest::of(self.instance.as_bytes());
        format!("{}.replica-{}", self.part.topic(), &digest.0[..2])
    }
}

/// Also replaces control characters, because commands print the text on a terminal.
fn shorten(text: &mut String, chars_max: usize) {
    *text = crate::visible::line(text).chars().take(chars_max).collect();
}

/// The blind spots of each process of one component, with the time of its last report.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaSpots(BTreeMap<String, (Timestamp, Vec<BlindSpot>)>);

impl ReplicaSpots {
    pub fn take_from(&mut self, report: &mut PartReport, now: Timestamp) {
        // The sender may not have kept to the limits.
        let sent = std::mem::take(&mut report.blind_spots);
        report.set_blind_spots(sent);
        let spots = std::mem::take(&mut report.blind_spots);
        self.0
            .retain(|_, (at, _)| now.since_ms(*at) < SILENT_AFTER_MS);
        let is_taken = match self.0.get(&report.instance) {
            Some((at, _)) => *at <= report.at,
            None => self.0.len() < REPLICAS_MAX,
        };
        if is_taken {
            self.0.insert(report.instance.clone(), (report.at, spots));
        }
    }

    pub fn shift_times(&mut self, ms: i64) {
        for (at, _) in self.0.values_mut() {
            *at = at.plus_ms(ms);
        }
    }

    pub fn current(&self, now: Timestamp) -> Vec<BlindSpot> {
        let all = self.0.values();
        let running = all.filter(|(at, _)| now.since_ms(*at) < SILENT_AFTER_MS);
        merge(running.map(|(_, spots)| spots.as_slice()))
    }
}

/// Returns the blind spots of all components, with the notices, sorted by cluster and kind.
#[must_use]
pub fn merged_blind_spots(states: &[PartState]) -> Vec<BlindSpot> {
    merge(states.iter().map(|state| state.blind_spots.as_slice()))
}

/// Processes that read the same telemetry meet the same limit, but count differently. So the first
/// that reports a kind in a cluster speaks for all.
fn merge<'a>(reports: impl Iterator<Item = &'a [BlindSpot]>) -> Vec<BlindSpot> {
    let (mut speakers, mut merged) = (BTreeMap::new(), Vec::new());
    for (index, spots) in reports.enumerate() {
        for spot in spots {
            let key = (&spot.cluster, &spot.kind, spot.is_notice);
            if *speakers.entry(key).or_insert(index) == index {
                merged.push(spot.clone());
            }
        }
    }
    merged.sort_unstable();
    merged.dedup();
    merged
}
