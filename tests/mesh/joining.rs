//! Joins clusters to a hub of real processes, and tests their tokens and certificates.

mod copies;
mod flood;
mod isolation;

use crate::run::{assert_fails, free_port, picket, run_successfully};
use picket::roles::hub::link::{ClusterBus, join_or_renew};
use picket::setup::wiring::Wiring;
use picket_adapters::conformance::gauge_batch;
use picket_coordinator::pki::{self, ClusterIssuer, PublicKeys, cluster_roles};
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ports::{Bus as _, Coordinator as _, PortError};
use picket_nats::server::{self, NatsChild};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

/// A coordinator, an endpoint and NATS, which end when this value is dropped.
struct TestHub {
    children: Vec<Child>,
    _nats: NatsChild,
    folder: tempfile::TempDir,
    address: String,
    coordinator: String,
}

impl Drop for TestHub {
    fn drop(&mut self) {
        for child in &mut self.children {
            // This fails only if the process has already ended.
            _ = child.kill();
            _ = child.wait();
        }
    }
}

async fn within_a_minute<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    loop {
        ticks.tick().await;
        if let Some(found) = poll().await {
            return found;
        }
        assert!(Instant::now() < deadline, "not within a minute: {what}");
    }
}

fn observer(cluster: &str) -> Principal {
    Principal::Observer(cluster.into())
}

impl TestHub {
    fn start() -> Self {
        picket_tls::install();
        let folder = tempfile::tempdir().unwrap();
        let nats = server::spawn(&folder.path().join("nats"), 0).unwrap();
        let [address, coordinator] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let (root, url) = (folder.path().display().to_string(), nats.url());
        let mut hub = Self {
            children: Vec::new(),
            _nats: nats,
            folder,
            address: address.clone(),
            coordinator: coordinator.clone(),
        };
        let operator = Principal::Human("operator".into());
        let agent = Principal::Agent(AgentKind::Sre);
        let principals = [Principal::Node(1), Principal::Hub, agent, operator];
        pki::init(&hub.path("hub"), &principals, &[]).unwrap();
        let config = format!(
            "hub: {{ listen: '{address}', address: '{address}' }}\n\
             mesh: {{ pki_dir: '{root}/hub', data_dir: '{root}/data', nats_url: '{url}', \
             nats: {{ telemetry_max_bytes: 16777216, topics_max_bytes: 16777216, \
             cluster_share_percent: 5 }}, coordinators: {{ 1: '{coordinator}' }} }}\n"
        );
        std::fs::write(hub.path("hub.yaml"), config).unwrap();
        hub.spawn("hub", &["coordinator", "--id", "1"]);
        hub.spawn("hub", &["hub"]);
        hub
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, site: &str, args: &[&str]) -> std::process::Command {
        let mut command = picket();
        let config = self.path(&format!("{site}.yaml"));
        command.arg("--config").arg(config).args(args);
        command
    }

    fn spawn(&mut self, site: &str, args: &[&str]) {
        let child = self.command(site, args).stdin(Stdio::null()).spawn();
        self.children.push(child.unwrap());
    }

    /// Returns the token. The first try may come before the coordinator is ready.
    async fn add(&self, cluster: &str) -> String {
        let printed: Value = within_a_minute("the cluster is added", async || {
            let added = self
                .command("hub", &["cluster", "add", cluster, "--json"])
                .output();
            serde_json::from_slice(&added.unwrap().stdout).ok()
        })
        .await;
        let token = printed["token"].as_str().unwrap();
        assert!(printed["command"].as_str().unwrap().contains(token));
        token.to_owned()
    }

    /// Joins or renews with the folder `site`.
    async fn enrol(&self, site: &str, cluster: &str, token: Option<&str>) -> Result<(), String> {
        let done = join_or_renew(&self.path(site), &self.address, cluster, token, "").await;
        done.map_err(|error| format!("{error:#}"))
    }

    /// Adds and joins a cluster, and returns the configuration of its roles.
    async fn join(&self, site: &str, cluster: &str) -> Wiring {
        let token = self.add(cluster).await;
        self.enrol(site, cluster, Some(&token)).await.unwrap();
        let (dir, file) = (self.path(site), self.path(&format!("{site}.yaml")));
        std::fs::write(dir.join("ingest.token"), "the-token-of-the-senders").unwrap();
        let (dir, hub, grpc, http) = (dir.display(), &self.address, free_port(), free_port());
        let config = format!(
            "hub: {{ join: '{hub}' }}\n\
             mesh: {{ pki_dir: '{dir}', otlp_grpc_listen: '127.0.0.1:{grpc}', \
             otlp_http_listen: '127.0.0.1:{http}', clusters: [{{ name: {cluster}, \
             ingest_token_file: '{dir}/ingest.token' }}] }}\n"
        );
        std::fs::write(&file, config).unwrap();
        Wiring::load(&file).unwrap()
    }

    fn wiring(&self) -> Wiring {
        Wiring::load(&self.path("hub.yaml")).unwrap()
    }

    /// Replaces the certificates in the folder of a cluster with those of an earlier day.
    fn age_certificates(&self, cluster: &str, days: u32) {
        let (dir, roles) = (self.path(cluster), cluster_roles(&cluster.into()));
        let file = |role: &Principal, end: &str| dir.join(format!("{}.{end}", role.file_stem()));
        let keys = roles
            .each_ref()
            .map(|role| std::fs::read_to_string(file(role, "key")).unwrap());
        let (keys, then) = (
            PublicKeys::of(&keys).unwrap(),
            SystemTime::now() - DAY * days,
        );
        let issuer = ClusterIssuer::read(&self.path("hub")).unwrap();
        let certificates = issuer.certify(&cluster.into(), &keys, then).unwrap();
        for (role, certificate) in roles.iter().zip(certificates) {
            std::fs::write(file(role, "pem"), certificate).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn token_works_once_for_its_own_cluster_and_hub() {
    let hub = TestHub::start();
    let (token, other) = (hub.add("east").await, hub.add("west").await);
    let (ca, secret) = token.split_once('.').unwrap();
    for (wrong, why) in [
        (other, "token"),
        (format!("{ca}.00"), "token"),
        (format!("00.{secret}"), "UnknownIssuer"),
        (secret.to_owned(), "damaged"),
    ] {
        let error = hub.enrol("east", "east", Some(&wrong)).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    hub.enrol("east", "east", Some(&token)).await.unwrap();
    let error = hub.enrol("thief", "east", Some(&token)).await.unwrap_err();
    assert!(error.contains("was used"), "{error}");
    assert!(pki::list_certificates(&hub.path("thief")).is_empty());

    // An upgrade brings the spent token again, and a mistake another one.
    let before = pki::list_certificates(&hub.path("east"));
    hub.enrol("east", "east", Some(&token)).await.unwrap();
    hub.enrol("east", "east", Some(&format!("{ca}.00")))
        .await
        .unwrap_err();
    assert_eq!(pki::list_certificates(&hub.path("east")), before);

    assert_fails(&mut hub.command("hub", &["cluster", "add", "east"]), "east");
    let listed = run_successfully(&mut hub.command("hub", &["cluster", "ls", "--json"]));
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["clusters"]["east"]["stage"], "joined");
    assert_eq!(listed["clusters"]["west"]["stage"], "invited");
    assert_eq!(listed["caps"]["east"]["at_most"], "observe");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn certificates_renew_until_they_have_expired() {
    let hub = TestHub::start();
    let east = hub.join("east", "east").await;
    hub.age_certificates("east", 25);
    hub.enrol("east", "east", None).await.unwrap();
    let renewed = pki::list_certificates(&hub.path("east"));
    assert_eq!(renewed.len(), 3);
    assert!(renewed.iter().all(|one| !one.is_due(SystemTime::now())));

    hub.age_certificates("east", 31);
    let bus = ClusterBus::connect(&east, &observer("east")).await.unwrap();
    bus.put("marker.east", Vec::new()).await.unwrap_err();
    let error = hub.enrol("east", "east", None).await.unwrap_err();
    assert!(error.contains("cannot renew"), "{error}");
    hub.age_certificates("east", 0);
    within_a_minute("the same client uses the new certificate", async || {
        bus.put("marker.east", Vec::new()).await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn removal_ends_open_connections_for_good() {
    let mut hub = TestHub::start();
    let (east, west) = (
        hub.join("east", "east").await,
        hub.join("west", "west").await,
    );
    hub.spawn("east", &["gateway"]);
    let url = format!("http://{}/v1/logs", east.config.mesh.otlp_http_listen);
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let gateway_answers = async |status: u16| {
        let name = json!({ "key": "service.name", "value": { "stringValue": "cart" } });
        let record = json!({ "severityNumber": 17, "body": { "stringValue": "failed" } });
        let logs = json!({ "resourceLogs": [{
            "resource": { "attributes": [name] }, "scopeLogs": [{ "logRecords": [record] }],
        }] });
        let request = http.post(&url).bearer_auth("the-token-of-the-senders");
        let answer = request.json(&logs).send().await.ok()?;
        (answer.status().as_u16() == status).then_some(())
    };
    within_a_minute("the gateway accepts", async || gateway_answers(200).await).await;
    let bus = ClusterBus::connect(&east, &observer("east")).await.unwrap();
    let coordinator = east.coordinator_client(&observer("east")).unwrap();
    let (batch, key) = (gauge_batch("east", 1), Digest::of(b"1"));
    bus.publish(&batch, &key).await.unwrap();
    coordinator.status().await.unwrap();

    run_successfully(&mut hub.command("hub", &["cluster", "remove", "east"]));
    let error = within_a_minute("the link ends", async || {
        bus.publish(&batch, &key).await.err()
    })
    .await;
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
    within_a_minute("the gateway answers 503", async || {
        gateway_answers(503).await
    })
    .await;

    // The name joins again with new keys, and the old ones stay revoked.
    let again = hub.join("again", "east").await;
    for (wiring, cluster) in [(&again, "east"), (&west, "west")] {
        let client = wiring.coordinator_client(&observer(cluster)).unwrap();
        let answer = client.submit_once(Command::Register).await.unwrap();
        assert!(matches!(answer, Answer::Epoch { .. }), "{answer:?}");
    }
    bus.publish(&batch, &key).await.unwrap_err();
    coordinator.status().await.unwrap_err();
    coordinator
        .submit_once(Command::Register)
        .await
        .unwrap_err();
}
