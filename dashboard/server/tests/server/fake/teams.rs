//! The users and records of the teams `shop` and `treasury`.

use super::scenes::{grant, publish_workload};
use crate::fake::{self, RunningDashboard, samples};
use picket_core::access::{Activity, Role, Target};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::rules::RuleQuestion;
use picket_store::RecordBatch;
use serde_json::json;

/// Publishes a workload with `inc-N`, `act-N` that awaits approval, `f-N` and a user's command.
pub async fn publish_team(
    running: &RunningDashboard,
    n: u32,
    namespace: &str,
    name: &str,
) -> IncidentRecord {
    let service = ServiceId::new("east", namespace, name);
    let mut record = samples::undiagnosed_incident(&format!("inc-{n}"), name);
    (record.incident.service, record.incident.services) = (service.clone(), vec![service.clone()]);
    let mut record = samples::with_diagnosis(record, &format!("{name} was killed for memory."));
    let id = format!("act-{n}");
    let mut entry = samples::approval_request(&id, &record);
    let phase = picket_core::phase::Phase::Assist;
    let asked =
        RuleQuestion::for_proposal(&entry.proposal, entry.severity, phase, 1, None, fake::now());
    entry.asked = Some(Box::new(asked));
    running.put_entry(entry);
    record.entry = Some(id.as_str().into());
    running.publish_incident(&record).await;
    let mut workload = samples::workload(service.clone());
    workload.readings.container = Some(name.to_owned());
    workload.readings.memory_limit_bytes = Some(f64::from(512 << 20));
    publish_workload(running, &workload).await;
    let more = json!({
        "check": "privileged", "severity": "high", "summary": format!("{name} is privileged"),
        "first_seen": fake::now(), "updated_at": fake::now(),
    });
    let subject = format!("{namespace}/Deployment/{name}");
    let finding = samples::finding(&format!("f-{n}"), "secops", &subject, more);
    let topic = format!("finding.east.secops.{n}");
    running.publish(&topic, &[finding]).await;
    let command = Activity {
        number: n.into(),
        at: fake::now(),
        by: "user:ana".to_owned(),
        kind: "deny".to_owned(),
        subject: id,
        target: Target::service(&service).of_agent(AgentKind::Sre),
        comment: name.to_owned(),
        result: "done".to_owned(),
    };
    running.store(RecordBatch::from_activity(&[command])).await;
    record
}

/// Starts a dashboard with sign-in, with the records of both teams.
pub async fn start_with_teams() -> RunningDashboard {
    add_teams(fake::start_dashboard_with(fake::require_sign_in).await).await
}

pub async fn add_teams(running: RunningDashboard) -> RunningDashboard {
    for role in Role::ALL {
        grant(&running, &format!("user:{role}"), role, &[]).await;
    }
    for subject in ["service:bot", "user:second", "user:reader"] {
        grant(&running, subject, Role::Admin, &[]).await;
    }
    grant(&running, "user:shopper", Role::Admin, &["shop"]).await;
    grant(&running, "user:clerk", Role::Operator, &["shop"]).await;
    grant(&running, "user:outsider", Role::Admin, &["elsewhere"]).await;
    publish_team(&running, 1, "shop", "cart").await;
    publish_team(&running, 2, "treasury", "vault-ledger").await;
    running.mesh.record().await;
    let admin = running.user("admin");
    admin.wait_for("/api/findings", "f-2").await;
    admin.wait_for("/api/snapshot", "inc-2").await;
    running
}
