//! Simulates routine activity in a healthy cluster: autoscaling and releases.

use super::SimCluster;
use crate::objects;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use serde_json::json;
use std::collections::VecDeque;

/// Interval between two autoscaler decisions. It and the next two constants are the defaults of a
/// `HorizontalPodAutoscaler`.
const AUTOSCALE_INTERVAL_MS: i64 = 15_000;
const AUTOSCALE_TOLERANCE: f64 = 0.1;
const SCALE_DOWN_DELAY_MS: i64 = 300_000;
const REPLICAS_MIN: u32 = 2;
/// Range of the time between two releases of a service, in seconds of event time.
const RELEASE_INTERVAL_RANGE_S: (f64, f64) = (4.0 * 3600.0, 12.0 * 3600.0);

/// The autoscaler state and release schedule of one service.
#[derive(Debug, Default)]
pub(crate) struct RoutineActivity {
    /// The autoscaler's recommendations within the scale-down delay.
    wanted: VecDeque<(Timestamp, u32)>,
    /// `None` until the first release is scheduled.
    next_release: Option<Timestamp>,
}

impl SimCluster {
    /// Runs one second of autoscaling and releases, if `parameters.routine` is set.
    pub(super) fn run_autoscaling_and_releases(&mut self) {
        if !self.parameters.routine {
            return;
        }
        self.routines
            .resize_with(self.services.len(), RoutineActivity::default);
        for at in 0..self.services.len() {
            if self.now.0 % AUTOSCALE_INTERVAL_MS == 0 {
                self.autoscale(at);
            }
            let after = |seconds: f64| Timestamp(self.now.0 + (seconds * 1000.0) as i64);
            let draw = self
                .streams
                .routine
                .random_range(RELEASE_INTERVAL_RANGE_S.0..RELEASE_INTERVAL_RANGE_S.1);
            match self.routines[at].next_release {
                // The time of the last release before the run is unknown, so the first release may
                // come at any time.
                None => {
                    self.routines[at].next_release = Some(after(draw - RELEASE_INTERVAL_RANGE_S.0))
                }
                Some(due) if due <= self.now => {
                    self.routines[at].next_release = Some(after(draw));
                    self.deploy_new_image(at);
                }
                Some(_) => {}
            }
        }
    }

    /// Scales a service towards its normal utilisation. Skips services that have a volume, are
    /// excluded from Picket's actions, or have an oversized CPU request.
    fn autoscale(&mut self, at: usize) {
        let service = &self.services[at];
        let (spec, now) = (service.spec.clone(), self.now);
        let ready = service.ready_pod_count() as u32;
        if spec.volume_gib > 0 || !spec.managed || spec.over_request > 1.0 || ready == 0 {
            return;
        }
        let ratio = service.traffic.utilisation / spec.usual_utilisation;
        let current = service.desired_replicas();
        let wanted = if (ratio - 1.0).abs() <= AUTOSCALE_TOLERANCE {
            current
        } else {
            (f64::from(ready) * ratio).ceil() as u32
        };
        let wanted = wanted.clamp(REPLICAS_MIN, spec.replicas * 2);
        let seen = &mut self.routines[at].wanted;
        seen.push_back((now, wanted));
        while seen
            .front()
            .is_some_and(|(then, _)| now.since_ms(*then) > SCALE_DOWN_DELAY_MS)
        {
            seen.pop_front();
        }
        // Scale up immediately. Scale down only to the highest recent recommendation.
        let most = seen
            .iter()
            .map(|(_, replicas)| *replicas)
            .max()
            .unwrap_or(wanted);
        let target = if wanted > current {
            wanted
        } else {
            most.min(current)
        };
        if target != current {
            self.store
                .update(&objects::deployment_key(&spec), |deployment| {
                    deployment["spec"]["replicas"] = json!(target)
                });
        }
    }

    /// Deploys a new image tag as a delivery pipeline would, and returns the image.
    pub(crate) fn deploy_new_image(&mut self, at: usize) -> String {
        let spec = self.services[at].spec.clone();
        let version = format!("v1.{}.0", self.services[at].next_version);
        self.services[at].next_version += 1;
        let image = format!("registry.local/{}:{version}", spec.name);
        let (text, now) = (image.clone(), self.now.to_rfc3339());
        self.store.update(&objects::deployment_key(&spec), |deployment| {
            deployment["spec"]["template"]["spec"]["containers"][0]["image"] = json!(text);
            deployment["spec"]["template"]["metadata"]["labels"]["app.kubernetes.io/version"] = json!(version);
            deployment["metadata"]["managedFields"] =
                json!([{"manager": "continuous-delivery", "operation": "Update", "apiVersion": "apps/v1", "time": now}]);
        });
        image
    }
}
