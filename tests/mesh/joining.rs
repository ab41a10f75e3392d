//! Joins clusters to a hub of real processes, and tests their tokens and certificates.

mod copies;
mod flood;
mod isolation;

use crate::gateways::post;
use crate::json::text;
use picket::roles::hub::link::{ClusterBus, join_or_renew};
use picket::setup::wiring::Wiring;
use picket_adapters::conformance::gauge_batch;
use picket_coordinator::pki::{self, ClusterIssuer, PublicKeys, cluster_roles};
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ports::{Bus as _, Coordinator as _, PortError, PortResult};
use picket_nats::JetStreamBus;
use picket_nats::server::{self, NatsChild};
use picket_test_kit::{Launcher, Run as _, assert_has, eventually, free_address};
use serde_json::{Value, json};
use std::ops::Deref;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);
const INGEST_TOKEN: &str = "the-token-of-the-senders";

/// A coordinator, an endpoint and NATS. Each joined cluster has a folder, called its site.
struct TestHub {
    launcher: Launcher,
    _nats: NatsChild,
    address: String,
    coordinator: String,
}

impl Deref for TestHub {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

fn observer(cluster: &str) -> Principal {
    Principal::Observer(cluster.into())
}

async fn link(cluster: &Wiring, role: &Principal) -> ClusterBus {
    ClusterBus::connect(cluster, role).await.unwrap()
}

/// Publishes a batch with one gauge. Its value is also its key.
async fn publish_gauge(bus: &ClusterBus, cluster: &str, value: u32) -> PortResult<()> {
    let key = Digest::of(value.to_string().as_bytes());
    bus.publish(&gauge_batch(cluster, value), &key).await
}

/// Returns a request with an error of the service `cart` for each line.
fn error_logs(lines: &[String]) -> Value {
    let name = json!({ "key": "service.name", "value": { "stringValue": "cart" } });
    let record = |line| json!({ "severityNumber": 17, "body": { "stringValue": line } });
    let records: Vec<_> = lines.iter().map(record).collect();
    json!({ "resourceLogs": [{
        "resource": { "attributes": [name] }, "scopeLogs": [{ "logRecords": records }],
    }] })
}

/// Sends telemetry to the gateway of a cluster, and returns the status.
async fn send(cluster: &Wiring, signal: &str, body: &Value) -> u16 {
    let answer = post(cluster, INGEST_TOKEN, &format!("/v1/{signal}"), body).await;
    answer.status().as_u16()
}

async fn send_logs_until(status: u16, cluster: &Wiring, logs: &Value) {
    let has_status = async || send(cluster, "logs", logs).await == status;
    eventually(&format!("the gateway answers {status}"), has_status).await;
}

impl TestHub {
    fn start() -> Self {
        picket_tls::install();
        let launcher = Launcher::default();
        let nats = server::spawn(&launcher.path("nats"), 0).unwrap();
        let (address, coordinator) = (free_address(), free_address());
        let operator = Principal::Human("operator".into());
        let agent = Principal::Agent(AgentKind::Sre);
        let principals = [Principal::Node(1), Principal::Hub, agent, operator];
        pki::init(&launcher.path("hub"), &principals, &[]).unwrap();
        let config = json!({
            "hub": { "listen": address, "address": address },
            "mesh": {
                "pki_dir": launcher.path("hub"), "data_dir": "data", "nats_url": nats.url(),
                "nats": { "telemetry_max_bytes": 16 << 20, "topics_max_bytes": 16 << 20, "cluster_share_percent": 5 },
                "coordinators": { "1": coordinator },
            },
        });
        launcher.write("picket.yaml", config.to_string());
        launcher.start("coordinator", &mut launcher.picket("coordinator --id 1"));
        launcher.start("endpoint", &mut launcher.picket("hub"));
        Self {
            launcher,
            _nats: nats,
            address,
            coordinator,
        }
    }

    fn start_gateway(&self, site: &str) {
        let mut gateway = self.bare_picket(&format!("gateway --config {site}.yaml"));
        self.launcher.start("gateway", &mut gateway);
    }

    /// Returns the token. The first try may come before the coordinator is ready.
    fn add(&self, cluster: &str) -> String {
        let mut add = self.picket(&format!("cluster add {cluster} --json"));
        let printed = add.eventually_succeeds().json();
        let token = text(&printed["token"]);
        assert_has(text(&printed["command"]), &[token]);
        token.to_owned()
    }

    /// Joins or renews with the folder `site`.
    async fn enrol(&self, site: &str, cluster: &str, token: Option<&str>) -> Result<(), String> {
        let done = join_or_renew(&self.path(site), &self.address, cluster, token, "").await;
        done.map_err(|error| format!("{error:#}"))
    }

    /// Adds and joins a cluster, and returns the configuration of its roles, which is `SITE.yaml`.
    async fn join_at(&self, site: &str, cluster: &str) -> Wiring {
        let token = self.add(cluster);
        self.enrol(site, cluster, Some(&token)).await.unwrap();
        self.write("ingest.token", INGEST_TOKEN);
        let config = json!({
            "hub": { "join": self.address },
            "mesh": {
                "pki_dir": self.path(site),
                "otlp_grpc_listen": free_address(), "otlp_http_listen": free_address(),
                "clusters": [{ "name": cluster, "ingest_token_file": "ingest.token" }],
            },
        });
        let file = format!("{site}.yaml");
        self.write(&file, config.to_string());
        Wiring::load(&self.path(&file)).unwrap()
    }

    async fn join(&self, cluster: &str) -> Wiring {
        self.join_at(cluster, cluster).await
    }

    async fn bus(&self) -> JetStreamBus {
        let wiring = Wiring::load(&self.config_path()).unwrap();
        wiring.connect_bus().await.unwrap()
    }

    /// Replaces the certificates in the folder of a cluster with those of an earlier day.
    fn age_certificates(&self, cluster: &str, days: u32) {
        let (dir, roles) = (self.path(cluster), cluster_roles(&cluster.into()));
        let file = |role: &Principal, end: &str| dir.join(format!("{}.{end}", role.file_stem()));
        let keys = roles
            .each_ref()
            .map(|role| std::fs::read_to_string(file(role, "key")).unwrap());
        let keys = PublicKeys::of(&keys).unwrap();
        let then = SystemTime::now() - DAY * days;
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
    let (token, other) = (hub.add("east"), hub.add("west"));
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

    hub.picket("cluster add east").fails("east");
    let listed = hub.picket("cluster ls --json").json();
    assert_eq!(listed["clusters"]["east"]["stage"], "joined");
    assert_eq!(listed["clusters"]["west"]["stage"], "invited");
    assert_eq!(listed["caps"]["east"]["at_most"], "observe");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn certificates_renew_until_they_have_expired() {
    let hub = TestHub::start();
    let east = hub.join("east").await;
    hub.age_certificates("east", 25);
    hub.enrol("east", "east", None).await.unwrap();
    let renewed = pki::list_certificates(&hub.path("east"));
    assert_eq!(renewed.len(), 3);
    assert!(renewed.iter().all(|one| !one.is_due(SystemTime::now())));

    hub.age_certificates("east", 31);
    let bus = link(&east, &observer("east")).await;
    bus.put("marker.east", Vec::new()).await.unwrap_err();
    let error = hub.enrol("east", "east", None).await.unwrap_err();
    assert!(error.contains("cannot renew"), "{error}");
    hub.age_certificates("east", 0);
    let put = async || bus.put("marker.east", Vec::new()).await;
    eventually("the same client uses the new certificate", put).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn removal_ends_open_connections_for_good() {
    let hub = TestHub::start();
    let (east, west) = (hub.join("east").await, hub.join("west").await);
    hub.start_gateway("east");
    let logs = error_logs(&["failed".to_owned()]);
    send_logs_until(200, &east, &logs).await;
    let bus = link(&east, &observer("east")).await;
    let coordinator = east.coordinator_client(&observer("east")).unwrap();
    publish_gauge(&bus, "east", 1).await.unwrap();
    coordinator.status().await.unwrap();

    hub.picket("cluster remove east").succeeds();
    let refusal = async || publish_gauge(&bus, "east", 1).await.err();
    let error = eventually("the link ends", refusal).await;
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
    send_logs_until(503, &east, &logs).await;

    // The name joins again with new keys, and the old ones stay revoked.
    let again = hub.join_at("again", "east").await;
    for (wiring, cluster) in [(&again, "east"), (&west, "west")] {
        let client = wiring.coordinator_client(&observer(cluster)).unwrap();
        let answer = client.submit_once(Command::Register).await.unwrap();
        assert!(matches!(answer, Answer::Epoch { .. }), "{answer:?}");
    }
    publish_gauge(&bus, "east", 1).await.unwrap_err();
    coordinator.status().await.unwrap_err();
    coordinator
        .submit_once(Command::Register)
        .await
        .unwrap_err();
}
