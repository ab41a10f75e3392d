//! `picket bus`: runs the telemetry bus of a mesh on this machine. Unlike nats-server itself, this
//! process exits when its supervisor is gone, and stops the server.

use anyhow::bail;
use picket_nats::server;
use std::path::PathBuf;
use std::time::Duration;

/// Time between two checks whether the server still runs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the bus until it should exit.
///
/// # Errors
/// Returns an error if nats-server is not installed, does not start, or exits.
pub async fn run(data: PathBuf, port: u16, password_file: String) -> anyhow::Result<()> {
    let mut server = tokio::task::spawn_blocking(move || {
        server::spawn_with_password(&data, port, &password_file)
    })
    .await??;
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    let end = super::shutdown_signal();
    tokio::pin!(end);
    loop {
        tokio::select! {
            () = &mut end => return Ok(()),
            _ = ticks.tick() => if server.has_exited() {
                bail!("nats-server exited; see the log next to its streams");
            }
        }
    }
}
