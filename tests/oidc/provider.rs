//! Runs npm's `oidc-provider` on loopback. Needs node and npm.
//!
//! The login `NAME` is the user `NAME@example.com`. `kim` is in the group `oncall`, `ada` in
//! `admins`, and `max` in `oncall` and 300 others.

use picket_core::config::IdentityProvider;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// It has characters that a client must encode.
const CLIENT_SECRET: &str = "secret:of+the/test%client";

pub struct Provider {
    pub issuer: String,
    process: Child,
    folder: tempfile::TempDir,
}

/// Returns the folder with `node_modules`, which is installed once in the user's cache.
fn install_once() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| std::env::home_dir().map(|home| home.join(".cache")));
    let folder = cache.expect("a home directory").join("picket/node-oidc");
    std::fs::create_dir_all(&folder).unwrap();
    let lock = std::fs::File::create(folder.join("lock")).unwrap();
    lock.lock().unwrap();
    // This file is written last, so it is missing if the installation was interrupted.
    let (stamp, wanted) = (
        folder.join("package.installed"),
        include_str!("package.json"),
    );
    if std::fs::read_to_string(&stamp).ok().as_deref() != Some(wanted) {
        std::fs::write(folder.join("package.json"), wanted).unwrap();
        let installed = Command::new("npm")
            .args(["install", "--no-audit", "--no-fund", "--ignore-scripts"])
            .current_dir(&folder)
            .output()
            .expect("npm is installed");
        assert!(installed.status.success(), "{installed:?}");
        std::fs::write(stamp, wanted).unwrap();
    }
    folder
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
            .current_dir(install_once())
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
