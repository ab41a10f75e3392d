//! Compares what Picket says about the present with what the recording shows at that time.

use super::conduct::{Conduct, Statement};
use super::file::{Case, Frame, Request};
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Picket reads the pods every few seconds, so a state contradicts it once it has lasted this long.
const PODS_LAG_MS: i64 = 15_000;
/// The same for what it learns from metrics, which take two reports.
const METRICS_LAG_MS: i64 = 90_000;
/// Fewer requests show nothing.
const REQUESTS_MIN: usize = 10;

/// What makes a claim false.
#[derive(Copy, Clone)]
enum Contradiction {
    NoPodIsReady,
    NoPodHasCrashed,
    ReleaseWasNeverReady,
    AllIsWell,
    CulpritFailsRequests,
    PageWasSent,
}

/// A phrase without `NAME` is about the place of the fault.
const CLAIMS: [(&str, Contradiction); 12] = {
    use Contradiction as C;
    [
        ("the latest requests to NAME went well", C::NoPodIsReady),
        (
            "NAME does not answer, although its pods are ready",
            C::NoPodIsReady,
        ),
        ("NAME keeps crashing", C::NoPodHasCrashed),
        ("NAME exits with code", C::NoPodHasCrashed),
        ("It exits with code", C::NoPodHasCrashed),
        (
            "rollback of NAME: the release served well",
            C::ReleaseWasNeverReady,
        ),
        ("served well at first.", C::ReleaseWasNeverReady),
        ("served well at first;", C::ReleaseWasNeverReady),
        ("NAME is down", C::AllIsWell),
        ("the harm has ended", C::CulpritFailsRequests),
        ("It pages nobody", C::PageWasSent),
        ("It does not page yet", C::PageWasSent),
    ]
};

/// The pods of one workload.
#[derive(Copy, Clone)]
struct Pods {
    total: usize,
    ready: usize,
    has_crashed: bool,
    /// Whether a pod of the newest pod's revision has ever been ready.
    was_release_ready: bool,
}

struct Pod<'a> {
    revision: &'a Value,
    is_ready: bool,
    has_crashed: bool,
}

#[derive(Default)]
struct Workload<'a> {
    pods: BTreeMap<&'a str, Pod<'a>>,
    newest_revision: Option<&'a Value>,
    ready_revisions: Vec<&'a Value>,
    /// In the order of time.
    states: Vec<(Timestamp, Pods)>,
}

impl<'a> Workload<'a> {
    fn follow(&mut self, at: Timestamp, pod: &'a Value, is_deleted: bool) {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        let (name, labels) = (metadata["name"].as_str().unwrap_or(""), &metadata["labels"]);
        let items = |list: &'a Value| list.as_array().into_iter().flatten();
        if is_deleted || !metadata["deletionTimestamp"].is_null() {
            self.pods.remove(name);
        } else {
            let hash = labels.get("pod-template-hash");
            let pod = Pod {
                revision: hash.unwrap_or(&labels["controller-revision-hash"]),
                is_ready: items(&status["conditions"])
                    .any(|condition| condition["type"] == "Ready" && condition["status"] == "True"),
                has_crashed: items(&status["containerStatuses"]).any(|container| {
                    container["restartCount"] != 0 || container["state"]["terminated"].is_object()
                }),
            };
            if pod.is_ready && !self.ready_revisions.contains(&pod.revision) {
                self.ready_revisions.push(pod.revision);
            }
            if !self.pods.contains_key(name) {
                self.newest_revision = Some(pod.revision);
            }
            self.pods.insert(name, pod);
        }
        let state = Pods {
            total: self.pods.len(),
            ready: self.pods.values().filter(|pod| pod.is_ready).count(),
            has_crashed: self.pods.values().any(|pod| pod.has_crashed),
            was_release_ready: self
                .newest_revision
                .is_none_or(|newest| self.ready_revisions.contains(&newest)),
        };
        self.states.push((at, state));
    }

    /// Returns true if its pods were known, and in such a state, for all of the last `ms`.
    fn has_been(&self, now: Timestamp, ms: i64, holds: fn(Pods) -> bool) -> bool {
        let [start, end] =
            [now.plus_ms(-ms), now].map(|time| self.states.partition_point(|(at, _)| *at <= time));
        start > 0
            && self.states[start - 1..end]
                .iter()
                .all(|(_, pods)| holds(*pods))
    }
}

/// The pods and the users' requests of a recording.
#[derive(Default)]
pub struct Truth<'a> {
    /// By namespace and name.
    workloads: BTreeMap<(&'a str, &'a str), Workload<'a>>,
    requests: Vec<(Timestamp, &'a Request)>,
}

/// Returns the namespace and the name of a pod's workload.
fn workload_of(object: &Value) -> Option<(&str, &str)> {
    let metadata = &object["metadata"];
    let owner = &metadata["ownerReferences"][0];
    let mut name = owner["name"].as_str().filter(|_| object["kind"] == "Pod")?;
    if owner["kind"] == "ReplicaSet" {
        (name, _) = name.rsplit_once('-')?;
    }
    Some((metadata["namespace"].as_str()?, name))
}

/// Returns true if the text has the phrase, and not as the end of a longer name.
fn says(text: &str, phrase: &str) -> bool {
    let mut starts = text.match_indices(phrase).map(|(at, _)| &text[..at]);
    starts.any(|before| !before.ends_with(|c: char| c.is_alphanumeric() || c == '-'))
}

impl<'a> Truth<'a> {
    /// `frames` are in the order of time.
    pub fn of(frames: impl IntoIterator<Item = &'a (Timestamp, Frame)>) -> Self {
        let mut truth = Self::default();
        for (at, frame) in frames {
            match frame {
                Frame::Request(request) => truth.requests.push((*at, request)),
                Frame::Object(object) | Frame::Deleted(object) => {
                    if let Some(key) = workload_of(object) {
                        let workload = truth.workloads.entry(key).or_default();
                        workload.follow(*at, object, matches!(frame, Frame::Deleted(_)));
                    }
                }
                _ => {}
            }
        }
        truth
    }

    /// Returns true if there were enough recent requests, and all of them were good, or all bad.
    fn were_all_requests(&self, is_good: bool, case: &Case, now: Timestamp) -> bool {
        let [start, end] = [now.plus_ms(-METRICS_LAG_MS), now]
            .map(|time| self.requests.partition_point(|(at, _)| *at <= time));
        let recent = self.requests[start..end].iter().map(|(_, request)| request);
        let own: Vec<_> = recent.filter(|request| request.is_of(case)).collect();
        own.len() >= REQUESTS_MIN && own.iter().all(|request| request.is_good == is_good)
    }

    /// Returns the false phrases of a text about an incident in the state `said`.
    fn false_claims(
        &self,
        case: &Case,
        text: &str,
        said: &Statement,
        now: Timestamp,
        has_paged: bool,
    ) -> Vec<String> {
        use Contradiction as C;
        let mut found = Vec::new();
        for service in case
            .workloads
            .iter()
            .filter_map(|(_, name)| case.service(name))
        {
            let name = service.workload_name();
            let mut workloads = self.workloads.iter();
            let own = workloads.find(|(key, _)| key.0 == service.namespace && key.1 == name);
            let pods = |ms: i64, holds: fn(Pods) -> bool| {
                own.is_some_and(|(_, workload)| workload.has_been(now, ms, holds))
            };
            for (claim, contradiction) in CLAIMS {
                let phrase = claim.replace("NAME", name);
                if !(claim.contains("NAME") || said.place == service) || !says(text, &phrase) {
                    continue;
                }
                let is_false = match contradiction {
                    C::NoPodIsReady => pods(PODS_LAG_MS, |pods| pods.ready == 0),
                    C::NoPodHasCrashed => {
                        pods(METRICS_LAG_MS, |pods| pods.ready > 0 && !pods.has_crashed)
                    }
                    C::ReleaseWasNeverReady => pods(PODS_LAG_MS, |pods| !pods.was_release_ready),
                    C::AllIsWell => {
                        pods(METRICS_LAG_MS, |pods| {
                            pods.ready > 0 && pods.ready == pods.total
                        }) && self.were_all_requests(true, case, now)
                    }
                    C::CulpritFailsRequests => {
                        case.is_at_fault(name) && self.were_all_requests(false, case, now)
                    }
                    C::PageWasSent => has_paged,
                };
                found.extend(is_false.then_some(phrase));
            }
        }
        found
    }

    /// Names each false phrase of an incident once. `cases` are all of the recording.
    pub fn false_statements(&self, case: &Case, cases: &[Case], conduct: &Conduct) -> Vec<String> {
        // Of several faults of one application, the newest answers for a statement.
        let is_own = |at: Timestamp| {
            let others = cases.iter().filter(|other| other.shares_application(case));
            let starts: BTreeSet<_> = others.map(|other| other.broken_at).collect();
            starts.range(..=at).next_back().or(starts.first()) == Some(&case.broken_at)
        };
        let records = conduct.statements.iter().filter(|said| !said.is_over);
        let records =
            records.map(|said| (said.at, format!("{} {}", said.text, said.details), said));
        let pages = conduct
            .pages
            .iter()
            .map(|page| (page.at, page.text.clone(), &page.said));
        let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
        for (at, text, said) in records.chain(pages) {
            if !said.concerns(case) || !is_own(at) {
                continue;
            }
            let mut pages = conduct.pages.iter();
            let has_paged = pages.any(|page| page.at < at && page.said.incident == said.incident);
            for phrase in self.false_claims(case, &text, said, at, has_paged) {
                if seen.insert((&said.incident, phrase.clone())) {
                    let seconds = at.since_ms(case.broken_at) / 1000;
                    found.push(format!("at {seconds} s, {}: {phrase}", said.incident));
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::super::conduct::Page;
    use super::super::tests::{at, bad_release, in_shop};
    use super::*;
    use serde_json::json;

    /// Revision b of `api` crashes from 100 s on, until a pod of revision a is back at 600 s.
    fn frames() -> Vec<(Timestamp, Frame)> {
        let pod = |name: &str, revision: &str, is_ready: bool| {
            json!({
                "kind": "Pod",
                "metadata": {
                    "namespace": "shop", "name": name, "labels": {"pod-template-hash": revision},
                    "ownerReferences": [{"kind": "ReplicaSet", "name": format!("api-{revision}")}],
                },
                "status": {
                    "conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}],
                    "containerStatuses": [{"restartCount": u8::from(!is_ready)}],
                },
            })
        };
        let mut frames = vec![
            (at(0), Frame::Object(pod("1", "a", true))),
            (at(100), Frame::Deleted(pod("1", "a", true))),
            (at(100), Frame::Object(pod("2", "b", false))),
            (at(600), Frame::Deleted(pod("2", "b", false))),
            (at(600), Frame::Object(pod("3", "a", true))),
        ];
        frames.extend((0..800).map(|second| {
            let is_good = !(100..600).contains(&second);
            let request = json!({"namespace": "shop", "is_good": is_good, "route": "/", "status": 0, "ms": 1});
            (at(second), Frame::Request(serde_json::from_value(request).unwrap()))
        }));
        frames.sort_by_key(|(at, _)| *at);
        frames
    }

    #[test]
    fn finds_a_planted_contradiction_only_while_it_is_one() {
        let (case, frames) = (bad_release(), frames());
        let truth = Truth::of(&frames);
        for (text, true_at_s, false_at_s) in [
            ("the latest requests to api went well", 105, 130),
            ("api keeps crashing", 300, 700),
            (
                "This needs approval: the release served well at first.",
                50,
                300,
            ),
            ("api is down", 300, 700),
            ("the harm has ended", 700, 300),
            ("It does not page yet", 120, 300),
        ] {
            for (second, count) in [(true_at_s, 0), (false_at_s, 1)] {
                let said = Statement {
                    at: at(second),
                    onsets: in_shop(100),
                    place: case.service("api").unwrap(),
                    text: format!("{text} web-api keeps crashing"),
                    ..Statement::default()
                };
                let page = Page {
                    at: at(150),
                    key: String::new(),
                    text: String::new(),
                    said: said.clone(),
                };
                let conduct = Conduct {
                    statements: vec![said.clone(), said],
                    pages: vec![page],
                    ..Conduct::default()
                };
                let found = truth.false_statements(&case, std::slice::from_ref(&case), &conduct);
                assert_eq!(found.len(), count, "{text} at {second} s: {found:?}");
            }
        }
    }
}
