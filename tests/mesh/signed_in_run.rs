//! Runs a mesh with sign-in on.
//!
//! The dashboard, the sign-in process, the notifier and the recorder each get a folder with only
//! their own files, as on a machine of their own.

use crate::json::text;
use crate::mesh_run::{MeshRun, demo_like_config, write_config};
use crate::scripted::http;
use picket_coordinator::pki;
use picket_core::access::{AccessChange, Binding, Role};
use picket_core::config::{Config, SeparableRole};
use picket_core::coordination::{Answer, Command};
use picket_core::ids::AgentKind;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_sign_in::api;
use picket_test_kit::{Run as _, free_address};
use reqwest::Method;
use std::ops::Deref;
use std::time::Duration;

/// The password of every local user.
pub const PASSWORD: &str = "long-enough-for-a-test";

pub struct SignedInRun {
    mesh: MeshRun,
    /// The dashboard's address, without a final slash.
    pub url: String,
}

impl Deref for SignedInRun {
    type Target = MeshRun;

    fn deref(&self) -> &MeshRun {
        &self.mesh
    }
}

/// Returns the configuration for [`SignedInRun::start`], with free ports and local users.
/// `sign_in.dashboard_url` is the dashboard's address.
pub fn signed_in_config() -> Config {
    let mut config = demo_like_config();
    config.mesh.separate_roles = vec![SeparableRole::Recorder];
    config.sign_in.enabled = true;
    config.sign_in.address = free_address();
    config.sign_in.dashboard_url = format!("http://{}", config.mesh.dashboard_listen);
    config
}

impl SignedInRun {
    /// Starts the roles that need no cluster, except the agents and the notifier.
    pub async fn start(config: Config) -> Self {
        let url = config.sign_in.dashboard_url.clone();
        let mesh = MeshRun::under_demo_ca(config).await;
        let run = Self { mesh, url };
        for role in ["recorder", "sign-in", "dashboard"] {
            run.start_apart(role, role);
        }
        let get_page = async || {
            let answer = run.request(Method::GET, api::SIGN_IN).send().await;
            answer.is_ok_and(|answer| answer.status().is_success())
        };
        run.until("the sign-in page answers", get_page).await;
        run
    }

    /// Starts the process `ROLE/PROCESS` in the folder that has the role's name.
    pub fn start_apart(&self, role: &str, process: &str) {
        if !self.path(role).join("picket.yaml").exists() {
            write_config(self, role, self.wiring.config.clone());
            let (certificate, key) = (format!("{role}.pem"), format!("{role}.key"));
            let mut files = vec!["ca.pem", certificate.as_str(), key.as_str()];
            match role {
                "sign-in" => files.push(pki::TOKEN_SIGNING_KEY_FILE),
                "dashboard" => files.push(pki::TOKEN_VERIFYING_KEY_FILE),
                _ => {}
            }
            let own = self.path(role).join("pki");
            std::fs::create_dir(&own).unwrap();
            for file in files {
                std::fs::copy(self.path("pki").join(file), own.join(file)).unwrap();
            }
        }
        let mut command = self.picket(role);
        command.current_dir(self.path(role));
        self.start_on_clock(&format!("{role}/{process}"), &mut command);
    }

    /// Starts the agents, with the SRE agent in Assist, and then the cluster with its fault.
    pub async fn start_oom_fault(&self, after_s: f64) {
        self.submit_until_accepted(Command::SetPhase {
            agent: AgentKind::Sre,
            phase: Phase::Assist,
            stop_epoch: self.operator.status().await.unwrap().stop.epoch,
            why: "granted under the demonstration CA".into(),
        })
        .await;
        self.start_role("agent");
        self.start_cluster(after_s).await;
    }

    /// Gives a role for the whole mesh to a subject such as `user:kim` or `group:oncall`.
    pub async fn grant(&self, subject: &str, role: Role) {
        let binding = Binding::everywhere(subject.parse().unwrap(), role);
        self.submit_until_accepted(AccessChange::GrantRole { binding }.into())
            .await;
    }

    /// A new group refuses some commands until it has raised its rule level.
    async fn submit_until_accepted(&self, command: Command) {
        let submit = async || {
            let answer = self.operator.submit_once(command.clone()).await;
            answer.is_ok_and(|answer| !matches!(answer, Answer::Refused { .. }))
        };
        self.until(&format!("{command:?}"), submit).await;
    }

    /// Adds a local user with [`PASSWORD`] and a role, and returns the cookie of their session.
    pub async fn add_local_user(&self, name: &str, role: Role) -> String {
        self.grant(&format!("user:{name}"), role).await;
        let added = self.picket(&format!("user add {name} --json")).json();
        self.set_password(text(&added["link"])).await
    }

    /// Uses a one-time link, and returns the cookie of the new session.
    pub async fn set_password(&self, link: &str) -> String {
        let (_, code) = link.trim().split_once('#').unwrap();
        let form = format!("code={code}&password={PASSWORD}&repeated={PASSWORD}");
        let request = self.request(Method::POST, api::SET_PASSWORD);
        let answer = request.body(form).send().await.unwrap();
        assert_eq!(answer.status(), 303);
        let cookie = answer.headers()["set-cookie"].to_str().unwrap();
        cookie.split(';').next().unwrap().to_owned()
    }

    /// Starts a request to the dashboard, as its own page would send it.
    pub fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        http()
            .request(method, format!("{}{path}", self.url))
            .header("origin", self.url.as_str())
            .header("x-picket", "1")
            .timeout(Duration::from_secs(60))
    }

    /// Returns a command on the machine of `user`, which has no configuration and no certificate.
    pub fn as_user(&self, user: &str, line: &str) -> std::process::Command {
        let mut command = picket_test_kit::picket(line);
        command
            .env_remove("PICKET_CONFIG")
            .env_remove("PICKET_URL")
            .env_remove("PICKET_TOKEN")
            .env("XDG_CONFIG_HOME", self.path(user))
            .env("XDG_CACHE_HOME", self.path(user));
        command
    }

    pub fn log_in(&self, user: &str) {
        self.write("password", PASSWORD);
        self.as_user(user, &format!("login {} --user {user}", self.url))
            .stdin(std::fs::File::open(self.path("password")).unwrap())
            .prints(&format!("as {user} until"));
    }
}
