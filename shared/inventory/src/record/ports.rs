//! The ports on which a pod is known to listen.

use crate::fields::{array_at, str_at, string_at, u32_at};
use serde_json::Value;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodPorts {
    known: Vec<Port>,
    /// True if every regular container declares a port. It may still listen on others.
    pub are_declared: bool,
}

#[derive(Clone, Debug, PartialEq)]
struct Port {
    name: String,
    number: u32,
    /// `None` for TCP.
    protocol: Option<String>,
}

fn protocol_of(port: &Value) -> Option<&str> {
    str_at(port, "/protocol").filter(|protocol| *protocol != "TCP")
}

impl PodPorts {
    /// Reads the ports that the containers of a pod's `spec` declare, or on which they are probed.
    pub fn read(spec: &Value) -> Self {
        let regular = array_at(spec, "/containers");
        let sidecars = array_at(spec, "/initContainers").iter();
        let sidecars = sidecars.filter(|container| container["restartPolicy"] == "Always");
        let mut known = Vec::new();
        for container in regular.iter().chain(sidecars) {
            let declared = array_at(container, "/ports").iter();
            let declared = declared.map(|port| (port, "/containerPort"));
            let probed = ["readinessProbe", "livenessProbe", "startupProbe"]
                .into_iter()
                .flat_map(|probe| ["httpGet", "tcpSocket", "grpc"].map(|by| &container[probe][by]))
                .map(|handler| (handler, "/port"));
            known.extend(declared.chain(probed).filter_map(|(port, number)| {
                Some(Port {
                    number: u32_at(port, number)?,
                    name: string_at(port, "/name"),
                    protocol: protocol_of(port).map(ToOwned::to_owned),
                })
            }));
        }
        known.dedup();
        known.shrink_to_fit();
        let declares = |container| !array_at(container, "/ports").is_empty();
        Self {
            known,
            are_declared: regular.iter().all(declares) && !regular.is_empty(),
        }
    }

    /// Returns the name or number to which an entry of a Service's `spec.ports` sends requests.
    pub fn target_of(service_port: &Value) -> &Value {
        match &service_port["targetPort"] {
            Value::Null => &service_port["port"],
            target => target,
        }
    }

    /// Returns true if the pod has the target of an entry of a Service's `spec.ports`.
    pub fn serve(&self, service_port: &Value) -> bool {
        let target = Self::target_of(service_port);
        self.known.iter().any(|port| {
            (*target == port.number || *target == port.name)
                && port.protocol.as_deref() == protocol_of(service_port)
        })
    }
}
