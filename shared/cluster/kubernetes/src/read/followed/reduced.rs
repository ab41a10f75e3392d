//! Keeps the reduced objects that checks read, and watches further kinds once they are asked for.

use super::{QUEUED_UPDATES_MAX, is_always_watched};
use crate::ClusterWatcher;
use picket_inventory::published::{ObjectSource, ObjectTexts};
use picket_inventory::{InventoryUpdate, Kind, KindAccess, NamespacedName, reduce};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The maximum number of deleted reports that are kept, of each kind.
const EXPIRED_REPORTS_MAX: usize = 1000;

/// The objects of the kinds in [`Kind::FOR_CHECKS`]. The observer's own kinds are kept from the
/// start, so that a request for one needs no second watch.
#[derive(Debug)]
pub(super) struct ReducedObjects {
    /// The namespaces that the observer reads; empty for all.
    namespaces: Vec<String>,
    kinds: BTreeMap<Kind, Mutex<KindState>>,
}

#[derive(Debug, Default)]
struct KindState {
    objects: Arc<ObjectTexts>,
    /// The state of each watch, by its namespace.
    access: BTreeMap<Option<String>, KindAccess>,
    /// The deleted reports that are still in `objects`, oldest first, each with its image.
    expired: VecDeque<(NamespacedName, String)>,
}

impl ReducedObjects {
    pub fn new(namespaces: &[String]) -> Self {
        Self {
            namespaces: namespaces.to_vec(),
            kinds: Kind::FOR_CHECKS.map(|kind| (kind, Mutex::default())).into(),
        }
    }

    pub fn apply_update(&self, update: &InventoryUpdate) {
        match update {
            InventoryUpdate::Put { kind, objects } => {
                for (key, text) in objects.iter().filter_map(|o| self.reduce(*kind, o)) {
                    self.with_kind(*kind, |state| state.put(key, text));
                }
            }
            // Trivy Operator deletes each report after a day, and the next scan may be late or fail.
            InventoryUpdate::Removed {
                kind: kind @ (Kind::VulnerabilityReport | Kind::ExposedSecretReport),
                key,
            } => {
                self.with_kind(*kind, |state| state.expire(key));
            }
            InventoryUpdate::Removed { kind, key } => {
                self.with_kind(*kind, |state| Arc::make_mut(&mut state.objects).remove(key));
            }
            InventoryUpdate::EndOfList {
                kind,
                namespace,
                listed,
            } => {
                self.with_kind(*kind, |state| {
                    let stays = |key: &NamespacedName| {
                        namespace.as_ref().is_some_and(|name| key.0 != *name)
                            || listed.contains(key)
                            || state.expired.iter().any(|(kept, _)| kept == key)
                    };
                    if !state.objects.keys().all(stays) {
                        Arc::make_mut(&mut state.objects).retain(|key, _| stays(key));
                    }
                });
            }
            InventoryUpdate::Access {
                kind,
                namespace,
                access,
            } => {
                self.with_kind(*kind, |state| {
                    if *access == KindAccess::NotServed {
                        state.forget_expired(|_| true);
                    }
                    state.access.insert(namespace.clone(), access.clone())
                });
            }
            InventoryUpdate::Current { .. } => {}
        }
    }

    fn reduce(&self, kind: Kind, object: &Value) -> Option<(NamespacedName, String)> {
        let object = reduce(kind, object)?;
        let is_unread = object.is_other_namespace(&self.namespaces);
        (!is_unread).then(|| ((object.namespace, object.name), object.fields.to_string()))
    }

    fn with_kind<T>(&self, kind: Kind, use_it: impl FnOnce(&mut KindState) -> T) -> Option<T> {
        let state = self.kinds.get(&kind)?;
        Some(use_it(
            &mut state.lock().unwrap_or_else(PoisonError::into_inner),
        ))
    }

    fn objects(&self, kind: Kind) -> Result<Arc<ObjectTexts>, String> {
        let read = |state: &mut KindState| {
            if self.namespaces.is_empty() || !kind.is_namespaced() {
                state.check_watch(kind, None)?;
            } else {
                let mut namespaces = self.namespaces.iter();
                namespaces.try_for_each(|name| state.check_watch(kind, Some(name.clone())))?;
            }
            Ok(state.objects.clone())
        };
        self.with_kind(kind, read)
            .unwrap_or_else(|| Err(format!("checks may not read {}", kind.plural())))
    }
}

fn image_of(report: &str) -> String {
    let fields: Value = serde_json::from_str(report).unwrap_or_default();
    fields["image"].as_str().unwrap_or_default().to_owned()
}

impl KindState {
    fn forget_expired(&mut self, is_outdated: impl Fn(&(NamespacedName, String)) -> bool) {
        self.expired.retain(|one| {
            let is_outdated = is_outdated(one);
            if is_outdated {
                Arc::make_mut(&mut self.objects).remove(&one.0);
            }
            !is_outdated
        });
    }

    fn expire(&mut self, key: &NamespacedName) {
        let Some(image) = self.objects.get(key).map(|text| image_of(text)) else {
            return;
        };
        let oldest = self
            .expired
            .front()
            .filter(|_| self.expired.len() >= EXPIRED_REPORTS_MAX)
            .cloned();
        self.forget_expired(|one| one.1 == image || Some(one) == oldest.as_ref());
        self.expired.push_back((key.clone(), image));
    }

    fn put(&mut self, key: NamespacedName, text: String) {
        if !self.expired.is_empty() {
            let image = image_of(&text);
            self.forget_expired(|one| one.0 == key || one.1 == image);
        }
        // The kind was just installed, and the rest of its first list is still to come.
        self.access
            .retain(|_, access| *access != KindAccess::NotServed);
        if self.objects.get(&key).is_none_or(|known| **known != text) {
            Arc::make_mut(&mut self.objects).insert(key, text.into());
        }
    }

    /// Returns why the watch of this namespace may have missed objects.
    fn check_watch(&self, kind: Kind, namespace: Option<String>) -> Result<(), String> {
        let what = match &namespace {
            Some(namespace) => format!("{} in {namespace}", kind.plural()),
            None => kind.plural().to_owned(),
        };
        match self.access.get(&namespace) {
            Some(KindAccess::Watched | KindAccess::Listed) => Ok(()),
            Some(KindAccess::NotServed) if kind.is_optional() => Ok(()),
            // Every cluster has the other kinds, so the answer may be that of a proxy.
            Some(KindAccess::NotServed) => Err(format!("the API server does not serve {what}")),
            Some(KindAccess::Refused) => Err(format!(
                "the observer may not list {what}; deploy/kubernetes/rbac.yaml has the permission"
            )),
            Some(KindAccess::Lost { why }) => {
                Err(format!("the observer cannot read {what}: {why}"))
            }
            None => Err(format!("the observer has not listed {what} yet")),
        }
    }
}

/// Gives out the reduced objects, and starts the watch of a kind when it is first asked for.
pub(super) struct WatchedObjects {
    reduced: Arc<ReducedObjects>,
    /// `None` if all changes arrive through a `ChangeSink`.
    watcher: Option<ClusterWatcher>,
    watches: Mutex<BTreeMap<Kind, JoinSet<()>>>,
}

impl WatchedObjects {
    pub fn new(reduced: Arc<ReducedObjects>, watcher: Option<ClusterWatcher>) -> Self {
        Self {
            reduced,
            watcher,
            watches: Mutex::default(),
        }
    }

    /// The updates have a queue of their own, so that a long list does not delay those for facts.
    fn start_watch(&self, watcher: &ClusterWatcher, kind: Kind) -> JoinSet<()> {
        let (sender, mut updates) = mpsc::channel(QUEUED_UPDATES_MAX);
        let mut tasks = watcher.start(&[kind], &sender);
        let reduced = self.reduced.clone();
        tasks.spawn(async move {
            while let Some(update) = updates.recv().await {
                reduced.apply_update(&update);
            }
        });
        tasks
    }
}

impl ObjectSource for WatchedObjects {
    fn objects(&self, kind: Kind) -> Result<Arc<ObjectTexts>, String> {
        if let Some(watcher) = &self.watcher
            && Kind::FOR_CHECKS.contains(&kind)
            && !is_always_watched(kind)
        {
            let mut watches = self.watches.lock().unwrap_or_else(PoisonError::into_inner);
            watches
                .entry(kind)
                .or_insert_with(|| self.start_watch(watcher, kind));
        }
        self.reduced.objects(kind)
    }

    fn has_all_namespaces(&self) -> bool {
        self.reduced.namespaces.is_empty()
    }
}

impl std::fmt::Debug for WatchedObjects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WatchedObjects").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WatchingReader;
    use crate::tests::conformance::TestCluster as _;
    use crate::tests::server_tests::{SimulatedServer, forbidden};
    use axum::http::StatusCode;
    use axum::response::IntoResponse as _;
    use picket_core::ports::ClusterReader as _;
    use picket_core::time::Timestamp;
    use picket_test_kit::eventually;
    use serde_json::json;

    #[test]
    fn deleted_report_stays_until_its_image_is_scanned_again() {
        let (reduced, kind) = (ReducedObjects::new(&[]), Kind::VulnerabilityReport);
        let scan = |name| {
            let report = json!({"metadata": {"namespace": "shop", "name": name}, "report": {"artifact": {"repository": "cart", "tag": "1"}}});
            reduced.apply_update(&InventoryUpdate::Put {
                kind,
                objects: vec![report],
            });
        };
        let names = || {
            reduced.with_kind(kind, |state| {
                Vec::from_iter(state.objects.keys().map(|key| key.1.clone()))
            })
        };
        scan("first");
        reduced.apply_update(&InventoryUpdate::Removed {
            kind,
            key: ("shop".into(), "first".into()),
        });
        reduced.apply_update(&InventoryUpdate::EndOfList {
            kind,
            namespace: None,
            listed: Default::default(),
        });
        assert_eq!(names().unwrap(), ["first"]);
        scan("second");
        assert_eq!(names().unwrap(), ["second"]);
    }

    fn put(reduced: &ReducedObjects, kind: Kind, metadata: Value) {
        let objects = vec![json!({"metadata": metadata})];
        reduced.apply_update(&InventoryUpdate::Put { kind, objects });
    }

    fn report(reduced: &ReducedObjects, kind: Kind, namespace: Option<&str>, access: KindAccess) {
        reduced.apply_update(&InventoryUpdate::Access {
            kind,
            namespace: namespace.map(Into::into),
            access,
        });
    }

    #[tokio::test]
    async fn follows_kinds_on_request_and_a_forbidden_one_affects_nothing_else() {
        let server = SimulatedServer::new().intercepting(|request| {
            let path = request.uri().path();
            // Argo Rollouts is not installed, and the role does not mention it.
            if path == "/apis/argoproj.io/v1alpha1" {
                return Some(StatusCode::NOT_FOUND.into_response());
            }
            (path.ends_with("/roles") || path.ends_with("/rollouts")).then(|| forbidden("roles"))
        });
        let reader =
            WatchingReader::new(server.reader()).with_problem_finders(vec![|_, _| Vec::new()]);
        let source = reader.object_source();
        let count = |kind| source.objects(kind).map(|objects| objects.len());
        eventually("every kind is known", async || {
            count(Kind::ServiceAccount) == Ok(0)
                && count(Kind::Rollout) == Ok(0)
                && count(Kind::Role).unwrap_err().contains("may not list")
                && reader.problems(Timestamp(0)).await.is_some()
        })
        .await;
        let metadata = json!({"namespace": "shop", "name": "cart"});
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata});
        server.put_external(account);
        let is_seen = async || count(Kind::ServiceAccount) == Ok(1);
        eventually("the account is seen", is_seen).await;
        let services = reader.read(&BTreeMap::new(), &[].into()).await.unwrap();
        assert!(!services.is_empty() && count(Kind::Deployment).unwrap() > 0);
    }

    #[test]
    fn kind_is_known_only_while_every_namespace_is_read() {
        let reduced = ReducedObjects::new(&["a".into(), "b".into()]);
        let count = |kind| reduced.objects(kind).map(|objects| objects.len());
        put(&reduced, Kind::Role, json!({"namespace": "a", "name": "x"}));
        report(&reduced, Kind::Role, Some("a"), KindAccess::Watched);
        assert!(count(Kind::Role).unwrap_err().contains("roles in b yet"));
        let lost = KindAccess::Lost { why: "down".into() };
        for (access, expected) in [
            (KindAccess::Refused, None),
            (KindAccess::NotServed, None),
            (KindAccess::Listed, Some(1)),
            (lost, None),
        ] {
            report(&reduced, Kind::Role, Some("b"), access);
            assert_eq!(count(Kind::Role).ok(), expected);
        }
        put(&reduced, Kind::Namespace, json!({"name": "a"}));
        put(&reduced, Kind::Namespace, json!({"name": "unread"}));
        report(&reduced, Kind::Namespace, None, KindAccess::Watched);
        assert_eq!(count(Kind::Namespace), Ok(1));
    }

    #[test]
    fn kind_that_is_not_served_is_empty_until_its_first_list_begins() {
        let (reduced, kind) = (ReducedObjects::new(&[]), Kind::Rollout);
        report(&reduced, kind, None, KindAccess::NotServed);
        assert_eq!(reduced.objects(kind), Ok(Arc::default()));
        put(&reduced, kind, json!({"namespace": "a", "name": "x"}));
        assert!(reduced.objects(kind).is_err());
    }

    #[test]
    fn only_changes_that_checks_can_see_replace_the_list() {
        let (reduced, kind) = (ReducedObjects::new(&[]), Kind::Node);
        put(&reduced, kind, json!({"name": "n", "resourceVersion": "1"}));
        report(&reduced, kind, None, KindAccess::Watched);
        let before = reduced.objects(kind).unwrap();
        put(&reduced, kind, json!({"name": "n", "resourceVersion": "2"}));
        assert!(Arc::ptr_eq(&before, &reduced.objects(kind).unwrap()));
        reduced.apply_update(&InventoryUpdate::EndOfList {
            kind,
            namespace: None,
            listed: [].into(),
        });
        assert_eq!(reduced.objects(kind), Ok(Arc::default()));
    }
}
