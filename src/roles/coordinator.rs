//! `picket coordinator`: one Raft node of the coordinator.

use crate::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_adapters::work_report::record_last_success;
use picket_coordinator::{NodeConfig, NodeHandle, RaftTimers, pki, serve};
use picket_core::config::Config;
use picket_core::parts::Part;
use picket_state_machine::Settings;
use std::time::Duration;

/// Real time between two checks whether the node serves clients.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the settings of the state machine from the configuration.
#[must_use]
pub fn state_machine_settings(config: &Config, demonstration: bool) -> Settings {
    let timing = &config.timing;
    let current_phase = config.orchestration.phased_rollout.current_phase;
    Settings {
        limits: config.limit_rules(),
        gate: config.gate_rule(),
        approval_severities: config
            .orchestration
            .chatops
            .approval_required_for_severity
            .clone(),
        two_person_severities: config
            .orchestration
            .chatops
            .two_persons_for_severity
            .clone(),
        caps: Vec::from_iter(
            current_phase.and_then(super::site_phase::autonomy_limit_for_all_agents),
        ),
        demonstration,
        // Release the namespace's lease while the observer grades an action. Only new actions on
        // the same target have to wait for the grade (see "Succession" in docs/protocol.md).
        lease_through_observing: false,
        permit_ttl_ms: timing.permit_ttl.ms(),
        act_deadline_ms: timing.act_deadline.ms(),
        approval_ttl_ms: timing.approval_ttl.ms(),
        queue_ttl_ms: timing.queue_ttl.ms(),
        sync_ttl_ms: timing.sync_ttl.ms(),
        monitor_window_ms: config.safety.remediation.post_action_monitor_window.ms(),
        lease_ttl_ms: i64::from(config.orchestration.distributed_locks.ttl_seconds) * 1000,
        refresh_ttl_ms: timing.refresh_ttl.ms(),
        clock_jump_ms: timing.clock_jump.ms(),
        message_delay_ms: timing.message_delay.ms(),
        ..Settings::default()
    }
}

/// Length of a normal day.
const SECONDS_PER_DAY: f64 = 86_400.0;

/// Shortens the day that promotion periods are measured in to `day_s` seconds, and the hour
/// accordingly. Demos use this to promote agents quickly.
pub fn set_day_length(settings: &mut Settings, day_s: f64) {
    settings.gate.days_min *= day_s / SECONDS_PER_DAY;
    settings.episode_ms = (day_s * 1000.0) as i64;
    settings.hour_ms = settings.episode_ms / 24;
}

/// Updates the node's health metrics until the future is dropped. Other components learn the node's
/// state from the leader, so it sends no reports itself.
async fn update_health_metrics(node: &NodeHandle) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if node.is_serving().await {
            record_last_success(&Part::Coordinator { id: node.id() }, wall_clock());
        }
    }
}

/// Runs node `id` until it should exit. The first node in the configuration founds the group,
/// unless `join` is set.
///
/// # Errors
/// Returns an error if the node cannot start, or if Raft stops by itself.
pub async fn run(
    wiring: &Wiring,
    id: u64,
    join: bool,
    compressed_day_s: Option<f64>,
) -> anyhow::Result<()> {
    let peers = wiring.config.mesh.coordinators.clone();
    let listen = peers
        .get(&id)
        .with_context(|| format!("mesh.coordinators has no node {id}"))?
        .clone();
    let demonstration = pki::is_demonstration_ca(&wiring.read_ca_pem()?)?;
    let mut settings = state_machine_settings(&wiring.config, demonstration);
    if let Some(day_s) = compressed_day_s {
        anyhow::ensure!(
            demonstration && day_s >= 1.0,
            "--compressed-day-s requires the demonstration CA and must be at least 1"
        );
        set_day_length(&mut settings, day_s);
    }
    let bootstrap = !join && peers.keys().next() == Some(&id);
    let node = serve(NodeConfig {
        id,
        listen,
        peers,
        data_dir: wiring.ensure_data_dir(&format!("coordinator-{id}"))?,
        pki_dir: wiring.pki_dir().to_owned(),
        settings,
        clock: wiring.clock_fn(),
        bootstrap,
        timers: RaftTimers::default(),
    })
    .await?;
    tracing::info!(id, address = %node.local_addr(), demonstration, "coordinator node is up");
    tokio::select! {
        () = super::shutdown_signal() => {
            node.shutdown().await;
            Ok(())
        }
        () = update_health_metrics(&node) => Ok(()),
        why = node.wait_for_raft_failure() => anyhow::bail!("node {id} stopped serving: {why}; check its disk and restart it"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::AgentKind;
    use picket_core::phase::Phase;
    use picket_state_machine::State;

    #[test]
    fn limits_autonomy_phase_only_if_configured() {
        let reference = include_str!("../../tests/fixtures/sre-agent-config.yaml");
        let with = |phase: &str| reference.replace("current_phase: \"observe\"", phase);
        for (phase, highest) in [
            ("current_phase: observe", Phase::Observe),
            ("current_phase: assist", Phase::Assist),
            ("current_phase: autonomous", Phase::Autonomous),
            ("", Phase::Autonomous),
        ] {
            let config: Config = serde_saphyr::from_str(&with(phase)).unwrap();
            let settings = state_machine_settings(&config, false);
            assert!(settings.validate().is_ok());
            assert_eq!(
                State::new(settings).policy().highest_phase(AgentKind::Sre),
                highest,
                "`{phase}`"
            );
        }
    }
}
