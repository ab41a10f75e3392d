//! Finds what is new in the logs around a harm, and publishes it as redacted patterns.

mod novelty;
mod reading;
mod schedule;
#[cfg(test)]
mod tests;
mod wanted;

pub(super) use novelty::outline;
pub(super) use schedule::LogSchedule;

use super::{Observer, mark_if_due};
use picket_core::anomaly::Anomaly;
use picket_core::harm::{BUDGET_BURNING, WORK_UNDONE};
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus, PodLogSource};
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use picket_core::topics;
use std::sync::Arc;
use wanted::{CHRONIC_MS, Sufferer, wanted_workloads};

const PLAN_INTERVAL_MS: i64 = 1_000;
/// A symptom that has done no harm for this long is no reason to read logs.
const UNCONFIRMED_MS_MAX: i64 = 5 * 60_000;

impl<B: Bus, C, R> Observer<B, C, R> {
    /// Also publishes what is new in the logs of running pods. Without a source, none is requested.
    #[must_use]
    pub fn with_logs(mut self, source: Option<Arc<dyn PodLogSource>>) -> Self {
        self.logs = source.map(LogSchedule::new);
        self
    }

    pub(super) async fn follow_logs(&mut self, now: Timestamp) {
        self.start_reading_logs(now);
        let Some(logs) = &mut self.logs else { return };
        let (results, mut puts) = (logs.take_results(), Vec::new());
        for one in &results {
            puts.push(topics::LOGS.of_service(&one.service).put(&self.bus, one));
        }
        let answers = futures::future::join_all(puts).await;
        for (one, answer) in results.iter().zip(answers) {
            // The next reading publishes the same patterns again.
            if let Err(error) = answer {
                logs.note_failure(&one.service, error.to_string());
            }
        }
        self.triggers.keep_logs(results, now);
    }

    fn start_reading_logs(&mut self, now: Timestamp) {
        let (Some(logs), Some(known)) = (&mut self.logs, &self.known) else {
            return;
        };
        if !mark_if_due(&mut logs.planned_at, now, PLAN_INTERVAL_MS) {
            return;
        }
        let is_harm = |one: &&Anomaly| {
            let symptom = one.symptom;
            (has_impact(symptom) || WORK_UNDONE.contains(&symptom) || symptom == BUDGET_BURNING)
                && (!one.is_harmless() || now.since_ms(one.onset) < UNCONFIRMED_MS_MAX)
        };
        let own = self.active.iter().filter(is_harm);
        let anomalies = own.chain(self.problems.anomalies_of_agents());
        let mut sufferers = Vec::from_iter(anomalies.map(|one| Sufferer {
            service: &one.service,
            peer: one.peer.as_ref(),
            onset: one.onset,
            leaves_work_undone: WORK_UNDONE.contains(&one.symptom),
        }));
        // A proxy cannot tell which of the workloads behind a Service has failed, but their logs can.
        let siblings = sufferers
            .iter()
            .map(|one| (self.detector.siblings(one.service), one.onset));
        let siblings: Vec<_> = siblings.collect();
        for (workloads, onset) in &siblings {
            sufferers.extend(workloads.iter().map(|service| Sufferer {
                service,
                peer: None,
                onset: *onset,
                leaves_work_undone: false,
            }));
        }
        let problems = self.listed_problems.iter().flatten();
        let problems =
            problems.filter(|one| !one.has_ended && now.since_ms(one.since) < CHRONIC_MS);
        sufferers.extend(problems.map(|one| Sufferer {
            service: &one.workload,
            peer: None,
            onset: one.since,
            leaves_work_undone: false,
        }));
        let workloads = known.services.keys().map(|id| {
            let readings = self.published.readings(id);
            (id, readings.and_then(|known| known.wiring.as_deref()))
        });
        let wanted = wanted_workloads(&sufferers, &self.graph, workloads, now);
        let requests = |id: &ServiceId| self.detector.clues(id, &self.graph, now).pods;
        logs.start_due(&wanted, requests, now);
    }
}
