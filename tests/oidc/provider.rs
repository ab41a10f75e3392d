//! Runs npm's `oidc-provider` on loopback. Needs node and npm.
//!
//! The login `NAME` is the user `NAME@example.com`. `kim` is in the group `oncall`, `ada` in
//! `admins`, and `max` in `oncall` and 300 others.

use crate::cached_packages::OIDC_PROVIDER;
use picket_core::config::IdentityProvider;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// It has characters that a client must encode.
const CLIENT_SECRET: &str = "secret:of+the/test%client";

pub struct Provider {
    pub issuer: String,
    process: Child,
    folder: tempfile::TempDir,
}

impl Provider {
    /// Starts a provider that sends names and groups only through UserInfo.
    pub fn start(dashboard_url: &str) -> Self {
        Self::start_with(dashboard_url, false, None)
    }

    /// With `claims_in_id_token`, the provider has no UserInfo. `tls` is the path of its
    /// certificate and key, without `.pem` and `.key`.
    pub fn start_with(dashboard_url: &str, claims_in_id_token: bool, tls: Option<&Path>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("secret"), CLIENT_SECRET).unwrap();
        let options = serde_json::json!({
            "redirect": format!("{dashboard_url}/auth/callback"),
            "secret": CLIENT_SECRET,
            "claimsInIdToken": claims_in_id_token,
            "tls": tls,
        });
        let process = Command::new("node")
            .args([
                "--input-type=module",
                "--eval",
                include_str!("provider.mjs"),
            ])
            .env("PROVIDER_OPTIONS", options.to_string())
            .current_dir(OIDC_PROVIDER.install().unwrap())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut provider = Self {
            issuer: String::new(),
            process: process.expect("node is installed"),
            folder,
        };
        let output = BufReader::new(provider.process.stdout.take().unwrap());
        let (sender, issuers) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if let Some(issuer) = line.strip_prefix("issuer ") {
                    _ = sender.send(issuer.to_owned());
                }
            }
        });
        let started = issuers.recv_timeout(Duration::from_secs(60));
        provider.issuer = started.expect("the provider starts");
        provider
    }

    /// Returns the value for `sign_in.provider`.
    pub fn settings(&self) -> IdentityProvider {
        IdentityProvider {
            issuer: self.issuer.clone(),
            client_id: "picket".to_owned(),
            client_secret_file: self.folder.path().join("secret").display().to_string(),
            ..IdentityProvider::default()
        }
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
