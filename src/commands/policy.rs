//! `picket policy …`: changes limits, approvals, autonomy limits, change freezes and the user's own
//! rules while the coordinator runs.

use super::agent::check_registered;
use super::policy_file::{PolicyFile, read};
use super::policy_freezes::{self, CapOptions, FreezeOptions};
use super::{policy_history, policy_matches, rules};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::Span;
use picket_core::freeze::FreezeTime;
use picket_core::ids::AgentKind;
use picket_core::manifest::AgentManifest;
use picket_core::policy::{Policy, PolicyProblem, PolicyView};
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use std::path::{Path, PathBuf};

/// Manage safety limits, approval requirements, limits on agents' autonomy, change freezes and
/// rules.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum PolicyCommand {
    /// Print the current policy in the format that `picket policy set` accepts.
    ///
    /// A team gets the part that concerns it, which `set` refuses.
    Show {
        /// Print JSON. This is also the default.
        #[arg(long)]
        json: bool,
    },
    /// Validate a policy or rules file, and show what its selectors match now.
    ///
    /// The validation needs the coordinator only if the policy names an agent that is not built in.
    Check {
        /// Policy file in YAML or JSON, Helm values with a policy, or a .cedar file with rules.
        file: PathBuf,
        /// Print the parsed policy, or the names of the rules, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Replace the policy with the contents of a file.
    ///
    /// The policy applies immediately, including to actions that are permitted but not yet started.
    /// Start from the output of `picket policy show` and keep its `version`: the command fails if
    /// the policy has changed since then. A safeguard that the file lacks keeps its value. The
    /// dashboard then shows the policy as read-only.
    Set {
        /// Policy file in YAML or JSON.
        file: PathBuf,
        /// Why the policy changes. `picket policy history` shows it.
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        /// Let users change the policy in the dashboard.
        #[arg(long)]
        editable: bool,
        /// Ignore the file's `version`, for tools that apply a file again and again. One-time
        /// freezes that have not ended stay, and an equal policy makes no new version.
        #[arg(long)]
        force: bool,
        /// Has no effect, because the command asks nothing.
        #[arg(long)]
        yes: bool,
        /// Print the resulting policy as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show how a policy file differs from the policy in force, and which past decisions it would
    /// have changed.
    Preview {
        /// Policy file in YAML or JSON, or Helm values with a policy.
        file: PathBuf,
        /// How far to look back; at most `90d`.
        #[arg(long, default_value = "14d", value_name = "TIME")]
        since: Span,
        /// Use the decisions that the coordinator still holds, and not those in the store.
        #[arg(long)]
        from_ledger: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the versions of the policy, with who saved each and why.
    History {
        /// Print JSON, with each policy.
        #[arg(long)]
        json: bool,
    },
    /// Compare two versions of the policy.
    Diff {
        /// The earlier version, as `picket policy history` lists it.
        from: u64,
        /// The later version. If omitted, the one in force.
        to: Option<u64>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Put an earlier version in force again, as a new version.
    Restore {
        /// The version, as `picket policy history` lists it.
        #[arg(value_name = "VERSION")]
        earlier: u64,
        /// Restore only this agent's part of the policy.
        #[arg(long)]
        agent: Option<AgentKind>,
        /// Why the policy changes. `picket policy history` shows it.
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        /// Print the resulting policy as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Block changes for a period, starting now. Undos are still allowed. For recurring freezes,
    /// use `picket policy set`.
    ///
    /// A team's freeze applies only in the scope of its role.
    Freeze(FreezeOptions),
    /// Limit the agents' autonomy in the scope of your role, until the cap is ended.
    ///
    /// The cap stands beside the policy, so a new policy leaves it in force.
    Cap(CapOptions),
    /// List the freezes and caps, with their ids and what they match now.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End one freeze or cap.
    End {
        /// Its id, as `picket policy ls` lists it.
        id: String,
        /// Print the resulting policy as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show or set an agent's Cedar rules. Rules can only restrict what the limits allow.
    Rules {
        /// Agent that the rules apply to, as `picket agent ls` names it.
        agent: AgentKind,
        /// Cedar file with the new rules. If omitted, the current rules are printed.
        #[arg(conflicts_with_all = ["none", "shipped"])]
        file: Option<PathBuf>,
        /// Remove the agent's rules. The limits still apply.
        #[arg(long, conflicts_with = "shipped")]
        none: bool,
        /// Print the example rules that ship with Picket or with the agent's manifest.
        #[arg(long)]
        shipped: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show which rule allows or denies an action.
    Explain {
        /// Id of a ledger entry, or a JSON file with a ledger entry or a rule query.
        action: String,
        /// Evaluate the rules in FILE instead of the current rules. Can be repeated.
        #[arg(long, value_name = "AGENT=FILE", value_parser = parse_agent_and_file)]
        rules: Vec<(AgentKind, PathBuf)>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Evaluate rules against past proposals, and list the decisions that would change.
    Replay {
        /// How far to look back, such as `7d`.
        #[arg(long, value_name = "TIME")]
        since: Span,
        /// Evaluate the rules in FILE instead of the current rules. Can be repeated.
        #[arg(long, value_name = "AGENT=FILE", value_parser = parse_agent_and_file)]
        rules: Vec<(AgentKind, PathBuf)>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End your team's one-time freezes. With a role for the whole mesh, end all those of the policy.
    ///
    /// Recurring freezes, and those of other teams, remain.
    Thaw {
        /// End only this freeze, as `picket policy end` does.
        id: Option<String>,
        /// Print the resulting policy as JSON.
        #[arg(long)]
        json: bool,
    },
}

fn parse_agent_and_file(text: &str) -> anyhow::Result<(AgentKind, PathBuf)> {
    let (name, file) = text
        .split_once('=')
        .context("expected AGENT=FILE, such as sre=sre.cedar")?;
    Ok((name.parse()?, file.into()))
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the file contains no valid policy, or if the coordinator does not answer or
/// refuses.
pub async fn run(
    wiring: impl Fn() -> anyhow::Result<Wiring>,
    command: &PolicyCommand,
) -> anyhow::Result<()> {
    let coordinator = || super::user_client(&wiring()?);
    let named = match command {
        PolicyCommand::Rules { agent, .. } => vec![*agent],
        PolicyCommand::Explain { rules, .. } | PolicyCommand::Replay { rules, .. } => {
            rules.iter().map(|(agent, _)| *agent).collect()
        }
        PolicyCommand::Freeze(FreezeOptions { agent, .. })
        | PolicyCommand::Cap(CapOptions { agent, .. })
        | PolicyCommand::Restore { agent, .. } => Vec::from_iter(*agent),
        _ => Vec::new(),
    };
    check_registered(coordinator, named).await?;
    match command {
        PolicyCommand::Rules {
            agent,
            shipped: true,
            json,
            ..
        } if !agent.is_built_in() => {
            let mut manifests = coordinator()?.agents().await?.into_iter();
            let manifest = manifests.find(|manifest| manifest.name == *agent);
            let rules = manifest.map(|manifest| manifest.rules).unwrap_or_default();
            if *json {
                return super::print_json(&serde_json::json!({ "agent": agent, "rules": rules }));
            }
            // An empty file of rules would forbid every action.
            anyhow::ensure!(!rules.is_empty(), "the manifest of {agent} has no rules");
            print!("{rules}");
            Ok(())
        }
        PolicyCommand::Show { .. } => {
            let view = coordinator()?.policy_view().await?;
            let next_year = wall_clock().plus_ms(365 * 86_400_000);
            for freeze in &view.policy.freezes {
                if let Some(end) = freeze.when.exact_until().filter(|end| *end < next_year) {
                    eprintln!(
                        "note: from {} on, the freeze `{}` covers the hours of both summer and \
                         winter; `picket policy set` computes it again",
                        end.to_rfc3339(),
                        freeze.why
                    );
                }
            }
            policy_matches::print(coordinator, &view.policy).await;
            if !view.is_partial && !view.restrictions.is_empty() {
                eprintln!(
                    "note: more freezes or caps stand beside the policy; see `picket policy ls`"
                );
            }
            print_view(&view)
        }
        PolicyCommand::Check { file, json } if rules::is_rules_file(file) => {
            rules::check_rules_file(file, *json)
        }
        PolicyCommand::Rules {
            agent,
            shipped: true,
            json: true,
            ..
        } => {
            let rules = picket_built_in_agents::default_rules(*agent);
            super::print_json(&serde_json::json!({ "agent": agent, "rules": rules }))
        }
        PolicyCommand::Rules {
            agent,
            shipped: true,
            ..
        } => {
            print!("{}", picket_built_in_agents::default_rules(*agent));
            Ok(())
        }
        PolicyCommand::Rules {
            agent,
            file,
            none,
            json,
            ..
        } if *none || file.is_some() => {
            let wiring = wiring()?;
            let policy = rules::replace_agent_rules(
                super::user_client(&wiring)?.policy().await?,
                *agent,
                file.as_deref(),
            )?;
            let comment = format!("changed the rules of {agent}");
            let version = submit_policy(&wiring, policy, &comment, *json).await?;
            if !json {
                println!(
                    "policy version {version} is in force; permits that {agent} received under \
                     the previous rules are cancelled"
                );
            }
            Ok(())
        }
        PolicyCommand::Rules { agent, json, .. } => {
            let in_force = super::user_client(&wiring()?)?
                .policy()
                .await?
                .rules
                .remove(agent);
            match in_force {
                rules if *json => {
                    super::print_json(&serde_json::json!({ "agent": agent, "rules": rules }))
                }
                Some(rules) => {
                    print!("{rules}");
                    Ok(())
                }
                None => {
                    println!(
                        "no rules are in force for {agent}, so only the limits apply (`--shipped` \
                         prints example rules)"
                    );
                    Ok(())
                }
            }
        }
        PolicyCommand::Explain {
            action,
            rules,
            json,
        } => rules::explain(&wiring()?, action, rules, *json).await,
        PolicyCommand::Replay { since, rules, json } => {
            rules::replay_proposals(&wiring()?, since.ms(), rules, *json).await
        }
        PolicyCommand::Check { file, json } => {
            let PolicyFile {
                policy,
                is_helm_values,
                ..
            } = read(file)?;
            check_registered(coordinator, policy.agents().collect()).await?;
            let problems = if policy.agents.keys().all(AgentKind::is_built_in) {
                // A built-in agent can be registered with more remedies than it ships with.
                let manifests = AgentKind::ALL
                    .into_iter()
                    .filter_map(AgentManifest::built_in);
                let mut found =
                    policy.manifest_problems(&Policy::default(), &Vec::from_iter(manifests));
                found.retain(|problem| !problem.key.ends_with(".remedies"));
                found
            } else {
                policy.manifest_problems(&Policy::default(), &coordinator()?.agents().await?)
            };
            refuse_problems(&problems).with_context(|| file.display().to_string())?;
            policy_matches::print(coordinator, &policy).await;
            if *json {
                return super::print_json(&policy);
            }
            let origin = if is_helm_values {
                "in Helm's values".to_owned()
            } else {
                format!("based on version {}", policy.version)
            };
            let caps = policy.caps.len();
            println!("{}: a policy with {caps} caps, {origin}", file.display());
            Ok(())
        }
        PolicyCommand::Set {
            file,
            comment,
            editable,
            force,
            yes: _,
            json,
        } => {
            let written = read_for_coordinator(coordinator, file).await?;
            anyhow::ensure!(
                !written.is_helm_values,
                "{}: these are Helm's values; apply them with `helm upgrade`",
                file.display()
            );
            let in_force = coordinator()?.policy().await?;
            let mut policy = written.completed(&in_force, wall_clock())?;
            let name = file
                .file_name()
                .unwrap_or(file.as_os_str())
                .to_string_lossy();
            policy.file = (!editable).then(|| name.into_owned());
            if *force {
                policy = rebase(policy, &in_force, wall_clock());
                if policy.file == in_force.file && policy.differences_from(&in_force).is_empty() {
                    if *json {
                        return super::print_json(&in_force);
                    }
                    println!("policy version {} is the same", in_force.version);
                    return Ok(());
                }
            }
            let comment = comment.as_deref().unwrap_or_default();
            let version = submit_policy(&wiring()?, policy, comment, *json).await?;
            if !json {
                println!("policy version {version} is in force");
            }
            Ok(())
        }
        PolicyCommand::Preview {
            file,
            since,
            from_ledger,
            json,
        } => {
            let written = read_for_coordinator(coordinator, file).await?;
            let in_force = coordinator()?.policy().await?;
            let mut draft = written.completed(&in_force, wall_clock())?;
            if written.is_helm_values {
                // The chart applies it with `set --force`.
                draft = rebase(draft, &in_force, wall_clock());
            }
            policy_history::preview(&wiring()?, draft, *since, *from_ledger, *json).await
        }
        PolicyCommand::History { json } => {
            policy_history::print_history(&coordinator()?.policy_versions().await?, *json)
        }
        PolicyCommand::Diff { from, to, json } => {
            let versions = coordinator()?.policy_versions().await?;
            let before = policy_history::find(&versions, Some(*from))?;
            let differences = policy_history::find(&versions, *to)?.differences_from(before);
            if *json {
                return super::print_json(&differences);
            }
            policy_history::print_differences(&differences);
            Ok(())
        }
        PolicyCommand::Restore {
            earlier,
            agent,
            comment,
            json,
        } => {
            let client = coordinator()?;
            let (versions, now) = (client.policy_versions().await?, client.status().await?.now);
            let in_force = policy_history::find(&versions, None)?;
            let old = policy_history::find(&versions, Some(*earlier))?;
            let mut policy = policy_history::restored(in_force, old, *agent);
            let manifests = client.agents().await?;
            refuse_problems(&picket_rules::check_draft(
                in_force,
                &mut policy,
                &manifests,
                now,
            ))
            .with_context(|| format!("version {earlier} cannot be restored"))?;
            policy_matches::print(coordinator, &policy).await;
            let differences = policy.differences_from(in_force);
            let comment = comment
                .clone()
                .unwrap_or_else(|| format!("restored version {earlier}"));
            let version = submit_policy(&wiring()?, policy, &comment, *json).await?;
            if !json {
                policy_history::print_differences(&differences);
                println!("policy version {version} is in force");
            }
            if let Some(file) = &in_force.file {
                eprintln!("note: the policy comes from {file}; change that file too");
            }
            Ok(())
        }
        PolicyCommand::Freeze(options) => policy_freezes::freeze(&wiring()?, options).await,
        PolicyCommand::Cap(options) => policy_freezes::cap(&wiring()?, options).await,
        PolicyCommand::Ls { json } => policy_freezes::list(&wiring()?, *json).await,
        PolicyCommand::End { id, json } | PolicyCommand::Thaw { id: Some(id), json } => {
            policy_freezes::end(&wiring()?, id, *json).await
        }
        PolicyCommand::Thaw { id: None, json } => policy_freezes::thaw(&wiring()?, *json).await,
    }
}

/// Prints the policy. A team's part has another form, because saving it would drop all the rest.
pub(super) fn print_view(view: &PolicyView) -> anyhow::Result<()> {
    if view.is_partial {
        super::print_json(view)
    } else {
        super::print_json(&view.policy)
    }
}

/// Makes `policy` the successor of `in_force`. A freeze that someone declared during an incident
/// must outlast a deployment.
fn rebase(mut policy: Policy, in_force: &Policy, now: Timestamp) -> Policy {
    policy.version = in_force.version;
    for freeze in &in_force.freezes {
        let is_one_time = matches!(freeze.when, FreezeTime::Between { .. });
        if is_one_time && !freeze.has_ended(now) && !policy.freezes.contains(freeze) {
            policy.freezes.push(freeze.clone());
        }
    }
    policy
}

/// Reads a policy file, and checks it against the manifests and workloads that the coordinator has.
async fn read_for_coordinator(
    coordinator: impl Fn() -> anyhow::Result<CoordinatorClient>,
    file: &Path,
) -> anyhow::Result<PolicyFile> {
    let written = read(file)?;
    let policy = &written.policy;
    check_registered(&coordinator, policy.agents().collect()).await?;
    if !policy.agents.is_empty() {
        let client = coordinator()?;
        let (in_force, manifests) = (client.policy().await?, client.agents().await?);
        refuse_problems(&policy.manifest_problems(&in_force, &manifests))
            .with_context(|| file.display().to_string())?;
    }
    policy_matches::print(coordinator, policy).await;
    Ok(written)
}

fn refuse_problems(problems: &[PolicyProblem]) -> anyhow::Result<()> {
    let lines: Vec<_> = problems.iter().map(ToString::to_string).collect();
    anyhow::ensure!(lines.is_empty(), "{}", lines.join("\n"));
    Ok(())
}

/// Submits a policy as the next version. The coordinator refuses it if the policy has changed since
/// `seen` was read. Prints the new policy if `json` is set.
pub(super) async fn submit_policy(
    wiring: &Wiring,
    seen: Policy,
    comment: &str,
    json: bool,
) -> anyhow::Result<u64> {
    let policy = Policy {
        version: seen.version + 1,
        comment: comment.to_owned(),
        ..seen
    };
    let version = policy.version;
    let in_force = super::user_client(wiring)?.policy().await?;
    super::submit_as_user(wiring, policy.into_command(&in_force))
        .await
        .context("the policy was not set (`picket policy show` prints the one in force)")?;
    if json {
        super::print_json(&super::user_client(wiring)?.policy().await?)?;
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::freeze::Freeze;

    #[test]
    fn forced_policy_keeps_only_the_freezes_that_have_not_ended() {
        let freeze = |until| Freeze {
            agent: None,
            cluster: None,
            namespace: None,
            selector: Default::default(),
            when: FreezeTime::Between {
                from: Timestamp(0),
                until: Timestamp(until),
            },
            except: Vec::new(),
            why: "an incident".to_owned(),
        };
        let in_force = Policy {
            version: 7,
            freezes: vec![freeze(10), freeze(30)],
            ..Policy::default()
        };
        let once = rebase(Policy::default(), &in_force, Timestamp(20));
        let twice = rebase(once, &in_force, Timestamp(20));
        assert_eq!((twice.version, twice.freezes), (7, vec![freeze(30)]));
    }
}
