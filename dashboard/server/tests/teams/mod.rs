//! Several teams on one hub: their policy, their freezes, and the incidents that they share.

use super::pages::{get_as, parse, post_as, wait_for};
use super::roles::start_with_teams;
use super::*;
use fake::scenes;
use picket_core::ids::Principal;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::policy::{PolicyPage, Validation};
use picket_dashboard_api::restrictions::{Restrictions, ServicePolicy};
use picket_dashboard_api::routes;
use picket_dashboard_api::services::Cluster;
use picket_dashboard_api::status::Overview;
use picket_dashboard_api::wire::Entry;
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
    wait_for(
        &running,
        "admin",
        &routes::SERVICES.of("east"),
        "vault-ledger",
    )
    .await;
    running
}

#[tokio::test]
async fn team_freezes_its_scope_under_a_policy_from_a_file_and_ends_only_its_own_freeze() {
    let running = start_with_policy(Some("values.yaml")).await;
    for (user, cluster) in [("clerk", "east"), ("admin", "north")] {
        let freeze =
            json!({ "cluster": cluster, "namespace": "*", "until": "4h", "why": "a sale" });
        let body = json!({ "request_id": "freeze-01", "freeze": freeze });
        let (status, text) = post_as(&running, user, routes::RESTRICT.path, &body).await;
        assert_eq!(status, 200, "{text}");
    }
    let text = wait_for(&running, "clerk", "/api/overview", "north").await;
    let overview: Overview = parse((200, text));
    let (counts, entry) = (&overview.status.counts.restrictions, &overview.needs_you[0]);
    assert_eq!((counts.freezes, counts.caps), (2, 0));
    assert_eq!(entry.can, ["deny"]);
    assert!(entry.obstacle.contains("a sale"), "{entry:?}");
    let other: Entry = parse(get_as(&running, "admin", "/api/entries/act-2").await);
    assert_eq!(other.can, ["approve", "deny"]);
    let clusters: Vec<Cluster> = parse(get_as(&running, "admin", "/api/clusters").await);
    assert_eq!(
        Vec::from_iter(clusters.iter().map(|one| one.restrictions.freezes)),
        [1, 0]
    );

    let all: Restrictions = parse(get_as(&running, "clerk", routes::RESTRICTIONS.path).await);
    let (own, admins) = (&all.items[0], &all.items[1]);
    assert_eq!(
        own.matches.sentence,
        "Matches the workload east/shop/cart now."
    );
    assert_eq!(admins.matches.warnings.len(), 1);
    for (one, status) in [(admins, 403), (own, 200)] {
        let (path, body) = (
            routes::END_RESTRICTION.of(&one.id),
            json!({ "request_id": "thaw-0001" }),
        );
        assert_eq!(post_as(&running, "clerk", &path, &body).await.0, status);
        assert_eq!(one.can_end, status == 200);
    }
    wait_for(
        &running,
        "clerk",
        "/api/entries/act-1",
        r#""can":["approve""#,
    )
    .await;

    let state = running.mesh.rules.clone_state();
    let activity = state.activity(0, &state.access_of(&Principal::Dashboard));
    let batch = picket_store::RecordBatch::from_activity(&activity);
    running.store.write(batch).await.unwrap();
    let (_, audit) = get_as(&running, "clerk", "/api/audit").await;
    for verb in ["Added", "Ended"] {
        let sentence = format!("{verb} the freeze or cap {}: no changes", own.id);
        assert!(audit.contains(&sentence), "{audit}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn team_reads_its_part_of_the_policy_with_the_origin_of_each_value() {
    let running = start_with_policy(None).await;
    let page: PolicyPage = parse(get_as(&running, "clerk", &routes::POLICY.of("sre")).await);
    assert!(page.is_partial && page.form.caps.is_empty(), "{page:?}");
    assert_eq!(page.form.places[0].place.namespace, "shop, (hidden)");
    let path = "/api/service-policy?service=east/shop/cart";
    let policy: ServicePolicy = parse(get_as(&running, "clerk", path).await);
    let values = policy.agents.iter().flat_map(|own| &own.values);
    let tuned = values.filter(|one| one.is_tuned);
    assert_eq!(
        Vec::from_iter(tuned.map(|one| format!("{} {}: {}", one.name, one.value, one.origin))),
        [
            "detection sensitivity 0.5: the agent's policy for workload cart",
            "cooldown 1h: the agent's policy for namespaces shop, (hidden)",
        ]
    );
    assert_eq!(get_as(&running, "outsider", path).await.0, 404);
    running.shut_down().await;
}

#[tokio::test]
async fn form_carries_selectors_and_only_previews_a_policy_from_a_file() {
    for (file, saved) in [(None, 200), (Some("values.yaml"), 409)] {
        let running = start_with_policy(file).await;
        let PolicyPage {
            mut form, version, ..
        } = parse(get_as(&running, "operator", &routes::POLICY.of("sre")).await);
        form.places[0].place.namespace += ", pay-*";
        let body = json!({ "form": form, "version": version, "comment": "wider", "request_id": "policy-01" });
        let [validate, preview, save] = [
            routes::VALIDATE_POLICY,
            routes::PREVIEW_POLICY,
            routes::SAVE_POLICY,
        ]
        .map(|route| route.of("sre"));
        let found: Validation = parse(post_as(&running, "operator", &validate, &body).await);
        let matches = &found.matches.places[0];
        assert_eq!(
            matches.sentence,
            "Matches 2 workloads in east/shop, east/treasury now."
        );
        assert!(matches.warnings[0].contains("pay-*"), "{matches:?}");
        assert_eq!(post_as(&running, "operator", &preview, &body).await.0, 200);

        assert_eq!(post_as(&running, "operator", &save, &body).await.0, saved);
        let after: PolicyPage =
            parse(get_as(&running, "operator", &routes::POLICY.of("sre")).await);
        assert_eq!(after.form == form, file.is_none());
        running.shut_down().await;
    }
}

#[tokio::test]
async fn team_opens_a_shared_incident_and_sees_only_its_part() {
    let running = start_with_teams().await;
    scenes::publish_shared_incident(&running).await;
    running.mesh.record().await;

    let link = routes::INCIDENT.of("inc-9");
    for path in [
        "/api/overview",
        "/api/snapshot",
        "/api/incidents",
        link.as_str(),
    ] {
        let text = wait_for(&running, "clerk", path, "inc-9").await;
        for hidden in ["vault", "treasury", "private"] {
            assert!(!text.contains(hidden), "{path}: {text}");
        }
    }
    let part: IncidentDetail = parse(get_as(&running, "clerk", &link).await);
    assert_eq!(part.incident.services, ["east/shop/checkout"]);
    assert_eq!(part.incident.anomalies.len(), 1);
    assert!(part.is_part && !part.can_judge && !part.can_confirm_post_mortem);
    let body = json!({ "request_id": "judge-001", "correct": true, "text": "ours" });
    for route in [routes::JUDGE, routes::CONFIRM_POST_MORTEM] {
        assert_eq!(
            post_as(&running, "clerk", &route.of("inc-9"), &body)
                .await
                .0,
            404
        );
    }
    for (user, path) in [
        ("clerk", routes::POST_MORTEM.of("inc-9")),
        ("outsider", link),
    ] {
        assert_eq!(get_as(&running, user, &path).await.0, 404);
    }
    running.shut_down().await;
}
