//! A repair becomes a playbook, and the pages show what that has done.

use super::pages::{get_as, parse, post_as, wait_for};
use super::roles::start_with_teams;
use super::*;
use fake::scenes;
use picket_dashboard_api::playbooks as api;
use picket_dashboard_api::policy::{PolicyPage, Validation};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Entry;
use serde_json::json;

#[tokio::test]
async fn request_that_helped_becomes_a_playbook_which_an_older_form_keeps() {
    let running = start_with_teams().await;
    scenes::publish_request_that_helped(&running).await;
    let path = routes::ENTRY.of("act-900");
    wait_for(&running, "clerk", &path, "Only an admin").await;
    let shown: Entry = parse(get_as(&running, "admin", &path).await);
    let draft = shown.playbook_draft.unwrap();
    assert_eq!([&draft.row.alert, &draft.instruction], ["Stalled", ""]);

    let twice = json!({ "form": { "playbooks": [draft.row, draft.row] } });
    let checked: Validation = parse(
        post_as(
            &running,
            "admin",
            &routes::VALIDATE_POLICY.of("sre"),
            &twice,
        )
        .await,
    );
    assert!(
        checked.problems[0].message.starts_with("Row 2: "),
        "{checked:?}"
    );
    assert!(!checked.matches.playbooks[0].warnings.is_empty());

    let (rows, policy) = (Some(vec![draft.row]), routes::POLICY.of("sre"));
    for (per_hour, sent) in [(2, rows.clone()), (1, None)] {
        let mut page: PolicyPage = parse(get_as(&running, "admin", &policy).await);
        (page.form.playbooks, page.form.limits.max_actions_per_hour) = (sent, Some(per_hour));
        let id = format!("playbook-{per_hour}");
        let body = json!({ "request_id": id, "form": page.form, "version": page.version, "comment": "a test" });
        let (status, text) =
            post_as(&running, "admin", &routes::SAVE_POLICY.of("sre"), &body).await;
        assert_eq!(status, 200, "{text}");
        let saved: PolicyPage = parse(get_as(&running, "admin", &policy).await);
        assert_eq!(saved.form.playbooks, rows);
    }
    wait_for(&running, "admin", &path, r#""playbook_draft":null"#).await;
    running.shut_down().await;
}

#[tokio::test]
async fn team_sees_its_own_runs_and_the_audit_names_the_playbook_and_the_admin() {
    let running = start_with_teams().await;
    let admin = "user:ann@example.com";
    let listed = scenes::list_suspended_playbook(&running, admin);
    for (user, count, can) in [
        ("admin", 3, "approve revoke resume"),
        ("shopper", 2, "revoke resume"),
        ("bot", 3, "revoke"),
        ("viewer", 3, ""),
    ] {
        let text = wait_for(&running, user, routes::PLAYBOOKS.path, "shop/cart").await;
        let workloads = parse::<Vec<api::Playbook>>((200, text)).remove(0).workloads;
        assert_eq!(workloads.len(), count, "{user}");
        assert_eq!(workloads[0].can.join(" "), can, "{user}");
        assert_eq!(workloads[0].runs[0].result, "succeeded");
        assert!(workloads[0].obstacles.concat().contains("StatefulSet"));
    }

    let mut entry = running.coordinator.entry("act-1");
    entry.playbook = Some(Box::new(listed.reference()));
    entry.standing_approval_by = Some(admin.to_owned());
    running
        .coordinator
        .put(picket_test_kit::move_to(entry, EntryState::Observing));
    let named = format!("by the playbook stalled, under the standing approval of {admin}");
    wait_for(&running, "clerk", "/api/audit", &named).await;
    running.shut_down().await;
}
