//! The names, descriptions and arguments of the tools.

use serde_json::{Map, Value, json};

/// A read-only tool. All arguments are strings, which even a small model gets right.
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

pub const TOOLS: [Tool; 9] = [
    Tool {
        name: "measures",
        description: "A service's latency, errors, traffic, CPU and memory over time.",
        required: &[SERVICE],
        optional: &[("series", "Part of a series' name"), SINCE, UNTIL],
    },
    Tool {
        name: "log_patterns",
        description: "Warnings and errors in a service's logs, grouped and counted.",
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
        description: "Who changed which objects in a service's namespace.",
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
        description: "Redacted Kubernetes objects of a service, or of a kind in its namespace.",
        required: &[SERVICE],
        optional: &[("kind", "Such as Pod, Service or NetworkPolicy")],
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
