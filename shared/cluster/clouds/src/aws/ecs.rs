//! Reads and changes services of Elastic Container Service (public document: Amazon ECS
//! API reference, 2014-11-13).

use super::api::{AwsClient, RequestTiming, TimestampedReply};
use super::error::RequestFailure;
use super::reading::AwsResourceState;
use super::stamp::PicketTags;
use crate::error::sanitize;
use crate::plan::ResourceChange;
use crate::snapshot::ResourceSnapshot;
use picket_core::ports::PortError;
use serde_json::{Value, json};

pub(super) async fn describe_service(
    api: &AwsClient,
    region: &str,
    cluster: &str,
    service: &str,
    timing: RequestTiming,
) -> Result<TimestampedReply<Option<AwsResourceState>>, RequestFailure> {
    let body = json!({"cluster": cluster, "services": [service], "include": ["TAGS"]});
    let reply = api
        .call_ecs(region, "DescribeServices", &body, timing)
        .await?;
    let found = reply.body["services"]
        .as_array()
        .and_then(|services| services.first());
    let reading = match found.filter(|service| service["status"] != "INACTIVE") {
        Some(found) => Some(
            parse_service(found)
                .map_err(|why| RequestFailure::Local(invalid_response_error(service, &why)))?,
        ),
        None => None,
    };
    Ok(TimestampedReply {
        server_time_s: reply.server_time_s,
        body: reading,
    })
}

fn invalid_response_error(service: &str, why: &str) -> PortError {
    PortError::Damaged {
        what: format!("the ECS response for {service}"),
        why: why.to_owned(),
    }
}

fn parse_service(service: &Value) -> Result<AwsResourceState, String> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let size = service["desiredCount"]
        .as_u64()
        .and_then(|n| u32::try_from(n).ok())
        .ok_or("desiredCount is missing")?;
    let tags = service["tags"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let stamp = PicketTags::from_tags(
        tags.iter()
            .filter_map(|tag| Some((tag["key"].as_str()?, tag["value"].as_str()?))),
    );
    let deployments = service["deployments"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let primary = deployments
        .iter()
        .find(|deployment| deployment["status"] == "PRIMARY");
    let in_progress = deployments.len() > 1
        || primary.is_some_and(|deployment| deployment["rolloutState"] == "IN_PROGRESS");
    let status = service["status"].as_str().unwrap_or_default();
    let controller = service
        .pointer("/deploymentController/type")
        .and_then(Value::as_str)
        .unwrap_or("ECS");
    let hands_off = if stamp.unmanaged {
        Some(format!("it is tagged {}=false", super::stamp::MANAGED_TAG))
    } else if status != "ACTIVE" {
        Some(format!("it is {}", sanitize(status)))
    } else if controller != "ECS" {
        Some(format!(
            "it uses the deployment controller {}, not ECS",
            sanitize(controller)
        ))
    } else {
        None
    };
    let daemon = service["schedulingStrategy"] == "DAEMON";
    let snapshot = ResourceSnapshot {
        id: text(&service["serviceArn"]).ok_or("serviceArn is missing")?,
        size,
        running: service["runningCount"]
            .as_u64()
            .and_then(|n| u32::try_from(n).ok()),
        size_min: None,
        size_max: None,
        rollout: primary.and_then(|deployment| text(&deployment["id"])),
        template: text(&service["taskDefinition"]),
        kept: Some(min_tasks_during_deployment(service, size)),
        size_is_held: daemon.then(|| "it runs one task on every instance (DAEMON)".to_owned()),
        restart_is_held: restart_refusal_reason(service, size),
        hands_off,
        busy: in_progress.then(|| "a deployment is in progress".to_owned()),
        action_id: stamp.action_id,
        token: stamp.token,
    };
    Ok(AwsResourceState {
        snapshot,
        fence: stamp.fence,
        seen: stamp.seen,
    })
}

/// Returns the percentage of tasks that a deployment keeps running. AWS's default is 100.
fn minimum_healthy_percent(service: &Value) -> u64 {
    service
        .pointer("/deploymentConfiguration/minimumHealthyPercent")
        .and_then(Value::as_u64)
        .map_or(100, |percent| percent.min(100))
}

/// Returns the number of tasks that a deployment keeps running.
fn min_tasks_during_deployment(service: &Value, size: u32) -> u32 {
    let up = (u64::from(size) * minimum_healthy_percent(service)).div_ceil(100);
    u32::try_from(up).unwrap_or(size)
}

/// Returns why a restart is not allowed: Picket reserves a quarter of the instances for it, but the
/// service's settings would take down more.
fn restart_refusal_reason(service: &Value, size: u32) -> Option<String> {
    let healthy = minimum_healthy_percent(service);
    let down = size.saturating_sub(min_tasks_during_deployment(service, size));
    let reserved = size.div_ceil(4).max(1);
    (down > reserved).then(|| {
        format!(
            "its minimumHealthyPercent of {healthy} would take down {down} of {size} tasks at the \
             same time, but the disruption budget reserves only {reserved} for a restart"
        )
    })
}

/// Returns the images of a task definition.
pub(super) async fn task_definition_images(
    api: &AwsClient,
    region: &str,
    definition: &str,
    timing: RequestTiming,
) -> Result<Vec<String>, RequestFailure> {
    let body = json!({"taskDefinition": definition});
    let reply = api
        .call_ecs(region, "DescribeTaskDefinition", &body, timing)
        .await?;
    let image = |container: &Value| container["image"].as_str().map(str::to_owned);
    reply.body["taskDefinition"]["containerDefinitions"]
        .as_array()
        .and_then(|containers| containers.iter().map(image).collect())
        .ok_or_else(|| {
            RequestFailure::Local(invalid_response_error(definition, "an image is missing"))
        })
}

/// Checks that no image name can resolve to other content than at the last deployment.
pub(super) fn ensure_images_immutable(
    images: &[String],
    immutable: &[String],
) -> Result<(), String> {
    let is_pinned = |image: &str| {
        let repository = image
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))
            .map_or(image, |(repository, _)| repository);
        image.contains("@sha256:") || immutable.iter().any(|listed| listed == repository)
    };
    match images.iter().find(|image| !is_pinned(image)) {
        None => Ok(()),
        Some(image) => Err(format!(
            "a restart would deploy whatever {} points to now; restart it yourself, name the \
             image by digest, or list its repository in aws.immutable_repositories",
            sanitize(image)
        )),
    }
}

pub(super) async fn set_tags(
    api: &AwsClient,
    region: &str,
    arn: &str,
    tags: &[(&'static str, String)],
    timing: RequestTiming,
) -> Result<(), RequestFailure> {
    let tags: Vec<_> = tags
        .iter()
        .map(|(key, value)| json!({"key": key, "value": value}))
        .collect();
    api.call_ecs(
        region,
        "TagResource",
        &json!({"resourceArn": arn, "tags": tags}),
        timing,
    )
    .await
    .map(drop)
}

pub(super) async fn apply_change(
    api: &AwsClient,
    region: &str,
    cluster: &str,
    service: &str,
    change: ResourceChange,
    timing: RequestTiming,
) -> Result<Option<String>, RequestFailure> {
    let mut body = json!({"cluster": cluster, "service": service});
    match change {
        ResourceChange::Size(size) => body["desiredCount"] = json!(size),
        ResourceChange::Restart => body["forceNewDeployment"] = json!(true),
    }
    let reply = api.call_ecs(region, "UpdateService", &body, timing).await?;
    let deployments = reply
        .body
        .pointer("/service/deployments")
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default();
    let primary = deployments
        .iter()
        .find(|deployment| deployment["status"] == "PRIMARY");
    Ok(primary
        .and_then(|deployment| deployment["id"].as_str())
        .map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_service_json() -> Value {
        json!({"serviceArn": "arn:aws:ecs:r:1:service/shop/cart", "status": "ACTIVE", "desiredCount": 3, "taskDefinition": "cart:1",
            "schedulingStrategy": "REPLICA", "deploymentController": {"type": "ECS"}, "tags": [{"key": "picket.dev/fence", "value": "9"}],
            "deployments": [{"id": "ecs-svc/1", "status": "PRIMARY", "rolloutState": "COMPLETED"}]})
    }

    #[test]
    fn parses_idle_service() {
        let reading = parse_service(&sample_service_json()).unwrap();
        assert_eq!(
            (reading.snapshot.size, reading.snapshot.rollout.as_deref()),
            (3, Some("ecs-svc/1"))
        );
        assert_eq!(
            (reading.snapshot.busy, reading.snapshot.hands_off),
            (None, None)
        );
        assert_eq!(reading.fence, Some(picket_core::scope::FencingToken(9)));
    }

    #[test]
    fn detects_busy_and_unmanaged_services() {
        let with = |pointer: &str, value: Value| {
            let mut service = sample_service_json();
            *service.pointer_mut(pointer).unwrap() = value;
            parse_service(&service).unwrap().snapshot
        };
        let two = json!([{"status": "PRIMARY"}, {"status": "ACTIVE"}]);
        for (pointer, value) in [
            ("/deployments/0/rolloutState", json!("IN_PROGRESS")),
            ("/deployments", two),
        ] {
            assert!(with(pointer, value).busy.is_some(), "{pointer}");
        }
        let opted_out = json!([{"key": "picket.dev/managed", "value": "false"}]);
        for (pointer, value) in [
            ("/deploymentController/type", json!("CODE_DEPLOY")),
            ("/status", json!("DRAINING")),
            ("/tags", opted_out),
        ] {
            assert!(with(pointer, value).hands_off.is_some(), "{pointer}");
        }
        let daemon = with("/schedulingStrategy", json!("DAEMON"));
        assert!(daemon.size_is_held.is_some());
        assert!(parse_service(&json!({"serviceArn": "a"})).is_err());
    }

    #[test]
    fn refuses_restart_that_stops_more_than_a_quarter_of_tasks() {
        let service =
            |healthy: u64| json!({"deploymentConfiguration": {"minimumHealthyPercent": healthy}});
        for (healthy, size, fits) in [
            (100, 8, true),
            (75, 8, true),
            (74, 8, true),
            (50, 8, false),
            (0, 1, true),
            (0, 2, false),
            (200, 3, true),
        ] {
            assert_eq!(
                restart_refusal_reason(&service(healthy), size).is_none(),
                fits,
                "{healthy} % of {size}"
            );
        }
        assert_eq!(
            (
                restart_refusal_reason(&json!({}), 3),
                min_tasks_during_deployment(&json!({}), 3)
            ),
            (None, 3),
            "a missing minimumHealthyPercent must default to 100, as on AWS"
        );
        assert_eq!(
            (
                min_tasks_during_deployment(&service(50), 3),
                min_tasks_during_deployment(&service(0), 1)
            ),
            (2, 0)
        );
    }
}
