//! A test world: one cluster with forty services, an observer, an actuator, agents and operators.
//! Every command goes to two replicas, of which one may have been loaded from a snapshot. All
//! invariants that are visible in the state are checked afterwards.

use super::{
    Reply, Response, RuleLevel, Settings, State, UnsignedDecision, apply, check_invariants,
};
use picket_core::action::{Action, Digest, Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::claim::{ClaimBody, ClaimRequest};
use picket_core::coordination::{
    AttributedRequest, Command, LedgerEntry, Proposer, Request, Resolution,
};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::hardening::{HardeningChange, MISSING_HARDENING};
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::manifest::{AgentManifest, PriorityClass};
use picket_core::outcome::{Outcome, Receipt, Report};
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use picket_core::requests::{RequestChange, Requested};
use picket_core::restore::JournaledAct;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

pub const CLUSTER: &str = "east";
/// An agent that is not built in, and its cause.
pub const CACHE_AGENT: AgentKind = AgentKind::named("cache");
pub const STALE_CACHE: Cause = Cause::named("stale_cache");

pub struct World {
    pub state: State,
    pub now: Timestamp,
    pub observer: u64,
    pub actuator: u64,
    pub facts: ClusterFacts,
    /// Raft term of the current leader; 0 without Raft.
    pub term: u64,
    /// How far the leader's clock is ahead.
    pub skew_ms: i64,
    /// A second replica that applies the same commands and must give the same answers.
    pub twin: State,
    /// Number of commands sent. Request ids are made from it.
    pub said: u64,
    /// Every command, with the time at which it was applied.
    pub log: Vec<(AttributedRequest, Timestamp)>,
}

pub fn human() -> Principal {
    Principal::Human("kim".into())
}
pub fn observer() -> Principal {
    Principal::Observer(CLUSTER.into())
}
pub fn actuator() -> Principal {
    Principal::Actuator(CLUSTER.into())
}
pub fn service(namespace: &str, n: usize) -> ServiceId {
    ServiceId::new(CLUSTER, namespace, &format!("s{n}"))
}

/// 40 services with 4 pods each, in two namespaces. The budget is 16 pods and 4 services.
pub fn sample_facts() -> ClusterFacts {
    let one = |namespace: &str| ServiceFacts {
        ready: 4,
        total: 4,
        desired: 4,
        tier: 2,
        namespaces_touched: vec![namespace.to_owned()],
        guard: Guard::Free,
        kept_ready: Some(3),
        security_rules: 2,
        ..ServiceFacts::default()
    };
    let services = ["shop", "pay"]
        .into_iter()
        .flat_map(|ns| (0..20).map(move |n| (service(ns, n), one(ns))));
    ClusterFacts {
        cluster: CLUSTER.into(),
        services: services.collect(),
        ..ClusterFacts::default()
    }
}

/// Returns the SRE agent's proposal to change a memory limit, which can be undone.
pub fn memory_limit_proposal(service: ServiceId) -> Proposal {
    let remediation = Remediation::SetMemoryLimit {
        container: service.name.clone(),
        limit_bytes: 1 << 30,
    };
    Proposal {
        id: "p".into(),
        agent: AgentKind::Sre,
        incident: format!("inc-{}", service.name).into(),
        cause: Cause::MemoryLimitTooLow,
        severity: Severity::Three,
        confidence: 0.95,
        services_degraded: 1,
        symptoms: vec![Symptom::OomKilled],
        action: Action {
            service,
            remediation,
        },
        evidence_echo: Timestamp(0),
        replay: false,
        monthly_saving_usd: None,
        sentence: "more memory".into(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    }
}

/// Returns a proposal to restart a service, which cannot be undone.
pub fn restart_proposal(service: ServiceId) -> Proposal {
    let action = Action {
        service: service.clone(),
        remediation: Remediation::RolloutRestart,
    };
    Proposal {
        cause: Cause::StuckProcess,
        action,
        ..memory_limit_proposal(service)
    }
}

/// Returns the SecOps agent's proposal to quarantine a service.
pub fn quarantine_proposal(service: ServiceId) -> Proposal {
    let action = Action {
        service: service.clone(),
        remediation: Remediation::Quarantine,
    };
    Proposal {
        agent: AgentKind::SecOps,
        cause: Cause::SuspiciousWorkload,
        symptoms: vec![],
        action,
        ..memory_limit_proposal(service)
    }
}

pub fn deny_traffic_proposal(service: ServiceId, cluster_wide: bool) -> Proposal {
    let mut proposal = quarantine_proposal(service);
    proposal.action.remediation = Remediation::DenyTraffic { cluster_wide };
    proposal
}

pub fn quarantine_pod_proposal(service: ServiceId, pod: &str) -> Proposal {
    let mut proposal = quarantine_proposal(service);
    proposal.action.remediation = Remediation::QuarantinePod { pod: pod.into() };
    proposal
}

pub fn harden_proposal(service: ServiceId) -> Proposal {
    let mut proposal = quarantine_proposal(service);
    let changes = vec![HardeningChange::NoTokenMount];
    proposal.action.remediation = Remediation::Harden { changes };
    proposal.cause = MISSING_HARDENING;
    proposal
}

pub fn hold_command(service: ServiceId, duration_ms: i64) -> Command {
    let why = "under examination".into();
    Command::Hold {
        service,
        duration_ms,
        why,
    }
}

/// Returns the FinOps agent's proposal to resize a service.
pub fn resize_proposal(service: ServiceId) -> Proposal {
    let remediation = Remediation::SetResources {
        container: service.name.clone(),
        cpu_request_millicores: 100,
        memory_bytes: 1 << 28,
    };
    let action = Action {
        service: service.clone(),
        remediation,
    };
    Proposal {
        agent: AgentKind::FinOps,
        cause: Cause::OverRequested,
        severity: Severity::Four,
        symptoms: vec![],
        action,
        ..memory_limit_proposal(service)
    }
}

/// `amounts` are CPU requests before and after.
pub fn requests_proposal(service: ServiceId, amounts: &[(u64, u64)]) -> Proposal {
    let change = |&(from, to): &(u64, u64)| RequestChange {
        container: service.name.clone(),
        resource: Requested::Cpu,
        from,
        to,
    };
    let changes = amounts.iter().map(change).collect();
    let mut proposal = resize_proposal(service);
    proposal.action.remediation = Remediation::SetRequests { changes };
    proposal
}

pub fn cache_manifest(priority: PriorityClass, remedies: &[RemediationKind]) -> AgentManifest {
    AgentManifest {
        causes: [(STALE_CACHE, remedies.to_vec())].into(),
        ..AgentManifest::new(CACHE_AGENT, priority)
    }
}

/// Returns the proposal of [`CACHE_AGENT`] to restart a service.
pub fn cache_proposal(service: ServiceId) -> Proposal {
    Proposal {
        agent: CACHE_AGENT,
        cause: STALE_CACHE,
        ..restart_proposal(service)
    }
}

pub fn applied_report() -> Report {
    Report::Applied {
        receipt: Receipt {
            resource_version_after: "2".into(),
            ..Receipt::default()
        },
    }
}

pub fn by_model(proposal: Proposal) -> Proposal {
    Proposal {
        model: Some("sage".into()),
        ..proposal
    }
}

pub fn cannot_tell_report(fenced: bool) -> Report {
    Report::CannotTell {
        why: "lost".into(),
        landed: None,
        fenced,
    }
}

pub fn regressed_outcome() -> Outcome {
    Outcome::Regressed {
        why: "worse".into(),
    }
}

pub fn recovered_outcome() -> Outcome {
    Outcome::Recovered {
        why: "as before".into(),
    }
}

pub fn demo_settings() -> Settings {
    Settings {
        demonstration: true,
        ..Settings::default()
    }
}

impl World {
    pub fn new() -> Self {
        Self::with_settings_and_phase(demo_settings(), Phase::Autonomous)
    }

    pub fn with_settings_and_phase(settings: Settings, phase: Phase) -> Self {
        let (state, twin) = (State::new(settings.clone()), State::new(settings));
        let now = Timestamp(1_000_000);
        let mut world = Self {
            state,
            now,
            observer: 0,
            actuator: 0,
            facts: sample_facts(),
            term: 0,
            skew_ms: 0,
            twin,
            said: 0,
            log: Vec::new(),
        };
        assert_eq!(
            world.send(
                &Principal::Node(1),
                Command::RaiseRules {
                    level: RuleLevel::NEWEST.0
                }
            ),
            Reply::Done
        );
        world.observer = world.register(&observer());
        world.actuator = world.register(&actuator());
        for agent in AgentKind::ALL {
            assert_eq!(world.set_phase(agent, phase), Reply::Done);
        }
        world.advance_and_post_facts();
        world
    }

    pub fn register(&mut self, who: &Principal) -> u64 {
        match self.send(who, Command::Register) {
            Reply::Epoch { epoch } => epoch,
            other => panic!("{other:?}"),
        }
    }

    pub fn register_agent(&mut self, manifest: AgentManifest) -> Reply {
        let manifest = Box::new(manifest);
        self.send(&human(), Command::RegisterAgent { manifest })
    }

    pub fn send(&mut self, who: &Principal, command: Command) -> Reply {
        self.send_for_response(who, command).answer
    }

    pub fn send_for_response(&mut self, who: &Principal, command: Command) -> Response {
        self.said += 1;
        let request_id = format!("r{}", self.said).into();
        self.send_request(
            who,
            Request {
                request_id,
                command,
            },
        )
    }

    pub fn send_request(&mut self, who: &Principal, request: Request) -> Response {
        let proposer = (self.term > 0).then_some(Proposer {
            node: 1,
            term: self.term,
        });
        let said = AttributedRequest {
            proposer,
            ..AttributedRequest::new(who.clone(), request)
        };
        let (at, before) = (self.now.plus_ms(self.skew_ms), self.state.revision());
        self.log.push((said.clone(), at));
        let response = apply(&mut self.state, &said, at);
        assert_eq!(check_invariants(&self.state), vec![], "after {said:?}");
        let other = apply(&mut self.twin, &said, at);
        assert_eq!(response, other, "two replicas answer {said:?} differently");
        let read = self.state.status().revision;
        assert_eq!(
            read,
            before + response.changed.len() as u64,
            "the status revision does not reflect the changes made by {said:?}"
        );
        response
    }

    /// Loads the second replica from its own snapshot.
    pub fn reload_second_replica_from_snapshot(&mut self) {
        let json = serde_json::to_vec(&self.twin).unwrap();
        self.twin = serde_json::from_slice(&json).unwrap();
        assert_eq!(
            self.twin, self.state,
            "a replica loaded from a snapshot should equal the original"
        );
    }

    /// Replaces the state of both replicas.
    pub fn replace_state(&mut self, state: State) {
        self.twin = state.clone();
        self.state = state;
    }

    pub fn advance_ms(&mut self, ms: i64) {
        self.now = self.now.plus_ms(ms);
        self.send(&Principal::Node(1), Command::Tick);
    }

    /// Returns the stop epoch that the dashboard would show now.
    pub fn stop_epoch(&self) -> u64 {
        self.state.status().stop.epoch
    }

    pub fn stop(&mut self, keep_undos: bool) {
        assert_eq!(
            self.send(&human(), Command::Stop { keep_undos }),
            Reply::Done
        );
    }

    pub fn resume(&mut self) -> Reply {
        let stop_epoch = self.stop_epoch();
        self.send(&human(), Command::Resume { stop_epoch })
    }

    pub fn set_phase(&mut self, agent: AgentKind, phase: Phase) -> Reply {
        let stop_epoch = self.stop_epoch();
        self.send(
            &human(),
            Command::SetPhase {
                agent,
                phase,
                stop_epoch,
                why: "test".into(),
            },
        )
    }

    /// Undoes an action at an operator's request.
    pub fn undo(&mut self, entry: &EntryId) -> Reply {
        let stop_epoch = self.stop_epoch();
        self.send(
            &human(),
            Command::Undo {
                entry: entry.clone(),
                stop_epoch,
            },
        )
    }

    pub fn resolve(&mut self, entry: &EntryId, resolution: Resolution) -> Reply {
        self.send(
            &human(),
            Command::Resolve {
                entry: entry.clone(),
                resolution,
            },
        )
    }

    /// Undoes an action whose result is unknown, at an operator's request.
    pub fn resolve_by_undo(&mut self, entry: &EntryId) -> Reply {
        let stop_epoch = self.stop_epoch();
        self.resolve(entry, Resolution::Undo { stop_epoch })
    }

    /// Advances the clock slightly, then posts fresh cluster facts as the observer.
    pub fn advance_and_post_facts(&mut self) {
        self.advance_ms(100);
        self.post_facts();
    }

    /// Posts the cluster facts as the observer, with the current time as their collection time.
    pub fn post_facts(&mut self) {
        self.facts.seq += 1;
        self.facts.observer_epoch = self.observer;
        self.facts.echo = self.state.now();
        let facts = Box::new(self.facts.clone());
        assert_eq!(
            self.send(&observer(), Command::PostFacts { facts }),
            Reply::Done
        );
    }

    /// Submits the proposal with a new id and a current evidence timestamp.
    pub fn propose(&mut self, proposal: Proposal) -> (EntryId, UnsignedDecision) {
        self.said += 1;
        let proposal = Proposal {
            id: format!("p{}", self.said).into(),
            evidence_echo: self.state.now(),
            ..proposal
        };
        let who = Principal::Agent(proposal.agent);
        match self.send(
            &who,
            Command::Propose {
                proposal: Box::new(proposal),
            },
        ) {
            Reply::Decided { entry, ruling } => (entry, ruling),
            other => panic!("{other:?}"),
        }
    }

    pub fn expect_permitted(&mut self, proposal: Proposal) -> EntryId {
        let (entry, ruling) = self.propose(proposal);
        assert_eq!(ruling, UnsignedDecision::Permitted);
        entry
    }

    pub fn expect_denied(&mut self, proposal: Proposal) -> Vec<LimitRule> {
        match self.propose(proposal).1 {
            UnsignedDecision::Denied { violations } => {
                violations.into_iter().map(|v| v.rule).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Returns the queued entry and what it waits for.
    pub fn expect_queued(&mut self, proposal: Proposal) -> (EntryId, Vec<LimitRule>) {
        let (entry, _) = self.propose(proposal);
        assert_eq!(self.entry_state(&entry), EntryState::Queued);
        let rules = self.violated_rules(&entry);
        (entry, rules)
    }

    pub fn violated_rules(&self, id: &EntryId) -> Vec<LimitRule> {
        self.entry(id).violations.iter().map(|v| v.rule).collect()
    }

    pub fn entry(&self, id: &EntryId) -> LedgerEntry {
        self.state.entry(id).unwrap().clone()
    }

    pub fn entry_state(&self, id: &EntryId) -> EntryState {
        self.entry(id).state
    }

    pub fn claim_request(&self, id: &EntryId) -> ClaimRequest {
        ClaimRequest {
            entry: id.clone(),
            digest: self.entry(id).digest,
            actuator_epoch: self.actuator,
            before_digest: Digest::of(b"before"),
            audit_hash: Digest::of(b"audit"),
        }
    }

    pub fn try_claim(&mut self, claim: ClaimRequest) -> Result<ClaimBody, Vec<LimitRule>> {
        match self.send(&actuator(), Command::Claim { claim }) {
            Reply::Claimed { claim } => Ok(claim),
            Reply::Refused { violations } => Err(violations.into_iter().map(|v| v.rule).collect()),
            other => panic!("{other:?}"),
        }
    }

    pub fn claim(&mut self, id: &EntryId) -> ClaimBody {
        self.try_claim(self.claim_request(id)).unwrap()
    }

    pub fn report(&mut self, id: &EntryId, report: Report) -> Reply {
        let actuator_epoch = self.actuator;
        self.send(
            &actuator(),
            Command::Report {
                entry: id.clone(),
                actuator_epoch,
                report,
            },
        )
    }

    pub fn grade(&mut self, id: &EntryId, outcome: Outcome) -> Reply {
        let observer_epoch = self.observer;
        self.send(
            &observer(),
            Command::Grade {
                entry: id.clone(),
                observer_epoch,
                outcome,
            },
        )
    }

    /// Returns a claim as the actuator's journal records it.
    pub fn journal_record(&self, id: &EntryId, report: Option<Report>) -> JournaledAct {
        let entry = self.entry(id);
        JournaledAct {
            claim: entry.claim.unwrap(),
            work: entry.work,
            proposal: Box::new(entry.proposal),
            cost_pods: entry.cost_pods,
            token: entry.tokens.values().max().copied().unwrap(),
            report,
        }
    }

    /// Proposes an action, claims it and reports it as applied.
    pub fn propose_and_apply(&mut self, proposal: Proposal) -> EntryId {
        let id = self.expect_permitted(proposal);
        self.claim(&id);
        assert_eq!(self.report(&id, applied_report()), Reply::Done);
        assert_eq!(self.entry_state(&id), EntryState::Observing);
        id
    }

    pub fn leases(&self) -> Vec<(String, String)> {
        self.state
            .status()
            .leases
            .into_iter()
            .map(|l| (l.scope.to_string(), l.holder))
            .collect()
    }
}

pub fn refusal_rules(reply: Reply) -> Vec<LimitRule> {
    match reply {
        Reply::Refused { violations } => violations.into_iter().map(|v| v.rule).collect(),
        other => panic!("{other:?}"),
    }
}
