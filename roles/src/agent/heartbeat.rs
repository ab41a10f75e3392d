//! Calls the dead man's switch at `mesh.heartbeat_url`, but only while an incident could be detected
//! and its page sent. The agents call it, because every mesh has them and not every mesh has a notifier.

use crate::notifier::pager::SecretUrl;
use crate::notifier::pages::{PAGER_FAILS, PAGER_UNSET};
use crate::process::parts::{expected_components, without_removed_clusters};
use picket_adapters::clock::{ClockJumps, wall_clock};
use picket_chatops::routing::gaps::PAGES_REACH_NOBODY;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::Config;
use picket_core::ids::AgentKind;
use picket_core::parts::{CLOCKS_DIFFER, HealthTracker, Part, PartHealth, PartReport, PartState};
use picket_core::ports::{Bus, Coordinator, HealthReporter};
use picket_core::time::Timestamp;
use std::time::Duration;

/// A call that was withheld or has failed is made up for at the next look.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
const LOOKS_PER_CALL: u32 = 6;
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The blind spots with which a component works, but an outage may still reach nobody.
const FATAL_SPOTS: [&str; 3] = [PAGER_FAILS, "cluster_api", CLOCKS_DIFFER];

/// Runs until it is dropped. One process of each replica calls: that of the first agent.
pub async fn keep_calling(
    config: &Config,
    kinds: &[AgentKind],
    (bus, coordinator): (&impl Bus, &impl Coordinator),
    reporter: &impl HealthReporter,
) {
    let first = config.mesh.agents.iter().min();
    let switch = SecretUrl::new(
        "mesh.heartbeat_url",
        &config.mesh.heartbeat_url,
        CALL_TIMEOUT,
    );
    let Some(switch) = switch.filter(|_| first.is_some_and(|kind| kinds.contains(kind))) else {
        return std::future::pending().await;
    };
    // A component that has not reported yet counts as missing from the start.
    let mut tracker = HealthTracker::new(expected_components(config), Timestamp(0));
    let mut looks = tokio::time::interval(LOOK_INTERVAL);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut known, mut looks_left) = (None, 0_u32);
    let mut jumps = ClockJumps::from_now();
    loop {
        looks.tick().await;
        if let Ok(status) = coordinator.status().await {
            tracker.record_fleet(&status);
            known = Some(status);
        }
        let reports = bus.latest(PartReport::TOPIC_PREFIX, tracker.revision());
        let (reports, now) = (reports.await.ok(), wall_clock());
        tracker.follow_clock_jump(jumps.take().unwrap_or(0));
        tracker.record_bus_poll(reports.as_deref(), now);
        looks_left = looks_left.saturating_sub(1);
        if looks_left > 0 || reports.is_none() {
            continue;
        }
        let states = without_removed_clusters(tracker.states(now), config, known.as_ref());
        let failure = match obstacle(&states, !config.mesh.page_url.is_empty()) {
            Some(why) => Some(why),
            None => switch.get().await.err().map(|error| error.to_string()),
        };
        if failure.is_none() {
            looks_left = LOOKS_PER_CALL;
        }
        let spot = failure.map(|why| BlindSpot {
            is_notice: true,
            ..BlindSpot::new(
                "no_heartbeat",
                format!("The dead man's switch gets no heartbeat: {why}."),
                "Fix that, or the switch will raise its alarm.",
            )
        });
        reporter.set_blind_spots("heartbeat", Vec::from_iter(spot));
    }
}

/// Returns why an incident might not reach a person now.
#[must_use]
pub fn obstacle(states: &[PartState], has_page_url: bool) -> Option<String> {
    if !has_page_url && !states.iter().any(|state| state.part == Part::Chat) {
        return Some("no receiver of pages is configured".to_owned());
    }
    let mut needed = states.iter().filter(|state| is_needed(&state.part));
    if let Some(state) = needed.find(|state| state.standing != PartHealth::Working) {
        return Some(format!("{} is not working", state.part));
    }
    let mut spots = states.iter().flat_map(|state| &state.blind_spots);
    let spot = spots.find(|spot| match spot.kind.as_str() {
        PAGES_REACH_NOBODY => !has_page_url,
        // Without the address here either, the channels decide whether every page arrives.
        PAGER_UNSET => has_page_url,
        kind => !spot.is_notice && FATAL_SPOTS.contains(&kind),
    })?;
    Some(spot.what.trim_end_matches('.').to_owned())
}

/// The observers of joined clusters report through the hub's endpoint, and so speak for it.
const fn is_needed(part: &Part) -> bool {
    match part {
        Part::Bus
        | Part::Gateway
        | Part::ClusterGateway { .. }
        | Part::Observer { .. }
        | Part::Chat => true,
        Part::Agent { kind } => matches!(kind, AgentKind::Sre | AgentKind::SecOps),
        Part::Coordinator { .. }
        | Part::Actuator { .. }
        | Part::Dashboard
        | Part::Recorder
        | Part::Hub => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::blind_spot::{MODEL_BUDGET, MODEL_FAILS};

    fn state(part: Part, standing: PartHealth) -> PartState {
        PartState {
            part,
            standing,
            succeeded_at: None,
            failure: None,
            instance: String::new(),
            version: String::new(),
            blind_spots: Vec::new(),
        }
    }

    #[test]
    fn beats_only_while_a_page_could_be_made_and_sent() {
        let agent = |kind| Part::Agent { kind };
        let cluster = || "east".into();
        for (part, beats) in [
            (Part::Bus, false),
            (Part::Gateway, false),
            (Part::Observer { cluster: cluster() }, false),
            (agent(AgentKind::Sre), false),
            (Part::Chat, false),
            (agent(AgentKind::FinOps), true),
            (Part::Actuator { cluster: cluster() }, true),
            (Part::Coordinator { id: 1 }, true),
        ] {
            for standing in [PartHealth::Failing, PartHealth::Unknown] {
                let found = obstacle(&[state(part.clone(), standing)], true);
                assert_eq!(found.is_none(), beats, "{part}");
            }
        }
        let mut working = [state(agent(AgentKind::Sre), PartHealth::Working)];
        assert_eq!(obstacle(&working, true), None);
        assert!(obstacle(&working, false).unwrap().contains("no receiver"));
        for kind in [MODEL_FAILS, MODEL_BUDGET] {
            working[0].blind_spots = vec![BlindSpot::new(kind, "", "")];
            assert_eq!(obstacle(&working, true), None);
        }
        working[0].blind_spots = vec![BlindSpot::new(PAGER_FAILS, "page_url is down.", "")];
        assert!(obstacle(&working, true).unwrap().contains("page_url"));
    }

    #[test]
    fn stops_if_only_another_part_lacks_the_variable_of_the_page_url() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("picket.yaml");
        std::fs::write(&file, "mesh:\n  page_url: ${PICKET_NEVER_SET}\n").unwrap();
        let config = crate::setup::wiring::Wiring::load(&file).unwrap().config;
        let mut observer = state(
            Part::Observer {
                cluster: "east".into(),
            },
            PartHealth::Working,
        );
        observer
            .blind_spots
            .extend(crate::notifier::pages::pager_unset(&config));
        let states = [observer, state(Part::Chat, PartHealth::Working)];
        assert!(obstacle(&states, true).unwrap().contains("variable"));
        assert_eq!(obstacle(&states, false), None);
    }

    #[test]
    fn receiver_without_a_channel_stops_it_only_if_its_pages_reach_nobody() {
        for (is_covered, has_page_url, beats) in [
            (false, false, false),
            (false, true, true),
            (true, false, true),
        ] {
            let gap = picket_chatops::routing::gaps::Gap {
                receiver: "shop".to_owned(),
                is_covered,
            };
            let mut chat = state(Part::Chat, PartHealth::Working);
            chat.blind_spots = vec![gap.blind_spot(has_page_url)];
            assert_eq!(obstacle(&[chat], has_page_url).is_none(), beats);
        }
    }
}
