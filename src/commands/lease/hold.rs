//! `picket lease acquire | queue | renew | release`: lets other automation use the coordinator's
//! leases.

use crate::commands::{new_request_id, user_client};
use crate::setup::wiring::Wiring;
use anyhow::bail;
use picket_core::config::Span;
use picket_core::coordination::{Answer, Command, LeasePriority};
use picket_core::ports::Coordinator as _;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Lets scripts and other tools take leases. Each of their writes should carry the lease's fencing
/// token, and the system that they write to should reject lower tokens.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum HoldCommand {
    /// Acquire a lease on all given scopes, or fail if any is unavailable. Prints one fencing token
    /// per scope.
    Acquire {
        #[command(flatten)]
        args: LeaseArgs,
    },
    /// Wait in the queue for a lease on all given scopes.
    Queue {
        #[command(flatten)]
        args: LeaseArgs,
        /// Priority of the request in the queue, from highest (containment) to lowest (savings).
        #[arg(long, value_parser = ["containment", "repair", "savings"], default_value = "repair")]
        priority: String,
        /// Maximum time to wait for the lease.
        #[arg(long, default_value = "1m", value_parser = parse_span)]
        timeout: Span,
    },
    /// Renew a lease, including all scopes that were acquired with it.
    Renew {
        /// Any scope of the lease.
        #[arg(value_parser = parse_scope)]
        scope: Scope,
        /// Fencing token of the scope.
        #[arg(long)]
        token: u64,
        /// New duration of the lease, counted from now, between 1s and 1h.
        #[arg(long, default_value = "1m", value_parser = parse_span)]
        ttl: Span,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Release a lease, including all scopes that were acquired with it.
    Release {
        /// Any scope of the lease.
        #[arg(value_parser = parse_scope)]
        scope: Scope,
        /// Fencing token of the scope.
        #[arg(long)]
        token: u64,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Arguments of a lease request.
#[derive(Clone, Debug, clap::Args)]
pub struct LeaseArgs {
    /// Scopes to acquire together: ns:CLUSTER/NAMESPACE, cluster:CLUSTER or ext:SYSTEM/ID.
    #[arg(required = true, value_parser = parse_scope)]
    scopes: Vec<Scope>,
    /// Duration of the lease, between 1s and 1h.
    #[arg(long, default_value = "1m", value_parser = parse_span)]
    ttl: Span,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl LeaseArgs {
    /// Returns the scopes sorted and without duplicates, as the coordinator requires.
    fn sorted_scopes(&self) -> Vec<Scope> {
        let mut scopes = self.scopes.clone();
        scopes.sort();
        scopes.dedup();
        scopes
    }
}

fn parse_scope(text: &str) -> Result<Scope, String> {
    Scope::try_from(text.to_owned())
}

fn parse_span(text: &str) -> Result<Span, String> {
    Span::try_from(text.to_owned())
}

/// Time between two requests while waiting in the queue.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the command.
///
/// # Errors
/// Returns an error if another client holds a scope, the token does not belong to the lease, or the
/// request times out.
pub async fn run(wiring: &Wiring, command: &HoldCommand) -> anyhow::Result<()> {
    match command {
        HoldCommand::Acquire { args } => {
            let answer = crate::commands::submit_as_user(
                wiring,
                Command::AcquireLease {
                    scopes: args.sorted_scopes(),
                    ttl_ms: args.ttl.ms(),
                },
            )
            .await?;
            print_lease_answer(answer, args.json)
        }
        HoldCommand::Queue {
            args,
            priority,
            timeout,
        } => {
            let priority = match priority.as_str() {
                "containment" => LeasePriority::Containment,
                "savings" => LeasePriority::Savings,
                _ => LeasePriority::Repair,
            };
            let command = Command::QueueLease {
                scopes: args.sorted_scopes(),
                ttl_ms: args.ttl.ms(),
                priority,
            };
            print_lease_answer(wait_in_queue(wiring, command, *timeout).await?, args.json)
        }
        HoldCommand::Renew {
            scope,
            token,
            ttl,
            json,
        } => {
            let command = Command::RenewLease {
                scope: scope.clone(),
                token: FencingToken(*token),
                ttl_ms: ttl.ms(),
            };
            print_lease_answer(
                crate::commands::submit_as_user(wiring, command).await?,
                *json,
            )
        }
        HoldCommand::Release { scope, token, json } => {
            crate::commands::submit_as_user(
                wiring,
                Command::ReleaseLease {
                    scope: scope.clone(),
                    token: FencingToken(*token),
                },
            )
            .await?;
            if *json {
                return crate::commands::print_json(&serde_json::json!({ "released": scope }));
            }
            println!("{scope} released");
            Ok(())
        }
    }
}

/// Polls with the same lease request until it is granted. Each repeat keeps the request's place in
/// the queue.
async fn wait_in_queue(wiring: &Wiring, command: Command, timeout: Span) -> anyhow::Result<Answer> {
    let (client, id) = (user_client(wiring)?, new_request_id());
    let deadline = Instant::now() + Duration::from_millis(timeout.ms().unsigned_abs());
    loop {
        match client.submit(id.clone(), command.clone()).await? {
            Answer::Waiting { position, .. } if Instant::now() >= deadline => {
                bail!("timed out; {position} requests ahead")
            }
            Answer::Waiting { position, .. } => tracing::info!(position, "waiting"),
            Answer::Refused { violations } => {
                return Err(crate::commands::refusal_error(&violations));
            }
            answer => return Ok(answer),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[derive(Serialize)]
struct LeaseGrant {
    tokens: BTreeMap<Scope, FencingToken>,
    expires_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    preempt_at: Option<Timestamp>,
}

fn print_lease_answer(answer: Answer, json: bool) -> anyhow::Result<()> {
    let Answer::Leased {
        tokens,
        expires_at,
        preempt_at,
    } = answer
    else {
        bail!("unexpected response from the coordinator: {answer:?}")
    };
    if json {
        return crate::commands::print_json(&LeaseGrant {
            tokens,
            expires_at,
            preempt_at,
        });
    }
    for (scope, token) in tokens {
        println!("{scope}  token {token}  until {expires_at}");
    }
    if let Some(at) = preempt_at {
        println!(
            "a request with higher priority is waiting: the lease ends at {at} and cannot be \
             extended"
        );
    }
    Ok(())
}
