//! Runs one node as a process: the production `serve`, with the monotonic clock that all processes
//! of the test share.

use crate::clock;
use picket_coordinator::{NodeConfig, RaftTimers, serve};
use picket_state_machine::Settings;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::sync::Arc;

/// Options of a node process.
#[derive(Clone, Debug, clap::Args)]
pub struct NodeOptions {
    /// Id of this node.
    #[arg(long)]
    pub id: u64,
    /// Address to listen on.
    #[arg(long)]
    pub listen: String,
    /// Address of a node. Repeat it for every node, including this one.
    #[arg(long = "peer", value_name = "ID=HOST:PORT", value_parser = parse_peer)]
    pub peers: Vec<(u64, String)>,
    /// Data directory.
    #[arg(long)]
    pub data: PathBuf,
    /// Directory with the certificates.
    #[arg(long)]
    pub pki: PathBuf,
}

fn parse_peer(text: &str) -> Result<(u64, String), String> {
    let (id, address) = text.split_once('=').ok_or("expected ID=HOST:PORT")?;
    Ok((
        id.parse().map_err(|e| format!("{id}: {e}"))?,
        address.to_owned(),
    ))
}

/// Answers are stored for longer than a run, because every acknowledged command
/// is sent again at the end.
const RESPONSE_RETENTION_MS: i64 = 60 * 60_000;

/// How long the coordinator keeps a queued lease request that the client does not poll.
pub const QUEUE_PLACE_TTL_MS: i64 = 2_000;

/// The settings of all nodes in a run.
#[must_use]
pub fn settings() -> Settings {
    Settings {
        demonstration: true,
        request_retention_ms: RESPONSE_RETENTION_MS,
        wait_ttl_ms: QUEUE_PLACE_TTL_MS,
        ..Settings::default()
    }
}

/// Serves until the process is killed or its parent has ended.
///
/// # Errors
/// Returns an error if the node cannot start or its Raft stops by itself.
pub async fn run(options: NodeOptions) -> io::Result<()> {
    let config = NodeConfig {
        id: options.id,
        listen: options.listen,
        peers: options.peers.into_iter().collect::<BTreeMap<_, _>>(),
        data_dir: options.data,
        pki_dir: options.pki,
        settings: settings(),
        clock: Arc::new(clock::now),
        bootstrap: options.id == 1,
        // Low enough that snapshots and purges happen within a minute.
        timers: RaftTimers {
            snapshot_every: 1_000,
            entries_kept: 200,
            ..RaftTimers::default()
        },
    };
    let node = serve(config).await.map_err(io::Error::other)?;
    let parent_gone = tokio::task::spawn_blocking(|| io::stdin().read(&mut [0]));
    tokio::select! {
        _ = parent_gone => {
            node.shutdown().await;
            Ok(())
        }
        why = node.wait_for_raft_failure() => Err(io::Error::other(why)),
    }
}
