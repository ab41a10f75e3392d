//! Makes the ledger entries that show the observer each scripted remedy as if Picket had applied it.
//! The coordinator and the agents see only the change in the cluster.

use super::file::{Case, Remedy};
use anyhow::{Context as _, bail};
use picket_core::action::{Action, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::proposal::Work;
use serde_json::json;

pub fn entry_id(case: &Case, remedy: &Remedy) -> EntryId {
    format!("{}-{}", case.namespace, remedy.at.0).into()
}

/// The observer reads an action's values from the cluster, so only its kind has to be true.
fn action_of(case: &Case, remedy: &Remedy) -> anyhow::Result<Action> {
    let mut names = [&remedy.workload].into_iter().chain(&case.places);
    let service = names.find_map(|name| case.service(name));
    let service = service.or_else(|| case.service(&case.workloads.last()?.1));
    let object =
        json!({"kind": "Service", "namespace": case.namespace, "name": remedy.workload, "uid": ""});
    // What only a person can do is graded like an action that replaces no pod.
    let kind = remedy.action.unwrap_or(RemediationKind::RenewCertificate);
    let mut remediation = match kind {
        RemediationKind::RolloutRestart => json!({}),
        RemediationKind::Rollback => json!({"to_revision": 1}),
        RemediationKind::Scale => json!({"replicas": 2, "from": 1}),
        RemediationKind::SetMemoryLimit => json!({"container": "", "limit_bytes": 0}),
        RemediationKind::RenewCertificate => json!({"secret": ""}),
        RemediationKind::RevertChange => {
            json!({"revert": {"object": object, "state": "", "fields": [], "needs_restart": false}})
        }
        other => bail!("a replay cannot grade {other}"),
    };
    remediation["kind"] = json!(kind);
    Ok(Action {
        service: service.context("the fault has no workload")?,
        remediation: serde_json::from_value(remediation)?,
    })
}

pub fn entry_of(
    case: &Case,
    remedy: &Remedy,
    state: EntryState,
    symptoms: &[Symptom],
) -> anyhow::Result<LedgerEntry> {
    let (id, action) = (entry_id(case, remedy), action_of(case, remedy)?);
    let proposal = json!({
        "id": id, "agent": "sre", "incident": id, "cause": "stuck_process", "severity": 3,
        "confidence": 1.0, "services_degraded": 1, "symptoms": symptoms, "action": action,
        "evidence_echo": remedy.at, "replay": false, "sentence": "",
    });
    let work = Work::Do { action };
    Ok(serde_json::from_value(json!({
        "id": id, "state": state, "digest": work.digest(), "work": work, "proposal": proposal,
        "severity": 3, "cost_pods": 0, "violations": [], "tokens": {}, "fenced": true,
        "paging": false, "history": [],
    }))?)
}
