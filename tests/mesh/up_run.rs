//! Runs `picket up` as a child process with an API server on a loopback address.

use crate::scripted::serve;
use axum::Router;
use picket::setup::wiring::Wiring;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use picket_test_kit::{Launcher, Run as _, free_address};
use serde_json::{Value, json};
use std::ops::Deref;
use std::process::Command;
use std::sync::{Arc, Mutex};

/// Where `picket up` stores its data about the cluster.
pub const DATA_DIR: &str = "data/picket/up/lab";

pub type SharedCluster = Arc<Mutex<SimCluster>>;

/// Returns a simulated cluster with additional objects.
pub fn simulated_cluster(objects: Vec<Value>) -> SharedCluster {
    let start = Timestamp(1_767_603_600_000);
    let mut cluster = SimCluster::new("east", 1, start, Default::default());
    for object in objects {
        cluster.store.create(object).unwrap();
    }
    Arc::new(Mutex::new(cluster))
}

/// Returns the cluster's API server, which accepts the token `admin`.
pub fn api_server(cluster: &SharedCluster) -> Router {
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    router_with_admin(cluster.clone(), tokens, "admin".into())
}

/// Returns a kubeconfig whose current context is `lab`. The context `expired` has a wrong token.
pub fn kubeconfig(server: &str) -> String {
    let user = |token| json!({"name": token, "user": {"token": token}});
    let context = |name, user| json!({"name": name, "context": {"cluster": "lab", "user": user}});
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": {"server": server}}],
        "users": [user("admin"), user("expired")],
        "contexts": [context("lab", "admin"), context("expired", "expired")],
    });
    kubeconfig.to_string()
}

/// A user's machine that reaches a cluster, and has no embedding model.
pub struct Workstation {
    launcher: Launcher,
    /// Two runs of `picket up` would compete for the ports that it prefers.
    ports_lock: std::fs::File,
}

impl Deref for Workstation {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

impl Workstation {
    pub async fn with_objects(objects: Vec<Value>) -> Self {
        Self::with_api_server(api_server(&simulated_cluster(objects))).await
    }

    pub async fn with_api_server(routes: Router) -> Self {
        picket_tls::install();
        let launcher = Launcher::with_config(&format!("{DATA_DIR}/picket.yaml"));
        launcher.write("kubeconfig", kubeconfig(&serve(routes).await));
        let lock = concat!(env!("CARGO_TARGET_TMPDIR"), "/preferred-ports.lock");
        Self {
            launcher,
            ports_lock: std::fs::File::create(lock).unwrap(),
        }
    }

    /// Returns a command for the cluster, which keeps all its files in the folder.
    pub fn on_cluster(&self, line: &str) -> Command {
        let mut command = self.bare_picket(line);
        command
            .env("KUBECONFIG", self.path("kubeconfig"))
            .env("XDG_DATA_HOME", self.path("data"))
            .env("XDG_CACHE_HOME", self.path("cache"))
            .env_remove("PICKET_MODEL_DIR");
        command
    }

    /// Starts the process `up`, and waits until it has started its dashboard.
    pub async fn up(&self, options: &str) -> Wiring {
        self.ports_lock.lock().unwrap();
        let mut up = self.on_cluster(&format!("up --kubeconfig kubeconfig {options}"));
        up.args(["--listen", &free_address()]);
        // An application's database, which must not become the store.
        let database = format!("postgresql://app@{}/app", free_address());
        self.start_supervisor("up", up.env("DATABASE_URL", database));
        let has_started = async || self.pid("gateway").and(self.pid("dashboard"));
        self.until("the roles have started", has_started).await;
        Wiring::load(&self.config_path()).unwrap()
    }

    /// Returns the list that `picket incident ls` prints; `null` if the mesh does not answer.
    pub fn incidents(&self) -> Value {
        let listed = self.picket("incident ls --json").try_json();
        listed.unwrap_or_default()
    }
}
