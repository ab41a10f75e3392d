//! Several teams on one hub: their policy, their freezes, and the incidents that they share.

use crate::fake::teams::start_with_teams;
use crate::fake::{RunningDashboard, samples, scenes};
use picket_core::details::Details;
use picket_core::ids::ServiceId;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::policy::{PolicyPage, Validation};
use picket_dashboard_api::restrictions::{Restrictions, ServicePolicy};
use picket_dashboard_api::routes;
use picket_dashboard_api::services::Cluster;
use picket_dashboard_api::status::Overview;
use picket_dashboard_api::wire::Entry;
use picket_store::RecordBatch;
use picket_test_kit::{assert_has, assert_lacks};
use serde_json::json;

/// Saves a policy with a part for each team.
async fn start_with_policy(file: Option<&str>) -> RunningDashboard {
    let running = start_with_teams().await;
    let own = json!({
        "places": [{ "namespaces": ["shop", "treasury"], "limits": { "cooldown_ms": 3_600_000 } }],
        "settings": [{ "name": "detection_sensitivity", "workloads": "cart", "value": 0.5 }],
        "caps": [{ "namespace": "treasury", "at_most": "assist" }],
    });
    scenes::save_policy(&running, own, file).await;
    let (admin, services) = (running.user("admin"), routes::SERVICES.of("east"));
    admin.wait_for(&services, "vault-ledger").await;
    running
}

#[tokio::test]
async fn team_freezes_its_scope_under_a_policy_from_a_file_and_ends_only_its_own_freeze() {
    let running = start_with_policy(Some("values.yaml")).await;
    let [admin, clerk] = running.users(["admin", "clerk"]);
    for (user, cluster) in [("clerk", "east"), ("admin", "north")] {
        let freeze =
            json!({ "cluster": cluster, "namespace": "*", "until": "4h", "why": "a sale" });
        let body = json!({ "request_id": "freeze-01", "freeze": freeze });
        let user = running.user(user);
        user.command(routes::RESTRICT.path, &body, 200).await;
    }
    let reply = clerk.wait_for("/api/overview", "north").await;
    let overview: Overview = reply.json();
    let (counts, entry) = (&overview.status.counts.restrictions, &overview.needs_you[0]);
    assert_eq!((counts.freezes, counts.caps), (2, 0));
    assert_eq!(entry.can, ["deny"]);
    assert!(entry.obstacle.contains("a sale"), "{entry:?}");
    let other: Entry = admin.read("/api/entries/act-2").await;
    assert_eq!(other.can, ["approve", "deny"]);
    let clusters: Vec<Cluster> = admin.read("/api/clusters").await;
    assert_eq!(
        Vec::from_iter(clusters.iter().map(|one| one.restrictions.freezes)),
        [1, 0]
    );

    let all: Restrictions = clerk.read(routes::RESTRICTIONS.path).await;
    let (own, admins) = (&all.items[0], &all.items[1]);
    assert_eq!(
        own.matches.sentence,
        "Matches the workload east/shop/cart now."
    );
    assert_eq!(admins.matches.warnings.len(), 1);
    for (one, status) in [(admins, 403), (own, 200)] {
        let path = routes::END_RESTRICTION.of(&one.id);
        let body = json!({ "request_id": "thaw-0001" });
        clerk.command(&path, &body, status).await;
        assert_eq!(one.can_end, status == 200);
    }
    clerk
        .wait_for("/api/entries/act-1", r#""can":["approve""#)
        .await;

    let activity = running.activity();
    running.store(RecordBatch::from_activity(&activity)).await;
    let audit = clerk.get("/api/audit").await.text;
    for verb in ["Added", "Ended"] {
        let sentence = format!("{verb} the freeze or cap {}: no changes", own.id);
        assert_has(&audit, &[&sentence]);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn team_reads_its_part_of_the_policy_with_the_origin_of_each_value() {
    let running = start_with_policy(None).await;
    let clerk = running.user("clerk");
    let page: PolicyPage = clerk.read(&routes::POLICY.of("sre")).await;
    assert!(page.is_partial && page.form.caps.is_empty(), "{page:?}");
    assert_eq!(page.form.places[0].place.namespace, "shop, (hidden)");
    let path = "/api/service-policy?service=east/shop/cart";
    let policy: ServicePolicy = clerk.read(path).await;
    let values = policy.agents.iter().flat_map(|own| &own.values);
    let tuned = values.filter(|one| one.is_tuned);
    assert_eq!(
        Vec::from_iter(tuned.map(|one| format!("{} {}: {}", one.name, one.value, one.origin))),
        [
            "detection sensitivity 0.5: the agent's policy for workload cart",
            "cooldown 1h: the agent's policy for namespaces shop, (hidden)",
        ]
    );
    assert_eq!(running.user("outsider").get(path).await.status, 404);
    running.shut_down().await;
}

#[tokio::test]
async fn form_carries_selectors_and_only_previews_a_policy_from_a_file() {
    for (file, saved) in [(None, 200), (Some("values.yaml"), 409)] {
        let running = start_with_policy(file).await;
        let operator = running.user("operator");
        let path = routes::POLICY.of("sre");
        let PolicyPage {
            mut form, version, ..
        } = operator.read(&path).await;
        form.places[0].place.namespace += ", pay-*";
        let body = json!({ "form": form, "version": version, "comment": "wider", "request_id": "policy-01" });
        let [validate, preview, save] =
            ["validate", "preview", "save"].map(|verb| format!("{path}/{verb}"));
        let found: Validation = operator.post(&validate, &body).await.json();
        let matches = &found.matches.places[0];
        assert_eq!(
            matches.sentence,
            "Matches 2 workloads in east/shop, east/treasury now."
        );
        assert!(matches.warnings[0].contains("pay-*"), "{matches:?}");
        operator.command(&preview, &body, 200).await;

        operator.command(&save, &body, saved).await;
        let after: PolicyPage = operator.read(&path).await;
        assert_eq!(after.form == form, file.is_none());
        running.shut_down().await;
    }
}

#[tokio::test]
async fn team_opens_a_shared_incident_and_sees_only_its_part() {
    let running = start_with_teams().await;
    let clerk = running.user("clerk");
    scenes::publish_shared_incident(&running).await;
    running.mesh.record().await;

    let link = routes::INCIDENT.of("inc-9");
    for path in [
        "/api/overview",
        "/api/snapshot",
        "/api/incidents",
        link.as_str(),
    ] {
        let text = clerk.wait_for(path, "inc-9").await.text;
        assert_lacks(&text, &["vault", "treasury", "private"]);
    }
    let part: IncidentDetail = clerk.read(&link).await;
    assert_eq!(part.incident.services, ["east/shop/checkout"]);
    assert_eq!(part.incident.anomalies.len(), 1);
    assert!(part.is_part && !part.can_judge && !part.can_confirm_post_mortem);
    let body = json!({ "request_id": "judge-001", "correct": true, "text": "ours" });
    for route in [routes::JUDGE, routes::CONFIRM_POST_MORTEM] {
        clerk.command(&route.of("inc-9"), &body, 404).await;
    }
    for (user, path) in [
        ("clerk", routes::POST_MORTEM.of("inc-9")),
        ("outsider", link),
    ] {
        assert_eq!(running.user(user).get(&path).await.status, 404);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn team_with_the_fault_owns_an_incident_that_begins_elsewhere() {
    let running = start_with_teams().await;
    let (admin, clerk) = (running.user("admin"), running.user("clerk"));
    let record = samples::undiagnosed_incident("inc-9", "cart");
    let mut record = samples::with_diagnosis(record, "Its last line is private.");
    let caller = ServiceId::new("east", "treasury", "vault-ledger");
    record.incident.services.insert(0, caller.clone());
    record.incident.service = caller.clone();
    let call = (caller.clone(), samples::service_id("cart"));
    record.incident.subgraph.push(call);
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    *details = Details::filled();
    details.new_error = Some((caller, "private".into()));
    running.publish_incident(&record).await;
    running.mesh.record().await;

    let services = routes::SERVICES.of("east");
    admin.wait_for(&services, "vault-ledger").await;
    let link = routes::INCIDENT.of("inc-9");
    let reply = clerk.wait_for(&link, "inc-9").await;
    assert_lacks(&reply.text, &["private"]);
    let own: IncidentDetail = reply.json();
    assert!(own.can_judge && !own.is_part);
    let mut nodes = own.graph.nodes.iter();
    let neighbour = nodes.find(|node| node.namespace == "treasury").unwrap();
    assert_eq!(neighbour.pods, None);
    assert_eq!(own.incident.service, "east/shop/cart");
    assert!(own.incident.diagnosis.unwrap().cause.is_some());
    clerk.wait_for("/api/incidents?state=open", "inc-9").await;

    let body = json!({ "request_id": "taken-001" });
    clerk
        .command(&routes::ACKNOWLEDGE.of("inc-9"), &body, 200)
        .await;
    admin
        .wait_for(&link, r#""acknowledged_by":"user:clerk""#)
        .await;
    running.shut_down().await;
}
