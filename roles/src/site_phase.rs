//! Applies `orchestration.phased_rollout.current_phase` to the policy of a running coordinator.

use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::Config;
use picket_core::coordination::Answer;
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::retry::Backoff;

const BACKOFF: Backoff = Backoff {
    first_ms: 250,
    max_ms: 30_000,
};

/// Returns the policy entry that limits all agents to the autonomy phase `at_most`. Returns `None`
/// for the highest phase, which needs no limit.
pub(super) fn autonomy_limit_for_all_agents(at_most: Phase) -> Option<PhaseCap> {
    (at_most < Phase::Autonomous).then_some(PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        at_most,
    })
}

/// Replaces the autonomy limit for the `previous` value of `current_phase` with the one for
/// `wanted`. All other limits stay, so that a restart never removes one that a user has set.
fn replace_autonomy_limit(
    mut caps: Vec<PhaseCap>,
    previous: Option<Phase>,
    wanted: Phase,
) -> Vec<PhaseCap> {
    let outdated = previous
        .filter(|phase| *phase != wanted)
        .and_then(autonomy_limit_for_all_agents);
    if let Some(index) = caps.iter().position(|cap| Some(cap) == outdated.as_ref()) {
        caps.remove(index);
    }
    let missing = autonomy_limit_for_all_agents(wanted).filter(|cap| !caps.contains(cap));
    caps.extend(missing);
    caps
}

/// Retries until the coordinator's policy limits all agents to the configured `current_phase`. Does
/// nothing if that key is not set, or has not changed.
pub(super) async fn apply_configured_phase(wiring: Wiring, person: CoordinatorClient) {
    let Some(wanted) = wiring.config.orchestration.phased_rollout.current_phase else {
        return;
    };
    let mut failures = 0;
    while let Err(error) = try_apply_autonomy_limit(&wiring, &person, wanted).await {
        tracing::warn!("cannot apply current_phase; retrying: {error:#}");
        failures = (failures + 1).min(16);
        tokio::time::sleep(BACKOFF.delay(failures, rand::random())).await;
    }
}

/// Says what an admin must do if the policy allows more than the configured `current_phase`.
pub fn describe_missing_limit(config: &Config, policy: &Policy) -> Option<String> {
    let wanted = config.orchestration.phased_rollout.current_phase?;
    let allows_more = |agent: &AgentKind| policy.highest_phase(*agent) > wanted;
    AgentKind::ALL.iter().any(allows_more).then(|| {
        format!(
            "current_phase is {wanted}, but the policy allows more: add the cap `at_most: \
             {wanted}` with `picket policy set`, or change the key"
        )
    })
}

/// Warns once if `current_phase` is not in force. It is for a process that may not change the
/// policy.
pub(super) async fn warn_of_missing_limit(config: Config, reader: CoordinatorClient) {
    let read = || async { Ok(reader.policy().await?) };
    let policy = super::store::client::retry("read the policy", read).await;
    if let Some(warning) = describe_missing_limit(&config, &policy) {
        tracing::warn!("{warning}");
    }
}

async fn try_apply_autonomy_limit(
    wiring: &Wiring,
    person: &CoordinatorClient,
    wanted: Phase,
) -> anyhow::Result<()> {
    let file = wiring
        .ensure_data_dir("dashboard")?
        .join("current-phase.json");
    // If the previous setting cannot be read, no autonomy limit is removed, which is the safe
    // choice.
    let previous = std::fs::read(&file)
        .ok()
        .and_then(|bytes| serde_json::from_slice(&bytes).ok());
    // A key that nobody has edited must not undo a later change of the policy.
    if previous == Some(wanted) {
        return Ok(());
    }
    let current = person.policy().await?;
    let caps = replace_autonomy_limit(current.caps.clone(), previous, wanted);
    if caps != current.caps {
        let policy = Policy {
            version: current.version + 1,
            caps,
            ..current.clone()
        };
        match person.submit_once(policy.into_command(&current)).await? {
            // A retry would only add more requests.
            Answer::AwaitingSecondAdmin { request } => {
                tracing::warn!("current_phase applies after `picket role confirm {request}`");
                return Ok(());
            }
            Answer::Refused { violations } => {
                let reasons: Vec<_> = violations.into_iter().map(|one| one.reason).collect();
                anyhow::bail!("refused: {}", reasons.join("; "));
            }
            _ => {
                tracing::info!(current_phase = %wanted, "changed the autonomy limit for all agents");
            }
        }
    }
    std::fs::write(&file, serde_json::to_vec(&wanted)?)
        .with_context(|| format!("{}: cannot be written", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Phase::{Assist, Autonomous, Observe};

    fn autonomy_limits_for_phases(phases: &[Phase]) -> Vec<PhaseCap> {
        phases
            .iter()
            .copied()
            .filter_map(autonomy_limit_for_all_agents)
            .collect()
    }

    #[test]
    fn new_phase_setting_replaces_previous_autonomy_limit() {
        for previous in [Observe, Assist, Autonomous] {
            for wanted in [Observe, Assist, Autonomous] {
                assert_eq!(
                    replace_autonomy_limit(
                        autonomy_limits_for_phases(&[previous]),
                        Some(previous),
                        wanted
                    ),
                    autonomy_limits_for_phases(&[wanted])
                );
            }
        }
    }

    #[test]
    fn reports_only_a_policy_that_allows_more_than_configured() {
        let mut config = Config::default();
        let settings = crate::coordinator::state_machine_settings(&config, false);
        let mut policy = picket_state_machine::State::new(settings).policy();
        assert_eq!(describe_missing_limit(&config, &policy), None);
        config.orchestration.phased_rollout.current_phase = Some(Assist);
        for (cap, is_missing) in [(Autonomous, true), (Assist, false), (Observe, false)] {
            policy.caps = autonomy_limits_for_phases(&[cap]);
            let found = describe_missing_limit(&config, &policy);
            assert_eq!(found.is_some(), is_missing, "{cap}");
        }
    }

    #[test]
    fn keeps_user_defined_autonomy_limit() {
        for previous in [None, Some(Assist), Some(Autonomous)] {
            assert_eq!(
                replace_autonomy_limit(autonomy_limits_for_phases(&[Observe]), previous, Assist),
                autonomy_limits_for_phases(&[Observe, Assist])
            );
        }
    }
}
