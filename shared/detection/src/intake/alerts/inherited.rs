//! The alerts that fired before a restart, and whose notifications the bus no longer has. They
//! count as firing until their sender says more.

use super::meaning::is_heartbeat;
use super::{ALERTS_MAX, EXPIRY_MS};
use picket_core::anomaly::Anomaly;
use picket_core::ids::ServiceId;
use picket_core::signal::LogRecord;
use picket_core::time::Timestamp;

#[derive(Clone, Debug, Default)]
pub(crate) struct InheritedAlerts {
    unheard: Vec<Anomaly>,
    /// The bus has every notification from this time on.
    oldest_heard: Option<Timestamp>,
}

impl InheritedAlerts {
    pub fn add(&mut self, anomaly: &Anomaly) {
        let is_lost = self.oldest_heard.is_none_or(|at| anomaly.last_seen < at);
        if anomaly.alert.is_some() && is_lost && self.unheard.len() < ALERTS_MAX {
            self.unheard.push(anomaly.clone());
        }
    }

    /// Forgets the alerts about which this notification, or the later ones, tell the truth.
    pub(super) fn hear(&mut self, log: &LogRecord, name: &str, workload: Option<&ServiceId>) {
        self.oldest_heard = Some(self.oldest_heard.map_or(log.at, |at| at.min(log.at)));
        let named = &log.resource.service;
        let is_about = |anomaly: &Anomaly| {
            // The pod may be gone, and an alert about a volume claim names no workload.
            let object = named.name.split_once('/').map(|(_, object)| object);
            let is_part = (anomaly.pod.is_some() && anomaly.pod == log.resource.pod)
                || (object.is_some() && anomaly.object.as_deref() == object);
            is_heartbeat(name)
                || workload == Some(&anomaly.service)
                || (is_part && anomaly.service.namespace == named.namespace)
        };
        self.unheard.retain(|anomaly| {
            anomaly.last_seen <= log.at
                && !(anomaly.alert.as_deref() == Some(name) && is_about(anomaly))
        });
    }

    pub fn may_still_fire(&self, anomaly: &Anomaly, now: Timestamp) -> bool {
        let is_same = |known: &Anomaly| {
            (&known.service, known.alert.as_deref(), &known.object)
                == (&anomaly.service, anomaly.alert.as_deref(), &anomaly.object)
        };
        anomaly.alert.is_some()
            && now.since_ms(anomaly.last_seen) <= EXPIRY_MS
            && self.unheard.iter().any(is_same)
    }
}
