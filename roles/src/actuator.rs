//! `picket actuator`: carries out permitted actions in one cluster. It is the only role with write
//! credentials.

pub mod cluster_executor;
pub mod outer_lock;
mod sealing_key;
pub mod stop_report;

use super::rest::{AWAKE_WATCH_MS, REST_MAX, RestingClient};
use super::write_access::WriteAccessReporter;
use crate::process::counted::InstrumentedPort;
use crate::process::parts;
use crate::setup::wiring::{Wiring, build_kubernetes_executor};
use cluster_executor::ClusterExecutor;
use picket_actuator::{ActuatorPorts, WriteGate};
use picket_adapters::journal::FileJournal;
use picket_clouds::CloudExecutor;
use picket_coordinator::pki;
use picket_core::config::{Span, Timing};
use picket_core::ids::Principal;
use picket_core::parts::Part;
use picket_core::ports::{AuditLog, Coordinator, Journal, RemediationExecutor};
use picket_core::proposal::Work;
use picket_core::time::Clock;
use picket_gitops::{Previewer, RoutingExecutor, SyncStatusPoller};
use picket_kubernetes::KubernetesExecutor;
use picket_sqlite::SqliteAuditLog;
use std::path::PathBuf;
use std::time::Duration;

/// Real time between two iterations of the actuator's loop. It is short, because each one already
/// waits for a change in the ledger.
const STEP_INTERVAL_MS: u64 = 20;

/// Real time between two checks that the GitOps controllers sync Picket's commits.
const GITOPS_POLL_INTERVAL: Duration = Duration::from_secs(20);

/// How long an action in progress may delay the exit. Kubernetes kills a pod after 30 seconds.
const FINISH_TIMEOUT: Duration = Duration::from_secs(25);

/// Returns the file name of a cluster's audit log.
#[must_use]
pub fn audit_log_file_name(cluster: &str) -> String {
    format!(
        "audit-{}.sqlite",
        picket_core::signal::sanitize_subject_token(cluster)
    )
}

fn journal_folder(wiring: &Wiring, cluster: &str) -> anyhow::Result<PathBuf> {
    wiring.ensure_data_dir(&format!("actuator-{cluster}"))
}

/// The coordinator client, executor, audit log and journal that an actuator uses in production.
pub type ProductionActuatorPorts =
    ActuatorPorts<InstrumentedPort<RestingClient>, ClusterExecutor, SqliteAuditLog, FileJournal>;

/// Runs the actuator until it should exit.
///
/// # Errors
/// Returns an error if it cannot start, or if another actuator takes its place.
pub fn run<'a>(wiring: &'a Wiring, cluster: &'a str) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, cluster))
}

async fn serve_role(wiring: &Wiring, cluster: &str) -> anyhow::Result<()> {
    run_with_wrapped_ports(wiring, cluster, |ports| ports).await
}

/// Same as [`run`], but lets `wrap` replace or decorate the actuator's dependencies.
///
/// # Errors
/// Returns an error if the actuator cannot start.
pub async fn run_with_wrapped_ports<
    C: Coordinator,
    X: RemediationExecutor,
    A: AuditLog,
    J: Journal,
>(
    wiring: &Wiring,
    cluster: &str,
    wrap: impl FnOnce(ProductionActuatorPorts) -> ActuatorPorts<C, X, A, J>,
) -> anyhow::Result<()> {
    let known = wiring.cluster_config(cluster)?;
    crate::setup::sandbox::check_cluster_matches_ca(wiring, known)?;
    let cluster_executor = ClusterExecutor::new(wiring, known)?;
    let timing = &Timing {
        write_timeout: Span::from_ms(cluster_executor.write_timeout_ms),
        ..wiring.config.timing.clone()
    };
    let key = pki::read_verifying_key(wiring.pki_dir())?;
    let (clock, routing) = (wiring.clock_fn(), cluster_executor.cluster.clone());
    let clouds = cluster_executor.clouds.clone();
    let deliveries = routing.gitops_executor().sync_status_poller();
    tokio::spawn(log_gitops_sync_problems(deliveries, clock.clone()));
    let ledger = wiring.coordinator_client(&Principal::Actuator(cluster.into()))?;
    let previewer = Previewer::new(
        cluster.into(),
        wiring.config.sign_in.public_url(&wiring.config.mesh),
    );
    let ports = wrap(ActuatorPorts {
        coordinator: InstrumentedPort(RestingClient::new(
            wiring.coordinator_client(&Principal::Actuator(cluster.into()))?,
        )),
        executor: cluster_executor,
        audit: SqliteAuditLog::open(
            wiring
                .ensure_data_dir("audit")?
                .join(audit_log_file_name(cluster)),
        )
        .await?,
        journal: FileJournal::open(journal_folder(wiring, cluster)?)?,
    });
    let demonstration = known.simulated || known.sandbox;
    let lock = outer_lock::from_config(&wiring.config)?;
    let mut actuator =
        picket_assembly::actuator(timing, cluster.into(), key, demonstration, ports, lock)
            .with_idle_wait(REST_MAX.as_millis() as u64);
    let reporter = WriteAccessReporter::new(parts::health_reporter(
        wiring,
        Part::Actuator {
            cluster: cluster.into(),
        },
        None,
    ));
    let credentials = build_kubernetes_executor(known)?;
    tracing::info!(cluster, "actuator is up");
    let (stop_reports, to_publish) = tokio::sync::watch::channel(None);
    let (gate, displaced) = (actuator.write_gate(), tokio::sync::Notify::new());
    crate::process::metrics_endpoint::set_ready(true);
    let step = async || {
        let result = actuator.step(&*clock, AWAKE_WATCH_MS).await;
        if let Some(report) = actuator.take_stop_report() {
            // An obstacle is reported again in each step.
            stop_reports.send_if_modified(|last| last.replace(report.clone()) != Some(report));
        }
        if actuator.is_displaced() {
            displaced.notify_one();
        }
        result
    };
    tokio::select! {
        () = super::run_steps(STEP_INTERVAL_MS, &reporter, step) => {}
        () = finish_action_at_shutdown(&gate) => {}
        () = displaced.notified() => anyhow::bail!(
            "another actuator has registered for {cluster}, so this one can no longer act; run only one"
        ),
        () = stop_report::publish_reports(wiring, cluster, to_publish) => {}
        () = Box::pin(supply_previews(previewer, &ledger, &routing, clouds.as_ref())) => {}
        () = Box::pin(sealing_key::keep_published(routing.kubernetes_executor())) => {}
        () = reporter.poll_credentials(&credentials) => {}
        () = super::store::copy_audit_log(wiring, cluster) => {}
    }
    Ok(())
}

async fn supply_previews(
    mut previewer: Previewer,
    ledger: &impl Coordinator,
    executor: &RoutingExecutor<KubernetesExecutor>,
    clouds: Option<&CloudExecutor>,
) {
    let outside = |work: &Work| clouds.filter(|clouds| clouds.has_target_for(work));
    loop {
        if let Err(error) = previewer
            .step(ledger, executor, outside, REST_MAX.as_millis() as u64)
            .await
        {
            // The actuator's own loop reports a coordinator that does not answer.
            tracing::debug!(%error, "cannot follow the ledger for previews");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Completes when the process should exit and no action is in progress.
async fn finish_action_at_shutdown(gate: &WriteGate) {
    super::shutdown_signal().await;
    let finished = async {
        while gate.close() {
            tokio::time::sleep(Duration::from_millis(STEP_INTERVAL_MS)).await;
        }
    };
    if tokio::time::timeout(FINISH_TIMEOUT, finished)
        .await
        .is_err()
    {
        tracing::warn!("exiting during an action; the next actuator determines its result");
    }
}

/// Logs a warning when a GitOps controller has trouble syncing Picket's commits to the cluster.
/// Runs as long as the process.
async fn log_gitops_sync_problems(mut deliveries: SyncStatusPoller, clock: Clock) {
    let mut ticks = tokio::time::interval(GITOPS_POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        for news in deliveries.poll(clock()).await {
            tracing::warn!("{news}");
        }
    }
}
