//! `picket sign-in`: checks who users are, and signs their Picket tokens.

use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_coordinator::pki;
use picket_coordinator::tls::{TlsIdentity, principal_of};
use picket_core::ids::Principal;
use picket_sign_in::listen::{Identify, serve};
use picket_sign_in::secret::PASSWORD_ITERATIONS;
use picket_sign_in::{ServiceSettings, SignInService, router};
use std::sync::Arc;

/// Runs the sign-in process until it should exit.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run(wiring: &Wiring) -> crate::Running<'_> {
    Box::pin(serve_role(wiring))
}

async fn serve_role(wiring: &Wiring) -> anyhow::Result<()> {
    let sign_in = &wiring.config.sign_in;
    anyhow::ensure!(
        sign_in.is_on(),
        "sign-in is off: set sign_in.enabled or sign_in.provider (docs/guides/sign-in.md)"
    );
    let tls = TlsIdentity::read(wiring.pki_dir(), &Principal::SignIn)?.server_config()?;
    let address = match sign_in.listen.as_str() {
        "" => sign_in.address.as_str(),
        listen => listen,
    };
    // Binding comes first, so that a second process stops before it changes the accounts.
    let listener = picket_http::listen(address)
        .await
        .with_context(|| format!("cannot listen on {address}; check sign_in.listen"))?;
    let settings = ServiceSettings {
        sign_in: sign_in.clone(),
        public_url: sign_in.public_url(&wiring.config.mesh),
        data_dir: wiring.ensure_data_dir("sign_in")?,
        token_key: pki::read_token_signing_key(wiring.pki_dir())?,
        clock: Arc::new(wall_clock),
        password_iterations: PASSWORD_ITERATIONS,
    };
    let coordinator = wiring.coordinator_client(&Principal::SignIn)?;
    let service = Arc::new(SignInService::open(settings, coordinator)?);
    tracing::info!(address, "sign-in is up");
    crate::process::metrics_endpoint::set_ready(true);
    let identify: Identify = |certificate| principal_of(certificate).ok();
    tokio::select! {
        () = super::shutdown_signal() => Ok(()),
        never = service.follow_roles() => match never {},
        never = serve(listener, tls, identify, router(service.clone())) => match never {},
    }
}
