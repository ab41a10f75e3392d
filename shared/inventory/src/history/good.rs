//! Follows which version of a workload, and of each object that belongs to it, last served well
//! (docs/concepts/restores.md). Each object has its own clock, so that one which is edited every few
//! minutes does not keep the others at old versions.

use super::History;
use super::kept::{self, ContentId, Kept};
use crate::wiring::subject_of;
use crate::{Inventory, Kind, ProblemSubject, Selectors};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A version that has served well for this long replaces any other, as a revision does for rollbacks.
const PROVEN_MS: i64 = 10 * 60_000;
/// Of a longer time between two looks, nothing is known.
const GAP_MS_MAX: i64 = 60_000;
/// A version that has not proven itself is given up after this much harm without a change. Until
/// then, the harm may come from an earlier write of the release that replaces it.
const HARMED_MS_MAX: i64 = 2 * 60_000;

/// How a workload does at one look.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Serving {
    /// All its pods are ready and up to date, and neither it nor a caller suffers.
    Well,
    /// Pods come or go, or harm would not be seen. The time does not count.
    Unsettled,
    /// It or a caller suffers, so the time begins anew.
    Harmed,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    Workload,
    Service,
    /// A ConfigMap as the cluster had it, which counts for programs that reload their files.
    StoredConfig,
    /// A ConfigMap as the pods found it when they started.
    LoadedConfig,
}

impl Role {
    const fn kind(self, of_workload: Kind) -> Kind {
        match self {
            Self::Workload => of_workload,
            Self::Service => Kind::Service,
            Self::StoredConfig | Self::LoadedConfig => Kind::ConfigMap,
        }
    }
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Served {
    /// `None` while the object does not belong to the workload.
    version: Option<ContentId>,
    /// At most [`PROVEN_MS`].
    ms: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Part {
    role: Role,
    name: String,
    good: Served,
    /// The version with which the workload runs now.
    trial: Served,
}

impl Part {
    fn follow(&mut self, version: Option<ContentId>, serving: Serving, elapsed_ms: i64) {
        if version != self.trial.version {
            // Of two versions that served well until a change, the one that did so longer is better.
            if self.trial.version.is_some() && self.trial.ms > self.good.ms {
                self.good = self.trial;
            }
            self.trial = Served { version, ms: 0 };
            return;
        }
        match serving {
            Serving::Well => self.trial.ms = (self.trial.ms + elapsed_ms).min(PROVEN_MS),
            Serving::Unsettled => {}
            Serving::Harmed => self.trial.ms = 0,
        }
        let has_rival = self.good.version.is_some() && self.good.version != version;
        if self.trial.ms == PROVEN_MS || (!has_rival && self.trial.ms > self.good.ms) {
            self.good = self.trial;
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct GoodState {
    parts: Vec<Part>,
    #[serde(skip)]
    harmed_ms: i64,
    /// True if no look can change it until an object of its namespace does.
    #[serde(skip)]
    is_settled: bool,
}

impl GoodState {
    fn follow(&mut self, mut versions: Versions, serving: Serving, elapsed_ms: i64) {
        for part in &mut self.parts {
            let version = versions.remove(&(part.role, part.name.clone()));
            part.follow(version, serving, elapsed_ms);
        }
        let new = versions.into_iter().map(|((role, name), id)| Part {
            role,
            name,
            good: Served::default(),
            trial: Served {
                version: Some(id),
                ms: 0,
            },
        });
        self.parts.extend(new);
        let is_changed = |part: &Part| {
            part.good
                .version
                .is_some_and(|id| Some(id) != part.trial.version)
        };
        match serving {
            Serving::Harmed if !self.parts.iter().any(is_changed) => self.harmed_ms += elapsed_ms,
            Serving::Unsettled => {}
            _ => self.harmed_ms = 0,
        }
        if self.harmed_ms >= HARMED_MS_MAX {
            for part in self.parts.iter_mut().filter(|it| it.good.ms < PROVEN_MS) {
                part.good = Served::default();
            }
        }
        self.parts
            .retain(|part| part.good.version.or(part.trial.version).is_some());
    }

    fn part(&self, role: Role, name: &str) -> Option<&Part> {
        let mut parts = self.parts.iter();
        parts.find(|part| part.role == role && part.name == name)
    }
}

type Versions = BTreeMap<(Role, String), ContentId>;

#[derive(Debug, Default)]
pub(super) struct GoodStates {
    pub by_workload: BTreeMap<ProblemSubject, GoodState>,
    noted_at: Option<Timestamp>,
}

impl GoodStates {
    pub fn unsettle(&mut self, namespace: &str) {
        let first = ProblemSubject::new("", &(namespace.to_owned(), String::new()));
        let states = self.by_workload.range_mut(first..);
        for (_, state) in states.take_while(|(workload, _)| workload.namespace == namespace) {
            state.is_settled = false;
        }
    }
}

/// What one look finds about a workload that is not settled.
struct Look {
    workload: ProblemSubject,
    kind: Kind,
    serving: Serving,
    services: Vec<String>,
    config_maps: BTreeSet<String>,
    /// The latest time since which all containers of a ready pod have run.
    loaded_at: Option<Timestamp>,
}

impl Inventory {
    /// Records how the workloads do. Call it every few seconds.
    pub fn note_serving(&mut self, workloads: &[(&ServiceId, Serving)], now: Timestamp) {
        let previous = self.history.good.noted_at.replace(now);
        let elapsed_ms = previous.map_or(0, |at| now.since_ms(at).clamp(0, GAP_MS_MAX));
        for look in self.looks(workloads) {
            self.history.follow_look(look, elapsed_ms);
        }
    }

    fn looks(&self, workloads: &[(&ServiceId, Serving)]) -> Vec<Look> {
        let (history, objects) = (&self.history, self.history.objects());
        let mut open = Vec::new();
        for &(id, serving) in workloads {
            let workload = subject_of(id);
            let state = history.good.by_workload.get(&workload);
            if !state.is_some_and(|state| state.is_settled)
                && let Some(kind) = Kind::from_name(&workload.kind)
                && kept::KINDS.contains(&kind)
                && let Some(object) = objects.get(kind, &workload.namespace, &workload.name)
            {
                open.push((id, serving, object));
            }
        }
        let namespaces: BTreeSet<_> = open.iter().map(|(id, ..)| id.namespace.as_str()).collect();
        let services = namespaces.iter().flat_map(|namespace| {
            let services = objects.in_namespace(Kind::Service, namespace);
            services.filter_map(|service| {
                let selector = service.fields["spec"].get("selector")?;
                let selects = !selector.as_object()?.is_empty();
                selects.then_some((service.namespace.as_str(), selector, &service.name))
            })
        });
        let services = Selectors::of_labels(services);
        let is_read = |namespace: &str| history.config_map_namespaces.contains(namespace);
        let mut loaded_at = BTreeMap::new();
        for ((namespace, _), pod) in &self.pods {
            if is_read(namespace) && namespaces.contains(namespace.as_str()) && pod.is_ready() {
                let containers = pod.containers.iter().filter(|container| !container.is_init);
                let first = containers.filter_map(|it| it.changed_at()).min();
                let latest: &mut Timestamp = loaded_at
                    .entry(self.workload_of(namespace, pod))
                    .or_default();
                *latest = first.unwrap_or(pod.created).max(*latest);
            }
        }
        let look = |(id, serving, object): (&ServiceId, Serving, &crate::Object)| {
            let labels = &object.fields["spec"]["template"]["metadata"]["labels"];
            let selecting = services.matching(&id.namespace, labels).into_iter();
            let workload = object.subject();
            Look {
                kind: object.kind,
                serving,
                services: selecting.map(|name| (*name).clone()).collect(),
                config_maps: self.config_maps_of(id),
                loaded_at: loaded_at.get(&workload).copied(),
                workload,
            }
        };
        open.into_iter().map(look).collect()
    }
}

impl History {
    fn follow_look(&mut self, look: Look, elapsed_ms: i64) {
        let Look { workload, kind, .. } = &look;
        let namespace = workload.namespace.as_str();
        let mut state = self.good.by_workload.remove(workload).unwrap_or_default();
        let members = std::iter::once((Role::Workload, &workload.name))
            .chain(look.services.iter().map(|name| (Role::Service, name)))
            .chain(
                look.config_maps
                    .iter()
                    .map(|name| (Role::StoredConfig, name)),
            );
        let mut versions = Versions::new();
        for (role, name) in members {
            let id = self.keep(role.kind(*kind), namespace, name);
            versions.extend(id.map(|id| ((role, name.clone()), id)));
        }
        let mut awaits_start = false;
        for name in &look.config_maps {
            let current = self.content(Kind::ConfigMap, namespace, name);
            let part = state.part(Role::LoadedConfig, name);
            let earlier = part.and_then(|part| part.trial.version);
            let replaced_at = match current {
                Some(content) => Some(content.since),
                None => earlier.and_then(|id| self.kept.by_id.get(&id)?.until),
            };
            let current = current.map(|content| content.id);
            let is_loaded = replaced_at.is_some_and(|at| look.loaded_at >= Some(at));
            let loaded = if is_loaded { current } else { earlier };
            awaits_start |= loaded != current;
            versions.extend(loaded.map(|id| ((Role::LoadedConfig, name.clone()), id)));
        }
        state.follow(versions, look.serving, elapsed_ms);
        let is_proven = |part: &Part| part.good.ms == PROVEN_MS && part.good == part.trial;
        state.is_settled =
            !awaits_start && !state.parts.is_empty() && state.parts.iter().all(is_proven);
        self.good.by_workload.insert(look.workload, state);
    }

    /// Returns the good versions of a workload and its objects.
    pub(crate) fn good_versions(&self, workload: &ProblemSubject) -> Vec<(Role, &Kept)> {
        let state = self.good.by_workload.get(workload);
        let parts = state.into_iter().flat_map(|state| &state.parts);
        parts
            .filter_map(|part| Some((part.role, self.kept.by_id.get(&part.good.version?)?)))
            .collect()
    }

    pub(super) fn tidy_good_states(&mut self, now: Timestamp) {
        let parts = self.good.by_workload.values().flat_map(|it| &it.parts);
        let needed = parts.flat_map(|part| [part.good.version, part.trial.version]);
        self.kept.tidy(&needed.flatten().collect(), now);
        let (kept, objects) = (&self.kept.by_id, &self.objects);
        self.good.by_workload.retain(|workload, state| {
            for part in &mut state.parts {
                for served in [&mut part.good, &mut part.trial] {
                    if served.version.is_some_and(|id| !kept.contains_key(&id)) {
                        *served = Served::default();
                    }
                }
            }
            let own = state.part(Role::Workload, &workload.name);
            let exists = |kind| objects.get(kind, &workload.namespace, &workload.name);
            own.is_some_and(|part| part.good.version.is_some())
                || Kind::from_name(&workload.kind).and_then(exists).is_some()
        });
    }
}
