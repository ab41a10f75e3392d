//! Passes each signal to the parts of the observer that read telemetry. Nothing here is generic,
//! so that this code is optimised with this crate and not with its user.

use crate::activity::ActivityPublisher;
use crate::containment::SuspectPod;
use crate::isolated::IsolatedPods;
use picket_core::graph::ServiceGraph;
use picket_core::ids::EntryId;
use picket_core::signal::{Signal, SignalBatch};
use picket_core::time::Timestamp;
use picket_detection::edges::CallEdgeFinder;
use picket_detection::intake::BacklogTicker;
use picket_detection::{Detector, SignedAlerts};
use std::collections::BTreeMap;

pub(super) struct SignalReaders<'a> {
    pub detector: &'a mut Detector,
    pub edges: &'a mut CallEdgeFinder,
    pub graph: &'a mut ServiceGraph,
    pub signed: &'a mut SignedAlerts,
    pub suspects: &'a mut BTreeMap<EntryId, SuspectPod>,
    pub isolated: &'a mut IsolatedPods,
    pub activity: &'a mut Option<ActivityPublisher>,
    pub newest: &'a mut Option<Timestamp>,
    pub newest_of_container: &'a mut Option<Timestamp>,
    /// Set while old telemetry is read.
    pub backlog: Option<BacklogTicker>,
    pub now: Timestamp,
}

impl SignalReaders<'_> {
    pub fn observe(&mut self, signal: &Signal) {
        self.note_time(signal);
        if let Some(backlog) = &mut self.backlog
            && let Some(at) = backlog.advance(signal.at())
        {
            self.detector.tick(at);
        }
        self.detector.observe(signal);
        self.signed.observe(signal);
        self.edges.observe(signal, self.graph, self.detector);
        if let Signal::Flow(flow) = signal {
            let suspects = self.suspects.values_mut();
            let ungraded = suspects.filter_map(|suspect| suspect.check.watch.as_mut());
            self.isolated
                .observe(flow, ungraded, self.detector, self.now);
        }
        if let Some(activity) = self.activity {
            activity.observe(signal, self.detector);
        }
    }

    fn note_time(&mut self, signal: &Signal) {
        let at = Some(signal.at());
        let is_of_container =
            matches!(signal, Signal::Metric(point) if point.name == "container.memory.working_set");
        let is_new = at > *self.newest || (is_of_container && at > *self.newest_of_container);
        let attributes = &signal.resource().attributes;
        // Flows do not show the agents that a workload's pods have a problem.
        if is_new
            && !matches!(signal, Signal::Flow(_))
            && attributes.value(SignalBatch::SOURCE_ATTRIBUTE).is_none()
        {
            *self.newest = at.max(*self.newest);
            if is_of_container {
                *self.newest_of_container = at.max(*self.newest_of_container);
            }
        }
    }
}
