//! The `earn` scenario: a stream of incidents for each agent over shortened days. Operators repair
//! the faults, because Picket does not act in Observe.

use super::{
    FAULT_FREE_END_S, FAULT_OVERLAP_WINDOW_S, FAULTS_THAT_PICKET_MUST_NOT_ACT_ON,
    FAULTS_WITH_KNOWN_REMEDY, FAULTS_WITHOUT_KNOWN_CAUSE, FaultPlanner, candidate_services,
    choose_service,
};
use crate::faults::FaultKind;
use picket_core::ids::{AgentKind, ClusterName};
use rand::RngExt as _;

/// Length of a shortened day, in event time. For promotion, all incidents with the same cause on
/// the same day count as one sample, so a day must be shorter than the interval between two
/// incidents of wasted resources.
pub const EARN_SCENARIO_DAY_S: f64 = 30.0;
/// Event time that is enough for every agent to reach Autonomous.
pub const EARN_SCENARIO_DURATION_S: u64 = 4200;

/// Interval between the SRE agent's faults in one cluster, similar to the demo.
const SRE_FAULT_INTERVAL_S: f64 = 32.0;
/// Interval between the SecOps agent's faults in one cluster. These faults do not affect requests.
const SECOPS_FAULT_INTERVAL_S: f64 = 32.0;
/// An operator repairs a fault this long after its onset, unless Picket repairs it first.
const REPAIRED_AFTER_S: (f64, f64) = (55.0, 80.0);
/// How long services are over-provisioned at the start of the run. It is slightly longer than the
/// five minutes of data that rightsizing needs.
const INITIAL_WASTE_DURATION_S: f64 = 400.0;
/// How long a service is over-provisioned each time, and the pause before the next time. This
/// leaves time for a rollout and for the incident to resolve.
const WASTE_DURATION_AND_PAUSE_S: (f64, f64) = (66.0, 62.0);
/// Minimum time between the onsets of two faults on one service.
const SERVICE_FAULT_GAP_MIN_S: f64 = 150.0;
/// Shares of the SRE agent's faults whose cause is and is not in Picket's catalogue. The rest are
/// faults on which Picket should not act.
const CATALOGUED_FAULT_SHARE: f64 = 0.72;
const UNCATALOGUED_FAULT_SHARE: f64 = 0.20;
/// Maximum number of attempts to draw a fault that is distinguishable from concurrent ones.
const FAULT_DRAW_ATTEMPTS_MAX: usize = 30;

impl FaultPlanner {
    pub(super) fn plan_earn_scenario(
        &mut self,
        clusters: &[ClusterName],
        duration_s: f64,
        warmup_s: f64,
    ) {
        let end_s = duration_s - FAULT_FREE_END_S;
        for (turn, cluster) in clusters.iter().enumerate() {
            // Stagger the clusters.
            let offset_s = turn as f64 / clusters.len() as f64;
            self.plan_recurring_waste(cluster, offset_s * WASTE_DURATION_AND_PAUSE_S.0, end_s);
            self.plan_sre_faults(cluster, warmup_s + offset_s * SRE_FAULT_INTERVAL_S, end_s);
            self.plan_secops_faults(
                cluster,
                warmup_s + (offset_s + 0.5) * SECOPS_FAULT_INTERVAL_S,
                end_s,
            );
        }
    }

    fn plan_manual_repair(&mut self) {
        let after_s = self
            .rng
            .random_range(REPAIRED_AFTER_S.0..REPAIRED_AFTER_S.1);
        if let Some(plan) = self
            .plans
            .last_mut()
            .filter(|plan| !plan.kind.ends_by_itself())
        {
            plan.natural_s = after_s;
        }
    }

    fn plan_sre_faults(&mut self, cluster: &ClusterName, from_s: f64, end_s: f64) {
        let kinds: Vec<_> = FAULTS_WITH_KNOWN_REMEDY
            .into_iter()
            .filter(|kind| kind.agent() == AgentKind::Sre)
            .collect();
        let mut used: Vec<(String, f64)> = Vec::new();
        let mut onset_s = from_s;
        while onset_s < end_s {
            for _ in 0..FAULT_DRAW_ATTEMPTS_MAX {
                let dice: f64 = self.rng.random_range(0.0..1.0);
                let kind = match dice {
                    d if d < CATALOGUED_FAULT_SHARE => kinds[self.rng.random_range(0..kinds.len())],
                    d if d < CATALOGUED_FAULT_SHARE + UNCATALOGUED_FAULT_SHARE => {
                        FAULTS_WITHOUT_KNOWN_CAUSE
                            [self.rng.random_range(0..FAULTS_WITHOUT_KNOWN_CAUSE.len())]
                    }
                    _ => {
                        FAULTS_THAT_PICKET_MUST_NOT_ACT_ON[self
                            .rng
                            .random_range(0..FAULTS_THAT_PICKET_MUST_NOT_ACT_ON.len())]
                    }
                };
                let at_s =
                    (onset_s + self.rng.random_range(0.0..0.25) * SRE_FAULT_INTERVAL_S).round();
                used.retain(|(_, at)| at_s - at < SERVICE_FAULT_GAP_MIN_S);
                // Avoid the wasteful services. They are rolled out repeatedly, so a fault there
                // would be blamed on a rollout.
                let wasteful = candidate_services(FaultKind::OverRequested)
                    .iter()
                    .chain(candidate_services(FaultKind::IdleService));
                let all: Vec<_> = used
                    .iter()
                    .cloned()
                    .chain(wasteful.map(|name| ((*name).to_owned(), at_s)))
                    .collect();
                let service = choose_service(&mut self.rng, kind, at_s, &all);
                if all.iter().any(|(other, _)| *other == service)
                    || self.overlaps_with_slow_node(kind, cluster, &service, at_s)
                {
                    continue;
                }
                used.push((service.clone(), at_s));
                self.plan(kind, cluster, &service, at_s);
                self.plan_manual_repair();
                break;
            }
            onset_s += SRE_FAULT_INTERVAL_S;
        }
    }

    /// Returns true if a slow node would overlap with a fault on a service with a volume, which
    /// makes the two indistinguishable.
    fn overlaps_with_slow_node(
        &self,
        kind: FaultKind,
        cluster: &ClusterName,
        service: &str,
        onset_s: f64,
    ) -> bool {
        let with_volume = |name: &str| {
            crate::topology::services()
                .iter()
                .any(|s| s.name == name && s.volume_gib > 0)
        };
        let node = |kind: FaultKind| kind == FaultKind::NodeTrouble;
        self.plans
            .iter()
            .filter(|p| {
                &p.cluster == cluster
                    && (p.onset_s - onset_s).abs() < FAULT_OVERLAP_WINDOW_S
                    && p.kind.harms_users()
            })
            .any(|p| {
                (node(kind) && with_volume(&p.service)) || (node(p.kind) && with_volume(service))
            })
    }

    fn plan_secops_faults(&mut self, cluster: &ClusterName, from_s: f64, end_s: f64) {
        let kinds: Vec<_> = FAULTS_WITH_KNOWN_REMEDY
            .into_iter()
            .filter(|kind| kind.agent() == AgentKind::SecOps)
            .collect();
        // Avoid idle services, because an intruder's activity would contradict the ground truth.
        let idle = candidate_services(FaultKind::IdleService);
        let places: Vec<_> = kinds
            .iter()
            .flat_map(|kind| candidate_services(*kind).iter().map(|name| (*kind, *name)))
            .collect();
        let places: Vec<_> = places
            .into_iter()
            .filter(|(_, name)| !idle.contains(name))
            .collect();
        // Use round-robin from a random start, which maximises the time between faults on each
        // service.
        let mut turn = self.rng.random_range(0..places.len());
        let mut onset_s = from_s;
        while onset_s < end_s {
            let (kind, service) = places[turn % places.len()];
            self.plan(kind, cluster, service, onset_s.round());
            self.plan_manual_repair();
            turn += 1;
            onset_s += SECOPS_FAULT_INTERVAL_S;
        }
    }

    /// Plans recurring waste: operators raise the resource requests of one service after another.
    /// The idle service is planned only once, because Picket would need two more weeks of data to
    /// detect it again.
    fn plan_recurring_waste(&mut self, cluster: &ClusterName, offset_s: f64, end_s: f64) {
        for service in candidate_services(FaultKind::IdleService) {
            self.plan_waste(
                FaultKind::IdleService,
                cluster,
                service,
                0.0,
                INITIAL_WASTE_DURATION_S,
            );
        }
        let kind = FaultKind::OverRequested;
        let turn_s = (WASTE_DURATION_AND_PAUSE_S.0 + WASTE_DURATION_AND_PAUSE_S.1)
            / candidate_services(kind).len() as f64;
        for (turn, service) in candidate_services(kind).iter().enumerate() {
            let (mut onset_s, mut lasts_s) = (
                0.0,
                INITIAL_WASTE_DURATION_S + offset_s + turn as f64 * turn_s,
            );
            while onset_s + lasts_s < end_s {
                self.plan_waste(kind, cluster, service, onset_s, lasts_s);
                onset_s += (lasts_s + WASTE_DURATION_AND_PAUSE_S.1).round();
                lasts_s = WASTE_DURATION_AND_PAUSE_S.0;
            }
        }
    }

    fn plan_waste(
        &mut self,
        kind: FaultKind,
        cluster: &ClusterName,
        service: &str,
        onset_s: f64,
        lasts_s: f64,
    ) {
        self.plan(kind, cluster, service, onset_s);
        if let Some(plan) = self.plans.last_mut() {
            plan.natural_s = lasts_s;
        }
    }
}
