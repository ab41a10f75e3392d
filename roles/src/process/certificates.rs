//! Watches the expiry of the certificates in a role's folder.

use picket_coordinator::pki;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

const CHECK_INTERVAL: Duration = Duration::from_secs(3_600);

/// Checks the certificates now, before the role uses them, and then while the process runs.
pub fn keep_current(dir: PathBuf) {
    check(&dir);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            check(&dir);
        }
    });
}

/// Renews what is due if the folder holds the CA's key, and reports what is left.
fn check(dir: &Path) {
    let now = picket_adapters::clock::system_time();
    if dir.join("ca.key").exists()
        && let Err(error) = pki::renew(dir, &[], now)
    {
        tracing::warn!(%error, "cannot renew the certificates");
    }
    for certificate in pki::list_certificates(dir) {
        let principal = certificate.principal.to_string();
        if certificate.is_overdue(now) {
            let days = certificate.time_left(now).as_secs() / 86_400;
            tracing::warn!(
                "the certificate of {principal} has {days} days left; run `picket pki renew` where \
                 ca.key is, or `picket cluster join` in a joined cluster"
            );
        }
        let at = certificate.expires_at.duration_since(UNIX_EPOCH);
        metrics::gauge!("picket_certificate_expiry_timestamp_seconds", "principal" => principal)
            .set(at.unwrap_or_default().as_secs_f64());
    }
}
