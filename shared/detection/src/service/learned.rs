//! Saves and restores what has been learned about a service.

use super::ServiceState;
use crate::detector::learned::LearnedServiceState;

impl ServiceState {
    pub fn learned_state(&self) -> LearnedServiceState {
        LearnedServiceState {
            format: LearnedServiceState::FORMAT,
            series: self
                .series
                .values()
                .chain(self.span_series.values())
                .map(|series| (series.name.clone(), series.learned_state()))
                .collect(),
            idle: Some(self.requests.clone()),
        }
    }

    /// Restores the parts of `stored` for which telemetry has arrived and removes them from
    /// `stored`. The other parts stay there for a later call.
    pub fn restore(&mut self, stored: &mut LearnedServiceState) {
        for series in self
            .series
            .values_mut()
            .chain(self.span_series.values_mut())
        {
            if let Some(learned) = stored.series.remove(&series.name) {
                series.restore(&learned);
            }
        }
        if let Some(idle) = stored
            .idle
            .take_if(|idle| self.requests.has_caught_up_with(idle))
        {
            self.requests.resume_from(&idle);
        }
    }
}
