//! `picket cluster add | join | ls | cap | limit | remove | retire | reset`.

use super::table;
use crate::roles::dashboard::relay;
use crate::roles::hub::link::{HubDescription, join_or_renew};
use crate::setup::session::{self, Login};
use crate::setup::wiring::{Wiring, read_secret};
use anyhow::Context as _;
use picket_core::cluster_status::ALLOW_REPAIRS;
use picket_core::config::Span;
use picket_core::coordination::Command;
use picket_core::fleet::{FleetChange, JoinStage};
use picket_core::ids::ClusterName;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_inventory::suspects::quote_for_shell;
use std::collections::BTreeSet;

const HELM_INSTALL: &str =
    "helm upgrade --install picket deploy/helm/picket --namespace picket --create-namespace --wait";

/// Clusters that the coordinator serves.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum ClusterCommand {
    /// Let a cluster join. Prints the helm command to run there, with a token for one use.
    Add {
        /// Name of the cluster: lower-case letters, digits and hyphens.
        cluster: String,
        /// How long the token is valid, at most 7d.
        #[arg(long, default_value = "1h")]
        expires: Span,
        /// The cluster's context in your kubeconfig, for the printed command.
        #[arg(long)]
        context: Option<String>,
        /// Let Picket repair workloads there. Without this, the cluster is read-only.
        #[arg(long)]
        writes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// In a cluster without the chart: join the hub at hub.join, or renew the certificates.
    Join {
        /// File with the token from `picket cluster add`. Renewing needs none.
        #[arg(long, value_name = "FILE")]
        token_file: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List clusters with the age of their observer's last report, their circuit breakers and caps.
    Ls {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Set the highest phase of all agents in a cluster. A new cluster is capped at observe.
    Cap {
        /// Name of the cluster.
        cluster: String,
        /// The highest phase. `autonomous` lifts the cap.
        #[arg(long, value_name = "PHASE", value_parser = parse_phase)]
        at_most: Phase,
        /// Reason for the audit log.
        #[arg(long, default_value = "set on the command line")]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Set how many clusters the hub serves.
    Limit {
        /// The number of clusters, 1 to 200.
        clusters: usize,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Revoke a cluster's token and certificates, and end its connections.
    Remove {
        /// Name of the cluster.
        cluster: String,
        /// Reason for the audit log.
        #[arg(long, default_value = "removed on the command line")]
        why: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Retire a cluster that no longer exists. Refused while one of its actions is open.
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

fn parse_phase(text: &str) -> Result<Phase, String> {
    serde_json::from_value(text.into())
        .map_err(|_| "expected observe, assist or autonomous".to_owned())
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator does not answer or refuses.
pub async fn run(wiring: &Wiring, command: &ClusterCommand) -> anyhow::Result<()> {
    let (request, key, cluster, json, done) = match command {
        ClusterCommand::Ls { json } => return print_clusters(wiring, *json).await,
        ClusterCommand::Add {
            cluster,
            expires,
            context,
            writes,
            json,
        } => {
            return add(
                wiring,
                cluster,
                *expires,
                context.as_deref(),
                *writes,
                *json,
            )
            .await;
        }
        ClusterCommand::Join { token_file, json } => {
            return join(wiring, token_file.as_deref(), *json).await;
        }
        ClusterCommand::Limit { clusters, json } => {
            let change = FleetChange::LimitClusters {
                clusters_max: *clusters,
            };
            super::submit_as_user(wiring, change.into()).await?;
            if *json {
                return super::print_json(&serde_json::json!({ "clusters_max": clusters }));
            }
            let plural = if *clusters == 1 { "" } else { "s" };
            println!("the hub serves up to {clusters} cluster{plural}");
            return Ok(());
        }
        ClusterCommand::Cap {
            cluster,
            at_most,
            why,
            json,
        } => {
            let status = super::user_client(wiring)?.status().await?;
            let change = FleetChange::CapCluster {
                cluster: cluster.as_str().into(),
                at_most: *at_most,
                stop_epoch: status.stop.epoch,
                why: why.clone(),
            };
            let done = match at_most {
                Phase::Observe => "is capped at Observe",
                Phase::Assist => "is capped at Assist; agents that have earned it may propose",
                Phase::Autonomous => "has no cap; each agent has the phase that it has earned",
            };
            (Command::from(change), "capped", cluster, json, done)
        }
        ClusterCommand::Remove { cluster, why, json } => {
            let change = FleetChange::RemoveCluster {
                cluster: cluster.as_str().into(),
                why: why.clone(),
            };
            let done = "is removed, and its certificates are revoked; uninstall Picket there";
            (Command::from(change), "retired", cluster, json, done)
        }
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

async fn add(
    wiring: &Wiring,
    cluster: &str,
    expires: Span,
    context: Option<&str>,
    writes: bool,
    json: bool,
) -> anyhow::Result<()> {
    let hub: HubDescription = match Login::active() {
        Some(active) => {
            let path = format!("{}{}", relay::PREFIX, relay::HUB);
            session::read_json(active.request(reqwest::Method::GET, &path)).await?
        }
        None => HubDescription::of(wiring)?,
    };
    anyhow::ensure!(
        !hub.address.is_empty(),
        "hub.address is not set; set it to the host:port at which other clusters reach `picket hub`"
    );
    let (token, digest) = hub.new_token();
    let change = FleetChange::AddCluster {
        cluster: cluster.into(),
        token: digest,
        expires_in_ms: expires.ms(),
    };
    super::submit_as_user(wiring, change.into()).await?;
    let mut arguments = Vec::new();
    for (key, value) in [
        ("cluster.name", cluster),
        ("join.hub", hub.address.as_str()),
        ("join.token", token.as_str()),
    ] {
        // With `--set`, helm would make a number of a name such as 1.
        arguments.extend(["--set-string".to_owned(), format!("{key}={value}")]);
    }
    arguments.extend(hub.helm_arguments);
    if writes {
        arguments.extend(["--set", "writes.enabled=true"].map(str::to_owned));
    }
    if let Some(context) = context {
        arguments.extend(["--kube-context".to_owned(), context.to_owned()]);
    }
    let words: Vec<_> = arguments.iter().map(|word| quote_for_shell(word)).collect();
    let command = format!("{HELM_INSTALL} {}", words.join(" "));
    if json {
        return super::print_json(&serde_json::json!({
            "cluster": cluster, "hub": hub.address, "token": token,
            "expires_in_s": expires.ms() / 1000, "helm_arguments": arguments, "command": command,
        }));
    }
    eprintln!("Run this against {cluster} within {expires}. The token works once; keep it secret.");
    if !writes {
        eprintln!("{cluster} will be read-only. To allow repairs, add --set writes.enabled=true.");
    }
    println!("{command}");
    Ok(())
}

async fn join(wiring: &Wiring, token_file: Option<&str>, json: bool) -> anyhow::Result<()> {
    let (hub, own) = (&wiring.config.hub, wiring.config.mesh.clusters.first());
    let own = own.filter(|_| hub.is_joined());
    let own = own.context("hub.join is not set; pass --config with the joining cluster's file")?;
    let token = token_file.map(read_secret).transpose()?;
    join_or_renew(wiring.pki_dir(), &hub.join, &own.name, token.as_deref(), "").await?;
    if json {
        return super::print_json(&serde_json::json!({ "joined": own.name }));
    }
    println!(
        "{} has joined; run this command daily, to renew its certificates",
        own.name
    );
    Ok(())
}

async fn print_clusters(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let status = super::user_client(wiring)?.status().await?;
    let fleet = &status.fleet;
    let read_only: Vec<_> = status
        .facts_age_ms
        .keys()
        .filter(|one| status.is_read_only(one))
        .collect();
    if json {
        return super::print_json(&serde_json::json!({
            "facts_age_ms": status.facts_age_ms, "breakers": status.breakers,
            "clusters": fleet.members, "caps": fleet.caps,
            "report_age_ms": status.report_age_ms, "read_only": read_only,
        }));
    }
    let row = |cluster: &ClusterName| {
        let member = fleet.members.get(cluster);
        let watched = match (member.map(|one| one.stage), status.silence_ms(cluster)) {
            (Some(JoinStage::Removed), _) => "removed; an action is still open".to_owned(),
            (Some(JoinStage::Invited), _)
                if member.is_some_and(|one| one.token_expires_at <= status.now) =>
            {
                "its token has expired".to_owned()
            }
            (Some(JoinStage::Invited), _) => "has not joined yet".to_owned(),
            (_, Some(age_ms)) => format!("{:.1} s ago", age_ms as f64 / 1000.0),
            (_, None) => "never".to_owned(),
        };
        let breaker = status.breakers.get(cluster).map_or_else(
            || "closed".to_owned(),
            |breaker| format!("open: {}", breaker.why),
        );
        let cap = fleet.caps.get(cluster).map_or_else(
            || "none".to_owned(),
            |cap| format!("{}: {}", cap.at_most, cap.why),
        );
        let cap = if read_only.contains(&cluster) {
            format!("{cap} (read-only)")
        } else {
            cap
        };
        [cluster.to_string(), watched, breaker, cap]
    };
    let names: BTreeSet<_> = status
        .facts_age_ms
        .keys()
        .chain(fleet.members.keys())
        .collect();
    let rows: Vec<_> = names.into_iter().map(row).collect();
    table::print(
        ["CLUSTER", "WATCHED", "BREAKER", "CAP"],
        &rows,
        "no observer has reported yet",
    );
    for cluster in read_only {
        eprintln!("{cluster} is read-only. {ALLOW_REPAIRS}");
    }
    Ok(())
}
