//! Shows objects as the observer lists them now, or else the reduced ones that it publishes for the
//! agents' checks. Neither has Secrets.

use super::Call;
use super::lookup::with_notes;
use super::services::Services;
use crate::{Reach, ToolError, ToolOutput};
use picket_core::access::Target;
use picket_core::action::Digest;
use picket_core::ids::ClusterName;
use picket_core::lookup::Subject;
use picket_inventory::live::{flatten, is_described};
use picket_inventory::published::{self, INDEX_AGE_MS_MAX, InventoryIndex, KindCoverage};
use picket_inventory::{Kind, key_of};

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_any_name(call).await?;
    let sees_nodes = call.scope.access().sees(&Target::cluster(&service.cluster));
    let is_live = |kind| call.scope.reach >= Reach::Present && is_described(kind);
    let mut kinds = Kind::ALL.into_iter().filter(|kind| {
        let is_own =
            (kind.is_namespaced() && !kind.is_report()) || (*kind == Kind::Node && sees_nodes);
        is_live(*kind) || (is_own && Kind::FOR_CHECKS.contains(kind))
    });
    let allowed = Vec::from_iter(kinds.clone().map(Kind::as_str)).join(", ");
    let asked = call.text("kind");
    let name = asked
        .or(service.kind())
        .unwrap_or(Kind::Deployment.as_str());
    let kind = kinds
        .find(|kind| {
            [kind.as_str(), kind.plural()]
                .iter()
                .any(|one| one.eq_ignore_ascii_case(name))
        })
        .ok_or_else(|| ToolError::BadArguments(format!("`kind` must be one of {allowed}")))?;
    let mask = services.mask_around(&service);
    if is_live(kind) {
        let kind = asked.map(|_| kind.as_str().to_owned());
        let found = call.look_up(&service, Subject::Objects { kind }).await?;
        let (heading, lines) =
            with_notes(&format!("Objects around {service} as they are now."), found);
        let lines = lines.iter().map(|line| mask.apply(line));
        return Ok(ToolOutput::new(
            &mask.apply(&heading),
            lines,
            "There is none.",
        ));
    }
    let (own, mut objects) = (service.workload_name(), Vec::new());
    for shard in read_shards(call, &service.cluster, kind).await? {
        let list = published::decode_shard(&shard).ok_or_else(|| unpublished(kind))?;
        for object in list {
            if let Some((namespace, name)) = key_of(&object)
                && (namespace == service.namespace || kind == Kind::Node)
                && (asked.is_some() || name == own)
            {
                objects.push((!name.starts_with(own), name, object));
            }
        }
        // Decoding all pods of a large cluster takes long enough to delay other tasks.
        tokio::task::yield_now().await;
    }
    objects.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
    let lines = objects.iter().flat_map(|(_, name, object)| {
        let mut lines = vec![format!("{} {name}", kind.as_str())];
        flatten("", object, &mut lines);
        lines
    });
    let heading =
        format!("Objects around {service} as they are now, with only some of their fields");
    Ok(ToolOutput::new(
        &heading,
        lines.map(|line| mask.apply(&line)),
        "There is none.",
    ))
}

/// The observer's own reason can name other namespaces.
fn unpublished(kind: Kind) -> ToolError {
    ToolError::Unavailable(format!(
        "the bus has no current list of {}: it is being rewritten, the observer is down or may \
         not read them, or no agent's check asks for them",
        kind.plural()
    ))
}

/// Returns the shards only if a recent index confirms them.
async fn read_shards(
    call: &Call<'_>,
    cluster: &ClusterName,
    kind: Kind,
) -> Result<Vec<Vec<u8>>, ToolError> {
    let index = call
        .get::<InventoryIndex>(&published::index_topic(cluster))
        .await?;
    let index = index.filter(|index| call.sources.now().since_ms(index.at) <= INDEX_AGE_MS_MAX);
    let coverage = index.and_then(|mut index| index.kinds.remove(kind.as_str()));
    let Some(KindCoverage::Complete { shards, digest }) = coverage else {
        return Err(unpublished(kind));
    };
    let prefix = published::shard_topic_prefix(cluster, kind);
    let numbered = call
        .read_bytes(&prefix)
        .await?
        .into_iter()
        .filter_map(|one| {
            let number: usize = one.topic.strip_prefix(&prefix)?.parse().ok()?;
            (number < shards).then_some((number, one.value))
        });
    let values = Vec::from_iter(std::collections::BTreeMap::from_iter(numbered).into_values());
    let digests = Vec::from_iter(values.iter().map(|value| Digest::of(value)));
    if published::digest_of_shards(&digests) != digest {
        return Err(unpublished(kind));
    }
    Ok(values)
}
