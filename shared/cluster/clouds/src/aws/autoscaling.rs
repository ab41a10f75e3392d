//! Reads and changes EC2 Auto Scaling groups (public document: Amazon EC2 Auto Scaling
//! API reference, 2011-01-01).

use super::api::{AwsClient, RequestTiming, TimestampedReply};
use super::error::RequestFailure;
use super::reading::AwsResourceState;
use super::stamp::PicketTags;
use super::xml;
use crate::error::sanitize;
use crate::plan::ResourceChange;
use crate::snapshot::ResourceSnapshot;
use picket_core::ports::PortError;
use roxmltree::Node;

/// Maximum number of instance refreshes to read, newest first.
const INSTANCE_REFRESHES_MAX: &str = "20";
/// Final states of an instance refresh. In all other states, it is in progress.
const FINAL_REFRESH_STATES: [&str; 5] = [
    "Successful",
    "Failed",
    "Cancelled",
    "RollbackSuccessful",
    "RollbackFailed",
];
/// Tags which show that another AWS service manages an Auto Scaling group.
const AWS_SERVICE_OWNER_TAGS: [&str; 3] = [
    "eks:nodegroup-name",
    "AmazonECSManaged",
    "elasticbeanstalk:environment-id",
];

pub(super) async fn describe_group(
    api: &AwsClient,
    region: &str,
    group: &str,
    timing: RequestTiming,
) -> Result<TimestampedReply<Option<AwsResourceState>>, RequestFailure> {
    let named = [("AutoScalingGroupNames.member.1", group)];
    let groups = api
        .call_autoscaling(region, "DescribeAutoScalingGroups", &named, timing)
        .await?;
    let damaged = |why: String| {
        RequestFailure::Local(PortError::Damaged {
            what: format!("the Auto Scaling response for {group}"),
            why,
        })
    };
    let reading = parse_group(&groups.body, group).map_err(damaged)?;
    let Some(mut reading) = reading else {
        return Ok(TimestampedReply {
            server_time_s: groups.server_time_s,
            body: None,
        });
    };
    let asked = [
        ("AutoScalingGroupName", group),
        ("MaxRecords", INSTANCE_REFRESHES_MAX),
    ];
    let refreshes = api
        .call_autoscaling(region, "DescribeInstanceRefreshes", &asked, timing)
        .await?;
    let (newest, in_progress) = newest_refresh(&refreshes.body).map_err(damaged)?;
    reading.snapshot.rollout = newest;
    reading.snapshot.busy = in_progress.then(|| "an instance refresh is in progress".to_owned());
    // The result combines two responses, so it is only as recent as the earlier one.
    Ok(TimestampedReply {
        server_time_s: groups.server_time_s.min(refreshes.server_time_s),
        body: Some(reading),
    })
}

fn parse_group(body: &str, name: &str) -> Result<Option<AwsResourceState>, String> {
    let document = xml::parse_document(body)?;
    let result = xml::find_descendant(&document, "DescribeAutoScalingGroupsResult")
        .ok_or("it is not a list of groups")?;
    let mut groups = xml::list_members(result, "AutoScalingGroups");
    let Some(group) =
        groups.find(|group| xml::child_text(*group, "AutoScalingGroupName") == Some(name))
    else {
        return Ok(None);
    };
    let number =
        |what: &str| xml::child_number(group, what).ok_or_else(|| format!("{what} is missing"));
    let tags: Vec<_> = xml::list_members(group, "Tags")
        .filter_map(|tag| {
            Some((
                xml::child_text(tag, "Key")?,
                xml::child_text(tag, "Value").unwrap_or_default(),
            ))
        })
        .collect();
    let stamp = PicketTags::from_tags(tags.iter().copied());
    let other_unit = capacity_unit(group)
        .map(|unit| format!("its capacity is counted in {unit}, not in instances"));
    let (size, size_min, size_max) = if other_unit.is_some() {
        let instances = xml::list_members(group, "Instances").count();
        (instances.try_into().unwrap_or(u32::MAX), None, None)
    } else {
        (
            number("DesiredCapacity")?,
            Some(number("MinSize")?),
            Some(number("MaxSize")?),
        )
    };
    let snapshot = ResourceSnapshot {
        id: name.to_owned(),
        size,
        running: Some(count_in_service(group)),
        size_min,
        size_max,
        rollout: None,
        template: launch_template_id(group),
        // An instance refresh keeps at least three quarters of the instances, or replaces one at a
        // time if that is not possible.
        kept: Some(size.saturating_sub(size.div_ceil(4).max(1))),
        size_is_held: other_unit.clone().or_else(|| suspension_reason(group)),
        restart_is_held: other_unit.or_else(|| undeployed_template_reason(group)),
        hands_off: unmanaged_reason(group, &tags, &stamp),
        busy: None,
        action_id: stamp.action_id,
        token: stamp.token,
    };
    Ok(Some(AwsResourceState {
        snapshot,
        fence: stamp.fence,
        seen: stamp.seen,
    }))
}

fn unmanaged_reason(
    group: Node<'_, '_>,
    tags: &[(&str, &str)],
    stamp: &PicketTags,
) -> Option<String> {
    if stamp.unmanaged {
        return Some(format!("it is tagged {}=false", super::stamp::MANAGED_TAG));
    }
    if let Some((key, _)) = tags
        .iter()
        .find(|(key, _)| AWS_SERVICE_OWNER_TAGS.contains(key))
    {
        return Some(format!("it belongs to another AWS service (tag {key})"));
    }
    // AWS sets the status only while it deletes the group.
    xml::child_text(group, "Status")
        .filter(|status| !status.is_empty())
        .map(|status| format!("its status is {}", sanitize(status)))
}

/// Returns why the group would not reach its desired size: launching or terminating is suspended.
fn suspension_reason(group: Node<'_, '_>) -> Option<String> {
    let mut names = xml::list_members(group, "SuspendedProcesses")
        .filter_map(|process| xml::child_text(process, "ProcessName"));
    names
        .find(|name| matches!(*name, "Launch" | "Terminate"))
        .map(|name| format!("its process {name} is suspended"))
}

/// Returns the elements with this name in the mixed instances policy, including its overrides.
fn mixed_policy_elements<'a, 'd: 'a>(
    group: Node<'a, 'd>,
    name: &str,
) -> impl Iterator<Item = Node<'a, 'd>> {
    xml::child(group, "MixedInstancesPolicy")
        .into_iter()
        .flat_map(|policy| policy.descendants())
        .filter(move |node| node.tag_name().name() == name)
}

/// Returns the unit of the desired capacity, unless it is one instance.
fn capacity_unit(group: Node<'_, '_>) -> Option<String> {
    match xml::child_text(group, "DesiredCapacityType") {
        None | Some("units") => mixed_policy_elements(group, "WeightedCapacity")
            .any(|weight| weight.text().is_some_and(|weight| weight.trim() != "1"))
            .then(|| "weighted units".to_owned()),
        Some(unit) => Some(sanitize(unit)),
    }
}

/// Returns why an instance refresh could deploy something that does not run now. Picket does not
/// pin the version for the refresh, because AWS would store it in the group's own settings.
fn undeployed_template_reason(group: Node<'_, '_>) -> Option<String> {
    let version_of = |launch| {
        (
            xml::child_text(launch, "LaunchTemplateId"),
            xml::child_text(launch, "Version").unwrap_or("$Default"),
        )
    };
    let wanted: Vec<_> = xml::child(group, "LaunchTemplate")
        .into_iter()
        .chain(mixed_policy_elements(group, "LaunchTemplateSpecification"))
        .map(version_of)
        .collect();
    if let Some((_, alias)) = wanted.iter().find(|(_, version)| version.starts_with('$')) {
        return Some(format!(
            "a restart would deploy whatever version of its launch template is {} now; start the \
             instance refresh yourself, or set a numbered version",
            sanitize(alias)
        ));
    }
    let configuration = |node| xml::child_text(node, "LaunchConfigurationName");
    let is_current = |instance| match xml::child(instance, "LaunchTemplate") {
        Some(launch) => wanted.contains(&version_of(launch)),
        None => wanted.is_empty() && configuration(instance) == configuration(group),
    };
    let why = "a restart would deploy a launch template or configuration that not all instances \
               run yet; start the instance refresh yourself";
    (!xml::list_members(group, "Instances").all(is_current)).then(|| why.to_owned())
}

fn launch_template_id(group: Node<'_, '_>) -> Option<String> {
    let launch = xml::child(group, "LaunchTemplate").or_else(|| {
        let policy = xml::child(group, "MixedInstancesPolicy")?;
        xml::child(
            xml::child(policy, "LaunchTemplate")?,
            "LaunchTemplateSpecification",
        )
    });
    match launch {
        Some(launch) => {
            let part = |name| xml::child_text(launch, name).unwrap_or_default();
            Some(format!("{}@{}", part("LaunchTemplateId"), part("Version")))
        }
        None => xml::child_text(group, "LaunchConfigurationName").map(str::to_owned),
    }
}

/// Returns the id of the newest refresh, and whether any refresh is in progress. A refresh without
/// a start time counts as the newest.
fn newest_refresh(body: &str) -> Result<(Option<String>, bool), String> {
    let document = xml::parse_document(body)?;
    let result = xml::find_descendant(&document, "DescribeInstanceRefreshesResult")
        .ok_or("it is not a list of refreshes")?;
    let mut all = Vec::new();
    let mut in_progress = false;
    for refresh in xml::list_members(result, "InstanceRefreshes") {
        let id = xml::child_text(refresh, "InstanceRefreshId").ok_or("a refresh has no id")?;
        in_progress |= !xml::child_text(refresh, "Status")
            .is_some_and(|status| FINAL_REFRESH_STATES.contains(&status));
        let started =
            xml::child_text(refresh, "StartTime").and_then(|at| at.parse::<jiff::Timestamp>().ok());
        all.push((started.unwrap_or(jiff::Timestamp::MAX), id));
    }
    // For equal times, keep the order of AWS, which is newest first.
    let newest = all.iter().rev().max_by_key(|(started, _)| *started);
    Ok((newest.map(|(_, id)| (*id).to_owned()), in_progress))
}

pub(super) async fn set_tags(
    api: &AwsClient,
    region: &str,
    group: &str,
    tags: &[(&'static str, String)],
    timing: RequestTiming,
) -> Result<(), RequestFailure> {
    let mut parameters = Vec::new();
    for (i, (key, value)) in tags.iter().enumerate() {
        let mut put = |field: &str, value: &str| {
            parameters.push((format!("Tags.member.{}.{field}", i + 1), value.to_owned()))
        };
        put("ResourceId", group);
        put("ResourceType", "auto-scaling-group");
        put("Key", key);
        put("Value", value);
        // Tag only the group, not its instances.
        put("PropagateAtLaunch", "false");
    }
    let parameters: Vec<_> = parameters
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    api.call_autoscaling(region, "CreateOrUpdateTags", &parameters, timing)
        .await
        .map(drop)
}

pub(super) async fn apply_change(
    api: &AwsClient,
    region: &str,
    group: &str,
    change: ResourceChange,
    min_healthy_percentage: u8,
    timing: RequestTiming,
) -> Result<Option<String>, RequestFailure> {
    let named = ("AutoScalingGroupName", group);
    match change {
        ResourceChange::Size(size) => {
            let size = size.to_string();
            let parameters = [
                named,
                ("DesiredCapacity", &size),
                ("HonorCooldown", "false"),
            ];
            api.call_autoscaling(region, "SetDesiredCapacity", &parameters, timing)
                .await
                .map(|_| None)
        }
        ResourceChange::Restart => {
            let healthy = min_healthy_percentage.to_string();
            let parameters = [
                named,
                ("Strategy", "Rolling"),
                ("Preferences.MinHealthyPercentage", &healthy),
                // Otherwise the refresh would skip instances that already match the template,
                // which are all of them.
                ("Preferences.SkipMatching", "false"),
                // Only Picket may undo the action, with a permit.
                ("Preferences.AutoRollback", "false"),
            ];
            let reply = api
                .call_autoscaling(region, "StartInstanceRefresh", &parameters, timing)
                .await?;
            let id = xml::parse_document(&reply.body).ok().and_then(|document| {
                let result = xml::find_descendant(&document, "StartInstanceRefreshResult")?;
                xml::child_text(result, "InstanceRefreshId").map(str::to_owned)
            });
            let unknown = || {
                RequestFailure::TransportError(crate::http::TransportError::Unknown(
                    "the refresh has no id".to_owned(),
                ))
            };
            id.map(Some).ok_or_else(unknown)
        }
    }
}

/// Counts healthy instances in service.
fn count_in_service(group: Node<'_, '_>) -> u32 {
    let serves = |instance: &Node<'_, '_>| {
        xml::child_text(*instance, "LifecycleState") == Some("InService")
            && xml::child_text(*instance, "HealthStatus") == Some("Healthy")
    };
    xml::list_members(group, "Instances")
        .filter(serves)
        .count()
        .try_into()
        .unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP_XML: &str = "<DescribeAutoScalingGroupsResponse xmlns='http://autoscaling.amazonaws.com/doc/2011-01-01/'>\
        <DescribeAutoScalingGroupsResult><AutoScalingGroups><member><AutoScalingGroupName>web</AutoScalingGroupName><MinSize>1</MinSize>\
        <MaxSize>10</MaxSize><DesiredCapacity>3</DesiredCapacity>MORE</member></AutoScalingGroups></DescribeAutoScalingGroupsResult>\
        </DescribeAutoScalingGroupsResponse>";

    fn parse_group_with_extra_xml(more: &str) -> ResourceSnapshot {
        parse_group(&GROUP_XML.replace("MORE", more), "web")
            .unwrap()
            .unwrap()
            .snapshot
    }

    #[test]
    fn parses_group() {
        let read = parse_group_with_extra_xml(
            "<LaunchTemplate><LaunchTemplateId>lt-1</LaunchTemplateId><Version>4</Version></LaunchTemplate>",
        );
        assert_eq!(
            (read.size, read.size_min, read.size_max, read.kept),
            (3, Some(1), Some(10), Some(2))
        );
        assert_eq!(read.template.as_deref(), Some("lt-1@4"));
        assert_eq!(
            read.running,
            Some(0),
            "a group that lists no instances must have none running"
        );
        let instance = |state: &str, health: &str| {
            format!(
                "<member><LifecycleState>{state}</LifecycleState><HealthStatus>{health}</HealthStatus></member>"
            )
        };
        let instances = [
            instance("InService", "Healthy"),
            instance("InService", "Unhealthy"),
            instance("Pending", "Healthy"),
        ]
        .concat();
        assert_eq!(
            parse_group_with_extra_xml(&format!("<Instances>{instances}</Instances>")).running,
            Some(1)
        );
        assert_eq!((read.hands_off, read.size_is_held), (None, None));
        assert_eq!(
            parse_group(&GROUP_XML.replace("MORE", ""), "other"),
            Ok(None)
        );
        assert!(parse_group("<a/>", "web").is_err());
    }

    #[test]
    fn detects_unmanaged_and_suspended_groups() {
        let tag = |key: &str, value: &str| {
            format!("<Tags><member><Key>{key}</Key><Value>{value}</Value></member></Tags>")
        };
        for xml in [
            tag("eks:nodegroup-name", "apps"),
            tag("picket.dev/managed", "false"),
            "<Status>Delete in progress</Status>".to_owned(),
        ] {
            let read = parse_group_with_extra_xml(&xml);
            assert!(read.hands_off.is_some(), "{xml}");
        }
        let suspended = "<SuspendedProcesses><member><ProcessName>Launch</ProcessName></member></SuspendedProcesses>";
        assert!(parse_group_with_extra_xml(suspended).size_is_held.is_some());
    }

    fn nested_xml_element(path: &str, content: &str) -> String {
        path.rsplit('/').fold(content.to_owned(), |inner, name| {
            format!("<{name}>{inner}</{name}>")
        })
    }

    const OVERRIDE_XML_PATH: &str = "MixedInstancesPolicy/LaunchTemplate/Overrides/member";

    #[test]
    fn refuses_restart_that_could_deploy_another_template() {
        let launch = |path: &str, version| {
            nested_xml_element(
                path,
                &(nested_xml_element("LaunchTemplateId", "lt-1")
                    + &nested_xml_element("Version", version)),
            )
        };
        let running = launch("Instances/member/LaunchTemplate", "4");
        for path in [
            "LaunchTemplate",
            &format!("{OVERRIDE_XML_PATH}/LaunchTemplateSpecification"),
        ] {
            let held = |version| {
                parse_group_with_extra_xml(&(launch(path, version) + &running)).restart_is_held
            };
            assert_eq!(held("4"), None);
            assert!(held("5").unwrap().contains("not all instances"));
            for alias in ["$Latest", "$Default"] {
                assert!(held(alias).unwrap().contains(alias));
            }
        }
        let changed = nested_xml_element("LaunchConfigurationName", "new")
            + &nested_xml_element("Instances/member/LaunchConfigurationName", "old");
        assert!(
            parse_group_with_extra_xml(&changed)
                .restart_is_held
                .is_some()
        );
    }

    #[test]
    fn does_not_treat_other_capacity_units_as_instances() {
        let weight =
            |weight| nested_xml_element(&format!("{OVERRIDE_XML_PATH}/WeightedCapacity"), weight);
        let unit = |unit| nested_xml_element("DesiredCapacityType", unit);
        for (setting, name) in [
            (unit("vcpu"), "vcpu"),
            (unit("memory-mib"), "memory-mib"),
            (weight("4"), "weighted"),
        ] {
            let read = parse_group_with_extra_xml(
                &(setting + &nested_xml_element("Instances/member", "")),
            );
            assert_eq!(read.size, 1);
            assert!(read.size_is_held.unwrap().contains(name));
        }
        let plain = parse_group_with_extra_xml(&(unit("units") + &weight("1")));
        assert_eq!((plain.size, plain.size_is_held), (3, None));
    }

    #[test]
    fn finds_newest_instance_refresh() {
        let list = |members: &str| {
            format!(
                "<R><DescribeInstanceRefreshesResult><InstanceRefreshes>{members}</InstanceRefreshes></DescribeInstanceRefreshesResult></R>"
            )
        };
        let member = |id: &str, status: &str, start: &str| {
            format!(
                "<member><InstanceRefreshId>{id}</InstanceRefreshId><Status>{status}</Status>{start}</member>"
            )
        };
        let at = |time: &str| format!("<StartTime>{time}</StartTime>");
        assert_eq!(newest_refresh(&list("")), Ok((None, false)));
        let two = [
            member("a", "Successful", &at("2026-01-01T00:00:00Z")),
            member("b", "Failed", &at("2026-01-02T00:00:00Z")),
        ]
        .concat();
        assert_eq!(newest_refresh(&list(&two)), Ok((Some("b".into()), false)));
        let pending = format!("{two}{}", member("c", "Pending", ""));
        assert_eq!(
            newest_refresh(&list(&pending)),
            Ok((Some("c".into()), true))
        );
        let equal = [
            member("x", "Successful", &at("2026-01-01T00:00:00Z")),
            member("y", "Successful", &at("2026-01-01T00:00:00Z")),
        ]
        .concat();
        assert_eq!(newest_refresh(&list(&equal)), Ok((Some("x".into()), false)));
    }
}
