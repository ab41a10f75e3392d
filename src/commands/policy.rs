//! `picket policy …`: changes limits, approvals, autonomy limits, change freezes and the user's own
//! rules while the coordinator runs.

use super::agent::check_registered;
use super::policy_file::read;
use super::rules;
use crate::wiring::Wiring;
use anyhow::Context as _;
use picket_core::action::RemediationKind;
use picket_core::config::Span;
use picket_core::coordination::Command;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::AgentKind;
use picket_core::policy::Policy;
use picket_core::ports::Coordinator as _;
use std::path::PathBuf;

/// Manage safety limits, approval requirements, limits on agents' autonomy, change freezes and
/// rules.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum PolicyCommand {
    /// Print the current policy in the format that `picket policy set` accepts.
    Show {
        /// Print JSON. This is also the default.
        #[arg(long)]
        json: bool,
    },
    /// Validate a policy or rules file. The coordinator is contacted only if the policy names an
    /// agent that is not built in.
    Check {
        /// Policy file in YAML or JSON, or a .cedar file with rules.
        file: PathBuf,
        /// Print the parsed policy, or the names of the rules, as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Replace the policy with the contents of a file.
    ///
    /// The policy applies immediately, including to actions that are permitted but not yet started.
    /// Start from the output of `picket policy show` and keep its `version`: the command fails if
    /// the policy has changed since then.
    Set {
        /// Policy file in YAML or JSON.
        file: PathBuf,
        /// Print the resulting policy as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Block changes for a period, starting now. Undos are still allowed. For recurring freezes,
    /// use `picket policy set`.
    Freeze {
        /// Duration of the freeze, such as `90m`, `4h` or `2d`.
        #[arg(long = "for", value_name = "TIME")]
        lasts: Span,
        /// Freeze only this cluster.
        #[arg(long)]
        cluster: Option<String>,
        /// Freeze only this namespace.
        #[arg(long)]
        namespace: Option<String>,
        /// Kind of action to allow during the freeze, such as `quarantine`. Can be repeated.
        #[arg(long, value_name = "KIND", value_parser = parse_action_kind)]
        except: Vec<RemediationKind>,
        /// Reason to show when the freeze blocks an action.
        #[arg(long)]
        why: String,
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
    /// Remove all one-time freezes, including expired ones. Recurring freezes remain.
    Thaw {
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

fn parse_action_kind(text: &str) -> Result<RemediationKind, String> {
    let known = || RemediationKind::ALL.map(RemediationKind::as_str).join(", ");
    RemediationKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == text)
        .ok_or_else(|| format!("unknown kind of action; expected one of: {}", known()))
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
            super::print_json(&super::user_client(&wiring()?)?.policy().await?)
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
            let version = submit_policy(&wiring, policy, *json).await?;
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
            let policy = read(file)?;
            check_registered(coordinator, policy.agents().collect()).await?;
            if *json {
                return super::print_json(&policy);
            }
            println!(
                "{}: a policy with {} caps, based on version {}",
                file.display(),
                policy.caps.len(),
                policy.version
            );
            Ok(())
        }
        PolicyCommand::Set { file, json } => {
            let policy = read(file)?;
            check_registered(coordinator, policy.agents().collect()).await?;
            let version = submit_policy(&wiring()?, policy, *json).await?;
            if !json {
                println!("policy version {version} is in force");
            }
            Ok(())
        }
        PolicyCommand::Freeze {
            lasts,
            cluster,
            namespace,
            except,
            why,
            json,
        } => {
            let wiring = wiring()?;
            let person = super::user_client(&wiring)?;
            let now = person.status().await?.now;
            let mut policy = person.policy().await?;
            let when = FreezeTime::Between {
                from: now,
                until: now.plus_ms(lasts.ms()),
            };
            let (cluster, namespace) = (cluster.as_deref().map(Into::into), namespace.clone());
            policy.freezes.retain(
                |freeze| !matches!(freeze.when, FreezeTime::Between { until, .. } if until <= now),
            );
            policy.freezes.push(Freeze {
                cluster,
                namespace,
                when,
                except: except.clone(),
                why: why.clone(),
            });
            submit_policy(&wiring, policy, *json).await?;
            if !json {
                println!(
                    "changes are frozen for {lasts}; `picket policy thaw` ends the freeze early"
                );
            }
            Ok(())
        }
        PolicyCommand::Thaw { json } => {
            let wiring = wiring()?;
            let mut policy = super::user_client(&wiring)?.policy().await?;
            let before = policy.freezes.len();
            policy
                .freezes
                .retain(|freeze| !matches!(freeze.when, FreezeTime::Between { .. }));
            let ended = before - policy.freezes.len();
            submit_policy(&wiring, policy, *json).await?;
            if !json {
                println!("freezes ended: {ended}");
            }
            Ok(())
        }
    }
}

/// Submits a policy as the next version. The coordinator refuses it if the policy has changed since
/// `seen` was read. Prints the new policy if `json` is set.
async fn submit_policy(wiring: &Wiring, seen: Policy, json: bool) -> anyhow::Result<u64> {
    let policy = Policy {
        version: seen.version + 1,
        ..seen
    };
    let version = policy.version;
    super::submit_as_user(
        wiring,
        Command::SetPolicy {
            policy: Box::new(policy),
        },
    )
    .await
    .context("the policy was not set (`picket policy show` prints the one in force)")?;
    if json {
        super::print_json(&super::user_client(wiring)?.policy().await?)?;
    }
    Ok(version)
}
