//! Saving a policy's form changes what the user chose, and nothing else.

use crate::fake::{self, RunningDashboard};
use picket_core::action::RemediationKind;
use picket_core::ids::AgentKind;
use picket_core::policy::Policy;
use picket_dashboard_api::policy::{PolicyForm, PolicyPage, PolicyVersion, Validation};
use picket_dashboard_api::routes;
use picket_dashboard_server::Mesh as _;
use serde_json::json;

async fn in_force(running: &RunningDashboard) -> Policy {
    running.mesh.policy_view().await.unwrap().policy
}

async fn page_of(running: &RunningDashboard, agent: &str) -> PolicyPage {
    running.visitor().read(&routes::POLICY.of(agent)).await
}

async fn save(running: &RunningDashboard, agent: &str, form: &PolicyForm) {
    let version = in_force(running).await.version;
    let request_id = format!("policy-{version:04}");
    let body =
        json!({ "form": form, "version": version, "comment": "why", "request_id": request_id });
    let path = routes::SAVE_POLICY.of(agent);
    running.visitor().command(&path, &body, 200).await;
}

#[tokio::test]
async fn restoring_a_version_restores_all_of_it_and_lists_each_change() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let first = in_force(&running).await;
    let allow = json!({ "allow": true, "version": first.version, "request_id": "allow-0001" });
    kim.command(routes::ALLOW_SUGGESTIONS.path, &allow, 200)
        .await;
    for agent in ["sre", "finops"] {
        let mut form = page_of(&running, agent).await.form;
        form.limits.min_confidence = Some(0.99);
        save(&running, agent, &form).await;
    }
    assert!(in_force(&running).await.allow_suggestions);

    let versions: Vec<PolicyVersion> = kim.read(&routes::POLICY_VERSIONS.of("sre")).await;
    let mut all = versions.iter();
    let form = &all.find(|old| old.version == first.version).unwrap().form;
    let (path, body) = (routes::VALIDATE_POLICY.of("sre"), json!({ "form": form }));
    let checked: Validation = kim.post(&path, &body).await.json();
    let mut fields: Vec<_> = checked.diff.iter().map(|change| &change.field).collect();
    fields.sort();
    assert_eq!(
        fields,
        [
            "allow suggestions of all agents",
            "min confidence",
            "min confidence of finops"
        ]
    );
    save(&running, "sre", form).await;
    assert_eq!(in_force(&running).await.differences_from(&first), []);
    running.shut_down().await;
}

#[tokio::test]
async fn unticking_one_repair_leaves_those_that_models_may_suggest() {
    let running = fake::start_dashboard().await;
    let mut page = page_of(&running, "sre").await;
    let ticked = page.remedies.into_iter().map(|choice| choice.id);
    page.form.limits.remedies = Some(ticked.filter(|id| id != "scale").collect());
    save(&running, "sre", &page.form).await;
    let limits = in_force(&running).await.of_agent(AgentKind::Sre).limits;
    assert!(!limits.allows(RemediationKind::Scale));
    assert!(limits.allows(RemediationKind::SetRequests));
    running.shut_down().await;
}
