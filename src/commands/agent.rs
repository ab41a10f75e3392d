//! `picket agent register | ls`.

use super::table;
use crate::setup::wiring::Wiring;
use crate::setup::yaml_file;
use anyhow::{Context as _, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, CoordinatorStatus};
use picket_core::ids::AgentKind;
use picket_core::manifest::AgentManifest;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_inventory::Kind;
use picket_rules::RuleSet;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Register and list agents.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum AgentCommand {
    /// Register an agent, or replace its manifest.
    ///
    /// A new agent starts in the Observe phase. A manifest with a new remedy or a more urgent
    /// priority class returns its agent there.
    Register {
        /// The agent's manifest in YAML or JSON.
        manifest: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the agents with their autonomy phases and the remedies that they may propose.
    Ls {
        /// Print JSON, with the whole manifests.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the manifest is invalid, or if the coordinator does not answer or refuses.
pub async fn run(wiring: &Wiring, command: &AgentCommand) -> anyhow::Result<()> {
    match command {
        AgentCommand::Register { manifest, json } => register(wiring, manifest, *json).await,
        AgentCommand::Ls { json } => list(&super::user_client(wiring)?, *json).await,
    }
}

async fn register(wiring: &Wiring, file: &Path, json: bool) -> anyhow::Result<()> {
    let name = file.display();
    let text = picket_files::read_text(file).with_context(|| format!("{name}: cannot be read"))?;
    let manifest = parse_manifest(&text).with_context(|| name.to_string())?;
    let (agent, coordinator) = (manifest.name, super::user_client(wiring)?);
    let answer = coordinator.register_agent(super::new_request_id(), manifest.clone());
    if let Answer::Refused { violations } = answer.await? {
        return Err(super::refusal_error(&violations));
    }
    let phase = phase_of(&coordinator.status().await?, agent);
    if json {
        return super::print_json(&json!({ "name": agent, "phase": phase, "manifest": manifest }));
    }
    println!(
        "{agent} is registered and in {phase}; it may propose {}",
        describe_remedies(&manifest)
    );
    if !manifest.rules.is_empty() && !coordinator.policy().await?.rules.contains_key(&agent) {
        println!(
            "the rules in its manifest are not in force: `picket policy rules {agent} --shipped` \
             prints them, and `picket policy rules {agent} FILE` sets them"
        );
    }
    Ok(())
}

fn parse_manifest(text: &str) -> anyhow::Result<AgentManifest> {
    let manifest = yaml_file::parse::<AgentManifest>(text, |_| None).into_value()?;
    manifest.check()?;
    for input in &manifest.inputs {
        ensure!(
            Kind::from_name(input).is_some(),
            "inputs: the observer cannot watch `{input}`; expected one of: {}",
            Kind::ALL.map(Kind::as_str).join(", ")
        );
    }
    RuleSet::parse(&manifest.rules, 0).context("rules")?;
    Ok(manifest)
}

async fn list(coordinator: &CoordinatorClient, json: bool) -> anyhow::Result<()> {
    let (manifests, status) = (coordinator.agents().await?, coordinator.status().await?);
    let agents = manifests
        .iter()
        .map(|one| (one, phase_of(&status, one.name)));
    if json {
        let agents =
            agents.map(|(one, phase)| json!({ "name": one.name, "phase": phase, "manifest": one }));
        return super::print_json(&agents.collect::<Vec<_>>());
    }
    let rows = agents.map(|(manifest, phase)| {
        [
            manifest.name.to_string(),
            phase.to_string(),
            format!("{:?}", manifest.priority).to_lowercase(),
            manifest.causes.len().to_string(),
            describe_remedies(manifest),
        ]
    });
    let header = ["AGENT", "PHASE", "PRIORITY", "CAUSES", "MAY PROPOSE"];
    table::print(header, &rows.collect::<Vec<_>>(), "no agents");
    Ok(())
}

fn phase_of(status: &CoordinatorStatus, agent: AgentKind) -> Phase {
    let known = status.phases.get(&agent);
    known.map_or(Phase::Observe, |view| view.state.phase)
}

fn describe_remedies(manifest: &AgentManifest) -> String {
    let kinds: BTreeSet<_> = manifest.causes.values().flatten().collect();
    let names: Vec<_> = kinds.iter().map(|kind| kind.as_str()).collect();
    let mitigations: Vec<_> = manifest
        .mitigations
        .iter()
        .map(|kind| kind.as_str())
        .collect();
    match (names.join(", ").as_str(), mitigations.join(", ").as_str()) {
        ("", "") => "nothing".to_owned(),
        (names, "") => names.to_owned(),
        ("", mitigations) => format!("as mitigations: {mitigations}"),
        (names, mitigations) => format!("{names}; as mitigations: {mitigations}"),
    }
}

/// Refuses a misspelt agent. Asks the coordinator only about a name that is not built in.
pub(super) async fn check_registered(
    coordinator: impl FnOnce() -> anyhow::Result<CoordinatorClient>,
    mut agents: Vec<AgentKind>,
) -> anyhow::Result<()> {
    agents.retain(|agent| !agent.is_built_in());
    let Some(first) = agents.first() else {
        return Ok(());
    };
    let status = async { anyhow::Ok(coordinator()?.status().await?) };
    let status = status.await.with_context(|| {
        format!(
            "unknown agent `{first}`: it is not sre, finops or secops, and the coordinator cannot \
             be asked whether it is registered"
        )
    })?;
    let known: Vec<_> = status.phases.keys().map(AgentKind::as_str).collect();
    for agent in &agents {
        ensure!(
            status.phases.contains_key(agent),
            "unknown agent `{agent}`; expected one of: {}",
            known.join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_with_a_mistake_is_refused_with_its_cause() {
        let parse = |rest| parse_manifest(&format!("name: cache\npriority: repair\n{rest}"));
        let manifest = parse("inputs: [Deployment]\ncauses: { stale: [rollout_restart] }").unwrap();
        assert_eq!(describe_remedies(&manifest), "rollout_restart");
        for (rest, expected) in [
            ("cause: {}", "line 3: cause: unknown key"),
            ("causes: { stale: [restart] }", "restart"),
            ("causes: { Stale: [] }", "no valid name for a cause"),
            ("causes: { crash_loop: [] }", "belongs to the sre agent"),
            ("inputs: [Deploymnet]", "cannot watch `Deploymnet`"),
            ("rules: permit", "not valid Cedar"),
        ] {
            let error = format!("{:#}", parse(rest).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
