//! The names, descriptions and arguments of the tools.

use serde_json::{Map, Value, json};

/// A tool. All arguments are strings, which even a small model gets right.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Tool {
    pub name: &'static str,
    pub description: &'static str,
    pub(crate) required: &'static [Parameter],
    pub(crate) optional: &'static [Parameter],
}

/// A name and a description.
type Parameter = (&'static str, &'static str);

const SERVICE: Parameter = ("service", "NAME, NAMESPACE/NAME or CLUSTER/NAMESPACE/NAME");
const SINCE: Parameter = (
    "since",
    "An age (30m, 6h, 2d), an RFC 3339 time, today, yesterday or last night",
);
const UNTIL: Parameter = ("until", "An age or an RFC 3339 time");

const ACTION: Parameter = (
    "action",
    "restart, rollback, revert, add_replicas, raise_memory_limit or raise_cpu_request",
);
const VALUE: Parameter = (
    "value",
    "The revision, the change's number, the replicas in all, or a quantity such as 1Gi or 500m. \
     Without it, Picket chooses; only a revert needs it",
);

/// Which tools a model has. Each step adds some, and a small model does better with few.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// What Picket has recorded.
    Records,
    /// Also the present state of workloads.
    Present,
    /// Also the actions that are possible.
    Options,
    /// Also suggesting one.
    Suggestions,
}

impl Reach {
    /// Returns the tools that a model is offered. `logs` has all that `log_patterns` has.
    pub fn tools(self) -> impl Iterator<Item = &'static Tool> {
        let all = self.callable_tools();
        all.filter(move |tool| self == Self::Records || tool.name != "log_patterns")
    }

    pub(crate) fn callable_tools(self) -> impl Iterator<Item = &'static Tool> {
        let further = FURTHER_TOOLS
            .iter()
            .filter(move |(least, _)| *least <= self);
        TOOLS.iter().chain(further.map(|(_, tool)| tool))
    }
}

const FURTHER_TOOLS: [(Reach, Tool); 7] = [
    (
        Reach::Present,
        Tool {
            name: "workload",
            description: "A workload now: its pods, their problem and last output, resources, dependencies and Jobs.",
            required: &[SERVICE],
            optional: &[],
        },
    ),
    (
        Reach::Present,
        Tool {
            name: "release",
            description: "A workload's revisions, how they differ, and the changes that may have broken it.",
            required: &[SERVICE],
            optional: &[],
        },
    ),
    (
        Reach::Present,
        Tool {
            name: "logs",
            description: "The last hour of the logs of a workload, Job or pod, as counted patterns, and the last output of containers that crashed or ended.",
            required: &[SERVICE],
            optional: &[("search", "Words that all must occur in a line")],
        },
    ),
    (
        Reach::Present,
        Tool {
            name: "requests",
            description: "A workload's requests in each of the last 20 minutes, by route, status and client, from metrics and access logs.",
            required: &[SERVICE],
            optional: &[],
        },
    ),
    (
        Reach::Options,
        Tool {
            name: "actions",
            description: "The actions that can be suggested for a workload now, with Picket's objections.",
            required: &[SERVICE],
            optional: &[],
        },
    ),
    (
        Reach::Suggestions,
        Tool {
            name: "suggest",
            description: "Asks people to approve one action. Denials and harm suspend you, so suggest only what your evidence supports.",
            required: &[
                SERVICE,
                ACTION,
                (
                    "reason",
                    "The cause and your evidence, in at most 280 characters, without links or commands",
                ),
            ],
            optional: &[VALUE],
        },
    ),
    (
        Reach::Suggestions,
        Tool {
            name: "suggestion",
            description: "What has become of a suggestion or an offer: its change, approval and result.",
            required: &[("id", "Its id, such as the one that `suggest` returned")],
            optional: &[],
        },
    ),
];

/// The tools of [`Reach::Records`].
pub const TOOLS: [Tool; 9] = [
    Tool {
        name: "measures",
        description: "A service's latency, errors, traffic, CPU, memory and volumes over time, and the names of its other metrics.",
        required: &[SERVICE],
        optional: &[("series", "A metric's name, or a part of it"), SINCE, UNTIL],
    },
    Tool {
        name: "log_patterns",
        description: "Warnings and errors in the logs that a service sends as telemetry, grouped and counted.",
        required: &[SERVICE],
        optional: &[SINCE, UNTIL],
    },
    Tool {
        name: "events",
        description: "Kubernetes warning events in a service's namespace.",
        required: &[SERVICE],
        optional: &[SINCE, UNTIL],
    },
    Tool {
        name: "changes",
        description: "Who changed which objects in a service's namespace, which lines of its ConfigMaps changed, and which Jobs began.",
        required: &[SERVICE],
        optional: &[SINCE, UNTIL],
    },
    Tool {
        name: "graph",
        description: "A service's callers and callees. Without a service, lists the services.",
        required: &[],
        optional: &[SERVICE],
    },
    Tool {
        name: "objects",
        description: "A workload's spec and status with its routes, Services and endpoints. With `kind`, the objects of that kind in its namespace; `service` may then be the name of one.",
        required: &[SERVICE],
        optional: &[(
            "kind",
            "Such as Pod, Job, ConfigMap, Gateway or NetworkPolicy",
        )],
    },
    Tool {
        name: "runbooks",
        description: "Searches runbooks and confirmed post-mortems.",
        required: &[("query", "Words to look for")],
        optional: &[],
    },
    Tool {
        name: "incidents",
        description: "Lists incidents, newest first.",
        required: &[],
        optional: &[("search", "Words that all must occur"), SINCE, UNTIL],
    },
    Tool {
        name: "incident",
        description: "One incident with its symptoms, diagnosis, evidence and actions.",
        required: &[("id", "An incident's id")],
        optional: &[],
    },
];

impl Tool {
    #[must_use]
    pub fn is_read_only(name: &str) -> bool {
        name != "suggest"
    }

    /// Returns the JSON schema of the arguments.
    #[must_use]
    pub fn schema(&self) -> Value {
        let property = |(name, description): &Parameter| {
            let schema = json!({ "type": "string", "description": description });
            ((*name).to_owned(), schema)
        };
        let all = self.required.iter().chain(self.optional);
        let properties: Map<_, _> = all.map(property).collect();
        let required: Vec<_> = self.required.iter().map(|(name, _)| name).collect();
        json!({
            "type": "object",
            "properties": properties,
            "required": required,
            "additionalProperties": false,
        })
    }
}
