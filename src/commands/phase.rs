//! `picket phase show | promote | demote | restart | grant | revoke | restore`.

use super::table;
use crate::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::AccessChange;
use picket_core::coordination::{Command, PhaseView};
use picket_core::ids::AgentKind;
use picket_core::phase::{HeldAutonomy, Phase};
use picket_core::ports::{Coordinator as _, PortError};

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
    /// Promote an agent to the next autonomy phase if it meets that phase's requirements. An agent
    /// that is Autonomous only for actions that can be undone is promoted to all actions.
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
    /// Grant Assist in one cluster without a track record. A person then approves every action.
    Grant {
        /// Name of the cluster.
        cluster: String,
        /// Grant it only to this agent. By default, all agents get it.
        #[arg(long)]
        agent: Option<AgentKind>,
        /// Reason for the audit log.
        #[arg(long)]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take back a grant of Assist.
    Revoke {
        /// Name of the cluster.
        cluster: String,
        /// Take it only from this agent. By default, all agents lose it.
        #[arg(long)]
        agent: Option<AgentKind>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Restore the phases and grants that STOP ended, once it is released.
    Restore {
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
                    [
                        agent.to_string(),
                        view.state.phase.to_string(),
                        format!("{} of {}", view.state.correct, view.state.episodes),
                        accuracy,
                        view.state.violations.to_string(),
                    ]
                })
                .collect();
            table::print(
                [
                    "AGENT",
                    "PHASE",
                    "JUDGED RIGHT",
                    "ACCURACY (95 %)",
                    "VIOLATIONS",
                ],
                &rows,
                "no agents",
            );
            for (agent, view) in &status.phases {
                println!("{}", describe_next_step(*agent, view));
            }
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
            let mut phases = Vec::new();
            for (agent, view) in &status.phases {
                phases.push((*agent, view.state.phase));
                if let Some(record) = view.state.models {
                    println!("{agent}'s proposals by models: {record}");
                }
                if let Some(record) = view.state.mitigations {
                    println!("{agent}'s mitigations: {record}");
                }
                for (cluster, grant) in &view.state.assist_in {
                    let why = super::role::on_one_line(&grant.why);
                    println!(
                        "{agent} has Assist in {cluster}, granted by {}: {why}",
                        grant.by
                    );
                    phases.push((*agent, Phase::Assist));
                }
            }
            for (cluster, cap) in &status.fleet.caps {
                let why = super::role::on_one_line(&cap.why);
                println!("{cluster} is capped at {}: {why}", cap.at_most);
            }
            super::act::print_taken(&status.stop);
            warn_about_caps(&coordinator, phases).await
        }
        PhaseCommand::Restore { why, json } => {
            let why = why.clone();
            let restore = AccessChange::RestoreAutonomy { stop_epoch, why };
            let message = format!("restored {}", HeldAutonomy::list(&status.stop.taken));
            submit_and_print(wiring, restore.into(), message, *json).await
        }
        PhaseCommand::Grant {
            cluster,
            agent,
            why,
            json,
        } => {
            let grant = AccessChange::GrantAssist {
                cluster: cluster.as_str().into(),
                agent: *agent,
                stop_epoch,
                why: why.clone(),
            };
            let message = if status.is_read_only(&cluster.as_str().into()) {
                let advice = picket_core::cluster_status::ALLOW_REPAIRS;
                format!("Assist is granted in {cluster}, but that cluster is read-only. {advice}")
            } else {
                format!("Assist is granted in {cluster}: actions there now ask for approval")
            };
            submit_and_print(wiring, grant.into(), message, *json).await?;
            if *json {
                return Ok(());
            }
            let all = status.phases.keys().copied();
            let granted = all.filter(|one| agent.is_none_or(|agent| agent == *one));
            warn_about_caps(
                &coordinator,
                granted.map(|one| (one, Phase::Assist)).collect(),
            )
            .await
        }
        PhaseCommand::Revoke {
            cluster,
            agent,
            json,
        } => {
            let revoke = AccessChange::RevokeAssist {
                cluster: cluster.as_str().into(),
                agent: *agent,
            };
            let message = format!("the grant of Assist in {cluster} is taken back");
            submit_and_print(wiring, revoke.into(), message, *json).await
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
                let phases = coordinator.status().await?.phases;
                if let Some(view) = phases
                    .get(agent)
                    .filter(|view| view.state.is_reversible_only())
                {
                    println!("{}", describe_next_step(*agent, view));
                }
                warn_about_caps(&coordinator, vec![(*agent, phase)]).await?;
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
            println!("{agent}'s track record is discarded: it starts again in Observe");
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

/// Says what the agent's next promotion needs.
fn describe_next_step(agent: AgentKind, view: &PhaseView) -> String {
    let (opening, next) = match view.state.phase {
        Phase::Observe if !view.state.assist_in.is_empty() => (
            format!("{agent} has Assist where it was granted. It"),
            "Assist in all clusters",
        ),
        Phase::Observe => (agent.to_string(), "Assist"),
        Phase::Assist => (agent.to_string(), "Autonomous"),
        Phase::Autonomous if view.state.is_reversible_only() => (
            format!(
                "{agent} was promoted under lowered requirements, so actions that cannot be \
                 undone still need approval. It"
            ),
            "autonomy for all actions",
        ),
        Phase::Autonomous => return format!("{agent} is in the highest phase."),
    };
    let missing = view.gate.missing.join("; ");
    match view.gate.right_answers_needed {
        _ if missing.is_empty() => {
            format!("{opening} has earned {next}: run `picket phase promote {agent}`.")
        }
        Some(count @ 1..) => format!(
            "{opening} needs at least {count} more right answer{} for {next}.\n  missing: {missing}",
            if count == 1 { "" } else { "s" }
        ),
        Some(0) => format!(
            "{opening} has enough right answers for {next}; a verdict counts once its day is \
             over.\n  missing: {missing}"
        ),
        None => format!("{opening} has not earned {next}.\n  missing: {missing}"),
    }
}

/// Prints a note for each agent that the policy limits to a lower phase than the given one.
async fn warn_about_caps(
    coordinator: &CoordinatorClient,
    mut phases: Vec<(AgentKind, Phase)>,
) -> anyhow::Result<()> {
    let policy = match coordinator.policy().await {
        // A role for some clusters or namespaces does not show the policy.
        Err(PortError::Refused { .. }) => return Ok(()),
        policy => policy?,
    };
    phases.retain(|(agent, phase)| policy.highest_phase(*agent) < *phase);
    phases.dedup_by_key(|(agent, _)| *agent);
    for (agent, _) in phases {
        let highest = policy.highest_phase(agent);
        println!(
            "{agent} is limited to {highest} by a cap in the policy: see `picket policy show`"
        );
    }
    Ok(())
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
