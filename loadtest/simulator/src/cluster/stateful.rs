//! The controller of `StatefulSet`s. It numbers the pods, creates each one after the previous ones
//! are ready, and updates them from the last to the first.

use super::SimCluster;
use super::pod::Pod;
use crate::objects::DeploymentView;
use crate::store::{ObjectKey, ObjectStore};
use serde_json::{Value, json};

fn pod_ordinal(pod: &Pod) -> u32 {
    pod.name
        .rsplit_once('-')
        .and_then(|(_, number)| number.parse().ok())
        .unwrap_or(u32::MAX)
}

/// Stores the pod template as a `ControllerRevision`. If one with this template exists, updates its
/// revision number instead.
pub(super) fn write_revision(store: &mut ObjectStore, set: &Value, hash: &str, revision: i64) {
    let Some(owner) = ObjectKey::from_object(set) else {
        return;
    };
    let name = format!("{}-{hash}", owner.name);
    let mut template = set["spec"]["template"].clone();
    template["$patch"] = json!("replace");
    let object = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision",
        "metadata": {"namespace": owner.namespace, "name": name, "ownerReferences": [{
            "apiVersion": "apps/v1", "kind": owner.kind, "name": owner.name,
            "uid": set["metadata"]["uid"], "controller": true,
        }]},
        "data": {"spec": {"template": template}},
        "revision": revision,
    });
    if let Err(error) = store
        .create(object.clone())
        .or_else(|_| store.replace(object))
    {
        tracing::error!(%error, name, "cannot write a ControllerRevision");
    }
}

impl SimCluster {
    pub(super) fn roll_out_stateful_set(&mut self, at: usize, set: &Value, view: &DeploymentView) {
        let service = &mut self.services[at];
        if service
            .deployment
            .as_ref()
            .is_none_or(|known| known.template_hash != view.template_hash)
        {
            service.revision += 1;
            write_revision(&mut self.store, set, &view.template_hash, service.revision);
        }
        service.deployment = Some(view.clone());
        let pods = &service.pods;
        let is_whole = pods.len() as u32 == view.replicas && pods.iter().all(Pod::is_ready);
        let strategy = &set["spec"]["updateStrategy"];
        let first_updated = if strategy["type"] == "OnDelete" {
            u64::MAX
        } else {
            strategy["rollingUpdate"]["partition"].as_u64().unwrap_or(0)
        };
        let surplus = pods.iter().filter(|pod| pod_ordinal(pod) >= view.replicas);
        // A pod that never becomes ready blocks the update, even an update that would replace this
        // pod.
        let outdated = pods
            .iter()
            .filter(|pod| u64::from(pod_ordinal(pod)) >= first_updated)
            .filter(|pod| is_whole && pod.template_hash != view.template_hash);
        if let Some(name) = surplus
            .chain(outdated)
            .max_by_key(|pod| pod_ordinal(pod))
            .map(|pod| pod.name.clone())
        {
            _ = self.store.delete(
                &ObjectKey::new("v1", "Pod", service.spec.namespace, &name),
                None,
            );
            service.pods.retain(|pod| pod.name != name);
            return;
        }
        let missing =
            (0..view.replicas).find(|wanted| pods.iter().all(|pod| pod_ordinal(pod) != *wanted));
        if let Some(missing) = missing.filter(|missing| {
            pods.iter()
                .filter(|pod| pod_ordinal(pod) < *missing)
                .all(Pod::is_ready)
        }) {
            let name = format!("{}-{missing}", service.spec.name);
            self.create_pod(at, view, &set["spec"]["template"], set, name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::emitters::MonitoringSetup;
    use crate::parameters::SimParameters;
    use picket_core::time::Timestamp;

    #[test]
    fn updates_pods_in_reverse_order() {
        let parameters = SimParameters {
            emitter: Some(MonitoringSetup::Every60s),
            ..SimParameters::default()
        };
        let mut cluster = SimCluster::new("east", 1, Timestamp(0), parameters);
        let at = cluster.service_index("stock").unwrap();
        let names = |cluster: &SimCluster| -> Vec<String> {
            cluster.services[at]
                .pods
                .iter()
                .map(|pod| pod.name.clone())
                .collect()
        };
        assert_eq!(
            names(&cluster),
            ["stock-0", "stock-1", "stock-2", "stock-3"]
        );
        let image = cluster.deploy_new_image(at);
        let mut replaced = Vec::new();
        for second in 1..=120 {
            cluster.advance(Timestamp(second * 1_000));
            assert!(
                cluster.services[at].ready_pod_count() >= 3,
                "too few ready pods at {second} s"
            );
            for pod in cluster.services[at]
                .pods
                .iter()
                .filter(|pod| pod.image == image)
            {
                if !replaced.contains(&pod.name) {
                    replaced.push(pod.name.clone());
                }
            }
        }
        assert_eq!(replaced, ["stock-3", "stock-2", "stock-1", "stock-0"]);
    }
}
