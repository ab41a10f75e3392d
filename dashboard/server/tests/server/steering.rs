//! What people do about an incident, and how the pages show repairs that are blocked or go through git.

use crate::fake::teams::start_with_teams;
use crate::fake::{self, RunningDashboard, samples, scenes};
use picket_core::blocker::Blocker;
use picket_core::coordination::{Command, StepState};
use picket_core::outcome::Receipt;
use picket_core::pages::{Sign, Stake, Trouble};
use picket_core::proposal::Work;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::page_settings::{PageSetting, PageTuning};
use picket_dashboard_api::routes;
use picket_dashboard_api::steering::{ActionReview, Mute, RequestSwitch};
use picket_dashboard_api::wire::{Entry, Tone};
use picket_store::RecordBatch;
use picket_test_kit::{RESTORE_NOISE, assert_has, assert_lacks, sample_restore};
use serde_json::{Value, json};

async fn incident_with(running: &RunningDashboard, id: &str, wanted: &str) -> IncidentDetail {
    let (clerk, path) = (running.user("clerk"), routes::INCIDENT.of(id));
    clerk.wait_for(&path, wanted).await.json()
}

#[tokio::test]
async fn operator_previews_saves_and_takes_back_a_page_setting() {
    let running = start_with_teams().await;
    let clerk = running.user("clerk");
    for (id, stake) in [("inc-8", Stake::Outage), ("inc-9", Stake::Fault)] {
        let mut record = samples::undiagnosed_incident(id, "cart");
        let signs = [Sign::Alert("CartSlow".into())].into();
        record.trouble = Some(Trouble {
            is_due: true,
            has_paged: true,
            ..Trouble::new(stake, signs, record.incident.opened_at)
        });
        running.publish_incident(&record).await;
    }
    incident_with(&running, "inc-9", r#""tune""#).await;
    let found: PageTuning = clerk.read(&routes::PAGE_TUNING.of("inc-9")).await;
    let preview = Vec::from_iter(found.incidents.iter().map(|past| past.words.as_str()));
    let expected = [
        "inc-9 (the alert CartSlow) paged, and would not",
        "inc-8 (an outage) paged, and still would",
    ];
    assert_eq!(preview, expected);

    let body = json!({ "request_id": "tuning-001", "change": found.change });
    clerk
        .command(&routes::JUDGE_PAGE.of("inc-9"), &body, 200)
        .await;
    let mut shown = incident_with(&running, "inc-8", "pages-").await.steering;
    let setting = shown.page_settings.remove(0);
    assert_eq!(format!("{}.", setting.title), found.sentence);
    for (user, count) in [("clerk", 1), ("outsider", 0)] {
        let all: Vec<PageSetting> = running.user(user).read(routes::PAGE_SETTINGS.path).await;
        assert_eq!(all.len(), count, "{user}");
    }
    let path = routes::END_PAGE_SETTING.of(&setting.id);
    clerk.command(&path, &body, 200).await;
    incident_with(&running, "inc-8", r#""page_settings":[]"#).await;
    running.shut_down().await;
}

#[tokio::test]
async fn remarks_and_mutes_reach_the_incident_and_the_audit_but_no_earlier_incident() {
    let running = start_with_teams().await;
    let clerk = running.user("clerk");
    let mut earlier = samples::mark_resolved(samples::undiagnosed_incident("inc-0", "cart"));
    earlier.incident.updated_at = earlier.incident.onset;
    running.publish_incident(&earlier).await;
    let mut body = json!({ "request_id": "steer-001", "text": "a <b>\nsale", "incident": "inc-1", "why": "known" });
    for duration in ["", "soon", "31d"] {
        body["duration"] = json!(duration);
        clerk.command(routes::MUTE.path, &body, 400).await;
    }
    let essay = json!({ "request_id": "steer-001", "text": "a".repeat(2001) });
    clerk.command(&routes::NOTE.of("inc-1"), &essay, 400).await;
    body["duration"] = json!("1h 30m");
    for route in [routes::ACKNOWLEDGE, routes::NOTE, routes::MUTE] {
        clerk.command(&route.of("inc-1"), &body, 200).await;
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
        let path = format!("/api/mutes?cluster={cluster}");
        let all: Vec<Mute> = running.user(user).read(&path).await;
        assert_eq!(all.len(), count, "{user} {cluster}");
    }

    let activity = running.activity();
    let denied = format!("Denied act-1 ({})", shown.entries[0].action);
    clerk.wait_for("/api/audit", &denied).await;
    running.store(RecordBatch::from_activity(&activity)).await;
    clerk.wait_for("/api/audit", "Acknowledged inc-1").await;

    let mut worse = samples::undiagnosed_incident("inc-1", "cart");
    worse.worsened_at = Some(fake::now().plus_ms(60_000));
    running.publish_incident(&worse).await;
    let shown = incident_with(&running, "inc-1", r#""muted_until_ms":null"#).await;
    assert_eq!(shown.steering.mute, None);
    running.shut_down().await;
}

#[tokio::test]
async fn request_needs_the_switch_is_reviewed_and_shows_in_an_observers_incident() {
    let running = start_with_teams().await;
    let clerk = running.user("clerk");
    let record = samples::undiagnosed_incident("api-1", "web");
    running.publish_incident(&record).await;
    let path = routes::REVIEW_ACTION.path;
    let mut wish = json!({ "request_id": "scale-001", "service": "east/shop/web", "kind": "scale", "replicas": 5 });
    let review: ActionReview = clerk.post(path, &wish).await.json();
    assert_has(&review.refusals.concat(), &["allow_requests"]);
    for (name, status) in [("operator", 403), ("admin", 200)] {
        let user = running.user(name);
        let switch: RequestSwitch = user.read(routes::REQUEST_SWITCH.path).await;
        assert_eq!((switch.is_on, switch.can_change), (false, status == 200));
        let body = json!({ "request_id": "allow-001", "allow": true, "version": switch.version });
        user.command(routes::ALLOW_REQUESTS.path, &body, status)
            .await;
    }

    let reply = clerk.post(path, &wish).await;
    assert_lacks(&reply.text, &["vault", "payroll"]);
    let review: ActionReview = reply.json();
    assert_eq!([&review.diff[0].before, &review.diff[0].after], ["3", "5"]);
    assert_eq!((review.refusals.len(), review.objections.len()), (0, 2));
    let reviewed = json!(review.request);
    let mut foreign = reviewed.clone();
    foreign["incident"] = json!("inc-2");
    for (body, status) in [(&wish, 400), (&foreign, 404), (&reviewed, 200)] {
        clerk
            .command(routes::REQUEST_ACTION.path, body, status)
            .await;
    }
    let shown = incident_with(&running, "api-1", "act-900").await;
    assert_eq!(shown.incident.state.id, "observing");
    assert_eq!(shown.entries[0].requested_by.as_deref(), Some("user:clerk"));
    assert_eq!(shown.entries[0].incident, "");

    wish["kind"] = json!("rollback");
    let review: ActionReview = clerk.post(path, &wish).await.json();
    assert!(review.refusals[0].contains("does not fit"), "{review:?}");
    running.shut_down().await;
}

#[tokio::test]
async fn restore_is_requested_only_as_it_was_reviewed() {
    let running = start_with_teams().await;
    let (admin, clerk) = (running.user("admin"), running.user("clerk"));
    let switch: RequestSwitch = admin.read(routes::REQUEST_SWITCH.path).await;
    let body = json!({ "request_id": "allow-001", "allow": true, "version": switch.version });
    admin.command(routes::ALLOW_REQUESTS.path, &body, 200).await;
    let wish =
        json!({ "request_id": "restore-001", "service": "east/shop/cart", "kind": "restore" });
    let reply = clerk.post(routes::REVIEW_ACTION.path, &wish).await;
    assert_lacks(&reply.text, &RESTORE_NOISE);
    let review: ActionReview = reply.json();
    let fields: Vec<_> = review.diff.iter().map(|row| &row.field).collect();
    let expected = [
        "ConfigMap settings › data › mode",
        "Service cart",
        "Service cart › selector › app",
        "Deployment cart › app › env › DB",
    ];
    assert_eq!(fields, expected);
    assert_has(
        &review.consequences.concat(),
        &["replaces the pods of cart"],
    );

    let reviewed = reply.json::<Value>()["request"].take();
    let mut outdated = reviewed.clone();
    outdated["digest"] = json!("0".repeat(64));
    running.mesh.take_sent();
    for (body, status) in [(&wish, 400), (&outdated, 409), (&reviewed, 200)] {
        clerk
            .command(routes::REQUEST_ACTION.path, body, status)
            .await;
    }
    let sent = running.mesh.take_sent().into_iter();
    let requested = sent.filter_map(|(_, command)| match command {
        Command::RequestAction { request, .. } => Some(request.action.remediation),
        _ => None,
    });
    assert_eq!(requested.collect::<Vec<_>>(), [sample_restore()]);
    running.shut_down().await;
}

#[test]
fn card_of_a_restore_has_each_object_with_its_state_and_no_hash() {
    let record = samples::undiagnosed_incident("inc-1", "cart");
    let mut entry = samples::approval_request("act-1", &record);
    entry.proposal.action.remediation = sample_restore();
    let action = entry.proposal.action.clone();
    entry.work = Work::Do { action };
    entry.steps = vec![
        StepState::Applied,
        StepState::Unknown,
        StepState::NotStarted,
    ];
    let card = picket_dashboard_server::entry_view::to_entry_view(&entry, None);
    let expected = [
        "ConfigMap settings (applied)",
        "- data › mode: fast",
        "+ data › mode: safe",
        "Service cart (may or may not be applied): Picket creates it; more traffic may reach the pods",
        "+ selector › app: cart",
        "Deployment cart (not started): a rollout replaces the pods of cart",
        "- app › env › DB: (hidden)",
        "+ app › env › DB: the value from before 14:02:00 UTC on 1970-01-01",
    ];
    assert_eq!(card.patch_lines, expected.join("\n"));
    assert_eq!(card.reversibility, "exact");
    assert_lacks(&json!(card).to_string(), &RESTORE_NOISE);

    // Its undo leaves out the step that never began.
    let landed = |kind: &str, name: &str| {
        let mut receipt = Receipt::default();
        receipt.object.kind = kind.to_owned();
        receipt.object.name = name.to_owned();
        receipt
    };
    let receipt = Receipt {
        steps: vec![landed("ConfigMap", "settings"), landed("Service", "cart")],
        ..Receipt::default()
    };
    let action = entry.proposal.action.clone();
    entry.work = Work::Undo { action, receipt };
    entry.steps.clear();
    let card = picket_dashboard_server::entry_view::to_entry_view(&entry, None);
    let expected = [
        "ConfigMap settings",
        "- data › mode: safe",
        "+ data › mode: fast",
        "Service cart: Picket deletes it",
        "- selector › app: cart",
    ];
    assert_eq!(card.patch_lines, expected.join("\n"));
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
