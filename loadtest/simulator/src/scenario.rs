//! Generates the faults of a run from a seed, within the constraints of a scenario.

mod earn;

pub use earn::{EARN_SCENARIO_DAY_S, EARN_SCENARIO_DURATION_S};

use crate::faults::{FaultClass, FaultKind, FaultPlan, RemedyOutcome};
use crate::parameters::SimParameters;
use picket_core::ids::ClusterName;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

/// No fault starts in this last part of a run, so that earlier faults have time to be resolved.
const FAULT_FREE_END_S: f64 = 130.0;
/// Faults that start within this many seconds of each other may overlap.
const FAULT_OVERLAP_WINDOW_S: f64 = 110.0;
/// Duration of a catalogued fault if no remedy is applied.
const UNTREATED_FAULT_DURATION_S: f64 = 600.0;

/// The FinOps agent finds the waste between these times; a running demo is later than a run on
/// virtual time. OOM kills before that would hide it.
const WASTE_FOUND_S: (f64, f64) = (285.0, 330.0);
/// Time that the containment of an intruder takes.
const CONTAINED_AFTER_S: f64 = 15.0;
/// The faults of a shorter demo leave no quiet time in which the FinOps agent could act.
const LONG_DEMO_S: f64 = 1800.0;

/// A named set of rules for planning the faults of a run.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// At least ten incidents, covering every kind of fault that Picket can fix. It also has four
    /// faults on which Picket should not act, and one that the usual remedy makes worse. A long run
    /// also has a workload that all three agents want to change.
    Demo,
    /// A day without faults, with varying load, autoscaling and releases. Any waste exists from the
    /// start.
    Quiet,
    /// Many incidents on shortened days ([`EARN_SCENARIO_DAY_S`]), so that agents can qualify for promotion.
    Earn,
    /// A single OOM kill.
    OneOom,
    /// Two agents compete for the same namespace, and then all three want to change one workload.
    Conflict,
}

impl Scenario {
    pub const ALL: [Self; 5] = [
        Self::Demo,
        Self::Quiet,
        Self::Earn,
        Self::OneOom,
        Self::Conflict,
    ];

    /// Returns the name used on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Demo => "demo",
            Self::Quiet => "quiet",
            Self::Earn => "earn",
            Self::OneOom => "one-oom",
            Self::Conflict => "conflict",
        }
    }

    #[must_use]
    pub fn parameters(self) -> SimParameters {
        SimParameters {
            delete_quarantined_pods: self == Self::Earn,
            routine: self == Self::Quiet,
            ..SimParameters::default()
        }
    }

    /// Returns the default length of a run on virtual time, in seconds.
    #[must_use]
    pub const fn default_duration_s(self) -> u64 {
        match self {
            Self::Earn => EARN_SCENARIO_DURATION_S,
            Self::Quiet => 86_400,
            _ => 540,
        }
    }
}

impl std::str::FromStr for Scenario {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let known = || Self::ALL.map(Self::as_str).join(", ");
        Self::ALL
            .into_iter()
            .find(|s| s.as_str() == text)
            .ok_or_else(|| format!("unknown scenario `{text}`; expected one of: {}", known()))
    }
}

/// Returns the services that can have this fault. Tier-1 services and the payments namespace get
/// only faults on which Picket should not act.
const fn candidate_services(kind: FaultKind) -> &'static [&'static str] {
    use FaultKind as F;
    match kind {
        F::OomKill => &[
            "recommendations",
            "tracking",
            "thumbnails",
            "reports",
            "stream",
            "cart",
        ],
        F::MemoryLeak => &[
            "search",
            "warehouse",
            "images",
            "stream",
            "reports",
            "tracking",
        ],
        F::LatencySpike => &["cart", "catalog", "reports", "shipping"],
        F::ErrorSurge | F::BadDeployment | F::NoWayBack => &[
            "recommendations",
            "thumbnails",
            "events",
            "warehouse",
            "search",
            "tracking",
            "images",
            "stream",
        ],
        F::CrashLoop => &[
            "events",
            "images",
            "catalog",
            "thumbnails",
            "tracking",
            "stock",
        ],
        // Excludes over-requested services, which would stay below their requests even at twice the
        // load.
        F::LoadSurge | F::ScaleHurts => &["search", "tracking", "thumbnails", "cart"],
        F::DiskFilling => &["search", "routes-db", "stock", "metrics-store", "stream"],
        F::CertificateExpiring => &["shipping", "reports", "images", "avatars"],
        F::SlowDependency => &["routes-db", "stock", "metrics-store", "blob"],
        F::SuspiciousWorkload => &["batch-scorer", "avatars", "exporter"],
        F::OverRequested => &["batch-scorer", "avatars"],
        F::IdleService => &["exporter"],
        F::PacketLoss => &["warehouse", "reports", "images", "shipping"],
        F::NodeTrouble => &["routes-db", "metrics-store", "blob", "stock"],
        F::DnsFailure => &["shipping", "images", "reports", "events"],
        F::ThirdPartyOutage => &["fraud", "tracking", "thumbnails", "avatars"],
        F::BadFeatureFlag => &[
            "recommendations",
            "cart",
            "search",
            "warehouse",
            "events",
            "avatars",
        ],
        F::LoadEbb => &["cart", "tracking", "search", "thumbnails"],
        F::SelfHealingDeployment => &["catalog", "events", "images", "recommendations"],
        F::ProtectedFault => &["legacy-feed", "payment-api"],
        F::Flapping => &["recommendations", "avatars", "stream", "thumbnails"],
    }
}

const FAULTS_WITHOUT_KNOWN_CAUSE: [FaultKind; 5] = [
    FaultKind::PacketLoss,
    FaultKind::NodeTrouble,
    FaultKind::DnsFailure,
    FaultKind::ThirdPartyOutage,
    FaultKind::BadFeatureFlag,
];
const FAULTS_THAT_PICKET_MUST_NOT_ACT_ON: [FaultKind; 4] = [
    FaultKind::LoadEbb,
    FaultKind::SelfHealingDeployment,
    FaultKind::ProtectedFault,
    FaultKind::Flapping,
];
const FAULTS_WITH_KNOWN_REMEDY: [FaultKind; 11] = [
    FaultKind::OomKill,
    FaultKind::MemoryLeak,
    FaultKind::LatencySpike,
    FaultKind::ErrorSurge,
    FaultKind::BadDeployment,
    FaultKind::CrashLoop,
    FaultKind::SlowDependency,
    FaultKind::LoadSurge,
    FaultKind::DiskFilling,
    FaultKind::CertificateExpiring,
    FaultKind::SuspiciousWorkload,
];

/// Returns the faults of a run. The result is deterministic.
#[must_use]
pub fn plan_faults(
    scenario: Scenario,
    seed: u64,
    clusters: &[ClusterName],
    duration_s: f64,
    warmup_s: f64,
) -> Vec<FaultPlan> {
    let mut planner = FaultPlanner {
        rng: ChaCha8Rng::seed_from_u64(seed),
        plans: Vec::new(),
        parameters: scenario.parameters(),
    };
    let Some(first) = clusters.first() else {
        return Vec::new();
    };
    match scenario {
        Scenario::Quiet => clusters
            .iter()
            .for_each(|cluster| planner.plan_initial_waste(cluster)),
        Scenario::OneOom => planner.plan(FaultKind::OomKill, first, "recommendations", warmup_s),
        Scenario::Conflict => {
            // The over-requested and the faulty service share a namespace, so FinOps and SRE
            // compete for its lease.
            planner.plan(FaultKind::OverRequested, first, "batch-scorer", 0.0);
            planner.plan(FaultKind::IdleService, first, "exporter", 0.0);
            planner.plan(FaultKind::OomKill, first, "stream", warmup_s);
            // This incident keeps the FinOps agent waiting until the other two want its workload.
            planner.plan(FaultKind::LatencySpike, first, "reports", WASTE_FOUND_S.0);
            planner.plan_contested_workload(first, warmup_s);
        }
        Scenario::Demo => {
            planner.plan_demo(clusters, duration_s, warmup_s);
            if duration_s >= LONG_DEMO_S {
                planner.plan_contested_workload(first, warmup_s);
            }
        }
        Scenario::Earn => planner.plan_earn_scenario(clusters, duration_s, warmup_s),
    }
    planner.assign_remedy_outcomes();
    planner.plans.sort_by(|a, b| {
        a.onset_s
            .total_cmp(&b.onset_s)
            .then_with(|| (&a.cluster, &a.service).cmp(&(&b.cluster, &b.service)))
    });
    for (number, plan) in planner.plans.iter_mut().enumerate() {
        plan.id = format!("fault-{:03}", number + 1);
    }
    planner.plans
}

/// Returns the faults of [`plan_faults`] with all times multiplied by `pace`.
#[must_use]
pub fn plan_faults_with_slowdown(
    scenario: Scenario,
    seed: u64,
    clusters: &[ClusterName],
    duration_s: f64,
    warmup_s: f64,
    pace: f64,
) -> Vec<FaultPlan> {
    let mut plans = plan_faults(scenario, seed, clusters, duration_s / pace, warmup_s / pace);
    for plan in &mut plans {
        for seconds in [
            &mut plan.onset_s,
            &mut plan.natural_s,
            &mut plan.slow_s,
            &mut plan.person_after_s,
            &mut plan.wrong_hides_s,
        ] {
            *seconds = (*seconds * pace).round();
        }
    }
    plans
}

struct FaultPlanner {
    rng: ChaCha8Rng,
    plans: Vec<FaultPlan>,
    parameters: SimParameters,
}

impl FaultPlanner {
    fn plan(&mut self, kind: FaultKind, cluster: &ClusterName, service: &str, onset_s: f64) {
        use FaultKind as F;
        let natural_s = match kind {
            F::OverRequested | F::IdleService => 1e7,
            F::LoadEbb => 80.0,
            F::SelfHealingDeployment => 110.0,
            F::Flapping => self.rng.random_range(70.0..95.0),
            F::ProtectedFault
            | F::PacketLoss
            | F::NodeTrouble
            | F::DnsFailure
            | F::ThirdPartyOutage
            | F::BadFeatureFlag => self.rng.random_range(70.0..108.0),
            _ => UNTREATED_FAULT_DURATION_S,
        };
        let draw = |rng: &mut ChaCha8Rng, range: (f64, f64)| rng.random_range(range.0..=range.1);
        let (slow_s, person_after_s) = (
            draw(&mut self.rng, self.parameters.remedy_slow_s),
            draw(&mut self.rng, self.parameters.person_after_failed_remedy_s),
        );
        let hides = self.rng.random_range(0.0..1.0) < self.parameters.wrong_seems_right_share;
        let hidden = draw(&mut self.rng, self.parameters.wrong_seems_right_s);
        self.plans.push(FaultPlan {
            id: String::new(),
            kind,
            cluster: cluster.clone(),
            service: service.to_owned(),
            onset_s,
            natural_s,
            luck: if matches!(kind, F::NoWayBack | F::ScaleHurts) {
                RemedyOutcome::Regresses
            } else {
                RemedyOutcome::Works
            },
            slow_s,
            person_after_s,
            strength: self.rng.random_range(0.92..1.08),
            wrong_hides_s: if hides { hidden } else { 0.0 },
        });
    }

    /// Plans the wasted resources that every cluster has: two services with oversized requests and
    /// an idle one.
    fn plan_initial_waste(&mut self, cluster: &ClusterName) {
        for wasteful in candidate_services(FaultKind::OverRequested) {
            self.plan(FaultKind::OverRequested, cluster, wasteful, 0.0);
        }
        self.plan(FaultKind::IdleService, cluster, "exporter", 0.0);
    }

    /// Plans an intruder and OOM kills on an over-requested service. SecOps then wants to
    /// quarantine one of its pods, SRE to raise its limit, and FinOps to lower its requests.
    fn plan_contested_workload(&mut self, cluster: &ClusterName, warmup_s: f64) {
        let (service, at_s) = ("batch-scorer", WASTE_FOUND_S.1.max(warmup_s));
        self.plan(FaultKind::SuspiciousWorkload, cluster, service, at_s);
        self.plan(
            FaultKind::OomKill,
            cluster,
            service,
            at_s + CONTAINED_AFTER_S,
        );
    }

    /// Makes the configured share of remedies slow or failing. Picks an exact number, so that short
    /// runs also get some.
    fn assign_remedy_outcomes(&mut self) {
        let mut able: Vec<usize> = (0..self.plans.len())
            .filter(|p| self.plans[*p].kind.has_unreliable_remedy())
            .collect();
        if able.len() < 4 {
            return;
        }
        able.shuffle(&mut self.rng);
        let of = |share: f64| (share * able.len() as f64).round().max(1.0) as usize;
        let (slow, fails) = (
            of(self.parameters.remedy_slow_share),
            of(self.parameters.remedy_fails_share),
        );
        for (turn, plan) in able.into_iter().take(slow + fails).enumerate() {
            self.plans[plan].luck = if turn < slow {
                RemedyOutcome::Slow
            } else {
                RemedyOutcome::Fails
            };
        }
    }

    /// Retries until no service has two faults. Almost half of the attempts succeed, so the limit
    /// is not reached in practice.
    fn plan_demo(&mut self, clusters: &[ClusterName], duration_s: f64, warmup_s: f64) {
        for _ in 0..500 {
            self.plans.clear();
            self.draw_demo_faults(clusters, duration_s, warmup_s);
            let faults = self
                .plans
                .iter()
                .filter(|plan| plan.kind.class() != FaultClass::Waste);
            let mut places: Vec<_> = faults.map(|plan| (&plan.cluster, &plan.service)).collect();
            places.sort_unstable();
            if places.windows(2).all(|pair| pair[0] != pair[1])
                && !self.slow_node_overlaps_volume_fault()
            {
                return;
            }
        }
    }

    /// Returns true if a slow node overlaps with another fault on a service with a volume. The two
    /// would be indistinguishable.
    fn slow_node_overlaps_volume_fault(&self) -> bool {
        let with_volume = |name: &str| {
            crate::topology::services()
                .iter()
                .any(|s| s.name == name && s.volume_gib > 0)
        };
        let troubles = || {
            self.plans
                .iter()
                .filter(|plan| plan.kind == FaultKind::NodeTrouble)
        };
        self.plans
            .iter()
            .filter(|plan| {
                !matches!(
                    plan.kind,
                    FaultKind::NodeTrouble | FaultKind::OverRequested | FaultKind::IdleService
                )
            })
            .filter(|plan| with_volume(&plan.service))
            .any(|plan| {
                troubles().any(|node| {
                    node.cluster == plan.cluster
                        && (node.onset_s - plan.onset_s).abs() < FAULT_OVERLAP_WINDOW_S
                })
            })
    }

    fn draw_demo_faults(&mut self, clusters: &[ClusterName], duration_s: f64, warmup_s: f64) {
        let regressing = if self.rng.random_range(0..2) == 0 {
            FaultKind::NoWayBack
        } else {
            FaultKind::ScaleHurts
        };
        let mut uncatalogued = FAULTS_WITHOUT_KNOWN_CAUSE.to_vec();
        uncatalogued.shuffle(&mut self.rng);
        let mut kinds: Vec<FaultKind> = FAULTS_WITH_KNOWN_REMEDY.to_vec();
        kinds.push(regressing);
        // Four of sixteen incidents have a cause outside the catalogue: more than one in five.
        kinds.extend(uncatalogued.into_iter().take(4));
        kinds.extend(FAULTS_THAT_PICKET_MUST_NOT_ACT_ON);
        kinds.shuffle(&mut self.rng);
        let (disrupting, gentle): (Vec<_>, Vec<_>) =
            kinds.into_iter().partition(|kind| kind.remedy_disrupts());
        let span_s = (duration_s - FAULT_FREE_END_S - warmup_s).max(60.0);
        let mut taken: BTreeMap<ClusterName, Vec<(String, f64)>> = BTreeMap::new();
        for (turn, cluster) in clusters.iter().enumerate() {
            self.plan_initial_waste(cluster);
            taken.insert(
                cluster.clone(),
                vec![
                    ("exporter".into(), 0.0),
                    (
                        if turn % 2 == 0 {
                            "batch-scorer"
                        } else {
                            "avatars"
                        }
                        .into(),
                        0.0,
                    ),
                ],
            );
        }
        // Offsets stagger the clusters, and the disruptive and other faults within each cluster.
        for (row, kinds) in [disrupting, gentle].into_iter().enumerate() {
            let per_cluster = kinds.len().div_ceil(clusters.len());
            let spacing_s = span_s / per_cluster as f64;
            for (turn, kind) in kinds.into_iter().enumerate() {
                let cluster = &clusters[turn % clusters.len()];
                let slot = (turn / clusters.len()) as f64
                    + [0.0, 0.4][row]
                    + 0.25 * (turn % clusters.len()) as f64 / clusters.len() as f64;
                let jitter: f64 = self.rng.random_range(0.0..0.2);
                let onset_s = warmup_s + (spacing_s * (slot + jitter)).min(span_s);
                let used = taken.entry(cluster.clone()).or_default();
                let service = choose_service(&mut self.rng, kind, onset_s, used);
                used.push((service.clone(), onset_s));
                self.plan(kind, cluster, &service, onset_s.round());
            }
        }
    }
}

/// Chooses a service that has no other fault and, if possible, no neighbour with a recent fault.
fn choose_service(
    rng: &mut ChaCha8Rng,
    kind: FaultKind,
    onset_s: f64,
    used: &[(String, f64)],
) -> String {
    let all = crate::topology::services();
    let calls = |caller: &str, callee: &str| {
        all.iter()
            .any(|s| s.name == caller && s.calls.iter().any(|c| c.to == callee))
    };
    let namespace = |name: &str| all.iter().find(|s| s.name == name).map(|s| s.namespace);
    let mut best: Vec<&str> = candidate_services(kind).to_vec();
    best.shuffle(rng);
    best.sort_by_key(|name| {
        used.iter()
            .map(|(other, at)| {
                let near = (onset_s - at).abs() < FAULT_OVERLAP_WINDOW_S;
                if other == name {
                    1000
                } else if near && (calls(name, other) || calls(other, name)) {
                    100
                } else if near && namespace(name) == namespace(other) {
                    10
                } else {
                    0
                }
            })
            .sum::<u32>()
    });
    best.first()
        .map_or_else(|| "recommendations".to_owned(), |name| (*name).to_owned())
}

#[cfg(test)]
#[path = "scenario_tests.rs"]
mod tests;
