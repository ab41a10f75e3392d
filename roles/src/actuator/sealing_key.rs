//! Keeps the key with which the actuator opens hidden values, and publishes its public half.

use anyhow::Context as _;
use picket_kubernetes::KubernetesExecutor;
use picket_sealing::ActuatorKey;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const FILE_NAME: &str = "sealing.key";
/// Real time between two checks, so that turning restores on or off takes effect within a minute.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);

/// Returns the key in this folder, and creates it at the first start.
pub(super) fn read_or_create(folder: &Path) -> anyhow::Result<ActuatorKey> {
    let path = folder.join(FILE_NAME);
    let name = path.display();
    let secret: [u8; 32] = match std::fs::read(&path) {
        Ok(bytes) => bytes.try_into().ok().with_context(|| {
            format!(
                "{name} is damaged. Delete it to get a new key; Picket can then no longer undo \
                 earlier restores"
            )
        })?,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let secret: [u8; 32] = rand::random();
            picket_files::write_atomically(&path, &secret, 0o600)
                .with_context(|| format!("{name}: cannot be written"))?;
            secret
        }
        Err(error) => return Err(error).with_context(|| format!("{name}: cannot be read")),
    };
    Ok(ActuatorKey::new(secret))
}

/// Publishes the key while the cluster allows restores. Runs until the future is dropped.
pub(super) async fn keep_published(executor: &KubernetesExecutor) {
    let mut logged = None;
    loop {
        let result = executor.publish_key().await;
        match &result {
            // The check of the credentials reports a cluster that does not answer.
            Err(error) if error.is_outage() => tracing::debug!(%error, "cannot check for restores"),
            _ if logged.as_ref() == Some(&result) => {}
            Ok(()) => tracing::info!("restores are on"),
            Err(reason) => tracing::info!(%reason, "restores are off"),
        }
        logged = Some(result);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn key_is_private_and_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let public = || read_or_create(folder.path()).map(|key| key.public());
        assert_eq!(public().unwrap(), public().unwrap());
        let path = folder.path().join(FILE_NAME);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::write(path, "short").unwrap();
        assert!(public().unwrap_err().to_string().contains("damaged"));
    }
}
