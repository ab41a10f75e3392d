//! Finds services by name, and shows who calls whom.

use super::Call;
use crate::{Scope, ToolError, ToolOutput};
use picket_core::graph::{CallEdge, GraphSnapshot};
use picket_core::ids::ServiceId;
use picket_core::topics::{self, PublishedService};
use picket_inventory::Kind;
use picket_store::{HIDDEN_NAME, NameMask};
use std::collections::BTreeSet;

const SUGGESTIONS_MAX: usize = 5;

/// The services and calls of the scope's clusters, including those that it does not see.
pub(crate) struct Services<'a> {
    scope: &'a Scope,
    all: BTreeSet<ServiceId>,
    calls: Vec<CallEdge>,
    /// Each workload with one that its settings name.
    hints: Vec<[ServiceId; 2]>,
}

impl<'a> Services<'a> {
    /// Reads the services that send telemetry or are called.
    pub async fn of_graph(call: &Call<'a>) -> Result<Self, ToolError> {
        let (mut all, mut calls) = (BTreeSet::new(), Vec::new());
        let mut graphs = Vec::<GraphSnapshot>::new();
        match call.scope.clusters() {
            Some(clusters) => {
                for cluster in clusters {
                    let topic = topics::graph_topic(&cluster);
                    graphs.extend(call.get::<GraphSnapshot>(&topic).await?);
                }
            }
            None => graphs = call.read(&topics::GRAPH.all().name).await?,
        }
        for graph in graphs {
            all.extend(graph.services);
            calls.extend(graph.calls);
        }
        Ok(Self {
            scope: call.scope,
            all,
            calls,
            hints: Vec::new(),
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
            for PublishedService {
                service, readings, ..
            } in call.read(&prefix).await?
            {
                let named = readings
                    .wiring
                    .iter()
                    .flat_map(|wiring| &wiring.hinted_callees);
                self.hints
                    .extend(named.map(|callee| [service.clone(), callee.clone()]));
                self.all.insert(service);
            }
        }
        Ok(())
    }

    /// Returns true if `name` is the id of a visible workload. That costs one read instead of one for
    /// each workload.
    async fn add_by_id(&mut self, call: &Call<'_>, name: &str) -> Result<bool, ToolError> {
        let id = ServiceId::try_from(name.to_owned()).ok();
        let Some(id) = id.filter(|id| self.scope.sees(id)) else {
            return Ok(false);
        };
        let topic = topics::service_topic(&id);
        let is_known = call.get::<PublishedService>(&topic).await?.is_some();
        self.all.extend(is_known.then_some(id));
        Ok(is_known)
    }

    /// Returns the service that the argument `service` names.
    pub async fn with_named(call: &Call<'a>) -> Result<(Self, ServiceId), ToolError> {
        let name = call.text("service").ok_or(ToolError::NotFound("service"))?;
        let mut services = Self::of_graph(call).await?;
        if services.named(name).is_empty() && !services.add_by_id(call, name).await? {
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

    /// Like [`Self::with_named`], but also takes the whole id of an object, such as a Gateway.
    pub async fn with_object(call: &Call<'a>) -> Result<(Self, ServiceId), ToolError> {
        let found = Self::with_named(call).await;
        let id = ServiceId::try_from(call.text("service").unwrap_or_default().to_owned());
        let is_object =
            |id: &ServiceId| id.kind().is_some() && !id.namespace.is_empty() && call.scope.sees(id);
        match (found, id.ok().filter(is_object)) {
            (Err(ToolError::NotFound(_)), Some(id)) => Ok((Self::of_graph(call).await?, id)),
            (found, _) => found,
        }
    }

    /// Like [`Self::with_object`], but also takes the short name of a Job or a pod. Its namespace
    /// must have a visible service.
    pub async fn with_any_name(call: &Call<'a>) -> Result<(Self, ServiceId), ToolError> {
        match Self::with_object(call).await {
            Err(ToolError::NotFound(_)) => {}
            found => return found,
        }
        let mut services = Self::of_graph(call).await?;
        services.add_workloads(call).await?;
        let mut parts = Vec::from_iter(call.text("service").unwrap_or_default().split('/'));
        let name = parts.pop().unwrap_or_default();
        let kind = parts.pop_if(|part| Kind::from_name(part).is_some());
        let end = String::from_iter(parts.iter().map(|part| format!("/{part}")));
        let places = services
            .visible()
            .map(|known| (&known.cluster, &known.namespace));
        let mut places = BTreeSet::from_iter(places.filter(|(cluster, namespace)| {
            !namespace.is_empty() && format!("/{cluster}/{namespace}").ends_with(&end)
        }));
        let (Some((cluster, namespace)), true) = (places.pop_first(), places.is_empty()) else {
            return Err(ToolError::NotFound(
                "service (write a Job or pod as NAMESPACE/NAME)",
            ));
        };
        let kind = kind.unwrap_or(Kind::Deployment.as_str());
        let service = ServiceId::of_workload(cluster.clone(), namespace, kind, name);
        Ok((services, service))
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
    let (mut services, service) = Services::with_named(call).await?;
    services.add_workloads(call).await?;
    let name = |one: &ServiceId| match call.scope.sees(one) {
        true => one.to_string(),
        false => HIDDEN_NAME.to_owned(),
    };
    let own = services
        .calls
        .iter()
        .filter(|one| one.caller == service || one.callee == service);
    let lines = own.map(|one| format!("{} calls {}", name(&one.caller), name(&one.callee)));
    let hints = services.hints.iter().filter(|ends| ends.contains(&service));
    let hints = hints.map(|[from, to]| format!("The settings of {} name {}", name(from), name(to)));
    let lines = BTreeSet::from_iter(lines.chain(hints));
    let if_empty =
        "No telemetry shows a call, and no settings name it or a callee. It may still have some.";
    Ok(ToolOutput::new(
        &format!("Callers and callees of {service}"),
        lines,
        if_empty,
    ))
}
