//! Converts the metrics of workloads, volumes, nodes, databases, queues and service level
//! objectives.

use super::expiring_map::{ENTRIES_MAX, ExpiringMap};
use super::sample::Sample;
use crate::attribution::directory::OTHER_OBJECT_KIND_ATTRIBUTE;
use crate::detector::{SECRET_ATTRIBUTE, SECRET_CHANGED_METRIC};
use crate::intake::measure::BURN_RATE_METRIC;
use crate::intake::measure::{read_queue, read_store};
use picket_core::ids::ServiceId;
use picket_core::keys::key_of;
use picket_core::signal::{MetricPoint, Resource};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maximum number of pods for which a volume is reported. All pods that share a volume see the same
/// values.
const PODS_PER_VOLUME_MAX: usize = 10;
/// Mount points that are ignored: disks that fill up by design or never change, and mounts that the
/// kubelet creates for pods.
const IGNORED_MOUNTS: [&str; 5] = [
    "/boot",
    "/snap",
    "/run",
    "/var/lib/kubelet",
    "/var/lib/containers",
];
const READ_ONLY_FILESYSTEMS: [&str; 3] = ["squashfs", "iso9660", "erofs"];

/// Meaning of a Prometheus series about a workload, volume, node, database, queue or SLO.
#[derive(Copy, Clone, Debug)]
pub(super) enum ObjectSeriesKind {
    /// Number of pods of a workload. The fields are the label with the workload's name, the
    /// attribute for that name, and the metric name.
    Pods(&'static str, &'static str, &'static str),
    /// A pod that uses a volume claim.
    VolumeUser,
    /// Capacity or available space of a volume, which is identified by its claim. The field is the
    /// metric name.
    Volume(&'static str),
    /// The version of a Secret. Only its changes are passed on.
    SecretVersion,
    /// Name of the node at an exporter's address.
    NodeName,
    /// Capacity or available space of a node's disk. The field is the metric name.
    NodeDisk(&'static str),
    /// Metric of a database. The field is the label that tells apart several on one server.
    Store(&'static str),
    /// Metric that only tells a store's state. The field lists the labels that say nothing about it.
    StoreState(&'static [&'static str]),
    /// Metric of a queue. The field lists the labels that say nothing about the queue.
    Queue(&'static [&'static str]),
    /// Sloth: burn rate of an error budget, as a multiple of the rate that the objective allows.
    BurnRate,
    /// Pyrra: the share of requests that must succeed.
    Objective,
    /// Pyrra: failed requests per second.
    Failed,
    /// Pyrra: requests per second.
    Total,
}

/// The latest values that Pyrra reported for one service level objective.
#[derive(Copy, Clone, Debug, Default)]
struct PyrraObjectiveValues {
    target: Option<f64>,
    failed: Option<(Timestamp, f64)>,
    total: Option<(Timestamp, f64)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ObjectMetricConverter {
    /// The time of the last report, by namespace, claim and pod.
    volume_users: BTreeMap<(String, String, String), Timestamp>,
    /// Node names by a hash of the address of the node's exporter.
    nodes: ExpiringMap<String>,
    objectives: ExpiringMap<PyrraObjectiveValues>,
    /// The versions of Secrets, by a hash of namespace and name.
    secrets: ExpiringMap<Option<f64>>,
}

impl ObjectMetricConverter {
    pub fn remove_older_than(&mut self, oldest: Timestamp) {
        self.volume_users.retain(|_, last| *last >= oldest);
        self.nodes.remove_older_than(oldest);
        self.objectives.remove_older_than(oldest);
        self.secrets.remove_older_than(oldest);
    }

    pub fn convert(
        &mut self,
        sample: &Sample<'_>,
        what: ObjectSeriesKind,
        points: &mut Vec<MetricPoint>,
    ) {
        match what {
            ObjectSeriesKind::Pods(label, attribute, name) => {
                let Some(workload) = sample.label(label) else {
                    return;
                };
                let mut resource =
                    sample.resource(sample.object_label("namespace").unwrap_or_default(), None);
                resource
                    .attributes
                    .insert(attribute.to_owned(), workload.to_owned());
                points.push(sample.gauge(resource, name, "{pod}", sample.value));
            }
            ObjectSeriesKind::VolumeUser => {
                if let (Some(claim), Some(pod)) = (
                    sample.label("persistentvolumeclaim"),
                    sample.object_label("pod"),
                ) {
                    let key = (
                        sample
                            .object_label("namespace")
                            .unwrap_or_default()
                            .to_owned(),
                        claim.to_owned(),
                        pod.to_owned(),
                    );
                    let users = &mut self.volume_users;
                    if users.len() < ENTRIES_MAX || users.contains_key(&key) {
                        let last = users.entry(key).or_insert(sample.at);
                        *last = sample.at.max(*last);
                    }
                }
            }
            ObjectSeriesKind::Volume(name) => self.convert_volume(sample, name, points),
            ObjectSeriesKind::SecretVersion => points.extend(self.convert_secret(sample)),
            ObjectSeriesKind::NodeName => {
                if let (Some(instance), Some(node)) =
                    (sample.label("instance"), sample.label("nodename"))
                    && let Some(known) = self.nodes.touch(key_of(instance), sample.at)
                {
                    node.clone_into(known);
                }
            }
            ObjectSeriesKind::NodeDisk(name) => points.extend(self.convert_node_disk(sample, name)),
            ObjectSeriesKind::Store(label) => {
                let mut point =
                    sample.gauge(database_resource(sample), sample.name, "", sample.value);
                point.attributes.extend(
                    sample
                        .label(label)
                        .map(|part| (label.to_owned(), part.to_owned())),
                );
                points.push(point);
            }
            ObjectSeriesKind::StoreState(ignored) => {
                let mut point =
                    sample.gauge(database_resource(sample), sample.name, "", sample.value);
                point.attributes = sample.labels_except(ignored);
                if read_store(&point).next().is_some() {
                    points.push(point);
                }
            }
            ObjectSeriesKind::Queue(ignored) => {
                let mut resource = database_resource(sample);
                if let (None, Some(instance)) = (&resource.pod, sample.label("instance")) {
                    let key = "service.instance.id".to_owned();
                    resource.attributes.insert(key, instance.to_owned());
                }
                let mut point = sample.gauge(resource, sample.name, "", sample.value);
                point.attributes = sample.labels_except(ignored);
                // The other series of these metrics would pass for unknown gauges.
                if ignored.is_empty() || read_queue(&point, &[]).is_some() {
                    points.push(point);
                }
            }
            ObjectSeriesKind::BurnRate => {
                if let Some(service) = sample.label("sloth_service") {
                    points.push(burn_rate_point(
                        sample,
                        service,
                        sample.label("sloth_slo"),
                        sample.value,
                    ));
                }
            }
            ObjectSeriesKind::Objective | ObjectSeriesKind::Failed | ObjectSeriesKind::Total => {
                points.extend(self.convert_objective(sample, what))
            }
        }
    }

    /// Emits a point for each pod that uses the volume. The kubelet's series contain only the
    /// claim.
    fn convert_volume(&self, sample: &Sample<'_>, name: &str, points: &mut Vec<MetricPoint>) {
        let Some(claim) = sample.label("persistentvolumeclaim") else {
            return;
        };
        let namespace = sample.object_label("namespace").unwrap_or_default();
        let users = self
            .volume_users
            .range((namespace.to_owned(), claim.to_owned(), String::new())..);
        let users = users
            .map(|(key, _)| key)
            .take_while(|(of, used, _)| of == namespace && used == claim);
        for (_, _, pod) in users.take(PODS_PER_VOLUME_MAX) {
            let mut point = sample.gauge(
                sample.resource(namespace, Some(pod)),
                name,
                "By",
                sample.value,
            );
            point.attributes.insert(
                "k8s.persistentvolumeclaim.name".to_owned(),
                claim.to_owned(),
            );
            points.push(point);
        }
    }

    fn convert_secret(&mut self, sample: &Sample<'_>) -> Option<MetricPoint> {
        let (namespace, name) = (sample.object_label("namespace")?, sample.label("secret")?);
        let known = self.secrets.touch(key_of((namespace, name)), sample.at)?;
        // Replicas of the exporter may lag behind each other, so only a higher version is new.
        let before = known.replace(known.map_or(sample.value, |old| old.max(sample.value)))?;
        (sample.value > before).then(|| {
            let resource = sample.resource(namespace, None);
            let mut point = sample.gauge(resource, SECRET_CHANGED_METRIC, "", 1.0);
            (point.attributes).insert(SECRET_ATTRIBUTE.to_owned(), name.to_owned());
            point
        })
    }

    fn convert_node_disk(&self, sample: &Sample<'_>, name: &str) -> Option<MetricPoint> {
        let mount = sample.label("mountpoint")?;
        let is_disk = sample
            .label("device")
            .is_some_and(|device| device.starts_with("/dev/"));
        let is_read_only = sample
            .label("fstype")
            .is_some_and(|kind| READ_ONLY_FILESYSTEMS.contains(&kind));
        let is_below = |folder: &str| {
            mount
                .strip_prefix(folder)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if !is_disk || is_read_only || IGNORED_MOUNTS.iter().any(|folder| is_below(folder)) {
            return None;
        }
        let node = self.nodes.get(key_of(sample.label("instance")?))?;
        let cluster = sample.resource("", None).service.cluster;
        let resource = Resource {
            service: ServiceId::of_workload(cluster, "", "Node", node),
            ..Resource::default()
        };
        let mut point = sample.gauge(resource, name, "By", sample.value);
        point
            .attributes
            .insert("system.filesystem.mountpoint".to_owned(), mount.to_owned());
        Some(point)
    }

    fn convert_objective(
        &mut self,
        sample: &Sample<'_>,
        what: ObjectSeriesKind,
    ) -> Option<MetricPoint> {
        let slo = sample.label("slo")?;
        let known = self
            .objectives
            .touch(sample.series_hash("__name__"), sample.at)?;
        match what {
            ObjectSeriesKind::Objective => known.target = Some(sample.value),
            ObjectSeriesKind::Failed => known.failed = Some((sample.at, sample.value)),
            _ => known.total = Some((sample.at, sample.value)),
        }
        let (target, (failed_at, failed), (total_at, total)) =
            (known.target?, known.failed?, known.total?);
        // The rates can be divided only if they come from the same evaluation of the recording
        // rules.
        let is_whole =
            failed_at == total_at && total_at == sample.at && total > 0.0 && target < 1.0;
        // Pyrra sets only `slo` itself, and copies the objective's labels that begin with `pyrra.dev/`.
        let service = sample
            .label("service")
            .or_else(|| sample.label("job"))
            .unwrap_or(slo);
        is_whole
            .then(|| burn_rate_point(sample, service, Some(slo), failed / total / (1.0 - target)))
    }
}

/// Returns a resource with this service name, marked so that the detector ignores it unless a
/// workload or Service of that name is known.
fn resource_of_possible_workload(sample: &Sample<'_>, namespace: &str, name: &str) -> Resource {
    let mut resource = sample.resource(namespace, None);
    name.clone_into(&mut resource.service.name);
    resource.attributes.insert(
        OTHER_OBJECT_KIND_ATTRIBUTE.to_owned(),
        sample.name.to_owned(),
    );
    resource
}

fn burn_rate_point(
    sample: &Sample<'_>,
    service: &str,
    slo: Option<&str>,
    value: f64,
) -> MetricPoint {
    let resource = resource_of_possible_workload(
        sample,
        sample.label("namespace").unwrap_or_default(),
        service,
    );
    let mut point = sample.gauge(resource, BURN_RATE_METRIC, "", value);
    point
        .attributes
        .extend(slo.map(|slo| ("slo".to_owned(), slo.to_owned())));
    point
}

/// Returns the resource of the database: the server that the exporter names, or the exporter's own
/// pod if the database runs beside it.
fn database_resource(sample: &Sample<'_>) -> Resource {
    let namespace = sample.label("namespace").unwrap_or_default();
    let server = sample.label("server").map(|server| {
        server
            .rsplit_once("://")
            .map_or(server, |(_, server)| server)
    });
    let host = server.map(|server| server.split([':', '/']).next().unwrap_or(server));
    let address = sample
        .label("instance")
        .and_then(|one| one.split(':').next());
    let is_own_pod = |host: &str| {
        // "[" is what remains of "[::1]".
        ["", "[", "localhost", "0.0.0.0"].contains(&host)
            || host.starts_with("127.")
            || (address == Some(host) && host.parse::<std::net::Ipv4Addr>().is_ok())
    };
    match host.filter(|host| !is_own_pod(host)) {
        None => sample.resource(namespace, sample.label("pod")),
        Some(host) => {
            let mut labels = host.split('.');
            let name = labels.next().unwrap_or(host);
            resource_of_possible_workload(sample, labels.next().unwrap_or(namespace), name)
        }
    }
}
