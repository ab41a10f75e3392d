//! Changes the group's members on the leader. The request is first recorded in the log. Each step
//! is committed only if the membership has not changed since it was read.

use super::plan::{MembershipStep, next_step};
use super::{is_member, members_view};
use crate::api::error::Problem;
use crate::api::{Node, writes};
use crate::raft::addresses::Address;
use crate::raft::{EncodedRequest, LogId, NodeEnvironment};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::type_config::TypeConfigExt as _;
use openraft::{BasicNode, ChangeMembers};
use picket_core::access::{Permission, Target};
use picket_core::coordination::{Answer, Command, Request};
use picket_core::ids::Principal;
use picket_core::membership::{MemberChange, MemberRequest, MembersView};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CALL_NAME: &str = "members";
/// Deadline for committing one step of a membership change. After it, the outcome is unknown.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);

/// Carries out a change on the leader. Retrying is safe: steps that are already done are skipped.
///
/// # Errors
/// `forbidden` unless the caller is an admin, `refused` with the reason if the change is
/// not possible now, `unavailable` if this node is not the leader.
pub async fn change_members<C: NodeEnvironment>(
    node: &Node<C>,
    who: Principal,
    request: MemberRequest,
) -> Result<MembersView, Problem> {
    let MemberRequest { request_id, change } = request;
    // The state machine checks the role again, in case this node's state is behind.
    let access = node.machine.read(|state| state.access_of(&who));
    if !access.may(Permission::Administer, &Target::mesh()) {
        return Err(Problem::forbidden(
            CALL_NAME,
            format!("{who} may not change the coordinator's nodes: this requires an admin"),
        ));
    }
    if let MemberChange::Add { address, .. } = &change {
        address
            .parse::<Address>()
            .map_err(|why| Problem::bad_request(CALL_NAME, why))?;
    }
    if node.leader().await != Some(node.id) {
        return Err(Problem::unavailable(
            CALL_NAME,
            "this node is not the leader: try another node",
        ));
    }
    let _permit = node
        .changing_members
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(CALL_NAME))?;
    finish_joint_consensus(node).await?;
    let since = membership_log_id(node);
    let step = next_step(&members_view(node), node.id, &change)
        .map_err(|why| Problem::refused(CALL_NAME, why))?;
    let command = Command::ChangeMembers { change };
    let request = Request {
        request_id,
        command: command.clone(),
    };
    let encoded =
        EncodedRequest::new(&request).map_err(|e| Problem::internal(CALL_NAME, e.to_string()))?;
    match writes::propose(node, who.clone(), encoded).await? {
        Answer::Refused { violations } => {
            let reasons: Vec<_> = violations.into_iter().map(|v| v.reason).collect();
            return Err(Problem::refused(CALL_NAME, reasons.join("; ")));
        }
        answer => {
            tracing::info!(by = %who, ?command, ?step, ?answer, "changing the group's members")
        }
    }
    run_step(node, step, since).await?;
    Ok(members_view(node))
}

/// Carries out the change that `choose` picks, if this node leads. No admin asked for it, so only
/// Raft's own entry records it.
///
/// # Errors
/// Returns why the change is not possible now.
pub(crate) async fn change_unattended<C: NodeEnvironment>(
    node: &Node<C>,
    choose: impl FnOnce(&MembersView) -> Result<Option<MemberChange>, String>,
) -> Result<(), String> {
    if node.leader().await != Some(node.id) {
        return Err("it is not the leader".to_owned());
    }
    let permit = node.changing_members.try_acquire();
    let _permit = permit.map_err(|_| "another change is in progress")?;
    finish_joint_consensus(node).await.map_err(|e| e.why)?;
    let since = membership_log_id(node);
    let view = members_view(node);
    let Some(change) = choose(&view)? else {
        return Ok(());
    };
    let step = next_step(&view, node.id, &change)?;
    tracing::info!(%change, "changing the group's members without an admin");
    run_step(node, step, since).await.map_err(|e| e.why)
}

fn membership_log_id<C: NodeEnvironment>(node: &Node<C>) -> Option<LogId> {
    *node
        .raft
        .server_metrics()
        .borrow_watched()
        .membership_config
        .log_id()
}

/// Completes a change whose leader failed halfway. Until then the group needs majorities of both
/// the old and the new voters.
async fn finish_joint_consensus<C: NodeEnvironment>(node: &Node<C>) -> Result<(), Problem> {
    let joint = node
        .raft
        .server_metrics()
        .borrow_watched()
        .membership_config
        .get_joint_config()
        .len()
        > 1;
    if joint {
        commit_membership_change(
            node,
            ChangeMembers::AddVoterIds(BTreeSet::new()),
            false,
            membership_log_id(node),
        )
        .await
    } else {
        Ok(())
    }
}

async fn run_step<C: NodeEnvironment>(
    node: &Node<C>,
    step: MembershipStep,
    since: Option<LogId>,
) -> Result<(), Problem> {
    match step {
        MembershipStep::Nothing => Ok(()),
        MembershipStep::AddLearner { id, address } => {
            commit_membership_change(
                node,
                ChangeMembers::AddNodes(BTreeMap::from([(id, BasicNode::new(address))])),
                true,
                since,
            )
            .await
        }
        MembershipStep::Voters(voters) => {
            commit_membership_change(node, ChangeMembers::ReplaceAllVoters(voters), false, since)
                .await
        }
        MembershipStep::DropLearner(id) => {
            commit_membership_change(
                node,
                ChangeMembers::RemoveNodes(BTreeSet::from([id])),
                false,
                since,
            )
            .await
        }
        MembershipStep::Lead {
            to,
            continue_change,
        } => {
            transfer_leadership(node, to).await?;
            if continue_change {
                Err(Problem::unavailable(
                    CALL_NAME,
                    format!("leadership moved to node {to}: retry there to complete the change"),
                ))
            } else {
                Ok(())
            }
        }
    }
}

async fn commit_membership_change<C: NodeEnvironment>(
    node: &Node<C>,
    change: ChangeMembers<u64, BasicNode>,
    retain: bool,
    since: Option<LogId>,
) -> Result<(), Problem> {
    // A node that is elected halfway through its own removal completes it, and then leads for a
    // moment longer. openraft allows no change of members in that time.
    if !is_member(node, node.id) {
        return Err(Problem::unavailable(
            CALL_NAME,
            "this node has left the group: try another node",
        ));
    }
    let unchanged = [Precondition::LastMembershipLogId {
        last_membership_log_id: since,
    }];
    let changing = node.raft.change_membership_if(change, retain, unchanged);
    match C::timeout(STEP_TIMEOUT, changing).await {
        Err(_) => Err(Problem::timeout(CALL_NAME)),
        Ok(Ok(_)) => Ok(()),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => Err(
            Problem::unavailable(CALL_NAME, "this node is not the leader any more"),
        ),
        // The outcome is unknown: the next leader may still commit the membership change.
        Ok(Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)))) => {
            Err(Problem::timeout(CALL_NAME))
        }
        Ok(Err(RaftError::APIError(error))) => Err(Problem::refused(
            CALL_NAME,
            format!(
                "{error}: another membership change is in progress; check the members before \
                 retrying"
            ),
        )),
        Ok(Err(error)) => Err(Problem::unavailable(CALL_NAME, error.to_string())),
    }
}

/// Transfers leadership. This node accepts no commands from now on. If the target does not take
/// over, the others elect a leader within one election timeout.
async fn transfer_leadership<C: NodeEnvironment>(node: &Node<C>, to: u64) -> Result<(), Problem> {
    node.raft
        .trigger()
        .transfer_leader(to)
        .await
        .map_err(|e| Problem::unavailable(CALL_NAME, e.to_string()))?;
    let me = node.id;
    let wait = node.raft.wait(Some(STEP_TIMEOUT));
    let led = wait
        .metrics(
            |m| m.current_leader.is_some_and(|leader| leader != me),
            "another node leads",
        )
        .await;
    let leader = led.map_err(|_| Problem::timeout(CALL_NAME))?.current_leader;
    if leader == Some(to) {
        return Ok(());
    }
    Err(Problem::unavailable(
        CALL_NAME,
        format!(
            "leadership should have moved to node {to}, but node {} was elected: check the \
             members before retrying",
            leader.unwrap_or_default()
        ),
    ))
}
