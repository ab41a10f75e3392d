//! Reads targets and their owners for the executor that writes through git.

use super::{ObjectExecutor, encode_snapshot};
use crate::client::objects::{Kind, VersionedStore};
use picket_core::ports::{PortResult, TargetInspector, TargetSnapshot};
use picket_core::proposal::Work;
use serde_json::{Value, json};

impl<O: VersionedStore> TargetInspector for ObjectExecutor<O> {
    async fn inspect(&self, work: &Work) -> PortResult<TargetSnapshot> {
        if let Some(step) = self.step_work(work)? {
            return step.inspect().await;
        }
        let (at, reading, _) = self.read_and_plan(work).await?;
        encode_snapshot(at, &reading)
    }

    async fn delivery_objects(&self) -> PortResult<Vec<Value>> {
        self.objects.delivery_objects().await
    }

    async fn workloads(&self) -> PortResult<Vec<Value>> {
        let named = self.allowed_namespaces.iter().map(|one| Some(one.as_str()));
        let scopes: Vec<_> = named
            .chain(self.allowed_namespaces.is_empty().then_some(None))
            .collect();
        let mut all = Vec::new();
        for kind in [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet] {
            for scope in &scopes {
                let listed = match self.objects.list(kind, *scope).await {
                    Err(error) if error.is_missing_permission() => continue,
                    listed => listed?,
                };
                for mut workload in listed {
                    // The items of a list have no kind.
                    workload["kind"] = json!(kind.as_str());
                    all.push(workload);
                }
            }
        }
        Ok(all)
    }
}
