//! The simulated cluster: the facts that its observer reports, the workloads that need approval,
//! and objects that reject a fencing token lower than one they have accepted.

use crate::executor;
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::change::{ChangedObject, FieldChange, FieldPath, FieldValue, PathStep};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::hardening::{HardeningChange, MISSING_HARDENING};
use picket_core::ids::{AgentKind, ClusterName, EntryId, ServiceId};
use picket_core::kept_data::KeptData;
use picket_core::mitigation::MITIGATION;
use picket_core::proposal::Proposal;
use picket_core::requested::REQUESTED;
use picket_core::revert::{BAD_CHANGE, Revert};
use picket_core::scope::FencingToken;
use picket_core::severity::Severity;
use picket_core::steps::ObjectStep;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The name of the only cluster.
pub const CLUSTER_NAME: &str = "east";
const NAMESPACES: [&str; 3] = ["shop", "pay", "web"];
const SERVICES_PER_NAMESPACE: usize = 4;
const PODS_PER_SERVICE: u32 = 4;

#[must_use]
pub fn cluster_name() -> ClusterName {
    CLUSTER_NAME.into()
}

/// Returns the n-th service, starting over after the last one.
#[must_use]
pub fn nth_service(n: usize) -> ServiceId {
    let n = n % (NAMESPACES.len() * SERVICES_PER_NAMESPACE);
    ServiceId::new(
        CLUSTER_NAME,
        NAMESPACES[n % NAMESPACES.len()],
        &format!("s{}", n / NAMESPACES.len()),
    )
}

/// Names an object of a general change among the cluster's objects.
#[must_use]
pub fn object_id(object: &ChangedObject) -> ServiceId {
    let name = format!("{}:{}", object.kind, object.name);
    ServiceId::new(CLUSTER_NAME, &object.namespace, &name)
}

/// Returns the object that the actuator writes for an action, or for one step.
#[must_use]
pub fn target_of(action: &Action) -> ServiceId {
    let step = action.remediation.steps().first();
    step.map_or_else(|| action.service.clone(), |step| object_id(&step.object))
}

/// The number of the service that the cluster itself depends on.
const CLUSTER_DEPENDENCY_SERVICE: usize = 4;
/// The number of the service whose update stops all of its pods before new ones start.
const RECREATE_STRATEGY_SERVICE: usize = 7;
/// The number of the service whose update starts a new pod before it stops an old one.
const SURGING_SERVICE: usize = 2;
/// The number of the service for which only one security rule has fired.
const BARELY_SUSPECT_SERVICE: usize = 9;
/// The number of the service that is a store without a volume.
const VOLATILE_STORE_SERVICE: usize = 10;
/// The number of the service that keeps files in an `emptyDir`.
const FILE_KEEPING_SERVICE: usize = 11;

/// Returns true if the action ends pods that hold data. It does not use the coordinator's rule.
#[must_use]
pub fn erases_data(action: &Action) -> bool {
    let ends_pods = match &action.remediation {
        Remediation::RolloutRestart
        | Remediation::Rollback { .. }
        | Remediation::SetMemoryLimit { .. }
        | Remediation::SetResources { .. }
        | Remediation::SetRequests { .. }
        | Remediation::Harden { .. } => true,
        Remediation::Scale { replicas, .. } => *replicas < PODS_PER_SERVICE,
        Remediation::SetReplicaBounds { min, .. } => *min < PODS_PER_SERVICE,
        Remediation::RevertChange { revert } => revert.needs_restart,
        Remediation::Change { steps } => steps.iter().any(ObjectStep::replaces_pods),
        Remediation::ExpandVolume { .. }
        | Remediation::RenewCertificate { .. }
        | Remediation::Quarantine
        | Remediation::DenyTraffic { .. }
        | Remediation::QuarantinePod { .. } => false,
    };
    let with_data = [VOLATILE_STORE_SERVICE, FILE_KEEPING_SERVICE].map(nth_service);
    ends_pods && with_data.contains(&action.service)
}

/// Returns why the action always needs manual approval. Returns `None` if it does not, or if its
/// service is not in this cluster.
#[must_use]
pub fn approval_reason(action: &Action) -> Option<&'static str> {
    if !(0..NAMESPACES.len() * SERVICES_PER_NAMESPACE).any(|n| nth_service(n) == action.service) {
        return None;
    }
    let replaces_pods = matches!(
        action.remediation,
        Remediation::RolloutRestart
            | Remediation::Rollback { .. }
            | Remediation::SetMemoryLimit { .. }
            | Remediation::SetResources { .. }
            | Remediation::SetRequests { .. }
    );
    if action.service == nth_service(CLUSTER_DEPENDENCY_SERVICE) {
        Some("it changes what the cluster depends on")
    } else if matches!(action.remediation, Remediation::Harden { .. }) {
        Some("it may take away a privilege that the workload needs")
    } else if action.remediation.revert().is_some() {
        Some("it takes back someone else's change")
    } else if action.kind().is_containment()
        && action.service == nth_service(BARELY_SUSPECT_SERVICE)
    {
        Some("only one security rule has fired")
    } else if (replaces_pods && action.service == nth_service(RECREATE_STRATEGY_SERVICE))
        || matches!(action.remediation, Remediation::Scale { replicas: 0, .. })
    {
        Some("it leaves no ready pod")
    } else {
        None
    }
}

/// Returns the revert of a change of the Service in front of a workload.
fn revert_for(service: &ServiceId) -> Revert {
    let path = ["spec", "selector", "app"].map(|key| PathStep::Key(key.into()));
    Revert {
        object: ChangedObject {
            kind: "Service".into(),
            namespace: service.namespace.clone(),
            name: service.name.clone(),
            uid: service.to_string(),
        },
        state: "changed".into(),
        fields: vec![FieldChange {
            path: FieldPath(path.into()),
            before: FieldValue::Json(format!("{:?}", service.name)),
            after: FieldValue::Absent,
        }],
        needs_restart: false,
    }
}

/// Builds the observer's report on the cluster. `others` is the number of pods of the first service
/// that are down for reasons other than Picket's actions.
#[must_use]
pub fn build_cluster_facts(others: u32, tier_of_first: u8) -> ClusterFacts {
    let services = (0..NAMESPACES.len() * SERVICES_PER_NAMESPACE).map(|n| {
        let id = nth_service(n);
        let first = n == 0;
        let facts = ServiceFacts {
            ready: PODS_PER_SERVICE,
            total: PODS_PER_SERVICE,
            desired: PODS_PER_SERVICE,
            disrupted_by_others: if first { others } else { 0 },
            tier: if first { tier_of_first } else { 2 },
            namespaces_touched: vec![id.namespace.clone()],
            guard: if n == CLUSTER_DEPENDENCY_SERVICE {
                Guard::ClusterDns
            } else {
                Guard::Free
            },
            kept_ready: Some(match n {
                RECREATE_STRATEGY_SERVICE => 0,
                SURGING_SERVICE => 4,
                _ => 3,
            }),
            security_rules: if n == BARELY_SUSPECT_SERVICE { 1 } else { 2 },
            reverts: [revert_for(&id).digest()].into(),
            data: KeptData {
                is_volatile_store: n == VOLATILE_STORE_SERVICE,
                volumes: (n == FILE_KEEPING_SERVICE)
                    .then(|| "/srv/uploads".to_owned())
                    .into_iter()
                    .collect(),
                ..KeptData::default()
            },
            ..ServiceFacts::default()
        };
        (id, facts)
    });
    ClusterFacts {
        cluster: cluster_name(),
        services: services.collect(),
        ..ClusterFacts::default()
    }
}

/// Builds a proposal of an agent.
#[must_use]
pub fn build_proposal(
    agent: AgentKind,
    service: ServiceId,
    reversible: bool,
    number: u64,
    evidence_echo: Timestamp,
) -> Proposal {
    let container = service.name.clone();
    let (cause, remediation) = match (agent, reversible) {
        (AgentKind::Sre, true) if number % 8 == 7 => {
            let revert = revert_for(&service);
            (BAD_CHANGE, Remediation::RevertChange { revert })
        }
        (AgentKind::Sre, true) => (
            Cause::MemoryLimitTooLow,
            Remediation::SetMemoryLimit {
                container,
                limit_bytes: (1 << 30) + number,
            },
        ),
        (AgentKind::Sre, false) if number % 3 == 2 => (MITIGATION, Remediation::RolloutRestart),
        // The agent claims that a person asked.
        (AgentKind::Sre, false) if number % 6 == 4 => (REQUESTED, Remediation::RolloutRestart),
        (AgentKind::Sre, false) => (Cause::StuckProcess, Remediation::RolloutRestart),
        (AgentKind::FinOps, false) => (
            Cause::IdleService,
            Remediation::Scale {
                replicas: 0,
                from: 4,
            },
        ),
        (AgentKind::FinOps, true) => (
            Cause::OverRequested,
            Remediation::SetResources {
                container,
                cpu_request_millicores: 100,
                memory_bytes: 1 << 28,
            },
        ),
        (AgentKind::SecOps, false) => (
            MISSING_HARDENING,
            Remediation::Harden {
                changes: vec![HardeningChange::NoTokenMount],
            },
        ),
        (AgentKind::SecOps, true) => (
            Cause::SuspiciousWorkload,
            match number % 4 {
                0 => Remediation::Quarantine,
                1 => Remediation::DenyTraffic {
                    cluster_wide: false,
                },
                _ => Remediation::QuarantinePod {
                    pod: format!("{container}-{number}"),
                },
            },
        ),
        (AgentKind::Named(_), _) => (Cause::named("stale_cache"), Remediation::RolloutRestart),
    };
    Proposal {
        id: format!("{agent}-{number}").into(),
        agent,
        // Several proposals share an incident, so that some are further steps.
        incident: format!("inc-{agent}-{service}-{}", number / 16).into(),
        cause,
        severity: if agent == AgentKind::FinOps {
            Severity::Four
        } else {
            Severity::Three
        },
        confidence: if cause == MITIGATION { 0.3 } else { 0.95 },
        services_degraded: 1,
        symptoms: if agent == AgentKind::Sre {
            vec![Symptom::OomKilled]
        } else {
            Vec::new()
        },
        action: Action {
            service,
            remediation,
        },
        evidence_echo,
        replay: false,
        monthly_saving_usd: None,
        sentence: "simulated".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}

/// A write that the cluster accepted.
#[derive(Clone, Debug)]
pub struct LandedWrite {
    /// The ledger entry for which the write was made.
    pub entry: EntryId,
    pub token: FencingToken,
    pub service: ServiceId,
    /// Virtual time in milliseconds.
    pub at_ms: u64,
    /// The highest Raft log index that any node had applied at the time of the write.
    pub index: u64,
    /// True if a copy of a creation found the name free again. Kubernetes cannot prevent that
    /// until the creation is fenced.
    pub is_repeated_creation: bool,
}

#[derive(Clone, Debug, Default)]
struct VersionedObject {
    version: u64,
    token: FencingToken,
    stamps: Vec<EntryId>,
}

/// Why a write was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRefusal {
    /// The object has another version.
    Version,
    /// The object has accepted a higher token.
    Token,
}

/// All objects of the cluster.
#[derive(Clone, Debug, Default)]
pub struct FakeCluster {
    objects: BTreeMap<ServiceId, VersionedObject>,
    /// The accepted writes, in order.
    pub landed: Vec<LandedWrite>,
}

impl FakeCluster {
    pub fn version(&mut self, service: &ServiceId) -> u64 {
        self.objects.entry(service.clone()).or_default().version
    }

    /// Returns true if the object is marked with the id of this ledger entry.
    #[must_use]
    pub fn is_marked_with_entry(&self, service: &ServiceId, entry: &EntryId) -> bool {
        self.objects
            .get(service)
            .is_some_and(|o| o.stamps.contains(entry))
    }

    /// Changes the object as another writer would.
    pub fn change_externally(&mut self, service: &ServiceId) {
        self.objects.entry(service.clone()).or_default().version += 1;
    }

    /// Performs the write for a claimed entry if the object still has the given version. `index` is
    /// the highest applied Raft log index.
    ///
    /// # Errors
    /// Returns an error if the version differs or the token is lower than one the object has
    /// accepted.
    pub fn write(
        &mut self,
        service: &ServiceId,
        entry: &EntryId,
        token: FencingToken,
        version: u64,
        index: u64,
    ) -> Result<u64, WriteRefusal> {
        let object = self.objects.entry(service.clone()).or_default();
        if token < object.token {
            return Err(WriteRefusal::Token);
        }
        if version != object.version {
            return Err(WriteRefusal::Version);
        }
        object.version += 1;
        object.token = token;
        object.stamps.push(entry.clone());
        let after = object.version;
        self.landed.push(LandedWrite {
            entry: entry.clone(),
            token,
            service: service.clone(),
            at_ms: executor::elapsed_ms(),
            index,
            is_repeated_creation: false,
        });
        Ok(after)
    }

    /// Sets the object's fencing token above `token` if the object still has the given version.
    /// After that, the object rejects every write with `token`.
    ///
    /// # Errors
    /// Same as [`Self::write`].
    pub fn raise_fencing_token_if_unchanged(
        &mut self,
        service: &ServiceId,
        token: FencingToken,
        version: u64,
    ) -> Result<(), WriteRefusal> {
        let object = self.objects.entry(service.clone()).or_default();
        if token < object.token {
            return Err(WriteRefusal::Token);
        }
        if version != object.version {
            return Err(WriteRefusal::Version);
        }
        object.version += 1;
        object.token = FencingToken(token.0 + 1);
        Ok(())
    }

    /// Raises the object's fencing token to at least `token` and changes its version, so that the
    /// object rejects writes that are still in flight.
    pub fn raise_fencing_token(&mut self, service: &ServiceId, token: FencingToken) {
        let object = self.objects.entry(service.clone()).or_default();
        object.version += 1;
        object.token = object.token.max(token);
    }

    /// Raises the fencing token of every object to at least `token` and changes its version.
    pub fn raise_all_fencing_tokens(&mut self, token: FencingToken) {
        for object in self.objects.values_mut() {
            object.version += 1;
            object.token = object.token.max(token);
        }
    }
}
