//! Detects conditions that need no baseline: reached limits, filling volumes, expiring certificates
//! and events.

use super::container::Container;
use super::latest::{LatestGaugeValue, UsageShare};
use super::{DetectedAnomaly, ServiceState};
use crate::methods::forecast;
use crate::methods::series::{Series, SeriesKind};
use crate::methods::suppress::BreachCounter;
use crate::settings::DetectionSettings;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Score of an anomaly that is observed directly.
const DIRECT_ANOMALY_SCORE: f64 = 10.0;
/// Share of the memory limit above which usage is high, regardless of the baseline.
const HIGH_MEMORY_SHARE: f64 = 0.9;
/// Growing memory use is not forecast while it is below this share of the memory limit.
const FORECAST_MEMORY_SHARE_MIN: f64 = 0.7;
/// Share of the CPU limit above which usage is high, regardless of the baseline.
const HIGH_CPU_SHARE: f64 = 0.9;
/// Share of connections in use above which a pool is full.
pub(super) const FULL_POOL_SHARE: f64 = 0.95;
/// A volume is always reported if less than this share of it is free.
const DISK_FREE_SHARE_MIN: f64 = 0.05;
/// A volume is reported if less than this share of it is free and the free space is shrinking.
const LOW_DISK_FREE_SHARE: f64 = 0.10;
/// The horizon of a memory forecast covers at least this many reports.
const FORECAST_HORIZON_REPORTS_MIN: i64 = 3;
/// Minimum growth for a memory forecast, as a share of the limit.
const MEMORY_GROWTH_SHARE_MIN: f64 = 0.02;
/// Minimum decrease of free space for a disk forecast, as a share of the capacity.
const DISK_FREE_DROP_SHARE_MIN: f64 = 0.01;
/// The kubelet evicts pods when less than this share of a node's disk is free.
const NODE_DISK_FREE_SHARE_MIN: f64 = 0.10;
/// A pod is blamed for a full node disk only if it uses at least this share.
const NODE_DISK_BLAME_SHARE: f64 = 0.10;

struct ConditionEvaluation {
    symptom: Symptom,
    object: Option<String>,
    detector: DetectorKind,
    series: String,
    met: bool,
    value: f64,
    expected: f64,
    direction: Direction,
    needed: u32,
    /// When the condition began, if that is earlier than its first detection.
    began: Option<Timestamp>,
    /// Time of the newest measurement, so that no measurement counts twice. `None` if the condition
    /// is evaluated at every tick.
    read: Option<Timestamp>,
}

impl ServiceState {
    /// Evaluates every condition of the window that ends `now`.
    pub(super) fn evaluate_conditions(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Vec<DetectedAnomaly> {
        let mut conditions = self.saturation_conditions(now, settings);
        conditions.extend(self.replicas_condition(now, settings));
        conditions.extend(self.volume_and_certificate_conditions(now, settings));
        let mut found = Vec::new();
        let mut judged = BTreeSet::new();
        for c in conditions {
            let key = (c.symptom, c.object.clone());
            let (gate, last, detector) = self.gates.entry(key.clone()).or_insert((
                BreachCounter::default(),
                Timestamp::default(),
                c.detector,
            ));
            judged.insert(key);
            if c.read.is_none_or(|read| read > *last) {
                gate.record_window(c.met, now, c.needed);
                *last = c.read.unwrap_or_default();
            }
            if c.met {
                // A condition stays active for one window after it was last met, and keeps its
                // detector kind. Memory is therefore still reported as rising right after an OOM
                // kill.
                *detector = c.detector;
            }
            let detector = *detector;
            if gate.is_active() {
                let onset = c
                    .began
                    .map_or(gate.onset(), |began| began.min(gate.onset()));
                // A condition that a measurement meets stays current until the next measurement.
                let last_seen = if c.met && c.read.is_some() {
                    now
                } else {
                    gate.last_breach_time()
                };
                let mut one = self.new_detection(
                    c.symptom,
                    detector,
                    &c.series,
                    DIRECT_ANOMALY_SCORE,
                    c.direction,
                );
                one.anomaly = Anomaly {
                    value: c.value,
                    expected: c.expected,
                    object: c.object,
                    onset,
                    last_seen,
                    ..one.anomaly
                };
                found.push(one);
            }
        }
        self.gates
            .retain(|key, _| key.1.is_none() || judged.contains(key));
        found
    }

    fn saturation_conditions(
        &self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Vec<ConditionEvaluation> {
        let (stale_ms, stamped) = (settings.stale_after_ms(), self.arrival.sender_time(now));
        let mut conditions = Vec::new();
        let mut over = |symptom, series: &str, share: Option<UsageShare>, bound: f64| {
            if let Some(UsageShare { value, read, .. }) = share {
                conditions.push(ConditionEvaluation {
                    symptom,
                    object: None,
                    detector: DetectorKind::Direct,
                    series: series.to_owned(),
                    met: value > bound,
                    value,
                    expected: bound,
                    direction: Direction::Up,
                    needed: settings.persistence,
                    began: None,
                    read: Some(read),
                });
            }
        };
        let most = |of: &dyn Fn(&super::Pod) -> Option<UsageShare>| {
            self.live_pods(settings)
                .filter_map(of)
                .reduce(UsageShare::merge_keeping_highest)
        };
        over(
            Symptom::CpuHigh,
            "container.cpu.usage of limit, highest pod",
            most(&|p| p.cpu_share(stamped, stale_ms)),
            HIGH_CPU_SHARE,
        );
        over(
            Symptom::ConnectionsSaturated,
            "db.client.connection.count of max, highest pod",
            most(&|p| p.pool_share(stamped, stale_ms)),
            FULL_POOL_SHARE,
        );
        let is_looping = |pod: &&super::Pod| {
            pod.containers.values().any(|c| {
                c.looping
                    .value_if_fresh(stamped, stale_ms)
                    .is_some_and(|v| v > 0.0)
            })
        };
        let looping = self.live_pods(settings).filter(is_looping).count();
        conditions.push(ConditionEvaluation {
            symptom: Symptom::CrashLoop,
            object: None,
            detector: DetectorKind::Direct,
            series: "pods waiting in CrashLoopBackOff".to_owned(),
            met: looping > 0,
            value: looping as f64,
            expected: 0.0,
            direction: Direction::Up,
            needed: 1,
            began: None,
            read: None,
        });
        // Prefer a container that is forecast to reach its limit, then the fullest.
        let memory = self
            .series
            .values()
            .filter(|series| series.kind() == SeriesKind::MemoryFraction);
        let memory = memory.filter_map(|series| self.memory_condition(series, now, settings));
        conditions.extend(memory.max_by(|a, b| {
            a.detector
                .cmp(&b.detector)
                .then(a.value.total_cmp(&b.value))
        }));
        conditions
    }

    /// Evaluates a container's memory use. Use near the limit only adds context to an incident, but
    /// use that is forecast to reach the limit can open one.
    fn memory_condition(
        &self,
        series: &Series,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<ConditionEvaluation> {
        let (read, value) = series
            .latest_point()
            .filter(|_| series.is_recent(now, settings))?;
        let growth = (value > FORECAST_MEMORY_SHARE_MIN)
            .then(|| forecast::find_significant_rise(series.history(), MEMORY_GROWTH_SHARE_MIN))
            .flatten();
        let left_s = growth.map_or(f64::INFINITY, |g| (1.0 - value).max(0.0) / g.per_s);
        let reports_s =
            (FORECAST_HORIZON_REPORTS_MIN * series.report_interval_ms()) as f64 / 1_000.0;
        let will_end = left_s < settings.memory_horizon_s.max(reports_s);
        Some(ConditionEvaluation {
            symptom: Symptom::MemoryHigh,
            object: None,
            detector: if will_end {
                DetectorKind::Forecast
            } else {
                DetectorKind::Direct
            },
            series: series.name.clone(),
            met: will_end || value > HIGH_MEMORY_SHARE,
            value,
            expected: series
                .baseline_value_if_known()
                .unwrap_or(HIGH_MEMORY_SHARE),
            direction: Direction::Up,
            // A significant trend already spans many points, so it needs fewer consecutive windows
            // to be reported.
            needed: if will_end {
                settings.persistence.min(2)
            } else {
                settings.persistence
            },
            began: growth.filter(|_| will_end).map(|g| g.since),
            read: Some(read),
        })
    }

    fn replicas_condition(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<ConditionEvaluation> {
        let (available, desired, met) = self.evaluate_replicas(now, settings)?;
        Some(ConditionEvaluation {
            symptom: Symptom::ReplicasUnavailable,
            object: None,
            detector: DetectorKind::Direct,
            series: "k8s.deployment.available".to_owned(),
            met,
            value: available,
            expected: desired,
            direction: Direction::Down,
            needed: 1,
            began: self.shortage.down_since(),
            read: None,
        })
    }

    fn volume_and_certificate_conditions(
        &self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Vec<ConditionEvaluation> {
        // Volumes and certificates are scraped less often than pods, so their values stay valid
        // longer.
        let (stale_ms, stamped) = (
            settings.stale_after_ms().max(300_000),
            self.arrival.sender_time(now),
        );
        let mut conditions = Vec::new();
        for (claim, volume) in &self.volumes {
            let (Some((at, available)), Some(capacity)) =
                (volume.available.back().copied(), volume.capacity.value())
            else {
                continue;
            };
            if stamped.since_ms(at) > volume.cadence.timeout_ms(stale_ms) || capacity <= 0.0 {
                continue;
            }
            let falling = forecast::find_significant_fall(
                &volume.available,
                DISK_FREE_DROP_SHARE_MIN * capacity,
            );
            let left_s = falling.map_or(f64::INFINITY, |f| available.max(0.0) / f.per_s);
            let free = available / capacity;
            conditions.push(ConditionEvaluation {
                symptom: Symptom::DiskFilling,
                object: Some(claim.clone()),
                detector: DetectorKind::Forecast,
                series: format!("k8s.volume.available of {claim} (bytes)"),
                met: left_s < settings.disk_horizon_s
                    || free < DISK_FREE_SHARE_MIN
                    || (falling.is_some() && free < LOW_DISK_FREE_SHARE),
                value: available,
                expected: capacity,
                direction: Direction::Down,
                // A significant trend already spans many points and exceeds the noise, so it needs
                // fewer consecutive windows to be reported.
                needed: if falling.is_some() {
                    1
                } else {
                    settings.persistence.min(2)
                },
                began: None,
                read: Some(at),
            });
        }
        for (secret, (at, left_s)) in &self.certificates {
            if stamped.since_ms(*at) <= stale_ms {
                conditions.push(ConditionEvaluation {
                    symptom: Symptom::CertificateExpiring,
                    object: Some(secret.clone()),
                    detector: DetectorKind::Direct,
                    series: format!("tlscheck.time_left of {secret} (s)"),
                    met: *left_s < settings.certificate_warn_s,
                    value: *left_s,
                    expected: settings.certificate_warn_s,
                    direction: Direction::Down,
                    needed: 1,
                    began: None,
                    read: None,
                });
            }
        }
        conditions.extend(self.node_disk_condition(stamped, settings));
        conditions
    }

    /// Returns a condition for a nearly full node disk of which this service uses a large share.
    fn node_disk_condition(
        &self,
        stamped: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<ConditionEvaluation> {
        let full = self.live_pods(settings).filter_map(|pod| {
            let of = |value: fn(&Container) -> &LatestGaugeValue| {
                pod.containers.values().filter_map(move |c| {
                    value(c).value_if_fresh(stamped, settings.stale_after_ms())
                })
            };
            let size = of(|c| &c.disk_size)
                .reduce(f64::max)
                .filter(|size| *size > 0.0)?;
            let (free, used) = (
                of(|c| &c.disk_free).reduce(f64::min)?,
                of(|c| &c.disk_use).reduce(f64::max)?,
            );
            let read = pod
                .containers
                .values()
                .filter_map(|c| c.disk_free.last())
                .map(|(at, _)| at)
                .max()?;
            (used >= NODE_DISK_BLAME_SHARE * size).then_some((
                free,
                size,
                read,
                pod.node.as_deref(),
            ))
        });
        let (free, size, read, node) = full.min_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)))?;
        Some(ConditionEvaluation {
            symptom: Symptom::DiskFilling,
            object: Some(node.map_or_else(
                || "disk of its node".to_owned(),
                |node| format!("disk of node {node}"),
            )),
            detector: DetectorKind::Direct,
            series: "container.filesystem.available (bytes)".to_owned(),
            met: free < NODE_DISK_FREE_SHARE_MIN * size,
            value: free,
            expected: size,
            direction: Direction::Down,
            needed: settings.persistence.min(2),
            began: None,
            read: Some(read),
        })
    }

    /// Returns recent events in local time. They are retained until the metrics of the same time
    /// arrive, so that both can be correlated.
    pub(super) fn event_detections(&mut self, now: Timestamp) -> Vec<DetectedAnomaly> {
        let arrival = &self.arrival;
        self.recent_events.retain(|_, h| {
            arrival
                .measured_at(now)
                .since_ms(arrival.local_time(h.last))
                <= h.hold_ms
        });
        let held = self.recent_events.iter();
        held.map(|((symptom, object), h)| {
            let mut one = self.new_detection(
                *symptom,
                DetectorKind::Direct,
                &h.series,
                DIRECT_ANOMALY_SCORE,
                Direction::Up,
            );
            one.anomaly = Anomaly {
                pod: h.pod.clone().filter(|p| !p.is_empty()),
                value: h.count as f64,
                object: object.clone(),
                onset: arrival.local_time(h.first),
                last_seen: arrival.local_time(h.last),
                ..one.anomaly
            };
            one
        })
        .collect()
    }
}
