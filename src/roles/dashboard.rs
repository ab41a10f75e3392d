//! `picket dashboard`: serves the dashboard, submits approvals and STOP on behalf of a user, and
//! runs the store.

use super::{chat, site_phase, store};
use crate::parts;
use crate::wiring::Wiring;
use anyhow::Context as _;
use picket_coordinator::tls::TlsIdentity;
use picket_core::ids::Principal;
use picket_core::parts::Part;
use picket_dashboard_server::{Dashboard, DashboardConfig};
use std::sync::Arc;

/// Runs the dashboard until it should exit. Its buttons use the certificate of `person`.
///
/// # Errors
/// Returns an error if it cannot start.
pub async fn run(wiring: &Wiring, person: &str) -> anyhow::Result<()> {
    let listen = &wiring.config.mesh.dashboard_listen;
    let human = Principal::Human(person.to_owned());
    let config = DashboardConfig {
        listen: listen
            .parse()
            .with_context(|| format!("mesh.dashboard_listen: `{listen}` is not host:port"))?,
        hosts: wiring.config.mesh.dashboard_hosts.clone(),
        person: human.to_string(),
        gate: wiring.config.gate_rule(),
        sandbox: crate::sandbox::is_sandbox(wiring)?,
        ..DashboardConfig::default()
    };
    let place = store::resolve_location(wiring)?;
    let chat = chat::start(wiring).await?;
    let dashboard = Dashboard::bind(config).await?;
    tracing::info!(address = %dashboard.address(), "dashboard is up");
    let identity = TlsIdentity::read(wiring.pki_dir(), &Principal::Dashboard)?;
    let reader = wiring.coordinator_client(&Principal::Dashboard)?;
    let human = wiring.coordinator_client(&human)?;
    tokio::spawn(site_phase::apply_configured_phase(
        wiring.clone(),
        human.clone(),
    ));
    let human = Arc::new(human);
    let bus = wiring.connect_bus().await?;
    let health = parts::watch_health_reports(wiring, bus.clone(), reader.clone());
    let (store_bus, ledger) = (bus.clone(), reader.clone());
    let chat = chat
        .map(|chat| chat::connect_to_bus(wiring, chat, health.clone(), bus.clone()))
        .transpose()?;
    let dashboard = dashboard.with_component_health(
        health,
        Arc::new(parts::health_reporter(
            wiring,
            Part::Dashboard,
            Some(bus.clone()),
        )),
    );
    let page = dashboard.run(
        Arc::new(reader),
        human,
        Arc::new(bus),
        wiring.clock_fn(),
        super::shutdown_signal(),
    );
    let (page, chat, ()) = tokio::join!(
        page,
        chat::run(wiring, chat),
        store::run(wiring, place, identity, &store_bus, &ledger)
    );
    page?;
    chat
}
