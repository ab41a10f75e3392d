//! Runs all roles with the reference configuration, on real PostgreSQL, Redis and NATS servers.
//!
//! The mesh is a sandbox, so that a test can promote an agent.

use crate::collector::Collector;
use crate::mesh_run::{MeshRun, mesh_on_free_ports};
use crate::postgres::PostgresServer;
use crate::scripted::ScriptedServers;
use picket_test_kit::{Launcher, Run as _, eventually_blocking, free_port};
use serde_json::{Value, json};
use std::ops::Deref;

pub const REFERENCE_CONFIG: &str = include_str!("../fixtures/sre-agent-config.yaml");
const CLUSTER: &str = "sandbox-east";

pub struct ReferenceRun {
    mesh: MeshRun,
    pub servers: ScriptedServers,
    pub collector: Collector,
    pub redis_port: u16,
    _postgres: PostgresServer,
}

impl Deref for ReferenceRun {
    type Target = MeshRun;

    fn deref(&self) -> &MeshRun {
        &self.mesh
    }
}

impl ReferenceRun {
    /// Starts the roles that need no cluster, except the agents, with a variant of the reference
    /// configuration.
    pub async fn start(reference: &str) -> Self {
        let launcher = Launcher::default();
        let init = format!("pki init pki --sandbox --clusters {CLUSTER}");
        launcher.bare_picket(&init).succeeds();
        let redis_port = free_port();
        let listen = format!("--bind 127.0.0.1 --port {redis_port}");
        launcher.start("redis", &mut launcher.command("redis-server", &listen));
        let postgres = PostgresServer::with_pgvector();
        let servers = ScriptedServers::start().await;
        let (collector, collector_address) = Collector::start().await;

        let mut config: Value = serde_saphyr::from_str(reference).unwrap();
        config["observability"]["otel_endpoint"] = json!(collector_address);
        config["diagnostics"]["models"] = servers.model_settings();
        config["orchestration"]["chatops"]["slack_webhook"] = json!(servers.slack_url());
        config["orchestration"]["distributed_locks"]["redis"]["url"] =
            json!(format!("redis://127.0.0.1:{redis_port}"));
        config["store"]["url"] = json!(postgres.create_database("picket"));
        config["mesh"] = mesh_on_free_ports(CLUSTER);
        config["mesh"]["pki_dir"] = json!(launcher.path("pki"));
        config["mesh"]["data_dir"] = json!(launcher.path("data"));
        config["mesh"]["separate_roles"] = json!(["notifier"]);
        config["mesh"]["clusters"][0]["sandbox"] = json!(true);
        launcher.write("picket.yaml", format!("{config:#}"));

        let mesh = MeshRun::start(launcher).await;
        mesh.start_role("dashboard");
        mesh.start_role("notifier");
        eventually_blocking("the store uses pgvector", || {
            let status = mesh.picket("db status --json").try_json();
            status.is_some_and(|status| status["store"]["pgvector"] == true)
        });
        Self {
            mesh,
            servers,
            collector,
            redis_port,
            _postgres: postgres,
        }
    }
}
