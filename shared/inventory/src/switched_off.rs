//! Lists what someone has switched off. That is a decision and no problem, so it opens no incident.
//! But it is easily forgotten after maintenance.

use crate::inventory::{Inventory, NamespacedName};
use crate::record::FieldWrite;
use crate::{Kind, ProblemSubject, sanitised_first_line};
use picket_core::time::Timestamp;
use serde::Serialize;
use std::collections::BTreeSet;

/// A workload or node that someone has switched off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SwitchedOff {
    pub workload: ProblemSubject,
    /// `ScaledToZero`, `Suspended`, `Paused` or `Cordoned`.
    pub reason: &'static str,
    /// The program that last wrote the setting, if the cluster has recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The time of that program's last write.
    #[serde(rename = "since_ms", skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

impl Inventory {
    /// Returns what is switched off, newest first.
    #[must_use]
    pub fn switched_off(&self) -> Vec<SwitchedOff> {
        let mut found = Vec::new();
        let mut add = |kind: Kind, key: &NamespacedName, reason, write: Option<&FieldWrite>| {
            found.push(SwitchedOff {
                workload: ProblemSubject::new(kind.as_str(), key),
                reason,
                by: write.map(|write| sanitised_first_line(&write.manager)),
                since: write.and_then(|write| write.at),
            });
        };
        // Some autoscalers take an idle workload to zero and back.
        let autoscaled: BTreeSet<_> = self
            .autoscalers
            .iter()
            .filter(|(_, autoscaler)| autoscaler.scales_to_zero)
            .map(|(key, autoscaler)| (&key.0, autoscaler.target_kind.as_str(), &autoscaler.target))
            .collect();
        for (kind, controllers) in self.controllers() {
            for (key, controller) in controllers {
                let write = controller.switched_off_by.as_ref();
                if controller.desired > 0 && controller.paused {
                    add(kind, key, "Paused", write);
                } else if controller.desired == 0
                    && kind != Kind::DaemonSet
                    && !autoscaled.contains(&(&key.0, kind.as_str(), &key.1))
                {
                    add(kind, key, "ScaledToZero", write);
                }
            }
        }
        for (key, cron_job) in self.cron_jobs.iter().filter(|(_, own)| own.suspended) {
            add(
                Kind::CronJob,
                key,
                "Suspended",
                cron_job.suspended_by.as_ref(),
            );
        }
        for (key, _) in self.nodes.iter().filter(|(_, node)| node.cordoned) {
            add(Kind::Node, key, "Cordoned", None);
        }
        found.sort_by_key(|off| std::cmp::Reverse(off.since));
        found
    }
}
