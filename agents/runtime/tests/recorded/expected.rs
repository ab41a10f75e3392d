//! The expected meaning of each recorded metric and object, according to the documentation of the
//! programs that sent them.

use picket_detection::measure::Measure::{self, *};

/// The metrics that detection reads, each with its quantity.
pub const MEASURED_METRICS: &[(&str, Measure)] = &[
    ("container.cpu.usage", CpuUse),
    ("container.cpu.time", CpuTime),
    ("container.memory.working_set", MemoryUse),
    ("container.memory.available", MemoryFree),
    ("container.filesystem.available", DiskFree),
    ("container.filesystem.capacity", DiskSize),
    ("container.filesystem.usage", DiskUse),
    ("k8s.pod.cpu.usage", CpuUse),
    ("k8s.pod.cpu.time", CpuTime),
    ("k8s.pod.memory.working_set", MemoryUse),
    ("k8s.pod.memory.available", MemoryFree),
    ("k8s.pod.filesystem.available", DiskFree),
    ("k8s.pod.filesystem.capacity", DiskSize),
    ("k8s.pod.filesystem.usage", DiskUse),
    ("k8s.container.cpu_request", CpuRequest),
    ("k8s.container.cpu_limit", CpuLimit),
    ("k8s.container.memory_request", MemoryRequest),
    ("k8s.container.memory_limit", MemoryLimit),
    ("k8s.container.ready", Ready),
    ("k8s.container.restarts", Restarts),
    ("k8s.deployment.desired", ReplicasDesired),
    ("k8s.deployment.available", ReplicasAvailable),
    ("k8s.statefulset.desired_pods", ReplicasDesired),
    ("k8s.statefulset.ready_pods", ReplicasAvailable),
    ("k8s.daemonset.desired_scheduled_nodes", ReplicasDesired),
    ("k8s.daemonset.ready_nodes", ReplicasAvailable),
    ("tlscheck.time_left", CertificateLeft),
    ("http.server.active_requests", RequestsActive),
    ("nodejs.eventloop.utilization", RuntimeBusy),
    ("nodejs.eventloop.delay.p99", RuntimePause),
    ("v8js.gc.duration", RuntimePause),
    ("v8js.memory.heap.used", RuntimeMemory),
];

/// `calls.rs` checks their values.
pub const REQUEST_METRICS: &[&str] = &[
    "http.server.request.duration",
    "http.client.request.duration",
    "http.server.duration",
    "http.client.duration",
    "flower.task.runtime.seconds",
    "traces.span.metrics.duration",
    "traces_service_graph_request_server",
    "traces_service_graph_request_client",
    "envoy_cluster_upstream_rq_time",
];

/// All other metrics of the recordings, with the reason why detection ignores them.
pub const UNUSED_METRICS: &[&str] = &[
    // The kernel and the kubelet judge memory by the working set.
    "container.memory.usage",
    "container.memory.rss",
    "k8s.pod.memory.usage",
    "k8s.pod.memory.rss",
    // Page faults are normal; harmful ones show up in request latency.
    "container.memory.page_faults",
    "container.memory.major_page_faults",
    "k8s.pod.memory.page_faults",
    "k8s.pod.memory.major_page_faults",
    // Traffic is counted in requests.
    "k8s.pod.network.io",
    "k8s.pod.network.errors",
    // The observer reads the object from the cluster's API.
    "k8s.pod.phase",
    "k8s.namespace.phase",
    "k8s.cronjob.active_jobs",
    "k8s.hpa.current_replicas",
    "k8s.hpa.desired_replicas",
    "k8s.hpa.max_replicas",
    "k8s.hpa.min_replicas",
    "k8s.job.active_pods",
    "k8s.job.desired_successful_pods",
    "k8s.job.failed_pods",
    "k8s.job.max_parallel_pods",
    "k8s.job.successful_pods",
    // Node metrics belong to no workload.
    "k8s.node.cpu.time",
    "k8s.node.cpu.usage",
    "k8s.node.filesystem.available",
    "k8s.node.filesystem.capacity",
    "k8s.node.filesystem.usage",
    "k8s.node.memory.available",
    "k8s.node.memory.major_page_faults",
    "k8s.node.memory.page_faults",
    "k8s.node.memory.rss",
    "k8s.node.memory.usage",
    "k8s.node.memory.working_set",
    "k8s.node.network.errors",
    "k8s.node.network.io",
    "k8s.node.condition_ready",
    "system.filesystem.inodes.usage",
    "system.filesystem.usage",
    "system.memory.usage",
    // The observer reads rollout progress from the cluster's API.
    "k8s.statefulset.current_pods",
    "k8s.statefulset.updated_pods",
    "k8s.daemonset.current_scheduled_nodes",
    "k8s.daemonset.misscheduled_nodes",
    "k8s.replicaset.available",
    "k8s.replicaset.desired",
    // A probe from outside belongs to no workload.
    "httpcheck.duration",
    "httpcheck.error",
    "httpcheck.status",
    // The histogram beside it counts the same calls.
    "traces.span.metrics.calls",
    "traces_service_graph_request_total",
    "envoy_cluster_upstream_rq_total",
    // Large responses are not a fault.
    "http.server.response.size",
    // The utilization is its share.
    "nodejs.eventloop.time",
    // The 99th percentile is more useful.
    "nodejs.eventloop.delay.min",
    "nodejs.eventloop.delay.max",
    "nodejs.eventloop.delay.mean",
    "nodejs.eventloop.delay.stddev",
    "nodejs.eventloop.delay.p50",
    "nodejs.eventloop.delay.p90",
    // The used heap size is more useful.
    "v8js.memory.heap.space.size",
    "v8js.memory.heap.space.available_size",
    "v8js.memory.heap.space.physical_size",
    // Open sockets and timers come and go.
    "v8js.resource.active",
    // A gauge or counter of the proxy itself, without a meaning for users.
    "envoy_cluster_upstream_cx_connect_ms",
    "envoy_cluster_upstream_rq_timeout",
    "envoy_listener_downstream_cx_overflow",
    "envoy_listener_downstream_cx_overload_reject",
    "envoy_listener_downstream_cx_total",
    "envoy_listener_downstream_cx_transport_socket_connect_timeout",
    "envoy_listener_downstream_global_cx_overflow",
    "envoy_listener_downstream_cx_active",
    "envoy_cluster_membership_excluded",
    "envoy_cluster_membership_total",
    "envoy_cluster_membership_degraded",
    "envoy_cluster_upstream_cx_active",
    "envoy_cluster_upstream_cx_total",
    "envoy_cluster_upstream_cx_connect_fail",
    "envoy_cluster_upstream_rq_active",
    "envoy_cluster_upstream_rq_pending_active",
    "envoy_cluster_upstream_rq_pending_overflow",
    // It describes the scrape itself.
    "up",
    "scrape_samples_scraped",
    "scrape_duration_seconds",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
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
