//! Runs `picket up` as a child process with an API server on a loopback address.

use crate::run::{free_port, picket};
use picket::setup::wiring::Wiring;
use picket_core::config::Config;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use picket_loadtest::parameters::SimParameters;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const DATA_DIR: &str = "data/picket/up/lab";

/// Serves a simulated cluster with additional objects. Returns the cluster and a kubeconfig.
pub async fn serve_simulated_cluster(objects: Vec<Value>) -> (Arc<Mutex<SimCluster>>, String) {
    let mut cluster = SimCluster::new(
        "east",
        1,
        Timestamp(1_767_603_600_000),
        SimParameters::default(),
    );
    for object in objects {
        cluster.store.create(object).unwrap();
    }
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    let cluster = Arc::new(Mutex::new(cluster));
    let router = router_with_admin(cluster.clone(), tokens, "admin".into());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": {"server": format!("http://{address}")}}],
        "users": [{"name": "me", "user": {"token": "admin"}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "me"}}],
    });
    (cluster, kubeconfig.to_string())
}

/// Keeps all files in the folder, which has the kubeconfig and no embedding model.
fn up_in(folder: &Path) -> Command {
    let mut up = picket();
    up.args(["up", "--kubeconfig"])
        .arg(folder.join("config"))
        .env("XDG_DATA_HOME", folder.join("data"))
        .env("XDG_CACHE_HOME", folder.join("cache"))
        .env_remove("PICKET_MODEL_DIR");
    up
}

/// A running `picket up`. Dropping the value stops it.
pub struct UpRun {
    child: Mutex<Child>,
    cluster: Arc<Mutex<SimCluster>>,
    folder: tempfile::TempDir,
    /// Address of the dashboard.
    pub listen: String,
    _ports: std::fs::File,
}

impl UpRun {
    /// Starts `picket up` on a simulated cluster with additional objects.
    pub async fn start(objects: Vec<Value>) -> Self {
        Self::start_with(objects, &[]).await
    }

    /// Same as [`Self::start`], with further options.
    pub async fn start_with(objects: Vec<Value>, options: &[&str]) -> Self {
        Self::start_configured(objects, options, None).await
    }

    /// Same as [`Self::start_with`], with the user's own `picket.yaml`.
    pub async fn start_configured(
        objects: Vec<Value>,
        options: &[&str],
        settings: Option<Value>,
    ) -> Self {
        picket_tls::install();
        let (cluster, access) = serve_simulated_cluster(objects).await;
        // Two runs would compete for the ports that `picket up` prefers.
        let lock = concat!(env!("CARGO_TARGET_TMPDIR"), "/preferred-ports.lock");
        let guard = std::fs::File::create(lock).unwrap();
        guard.lock().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let kubeconfig = folder.path().join("config");
        std::fs::write(&kubeconfig, access).unwrap();
        if let Some(settings) = settings {
            let data = folder.path().join(DATA_DIR);
            std::fs::create_dir_all(&data).unwrap();
            std::fs::write(data.join("picket.yaml"), settings.to_string()).unwrap();
        }
        let listen = format!("127.0.0.1:{}", free_port());
        let log = |name: &str| std::fs::File::create(folder.path().join(name)).unwrap();
        let child = up_in(folder.path())
            .args(["--listen", &listen])
            .args(options)
            // An application's database, which must not become the store.
            .env(
                "DATABASE_URL",
                format!("postgresql://app@127.0.0.1:{}/app", free_port()),
            )
            .env("PICKET_SUPERVISED", "1")
            .stdin(Stdio::piped())
            .stdout(log("out"))
            .stderr(log("err"))
            .spawn()
            .unwrap();
        Self {
            child: Mutex::new(child),
            cluster,
            folder,
            listen,
            _ports: guard,
        }
    }

    /// Returns `picket up --once` for the same cluster and folder.
    pub fn once(&self) -> Command {
        let mut once = up_in(self.folder.path());
        once.arg("--once");
        once
    }

    /// Creates an object in the cluster.
    pub fn create_object(&self, object: Value) {
        self.cluster.lock().unwrap().store.create(object).unwrap();
    }

    /// Returns the folder in which `picket up` stores its data about the cluster.
    pub fn data_dir(&self) -> PathBuf {
        self.folder.path().join(DATA_DIR)
    }

    /// Returns the output. `name` is `out` or `err`.
    pub fn output_text(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(name)).unwrap()
    }

    /// Returns the output of `picket incident ls`. It is empty until the mesh runs.
    pub fn incidents(&self) -> Vec<Value> {
        self.list_incidents(&[])
    }

    /// Returns the output of `picket incident ls` with additional arguments.
    pub fn list_incidents(&self, arguments: &[&str]) -> Vec<Value> {
        let config = self.data_dir().join("picket.yaml");
        let listed = picket()
            .arg("--config")
            .arg(config)
            .args(["incident", "ls", "--json"])
            .args(arguments)
            .output()
            .unwrap();
        serde_json::from_slice(&listed.stdout).unwrap_or_default()
    }

    /// Returns the mesh's configuration, or `None` if it is not written yet.
    pub fn config(&self) -> Option<Config> {
        let wiring = Wiring::load(&self.data_dir().join("picket.yaml")).ok()?;
        Some(wiring.config)
    }

    /// Returns the process id of a component.
    pub fn process_id(&self, part: &str) -> Option<i32> {
        std::fs::read_to_string(self.data_dir().join("pids").join(part))
            .ok()?
            .parse()
            .ok()
    }

    /// Polls twice a second until `poll` returns a value, with a timeout.
    pub async fn wait_until<T>(
        &self,
        what: &str,
        within: Duration,
        mut poll: impl AsyncFnMut() -> Option<T>,
    ) -> T {
        let end = Instant::now() + within;
        let mut beat = tokio::time::interval(Duration::from_millis(500));
        loop {
            beat.tick().await;
            if let Some(found) = poll().await {
                return found;
            }
            let runs = self.child.lock().unwrap().try_wait().unwrap().is_none();
            assert!(
                runs && Instant::now() < end,
                "still not so: {what}\n{}\n{}\n{:#?}",
                self.output_text("out"),
                self.output_text("err"),
                self.incidents()
            );
        }
    }

    /// Stops `picket up` as Ctrl-C does, and returns its output.
    pub fn stop_and_read_output(self) -> String {
        self.stop();
        self.output_text("out")
    }

    /// Closes the standard input. `picket up` then stops its children and exits.
    fn stop(&self) {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        drop(child.stdin.take());
        _ = child.wait();
    }
}

impl Drop for UpRun {
    fn drop(&mut self) {
        self.stop();
    }
}
