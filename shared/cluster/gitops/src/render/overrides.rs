//! Puts an owner's options into a kustomization, as Flux and Argo CD do before they build it.

use super::owner::merge;
use crate::http::{array_at, text_at};
use serde_json::{Value, json};

/// Converts Argo CD's `[OLD=]NAME[:TAG][@DIGEST]`, in which `*` keeps a part of the listed entry.
fn parse_image(text: &str, listed: &[Value]) -> Value {
    let (old, new) = text
        .split_once('=')
        .map_or((None, text), |(old, new)| (Some(old), new));
    let (new, digest) = new.split_once('@').unwrap_or((new, ""));
    let (name, tag) = new
        .rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .unwrap_or((new, ""));
    let mut image = json!({"name": old.unwrap_or(name)});
    let known = listed.iter().find(|one| one["name"] == image["name"]);
    for (field, value) in [("newName", name), ("newTag", tag), ("digest", digest)] {
        image[field] = match value {
            "" => continue,
            "*" => known.map_or(Value::Null, |one| one[field].clone()),
            _ => json!(value),
        };
    }
    image
}

/// `kustomization` must be a map.
pub(super) fn apply(kustomization: &mut Value, options: &Value) {
    for (field, value) in options.as_object().into_iter().flatten() {
        let Some(items) = value.as_array() else {
            merge(&mut kustomization[field], value);
            continue;
        };
        let mut list = array_at(&kustomization[field], "").to_vec();
        for item in items {
            let mut item = match item.as_str() {
                Some(text) if field == "images" => parse_image(text, &list),
                _ => item.clone(),
            };
            if let Ok(count) = text_at(&item, "/count").parse::<u32>() {
                item["count"] = json!(count);
            }
            let is_replaced = |one: &Value| {
                item.is_string() && *one == item
                    || item["name"].is_string() && one["name"] == item["name"]
            };
            match list.iter().position(is_replaced) {
                Some(at) => list[at] = item,
                None => list.push(item),
            }
        }
        // Argo CD runs `kustomize edit set image`, which sorts. One entry may rename for the next.
        if field == "images" && items.iter().any(Value::is_string) {
            list.sort_by_cached_key(|one| text_at(one, "/name").to_owned());
        }
        kustomization[field] = Value::Array(list);
    }
}
