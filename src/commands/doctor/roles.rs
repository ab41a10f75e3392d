//! Checks the running roles, based on their own reports.

use super::report::CheckResult;
use super::with_timeout;
use crate::process::parts;
use crate::setup::wiring::Wiring;
use crate::setup::wiring::current_user;
use picket_adapters::clock::wall_clock;
use picket_chatops::routing::gaps::PAGES_REACH_NOBODY;
use picket_core::parts::{HealthTracker, Part, PartHealth, PartReport, PartState};
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_core::time::{Timestamp, format_duration_ms};
use picket_nats::JetStreamBus;

/// Returns one check for each role. The coordinator and the bus have their own checks.
pub async fn check_roles(wiring: &Wiring, bus: Option<&JetStreamBus>) -> Vec<CheckResult> {
    // Start the tracker at time 0 to skip its startup grace period: a running role has already
    // published a report.
    let mut roll = HealthTracker::new(parts::expected_components(&wiring.config), Timestamp(0));
    let words = match bus {
        Some(bus) => with_timeout(async { Ok(bus.latest(PartReport::TOPIC_PREFIX, 0).await?) })
            .await
            .ok(),
        None => None,
    };
    let now = wall_clock();
    roll.record_bus_poll(words.as_deref(), now);
    let client = wiring.coordinator_client(&current_user());
    let status = with_timeout(async { Ok(client?.status().await?) }).await;
    let roles =
        parts::without_removed_clusters(roll.states(now), &wiring.config, status.as_ref().ok())
            .into_iter()
            .filter(|state| !matches!(state.part, Part::Bus | Part::Coordinator { .. }));
    let has_page_url = !wiring.config.mesh.page_url.is_empty();
    let check = |state: PartState| {
        let lost = check_lost_pages(&state).filter(|_| !has_page_url);
        lost.unwrap_or_else(|| check_role(&state, now))
    };
    roles.map(check).collect()
}

/// A notifier can work, and still have no channel for some pages.
fn check_lost_pages(state: &PartState) -> Option<CheckResult> {
    let mut spots = state.blind_spots.iter();
    let spot = spots.find(|spot| spot.kind == PAGES_REACH_NOBODY)?;
    (state.standing == PartHealth::Working)
        .then(|| CheckResult::failed(state.part.title(), &spot.what, &spot.fix))
}

fn check_role(state: &PartState, now: Timestamp) -> CheckResult {
    let name = state.part.title();
    let error = |prefix: &str| {
        let of = |failure: &picket_core::parts::FailureStreak| {
            format!(
                "{prefix}last error {} ago: {}",
                format_duration_ms(now.since_ms(failure.at)),
                failure.why
            )
        };
        state.failure.as_ref().map(of).unwrap_or_default()
    };
    let start = start_command(&state.part);
    match state.standing {
        PartHealth::Working => {
            let worked = state.succeeded_at.map_or_else(
                || "no step has succeeded yet".to_owned(),
                |at| format!("worked {} ago", format_duration_ms(now.since_ms(at))),
            );
            CheckResult::ok(
                name,
                format!("{worked} ({}){}", state.instance, error("; ")),
            )
        }
        PartHealth::Failing => CheckResult::failed(
            name,
            format!("{}; {}", state.describe_health(now), error("")),
            "fix the cause of the error; the component retries automatically",
        ),
        PartHealth::Silent => {
            let advice = format!(
                "check that `{start}` is running on {}, and read its log",
                state.instance
            );
            CheckResult::failed(
                name,
                format!("{}{}", state.describe_health(now), error("; ")),
                advice,
            )
        }
        // Agents find and repair faults without these.
        PartHealth::Unheard
            if matches!(state.part, Part::Dashboard | Part::Chat | Part::Recorder) =>
        {
            let effect = state.part.describe_outage_effect();
            CheckResult::warning(
                name,
                "has never reported",
                format!("{effect} until you start it: {start}"),
            )
        }
        PartHealth::Unheard => CheckResult::failed(
            name,
            "has never reported",
            format!("start it: {start}{}", removal_hint(&state.part)),
        ),
        PartHealth::Unknown => CheckResult::warning(
            name,
            "unknown, because the bus is unreachable",
            "fix the bus first",
        ),
    }
}

fn start_command(part: &Part) -> String {
    match part {
        Part::Observer { cluster } => format!("picket observer --cluster {cluster}"),
        Part::Actuator { cluster } => format!("picket actuator --cluster {cluster}"),
        Part::Agent { kind } if !kind.is_built_in() => format!("the {kind} agent's own program"),
        Part::Agent { kind } => format!("picket agent --kind {kind}"),
        Part::Gateway | Part::ClusterGateway { .. } => "picket gateway".to_owned(),
        Part::Hub => "picket hub".to_owned(),
        Part::Recorder => "picket recorder".to_owned(),
        Part::Chat => "picket notifier".to_owned(),
        _ => "picket dashboard".to_owned(),
    }
}

fn removal_hint(part: &Part) -> &'static str {
    match part {
        Part::Agent { .. } => ", or remove it from mesh.agents",
        Part::Observer { .. } | Part::Actuator { .. } => {
            ", or remove its token file from mesh.clusters"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::doctor::report;
    use picket_core::parts::FailureStreak;

    #[test]
    fn checks_role_by_its_health_report() {
        let now = Timestamp(1_767_600_000_000);
        let ago = |s: i64| now.plus_ms(-s * 1000);
        let state = |standing| PartState {
            blind_spots: Vec::new(),
            version: String::new(),
            part: Part::Observer {
                cluster: "east".into(),
            },
            standing,
            succeeded_at: Some(ago(3700)),
            failure: Some(FailureStreak {
                why: "the API server refuses the token".into(),
                since: ago(3600),
                at: ago(2),
            }),
            instance: "host:7".into(),
        };
        let check_json = |standing| {
            let check = check_role(&state(standing), now);
            report::checks_to_json(&[check])["checks"][0].clone()
        };
        let failing = check_json(PartHealth::Failing);
        assert_eq!(
            (&failing["name"], &failing["status"]),
            (&"observer of east".into(), &"failed".into())
        );
        assert_eq!(
            failing["found"],
            "failing for 61 min; last error 2 s ago: the API server refuses the token"
        );
        assert!(
            check_json(PartHealth::Silent)["advice"]
                .as_str()
                .unwrap()
                .contains("picket observer --cluster east")
        );
        assert_eq!(check_json(PartHealth::Working)["status"], "ok");
        assert_eq!(check_json(PartHealth::Unheard)["status"], "failed");
        assert_eq!(check_json(PartHealth::Unknown)["status"], "warning");
    }
}
