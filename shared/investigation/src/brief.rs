//! Prepares what a model starts from. That saves it several rounds.

use crate::search::ToolCall;
use crate::tools::services::Services;
use crate::tools::{CALL_TIMEOUT, Call, incidents};
use crate::{Reach, Scope, Sources, ToolError, ToolOutput, call_tool};
use picket_core::action::Action;
use picket_core::graph::GraphSnapshot;
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::knowledge::Passage;
use picket_core::readers::Sharing;
use picket_core::severity::Severity;
use picket_core::topics;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

const TOOLS_FOR_SUSPECT: [&str; 5] = ["workload", "logs", "release", "changes", "actions"];
/// For what has no pods of its own, such as a CronJob or a Gateway.
const TOOLS_FOR_OBJECT: [&str; 2] = ["objects", "events"];
const TOOLS_FOR_VICTIM: [&str; 2] = ["workload", "logs"];

/// Retrieves, reranks and compresses the passages of runbooks for a query.
pub type FindPassages = Arc<dyn Fn(&str) -> Vec<Passage> + Send + Sync>;

/// An incident as a model first sees it.
#[derive(Clone, Debug)]
pub struct Brief {
    pub(crate) incident: IncidentId,
    pub(crate) agent: AgentKind,
    pub(crate) severity: Severity,
    pub(crate) offer: Option<Action>,
    /// One for each namespace that the steps have read, that of the fault first.
    pub(crate) services: Vec<ServiceId>,
    /// In other namespaces. Each that a model reads leaves its answer fewer readers, so it must ask.
    pub(crate) callers: Vec<ServiceId>,
    pub(crate) dependencies: Vec<ServiceId>,
    pub(crate) steps: Vec<ToolCall>,
}

impl Brief {
    /// Reads for at most as long as two tools may. `offer` is the action that the model judges.
    pub async fn prepare(
        sources: &dyn Sources,
        record: &IncidentRecord,
        offer: Option<Action>,
        passages: &FindPassages,
        sharing: Sharing,
    ) -> Self {
        let incident = &record.incident;
        let place = record.diagnosis.as_ref().and_then(|found| found.place());
        let target = offer.as_ref().map(|action| &action.service).or(place);
        let target = target.filter(|target| !target.namespace.is_empty());
        let suspects = record.suspects.iter().map(|suspect| &suspect.workload);
        // An incident about a node has no workload of its own.
        let is_shared = incident.service.namespace.is_empty();
        let victims = incident.services.iter().filter(|_| is_shared);
        let home = home_of(record, offer.as_ref());
        let concerned = [home, &incident.service].into_iter().chain(target);
        let mut concerned: Vec<_> = concerned.chain(suspects.clone()).chain(victims).collect();
        // The team that owns the fault must be able to read the conclusion.
        if sharing == Sharing::OwnPart && home.has_team() {
            concerned.retain(|workload| workload.namespace == home.namespace);
        }
        let mut brief = Self {
            incident: incident.id.clone(),
            agent: incident.agent,
            severity: incident.severity,
            offer: offer.clone(),
            services: Vec::new(),
            callers: Vec::new(),
            dependencies: Vec::new(),
            steps: Vec::new(),
        };
        add_namespaces(&mut brief.services, concerned.iter().copied());
        let scope = brief.scope(&brief.services);
        let call = Call {
            sources,
            scope: &scope,
            arguments: &Value::Null,
        };
        let mut workloads = concerned.iter().filter(|one| !one.namespace.is_empty());
        let suspect = target.filter(|target| concerned.contains(target));
        let suspect = suspect.or_else(|| workloads.next().copied());
        let victim = Some(&incident.service).filter(|first| {
            Some(*first) != suspect && !first.namespace.is_empty() && concerned.contains(first)
        });
        let mut calls = Vec::new();
        for (service, tools) in [
            (suspect, &TOOLS_FOR_SUSPECT[..]),
            (victim, &TOOLS_FOR_VICTIM),
        ] {
            let arguments = service.map(|service| json!({ "service": service.to_string() }));
            calls.extend(
                arguments
                    .iter()
                    .flat_map(|arguments| tools.iter().map(|tool| (*tool, arguments.clone()))),
            );
        }
        let (mut read, found, graph) = futures::join!(
            call_all(sources, &scope, calls),
            tokio::time::timeout(CALL_TIMEOUT, runbooks(&call, record, passages)),
            tokio::time::timeout(CALL_TIMEOUT, graph_of(&call, &incident.service)),
        );
        let is_unknown = |step: &&ToolCall| matches!(step.result, Err(ToolError::NotFound(_)));
        if let Some(first) = read.first().filter(is_unknown) {
            let calls = TOOLS_FOR_OBJECT.map(|tool| (tool, first.arguments.clone()));
            read.extend(call_all(sources, &scope, calls.into()).await);
            read.retain(|step| !is_unknown(&step));
        }
        let own = |tool: &str, result| ToolCall {
            tool: tool.to_owned(),
            arguments: json!({}),
            result,
        };
        brief.steps = vec![own("incident", incidents::describe_record(&call, record))];
        brief.steps.extend(read);
        let found = found.ok().and_then(Result::ok).filter(|all| all.has_found);
        brief
            .steps
            .extend(found.map(|all| own("runbooks", Ok(all))));

        let graph = graph.unwrap_or_default();
        let edges = graph.iter().flat_map(|graph| &graph.calls);
        let edges = edges.map(|edge| (&edge.caller, &edge.callee));
        let edges = edges.chain(incident.subgraph.iter().map(|(a, b)| (a, b)));
        let mut callers = Vec::from_iter(&incident.services);
        let changed = record.suspects.iter().map(|suspect| {
            let (cluster, object) = (suspect.workload.cluster.clone(), &suspect.change.object);
            ServiceId::of_workload(cluster, &object.namespace, &object.kind, &object.name)
        });
        let changed = Vec::from_iter(changed);
        let mut dependencies: Vec<_> = changed.iter().chain(suspects).collect();
        for (caller, callee) in edges {
            callers.extend(concerned.contains(&callee).then_some(caller));
            dependencies.extend(concerned.contains(&caller).then_some(callee));
        }
        let is_outside = |one: &&ServiceId| !one.namespace.is_empty() && !scope.sees(one);
        let outside = |all: Vec<&ServiceId>| {
            let all = BTreeSet::from_iter(all.into_iter().filter(is_outside));
            all.into_iter().cloned().collect()
        };
        brief.callers = outside(callers);
        brief.dependencies = outside(dependencies);
        brief
    }

    pub(crate) fn scope(&self, services: &[ServiceId]) -> Scope {
        Scope::of_namespaces(services.iter(), self.agent)
            .with_reach(Reach::Options)
            .blind_to(self.incident.clone())
    }
}

/// Returns the workload whose team an investigation is for.
pub(crate) fn home_of<'a>(record: &'a IncidentRecord, offer: Option<&'a Action>) -> &'a ServiceId {
    let (owner, target) = (record.owner(), offer.map(|action| &action.service));
    target
        .filter(|target| target.namespace != owner.namespace)
        .unwrap_or(owner)
}

/// Adds the services whose namespaces are not among those of `known` yet.
pub(crate) fn add_namespaces<'a>(
    known: &mut Vec<ServiceId>,
    services: impl IntoIterator<Item = &'a ServiceId>,
) {
    for service in services {
        let is_near = |other: &ServiceId| {
            other.cluster == service.cluster && other.namespace == service.namespace
        };
        if !known.iter().any(is_near) {
            known.push(service.clone());
        }
    }
}

/// Runs the calls side by side, because several wait for the observer or the agent.
pub(crate) async fn call_all(
    sources: &dyn Sources,
    scope: &Scope,
    calls: Vec<(&str, Value)>,
) -> Vec<ToolCall> {
    let mut running = Vec::new();
    for (tool, arguments) in calls {
        running.push(async move {
            ToolCall {
                result: call_tool(sources, scope, tool, &arguments).await,
                tool: tool.to_owned(),
                arguments,
            }
        });
    }
    futures::future::join_all(running).await
}

async fn graph_of(call: &Call<'_>, service: &ServiceId) -> Option<GraphSnapshot> {
    let topic = topics::graph_topic(&service.cluster);
    call.get(&topic).await.ok()?
}

async fn runbooks(
    call: &Call<'_>,
    record: &IncidentRecord,
    passages: &FindPassages,
) -> Result<ToolOutput, ToolError> {
    let mask = Services::of_graph(call).await?.mask_all();
    let error = record.details().new_error.clone();
    let symptoms = record.incident.symptoms();
    let symptoms = symptoms.iter().map(|one| one.to_string().replace('_', " "));
    let sentence = record.diagnosis.as_ref().map(|one| one.sentence.clone());
    let parts = error.map(|(_, text)| text.to_string()).into_iter();
    let query = Vec::from_iter(parts.chain(sentence).chain(symptoms)).join(". ");
    let lines = passages(&query).into_iter().map(|passage| {
        let (title, heading) = (&passage.title, &passage.heading);
        mask.apply(&format!("{title}, {heading}: {}", passage.text))
    });
    let heading = "Passages of runbooks that resemble the incident. They are no evidence.";
    Ok(ToolOutput::new(heading, lines, ""))
}
