//! `picket role`: bindings, second admins, and what users have done.

use super::policy_matches::known_workloads;
use super::{print_json, submit_with_client, table};
use crate::setup::session::{Login, send};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{
    AccessChange, AccessScope, AdminRequest, Binding, Role, RolesView, SecondAdmin, Subject,
};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, ClusterName};
use picket_sign_in::api::OTHER_ADMIN;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Show and change who may do what.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum RoleCommand {
    /// List the bindings, and the certificates that have been used.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show your own name and roles.
    Whoami {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Give a role. The first one for a certificate replaces its role of admin.
    Grant {
        /// The role: viewer, approver, operator or admin.
        role: Role,
        /// Who gets it: user:NAME, group:NAME, service:NAME, human:NAME for a certificate, or chat
        /// for all approvers in chat.
        subject: Subject,
        #[command(flatten)]
        scope: ScopeOptions,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take a role away. Without options, this removes the role in every scope.
    Revoke {
        /// The role: viewer, approver, operator or admin.
        role: Role,
        /// Who loses it, as `picket role ls` names it.
        subject: Subject,
        #[command(flatten)]
        scope: ScopeOptions,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Replace the bindings with those in a file. Certificates that it does not name keep theirs.
    Set {
        /// YAML file with a list `bindings`. Each has `subject`, `role` and, optionally, `scope`.
        file: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Choose the changes that need a second admin.
    SecondAdmin {
        /// Comma-separated changes. Those that are not named need only one admin.
        #[arg(required = true, value_delimiter = ',', value_parser = ["policy", "roles", "phases", "none"])]
        changes: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the changes that wait for a second admin.
    Requests {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Carry out a change that another admin has requested.
    Confirm {
        /// Id of the request, as `picket role requests` shows it.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Drop a change that waits for a second admin.
    Reject {
        /// Id of the request, as `picket role requests` shows it.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the latest commands of users.
    Activity {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Where a role applies.
#[derive(Clone, Debug, clap::Args)]
pub struct ScopeOptions {
    /// Comma-separated clusters. By default, all.
    #[arg(long, value_delimiter = ',')]
    clusters: Vec<String>,
    /// Comma-separated namespaces. By default, all.
    #[arg(long, value_delimiter = ',')]
    namespaces: Vec<String>,
    /// Comma-separated agents. By default, all.
    #[arg(long, value_delimiter = ',')]
    agents: Vec<AgentKind>,
}

impl ScopeOptions {
    fn binding(&self, subject: &Subject, role: Role) -> Binding {
        let scope = AccessScope {
            clusters: self.clusters.iter().cloned().map(ClusterName).collect(),
            namespaces: self.namespaces.iter().cloned().collect(),
            agents: self.agents.iter().copied().collect(),
        };
        Binding {
            subject: subject.clone(),
            role,
            scope,
        }
    }
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses, or if the change waits for a
/// second admin.
pub async fn run(wiring: &Wiring, command: &RoleCommand) -> anyhow::Result<()> {
    let client = super::user_client(wiring)?;
    let (changes, json) = match command {
        RoleCommand::Ls { json } => return list(&client.roles().await?, *json),
        RoleCommand::Whoami { json } => return show_own_roles(&client, *json).await,
        RoleCommand::Requests { json } => return list_requests(&client, *json).await,
        RoleCommand::Activity { json } => return list_activity(&client, *json).await,
        RoleCommand::Grant {
            role,
            subject,
            scope,
            json,
        } => {
            super::agent::check_registered(|| Ok(client.clone()), scope.agents.clone()).await?;
            let binding = scope.binding(subject, *role);
            (vec![AccessChange::GrantRole { binding }], json)
        }
        RoleCommand::Revoke {
            role,
            subject,
            scope,
            json,
        } => {
            let named = scope.binding(subject, *role);
            (revocations(named, &client.roles().await?), json)
        }
        RoleCommand::Set { file, json } => {
            let written: BindingsFile = crate::setup::config_file::parse_referenced_file(file)?;
            let wanted = BTreeSet::from_iter(written.bindings);
            let agents = wanted.iter().flat_map(|one| &one.scope.agents);
            let agents: Vec<AgentKind> = agents.copied().collect();
            super::agent::check_registered(|| Ok(client.clone()), agents).await?;
            let in_force = client.roles().await?.bindings.all;
            (changes_between(&in_force, &wanted), json)
        }
        RoleCommand::SecondAdmin { changes, json } => {
            let has = |name: &str| changes.iter().any(|change| change == name);
            ensure!(
                !has("none") || changes.len() == 1,
                "`none` must stand alone"
            );
            let required = SecondAdmin {
                loosen_policy: has("policy"),
                grant_role: has("roles"),
                raise_phase: has("phases"),
            };
            if let Some(login) = Login::active()
                && required.is_relaxed_by(client.roles().await?.second_admin)
            {
                send(login.request(reqwest::Method::GET, OTHER_ADMIN)).await?;
            }
            (vec![AccessChange::SetSecondAdmin { required }], json)
        }
        RoleCommand::Confirm { id, json } => {
            let mut requests = client.roles().await?.requests.into_iter();
            let asked = requests.find(|asked| asked.id == *id).with_context(|| {
                format!("no request `{id}` waits for a second admin: see `picket role requests`")
            })?;
            if !json {
                print_request(&client, &asked).await?;
            }
            let (request, digest) = (asked.id, asked.digest);
            (vec![AccessChange::ConfirmRequest { request, digest }], json)
        }
        RoleCommand::Reject { id, json } => {
            let request = id.clone();
            (vec![AccessChange::RejectRequest { request }], json)
        }
    };
    warn_of_unknown_names(&client, &changes).await;
    for change in &changes {
        submit_with_client(&client, change.clone().into()).await?;
        if !json {
            println!("done: {}", change.summary());
        }
    }
    if *json {
        return print_json(&serde_json::json!({ "done": changes }));
    }
    Ok(())
}

/// A role may come before its namespace, so a name that matches nothing is no error.
async fn warn_of_unknown_names(client: &CoordinatorClient, changes: &[AccessChange]) {
    let granted = changes.iter().filter_map(|change| match change {
        AccessChange::GrantRole { binding } => Some(binding),
        _ => None,
    });
    let limited: Vec<_> = granted
        .filter(|one| one.scope != AccessScope::default())
        .collect();
    if !limited.is_empty()
        && let Some(known) = known_workloads(client).await
    {
        for binding in limited {
            for warning in binding.scope.unmatched(&known) {
                eprintln!("warning: for {}, {warning}", binding.subject);
            }
        }
    }
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct BindingsFile {
    bindings: Vec<Binding>,
}

/// Grants come first, so that nobody is without a role in between.
fn changes_between(in_force: &BTreeSet<Binding>, wanted: &BTreeSet<Binding>) -> Vec<AccessChange> {
    let is_managed = |one: &&Binding| {
        !matches!(one.subject, Subject::Certificate(_))
            || wanted.iter().any(|other| other.subject == one.subject)
    };
    let grants = wanted.difference(in_force).cloned();
    let revoked = in_force.difference(wanted).filter(is_managed).cloned();
    grants
        .map(|binding| AccessChange::GrantRole { binding })
        .chain(revoked.map(|binding| AccessChange::RevokeRole { binding }))
        .collect()
}

/// Without a scope, `named` stands for all bindings of that role. If there are none, the
/// coordinator decides: a certificate is an admin without a binding.
fn revocations(named: Binding, roles: &RolesView) -> Vec<AccessChange> {
    let is_meant = |one: &&Binding| {
        named.scope == AccessScope::default()
            && one.subject == named.subject
            && one.role == named.role
    };
    let mut bindings: Vec<_> = roles
        .bindings
        .all
        .iter()
        .filter(is_meant)
        .cloned()
        .collect();
    if bindings.is_empty() {
        bindings.push(named);
    }
    let revoke = |binding| AccessChange::RevokeRole { binding };
    bindings.into_iter().map(revoke).collect()
}

fn list(roles: &RolesView, json: bool) -> anyhow::Result<()> {
    if json {
        return print_json(roles);
    }
    let bindings = roles.bindings.all.iter();
    let rows: Vec<_> = bindings
        .map(|one| {
            [
                one.subject.to_string(),
                one.role.to_string(),
                one.scope.to_string(),
            ]
        })
        .collect();
    table::print(
        ["SUBJECT", "ROLE", "SCOPE"],
        &rows,
        "no bindings: only certificates have access",
    );
    let certificates = roles.certificates.iter();
    let rows: Vec<_> = certificates
        .map(|(name, used)| {
            let is_narrowed = roles.bindings.narrowed.contains(name);
            let role = if is_narrowed { "as bound" } else { "admin" };
            [
                format!("human:{name}"),
                role.to_owned(),
                used.commands.to_string(),
                used.last_at.to_rfc3339(),
            ]
        })
        .collect();
    println!();
    let header = ["CERTIFICATE", "ROLE", "COMMANDS", "LAST USED"];
    table::print(header, &rows, "no certificate has sent a command");
    let required = roles.second_admin;
    println!(
        "\nsetting: {}",
        AccessChange::SetSecondAdmin { required }.summary()
    );
    Ok(())
}

async fn show_own_roles(client: &CoordinatorClient, json: bool) -> anyhow::Result<()> {
    let access = client.access().await?;
    if json {
        return print_json(&access);
    }
    if access.grants.is_empty() {
        println!("{} has no role", access.who);
    }
    for grant in &access.grants {
        println!("{} is {} for {}", access.who, grant.role, grant.scope);
    }
    Ok(())
}

async fn list_requests(client: &CoordinatorClient, json: bool) -> anyhow::Result<()> {
    let requests = client.roles().await?.requests;
    if json {
        return print_json(&requests);
    }
    if requests.is_empty() {
        println!("no change waits for a second admin");
    }
    for asked in &requests {
        print_request(client, asked).await?;
    }
    Ok(())
}

async fn print_request(client: &CoordinatorClient, asked: &AdminRequest) -> anyhow::Result<()> {
    println!(
        "{}: {} asks to {} (expires {})",
        asked.id,
        asked.by,
        on_one_line(&asked.summary()),
        asked.expires_at.to_rfc3339()
    );
    if let Command::ControlPlaybook { playbook, .. } = &asked.command
        && let Some(listed) = client
            .policy()
            .await?
            .playbooks()
            .iter()
            .find(|one| one.name == *playbook)
    {
        println!("  {}", on_one_line(&listed.to_string()));
    }
    if let Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } =
        &asked.command
    {
        for change in policy.differences_from(&client.policy().await?) {
            let [before, after] = [change.before, change.after]
                .map(|text| on_one_line(text.as_deref().unwrap_or("(none)")));
            let agent = change.agent.map(|agent| format!(" of {agent}"));
            let agent = agent.unwrap_or_default();
            println!("  {}{agent}: {before} -> {after}", change.key);
        }
    }
    Ok(())
}

async fn list_activity(client: &CoordinatorClient, json: bool) -> anyhow::Result<()> {
    let activity = client.activity(0).await?;
    if json {
        return print_json(&activity);
    }
    let rows: Vec<_> = activity
        .into_iter()
        .map(|one| {
            let (subject, comment) = (on_one_line(&one.subject), on_one_line(&one.comment));
            [
                one.at.to_rfc3339(),
                one.by,
                one.kind,
                subject,
                one.result,
                comment,
            ]
        })
        .collect();
    let header = ["TIME", "USER", "COMMAND", "SUBJECT", "RESULT", "COMMENT"];
    table::print(header, &rows, "no user has sent a command");
    Ok(())
}

/// Another user wrote the text, and must not control the reader's terminal with it.
pub(super) fn on_one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_replaces_bindings_except_those_of_other_certificates() {
        let bind = |subject: &str, role| Binding::everywhere(subject.parse().unwrap(), role);
        let kept = bind("group:sre", Role::Approver);
        let (old, new) = (
            bind("user:kim", Role::Admin),
            bind("user:kim", Role::Viewer),
        );
        let in_force = [kept.clone(), old.clone(), bind("human:lee", Role::Viewer)];
        assert_eq!(
            changes_between(&in_force.into(), &[kept, new.clone()].into()),
            [
                AccessChange::GrantRole { binding: new },
                AccessChange::RevokeRole { binding: old }
            ]
        );
    }
}
