//! Finds a store at `DATABASE_URL`. In a shell, that variable usually names an application's
//! database, so it counts only if the database already has Picket's tables.

use super::{DATABASE_VARIABLE, server_location};
use crate::setup::wiring::Wiring;
use picket_core::blind_spot::BlindSpot;
use picket_core::ports::{HealthReporter, PortError, PortResult};
use picket_store::{PostgresSettings, PostgresStore, StoreLocation};
use std::time::Duration;

/// The name under which the blind spot is reported.
const SOURCE: &str = "store_location";
/// Delay before a database that did not answer is asked again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Returns the store at `DATABASE_URL`, if there is one and `store.url` is empty. It only reads.
///
/// # Errors
/// Returns an error if the database does not answer.
pub async fn find(wiring: &Wiring) -> PortResult<Option<StoreLocation>> {
    // The demo and `picket up` must not write to an installation's store either.
    let is_local = wiring
        .config
        .mesh
        .clusters
        .iter()
        .any(|cluster| cluster.simulated || cluster.is_from_up);
    let url = std::env::var(DATABASE_VARIABLE).unwrap_or_default();
    if url.is_empty() || is_local || !wiring.config.store.url.is_empty() {
        return Ok(None);
    }
    let settings = match PostgresSettings::new(&url, None, None) {
        Ok(settings) => settings,
        Err(why) => {
            tracing::warn!(
                why,
                "ignoring {DATABASE_VARIABLE}, which is no usable PostgreSQL URL"
            );
            return Ok(None);
        }
    };
    if PostgresStore::new(settings.clone(), wiring.clock_fn())
        .exists()
        .await?
    {
        return Ok(Some(server_location(wiring, settings)));
    }
    tracing::info!(
        "ignoring {DATABASE_VARIABLE}, because its database has no tables of Picket; to keep the \
         store there, set store.url"
    );
    Ok(None)
}

/// Asks until the database answers. It returns only if the database has a store.
pub(super) async fn wait_for(
    wiring: &Wiring,
    error: &PortError,
    reporter: &dyn HealthReporter,
) -> StoreLocation {
    let what = format!(
        "The store uses a file and may lack earlier records, because the database at \
         {DATABASE_VARIABLE} does not answer: {error}."
    );
    tracing::warn!("{what}");
    let fix =
        format!("If that database is Picket's, set store.url. If not, unset {DATABASE_VARIABLE}.");
    reporter.set_blind_spots(SOURCE, vec![BlindSpot::new(SOURCE, what, fix)]);
    let found = loop {
        tokio::time::sleep(RETRY_DELAY).await;
        if let Ok(found) = find(wiring).await {
            break found;
        }
    };
    reporter.set_blind_spots(SOURCE, Vec::new());
    let Some(place) = found else {
        return std::future::pending().await;
    };
    tracing::warn!(%place, "the store's database answers again; `picket db copy` adds what the file got meanwhile");
    place
}
