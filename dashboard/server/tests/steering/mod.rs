//! What people do about an incident, and how the pages show repairs that are blocked or go through git.

use super::pages::{get_as, parse, post_as, wait_for};
use super::roles::start_with_teams;
use super::*;
use fake::scenes;
use picket_core::blocker::Blocker;
use picket_core::ids::Principal;
use picket_core::pages::{Sign, Stake, Trouble};
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::page_settings::{PageSetting, PageTuning};
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::{ActionReview, Mute, RequestSwitch};
use picket_dashboard_api::wire::Entry;
use serde_json::json;

async fn incident_with(running: &RunningDashboard, id: &str, wanted: &str) -> IncidentDetail {
    parse((
        200,
        wait_for(running, "clerk", &routes::INCIDENT.of(id), wanted).await,
    ))
}

#[tokio::test]
async fn operator_previews_saves_and_takes_back_a_page_setting() {
    let running = start_with_teams().await;
    for (id, stake) in [("inc-8", Stake::Outage), ("inc-9", Stake::Fault)] {
        let mut record = samples::undiagnosed_incident(id, "cart");
        let signs = [Sign::Alert("CartSlow".into())].into();
        record.trouble = Some(Trouble {
            is_due: true,
            has_paged: true,
            ..Trouble::new(stake, signs, record.incident.opened_at)
        });
        samples::publish_incident(&running.bus, &record).await;
    }
    incident_with(&running, "inc-9", r#""tune""#).await;
    let found: PageTuning =
        parse(get_as(&running, "clerk", &routes::PAGE_TUNING.of("inc-9")).await);
    let preview = Vec::from_iter(found.incidents.iter().map(|past| past.words.as_str()));
    let expected = [
        "inc-9 (the alert CartSlow) paged, and would not",
        "inc-8 (an outage) paged, and still would",
    ];
    assert_eq!(preview, expected);

    let body = json!({ "request_id": "tuning-001", "change": found.change });
    let (status, text) = post_as(&running, "clerk", &routes::JUDGE_PAGE.of("inc-9"), &body).await;
    assert_eq!(status, 200, "{text}");
    let mut shown = incident_with(&running, "inc-8", "pages-").await.steering;
    let setting = shown.page_settings.remove(0);
    assert_eq!(format!("{}.", setting.title), found.sentence);
    for (user, count) in [("clerk", 1), ("outsider", 0)] {
        let all: Vec<PageSetting> = parse(get_as(&running, user, routes::PAGE_SETTINGS.path).await);
        assert_eq!(all.len(), count, "{user}");
    }
    let path = routes::END_PAGE_SETTING.of(&setting.id);
    assert_eq!(post_as(&running, "clerk", &path, &body).await.0, 200);
    incident_with(&running, "inc-8", r#""page_settings":[]"#).await;
    running.shut_down().await;
}

#[tokio::test]
async fn remarks_and_mutes_reach_the_incident_and_the_audit_but_no_earlier_incident() {
    let running = start_with_teams().await;
    let mut earlier = samples::mark_resolved(samples::undiagnosed_incident("inc-0", "cart"));
    earlier.incident.updated_at = earlier.incident.onset;
    samples::publish_incident(&running.bus, &earlier).await;
    let mut body = json!({ "request_id": "steer-001", "text": "a <b>\nsale", "incident": "inc-1", "why": "known" });
    for duration in ["", "soon", "31d"] {
        body["duration"] = json!(duration);
        assert_eq!(
            post_as(&running, "clerk", routes::MUTE.path, &body).await.0,
            400
        );
    }
    let essay = json!({ "request_id": "steer-001", "text": "a".repeat(2001) });
    let (status, _) = post_as(&running, "clerk", &routes::NOTE.of("inc-1"), &essay).await;
    assert_eq!(status, 400);
    body["duration"] = json!("1h 30m");
    for route in [routes::ACKNOWLEDGE, routes::NOTE, routes::MUTE] {
        let (status, text) = post_as(&running, "clerk", &route.of("inc-1"), &body).await;
        assert_eq!(status, 200, "{text}");
    }
    let shown = incident_with(&running, "inc-1", "mute-").await;
    assert_eq!(
        shown.incident.acknowledged_by.as_deref(),
        Some("user:clerk")
    );
    assert_eq!(shown.steering.remarks[0].text, "a <b>\nsale");
    assert_eq!(shown.steering.can, ["note", "mute"]);
    assert!(shown.incident.paging.contains("because it is muted"));
    let old = incident_with(&running, "inc-0", "inc-0").await.steering;
    assert_eq!((old.remarks.len(), old.mute), (0, None));
    for (user, cluster, count) in [("clerk", "", 1), ("clerk", "west", 0), ("outsider", "", 0)] {
        let all: Vec<Mute> =
            parse(get_as(&running, user, &format!("/api/mutes?cluster={cluster}")).await);
        assert_eq!(all.len(), count, "{user} {cluster}");
    }

    let state = running.mesh.rules.clone_state();
    let activity = state.activity(0, &state.access_of(&Principal::Dashboard));
    let denied = format!("Denied act-1 ({})", shown.entries[0].action);
    wait_for(&running, "clerk", "/api/audit", &denied).await;
    let batch = picket_store::RecordBatch::from_activity(&activity);
    running.store.write(batch).await.unwrap();
    wait_for(&running, "clerk", "/api/audit", "Acknowledged inc-1").await;

    let mut worse = samples::undiagnosed_incident("inc-1", "cart");
    worse.worsened_at = Some(fake::now().plus_ms(60_000));
    samples::publish_incident(&running.bus, &worse).await;
    let shown = incident_with(&running, "inc-1", r#""muted_until_ms":null"#).await;
    assert_eq!(shown.steering.mute, None);
    running.shut_down().await;
}

#[tokio::test]
async fn request_needs_the_switch_is_reviewed_and_shows_in_an_observers_incident() {
    let running = start_with_teams().await;
    samples::publish_incident(&running.bus, &samples::undiagnosed_incident("api-1", "web")).await;
    let path = routes::REVIEW_ACTION.path;
    let mut wish = json!({ "request_id": "scale-001", "service": "east/shop/web", "kind": "scale", "replicas": 5 });
    let review: ActionReview = parse(post_as(&running, "clerk", path, &wish).await);
    assert!(
        review.refusals.concat().contains("allow_requests"),
        "{review:?}"
    );
    for (user, status) in [("operator", 403), ("admin", 200)] {
        let switch: RequestSwitch =
            parse(get_as(&running, user, routes::REQUEST_SWITCH.path).await);
        assert_eq!((switch.is_on, switch.can_change), (false, status == 200));
        let body = json!({ "request_id": "allow-001", "allow": true, "version": switch.version });
        assert_eq!(
            post_as(&running, user, routes::ALLOW_REQUESTS.path, &body)
                .await
                .0,
            status
        );
    }

    let (status, text) = post_as(&running, "clerk", path, &wish).await;
    assert!(
        !text.contains("vault") && !text.contains("payroll"),
        "{text}"
    );
    let review: ActionReview = parse((status, text));
    assert_eq!([&review.diff[0].before, &review.diff[0].after], ["3", "5"]);
    assert_eq!((review.refusals.len(), review.objections.len()), (0, 2));
    let reviewed = json!(review.request);
    let mut foreign = reviewed.clone();
    foreign["incident"] = json!("inc-2");
    for (body, status) in [(&wish, 400), (&foreign, 404), (&reviewed, 200)] {
        assert_eq!(
            post_as(&running, "clerk", routes::REQUEST_ACTION.path, body)
                .await
                .0,
            status
        );
    }
    let shown = incident_with(&running, "api-1", "act-900").await;
    assert_eq!(shown.incident.state.id, "observing");
    assert_eq!(shown.entries[0].requested_by.as_deref(), Some("user:clerk"));
    assert_eq!(shown.entries[0].incident, "");

    wish["kind"] = json!("rollback");
    let review: ActionReview = parse(post_as(&running, "clerk", path, &wish).await);
    assert!(review.refusals[0].contains("does not fit"), "{review:?}");
    running.shut_down().await;
}

#[tokio::test]
async fn blocked_repair_names_its_obstacle_and_keeps_its_old_value() {
    let running = start_with_teams().await;
    for (id, blocker, obstacle) in [("7", Some(Blocker::Stop), "STOP is set"), ("8", None, "")] {
        let (id, act) = (format!("inc-{id}"), format!("act-{id}"));
        scenes::publish_shadowed_repair(&running, &id, &act, blocker).await;
        let shown = incident_with(&running, &id, &act).await;
        assert_eq!(shown.steering.obstacle, obstacle);
        assert_eq!(
            shown.steering.can.iter().any(|one| one == "ask-again"),
            obstacle.is_empty()
        );
        assert_eq!(
            shown.entries[0].outcome,
            "not done: the agent was in Observe"
        );
        assert_eq!(shown.entries[0].diff[0].before, "512Mi");
    }
    running.shut_down().await;
}

fn pull_request(merged_by: Option<&str>) -> Entry {
    let record = samples::undiagnosed_incident("inc-1", "cart");
    let entry = scenes::pull_request(&record, merged_by);
    picket_dashboard_server::entry_view::to_entry_view(&entry, None)
}

#[test]
fn pull_request_fails_no_rule_and_needs_nobody_after_its_merge() {
    let open = pull_request(None);
    assert_eq!(open.state.words, "needs a merge");
    assert_eq!(open.patch_lines, "k.yaml\n-tag: 3\n+tag: 2");
    assert!(open.rules.iter().all(|rule| rule.holds), "{open:?}");
    let merged = pull_request(Some("ana"));
    assert_eq!((merged.state.tone, merged.paging), (Tone::Acting, false));
    assert_eq!(merged.approved_by.as_deref(), Some("git:ana"));
    assert_eq!(merged.patch_note, "");
}
