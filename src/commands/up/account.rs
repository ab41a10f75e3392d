//! `picket up --apply`: creates a read-only service account, which Picket uses instead of the
//! user's credentials.

use crate::process::local_mesh::write_secret;
use anyhow::Context as _;
use picket_kubernetes::{ApiObjects, Kubeconfig, ObserverAccount};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the service account token is renewed. Tokens expire after at most one day.
const TOKEN_RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);

/// Creates the service account and returns a kubeconfig that uses it. The token is renewed while
/// this process runs.
pub async fn create(
    access: &Kubeconfig,
    namespaces: &[String],
    folder: &Path,
) -> anyhow::Result<Kubeconfig> {
    let server = ApiObjects::new(access.client().await?, super::CALL_TIMEOUT_MS);
    let account = ObserverAccount::for_namespaces(namespaces);
    account
        .apply(&server)
        .await
        .context("cannot create Picket's service account")?;
    let token_file = folder.join("observer.token");
    renew_token(&account, &server, &token_file).await?;
    let file = folder.join("observer.kubeconfig");
    std::fs::write(&file, access.with_token_file(&token_file)?)
        .with_context(|| format!("{}: cannot be written", file.display()))?;
    tokio::spawn(renew_token_periodically(account, server, token_file));
    Ok(Kubeconfig {
        file: Some(file),
        context: access.context.clone(),
    })
}

async fn renew_token(
    account: &ObserverAccount,
    server: &ApiObjects,
    file: &Path,
) -> anyhow::Result<()> {
    write_secret(file, &account.request_token(server).await?)
}

async fn renew_token_periodically(account: ObserverAccount, server: ApiObjects, file: PathBuf) {
    let mut ticks = tokio::time::interval(TOKEN_RENEWAL_INTERVAL);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        if let Err(error) = renew_token(&account, &server, &file).await {
            tracing::warn!("failed to renew the service account token: {error:#}");
        }
    }
}
