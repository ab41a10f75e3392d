//! ECS services and Auto Scaling groups on AWS.
//!
//! AWS accepts any write that is signed and not too old, and has no compare-and-set. Therefore an
//! action compares the resource, stamps it, compares again and then changes it. Time replaces the
//! object versions of Kubernetes: every write of an action is signed with the time at which the
//! action began, and AWS refuses it `signature_life_s` later. Once a fence has been visible for
//! that long, no earlier action can pass it (`horizon`). Before that, a proof can only recognise a
//! visible effect, or a write that this process knows it never sent (`attempts`).

mod api;
mod attempts;
mod autoscaling;
mod credentials;
mod ecs;
mod error;
mod executor;
mod fences;
mod horizon;
mod read_lag;
mod reading;
mod resource;
mod s3;
mod sign;
mod sources;
mod stamp;
mod xml;

pub(crate) use executor::{AwsConnection, AwsTarget};
pub use s3::S3Client;

/// Encodes parameters as a form, the body of requests in the Query protocol.
fn encode_form(pairs: &[(&str, &str)]) -> String {
    let mut url = reqwest::Url::parse("http://form/").expect("the constant URL is valid");
    url.query_pairs_mut().extend_pairs(pairs);
    url.query().unwrap_or_default().to_owned()
}
