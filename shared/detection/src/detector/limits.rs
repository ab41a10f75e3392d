//! The limits at which detection loses data, and what helps.

use picket_core::blind_spot::{BlindSpot, REPORTED_FOR_MS};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::fmt::Display;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    Services,
    Pods,
    Buckets,
    Counters,
    Series,
    Events,
    Gauges,
    Alerts,
    Incidents,
    IncidentsOfService,
    Connections,
    Graph,
    RemoteWrite,
    Unreadable,
    Objectives,
    Future,
}

impl Limit {
    /// Returns its name, what is lost, and what helps.
    const fn words(self) -> [&'static str; 3] {
        const FEWER_SERIES: &str =
            "Raise detection.series_max, or remove attributes with many values, such as URLs.";
        match self {
            Self::Services => [
                "services",
                "There are too many services, so some are not watched",
                "Raise detection.services_max.",
            ],
            Self::Pods => [
                "pods",
                "A service has too many pods or processes, so its figures come from a part of them",
                "Raise detection.series_max, or send k8s.pod.name with its telemetry.",
            ],
            Self::Buckets => [
                "request_buckets",
                "A pod has too many series of requests, so its percentiles leave some out; all failures still count",
                FEWER_SERIES,
            ],
            Self::Counters => [
                "request_counters",
                "A pod has far too many series of requests, so some requests are not counted, successful ones first",
                FEWER_SERIES,
            ],
            Self::Series => [
                "series",
                "A service has too many dependencies, queues, volumes, certificates or objectives, so some are not watched",
                "Raise detection.series_max.",
            ],
            Self::Events => [
                "events",
                "A service has too many kinds of events at once, so further kinds are left out",
                "Turn off the noisiest rules of the security sensor.",
            ],
            Self::Gauges => [
                "gauges",
                "A service has over 100 gauges that Picket does not know, so further ones add no evidence to incidents",
                "Filter out the gauges that say nothing about its health.",
            ],
            Self::Alerts => [
                "alerts",
                "Too many alerts fire at once, so the least severe open no incident",
                "Route fewer alerts to Picket.",
            ],
            Self::Incidents => [
                "incidents",
                "Too many incidents are open, so the least severe problems have none and do not page",
                "Repair or accept the open incidents, or route fewer alerts to Picket.",
            ],
            Self::IncidentsOfService => [
                "incidents_of_service",
                "A service has too many open incidents, so its least severe problems have none of their own",
                "Raise detection.correlation_engine.max_incidents_per_service.",
            ],
            Self::Connections => [
                "connections",
                "There are too many connections, so some are not watched",
                "Look for a workload that scans addresses or ports.",
            ],
            Self::Graph => [
                "service_graph",
                "The service graph is full, so calls of further services are unknown",
                "Look for telemetry that has an id in service.name or in a host's name.",
            ],
            Self::RemoteWrite => [
                "remote_write",
                "Remote write sends too many series, so some are left out, buckets of latency first",
                "Set prometheus_url instead, so that Prometheus sums them.",
            ],
            Self::Unreadable => [
                "unreadable_telemetry",
                "Some telemetry on the bus cannot be read",
                "Upgrade all of Picket's components to one release.",
            ],
            Self::Future => [
                "future_telemetry",
                "Some measurements were left out, because their time is far ahead of Picket's clock",
                "Synchronise the clocks of the senders' and Picket's nodes, for example with NTP.",
            ],
            Self::Objectives => [
                "unmatched_objectives",
                "An error budget belongs to no workload or Service that Picket knows, so it does not count",
                "Name the workload in Sloth's `service`, or in the labels pyrra.dev/service and pyrra.dev/namespace of Pyrra's objective.",
            ],
        }
    }
}

/// When each limit last lost data, and of what.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReachedLimits(BTreeMap<Limit, (Timestamp, String)>);

impl ReachedLimits {
    /// `example` may be empty.
    pub fn record(&mut self, limit: Limit, at: Timestamp, example: impl Display) {
        if self.0.get(&limit).is_none_or(|(last, _)| *last != at) {
            self.0.insert(limit, (at, example.to_string()));
        }
    }

    pub fn blind_spots(&self, now: Timestamp) -> Vec<BlindSpot> {
        let recent = (self.0.iter()).filter(|(_, (at, _))| now.since_ms(*at) < REPORTED_FOR_MS);
        let spots = recent.map(|(limit, (_, example))| {
            let [kind, lost, fix] = limit.words();
            let what = match example.as_str() {
                "" => format!("{lost}."),
                _ => format!("{lost} ({example})."),
            };
            BlindSpot {
                // Most exporters have that many gauges, and an objective may be a whole team's.
                is_notice: matches!(limit, Limit::Gauges | Limit::Objectives),
                ..BlindSpot::new(kind, what, fix)
            }
        });
        spots.collect()
    }
}
