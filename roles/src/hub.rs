//! `picket hub`: the one port to which joined clusters connect.

pub mod endpoint;
pub mod link;

use super::rest::{REST_MAX, Rest};
use crate::process::parts;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use endpoint::Hub;
use picket_coordinator::pki::{self, ClusterIssuer};
use picket_core::ids::Principal;
use picket_core::parts::Part;
use picket_core::ports::HealthReporter as _;

/// The shortest time between two reads of the list of clusters, and the longest delay of a revocation.
const STEP_INTERVAL_MS: u64 = 1_000;

/// Runs the endpoint until it should exit.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run(wiring: &Wiring) -> crate::Running<'_> {
    Box::pin(serve_role(wiring))
}

async fn serve_role(wiring: &Wiring) -> anyhow::Result<()> {
    let coordinator = super::client_for_role(wiring, &Principal::Hub)?;
    // Fail now, and not when the first cluster joins.
    ClusterIssuer::read(wiring.pki_dir())?;
    pki::read_verifying_key(wiring.pki_dir())?;
    let listen = wiring.config.hub.listen.as_str();
    let listener = picket_http::listen(listen)
        .await
        .with_context(|| format!("hub.listen: cannot listen on {listen}"))?;
    let bus = wiring.signing_as(&Principal::Hub, wiring.start_bus().await?);
    let bus = bus.with_index().with_stored_positions();
    let reporter = parts::health_reporter(wiring, Part::Hub, Some(bus.clone()));
    let rest = Rest::until_news(coordinator.clone());
    let endpoint = Hub::new(wiring, bus, coordinator);
    tracing::info!(listen, "the hub's endpoint is up");
    crate::process::metrics_endpoint::set_ready(true);
    let step = async || {
        reporter.set_blind_spots("link", endpoint.blind_spots());
        endpoint.follow_fleet().await.map(|()| REST_MAX)
    };
    tokio::select! {
        () = rest.run_steps_until_shutdown(STEP_INTERVAL_MS, &reporter, step) => Ok(()),
        ended = endpoint::serve(endpoint.clone(), listener) => ended,
    }
}
