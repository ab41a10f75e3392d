//! A service or group behind the proxy, with an action to execute.

use super::moto::MotoServer;
use super::proxy::AwsProxy;
use crate::gate::{FaultInjector, TestClock};
use picket_clouds::{
    AwsCredentialsFrom, AwsEndpoints, AwsSettings, Clock as _, CloudExecutor, CloudSettings,
    CloudTarget, SystemClock,
};
use picket_core::action::Remediation;
use picket_core::proposal::Work;
use picket_executor_conformance::{ExecutorFixture, scale, shop_action};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Longer than the lifetime of any signature.
pub const LONG_WAIT_S: u64 = 7200;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ActionKind {
    EcsScale,
    EcsRestart,
    AsgScale,
    AsgRestart,
}

impl ActionKind {
    const fn is_ecs(self) -> bool {
        matches!(self, Self::EcsScale | Self::EcsRestart)
    }

    /// Returns the number of the call that sets the tags. The executor reads, tags, reads again and
    /// changes the resource. Each read of an Auto Scaling group takes two calls.
    pub const fn tagging_call(self) -> usize {
        if self.is_ecs() { 1 } else { 2 }
    }

    /// Returns the number of the call that changes the resource.
    pub const fn last_call(self) -> usize {
        2 * self.tagging_call() + 1
    }
}

pub const ACTION_KINDS: [ActionKind; 4] = [
    ActionKind::EcsScale,
    ActionKind::EcsRestart,
    ActionKind::AsgScale,
    ActionKind::AsgRestart,
];

/// A moto server with a proxy, shared by independent test cases.
pub struct MockAws {
    pub moto: MotoServer,
    pub proxy: Arc<AwsProxy>,
    pub clock: TestClock,
    keys: tempfile::TempDir,
    made: AtomicU64,
}

impl MockAws {
    pub async fn start() -> Self {
        let clock = TestClock::at(SystemClock.now_s());
        let moto = MotoServer::start().await;
        let proxy = AwsProxy::start(&moto, clock.clone()).await;
        moto.call_ecs("CreateCluster", &json!({"clusterName": "shop"}))
            .await;
        let image = format!("registry.local/cart@sha256:{}", "a".repeat(64));
        let container = json!({"name": "c", "image": image, "memory": 64});
        let definition = json!({"family": "cart", "containerDefinitions": [container]});
        moto.call_ecs("RegisterTaskDefinition", &definition).await;
        let launch = "LaunchConfigurationName=lc&ImageId=ami-12c6146b&InstanceType=t2.micro";
        moto.call_autoscaling("CreateLaunchConfiguration", launch)
            .await;
        let keys = tempfile::tempdir().unwrap();
        std::fs::write(
            keys.path().join("credentials"),
            "[default]\naws_access_key_id = AKID\naws_secret_access_key = hush\n",
        )
        .unwrap();
        Self {
            moto,
            proxy,
            clock,
            keys,
            made: AtomicU64::new(0),
        }
    }

    pub async fn fixture(&self, kind: ActionKind) -> Fixture<'_> {
        let name = format!("svc-{}", self.made.fetch_add(1, Ordering::SeqCst));
        if kind.is_ecs() {
            let service = json!({"cluster": "shop", "serviceName": name, "taskDefinition": "cart:1", "desiredCount": 3});
            self.moto.call_ecs("CreateService", &service).await;
        } else {
            let parameters = format!(
                "AutoScalingGroupName={name}&LaunchConfigurationName=lc&MinSize=1&MaxSize=10\
                     &DesiredCapacity=3&AvailabilityZones.member.1=eu-west-1a"
            );
            self.moto
                .call_autoscaling("CreateAutoScalingGroup", &parameters)
                .await;
        }
        Fixture {
            cloud: self,
            kind,
            name,
            external_changes: AtomicU64::new(0),
        }
    }

    pub fn gate(&self) -> &FaultInjector {
        &self.proxy.gate
    }

    pub fn credentials(&self) -> AwsCredentialsFrom {
        AwsCredentialsFrom::File {
            path: self.keys.path().join("credentials"),
            profile: "default".into(),
        }
    }
}

pub struct Fixture<'a> {
    pub cloud: &'a MockAws,
    pub kind: ActionKind,
    pub name: String,
    external_changes: AtomicU64,
}

impl Fixture<'_> {
    pub fn settings(&self) -> CloudSettings {
        let target = match self.kind {
            ActionKind::EcsScale | ActionKind::EcsRestart => CloudTarget::Ecs {
                region: "eu-west-1".into(),
                cluster: "shop".into(),
                service: self.name.clone(),
            },
            ActionKind::AsgScale | ActionKind::AsgRestart => CloudTarget::Asg {
                region: "eu-west-1".into(),
                group: self.name.clone(),
            },
        };
        let url = Some(self.cloud.proxy.url.clone());
        let endpoints = AwsEndpoints {
            ecs: url.clone(),
            autoscaling: url.clone(),
            sts: url,
            instance_metadata: None,
        };
        CloudSettings {
            targets: [(format!("shop/{}", self.name), target)].into(),
            aws: AwsSettings {
                credentials: self.cloud.credentials(),
                patience_s: LONG_WAIT_S,
                endpoints,
                ..AwsSettings::default()
            },
            timeout_ms: 8000,
            write_timeout_ms: 30_000,
            ..CloudSettings::default()
        }
    }

    pub fn executor_with(&self, settings: &CloudSettings) -> CloudExecutor {
        CloudExecutor::with_clock(&"east".into(), settings, Arc::new(self.cloud.clock.clone()))
            .unwrap()
    }

    /// Creates an executor that does not wait for signatures to expire.
    pub fn non_waiting_executor(&self) -> CloudExecutor {
        let mut settings = self.settings();
        settings.aws.patience_s = 0;
        self.executor_with(&settings)
    }

    /// Creates an executor with short timeouts.
    pub fn executor_with_short_timeouts(&self) -> CloudExecutor {
        let mut settings = self.settings();
        (settings.timeout_ms, settings.write_timeout_ms) = (1500, 9000);
        self.executor_with(&settings)
    }

    pub fn action_on_target(&self, remediation: Remediation) -> Work {
        shop_action(&self.name, remediation)
    }

    async fn describe_service(&self) -> Value {
        let asked = json!({"cluster": "shop", "services": [self.name], "include": ["TAGS"]});
        self.cloud.moto.call_ecs("DescribeServices", &asked).await["services"][0].clone()
    }

    async fn describe_group(&self) -> String {
        let group = format!("AutoScalingGroupNames.member.1={}", self.name);
        let moto = &self.cloud.moto;
        moto.call_autoscaling("DescribeAutoScalingGroups", &group)
            .await
    }

    /// Returns the current value of a tag.
    pub async fn tag(&self, key: &str) -> Option<String> {
        if self.kind.is_ecs() {
            let service = self.describe_service().await;
            let tag = service["tags"]
                .as_array()?
                .iter()
                .find(|tag| tag["key"] == key)?;
            Some(tag["value"].as_str()?.to_owned())
        } else {
            let group = self.describe_group().await;
            let (_, rest) = group.split_once(&format!("<Key>{key}</Key><Value>"))?;
            Some(rest.split_once("</Value>")?.0.to_owned())
        }
    }

    /// Changes the size directly, as a user outside Picket would.
    pub async fn resize(&self, size: u32) {
        self.external_changes.fetch_add(1, Ordering::SeqCst);
        let (moto, name) = (&self.cloud.moto, &self.name);
        if self.kind.is_ecs() {
            let update = json!({"cluster": "shop", "service": name, "desiredCount": size});
            moto.call_ecs("UpdateService", &update).await;
        } else {
            let update = format!("AutoScalingGroupName={name}&DesiredCapacity={size}");
            moto.call_autoscaling("SetDesiredCapacity", &update).await;
        }
    }
}

impl ExecutorFixture for Fixture<'_> {
    type Executor = CloudExecutor;

    const COMPARES_AND_SETS: bool = false;

    fn executor(&self) -> CloudExecutor {
        self.executor_with(&self.settings())
    }

    fn act(&self) -> Work {
        self.action_on_target(match self.kind {
            ActionKind::EcsScale | ActionKind::AsgScale => scale(3, 5),
            ActionKind::EcsRestart | ActionKind::AsgRestart => Remediation::RolloutRestart,
        })
    }

    async fn state(&self) -> Value {
        match self.kind {
            ActionKind::EcsScale => self.describe_service().await["desiredCount"].clone(),
            ActionKind::EcsRestart => self.describe_service().await["deployments"][0]["id"].clone(),
            ActionKind::AsgScale => {
                let group = self.describe_group().await;
                let (_, rest) = group.split_once("<DesiredCapacity>").unwrap();
                json!(rest.split_once('<').unwrap().0.parse::<u32>().unwrap())
            }
            ActionKind::AsgRestart => json!(self.cloud.proxy.newest_refresh(&self.name)),
        }
    }

    async fn changes(&self) -> u64 {
        self.cloud.proxy.effect_count(&self.name) + self.external_changes.load(Ordering::SeqCst)
    }

    async fn change_externally(&self) {
        match self.kind {
            ActionKind::EcsScale | ActionKind::AsgScale => self.resize(4).await,
            ActionKind::EcsRestart => {
                self.external_changes.fetch_add(1, Ordering::SeqCst);
                let again =
                    json!({"cluster": "shop", "service": self.name, "forceNewDeployment": true});
                self.cloud.moto.call_ecs("UpdateService", &again).await;
            }
            ActionKind::AsgRestart => {
                self.external_changes.fetch_add(1, Ordering::SeqCst);
                self.cloud
                    .proxy
                    .start_instance_refresh(&self.name, "Successful")
                    .unwrap();
            }
        }
    }
}
