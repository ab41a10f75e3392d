//! `picket recorder`: runs the store apart from the dashboard.

use super::store;
use crate::process::parts;
use crate::setup::wiring::Wiring;
use picket_coordinator::tls::TlsIdentity;
use picket_core::config::SeparableRole;
use picket_core::ids::Principal;
use picket_core::parts::Part;

/// Runs the recorder until it should exit.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run(wiring: &Wiring) -> crate::Running<'_> {
    Box::pin(serve_role(wiring))
}

async fn serve_role(wiring: &Wiring) -> anyhow::Result<()> {
    // Two stores would each answer some of the queries.
    anyhow::ensure!(
        wiring.config.runs_separately(SeparableRole::Recorder),
        "with this configuration the dashboard runs the store: add `recorder` to \
         mesh.separate_roles, and restart the dashboard"
    );
    let place = store::resolve_location(wiring)?;
    let ledger = super::client_for_role(wiring, &Principal::Recorder)?;
    let identity = TlsIdentity::read(wiring.pki_dir(), &Principal::Recorder)?;
    let bus = wiring.start_bus().await?.with_index();
    let reporter = parts::health_reporter(wiring, Part::Recorder, Some(bus.clone()));
    crate::process::metrics_endpoint::set_ready(true);
    store::run(wiring, place, identity, &bus, &ledger, &reporter, &reporter).await;
    Ok(())
}
