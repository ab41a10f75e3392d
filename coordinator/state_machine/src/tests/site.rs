//! Further clusters for the test world, with the same workloads as its first.

use super::*;
use picket_core::action::Digest;
use picket_core::claim::ClaimRequest;
use picket_core::facts::ClusterFacts;
use picket_core::fleet::FleetChange;
use picket_core::ids::ClusterName;
use picket_core::outcome::{Outcome, Report};

pub const TOKEN_TTL_MS: i64 = 60_000;

pub fn add_cluster(w: &mut World, name: &str, token: &str) -> Reply {
    let change = FleetChange::AddCluster {
        cluster: name.into(),
        token: Digest::of(token.as_bytes()),
        expires_in_ms: TOKEN_TTL_MS,
    };
    w.send(&human(), change.into())
}

pub fn join_command(name: &str, token: &str, keys: &str, uid: &str) -> Command {
    Command::from(FleetChange::JoinCluster {
        cluster: name.into(),
        token: Digest::of(token.as_bytes()),
        keys: Digest::of(keys.as_bytes()),
        uid: uid.to_owned(),
    })
}

/// A cluster that has joined.
pub struct Site {
    pub name: ClusterName,
    pub observer_epoch: u64,
    pub actuator_epoch: u64,
}

impl Site {
    pub fn join(w: &mut World, name: &str) -> Self {
        assert_eq!(add_cluster(w, name, name), Reply::Done);
        let join = join_command(name, name, "keys", name);
        w.expect_done(&Principal::Hub, join);
        let site = Self {
            name: name.into(),
            observer_epoch: w.register(&Principal::Observer(name.into())),
            actuator_epoch: w.register(&Principal::Actuator(name.into())),
        };
        site.post_facts(w);
        site
    }

    pub fn join_without_cap(w: &mut World, name: &str) -> Self {
        let site = Self::join(w, name);
        assert_eq!(site.cap(w, Phase::Autonomous), Reply::Done);
        site
    }

    pub fn observer(&self) -> Principal {
        Principal::Observer(self.name.clone())
    }

    pub fn actuator(&self) -> Principal {
        Principal::Actuator(self.name.clone())
    }

    pub fn service(&self, namespace: &str, n: usize) -> ServiceId {
        ServiceId {
            cluster: self.name.clone(),
            ..service(namespace, n)
        }
    }

    pub fn cap(&self, w: &mut World, at_most: Phase) -> Reply {
        let change = cap_cluster(self.name.as_str(), at_most, w.stop_epoch());
        w.send(&human(), change.into())
    }

    pub fn post_facts(&self, w: &mut World) {
        let services = sample_facts().services.into_iter().map(|(id, facts)| {
            let cluster = self.name.clone();
            (ServiceId { cluster, ..id }, facts)
        });
        let facts = Box::new(ClusterFacts {
            cluster: self.name.clone(),
            services: services.collect(),
            observer_epoch: self.observer_epoch,
            seq: w.said,
            echo: w.state.now(),
            ..ClusterFacts::default()
        });
        let posted = w.send(&self.observer(), Command::PostFacts { facts });
        assert_eq!(posted, Reply::Done);
    }

    /// Proposes more memory for a service.
    pub fn repair(&self, w: &mut World, namespace: &str, n: usize) -> (EntryId, UnsignedDecision) {
        w.propose(memory_limit_proposal(self.service(namespace, n)))
    }

    pub fn claim(&self, w: &mut World, id: &EntryId) -> Reply {
        let claim = ClaimRequest {
            actuator_epoch: self.actuator_epoch,
            ..w.claim_request(id)
        };
        w.send(&self.actuator(), Command::Claim { claim })
    }

    pub fn claim_and_report(&self, w: &mut World, id: &EntryId, report: Report) {
        assert!(matches!(self.claim(w, id), Reply::Claimed { .. }));
        let report = Command::Report {
            entry: id.clone(),
            actuator_epoch: self.actuator_epoch,
            report,
        };
        w.expect_done(&self.actuator(), report);
    }

    pub fn grade(&self, w: &mut World, id: &EntryId, outcome: Outcome) {
        let grade = Command::Grade {
            entry: id.clone(),
            observer_epoch: self.observer_epoch,
            outcome,
        };
        w.expect_done(&self.observer(), grade);
    }
}

/// Confirms the evidence of the SRE agent's entry as of now.
pub fn refresh_evidence(w: &mut World, id: &EntryId) {
    let reply = w.refresh(id);
    assert!(matches!(reply, Reply::Decided { .. }), "{reply:?}");
}
