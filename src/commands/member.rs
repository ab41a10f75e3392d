//! `picket member ls | add | promote | remove | replace | transfer`: manages the coordinator's
//! nodes.

use super::{current_user, new_request_id, table, user_client};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_coordinator::membership::LAG_ENTRIES_MAX;
use picket_coordinator_client::CoordinatorClient;
use picket_core::membership::{MemberChange, MemberRole, MembersView};
use std::time::Duration;
use tokio::time::Instant;

/// Manage the nodes of a running coordinator.
#[derive(Clone, Debug, clap::Args)]
pub struct MemberOptions {
    #[command(subcommand)]
    command: MemberCommand,
    /// Timeout in seconds. A change that times out may still complete, and is safe to retry.
    #[arg(long, global = true, default_value_t = 60, value_name = "SECONDS")]
    timeout_s: u64,
    /// Print the resulting list of nodes as JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum MemberCommand {
    /// List nodes with their address, role and replication lag.
    Ls,
    /// Add a non-voting node and wait until it has caught up. Start it first with
    /// `picket coordinator --id ID --join`.
    Add {
        /// Id of the new node, as in its certificate (see `picket pki issue`). Ids cannot be
        /// reused.
        id: u64,
        /// Address at which other nodes reach the new node, as HOST:PORT.
        address: String,
    },
    /// Promote a node that has caught up to a voter. Keep the number of voters odd.
    Promote {
        /// Id of the node to promote.
        id: u64,
    },
    /// Remove a node permanently. If it is the leader, leadership is transferred first. Stop its
    /// process afterwards.
    Remove {
        /// Id of the node to remove.
        id: u64,
    },
    /// Replace a node. Adds NEW, waits until it has caught up, and moves OLD's vote to it in one
    /// change. Start NEW first; OLD may be down.
    Replace {
        /// Id of the node to remove.
        old: u64,
        /// Id of the new node. Ids cannot be reused.
        new: u64,
        /// Address at which other nodes reach the new node, as HOST:PORT.
        address: String,
    },
    /// Transfer leadership to another node. Requests are only delayed, because clients retry
    /// automatically.
    Transfer {
        /// Id of the new leader. Defaults to the node with the least replication lag.
        to: Option<u64>,
    },
}

/// Time between two queries while a node catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Applies membership changes to the coordinator, all within the command's deadline.
struct MembershipSession<'a> {
    wiring: &'a Wiring,
    deadline: Instant,
}

impl MembershipSession<'_> {
    /// Returns a client that knows all nodes, because the leader may not be in the configuration.
    async fn connect_to_members(&self) -> anyhow::Result<(CoordinatorClient, MembersView)> {
        let first = user_client(self.wiring)?;
        let view = first.members().await?;
        let mut endpoints: Vec<String> = self
            .wiring
            .config
            .mesh
            .coordinators
            .values()
            .cloned()
            .collect();
        endpoints.extend(view.members.iter().map(|m| m.address.clone()));
        endpoints.sort();
        endpoints.dedup();
        Ok((
            CoordinatorClient::from_pki_dir(self.wiring.pki_dir(), &current_user(), endpoints)?,
            view,
        ))
    }

    async fn apply_change(&self, change: MemberChange) -> anyhow::Result<MembersView> {
        let (client, _) = self.connect_to_members().await?;
        let what = change.to_string();
        let done = tokio::time::timeout_at(
            self.deadline,
            client.change_members(new_request_id(), change),
        )
        .await;
        done.with_context(|| format!("{what}: timed out"))?
            .with_context(|| what)
    }

    async fn wait_until_caught_up(&self, id: u64) -> anyhow::Result<MembersView> {
        let (client, _) = self.connect_to_members().await?;
        loop {
            let view = client.members().await?;
            let Some(why) = reason_not_caught_up(&view, id)? else {
                return Ok(view);
            };
            if Instant::now() >= self.deadline {
                bail!(
                    "node {id} was added as a learner, but did not catch up before the timeout: \
                     {why}"
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns why a new node has not caught up yet, or `None` if it has.
fn reason_not_caught_up(view: &MembersView, id: u64) -> anyhow::Result<Option<String>> {
    if view.removed.contains(&id) {
        bail!("node {id} is no longer a member");
    }
    // The member list may come from the new node itself, which knows no members until it receives
    // the Raft log.
    let Some(member) = view.member(id) else {
        return Ok(Some("the node that answered does not list it".to_owned()));
    };
    Ok(match (member.answered_ms_ago, member.behind) {
        (None, _) => Some(format!(
            "it never answered: check that it was started with --join and is reachable at {}",
            member.address
        )),
        (Some(_), Some(behind)) if behind <= LAG_ENTRIES_MAX => None,
        (Some(_), Some(behind)) => Some(format!("it is {behind} entries behind")),
        (Some(_), None) => Some("its replication lag is unknown".to_owned()),
    })
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses, or if the command times out.
pub async fn run(wiring: &Wiring, options: &MemberOptions) -> anyhow::Result<()> {
    let session = MembershipSession {
        wiring,
        deadline: Instant::now() + Duration::from_secs(options.timeout_s),
    };
    let (view, message) = match &options.command {
        MemberCommand::Ls => (session.connect_to_members().await?.1, None),
        MemberCommand::Add { id, address } => {
            session
                .apply_change(MemberChange::Add {
                    id: *id,
                    address: address.clone(),
                })
                .await?;
            (
                session.wait_until_caught_up(*id).await?,
                Some(format!(
                    "node {id} added as a learner; run `picket member promote {id}` to make it a \
                     voter"
                )),
            )
        }
        MemberCommand::Promote { id } => (
            session
                .apply_change(MemberChange::Promote { id: *id })
                .await?,
            Some(format!("node {id} is now a voter")),
        ),
        MemberCommand::Remove { id } => (
            session
                .apply_change(MemberChange::Remove { id: *id })
                .await?,
            Some(format!("node {id} removed permanently; stop its process")),
        ),
        MemberCommand::Replace { old, new, address } => {
            session
                .apply_change(MemberChange::Add {
                    id: *new,
                    address: address.clone(),
                })
                .await?;
            session.wait_until_caught_up(*new).await?;
            let view = session
                .apply_change(MemberChange::Replace {
                    old: *old,
                    new: *new,
                })
                .await?;
            (
                view,
                Some(format!(
                    "node {new} replaced node {old}, which is removed permanently; stop its \
                     process"
                )),
            )
        }
        MemberCommand::Transfer { to } => {
            let view = session
                .apply_change(MemberChange::Transfer { to: *to })
                .await?;
            let leader = view
                .leader
                .map_or("no node".to_owned(), |id| format!("node {id}"));
            (view, Some(format!("{leader} is the leader")))
        }
    };
    if options.json {
        return super::print_json(&view);
    }
    match message {
        Some(message) => println!("{message}"),
        None => print_members(&view),
    }
    Ok(())
}

fn print_members(view: &MembersView) {
    let rows: Vec<_> = view
        .members
        .iter()
        .map(|m| {
            let role = match m.role {
                _ if view.leader == Some(m.id) => "leader",
                MemberRole::Voter => "voter",
                MemberRole::Learner => "learner",
            };
            let behind = m
                .behind
                .map_or("?".to_owned(), |entries| entries.to_string());
            let answered = m.answered_ms_ago.map_or("never".to_owned(), |ms| {
                format!("{:.1} s ago", ms as f64 / 1000.0)
            });
            [
                m.id.to_string(),
                m.address.clone(),
                role.to_owned(),
                behind,
                answered,
            ]
        })
        .collect();
    table::print(
        ["NODE", "ADDRESS", "ROLE", "ENTRIES BEHIND", "ANSWERED"],
        &rows,
        "no node is known",
    );
    if view.is_joint {
        println!(
            "a change of voters is incomplete: the coordinator needs a majority of both the old \
             and the new voters until the next membership change completes it"
        );
    }
    if !view.removed.is_empty() {
        println!(
            "removed node ids (cannot be reused): {}",
            view.removed
                .iter()
                .map(u64::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        );
    }
    for record in &view.changes {
        println!("{}  {}  {}", record.at, record.by, record.change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_for_unlisted_node_unless_it_was_removed() {
        let mut view = MembersView {
            leader: None,
            members: Vec::new(),
            is_joint: false,
            removed: Vec::new(),
            changes: Vec::new(),
        };
        assert!(reason_not_caught_up(&view, 4).unwrap().is_some());
        view.removed.push(4);
        assert!(reason_not_caught_up(&view, 4).is_err());
    }
}
