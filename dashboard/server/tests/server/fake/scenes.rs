//! Situations that the tests of both the API and the page begin with.

use super::{RunningDashboard, now, samples};
use picket_core::access::{AccessChange, AccessScope, Binding, Role};
use picket_core::action::{Action, Digest, Remediation};
use picket_core::blocker::Blocker;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::{AgentKind, Principal, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{OfferVerdict, PublishedInvestigation, Quotation};
use picket_core::ledger::{EntryState, Obstacle};
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Outcome;
use picket_core::playbook::{
    ListedPlaybook, Playbook, PlaybookRecord, PlaybookRun, Playbooks, RunResult, StandingApproval,
    Suspension, SuspensionReason,
};
use picket_core::preview::{Preview, PullRequestPreview};
use picket_core::requested::ActionRequest;
use picket_core::severity::Severity;
use picket_core::topics::{self, PublishedService};
use serde_json::{Value, json};

/// Sends a command that the state machine must accept.
pub async fn submit(running: &RunningDashboard, who: Principal, command: Command) {
    let id = Digest::of(format!("{command:?}").as_bytes());
    let answer = running.mesh.submit_as(who, &id.0, command).await;
    assert_eq!(answer, Answer::Done);
}

pub async fn change_access(running: &RunningDashboard, change: AccessChange) {
    submit(running, Principal::Human("root".into()), change.into()).await;
}

pub async fn grant(running: &RunningDashboard, subject: &str, role: Role, namespaces: &[&str]) {
    let binding = binding(subject, role, namespaces);
    change_access(running, AccessChange::GrantRole { binding }).await;
}

pub async fn publish_workload(running: &RunningDashboard, workload: &PublishedService) {
    let topic = topics::service_topic(&workload.service);
    running.publish(&topic, workload).await;
}

pub fn binding(subject: &str, role: Role, namespaces: &[&str]) -> Binding {
    let scope = AccessScope {
        namespaces: namespaces.iter().map(|name| (*name).to_owned()).collect(),
        ..AccessScope::default()
    };
    let subject = subject.parse().unwrap();
    Binding {
        subject,
        role,
        scope,
    }
}

/// `own` is the SRE agent's part.
pub async fn save_policy(running: &RunningDashboard, own: Value, file: Option<&str>) {
    let in_force = running.mesh.rules.clone_state().policy();
    let mut next = in_force
        .clone()
        .with_agent(AgentKind::Sre, serde_json::from_value(own).unwrap());
    (next.version, next.file) = (in_force.version + 1, file.map(str::to_owned));
    let root = Principal::Human("root".into());
    submit(running, root, next.into_command(&in_force)).await;
}

/// `inc-9` begins in the namespace `treasury`, and harms `shop`.
pub async fn publish_shared_incident(running: &RunningDashboard) {
    let other = ServiceId::new("east", "treasury", "vault-ledger");
    let mut record = samples::undiagnosed_incident("inc-9", "vault-ledger");
    let incident = &mut record.incident;
    (incident.service, incident.services[0]) = (other.clone(), other.clone());
    incident.subgraph[0].1 = other.clone();
    for anomaly in &mut incident.anomalies[..2] {
        anomaly.service = other.clone();
    }
    incident.anomalies[2].peer = Some(other);
    let mut record = samples::with_diagnosis(record, "Its last line is private.");
    record.diagnosis.as_mut().unwrap().evidence[0].text = "private".to_owned();
    record.investigation = Some(Box::new(samples::investigation("private")));
    record.needs_person_since = Some(now());
    running.publish_incident(&record).await;
}

/// In `inc-7`, the requested restart `act-900` has ended the alert `Stalled`.
pub async fn publish_request_that_helped(running: &RunningDashboard) {
    let mut record = samples::incident_with_abstention("inc-7", "worker");
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    details.is_filled = true;
    details.ended_alerts = ["Stalled".to_owned()].into();
    running.publish_incident(&record).await;
    let request = ActionRequest {
        action: Action {
            service: samples::service_id("worker"),
            remediation: Remediation::RolloutRestart,
        },
        incident: None,
        why: String::new(),
    };
    let mut entry = samples::requested_entry(&request, "user:clerk".to_owned());
    (entry.state, entry.outcome) = (
        EntryState::Settled,
        Some(Outcome::Recovered { why: String::new() }),
    );
    running.put_entry(entry);
}

/// The playbook has run in `shop` and in `treasury`, under the standing approval of `admin`.
pub fn list_suspended_playbook(running: &RunningDashboard, admin: &str) -> ListedPlaybook {
    let playbook = json!({
        "name": "stalled", "namespaces": "*", "workloads": "*", "trigger": "harm", "for_ms": 0,
        "action": "restart", "max_runs": 1, "per_ms": 3_600_000,
    });
    let listed = ListedPlaybook::from(serde_json::from_value::<Playbook>(playbook).unwrap());
    let now = now();
    let record = |service: ServiceId| PlaybookRecord {
        playbook: "stalled".to_owned(),
        service,
        runs: vec![PlaybookRun {
            entry: "act-1".into(),
            at: now,
            is_unattended: true,
            result: Some(RunResult::Succeeded),
        }],
        counted_from: now,
        suspension: Some(Suspension {
            since: now,
            why: SuspensionReason::Rate,
        }),
        approval: Some(StandingApproval {
            by: admin.to_owned(),
            digest: listed.digest.clone(),
            since: now,
            until: now.plus_ms(3_600_000),
            ended_by: None,
        }),
    };
    let services = [
        samples::service_id("StatefulSet/db"),
        ServiceId::new("east", "treasury", "vault-ledger"),
    ];
    running.coordinator.lock().status.playbooks = Playbooks {
        listed: vec![listed.clone()],
        records: services.map(record).into(),
    };
    listed
}

pub async fn publish_shadowed_repair(
    running: &RunningDashboard,
    id: &str,
    act: &str,
    blocker: Option<Blocker>,
) {
    let mut record = samples::diagnosed_incident(id, "web", "");
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    (details.is_filled, details.blocker) = (true, blocker);
    details.reached_limit_bytes = Some(f64::from(512 << 20));
    let mut entry = samples::entry_for_incident(act, &record, EntryState::Shadowed, Severity::Two);
    entry.obstacle = Some(Obstacle::Observe);
    running.put_entry(entry);
    running.publish_incident(&record).await;
}

pub fn pull_request(record: &IncidentRecord, merged_by: Option<&str>) -> LedgerEntry {
    let mut entry = samples::approval_request("act-1", record);
    let note = "A person must merge it.";
    entry.violations = vec![Violation::new(LimitRule::NeedsPerson, None, note)];
    entry.preview = Some(Box::new(Preview {
        note: note.to_owned(),
        diff: "--- a/k.yaml\n+++ b/k.yaml\n@@ -1,2 +1,2 @@\n a: 1\n-tag: 3\n+tag: 2\n".to_owned(),
        request: Some(PullRequestPreview {
            url: "https://git.example/pulls/1".to_owned(),
            number: 1,
            repository: String::new(),
            branch: String::new(),
            receipt: Default::default(),
            merged_by: merged_by.map(str::to_owned),
        }),
        ..Preview::default()
    }));
    entry
}

/// A model warns against the entry's action. It has also read the namespace `also_read`.
pub fn warning_against(entry: &LedgerEntry, text: &str, also_read: &str) -> PublishedInvestigation {
    let (action, mut run) = (entry.work.action(), samples::investigation(text));
    run.started_at = now();
    run.offer = Some(action.clone());
    let conclusion = run.conclusion.as_mut().unwrap();
    conclusion.offer = Some(OfferVerdict::Harms);
    let quotation = |step| Quotation {
        step,
        text: text.to_owned(),
    };
    conclusion.quotations = [2, 1].map(quotation).into();
    PublishedInvestigation {
        incident: entry.proposal.incident.clone(),
        services: vec![
            action.service.clone(),
            ServiceId::new("east", also_read, "db"),
        ],
        investigation: run,
        earlier: Vec::new(),
        of_owner: None,
    }
}

pub async fn publish_investigation(running: &RunningDashboard, found: &PublishedInvestigation) {
    let topic = topics::INVESTIGATION.at(&found.incident);
    topic.put(&running.mesh.bus, found).await.unwrap();
}
