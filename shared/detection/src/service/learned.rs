//! Saves and restores what has been learned about a service.

use super::ServiceState;
use crate::learned::Learned;

impl ServiceState {
    pub fn learned(&self) -> Learned {
        Learned {
            format: Learned::FORMAT,
            series: self
                .series()
                .map(|series| (series.name.clone(), series.learned()))
                .collect(),
            idle: Some(self.requests.clone()),
        }
    }

    /// Restores the parts of `stored` for which telemetry has arrived and removes them from
    /// `stored`. The other parts stay there for a later call.
    pub fn restore(&mut self, stored: &mut Learned) {
        for series in self.series.values_mut() {
            if let Some(learned) = stored.series.remove(&series.name) {
                series.restore(&learned);
            }
        }
        if let Some(idle) = stored.idle.take_if(|idle| self.requests.has_reached(idle)) {
            self.requests.resume(&idle);
        }
    }
}
