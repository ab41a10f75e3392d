//! The parameters of the simulation that a scenario may change.

use crate::emitters::MonitoringSetup;

/// All durations are in event time.
#[derive(Clone, Debug)]
pub struct SimParameters {
    /// Length of a simulated day. The load varies by `daily_swing` during a day.
    pub day_s: f64,
    /// Half of the difference between the day's highest and lowest load, as a share of the mean.
    pub daily_swing: f64,
    /// Standard deviation of a service's request rate from second to second, as a share of the
    /// rate.
    pub rate_noise: f64,
    /// Time from a pod's start until it is ready, with the demo's telemetry.
    pub pod_start_s: (f64, f64),
    /// Time to resize a volume.
    pub volume_resize_s: (f64, f64),
    /// Time to issue a certificate.
    pub certificate_issue_s: (f64, f64),
    /// Validity of an issued certificate.
    pub certificate_life_s: f64,
    /// First and maximum back-off of a crashing container. Each crash doubles the back-off.
    pub crash_back_off_s: (f64, f64),
    /// True if the simulation includes routine releases and autoscaling.
    pub routine: bool,
    /// True if an Ingress leads to a workload that may read all Secrets.
    pub attack_path: bool,
    /// True if the cluster has the service whose repair is left to the demo's visitor.
    pub visitor_service: bool,
    /// Services that the cluster lacks. No other service may call them.
    pub omitted_services: &'static [&'static str],
    /// Deployments that need a variable, a ConfigMap and their Service in order to serve. If there
    /// are any, the cluster has no other services.
    pub configured_services: &'static [&'static str],
    /// The monitoring setup to simulate. `None` selects the demo's five-second setup, which is
    /// frequent and complete, so that incidents appear within seconds.
    pub emitter: Option<MonitoringSetup>,
    /// Slowdown of faults relative to the demo. With 10, they develop ten times as slowly.
    pub pace: f64,
    /// Time that a new pod needs to warm its caches in a `SelfHealingDeployment` fault.
    pub warm_after_s: i64,
    /// Interval of the demo's metrics, in seconds.
    pub metric_interval_s: i64,
    /// Maximum number of sampled traces in one interval.
    pub traces_per_interval: usize,
    /// Share of correct remedies that take effect late.
    pub remedy_slow_share: f64,
    /// Share of correct remedies that have no effect the first time. Together with
    /// `remedy_slow_share`, this is 15 %.
    pub remedy_fails_share: f64,
    /// Additional time until a slow remedy takes effect.
    pub remedy_slow_s: (f64, f64),
    /// Time after which an operator repairs the fault if a remedy failed or made it worse.
    pub person_after_failed_remedy_s: (f64, f64),
    /// Time from a page until the on-call operator repairs the fault.
    pub person_after_page_s: (f64, f64),
    /// True if an operator deletes a quarantined pod `person_after_failed_remedy_s` after the fault
    /// has ended.
    pub delete_quarantined_pods: bool,
    /// Share of wrong remedies that temporarily hide the symptoms.
    pub wrong_seems_right_share: f64,
    /// Time for which these remedies hide the symptoms.
    pub wrong_seems_right_s: (f64, f64),
    /// Error ratio above which a service violates its service level.
    pub sli_error_ratio: f64,
    /// Latency above which a service violates its service level, as a multiple of its normal p95.
    pub sli_latency_factor: f64,
    /// Time for which a service may have too few replicas before this violates its service level,
    /// in seconds. It allows for starting pods.
    pub sli_replicas_grace_s: i64,
}

impl Default for SimParameters {
    fn default() -> Self {
        Self {
            day_s: 86_400.0,
            daily_swing: 0.25,
            rate_noise: 0.03,
            pod_start_s: (4.0, 8.0),
            volume_resize_s: (3.0, 6.0),
            certificate_issue_s: (2.0, 5.0),
            certificate_life_s: 90.0 * 86_400.0,
            crash_back_off_s: (5.0, 40.0),
            routine: false,
            attack_path: false,
            visitor_service: false,
            omitted_services: &[],
            configured_services: &[],
            emitter: None,
            pace: 1.0,
            warm_after_s: 24,
            metric_interval_s: 5,
            traces_per_interval: 12,
            remedy_slow_share: 0.08,
            remedy_fails_share: 0.07,
            remedy_slow_s: (30.0, 40.0),
            person_after_failed_remedy_s: (50.0, 60.0),
            person_after_page_s: (15.0, 25.0),
            delete_quarantined_pods: false,
            wrong_seems_right_share: 0.3,
            wrong_seems_right_s: (15.0, 25.0),
            sli_error_ratio: 0.02,
            sli_latency_factor: 1.6,
            sli_replicas_grace_s: 30,
        }
    }
}
