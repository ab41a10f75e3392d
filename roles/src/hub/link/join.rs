//! Trades a token for a cluster's certificates, and renews them.
//!
//! A token is `CA.SECRET`. The id of the hub's CA tells the cluster whom to show the secret.

use super::HubLink;
use super::wire::{Call, CertificateRequest, Reply};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_coordinator::pki::{self, PublicKeys, cluster_roles, write_with_mode};
use picket_coordinator::tls::{TlsIdentity, joining_client_config};
use picket_core::action::Digest;
use picket_core::ids::{ClusterName, Principal};
use picket_core::ports::PortError;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

const STATE_FILE: &str = "joined.json";
/// A new pod's network, and the hub's own start, may take a moment.
const ATTEMPTS_MAX: u32 = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(2);

/// What a cluster must know about a hub to join it. None of it is secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HubDescription {
    pub address: String,
    pub ca_id: String,
    pub helm_arguments: Vec<String>,
}

impl HubDescription {
    /// Describes the hub of this configuration.
    ///
    /// # Errors
    /// Returns an error if the CA cannot be read.
    pub fn of(wiring: &Wiring) -> anyhow::Result<Self> {
        // The cluster's pull requests link to the dashboard.
        let mut helm_arguments = match wiring.config.sign_in.dashboard_url.as_str() {
            "" => Vec::new(),
            url => vec!["--set-string".to_owned(), format!("dashboard.url={url}")],
        };
        helm_arguments.extend_from_slice(&wiring.config.hub.helm_arguments);
        Ok(Self {
            address: wiring.config.hub.address.clone(),
            ca_id: pki::cluster_id(&wiring.read_ca_pem()?)?,
            helm_arguments,
        })
    }

    /// Returns a new token, and the digest under which the coordinator knows it.
    #[must_use]
    pub fn new_token(&self) -> (String, Digest) {
        let secret = crate::process::local_mesh::generate_token();
        let digest = Digest::of(secret.as_bytes());
        (format!("{}.{secret}", self.ca_id), digest)
    }
}

/// What the folder remembers between two runs.
#[derive(Default, Serialize, Deserialize)]
struct JoinState {
    /// Digest of the token with which the cluster has joined.
    spent: Option<Digest>,
    /// The digest of a token that may be spent already, and the private keys that it was sent for.
    /// They replace the working keys only once the hub has certified them.
    pending: Option<(Digest, [String; 3])>,
}

struct Applicant<'a> {
    dir: &'a Path,
    hub: &'a str,
    cluster: ClusterName,
    uid: &'a str,
}

/// Joins the hub at `hub` if `token` is a new one, and otherwise renews the certificates in `dir`
/// if they are due. `uid` is that of the namespace kube-system, or empty. Keep the files of `dir`
/// even after an error, because the hub may have accepted the keys in them.
///
/// # Errors
/// Returns an error if joining fails, or if renewing still fails in the last third of the
/// certificates' life.
pub async fn join_or_renew(
    dir: &Path,
    hub: &str,
    cluster: &str,
    token: Option<&str>,
    uid: &str,
) -> anyhow::Result<()> {
    let applicant = Applicant {
        dir,
        hub,
        cluster: cluster.into(),
        uid,
    };
    let state = applicant.read_state()?;
    let is_new =
        |token: &&str| !token.is_empty() && state.spent != Some(Digest::of(token.as_bytes()));
    let joined = match token.map(str::trim).filter(is_new) {
        Some(token) => applicant.join(token, state).await,
        None => Ok(()),
    };
    // A wrong token must not let working certificates expire.
    let renewed = applicant.renew_if_due().await;
    joined
        .with_context(|| format!("{cluster} cannot join"))
        .and(renewed)
}

impl Applicant<'_> {
    fn read_state(&self) -> anyhow::Result<JoinState> {
        let file = self.dir.join(STATE_FILE);
        if !file.exists() {
            return Ok(JoinState::default());
        }
        let advice = || format!("{} is damaged; delete it and join again", file.display());
        let text = picket_files::read_text(&file).with_context(advice)?;
        serde_json::from_str(&text).with_context(advice)
    }

    fn write(&self, name: &str, text: &str, mode: u32) -> anyhow::Result<()> {
        std::fs::create_dir_all(self.dir)
            .with_context(|| format!("{}: cannot be created", self.dir.display()))?;
        Ok(write_with_mode(
            &self.dir.join(name),
            text.as_bytes(),
            mode,
        )?)
    }

    async fn join(&self, token: &str, mut state: JoinState) -> anyhow::Result<()> {
        let is_hex = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_hexdigit());
        let parts = token.split_once('.');
        let Some((ca_id, secret)) = parts.filter(|(id, secret)| is_hex(id) && is_hex(secret))
        else {
            bail!("the token is damaged; copy all of it from `picket cluster add`");
        };
        let digest = Digest::of(token.as_bytes());
        let keys = match state.pending.take() {
            Some((sent, keys)) if sent == digest => keys,
            // With its old keys, a removed cluster's old certificates would count again.
            _ => [
                pki::generate_key()?,
                pki::generate_key()?,
                pki::generate_key()?,
            ],
        };
        state.pending = Some((digest.clone(), keys.clone()));
        self.write(STATE_FILE, &serde_json::to_string(&state)?, 0o600)?;
        let tls = joining_client_config(ca_id)?;
        self.certify(tls, &keys, Some(secret)).await?;
        (state.spent, state.pending) = (Some(digest), None);
        self.write(STATE_FILE, &serde_json::to_string(&state)?, 0o600)
    }

    async fn renew_if_due(&self) -> anyhow::Result<()> {
        let (cluster, now) = (&self.cluster, picket_adapters::clock::system_time());
        let role = Principal::Observer(cluster.clone());
        let mut certificates = pki::list_certificates(self.dir).into_iter();
        let Some(own) = certificates.find(|one| one.principal == role) else {
            bail!("{cluster} has not joined; it needs a token from `picket cluster add {cluster}`");
        };
        if !own.is_due(now) {
            return Ok(());
        }
        match self.renew(&role).await {
            Err(error) if own.is_overdue(now) => Err(error.context(format!(
                "cannot renew the certificates of {cluster}; once they have expired, remove the \
                 cluster and add it again"
            ))),
            Err(error) => {
                tracing::warn!("cannot renew the certificates of {cluster} now: {error:#}");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    async fn renew(&self, role: &Principal) -> anyhow::Result<()> {
        let [gateway, observer, actuator] = cluster_roles(&self.cluster).map(|role| {
            let file = self.dir.join(format!("{}.key", role.file_stem()));
            let key = picket_files::read_text(&file);
            key.with_context(|| format!("{}: cannot be read", file.display()))
        });
        let keys = [gateway?, observer?, actuator?];
        let tls = TlsIdentity::read(self.dir, role)?.hub_client_config()?;
        self.certify(tls, &keys, None).await
    }

    /// Asks for certificates, and writes all files of the roles.
    async fn certify(
        &self,
        tls: rustls::ClientConfig,
        keys: &[String; 3],
        token: Option<&str>,
    ) -> anyhow::Result<()> {
        let (link, public) = (HubLink::new(tls, self.hub)?, PublicKeys::of(keys)?);
        let mut attempts = 1;
        let certified = loop {
            let request = CertificateRequest {
                cluster: self.cluster.clone(),
                keys: public.clone(),
                token: token.map(str::to_owned),
                uid: self.uid.to_owned(),
            };
            match link.call(Call::Certify(request)).await {
                Ok(Reply::Certified(files)) if files.of_roles.len() == keys.len() => break files,
                Ok(_) => return Err(link.unexpected_reply().into()),
                Err(error @ PortError::Refused { .. }) => return Err(error.into()),
                Err(error) if attempts == ATTEMPTS_MAX => return Err(error.into()),
                Err(_) => attempts += 1,
            }
            tokio::time::sleep(ATTEMPT_PAUSE).await;
        };
        self.write("ca.pem", &certified.ca_pem, 0o644)?;
        self.write("permit-verify.pub", &certified.permit_verifying_key, 0o644)?;
        let roles = cluster_roles(&self.cluster);
        for ((role, key), certificate) in roles.iter().zip(keys).zip(&certified.of_roles) {
            let stem = role.file_stem();
            self.write(&format!("{stem}.key"), key, 0o600)?;
            self.write(&format!("{stem}.pem"), certificate, 0o644)?;
        }
        Ok(())
    }
}
