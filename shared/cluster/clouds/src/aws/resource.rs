//! A common interface for the two kinds of AWS resources.

use super::api::{AwsClient, RequestTiming, TimestampedReply};
use super::error::RequestFailure;
use super::reading::AwsResourceState;
use super::{autoscaling, ecs};
use crate::plan::ResourceChange;
use crate::settings::CloudTarget;

#[derive(Clone, Debug)]
pub(super) enum AwsResource {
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

impl AwsResource {
    /// Returns the AWS resource that the target names, or `None` if it belongs to another cloud.
    pub(super) fn from_target(target: &CloudTarget, min_healthy_percentage: u8) -> Option<Self> {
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

    /// Reads the resource from AWS. The reply contains `None` if the resource does not exist.
    pub(super) async fn read(
        &self,
        api: &AwsClient,
        timing: RequestTiming,
    ) -> Result<TimestampedReply<Option<AwsResourceState>>, RequestFailure> {
        match self {
            Self::Ecs {
                region,
                cluster,
                service,
            } => ecs::describe_service(api, region, cluster, service, timing).await,
            Self::Asg { region, group, .. } => {
                autoscaling::describe_group(api, region, group, timing).await
            }
        }
    }

    /// Sets tags and keeps all others.
    pub(super) async fn set_tags(
        &self,
        api: &AwsClient,
        id: &str,
        tags: &[(&'static str, String)],
        timing: RequestTiming,
    ) -> Result<(), RequestFailure> {
        match self {
            Self::Ecs { region, .. } => ecs::set_tags(api, region, id, tags, timing).await,
            Self::Asg { region, group, .. } => {
                autoscaling::set_tags(api, region, group, tags, timing).await
            }
        }
    }

    /// Resizes or restarts the resource. For a restart, returns the id of the new rollout.
    pub(super) async fn apply_change(
        &self,
        api: &AwsClient,
        change: ResourceChange,
        timing: RequestTiming,
    ) -> Result<Option<String>, RequestFailure> {
        match self {
            Self::Ecs {
                region,
                cluster,
                service,
            } => ecs::apply_change(api, region, cluster, service, change, timing).await,
            Self::Asg {
                region,
                group,
                min_healthy_percentage,
            } => {
                autoscaling::apply_change(
                    api,
                    region,
                    group,
                    change,
                    *min_healthy_percentage,
                    timing,
                )
                .await
            }
        }
    }

    /// Returns true if AWS keeps reporting the last rollout as the newest, even after a rollback.
    /// It keeps instance refreshes for six weeks. For ECS services, it reports only deployments
    /// with tasks, so after a rollback an earlier one is the newest again.
    pub(super) const fn keeps_rollout_history(&self) -> bool {
        matches!(self, Self::Asg { .. })
    }
}
