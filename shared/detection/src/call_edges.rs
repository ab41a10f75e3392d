//! Derives calls from the signals of one side only. This adds databases, third parties and programs
//! without traces to the service graph.

use crate::detector::Detector;
use crate::directory::subject;
use crate::measure::{CallSide, Meaning, Peer, graph_sides, meaning, span_call};
use picket_core::ids::ServiceId;
use picket_core::signal::{Resource, Signal};
use std::net::IpAddr;

impl Detector {
    /// Returns caller and callee, if the callee can be identified with certainty.
    #[must_use]
    pub fn call_of(&self, signal: &Signal) -> Option<(ServiceId, ServiceId)> {
        let caller = || self.resolve(&subject(signal)).ok();
        match signal {
            Signal::Metric(point) => {
                if let Some(sides) = graph_sides(point) {
                    let of = |name: &str| {
                        let service = ServiceId {
                            name: name.to_owned(),
                            ..point.resource.service.clone()
                        };
                        self.resolve(&Resource {
                            service,
                            ..Resource::default()
                        })
                        .ok()
                    };
                    return Some((of(sides.client)?, of(sides.server)?));
                }
                let Meaning::Calls(calls) = meaning(point) else {
                    return None;
                };
                let peer = calls.peer.filter(|_| calls.side == CallSide::Sent)?;
                let caller = caller()?;
                Some((
                    caller.clone(),
                    self.unambiguous_callee(&caller, peer, false)?,
                ))
            }
            Signal::Span(span) => {
                let call = span_call(span).filter(|call| call.side == CallSide::Sent)?;
                let caller = caller()?;
                Some((
                    caller.clone(),
                    self.unambiguous_callee(&caller, call.peer?, call.to_store)?,
                ))
            }
            // A response flows from callee to caller.
            Signal::Flow(flow)
                if flow
                    .resource
                    .attributes
                    .get("direction")
                    .is_some_and(|direction| direction == "response") =>
            {
                None
            }
            Signal::Flow(flow) if flow.peer.name.is_empty() => None,
            Signal::Flow(flow) => Some((
                caller()?,
                self.resolve(&Resource {
                    service: flow.peer.clone(),
                    ..Resource::default()
                })
                .ok()?,
            )),
            Signal::Log(_) | Signal::Event(_) => None,
        }
    }

    /// Identifies a callee, unless it is ambiguous. A configured service name may belong to any
    /// namespace, so the callee's own spans must identify it. Pod addresses are reused.
    fn unambiguous_callee(
        &self,
        caller: &ServiceId,
        peer: Peer<'_>,
        is_store: bool,
    ) -> Option<ServiceId> {
        let text = peer.callee()?;
        let callee = self.callee(caller, text);
        let is_known = self.has_seen(&callee) || self.is_registered_workload(&callee);
        let is_outside = callee.namespace.is_empty() && text.parse::<IpAddr>().is_err();
        let is_sure = is_store || (matches!(peer, Peer::Host(..)) && (is_known || is_outside));
        (is_sure && &callee != caller).then_some(callee)
    }
}
