//! Reads a playbook. `Policy::problems` checks its values afterwards.

use super::Remarks;
use super::entries::WrittenPlaybook;
use super::limits::duration;
use picket_core::playbook::{Playbook, PlaybookAction, Trigger};
use serde::Deserialize;

/// A repair that is needed more than twice a day deserves a person's look.
const DEFAULT_MAX_RUNS: u32 = 2;
const DEFAULT_PER_MS: i64 = 86_400_000;

#[derive(Copy, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TriggerKind {
    Alert,
    Harm,
}

#[derive(Copy, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ActionKind {
    Restart,
    Rollback,
    Scale,
}

/// A key, and what to do about it.
type WrongKey = (&'static str, &'static str);

impl WrittenPlaybook {
    /// Returns a stand-in for each part with a mistake, so that the other parts are still checked.
    pub(super) fn into_playbook(self, path: &str, remarks: &mut Remarks) -> Playbook {
        let key = |name: &str| format!("{path}.{name}");
        // A missing key is reported at the playbook's first line.
        let prefix = key("");
        let own = remarks
            .lines
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix));
        let first = own.map(|(_, line)| *line).min();
        remarks
            .lines
            .extend(first.map(|line| (path.to_owned(), line)));
        let trigger = self.read_trigger(remarks.lines.contains_key(&key("error")));
        let action = self.read_action();
        for (name, why) in trigger
            .as_ref()
            .err()
            .copied()
            .into_iter()
            .chain(action.err())
        {
            // A key with a wrong value is skipped, and has been reported.
            if remarks.mistakes.iter().all(|one| one.key != key(name)) {
                remarks.mistake(&key(name), why.to_owned());
            }
        }
        let mut selector = self.selector();
        selector.clusters.extend(self.cluster.map(|name| name.0));
        selector.namespaces.extend(self.namespace);
        Playbook {
            name: self.name.unwrap_or_default(),
            selector,
            trigger: trigger.unwrap_or(Trigger::Harm { error: None }),
            for_ms: duration(&key("for"), self.lasts, self.for_ms, remarks).unwrap_or(0),
            action: action.unwrap_or(PlaybookAction::Restart),
            max_runs: self.max_runs.unwrap_or(DEFAULT_MAX_RUNS),
            per_ms: duration(&key("per"), self.per, self.per_ms, remarks).unwrap_or(DEFAULT_PER_MS),
        }
    }

    /// `error:` without a value must not widen the trigger to all harm.
    fn read_trigger(&self, has_error_key: bool) -> Result<Trigger, WrongKey> {
        let error = has_error_key.then(|| self.error.clone().unwrap_or_default());
        match (self.trigger, self.alert.clone(), error) {
            (Some(TriggerKind::Harm), Some(_), _) => Err((
                "alert",
                "a playbook has one trigger: remove `alert` or `trigger: harm`",
            )),
            (_, Some(_), Some(_)) => Err((
                "error",
                "`error` goes with `trigger: harm`, not with an alert",
            )),
            (_, Some(name), None) => Ok(Trigger::Alert { name }),
            (Some(TriggerKind::Alert), None, _) | (None, None, None) => Err((
                "alert",
                "the playbook needs `alert: NAME` or `trigger: harm`",
            )),
            (_, None, error) => Ok(Trigger::Harm { error }),
        }
    }

    const fn read_action(&self) -> Result<PlaybookAction, WrongKey> {
        match (self.action, self.replicas) {
            (Some(ActionKind::Restart), None) => Ok(PlaybookAction::Restart),
            (Some(ActionKind::Rollback), None) => Ok(PlaybookAction::Rollback),
            (Some(ActionKind::Scale), Some(replicas)) => Ok(PlaybookAction::Scale { replicas }),
            (Some(ActionKind::Scale), None) => {
                Err(("replicas", "`action: scale` needs a number in `replicas`"))
            }
            (Some(_), Some(_)) => Err(("replicas", "`replicas` goes only with `action: scale`")),
            (None, _) => Err((
                "action",
                "the playbook needs an `action`: restart, rollback or scale",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{POLICY_YAML_PREFIX, read_from_text};
    use picket_core::ids::ServiceId;
    use picket_core::playbook_draft::to_yaml;
    use picket_core::policy::Policy;

    /// The playbook begins at line 8.
    const AGENTS: &str = "agents:
  sre:
    playbooks:
    - name: stalled
      namespace: mail
      workloads: worker
      alert: QueueNotDraining
      for: 5m
      action: restart
      max_runs: 2
";

    fn read(from: &str, to: &str) -> anyhow::Result<Policy> {
        read_from_text(&format!("{POLICY_YAML_PREFIX}{}", AGENTS.replace(from, to)))
    }

    #[test]
    fn reads_each_kind_and_its_own_output() {
        for (from, to, meaning) in [
            (
                "5m",
                "300s",
                "has lasted 5m, restart, at most 2 times in 1d",
            ),
            ("QueueNotDraining", r#"'Queue: "mail" # full'"#, "# full"),
            ("restart", "rollback", "roll back"),
            ("restart", "scale\n      replicas: 6", "scale to 6"),
            ("alert: QueueNotDraining", "trigger: harm", "when harm has"),
            ("alert", "error", "with the error `QueueNotDraining`"),
        ] {
            let policy = read(from, to).unwrap();
            assert!(policy.playbooks()[0].to_string().contains(meaning), "{to}");
            let drafted = format!("{POLICY_YAML_PREFIX}{}", to_yaml(&policy.playbooks()[0]));
            assert_eq!(read_from_text(&drafted).unwrap(), policy);
            let shown = serde_json::to_string(&policy).unwrap();
            assert_eq!(read_from_text(&shown).unwrap(), policy);
            assert_eq!(serde_json::from_str::<Policy>(&shown).unwrap(), policy);
        }
    }

    #[test]
    fn the_guide_says_what_its_example_does() {
        let guide = include_str!("../../../docs/guides/playbooks.md");
        let block = guide
            .split("```")
            .nth(1)
            .unwrap()
            .trim_start_matches("yaml");
        let policy = read_from_text(&format!("{POLICY_YAML_PREFIX}{block}")).unwrap();
        assert_eq!(policy, read("stalled", "restart-worker").unwrap());
    }

    #[test]
    fn refuses_a_mistake_with_its_line() {
        for (from, to, line, named) in [
            ("sre", "finops", 7, "agents.sre"),
            ("stalled", "it stalls", 8, "`name`"),
            ("namespace: mail", "", 8, "`namespaces`"),
            ("alert: QueueNotDraining", "", 8, "`alert: NAME`"),
            ("restart", "scale", 8, "`replicas`"),
            ("worker", "'{{ $labels.pod }}'", 10, "no workload"),
            ("NotDraining", "*", 11, "exact name"),
            ("alert: QueueNotDraining", "error:", 11, "`error`"),
            ("for: 5m", "error: timeout", 12, "not with an alert"),
            ("5m", "2d", 12, "1d"),
            ("restart", "reboot", 13, "rollback"),
            ("restart", "scale\n      replicas: 0", 14, "`replicas`"),
            ("runs: 2", "runs: 0", 14, "`max_runs`"),
            ("max_runs", "max_run", 14, "unknown key"),
            (
                "runs: 2",
                "runs: 2\n    - name: stalled",
                15,
                "earlier playbook",
            ),
        ] {
            let error = read(from, to).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("line {line}: ")) && error.contains(named),
                "{error}"
            );
        }
    }

    #[test]
    fn warns_if_it_matches_no_workload() {
        let known = [ServiceId::new("east", "mail", "worker")];
        for (name, warnings) in [("work*", 0), ("wroker", 1)] {
            let found = read("worker", name).unwrap().matched(&known);
            assert_eq!(found[0].1.warnings.len(), warnings);
        }
    }
}
