//! Tests that the alerts of a real Alertmanager open and close an incident, even if either side
//! restarts.

use crate::run::free_port;
use crate::up_run::UpRun;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Allows for a slow machine. The whole test takes about seventy seconds.
const WAIT_TIMEOUT: Duration = Duration::from_secs(100);

struct Alertmanager {
    folder: tempfile::TempDir,
    port: u16,
    child: Child,
}

impl Alertmanager {
    /// Starts an Alertmanager that sends all alerts to Picket's gateway.
    fn start(gateway: &str, token_file: &str) -> Self {
        let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
        let credentials = json!({ "authorization": { "credentials_file": token_file } });
        let webhook = json!({ "url": format!("http://{gateway}/alertmanager"), "send_resolved": true, "http_config": credentials });
        let route = json!({ "receiver": "picket", "group_wait": "1s", "group_interval": "1s", "repeat_interval": "30m" });
        let config = json!({ "route": route, "receivers": [{ "name": "picket", "webhook_configs": [webhook] }] });
        std::fs::write(folder.path().join("alertmanager.yml"), config.to_string()).unwrap();
        let child = Self::spawn(folder.path().into(), port);
        Self {
            folder,
            port,
            child,
        }
    }

    fn spawn(folder: PathBuf, port: u16) -> Child {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(folder.join("log"))
            .unwrap();
        Command::new("prometheus-alertmanager")
            .arg(format!(
                "--config.file={}",
                folder.join("alertmanager.yml").display()
            ))
            .arg(format!("--storage.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            // Disable clustering, so that no additional port is opened.
            .arg("--cluster.listen-address=")
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("Debian's prometheus-alertmanager is installed")
    }

    fn stop(&mut self) {
        kill(
            Pid::from_raw(self.child.id().try_into().unwrap()),
            Signal::SIGTERM,
        )
        .unwrap();
        self.child.wait().unwrap();
    }

    fn restart(&mut self) {
        self.stop();
        self.child = Self::spawn(self.folder.path().into(), self.port);
    }

    /// Sends the alert, as Prometheus does repeatedly. Returns `None` while Alertmanager is not
    /// listening.
    async fn send_alert(&self, starts_at: &str, ends_at: &str) -> Option<()> {
        let labels = json!({ "alertname": "HighErrorRate", "severity": "critical", "namespace": "shop", "deployment": "cart" });
        let alert = json!({ "labels": labels, "annotations": { "summary": "a tenth of all orders fails" }, "startsAt": starts_at, "endsAt": ends_at });
        let url = format!("http://127.0.0.1:{}/api/v2/alerts", self.port);
        let answer = reqwest::Client::new()
            .post(url)
            .json(&json!([alert]))
            .send()
            .await
            .ok()?;
        assert!(
            answer.status().is_success(),
            "{}",
            answer.text().await.unwrap()
        );
        Some(())
    }
}

impl Drop for Alertmanager {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

fn timestamp_from_now(offset: &str) -> String {
    let printed = Command::new("date")
        .args(["-u", "-d", offset, "+%Y-%m-%dT%H:%M:%SZ"])
        .output()
        .unwrap();
    String::from_utf8(printed.stdout).unwrap().trim().to_owned()
}

/// Returns the ids of the incidents with this status on the alert's workload.
fn cart_incident_ids(run: &UpRun, status: &str) -> Vec<String> {
    let is_meant = |found: &Value| {
        found["incident"]["service"] == "lab/shop/cart" && found["incident"]["status"] == status
    };
    run.incidents()
        .into_iter()
        .filter(is_meant)
        .map(|found| found["incident"]["id"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, alertmanager"]
async fn alert_incident_survives_restarts() {
    let run = UpRun::start(Vec::new()).await;
    let config = run
        .wait_until("the gateway runs", WAIT_TIMEOUT, async || {
            run.process_id("gateway").and(run.config())
        })
        .await;
    let mut alertmanager = Alertmanager::start(
        &config.mesh.otlp_http_listen,
        &picket::roles::gateway::webhook_token_file(&config.mesh.clusters[0]),
    );
    let (starts, ends) = (timestamp_from_now("now"), timestamp_from_now("+10 minutes"));
    run.wait_until("the alert is taken", WAIT_TIMEOUT, async || {
        alertmanager.send_alert(&starts, &ends).await
    })
    .await;
    let open = async || Some(cart_incident_ids(&run, "open")).filter(|ids| !ids.is_empty());
    let first = run
        .wait_until("the alert opens an incident", WAIT_TIMEOUT, open)
        .await;
    assert_eq!(first.len(), 1, "{first:?}");

    alertmanager.restart();
    run.wait_until("the alert is taken again", WAIT_TIMEOUT, async || {
        alertmanager.send_alert(&starts, &ends).await
    })
    .await;
    for part in ["gateway", "agents"] {
        kill(
            Pid::from_raw(run.process_id(part).unwrap()),
            Signal::SIGKILL,
        )
        .unwrap();
    }
    let updated_at = || {
        let mut records = run.incidents().into_iter();
        let record = records.find(|found| found["incident"]["id"] == first[0])?;
        record["incident"]["updated_at"].as_i64()
    };
    let before = run
        .wait_until("the incident is listed", WAIT_TIMEOUT, async || {
            updated_at()
        })
        .await;
    let again = async || updated_at().filter(|at| *at > before);
    run.wait_until("the new agent continues the incident", WAIT_TIMEOUT, again)
        .await;
    assert_eq!(cart_incident_ids(&run, "open"), first);

    alertmanager
        .send_alert(&starts, &timestamp_from_now("now"))
        .await
        .unwrap();
    let is_over = async || {
        cart_incident_ids(&run, "resolved")
            .contains(&first[0])
            .then_some(())
    };
    run.wait_until(
        "the resolved alert ends the incident",
        WAIT_TIMEOUT,
        is_over,
    )
    .await;
    assert!(
        cart_incident_ids(&run, "open").is_empty(),
        "the alert should not have opened another incident"
    );
}
