//! Derives calls between services from the telemetry of only the caller or only the callee. This
//! adds databases, third parties and programs without traces to the service graph.

use crate::attribution::directory::described_resource;
use crate::detector::Detector;
use crate::intake::measure::{CallSide, Peer, sent_calls, service_graph_endpoints, span_call};
use picket_core::ids::ServiceId;
use picket_core::signal::{Resource, Signal};
use std::net::IpAddr;

impl Detector {
    /// Returns caller and callee, if the callee can be identified with certainty.
    #[must_use]
    pub fn caller_and_callee(&self, signal: &Signal) -> Option<(ServiceId, ServiceId)> {
        let caller = || self.resolve_workload(&described_resource(signal)).ok();
        match signal {
            Signal::Metric(point) => {
                if let Some(sides) = service_graph_endpoints(point) {
                    let of = |name: &str| {
                        let service = ServiceId {
                            name: name.to_owned(),
                            ..point.resource.service.clone()
                        };
                        self.resolve_workload(&Resource {
                            service,
                            ..Resource::default()
                        })
                        .ok()
                    };
                    return Some((of(sides.client)?, of(sides.server)?));
                }
                let peer = sent_calls(point)?.peer?;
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
                if flow.resource.attributes.value("direction") == Some("response") =>
            {
                None
            }
            // The probe's flows have no names, and the source of OBI's TCP statistics may be the
            // server.
            Signal::Flow(flow) if flow.peer.name.is_empty() || flow.tcp.is_some() => None,
            Signal::Flow(flow) => Some((
                caller()?,
                self.resolve_workload(&Resource {
                    service: flow.peer.clone(),
                    ..Resource::default()
                })
                .ok()?,
            )),
            Signal::Log(_) | Signal::Event(_) => None,
        }
    }

    /// Returns the caller and the host, with its port if known, if the signal shows failed calls.
    pub(crate) fn caller_and_failed_host(&self, signal: &Signal) -> Option<(ServiceId, String)> {
        let peer = match signal {
            Signal::Span(span) => span_call(span).filter(|call| call.failed)?.peer?,
            Signal::Metric(point) => sent_calls(point).filter(|calls| calls.failed)?.peer?,
            Signal::Flow(flow) => return self.failed_connection_host(flow),
            _ => return None,
        };
        let name = peer.callee_name()?;
        let host = match peer {
            Peer::Host(_, port) if !port.is_empty() => format!("{name}:{port}"),
            _ => name.to_owned(),
        };
        let caller = self.resolve_workload(&described_resource(signal)).ok()?;
        Some((caller, host))
    }

    /// Identifies a callee, unless it is ambiguous. A configured service name may belong to any
    /// namespace, so the callee's own spans must identify it. Pod addresses are reused.
    fn unambiguous_callee(
        &self,
        caller: &ServiceId,
        peer: Peer<'_>,
        is_store: bool,
    ) -> Option<ServiceId> {
        let text = peer.callee_name()?;
        let callee = self.resolve_callee(caller, text);
        let is_known = self.has_seen(&callee) || self.is_registered_workload(&callee);
        let is_outside = callee.namespace.is_empty() && text.parse::<IpAddr>().is_err();
        let is_sure = is_store || (matches!(peer, Peer::Host(..)) && (is_known || is_outside));
        (is_sure && &callee != caller).then_some(callee)
    }
}
