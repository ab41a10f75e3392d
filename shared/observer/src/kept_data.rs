//! Adds to the facts of each service what other objects and its telemetry say about its data.

use super::Observer;
use picket_core::facts::ServiceFacts;
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus, ClusterReader, Coordinator, Readings};
use std::collections::{BTreeMap, BTreeSet};

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) fn attest_data(
        &self,
        services: &mut BTreeMap<ServiceId, ServiceFacts>,
        readings: &BTreeMap<ServiceId, Readings>,
    ) {
        let database_clients: BTreeSet<_> = readings
            .iter()
            .filter(|(_, known)| known.wiring.as_ref().is_some_and(|own| own.is_database))
            .flat_map(|(id, _)| self.graph.callers(id))
            .collect();
        for (id, facts) in services {
            let known = readings.get(id);
            let mut data = std::mem::take(&mut facts.data);
            if let Some(wiring) = known.and_then(|known| known.wiring.as_deref()) {
                data = wiring.data.clone().unwrap_or(data);
                data.is_volatile_store |= !wiring.has_lasting_volume
                    && !wiring.is_proxy
                    && self.detector.has_store_exporter(id);
            }
            data.may_migrate |= database_clients.contains(id);
            data.autoscaler_min = known.and_then(|known| Some(known.autoscaler.as_ref()?.min));
            facts.data = data.reduced();
        }
    }
}
