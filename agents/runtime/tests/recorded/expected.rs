//! The expected meaning of each recorded metric and object, according to the documentation of the
//! programs that sent them.

use picket_detection::measure::Measure::{self, *};

#[derive(Copy, Clone, Debug)]
pub enum ExpectedMetricUse {
    /// A metric that detection reads as this quantity.
    Value(Measure),
    /// Request metrics, which `calls.rs` checks.
    Calls,
    /// An unused metric, with the reason.
    Nothing(&'static str),
}

use ExpectedMetricUse::{Calls, Nothing, Value};

const UNUSED_NODE_METRIC: &str = "node metrics belong to no workload";
const UNUSED_WORKING_SET_PREFERRED: &str =
    "the kernel and the kubelet judge memory by the working set";
const UNUSED_PAGE_FAULTS: &str = "page faults are normal; harmful ones show up in request latency";
const UNUSED_REQUEST_COUNT_PREFERRED: &str = "traffic is counted in requests";
const UNUSED_ROLLOUT_READ_FROM_API: &str =
    "the observer reads rollout progress from the cluster's API";
const UNUSED_OBJECT_READ_FROM_API: &str = "the observer reads the object from the cluster's API";
const UNUSED_EXTERNAL_PROBE: &str = "a probe from outside belongs to no workload";
const UNUSED_P99_PREFERRED: &str = "the 99th percentile is more useful";
const UNUSED_HEAP_IN_USE_PREFERRED: &str = "the used heap size is more useful";
const UNUSED_DUPLICATES_HISTOGRAM: &str = "the histogram beside it counts the same calls";
const UNUSED_PROXY_INTERNAL: &str =
    "a gauge or counter of the proxy itself, without a meaning for users";
const UNUSED_SCRAPE_METADATA: &str = "it describes the scrape itself";

/// Every metric of the recordings.
pub const EXPECTED_METRICS: &[(&str, ExpectedMetricUse)] = &[
    ("container.cpu.usage", Value(CpuUse)),
    ("container.cpu.time", Value(CpuTime)),
    ("container.memory.working_set", Value(MemoryUse)),
    ("container.memory.available", Value(MemoryFree)),
    (
        "container.memory.usage",
        Nothing(UNUSED_WORKING_SET_PREFERRED),
    ),
    (
        "container.memory.rss",
        Nothing(UNUSED_WORKING_SET_PREFERRED),
    ),
    ("container.memory.page_faults", Nothing(UNUSED_PAGE_FAULTS)),
    (
        "container.memory.major_page_faults",
        Nothing(UNUSED_PAGE_FAULTS),
    ),
    ("container.filesystem.available", Value(DiskFree)),
    ("container.filesystem.capacity", Value(DiskSize)),
    ("container.filesystem.usage", Value(DiskUse)),
    ("k8s.pod.cpu.usage", Value(CpuUse)),
    ("k8s.pod.cpu.time", Value(CpuTime)),
    ("k8s.pod.memory.working_set", Value(MemoryUse)),
    ("k8s.pod.memory.available", Value(MemoryFree)),
    (
        "k8s.pod.memory.usage",
        Nothing(UNUSED_WORKING_SET_PREFERRED),
    ),
    ("k8s.pod.memory.rss", Nothing(UNUSED_WORKING_SET_PREFERRED)),
    ("k8s.pod.memory.page_faults", Nothing(UNUSED_PAGE_FAULTS)),
    (
        "k8s.pod.memory.major_page_faults",
        Nothing(UNUSED_PAGE_FAULTS),
    ),
    ("k8s.pod.filesystem.available", Value(DiskFree)),
    ("k8s.pod.filesystem.capacity", Value(DiskSize)),
    ("k8s.pod.filesystem.usage", Value(DiskUse)),
    (
        "k8s.pod.network.io",
        Nothing(UNUSED_REQUEST_COUNT_PREFERRED),
    ),
    (
        "k8s.pod.network.errors",
        Nothing(UNUSED_REQUEST_COUNT_PREFERRED),
    ),
    ("k8s.pod.phase", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    ("k8s.node.cpu.time", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.cpu.usage", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.filesystem.available", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.filesystem.capacity", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.filesystem.usage", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.memory.available", Nothing(UNUSED_NODE_METRIC)),
    (
        "k8s.node.memory.major_page_faults",
        Nothing(UNUSED_NODE_METRIC),
    ),
    ("k8s.node.memory.page_faults", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.memory.rss", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.memory.usage", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.memory.working_set", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.network.errors", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.network.io", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.node.condition_ready", Nothing(UNUSED_NODE_METRIC)),
    (
        "system.filesystem.inodes.usage",
        Nothing(UNUSED_NODE_METRIC),
    ),
    ("system.filesystem.usage", Nothing(UNUSED_NODE_METRIC)),
    ("system.memory.usage", Nothing(UNUSED_NODE_METRIC)),
    ("k8s.container.cpu_request", Value(CpuRequest)),
    ("k8s.container.cpu_limit", Value(CpuLimit)),
    ("k8s.container.memory_request", Value(MemoryRequest)),
    ("k8s.container.memory_limit", Value(MemoryLimit)),
    ("k8s.container.ready", Value(Ready)),
    ("k8s.container.restarts", Value(Restarts)),
    ("k8s.deployment.desired", Value(ReplicasDesired)),
    ("k8s.deployment.available", Value(ReplicasAvailable)),
    ("k8s.statefulset.desired_pods", Value(ReplicasDesired)),
    ("k8s.statefulset.ready_pods", Value(ReplicasAvailable)),
    (
        "k8s.statefulset.current_pods",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    (
        "k8s.statefulset.updated_pods",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    (
        "k8s.daemonset.desired_scheduled_nodes",
        Value(ReplicasDesired),
    ),
    ("k8s.daemonset.ready_nodes", Value(ReplicasAvailable)),
    (
        "k8s.daemonset.current_scheduled_nodes",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    (
        "k8s.daemonset.misscheduled_nodes",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    (
        "k8s.replicaset.available",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    (
        "k8s.replicaset.desired",
        Nothing(UNUSED_ROLLOUT_READ_FROM_API),
    ),
    ("k8s.namespace.phase", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    (
        "k8s.cronjob.active_jobs",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    (
        "k8s.hpa.current_replicas",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    (
        "k8s.hpa.desired_replicas",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    ("k8s.hpa.max_replicas", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    ("k8s.hpa.min_replicas", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    ("k8s.job.active_pods", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    (
        "k8s.job.desired_successful_pods",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    ("k8s.job.failed_pods", Nothing(UNUSED_OBJECT_READ_FROM_API)),
    (
        "k8s.job.max_parallel_pods",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    (
        "k8s.job.successful_pods",
        Nothing(UNUSED_OBJECT_READ_FROM_API),
    ),
    ("tlscheck.time_left", Value(CertificateLeft)),
    ("httpcheck.duration", Nothing(UNUSED_EXTERNAL_PROBE)),
    ("httpcheck.error", Nothing(UNUSED_EXTERNAL_PROBE)),
    ("httpcheck.status", Nothing(UNUSED_EXTERNAL_PROBE)),
    ("http.server.request.duration", Calls),
    ("http.client.request.duration", Calls),
    ("http.server.duration", Calls),
    ("http.client.duration", Calls),
    ("flower.task.runtime.seconds", Calls),
    ("traces.span.metrics.duration", Calls),
    (
        "traces.span.metrics.calls",
        Nothing(UNUSED_DUPLICATES_HISTOGRAM),
    ),
    ("traces_service_graph_request_server", Calls),
    ("traces_service_graph_request_client", Calls),
    (
        "traces_service_graph_request_total",
        Nothing(UNUSED_DUPLICATES_HISTOGRAM),
    ),
    ("http.server.active_requests", Value(RequestsActive)),
    (
        "http.server.response.size",
        Nothing("large responses are not a fault"),
    ),
    ("nodejs.eventloop.utilization", Value(RuntimeBusy)),
    ("nodejs.eventloop.delay.p99", Value(RuntimePause)),
    (
        "nodejs.eventloop.time",
        Nothing("the utilization is its share"),
    ),
    ("nodejs.eventloop.delay.min", Nothing(UNUSED_P99_PREFERRED)),
    ("nodejs.eventloop.delay.max", Nothing(UNUSED_P99_PREFERRED)),
    ("nodejs.eventloop.delay.mean", Nothing(UNUSED_P99_PREFERRED)),
    (
        "nodejs.eventloop.delay.stddev",
        Nothing(UNUSED_P99_PREFERRED),
    ),
    ("nodejs.eventloop.delay.p50", Nothing(UNUSED_P99_PREFERRED)),
    ("nodejs.eventloop.delay.p90", Nothing(UNUSED_P99_PREFERRED)),
    ("v8js.gc.duration", Value(RuntimePause)),
    ("v8js.memory.heap.used", Value(RuntimeMemory)),
    (
        "v8js.memory.heap.space.size",
        Nothing(UNUSED_HEAP_IN_USE_PREFERRED),
    ),
    (
        "v8js.memory.heap.space.available_size",
        Nothing(UNUSED_HEAP_IN_USE_PREFERRED),
    ),
    (
        "v8js.memory.heap.space.physical_size",
        Nothing(UNUSED_HEAP_IN_USE_PREFERRED),
    ),
    (
        "v8js.resource.active",
        Nothing("open sockets and timers come and go"),
    ),
    ("envoy_cluster_upstream_rq_time", Calls),
    (
        "envoy_cluster_upstream_rq_total",
        Nothing(UNUSED_DUPLICATES_HISTOGRAM),
    ),
    (
        "envoy_cluster_upstream_cx_connect_ms",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_rq_timeout",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_cx_overflow",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_cx_overload_reject",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_cx_total",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_cx_transport_socket_connect_timeout",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_global_cx_overflow",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_listener_downstream_cx_active",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_membership_excluded",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_membership_total",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_membership_degraded",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_cx_active",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_cx_total",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_cx_connect_fail",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_rq_active",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_rq_pending_active",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    (
        "envoy_cluster_upstream_rq_pending_overflow",
        Nothing(UNUSED_PROXY_INTERNAL),
    ),
    ("up", Nothing(UNUSED_SCRAPE_METADATA)),
    ("scrape_samples_scraped", Nothing(UNUSED_SCRAPE_METADATA)),
    ("scrape_duration_seconds", Nothing(UNUSED_SCRAPE_METADATA)),
    (
        "scrape_samples_post_metric_relabeling",
        Nothing(UNUSED_SCRAPE_METADATA),
    ),
    ("scrape_series_added", Nothing(UNUSED_SCRAPE_METADATA)),
];

/// The workload of a resource, by the pod or the object that it names.
pub const EXPECTED_WORKLOADS: &[(&str, &str)] = &[
    ("go-hello-world-5456b4b8cd-99vxc", "default/go-hello-world"),
    ("coredns-66bff467f8-58qvv", "kube-system/coredns"),
    ("coredns-66bff467f8-szddj", "kube-system/coredns"),
    ("etcd-minikube", "kube-system/Pod/etcd-minikube"),
    (
        "kube-apiserver-minikube",
        "kube-system/Pod/kube-apiserver-minikube",
    ),
    (
        "kube-controller-manager-minikube",
        "kube-system/Pod/kube-controller-manager-minikube",
    ),
    (
        "otelcol-786b94f3-67cf69944f-6zv25",
        "default/otelcol-786b94f3",
    ),
    ("otelcol-786b94f3", "default/otelcol-786b94f3"),
    (
        "test-k8scluster-receiver-cronjob-28839771-llccr",
        "default/CronJob/test-k8scluster-receiver-cronjob",
    ),
    (
        "test-k8scluster-receiver-statefulset-0",
        "default/StatefulSet/test-k8scluster-receiver-statefulset",
    ),
    (
        "test-k8scluster-receiver-statefulset",
        "default/StatefulSet/test-k8scluster-receiver-statefulset",
    ),
    ("coredns-7db6d8ff4d-5kh78", "kube-system/coredns"),
    ("kindnet", "kube-system/DaemonSet/kindnet"),
    ("coredns", "kube-system/coredns"),
    ("checkout-6f9c7d5b8-x2x7p", "shop/checkout"),
    ("checkout", "shop/checkout"),
    ("envoy-test-6c668d9876-zkxdh", "default/envoy"),
    ("gateway", "/gateway"),
    ("shipping", "/shipping"),
    ("catalog", "/catalog"),
    ("storefront", "/storefront"),
    ("shop.example.com:443", "/shop.example.com"),
    ("api.example.com:443", "/api.example.com"),
    ("/etc/tls/tls.crt", "nameless"),
];
