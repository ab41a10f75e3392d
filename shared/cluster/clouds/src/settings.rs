//! Settings for services on cloud platforms, and for the credentials to change them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Services of one cluster that do not run on Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CloudSettings {
    /// The cloud resource of each service, keyed by the service's `NAMESPACE/NAME`. Two services
    /// cannot share a resource.
    pub targets: BTreeMap<String, CloudTarget>,
    /// Connection settings for AWS.
    pub aws: AwsSettings,
    /// Connection settings for Azure.
    pub azure: AzureSettings,
    /// Deadline of one request, in ms.
    pub timeout_ms: u64,
    /// Deadline of one action, including all of its requests, in ms. At most
    /// `timing.write_timeout`.
    pub write_timeout_ms: u64,
    /// How many targets are fenced at the same time, 1 to 32.
    pub parallel: usize,
}

impl Default for CloudSettings {
    fn default() -> Self {
        Self {
            targets: BTreeMap::new(),
            aws: AwsSettings::default(),
            azure: AzureSettings::default(),
            timeout_ms: 2000,
            write_timeout_ms: 3000,
            parallel: 4,
        }
    }
}

/// The cloud resource that runs a service.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CloudTarget {
    /// A service of AWS Elastic Container Service.
    Ecs {
        /// AWS region, such as `eu-west-1`.
        region: String,
        /// Name of the ECS cluster.
        cluster: String,
        /// Name of the ECS service.
        service: String,
    },
    /// An EC2 Auto Scaling group.
    Asg {
        /// AWS region, such as `eu-west-1`.
        region: String,
        /// Name of the group.
        group: String,
    },
    /// A node pool of an AKS cluster.
    AksPool {
        /// Subscription id.
        subscription: String,
        /// Resource group of the AKS cluster.
        resource_group: String,
        /// Name of the AKS cluster.
        cluster: String,
        /// Name of the agent pool.
        pool: String,
    },
    /// A virtual machine scale set.
    Vmss {
        /// Subscription id.
        subscription: String,
        /// Resource group.
        resource_group: String,
        /// Name of the scale set.
        name: String,
    },
}

/// Connection settings for AWS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AwsSettings {
    /// Where the credentials come from.
    pub credentials: AwsCredentialsFrom,
    /// How long AWS accepts a request after it was signed, in seconds (900 to 3600). Picket
    /// confirms a fence only after this time has passed.
    pub signature_life_s: u64,
    /// How long one call may wait for earlier request signatures to expire, in seconds, when Picket
    /// fences a resource or checks whether a write landed. With 0, the call returns immediately.
    pub patience_s: u64,
    /// Percentage of the group that stays healthy during an instance refresh. Must be 75 to 100,
    /// because Picket reserves a quarter of the instances for a restart.
    pub min_healthy_percentage: u8,
    /// Image repositories whose tags cannot be overwritten, without a tag. Picket restarts an ECS
    /// service only if each of its images is named by digest or comes from one of these.
    pub immutable_repositories: Vec<String>,
    /// Overrides for the AWS endpoints.
    pub endpoints: AwsEndpoints,
}

/// The time for which AWS accepts a signed request. AWS documents five minutes, but its services
/// allow fifteen.
const SIGNATURE_LIFE_S: u64 = 900;

impl AwsSettings {
    /// Returns `signature_life_s`, or logs a warning and returns `SIGNATURE_LIFE_S` if the setting
    /// is lower.
    #[must_use]
    pub fn effective_signature_life_s(&self) -> u64 {
        if self.signature_life_s < SIGNATURE_LIFE_S {
            tracing::warn!(
                "clouds.aws.signature_life_s is raised to {SIGNATURE_LIFE_S}, because AWS accepts \
                 signed requests for that long"
            );
        }
        self.signature_life_s.max(SIGNATURE_LIFE_S)
    }
}

impl Default for AwsSettings {
    fn default() -> Self {
        Self {
            credentials: AwsCredentialsFrom::default(),
            signature_life_s: SIGNATURE_LIFE_S,
            patience_s: 0,
            min_healthy_percentage: 90,
            immutable_repositories: Vec::new(),
            endpoints: AwsEndpoints::default(),
        }
    }
}

/// Where AWS credentials come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AwsCredentialsFrom {
    /// Uses the first source that the environment provides: access keys, web identity, or the
    /// container endpoint. Falls back to instance metadata.
    #[default]
    Automatic,
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    Environment,
    /// A profile of a shared credentials file. It is read again when its keys are refused.
    File {
        /// Path of the credentials file.
        path: PathBuf,
        /// Name of the profile.
        #[serde(default = "default_profile")]
        profile: String,
    },
    /// STS AssumeRoleWithWebIdentity with a token that is kept in a file, as on EKS.
    WebIdentity {
        /// ARN of the role to assume.
        role_arn: String,
        /// Path of the web identity token. Picket reads the file each time it renews the
        /// credentials.
        token_file: PathBuf,
        /// Region of the STS endpoint.
        region: String,
    },
    /// The endpoint that ECS and EKS Pod Identity give a container (`AWS_CONTAINER_CREDENTIALS_*`).
    Container,
    /// The instance's metadata service, version 2.
    Instance,
}

fn default_profile() -> String {
    "default".to_owned()
}

/// AWS endpoints. Picket replaces `{region}` with the region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AwsEndpoints {
    /// Defaults to `https://ecs.{region}.amazonaws.com`.
    pub ecs: Option<String>,
    /// Defaults to `https://autoscaling.{region}.amazonaws.com`.
    pub autoscaling: Option<String>,
    /// Defaults to `https://sts.{region}.amazonaws.com`.
    pub sts: Option<String>,
    /// Defaults to `http://169.254.169.254`.
    pub instance_metadata: Option<String>,
}

/// Connection settings for Azure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AzureSettings {
    /// Where the credentials come from.
    pub credentials: AzureCredentialsFrom,
    /// Overrides for the endpoints of the public Azure cloud.
    pub endpoints: AzureEndpoints,
}

/// Where Azure credentials come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AzureCredentialsFrom {
    /// Exchanges a federated token from a file for an access token, as AKS workload identity does.
    WorkloadIdentity {
        /// Tenant id.
        tenant: String,
        /// Client id of the application or managed identity.
        client: String,
        /// Path of the federated token. Picket reads the file each time it renews the access token.
        token_file: PathBuf,
    },
    /// A client secret in a file.
    ClientSecret {
        /// Tenant id.
        tenant: String,
        /// Client id of the application.
        client: String,
        /// Path of the client secret. Picket reads the file each time it renews the access token.
        secret_file: PathBuf,
    },
    /// The managed identity of the machine.
    ManagedIdentity {
        /// Client id; needed if the machine has more than one identity.
        #[serde(default)]
        client: Option<String>,
    },
}

impl Default for AzureCredentialsFrom {
    fn default() -> Self {
        Self::ManagedIdentity { client: None }
    }
}

/// Azure endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AzureEndpoints {
    /// URL of the Azure Resource Manager.
    pub management: String,
    /// The login endpoint.
    pub login: String,
    /// The machine's metadata service.
    pub instance_metadata: String,
}

impl Default for AzureEndpoints {
    fn default() -> Self {
        Self {
            management: "https://management.azure.com".to_owned(),
            login: "https://login.microsoftonline.com".to_owned(),
            instance_metadata: "http://169.254.169.254".to_owned(),
        }
    }
}
