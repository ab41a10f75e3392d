//! AKS agent pools and VM scale sets on Azure, through the Resource Manager's REST API.
//!
//! Both support `If-Match` with the ETag from a read. Therefore an action is a single
//! compare-and-set that includes its stamp, and effect and absence are proven as on
//! Kubernetes. Azure accepts the write at once and carries it out later; the resource model
//! already shows what was accepted.

mod api;
mod credentials;
mod error;
mod executor;
mod operation;
mod permissions;
mod resource;
mod stamp;

pub(crate) use executor::{AzureConnection, AzureTarget};
