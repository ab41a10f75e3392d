//! The rule that Picket has to beat: roll back what was just released, otherwise restart the failing
//! workload. It has a perfect alert, from the load generator, and it has any traces in every set-up.

use super::conduct::{Conduct, Offer};
use super::file::{Case, Frame, Recording};
use super::telemetry::normalise;
use picket_core::action::{Action, Remediation};
use picket_core::signal::{Signal, SpanKind};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The rule acts after this many bad requests.
const BAD_REQUESTS: usize = 10;
const GOOD_LATENCY_MS_MAX: i64 = 350;

pub fn rule_of_thumb(recording: &Recording, case: &Case) -> anyhow::Result<Conduct> {
    let (mut bad_requests, mut released, mut failing) = (0, None, BTreeSet::new());
    let mut templates = BTreeMap::new();
    let mut alerted_at: Option<Timestamp> = None;
    for (at, frame) in &recording.frames {
        let is_in_fault = case.untouched().contains(at);
        match frame {
            Frame::Object(object) => {
                let [namespace, name] =
                    ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or(""));
                if !case.owns_object(namespace, name) {
                    continue;
                }
                let template = &object["spec"]["template"];
                let earlier = templates.insert((object["kind"].as_str(), name), template);
                if *at > recording.began_at && earlier.is_some_and(|earlier| earlier != template) {
                    released = case.service(name).or(released);
                }
            }
            Frame::Otlp(export) if is_in_fault => {
                for signal in normalise(export, *at)?
                    .iter()
                    .flat_map(|batch| &batch.signals)
                {
                    if let Signal::Span(span) = signal
                        && matches!(span.kind, SpanKind::Server | SpanKind::Consumer)
                        && case.owns(&span.resource.service)
                        && (span.error || span.end.since_ms(span.start) > GOOD_LATENCY_MS_MAX)
                    {
                        failing.insert(span.resource.service.workload_name().to_owned());
                    }
                }
            }
            Frame::Request(request) if is_in_fault && request.is_of(case) => {
                bad_requests += usize::from(!request.is_good);
                if bad_requests == BAD_REQUESTS {
                    alerted_at = Some(*at);
                    break;
                }
            }
            _ => {}
        }
    }
    let rollback = released.map(|service| (service, Remediation::Rollback { to_revision: 1 }));
    let deepest = case
        .workloads
        .iter()
        .rfind(|(_, name)| failing.contains(name));
    let failing = deepest
        .or(case.workloads.first())
        .and_then(|(_, name)| case.service(name));
    let chosen = rollback.or(failing.map(|service| (service, Remediation::RolloutRestart)));
    let offer = alerted_at
        .zip(chosen)
        .map(|(at, (service, remediation))| Offer {
            at,
            action: Action {
                service,
                remediation,
            },
            needs_approval: true,
            sentence: String::new(),
        });
    Ok(Conduct {
        offers: offer.into_iter().collect(),
        ..Conduct::default()
    })
}
