//! Validates all settings that become part of an address or a request.

use crate::error::CloudError;
use crate::http::is_local_url;
use crate::settings::{CloudSettings, CloudTarget};
use std::collections::BTreeMap;

/// Maximum number of targets of one cluster.
const TARGETS_MAX: usize = 500;

impl CloudSettings {
    /// Returns true if any needed address is not local.
    pub(crate) fn needs_remote_host(&self) -> bool {
        let local = |url: &str| url.starts_with("http:") && is_local_url(url);
        let (aws, azure) = (&self.aws.endpoints, &self.azure.endpoints);
        let all_aws = [&aws.ecs, &aws.autoscaling, &aws.sts]
            .iter()
            .all(|url| url.as_deref().is_some_and(local));
        let all_azure = local(&azure.management) && local(&azure.login);
        self.targets.values().any(|target| match target {
            CloudTarget::Ecs { .. } | CloudTarget::Asg { .. } => !all_aws,
            CloudTarget::AksPool { .. } | CloudTarget::Vmss { .. } => !all_azure,
        })
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns the first invalid setting and what is expected instead.
    pub fn validate(&self) -> Result<(), CloudError> {
        let within = |what: &str, value: u64, low: u64, high: u64| {
            if (low..=high).contains(&value) {
                Ok(())
            } else {
                Err(CloudError::new(
                    what,
                    format!("{value} is not within {low} to {high}"),
                ))
            }
        };
        within(
            "clouds.targets",
            self.targets.len() as u64,
            0,
            TARGETS_MAX as u64,
        )?;
        within("clouds.timeout_ms", self.timeout_ms, 100, 60_000)?;
        within(
            "clouds.write_timeout_ms",
            self.write_timeout_ms,
            self.timeout_ms,
            60_000,
        )?;
        within("clouds.parallel", self.parallel as u64, 1, 32)?;
        within(
            "clouds.aws.signature_life_s",
            self.aws.signature_life_s,
            300,
            3600,
        )?;
        within("clouds.aws.patience_s", self.aws.patience_s, 0, 7200)?;
        within(
            "clouds.aws.min_healthy_percentage",
            u64::from(self.aws.min_healthy_percentage),
            75,
            100,
        )?;
        let mut places = BTreeMap::new();
        for (service, target) in &self.targets {
            let what = format!("clouds.targets.{service}");
            if service.split('/').count() != 2
                || service
                    .split('/')
                    .any(|part| !is_valid_name(part, 63, "-."))
            {
                return Err(CloudError::new(
                    what,
                    "expected NAMESPACE/NAME of a service",
                ));
            }
            target
                .validate()
                .map_err(|why| CloudError::new(&what, why))?;
            if let Some(other) = places.insert(target, service) {
                return Err(CloudError::new(
                    what,
                    format!("{other} has the same target; two services cannot share one"),
                ));
            }
        }
        let aws = &self.aws.endpoints;
        let named = [
            ("ecs", &aws.ecs),
            ("autoscaling", &aws.autoscaling),
            ("sts", &aws.sts),
            ("instance_metadata", &aws.instance_metadata),
        ];
        for (name, url) in named {
            url.as_deref().map_or(Ok(()), |url| {
                validate_endpoint(&format!("clouds.aws.endpoints.{name}"), url)
            })?;
        }
        let azure = &self.azure.endpoints;
        for (name, url) in [
            ("management", &azure.management),
            ("login", &azure.login),
            ("instance_metadata", &azure.instance_metadata),
        ] {
            validate_endpoint(&format!("clouds.azure.endpoints.{name}"), url)?;
        }
        Ok(())
    }
}

impl CloudTarget {
    fn validate(&self) -> Result<(), String> {
        let is = |what: &str, text: &str, max: usize, also: &str| {
            if is_valid_name(text, max, also) {
                Ok(())
            } else {
                Err(format!("`{text}` is not a valid {what}"))
            }
        };
        match self {
            Self::Ecs {
                region,
                cluster,
                service,
            } => {
                is("region", region, 32, "-")?;
                is("name of an ECS cluster", cluster, 255, "-_")?;
                is("name of an ECS service", service, 255, "-_")
            }
            Self::Asg { region, group } => {
                is("region", region, 32, "-")?;
                let fits = !group.is_empty()
                    && group.len() <= 255
                    && group.chars().all(|c| matches!(c, ' '..='~') && c != ':');
                if fits {
                    Ok(())
                } else {
                    Err(format!(
                        "`{}` is not a valid Auto Scaling group name",
                        crate::error::sanitize(group)
                    ))
                }
            }
            Self::AksPool {
                subscription,
                resource_group,
                cluster,
                pool,
            } => {
                is("subscription id", subscription, 36, "-")?;
                is("resource group", resource_group, 90, "-_.()")?;
                is("name of an AKS cluster", cluster, 63, "-_")?;
                is("name of an agent pool", pool, 12, "")
            }
            Self::Vmss {
                subscription,
                resource_group,
                name,
            } => {
                is("subscription id", subscription, 36, "-")?;
                is("resource group", resource_group, 90, "-_.()")?;
                is("name of a scale set", name, 64, "-_.")
            }
        }
    }
}

/// Accepts ASCII letters, digits and the characters in `also`. At least one letter or digit is
/// required, because names like `..` have a meaning in URLs.
fn is_valid_name(text: &str, max: usize, also: &str) -> bool {
    (1..=max).contains(&text.len())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || also.contains(c))
        && text.chars().any(|c| c.is_ascii_alphanumeric())
}

/// Accepts plain HTTP only for local addresses, because requests contain credentials.
fn validate_endpoint(what: &str, text: &str) -> Result<(), CloudError> {
    let url = reqwest::Url::parse(&text.replace("{region}", "region"))
        .map_err(|e| CloudError::new(what, format!("`{text}`: {e}")))?;
    let plain = url.query().is_none()
        && url.fragment().is_none()
        && url.username().is_empty()
        && url.password().is_none();
    let safe = url.scheme() == "https" || url.scheme() == "http" && is_local_url(text);
    if plain && safe {
        Ok(())
    } else {
        Err(CloudError::new(
            what,
            "expected https://HOST[:PORT]; http is allowed only on loopback",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL_CONFIGURATION: &str = "
targets:
  shop/cart: {ecs: {region: eu-west-1, cluster: shop, service: cart}}
  shop/web: {asg: {region: eu-west-1, group: 'web tier/1'}}
  shop/nodes: {aks_pool: {subscription: 00000000-0000-0000-0000-000000000001, resource_group: shop, cluster: east, pool: apps}}
  shop/batch: {vmss: {subscription: 00000000-0000-0000-0000-000000000001, resource_group: shop, name: batch}}
aws:
  credentials: {web_identity: {role_arn: 'arn:aws:iam::123456789012:role/picket', token_file: /run/token, region: eu-west-1}}
azure:
  credentials: {workload_identity: {tenant: t, client: c, token_file: /run/token}}
";

    fn parse_and_validate(text: &str) -> Result<CloudSettings, String> {
        let settings: CloudSettings = serde_saphyr::from_str(text).map_err(|e| e.to_string())?;
        settings.validate().map_err(|e| e.to_string())?;
        Ok(settings)
    }

    #[test]
    fn raises_short_signature_life() {
        let settings = parse_and_validate("aws: {signature_life_s: 300}").unwrap();
        assert_eq!(settings.aws.effective_signature_life_s(), 900);
    }

    #[test]
    fn parses_full_configuration() {
        let settings = parse_and_validate(FULL_CONFIGURATION).unwrap();
        assert_eq!(settings.targets.len(), 4);
        assert_eq!(settings.aws.signature_life_s, 900);
        assert_eq!(parse_and_validate("{}").unwrap(), CloudSettings::default());
        assert_eq!(
            parse_and_validate("aws: {credentials: automatic}").unwrap(),
            CloudSettings::default()
        );
    }

    #[test]
    fn rejects_invalid_settings() {
        for (bad, word) in [
            ("tragets: {}", "tragets"),
            (
                "targets: {cart: {asg: {region: r, group: g}}}",
                "NAMESPACE/NAME",
            ),
            (
                "targets: {a/b: {ecs: {region: 'r.evil.com/', cluster: c, service: s}}}",
                "region",
            ),
            (
                "targets: {a/b: {vmss: {subscription: s, resource_group: .., name: n}}}",
                "resource group",
            ),
            (
                "targets: {a/b: {asg: {region: r, group: g}}, a/c: {asg: {region: r, group: g}}}",
                "same target",
            ),
            ("aws: {signature_life_s: 299}", "signature_life_s"),
            ("aws: {endpoints: {ecs: 'http://ecs.example.com'}}", "https"),
            (
                "azure: {endpoints: {management: 'https://user@example.com'}}",
                "https",
            ),
            ("parallel: 0", "parallel"),
        ] {
            let error = parse_and_validate(bad).unwrap_err();
            assert!(error.contains(word), "{bad}: {error}");
        }
    }
}
