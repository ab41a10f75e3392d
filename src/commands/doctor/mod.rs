//! `picket doctor`: checks everything that the configuration names, and reports what does not work
//! and how to fix it. It changes nothing.

mod blind_spots;
mod cluster_roles;
mod clusters;
mod gitops;
mod mesh;
mod models;
mod people;
mod report;
mod requests;
mod restores;
mod roles;

use crate::setup::config_file::find_unset_variables;
use crate::setup::wiring::Wiring;
use report::CheckResult;
use std::future::Future;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// Options of `picket doctor`.
#[derive(Clone, Debug, clap::Args)]
pub struct DoctorOptions {
    /// Print JSON: `{"ok": bool, "checks": [{"name", "status": "ok|warning|failed", "found",
    /// "advice"}]}`.
    #[arg(long)]
    json: bool,
}

/// Timeout for one check. A component that needs longer would be too slow for the mesh as well.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs all checks one after the other and prints the results. The exit status is 1 if a check has
/// failed; warnings do not count.
///
/// # Errors
/// Returns an error if the output cannot be written.
pub async fn run(
    wiring: &Wiring,
    file: &Path,
    options: &DoctorOptions,
) -> anyhow::Result<ExitCode> {
    let mut checks = check_all(wiring).await;
    let unset = find_unset_variables(file, &wiring.config);
    // The notifier reports those that depend on its variables.
    let missing = crate::setup::side_files::find_missing_channels(&wiring.config, &unset);
    for missing in missing.into_iter().filter(|missing| missing.is_mistake) {
        let advice = "correct the file, and restart the notifier (docs/guides/routes.md)";
        checks.push(CheckResult::failed("routes", missing.text, advice));
    }
    for (file, variable) in unset {
        checks.push(CheckResult::warning(
            "variables",
            format!("{file}: {variable}"),
            format!(
                "set {} for the components that use the key, or remove the key",
                variable.name
            ),
        ));
    }
    // These calls cost money or minutes, so the support bundle leaves them out.
    if !cluster_roles::is_apart_from_hub(wiring) {
        checks.extend(models::check_models(&wiring.config).await);
    }
    for cluster in &wiring.config.mesh.clusters {
        checks.extend(gitops::check_gitops(wiring, cluster).await);
    }
    if options.json {
        super::print_json(&report::checks_to_json(&checks))?;
    } else {
        report::print_check_results(&checks);
    }
    Ok(if checks.iter().any(CheckResult::has_failed) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

pub(super) async fn json_report(wiring: &Wiring) -> serde_json::Value {
    report::checks_to_json(&check_all(wiring).await)
}

async fn check_all(wiring: &Wiring) -> Vec<CheckResult> {
    let mut checks = vec![mesh::check_configuration(wiring)];
    if cluster_roles::is_apart_from_hub(wiring) {
        checks.extend(cluster_roles::check_own_roles(wiring).await);
        return checks;
    }
    checks.extend(mesh::check_certificates(wiring));
    checks.extend(mesh::check_coordinators(wiring).await);
    let bus = with_timeout(wiring.connect_bus()).await;
    checks.push(mesh::check_bus(&bus).await);
    checks.extend(roles::check_roles(wiring, bus.as_ref().ok()).await);
    checks.extend(people::check_people(wiring).await);
    let mut spots = Vec::new();
    if let Ok(bus) = &bus {
        match crate::process::parts::read_blind_spots(bus).await {
            Ok(read) => spots = read,
            Err(error) => checks.push(CheckResult::warning(
                "blind spots",
                format!("unknown: {error}"),
                "fix the bus first",
            )),
        }
        checks.extend(spots.iter().map(blind_spots::to_check));
        checks.extend(mesh::check_telemetry(bus).await);
        checks.extend(requests::check_requests(bus, &spots).await);
        checks.extend(mesh::check_service_graphs(bus).await);
        checks.push(mesh::check_store(wiring).await);
    }
    checks.push(mesh::check_embedding_model(
        &wiring.config.diagnostics.rag.embedding_model,
    ));
    let opted_in = &wiring.config.history.config_map_namespaces;
    for cluster in &wiring.config.mesh.clusters {
        checks.extend(clusters::check_cluster(cluster, opted_in, &spots).await);
    }
    checks
}

/// Runs a call with the timeout, and returns errors as text.
pub(super) async fn with_timeout<T>(
    what: impl Future<Output = anyhow::Result<T>>,
) -> Result<T, String> {
    match tokio::time::timeout(CHECK_TIMEOUT, what).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(format!("{error:#}")),
        Err(_) => Err(format!("no answer within {} s", CHECK_TIMEOUT.as_secs())),
    }
}
