//! The checks of `picket doctor`: can Picket reach its servers, and could it repair each workload?

use crate::delivery::{ControllerClient, DeliveryController as _};
use crate::http::text_at;
use crate::plan::LiveTarget;
use crate::planner::Task;
use crate::render::Key;
use crate::routed::RoutingExecutor;
use crate::settings::{ControllerKind, Route};
use picket_core::action::{Action, Remediation};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::kinds::pod_level::limit_in_force;
use picket_core::owner::ManagingTool;
use picket_core::ports::{PortError, PortResult, RemediationExecutor, TargetInspector};
use picket_core::proposal::Work;
use picket_core::quantity;
use std::time::Instant;

/// What `picket doctor` reports about GitOps.
#[derive(Debug, Default)]
pub struct Survey {
    /// Each server, with the error of its check.
    pub servers: Vec<(String, PortResult<()>)>,
    /// Each forge that may refuse Picket's commits, with the reason.
    pub objections: Vec<(String, String)>,
    /// Each workload that git deploys, with the reason if Picket could not repair it.
    pub workloads: Vec<(String, Option<String>)>,
    /// The number of workloads for which no time was left.
    pub unchecked: usize,
}

impl<D: RemediationExecutor + TargetInspector> RoutingExecutor<D> {
    /// Plans a higher memory limit for each workload that git deploys, and changes nothing.
    ///
    /// # Errors
    /// Returns an error if the cluster does not answer.
    pub async fn survey(&self, cluster: &ClusterName, until: Instant) -> PortResult<Survey> {
        let (mut survey, objects) = (Survey::default(), self.direct.delivery_objects().await?);
        for object in self.direct.workloads().await? {
            let (key, container) = (
                Key::of(&object, ""),
                &object["spec"]["template"]["spec"]["containers"][0],
            );
            let name = if key.kind == "Deployment" {
                key.name.clone()
            } else {
                format!("{}/{}", key.kind, key.name)
            };
            let service = ServiceId::new(cluster.clone(), &key.namespace, &name);
            let route = self.git.entry_for(&service).map(|(entry, _)| entry.route);
            if route != Some(Route::Git)
                && ManagingTool::detect_gitops_controller(&object).is_none()
            {
                continue;
            } else if Instant::now() > until {
                survey.unchecked += 1;
                continue;
            }
            let request = &container["resources"]["requests"]["memory"];
            let limit_bytes = 2 * limit_in_force(&object, container, "memory")
                .or_else(|| quantity::parse_json_field(request))
                .map_or(1 << 30, |bytes| bytes as u64);
            let remediation = Remediation::SetMemoryLimit {
                container: text_at(container, "/name").to_owned(),
                limit_bytes,
            };
            let work = Work::Do {
                action: Action {
                    service,
                    remediation,
                },
            };
            let planned = match self
                .git
                .task(
                    &work,
                    LiveTarget {
                        object: Some(object),
                        revision: None,
                    },
                    objects.clone(),
                )
                .await
            {
                Ok(task) => task.run(&self.git.sources, Task::plan).await.map(drop),
                Err(error) => Err(error),
            };
            let why = planned.err().map(|error| match error {
                PortError::Refused { why, .. } => why,
                other => other.to_string(),
            });
            survey
                .workloads
                .push((format!("{}/{name}", key.namespace), why));
        }
        for branch in self
            .git
            .sources
            .branches()
            .into_iter()
            .filter(|one| one.name != "HEAD")
        {
            let name = branch.mirror.display_name();
            let is_entry = self
                .git
                .entries
                .iter()
                .any(|(_, own)| own.mirror.display_name() == name);
            let pushed = match branch.fetch_head().await {
                Err(PortError::NotFound { .. }) if !is_entry => continue,
                Ok(head) => branch.mirror.check_push_permission(&head).await,
                Err(error) => Err(error),
            };
            survey.servers.push((name, pushed));
            if let Some(forge) = &branch.forge {
                let name = format!("forge of {}", branch.repository.url);
                let access = forge.check_access().await;
                if access.is_ok()
                    && let Some(why) = forge.objection_to(&branch.author, &branch.name).await
                {
                    survey
                        .objections
                        .push((format!("commits to {}", branch.mirror.display_name()), why));
                }
                survey.servers.push((name, access));
            }
        }
        let controllers = self
            .git
            .entries
            .iter()
            .map(|(entry, _)| &entry.controller)
            .chain([&self.git.settings.controller]);
        for settings in controllers.filter(|one| one.kind != ControllerKind::None) {
            let answer = match self.git.client(settings) {
                Some(ControllerClient::ArgoCd(client)) => client.applications().await.map(drop),
                Some(_) if settings.application.is_empty() => continue,
                Some(client) => client.delivery().await.map(drop),
                None => Err(PortError::refused(
                    &settings.url,
                    "its `ca_file` cannot be used",
                )),
            };
            survey.servers.push((
                format!("controller {} {}", settings.url, settings.application)
                    .trim_end()
                    .to_owned(),
                answer,
            ));
        }
        Ok(survey)
    }
}
