//! What the dashboard's process does besides serving pages.

use super::{site_phase, store};
use crate::setup::side_files;
use crate::setup::wiring::Wiring;
use picket_coordinator::tls::TlsIdentity;
use picket_core::config::SeparableRole;
use picket_core::ids::Principal;
use picket_core::ports::HealthReporter;
use picket_nats::JetStreamBus;
use picket_store::StoreLocation;
use std::path::Path;

/// The store, unless it has a process of its own.
pub struct EmbeddedRoles {
    store: Option<(StoreLocation, TlsIdentity)>,
}

impl EmbeddedRoles {
    /// Reads the settings.
    ///
    /// # Errors
    /// Returns an error if a setting is wrong, or a secret cannot be read.
    pub fn start(wiring: &Wiring) -> anyhow::Result<Self> {
        side_files::require_notifier(&wiring.config)?;
        if wiring.config.sign_in.is_on() {
            warn_of_foreign_keys(wiring.pki_dir());
            tokio::spawn(site_phase::warn_of_missing_limit(
                wiring.config.clone(),
                wiring.coordinator_client(&Principal::Dashboard)?,
            ));
        }
        let store = if wiring.config.runs_separately(SeparableRole::Recorder) {
            None
        } else {
            let place = store::resolve_location(wiring)?;
            let identity = TlsIdentity::read(wiring.pki_dir(), &Principal::Dashboard)?;
            Some((place, identity))
        };
        Ok(Self { store })
    }

    /// Runs the store until the process should exit. Returns at once if there is none.
    ///
    /// # Errors
    /// Returns an error if the dashboard's certificate cannot be read.
    pub async fn run(
        self,
        wiring: &Wiring,
        bus: JetStreamBus,
        reporter: &dyn HealthReporter,
    ) -> anyhow::Result<()> {
        if let Some((place, identity)) = self.store {
            let ledger = wiring.coordinator_client(&Principal::Dashboard)?;
            store::run(wiring, place, identity, &bus, &ledger, &(), reporter).await;
        }
        Ok(())
    }
}

fn warn_of_foreign_keys(pki_dir: &Path) {
    let keys = readable_foreign_keys(pki_dir);
    if !keys.is_empty() {
        tracing::warn!(
            keys = keys.join(", "),
            "the dashboard can read keys that it does not need, so whoever takes it over could act \
             without signing in; give it a mesh.pki_dir with only its own key (docs/guides/operations.md)"
        );
    }
}

/// Returns the names of the private keys that this process can open, except the dashboard's.
fn readable_foreign_keys(pki_dir: &Path) -> Vec<String> {
    let own = format!("{}.key", Principal::Dashboard.file_stem());
    let files = std::fs::read_dir(pki_dir).into_iter().flatten().flatten();
    let mut names: Vec<String> = files
        .map(|file| file.file_name().to_string_lossy().into_owned())
        .filter(|name| name.ends_with(".key") && *name != own)
        .filter(|name| std::fs::File::open(pki_dir.join(name)).is_ok())
        .collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_keys_of_others() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["ca.key", "ca.pem", "dashboard.key", "human-kim.key"] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        assert_eq!(
            readable_foreign_keys(folder.path()),
            ["ca.key", "human-kim.key"]
        );
    }
}
