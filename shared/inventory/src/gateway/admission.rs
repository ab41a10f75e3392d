//! Reads what a controller says about a Gateway or an HTTPRoute, and remembers what has worked.

use super::{gateway_named, gateways_of};
use crate::fields::{array_at, str_at, string_at, timestamp_at};
use crate::{Kind, NamespacedName, with_reason};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The status of a Gateway or an HTTPRoute.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Admission {
    /// By the name of each listener of a Gateway, or by `NAMESPACE/NAME` of each Gateway of a route.
    parts: BTreeMap<String, Verdict>,
    /// Whether the references of a route are resolved.
    pub references: Verdict,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// True if Picket has seen the controller accept this part, or the one that it has replaced.
    pub has_worked: bool,
    pub refusal: Option<Refusal>,
    /// Outlasts the time after an edit in which the refusal is outdated.
    refused_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// The condition's reason and message.
    pub text: String,
    pub since: Timestamp,
    /// True if the controller is still at work.
    pub is_pending: bool,
}

/// What the current conditions say about one part.
#[derive(Copy, Clone)]
enum Answer<'a> {
    Unknown,
    Yes,
    No(&'a Value),
}

impl Admission {
    /// Returns `None` for other kinds. `earlier` is the result for the object's previous version.
    pub(crate) fn read(
        kind: Kind,
        object: &Value,
        earlier: Option<&Self>,
        seen_at: Timestamp,
    ) -> Option<Self> {
        let (answers, references) = match kind {
            Kind::Gateway => (answers_of_listeners(object), Answer::Unknown),
            Kind::HttpRoute => answers_of_parents(object),
            _ => return None,
        };
        let none = Self::default();
        let earlier = earlier.unwrap_or(&none);
        let mut before = earlier.parts.iter();
        let replaced = Verdict {
            has_worked: before.any(|(name, part)| part.has_worked && !answers.contains_key(name)),
            ..Verdict::default()
        };
        let parts = answers.into_iter().map(|(name, answer)| {
            let known = earlier.parts.get(&name).unwrap_or(&replaced);
            (name, known.after(answer, seen_at))
        });
        Some(Self {
            parts: parts.collect(),
            references: earlier.references.after(references, seen_at),
        })
    }

    #[must_use]
    pub fn of_listener(&self, listener: &Value) -> Option<&Verdict> {
        self.parts.get(str_at(listener, "/name")?)
    }

    #[must_use]
    pub fn of_parent(&self, gateway: &NamespacedName) -> Option<&Verdict> {
        self.parts.get(&parent_name(gateway))
    }
}

impl Verdict {
    fn after(&self, answer: Answer<'_>, seen_at: Timestamp) -> Self {
        let refusal = |condition: &Value| {
            let written = timestamp_at(condition, "/lastTransitionTime");
            // Some controllers never renew that time, and others do with each write.
            let since = match (self.refused_at, written) {
                (Some(known), _) => known,
                (None, Some(written)) if !self.has_worked || written > seen_at => written,
                (None, _) => seen_at,
            };
            let reason = string_at(condition, "/reason");
            Refusal {
                is_pending: reason == "Pending",
                text: with_reason(reason, &string_at(condition, "/message")),
                since,
            }
        };
        let refusal = match answer {
            Answer::No(condition) => Some(refusal(condition)),
            Answer::Yes | Answer::Unknown => None,
        };
        let works = matches!(answer, Answer::Yes);
        let refused_at = refusal.as_ref().map(|own| own.since).or(self.refused_at);
        Self {
            has_worked: self.has_worked || works,
            refused_at: refused_at.filter(|_| !works),
            refusal,
        }
    }
}

fn parent_name((namespace, name): &NamespacedName) -> String {
    format!("{namespace}/{name}")
}

/// Reads one condition of `status`, unless it is about an earlier version of the object.
fn answer<'a>(object: &Value, status: &'a Value, name: &str) -> Answer<'a> {
    let generation = object["metadata"]["generation"].as_u64();
    let is_current = |condition: &Value| {
        let observed = condition["observedGeneration"].as_u64();
        observed.is_none() || observed >= generation
    };
    let mut conditions = array_at(status, "/conditions").iter();
    match conditions.find(|condition| condition["type"] == name && is_current(condition)) {
        Some(condition) if condition["status"] == "True" => Answer::Yes,
        Some(condition) if condition["status"] == "False" => Answer::No(condition),
        _ => Answer::Unknown,
    }
}

/// Returns the first refusal, or else the first approval.
fn worst<'a>(answers: impl IntoIterator<Item = Answer<'a>>) -> Answer<'a> {
    let rank = |answer: &Answer<'_>| match answer {
        Answer::No(_) => 0,
        Answer::Yes => 1,
        Answer::Unknown => 2,
    };
    let worst = answers.into_iter().min_by_key(rank);
    worst.unwrap_or(Answer::Unknown)
}

fn answers_of_listeners(gateway: &Value) -> BTreeMap<String, Answer<'_>> {
    let of_listener = |listener: &Value| {
        let mut all = array_at(gateway, "/status/listeners").iter();
        let status = all.find(|status| status["name"] == listener["name"]);
        let read = |name| answer(gateway, status.unwrap_or(&Value::Null), name);
        let own = match read("Programmed") {
            Answer::Yes => Answer::Yes,
            programmed => worst([read("Accepted"), read("ResolvedRefs"), programmed]),
        };
        (string_at(listener, "/name"), own)
    };
    let listeners = array_at(gateway, "/spec/listeners").iter();
    let mut answers: BTreeMap<_, _> = listeners.map(of_listener).collect();
    let whole = ["Accepted", "Programmed"].map(|name| answer(gateway, &gateway["status"], name));
    let whole = worst(whole);
    // Traefik refuses the whole Gateway for one invalid listener, but serves the others.
    let is_about_listeners = matches!(whole, Answer::No(why) if why["reason"] == "ListenersNotValid")
        && matches!(worst(answers.values().copied()), Answer::No(_));
    if !is_about_listeners {
        for own in answers.values_mut() {
            *own = worst([*own, whole]);
        }
    }
    answers
}

/// Returns whether each Gateway accepts a route, and whether its references are resolved.
fn answers_of_parents(route: &Value) -> (BTreeMap<String, Answer<'_>>, Answer<'_>) {
    let namespace = str_at(route, "/metadata/namespace").unwrap_or_default();
    let (mut answers, mut references) = (BTreeMap::new(), Answer::Unknown);
    for gateway in gateways_of(namespace, route) {
        let is_of_gateway =
            |parent: &Value| gateway_named(namespace, parent).as_ref() == Some(&gateway);
        // Controllers leave entries behind for parents that the route no longer names.
        let is_named = |status: &&Value| {
            let answered = &status["parentRef"];
            let mut parents = array_at(route, "/spec/parentRefs").iter();
            is_of_gateway(answered)
                && parents.any(|parent| {
                    is_of_gateway(parent) && parent["sectionName"] == answered["sectionName"]
                })
        };
        let mut accepted = Answer::Unknown;
        for status in array_at(route, "/status/parents").iter().filter(is_named) {
            // One listener that takes the route is enough.
            accepted = match (accepted, answer(route, status, "Accepted")) {
                (Answer::Yes, _) | (_, Answer::Yes) => Answer::Yes,
                (first, second) => worst([first, second]),
            };
            references = worst([references, answer(route, status, "ResolvedRefs")]);
        }
        answers.insert(parent_name(&gateway), accepted);
    }
    (answers, references)
}
