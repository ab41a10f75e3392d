//! Finds the policy in a values file of the Helm chart.

use super::WrittenPolicy;
use crate::setup::yaml_file::{self, Parsed};
use anyhow::{bail, ensure};
use picket_files::spaces::NON_BREAKING;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;

const PREFIX: &str = "policy.";

/// The chart's value `policy`. Helm checks the others.
struct Values(Option<WrittenPolicy>);

impl<'de> Deserialize<'de> for Values {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A section that lists no keys takes any, and those inside it are still checked.
        deserializer.deserialize_struct("Values", &[], Self(None))
    }
}

impl<'de> Visitor<'de> for Values {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a section")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if key == "policy" {
                self.0 = Some(map.next_value()?);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(self)
    }
}

/// Returns the policy with the paths that it would have in a file of its own, or `None` if the text
/// is such a file.
pub(super) fn find_policy(text: &str) -> anyhow::Result<Option<Parsed<WrittenPolicy>>> {
    let Some(top) = yaml_file::parse::<BTreeMap<String, IgnoredAny>>(text, |_| None).value else {
        return Ok(None);
    };
    let has = |key: &str| top.contains_key(key);
    if !has("policy") && ["version", "limits", "caps"].into_iter().any(has) {
        return Ok(None);
    }
    ensure!(
        !has("is_partial"),
        "this is only a team's part of the policy; a team adds to it with `picket policy freeze` \
         and `picket policy cap`"
    );
    let mut parsed = yaml_file::parse::<Values>(text, |_| None);
    // The keys of other values are not checked, and one that such a space indents is among them.
    if top.keys().any(|key| key.contains(NON_BREAKING))
        && let Some(suspect) = &parsed.suspect
    {
        bail!("{suspect}");
    }
    let lines: BTreeMap<String, usize> = parsed
        .lines
        .iter()
        .filter_map(|(path, line)| Some((path.strip_prefix(PREFIX)?.to_owned(), *line)))
        .collect();
    ensure!(
        !lines.is_empty(),
        "there is no policy in it: a policy file needs the key `version`, as `picket policy show` \
         prints it, and Helm values need a top-level key `policy` that is not empty"
    );
    for mistake in &mut parsed.mistakes {
        if mistake.key.starts_with(PREFIX) {
            mistake.key.replace_range(..PREFIX.len(), "");
        }
    }
    Ok(Some(Parsed {
        value: parsed.value.and_then(|values| values.0),
        mistakes: parsed.mistakes,
        suspect: parsed.suspect,
        lines,
    }))
}
