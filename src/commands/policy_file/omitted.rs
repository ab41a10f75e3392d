//! Keeps a key that a file leaves out from loosening the policy in force unnoticed.

use super::PolicyFile;
use anyhow::ensure;
use picket_core::policy::{Difference, Policy};
use picket_core::time::Timestamp;

/// Files could always leave these out, so scripts rely on that. They get a note, but no question.
const ALWAYS_OPTIONAL: [&str; 3] = [
    "limits.max_actions_per_hour",
    "limits.breaker_failures",
    "limits.warmup_ms",
];

impl PolicyFile {
    /// Returns the changes by which the defaults of missing keys would loosen `in_force`.
    pub(super) fn loosened_by_defaults(
        &self,
        in_force: &Policy,
        now: Timestamp,
    ) -> anyhow::Result<Vec<Difference>> {
        let written = serde_json::to_value(&self.policy)?;
        let mut found = Vec::new();
        for key in &self.omitted {
            // Each key is tried alone, because the file may loosen others on purpose.
            let mut trial = serde_json::to_value(in_force)?;
            let place = key.split('.').fold(&mut trial, |at, part| &mut at[part]);
            *place = key.split('.').fold(&written, |at, part| &at[part]).clone();
            let trial: Policy = serde_json::from_value(trial)?;
            if trial.is_looser_than(in_force, now) {
                found.extend(trial.differences_from(in_force));
            }
        }
        Ok(found)
    }

    /// Prints what missing keys would loosen, and returns those keys that need a confirmation.
    pub(crate) fn report_loosening(
        &self,
        in_force: &Policy,
        now: Timestamp,
    ) -> anyhow::Result<Vec<String>> {
        let mut keys = Vec::new();
        for Difference {
            key, before, after, ..
        } in self.loosened_by_defaults(in_force, now)?
        {
            // People write `cooldown: 5m`.
            let name = format!("`{}`", key.trim_end_matches("_ms"));
            let before = before.unwrap_or_default();
            match after {
                Some(after) => {
                    eprintln!("note: {name} is missing, so it loosens from {before} to {after}")
                }
                None => eprintln!("note: {name} is missing, so this ends: {before}"),
            }
            if !ALWAYS_OPTIONAL.contains(&key.as_str()) {
                keys.push(name);
            }
        }
        keys.dedup();
        Ok(keys)
    }

    /// Asks before missing keys loosen the policy, unless `is_confirmed`.
    pub(crate) fn confirm_loosening(
        &self,
        in_force: &Policy,
        now: Timestamp,
        is_confirmed: bool,
    ) -> anyhow::Result<()> {
        let keys = self.report_loosening(in_force, now)?;
        ensure!(
            keys.is_empty() || is_confirmed || crate::commands::confirm("Loosen the policy?")?,
            "the policy was not set, because the defaults for {} would loosen it. Write the values \
             that you want in the file or in Helm's values (`picket policy show` prints those in \
             force), or repeat the command with --yes",
            keys.join(", ")
        );
        Ok(())
    }
}
