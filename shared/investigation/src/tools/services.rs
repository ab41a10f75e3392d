//! Finds services by name, and shows who calls whom.

use super::Call;
use crate::{Scope, ToolError, ToolOutput};
use picket_core::graph::{CallEdge, GraphSnapshot};
use picket_core::ids::ServiceId;
use picket_core::topics::{self, PublishedService};
use picket_store::{HIDDEN_NAME, NameMask};
use std::collections::BTreeSet;

const SUGGESTIONS_MAX: usize = 5;

/// The services and calls of the scope's clusters, including those that it does not see.
pub(crate) struct Services<'a> {
    scope: &'a Scope,
    all: BTreeSet<ServiceId>,
    calls: Vec<CallEdge>,
}

impl<'a> Services<'a> {
    /// Reads the services that send telemetry or are called.
    pub async fn of_graph(call: &Call<'a>) -> Result<Self, ToolError> {
        let (mut all, mut calls) = (BTreeSet::new(), Vec::new());
        let clusters = call.scope.clusters();
        let mut prefixes = Vec::from_iter(clusters.iter().flatten().map(topics::graph_topic));
        prefixes.extend(clusters.is_none().then(|| topics::GRAPH.all().name));
        for prefix in prefixes {
            for graph in call.read::<GraphSnapshot>(&prefix).await? {
                all.extend(graph.services);
                calls.extend(graph.calls);
            }
        }
        Ok(Self {
            scope: call.scope,
            all,
            calls,
        })
    }

    /// Adds the workloads without telemetry. Each has a topic, so this costs more.
    pub async fn add_workloads(&mut self, call: &Call<'_>) -> Result<(), ToolError> {
        let clusters = call.scope.clusters();
        let mut prefixes = Vec::from_iter(
            clusters
                .iter()
                .flatten()
                .map(|one| topics::SERVICE.of(one).name),
        );
        prefixes.extend(clusters.is_none().then(|| topics::SERVICE.all().name));
        for prefix in prefixes {
            let published = call.read::<PublishedService>(&prefix).await?.into_iter();
            self.all.extend(published.map(|one| one.service));
        }
        Ok(())
    }

    /// Returns the service that the argument `service` names.
    pub async fn with_named(call: &Call<'a>) -> Result<(Self, ServiceId), ToolError> {
        let name = call.text("service").unwrap_or_default();
        let mut services = Self::of_graph(call).await?;
        if services.named(name).is_empty() {
            services.add_workloads(call).await?;
        }
        match services.named(name).as_slice() {
            [] => Err(ToolError::NotFound("service")),
            [one] => Ok((services, one.clone())),
            several => {
                let names = several
                    .iter()
                    .take(SUGGESTIONS_MAX)
                    .map(ToString::to_string);
                let names =
                    picket_core::redact::RedactedProse::new(&Vec::from_iter(names).join(", "));
                let why =
                    format!("several services have this name; choose one, such as {names:.600}");
                Err(ToolError::BadArguments(why))
            }
        }
    }

    /// Returns the visible services with this id, or else those whose id ends like this.
    pub fn named(&self, name: &str) -> Vec<ServiceId> {
        let exact = ServiceId::try_from(name.to_owned()).ok();
        if let Some(exact) = exact.filter(|one| self.all.contains(one) && self.scope.sees(one)) {
            return vec![exact];
        }
        let end = format!("/{name}");
        let has_name = |one: &&ServiceId| {
            let without_kind =
                format!("/{}/{}/{}", one.cluster, one.namespace, one.workload_name());
            without_kind.ends_with(&end) || one.to_string().ends_with(&end)
        };
        self.visible().filter(has_name).cloned().collect()
    }

    fn visible(&self) -> impl Iterator<Item = &ServiceId> {
        self.all.iter().filter(|one| self.scope.sees(one))
    }

    /// Hides the names of other teams' services that call the service's namespace or are called by it.
    pub fn mask_around(&self, service: &ServiceId) -> NameMask<'a> {
        let is_near =
            |one: &ServiceId| one.cluster == service.cluster && one.namespace == service.namespace;
        let calls = self.calls.iter().map(|call| [&call.caller, &call.callee]);
        let ends = calls
            .filter(|ends| ends.iter().any(|one| is_near(one)))
            .flatten();
        NameMask::new(self.scope.access(), ends.chain(self.visible()))
    }

    /// Hides the names of all other teams' services.
    pub fn mask_all(&self) -> NameMask<'a> {
        NameMask::new(self.scope.access(), &self.all)
    }
}

pub(super) async fn show_graph(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    if call.text("service").is_none() {
        let mut services = Services::of_graph(call).await?;
        services.add_workloads(call).await?;
        let names = services.visible().map(ToString::to_string);
        return Ok(ToolOutput::new("Services", names, "None is known."));
    }
    let (services, service) = Services::with_named(call).await?;
    let name = |one: &ServiceId| match call.scope.sees(one) {
        true => one.to_string(),
        false => HIDDEN_NAME.to_owned(),
    };
    let own = services
        .calls
        .iter()
        .filter(|one| one.caller == service || one.callee == service);
    let lines = own.map(|one| format!("{} calls {}", name(&one.caller), name(&one.callee)));
    let (heading, lines) = (
        format!("Recent calls of {service}"),
        BTreeSet::from_iter(lines),
    );
    Ok(ToolOutput::new(&heading, lines, super::NOTHING_RECORDED))
}
