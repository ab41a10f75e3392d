//! An agent pool or scale set with an action to execute.

use super::arm::{MockAzureApi, instance_count};
use crate::gate::TestClock;
use picket_clouds::{
    AzureCredentialsFrom, AzureEndpoints, AzureSettings, CloudExecutor, CloudSettings, CloudTarget,
};
use picket_core::proposal::Work;
use picket_executor_conformance::{ExecutorFixture, cart_action, scale};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const SUBSCRIPTION: &str = "00000000-0000-0000-0000-000000000001";

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    AksPool,
    Vmss,
}

pub const RESOURCE_KINDS: [ResourceKind; 2] = [ResourceKind::AksPool, ResourceKind::Vmss];

pub struct Fixture {
    pub arm: Arc<MockAzureApi>,
    pub kind: ResourceKind,
    pub clock: TestClock,
    pub secrets: tempfile::TempDir,
    external_changes: AtomicU64,
}

impl Fixture {
    pub async fn new(kind: ResourceKind) -> Self {
        let secrets = tempfile::tempdir().unwrap();
        std::fs::write(secrets.path().join("token"), "hush\n").unwrap();
        let fixture = Self {
            arm: MockAzureApi::start().await,
            kind,
            clock: TestClock::at(1_800_000_000),
            secrets,
            external_changes: AtomicU64::new(0),
        };
        let body = match kind {
            ResourceKind::AksPool => {
                json!({"id": fixture.path(), "name": "apps", "properties": {"count": 3, "vmSize": "Standard_D4s_v5", "mode": "User",
                "type": "VirtualMachineScaleSets", "enableAutoScaling": false, "provisioningState": "Succeeded",
                "powerState": {"code": "Running"}, "tags": {"owner": "shop"}}})
            }
            ResourceKind::Vmss => {
                json!({"id": fixture.path(), "name": "batch", "location": "westeurope", "tags": {"owner": "shop"},
                "sku": {"name": "Standard_D4s_v5", "tier": "Standard", "capacity": 3}, "properties": {"provisioningState": "Succeeded"}})
            }
        };
        fixture.arm.put(&fixture.path(), body);
        fixture
    }

    pub fn path(&self) -> String {
        let group = format!("/subscriptions/{SUBSCRIPTION}/resourceGroups/shop/providers");
        match self.kind {
            ResourceKind::AksPool => {
                format!("{group}/Microsoft.ContainerService/managedClusters/east/agentPools/apps")
            }
            ResourceKind::Vmss => {
                format!("{group}/Microsoft.Compute/virtualMachineScaleSets/batch")
            }
        }
    }

    pub fn settings(&self) -> CloudSettings {
        let (subscription, resource_group) = (SUBSCRIPTION.to_owned(), "shop".to_owned());
        let target = match self.kind {
            ResourceKind::AksPool => CloudTarget::AksPool {
                subscription,
                resource_group,
                cluster: "east".into(),
                pool: "apps".into(),
            },
            ResourceKind::Vmss => CloudTarget::Vmss {
                subscription,
                resource_group,
                name: "batch".into(),
            },
        };
        let token_file = self.secrets.path().join("token");
        let credentials = AzureCredentialsFrom::WorkloadIdentity {
            tenant: "tenant".into(),
            client: "client".into(),
            token_file,
        };
        let url = self.arm.url.clone();
        let endpoints = AzureEndpoints {
            management: url.clone(),
            login: url.clone(),
            instance_metadata: url,
        };
        CloudSettings {
            targets: [("shop/cart".to_owned(), target)].into(),
            azure: AzureSettings {
                credentials,
                endpoints,
            },
            timeout_ms: 5000,
            write_timeout_ms: 20_000,
            ..CloudSettings::default()
        }
    }

    pub fn executor_with(&self, settings: &CloudSettings) -> CloudExecutor {
        CloudExecutor::with_clock(&"east".into(), settings, Arc::new(self.clock.clone())).unwrap()
    }

    fn tags_pointer(&self) -> &'static str {
        match self.kind {
            ResourceKind::AksPool => "/properties/tags",
            ResourceKind::Vmss => "/tags",
        }
    }

    /// Sets a tag as a user outside Picket would.
    pub fn set_tag(&self, key: &str, value: &str) {
        self.arm.modify_resource(&self.path(), |resource| {
            resource.pointer_mut(self.tags_pointer()).unwrap()[key] = json!(value);
        });
    }

    pub fn tags(&self) -> Value {
        let resource = self.arm.read(&self.path());
        resource.pointer(self.tags_pointer()).unwrap().clone()
    }

    pub fn resize(&self, to: u32) {
        self.external_changes.fetch_add(1, Ordering::SeqCst);
        let pointer = if self.kind == ResourceKind::AksPool {
            "/properties/count"
        } else {
            "/sku/capacity"
        };
        self.arm.modify_resource(&self.path(), |resource| {
            *resource.pointer_mut(pointer).unwrap() = json!(to)
        });
    }
}

impl ExecutorFixture for Fixture {
    type Executor = CloudExecutor;

    fn executor(&self) -> CloudExecutor {
        self.executor_with(&self.settings())
    }

    fn act(&self) -> Work {
        cart_action(scale(3, 5))
    }

    async fn state(&self) -> Value {
        json!(instance_count(&self.arm.read(&self.path())))
    }

    async fn changes(&self) -> u64 {
        self.arm.size_change_count(&self.path()) + self.external_changes.load(Ordering::SeqCst)
    }

    async fn change_externally(&self) {
        self.resize(4);
    }
}
