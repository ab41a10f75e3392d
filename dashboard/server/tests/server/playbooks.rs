//! A repair becomes a playbook, and the pages show what that has done.

use crate::fake::scenes;
use crate::fake::teams::start_with_teams;
use picket_core::ledger::EntryState;
use picket_dashboard_api::playbooks as api;
use picket_dashboard_api::policy::{PolicyPage, Validation};
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Entry;
use serde_json::json;

#[tokio::test]
async fn request_that_helped_becomes_a_playbook_which_an_older_form_keeps() {
    let running = start_with_teams().await;
    let admin = running.user("admin");
    scenes::publish_request_that_helped(&running).await;
    let path = routes::ENTRY.of("act-900");
    running.user("clerk").wait_for(&path, "Only an admin").await;
    let shown: Entry = admin.read(&path).await;
    let draft = shown.playbook_draft.unwrap();
    assert_eq!([&draft.row.alert, &draft.instruction], ["Stalled", ""]);

    let twice = json!({ "form": { "playbooks": [draft.row, draft.row] } });
    let validate = routes::VALIDATE_POLICY.of("sre");
    let checked: Validation = admin.post(&validate, &twice).await.json();
    assert!(
        checked.problems[0].message.starts_with("Row 2: "),
        "{checked:?}"
    );
    assert!(!checked.matches.playbooks[0].warnings.is_empty());

    let (rows, policy) = (Some(vec![draft.row]), routes::POLICY.of("sre"));
    for (per_hour, sent) in [(2, rows.clone()), (1, None)] {
        let mut page: PolicyPage = admin.read(&policy).await;
        (page.form.playbooks, page.form.limits.max_actions_per_hour) = (sent, Some(per_hour));
        let id = format!("playbook-{per_hour}");
        let body = json!({ "request_id": id, "form": page.form, "version": page.version, "comment": "a test" });
        admin
            .command(&routes::SAVE_POLICY.of("sre"), &body, 200)
            .await;
        let saved: PolicyPage = admin.read(&policy).await;
        assert_eq!(saved.form.playbooks, rows);
    }
    admin.wait_for(&path, r#""playbook_draft":null"#).await;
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
        let client = running.user(user);
        let reply = client.wait_for(routes::PLAYBOOKS.path, "shop/cart").await;
        let workloads = reply.json::<Vec<api::Playbook>>().remove(0).workloads;
        assert_eq!(workloads.len(), count, "{user}");
        assert_eq!(workloads[0].can.join(" "), can, "{user}");
        assert_eq!(workloads[0].runs[0].result, "succeeded");
        assert!(workloads[0].obstacles.concat().contains("StatefulSet"));
    }

    let mut entry = running.coordinator.entry("act-1");
    entry.playbook = Some(Box::new(listed.reference()));
    entry.standing_approval_by = Some(admin.to_owned());
    running.put_entry(picket_test_kit::move_to(entry, EntryState::Observing));
    let named = format!("by the playbook stalled, under the standing approval of {admin}");
    running.user("clerk").wait_for("/api/audit", &named).await;
    running.shut_down().await;
}
