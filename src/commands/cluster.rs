//! `picket cluster ls | retire | reset`.

use super::table;
use crate::wiring::Wiring;
use picket_core::coordination::Command;
use picket_core::ids::ClusterName;
use picket_core::ports::Coordinator as _;

/// Clusters that the coordinator serves.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ClusterCommand {
    /// List clusters with the age of their observer's last report and the state of their circuit
    /// breakers.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Retire a cluster that no longer exists. Refused while one of its actions is open.
    ///
    /// `picket cluster remove` is the same command.
    #[command(visible_alias = "remove")]
    Retire {
        /// Name of the cluster.
        cluster: String,
        /// Reason for the audit log.
        #[arg(long, default_value = "removed on the command line")]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Close a cluster's circuit breaker to allow actions again. Review the failed actions first.
    Reset {
        /// Name of the cluster.
        cluster: String,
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
pub async fn run(wiring: &Wiring, command: &ClusterCommand) -> anyhow::Result<()> {
    let (request, key, cluster, json, done) = match command {
        ClusterCommand::Ls { json } => return print_clusters(wiring, *json).await,
        ClusterCommand::Retire { cluster, why, json } => {
            let request = Command::RetireCluster {
                cluster: cluster.as_str().into(),
                why: why.clone(),
            };
            (
                request,
                "retired",
                cluster,
                json,
                "is retired; stop its actuator and observer, or they will register it again",
            )
        }
        ClusterCommand::Reset { cluster, why, json } => {
            let request = Command::ResetBreaker {
                cluster: cluster.as_str().into(),
                why: why.clone(),
            };
            (request, "reset", cluster, json, "accepts actions again")
        }
    };
    super::submit_as_user(wiring, request).await?;
    if *json {
        return super::print_json(&serde_json::json!({ key: cluster }));
    }
    println!("{cluster} {done}");
    Ok(())
}

async fn print_clusters(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let status = super::user_client(wiring)?.status().await?;
    if json {
        return super::print_json(
            &serde_json::json!({ "facts_age_ms": status.facts_age_ms, "breakers": status.breakers }),
        );
    }
    let row = |(cluster, age_ms): (&ClusterName, &i64)| {
        let breaker = status.breakers.get(cluster).map_or_else(
            || "closed".to_owned(),
            |breaker| format!("open: {}", breaker.why),
        );
        [
            cluster.to_string(),
            format!("{:.1} s ago", *age_ms as f64 / 1000.0),
            breaker,
        ]
    };
    let rows: Vec<_> = status.facts_age_ms.iter().map(row).collect();
    table::print(
        ["CLUSTER", "WATCHED", "BREAKER"],
        &rows,
        "no observer has reported yet",
    );
    Ok(())
}
