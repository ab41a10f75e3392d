//! Runs npm's `oidc-provider` on loopback. Needs node and npm.
//!
//! The login `NAME` is the user `NAME@example.com`. `kim` is in the group `oncall`, `ada` in
//! `admins`, and `max` in `oncall` and 300 others.

use crate::cached_packages::OIDC_PROVIDER;
use picket_core::config::IdentityProvider;
use picket_test_kit::{Launcher, command, eventually_blocking};
use std::path::Path;

/// It has characters that a client must encode.
const CLIENT_SECRET: &str = "secret:of+the/test%client";

pub struct Provider {
    pub issuer: String,
    launcher: Launcher,
}

impl Provider {
    /// Starts a provider that sends names and groups only through UserInfo.
    pub fn start(dashboard_url: &str) -> Self {
        Self::start_with(dashboard_url, false, None)
    }

    /// With `claims_in_id_token`, the provider has no UserInfo. `tls` is the path of its
    /// certificate and key, without `.pem` and `.key`.
    pub fn start_with(dashboard_url: &str, claims_in_id_token: bool, tls: Option<&Path>) -> Self {
        let launcher = Launcher::default();
        launcher.write("secret", CLIENT_SECRET);
        let options = serde_json::json!({
            "redirect": format!("{dashboard_url}/auth/callback"),
            "secret": CLIENT_SECRET,
            "claimsInIdToken": claims_in_id_token,
            "tls": tls,
        });
        let mut node = command("node", "--input-type=module --eval");
        node.arg(include_str!("provider.mjs"))
            .env("PROVIDER_OPTIONS", options.to_string())
            .current_dir(OIDC_PROVIDER.install().unwrap());
        launcher.start("provider", &mut node);
        let issuer = eventually_blocking("the provider starts", || {
            let printed = launcher.read("provider.out");
            let (issuer, _) = printed.split_once("issuer ")?.1.split_once('\n')?;
            Some(issuer.to_owned())
        });
        Self { issuer, launcher }
    }

    /// Returns the value for `sign_in.provider`.
    pub fn settings(&self) -> IdentityProvider {
        IdentityProvider {
            issuer: self.issuer.clone(),
            client_id: "picket".to_owned(),
            client_secret_file: self.launcher.path("secret").display().to_string(),
            ..IdentityProvider::default()
        }
    }
}
