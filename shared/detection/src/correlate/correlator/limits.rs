//! Keeps the number of open incidents within its limits. The least severe one gives way.

use super::tracked::TrackedIncident;
use super::{Correlator, IncidentEvent};
use crate::detector::limits::Limit;
use picket_core::blind_spot::BlindSpot;
use picket_core::time::Timestamp;
use std::cmp::Reverse;

impl Correlator {
    /// Returns the limits at which an incident has lately given way.
    #[must_use]
    pub fn blind_spots(&self, now: Timestamp) -> Vec<BlindSpot> {
        self.limits.blind_spots(now)
    }

    /// Returns false if `new` is the one that gives way. Among equals that is the newest, so that
    /// incidents do not take turns.
    pub(super) fn make_room_for(
        &mut self,
        new: &TrackedIncident,
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) -> bool {
        let limits = [
            (
                Limit::IncidentsOfService,
                self.settings.max_incidents_per_service,
            ),
            (Limit::Incidents, self.settings.max_incidents),
        ];
        for (limit, max) in limits {
            let rivals = self.open.iter().enumerate().filter(|(_, open)| {
                if limit == Limit::IncidentsOfService {
                    return open.incident.service == new.incident.service;
                }
                open.incident.agent == new.incident.agent
                    && (!open.awaits_recovery
                        || now.since_ms(open.last_active) < self.settings.quiet_ms)
            });
            if rivals.clone().count() < max {
                continue;
            }
            let least = rivals
                .map(|(place, open)| (open.gravity, Reverse(place)))
                .min();
            let Some((_, Reverse(place))) = least.filter(|(least, _)| *least < new.gravity) else {
                self.record_loss(limit, new, now);
                return false;
            };
            let least = self.open.remove(place);
            self.record_loss(limit, &least, now);
            self.give_way(least, now, events);
        }
        true
    }

    fn record_loss(&mut self, limit: Limit, lost: &TrackedIncident, now: Timestamp) {
        if self
            .settings
            .agent
            .is_none_or(|own| own == lost.incident.agent)
        {
            self.limits.record(limit, now, &lost.incident.service);
        }
    }

    fn give_way(
        &mut self,
        mut open: TrackedIncident,
        now: Timestamp,
        events: &mut Vec<IncidentEvent>,
    ) {
        let opened = events.iter().position(
            |event| matches!(event, IncidentEvent::Opened(new) if new.id == open.incident.id),
        );
        // Nobody has heard yet of an incident from this round.
        if let Some(place) = opened {
            events.remove(place);
        } else {
            open.has_lost_evidence = true;
            events.push(self.resolve(open, now));
        }
    }

    /// Shows the anomalies of an incident without room in another one of its service, if there is one.
    pub(super) fn add_to_incident_of_service(&mut self, refused: TrackedIncident) {
        let open = self.open.iter_mut();
        let of_service = open.filter(|open| open.incident.service == refused.incident.service);
        if let Some(open) = of_service.min_by_key(|open| open.subject.is_some()) {
            open.add_anomalies(refused.members.into_values().collect());
        }
    }
}
