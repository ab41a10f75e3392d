//! Finds the resource that a signal describes. It differs from the sender for Kubernetes events,
//! probes and metrics derived from traces.

use crate::intake::changes::log_attribute;
use crate::intake::measure::{probed_host, service_graph_endpoints};
use picket_core::ids::ServiceId;
use picket_core::signal::{LogRecord, MetricPoint, Resource, Signal};
use std::borrow::Cow;

/// Kinds of objects that own pods, with the attribute that names each.
const POD_OWNER_KINDS: [(&str, &str); 6] = [
    ("Deployment", "k8s.deployment.name"),
    ("ReplicaSet", "k8s.replicaset.name"),
    ("StatefulSet", "k8s.statefulset.name"),
    ("DaemonSet", "k8s.daemonset.name"),
    ("CronJob", "k8s.cronjob.name"),
    ("Job", "k8s.job.name"),
];

/// Attribute that holds the kind of a Kubernetes object that owns no pods. Such an object can be
/// matched to a workload only by its name.
pub(crate) const OTHER_OBJECT_KIND_ATTRIBUTE: &str = "k8s.object.kind";

/// Returns true if the resource is named after an object that may not belong to a workload.
pub(crate) fn is_non_workload_object(about: &Resource) -> bool {
    about
        .attributes
        .value(OTHER_OBJECT_KIND_ATTRIBUTE)
        .is_some()
}

/// The resource that a signal is about.
pub(crate) fn described_resource(signal: &Signal) -> Cow<'_, Resource> {
    let about = match signal {
        Signal::Log(log) => event_object_resource(log),
        Signal::Metric(point) => service_graph_endpoints(point)
            .map(|sides| resource_with_name(&point.resource, sides.measuring_service()))
            .or_else(|| probe_target_resource(point)),
        _ => None,
    };
    about.map_or_else(|| Cow::Borrowed(signal.resource()), Cow::Owned)
}

/// Returns the resource of the object that a Kubernetes event is about. The log record's own
/// resource may describe the Collector that forwarded it.
fn event_object_resource(log: &LogRecord) -> Option<Resource> {
    log_attribute(log, "k8s.event.reason")?;
    let (kind, name) = (
        log_attribute(log, "k8s.object.kind")?,
        log_attribute(log, "k8s.object.name")?,
    );
    let sent = &log.resource;
    let namespace = log
        .attributes
        .value("k8s.namespace.name")
        .unwrap_or(&sent.service.namespace);
    let service = ServiceId {
        cluster: sent.service.cluster.clone(),
        namespace: namespace.replace('/', "_"),
        name: String::new(),
    };
    let mut about = Resource {
        service,
        version: sent.version.clone(),
        ..Resource::default()
    };
    match kind {
        "Pod" => {
            about.pod = Some(name.to_owned());
            about.attributes.extend(
                log_attribute(log, "k8s.object.uid")
                    .map(|uid| ("k8s.pod.uid".to_owned(), uid.to_owned())),
            );
        }
        "Node" => about.node = Some(name.to_owned()),
        _ => match POD_OWNER_KINDS.iter().find(|(owner, _)| *owner == kind) {
            Some((_, key)) => about
                .attributes
                .extend([((*key).to_owned(), name.to_owned())]),
            // Other objects usually, but not always, have the name of their workload.
            None => {
                name.clone_into(&mut about.service.name);
                about
                    .attributes
                    .insert(OTHER_OBJECT_KIND_ATTRIBUTE.to_owned(), kind.to_owned());
            }
        },
    }
    Some(about)
}

/// Returns the resource of a program that an OpenTelemetry Collector connector identifies only by
/// its service name.
fn resource_with_name(sent: &Resource, name: &str) -> Resource {
    let service = ServiceId {
        name: name.to_owned(),
        ..sent.service.clone()
    };
    Resource {
        service,
        ..Resource::default()
    }
}

/// Returns the target of a certificate probe that belongs to no service.
fn probe_target_resource(point: &MetricPoint) -> Option<Resource> {
    let sent = &point.resource;
    let host = probed_host(point).filter(|_| sent.service.name.is_empty() && sent.pod.is_none())?;
    let mut labels = host.splitn(3, '.');
    match (labels.next(), labels.next(), labels.next()) {
        (Some(name), Some(namespace), Some(domain))
            if domain == "svc" || domain.starts_with("svc.") =>
        {
            let service = ServiceId {
                cluster: sent.service.cluster.clone(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            };
            Some(Resource {
                service,
                ..Resource::default()
            })
        }
        _ => Some(resource_with_name(sent, host)),
    }
}
