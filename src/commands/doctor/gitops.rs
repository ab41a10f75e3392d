//! Checks git, the forge and the delivery controller, and lists the workloads that Picket could not
//! repair through git.

use super::report::CheckResult;
use crate::setup::side_files::read_gitops_settings;
use crate::setup::wiring::{Wiring, build_kubernetes_executor};
use picket_core::config::Cluster;
use picket_gitops::{GitOpsExecutor, RoutingExecutor, Survey};
use std::path::Path;
use std::time::{Duration, Instant};

/// No further workload is rendered after this time.
const SURVEY_TIME: Duration = Duration::from_secs(120);

pub async fn check_gitops(wiring: &Wiring, cluster: &Cluster) -> Vec<CheckResult> {
    let name = |what: &str| format!("{}: {what}", cluster.name);
    if cluster.gitops_file.is_empty() {
        return Vec::new();
    } else if !Path::new(&cluster.gitops_file).exists() {
        let advice = "run `picket doctor` where the actuator runs, which has the credentials";
        return vec![CheckResult::warning(
            name("git"),
            format!("{} is not on this machine", cluster.gitops_file),
            advice,
        )];
    }
    let advice =
        "correct the address or the credentials in the GitOps file (docs/guides/gitops.md)";
    let Survey {
        servers,
        objections,
        workloads,
        unchecked,
    } = match survey(wiring, cluster).await {
        Ok(survey) => survey,
        Err(error) => {
            return vec![CheckResult::failed(
                name("git"),
                format!("{error:#}"),
                advice,
            )];
        }
    };
    let server = |(server, answer): (String, Result<(), _>)| match answer {
        Ok(()) => CheckResult::ok(name(&server), "accepts the credentials"),
        Err(error) => CheckResult::failed(name(&server), format!("{error}"), advice),
    };
    let mut checks: Vec<_> = servers.into_iter().map(server).collect();
    let advice = "set `author_email` to a verified address of Picket's account on the forge, and \
                  `signing_key_file` to a key of that account if commits must be signed";
    checks.extend(
        objections
            .into_iter()
            .map(|(branch, why)| CheckResult::warning(name(&branch), why, advice)),
    );
    let repairable = workloads.iter().filter(|(_, why)| why.is_none()).count();
    let mut found = format!(
        "Picket could repair {repairable} of {} workloads",
        workloads.len()
    );
    if unchecked > 0 {
        found += &format!("; no time was left for {unchecked} more");
    }
    checks.push(CheckResult::ok(name("git"), found));
    let advice = "Picket will page instead of repairing it; `picket gitops preview` tries an edit in a checkout";
    let broken = workloads
        .into_iter()
        .filter_map(|(workload, why)| Some(CheckResult::warning(name(&workload), why?, advice)));
    checks.extend(broken);
    checks
}

async fn survey(wiring: &Wiring, cluster: &Cluster) -> anyhow::Result<Survey> {
    let settings = read_gitops_settings(&wiring.config, cluster)?.unwrap_or_default();
    // The actuator's own folder is in use.
    let (state, name) = (tempfile::tempdir()?, cluster.name.as_str().into());
    let git = GitOpsExecutor::open(&settings, &name, state.path(), wiring.clock_fn())?;
    let executor = RoutingExecutor::new(build_kubernetes_executor(cluster)?, git);
    Ok(executor.survey(&name, Instant::now() + SURVEY_TIME).await?)
}
