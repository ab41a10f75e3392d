//! `picket phase show | promote | demote | restart`.

use super::table;
use crate::wiring::Wiring;
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_core::policy::Policy;
use picket_core::ports::Coordinator as _;

/// Show and change the autonomy phases of agents.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum PhaseCommand {
    /// Show each agent's autonomy phase, its track record, and what promotion to the next phase
    /// requires.
    Show {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Promote an agent to the next autonomy phase if it meets that phase's requirements.
    Promote {
        /// Agent to promote, as `picket agent ls` names it.
        agent: AgentKind,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Discard an agent's track record, for example after its model has changed. The agent starts
    /// again in the Observe phase.
    Restart {
        /// Agent whose track record to discard, as `picket agent ls` names it.
        agent: AgentKind,
        /// Reason for the audit log.
        #[arg(long)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Demote an agent to the Observe phase, in which its actions are recorded but not executed.
    Demote {
        /// Agent to demote, as `picket agent ls` names it.
        agent: AgentKind,
        /// Reason for the audit log.
        #[arg(long)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses.
pub async fn run(wiring: &Wiring, command: &PhaseCommand) -> anyhow::Result<()> {
    if let PhaseCommand::Promote { agent, .. }
    | PhaseCommand::Restart { agent, .. }
    | PhaseCommand::Demote { agent, .. } = command
    {
        super::agent::check_registered(|| super::user_client(wiring), vec![*agent]).await?;
    }
    let coordinator = super::user_client(wiring)?;
    let status = coordinator.status().await?;
    let stop_epoch = status.stop.epoch;
    match command {
        PhaseCommand::Show { json: true } => super::print_json(&status.phases),
        PhaseCommand::Show { json: false } => {
            let rows: Vec<_> = status
                .phases
                .iter()
                .map(|(agent, view)| {
                    let accuracy = view.gate.accuracy.map_or("-".to_owned(), |a| {
                        format!(
                            "{a:.3} ({:.3}-{:.3})",
                            view.gate.accuracy_low, view.gate.accuracy_high
                        )
                    });
                    let missing = if view.gate.missing.is_empty() {
                        "nothing".to_owned()
                    } else {
                        view.gate.missing.join("; ")
                    };
                    [
                        agent.to_string(),
                        view.state.phase.to_string(),
                        view.state.episodes.to_string(),
                        accuracy,
                        view.state.violations.to_string(),
                        missing,
                    ]
                })
                .collect();
            table::print(
                [
                    "AGENT",
                    "PHASE",
                    "EPISODES",
                    "ACCURACY (95 %)",
                    "VIOLATIONS",
                    "REQUIRED FOR PROMOTION",
                ],
                &rows,
                "no agents",
            );
            for (agent, due) in status
                .phases
                .iter()
                .filter_map(|(agent, view)| Some((agent, view.judgements_due.first()?)))
            {
                let left_h = due.by.since_ms(status.now) as f64 / 3_600_000.0;
                let all = status.phases[agent].judgements_due.len();
                println!(
                    "{agent}: {all} diagnoses need a verdict; {} will count as wrong unless it \
                     gets one within {left_h:.0} h. If it is correct, run: picket incident \
                     adjudicate {} --correct",
                    due.incident, due.incident
                );
            }
            let policy = coordinator.policy().await?;
            status.phases.iter().for_each(|(agent, view)| {
                warn_if_policy_limits_autonomy(&policy, *agent, view.state.phase)
            });
            Ok(())
        }
        PhaseCommand::Promote { agent, json } => {
            let phase = match status.phases.get(agent).map(|v| v.state.phase) {
                Some(Phase::Observe) | None => Phase::Assist,
                Some(_) => Phase::Autonomous,
            };
            let command = Command::SetPhase {
                agent: *agent,
                phase,
                stop_epoch,
                why: "promoted on the command line".into(),
            };
            submit_and_print(wiring, command, format!("{agent} is in {phase}"), *json).await?;
            if !json {
                warn_if_policy_limits_autonomy(&coordinator.policy().await?, *agent, phase);
            }
            Ok(())
        }
        PhaseCommand::Restart { agent, why, json } => {
            super::submit_as_user(
                wiring,
                Command::RestartEvidence {
                    agent: *agent,
                    why: why.clone(),
                },
            )
            .await?;
            if *json {
                return super::print_json(&serde_json::json!({ "restarted": agent }));
            }
            println!("{agent}'s evidence was reset");
            Ok(())
        }
        PhaseCommand::Demote { agent, why, json } => {
            let command = Command::SetPhase {
                agent: *agent,
                phase: Phase::Observe,
                stop_epoch,
                why: why.clone(),
            };
            submit_and_print(wiring, command, format!("{agent} is in observe"), *json).await
        }
    }
}

/// Prints a note if the policy limits the agent to a lower autonomy phase than `phase`.
fn warn_if_policy_limits_autonomy(policy: &Policy, agent: AgentKind, phase: Phase) {
    let highest = policy.highest_phase(agent);
    if highest < phase {
        println!(
            "{agent} is limited to {highest} by a cap in the policy: see `picket policy show`"
        );
    }
}

async fn submit_and_print(
    wiring: &Wiring,
    command: Command,
    message: String,
    json: bool,
) -> anyhow::Result<()> {
    let answer = super::submit_as_user(wiring, command).await?;
    if json {
        return super::print_json(&answer);
    }
    println!("{message}");
    Ok(())
}
