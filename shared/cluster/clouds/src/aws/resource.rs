//! A common interface for the two kinds of AWS resources.

use super::api::{Api, Reply, RequestTiming};
use super::error::Failure;
use super::reading::Reading;
use super::{autoscaling, ecs};
use crate::plan::Change;
use crate::settings::CloudTarget;

#[derive(Clone, Debug)]
pub(super) enum Resource {
    Ecs {
        region: String,
        cluster: String,
        service: String,
    },
    Asg {
        region: String,
        group: String,
        min_healthy_percentage: u8,
    },
}

impl Resource {
    /// Returns `None` if the target belongs to another cloud.
    pub(super) fn of(target: &CloudTarget, min_healthy_percentage: u8) -> Option<Self> {
        match target.clone() {
            CloudTarget::Ecs {
                region,
                cluster,
                service,
            } => Some(Self::Ecs {
                region,
                cluster,
                service,
            }),
            CloudTarget::Asg { region, group } => Some(Self::Asg {
                region,
                group,
                min_healthy_percentage,
            }),
            CloudTarget::AksPool { .. } | CloudTarget::Vmss { .. } => None,
        }
    }

    /// Returns `None` in the reply if the resource does not exist.
    pub(super) async fn read(
        &self,
        api: &Api,
        timing: RequestTiming,
    ) -> Result<Reply<Option<Reading>>, Failure> {
        match self {
            Self::Ecs {
                region,
                cluster,
                service,
            } => ecs::read(api, region, cluster, service, timing).await,
            Self::Asg { region, group, .. } => autoscaling::read(api, region, group, timing).await,
        }
    }

    /// Sets tags and keeps all others.
    pub(super) async fn tag(
        &self,
        api: &Api,
        id: &str,
        tags: &[(&'static str, String)],
        timing: RequestTiming,
    ) -> Result<(), Failure> {
        match self {
            Self::Ecs { region, .. } => ecs::tag(api, region, id, tags, timing).await,
            Self::Asg { region, group, .. } => {
                autoscaling::tag(api, region, group, tags, timing).await
            }
        }
    }

    /// Performs the write with the effect. For a restart, returns the id of the new rollout.
    pub(super) async fn change(
        &self,
        api: &Api,
        change: Change,
        timing: RequestTiming,
    ) -> Result<Option<String>, Failure> {
        match self {
            Self::Ecs {
                region,
                cluster,
                service,
            } => ecs::change(api, region, cluster, service, change, timing).await,
            Self::Asg {
                region,
                group,
                min_healthy_percentage,
            } => {
                autoscaling::change(api, region, group, change, *min_healthy_percentage, timing)
                    .await
            }
        }
    }

    /// Returns true if the newest rollout reported by AWS can never be an earlier one again.
    /// Instance refreshes are kept for six weeks. For ECS services, AWS reports only deployments
    /// with tasks, and after a rollback an earlier one is the newest again.
    pub(super) const fn keeps_rollouts(&self) -> bool {
        matches!(self, Self::Asg { .. })
    }
}
