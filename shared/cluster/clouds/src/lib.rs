//! Executes actions on services that run directly on a cloud platform instead of Kubernetes: ECS
//! services and EC2 Auto Scaling groups on AWS, AKS agent pools and VM scale sets on Azure.
//!
//! `plan` decides the effect of an action, based on a [`Snapshot`](snapshot::Snapshot) of the
//! resource. The clouds differ in how it is written and what can be proven: Azure accepts a write
//! only for the version that was read (`azure`), while AWS accepts every write that is signed and
//! not too old (`aws`). docs/guides/clouds.md describes the consequences and the
//! permissions that each cloud needs.
//!
//! Architecture invariant: no write is repeated, and a write is sent only if `prove` can check its
//! outcome afterwards.

mod clock;
mod error;
mod executor;
mod http;
mod object;
mod plan;
mod reader;
mod secret;
mod settings;
mod snapshot;
mod validate;

#[cfg(not(any(feature = "aws", feature = "azure")))]
compile_error!(
    "picket-clouds without a cloud does nothing: choose the feature `aws`, `azure` or both"
);

#[cfg(feature = "aws")]
mod aws;
#[cfg(feature = "azure")]
mod azure;

#[cfg(feature = "aws")]
pub use aws::S3Client;
pub use clock::{Clock, SystemClock};
pub use error::CloudError;
pub use executor::CloudExecutor;
pub use reader::CloudReader;
pub use settings::{
    AwsCredentialsFrom, AwsEndpoints, AwsSettings, AzureCredentialsFrom, AzureEndpoints,
    AzureSettings, CloudSettings, CloudTarget,
};
