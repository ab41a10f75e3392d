//! The entries of a policy file that have a selector. Each lists the selector's keys itself, because
//! with `#[serde(flatten)]` a misspelt key would go unnoticed and widen the entry.

use super::limits::WrittenAgentLimits;
use super::playbook::{ActionKind, TriggerKind};
use super::schedule::WrittenSchedule;
use picket_core::action::RemediationKind;
use picket_core::config::Span;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, SettingValue};
use picket_core::selector::Selector;
use serde::Deserialize;
use serde_saphyr::Spanned;

#[derive(Default, Deserialize)]
#[serde(transparent)]
struct Names(#[serde(deserialize_with = "picket_core::selector::names")] Vec<String>);

macro_rules! with_selector {
    ($(struct $name:ident { $($fields:tt)* })*) => {$(
        #[derive(Deserialize)]
        pub(super) struct $name {
            $($fields)*
            pub cluster: Option<ClusterName>,
            pub namespace: Option<String>,
            #[serde(default)]
            clusters: Names,
            #[serde(default)]
            namespaces: Names,
            #[serde(default)]
            workloads: Names,
        }

        impl $name {
            pub(super) fn selector(&self) -> Selector {
                Selector {
                    clusters: self.clusters.0.clone(),
                    namespaces: self.namespaces.0.clone(),
                    workloads: self.workloads.0.clone(),
                }
            }
        }
    )*};
}

with_selector! {
    struct WrittenFreeze {
        pub agent: Option<AgentKind>,
        pub when: Spanned<WrittenSchedule>,
        #[serde(default)]
        pub except: Vec<RemediationKind>,
        pub why: String,
    }

    struct WrittenCap {
        agent: Option<AgentKind>,
        kind: Option<RemediationKind>,
        at_most: Phase,
    }

    struct WrittenSetting {
        name: String,
        value: f64,
    }

    struct WrittenPlace {
        pub limits: WrittenAgentLimits,
    }

    // No key is required here: a skipped entry would shift the lines of later mistakes.
    struct WrittenPlaybook {
        pub name: Option<String>,
        pub trigger: Option<TriggerKind>,
        pub alert: Option<String>,
        pub error: Option<String>,
        #[serde(rename = "for")]
        pub lasts: Option<Span>,
        pub for_ms: Option<i64>,
        pub action: Option<ActionKind>,
        pub replicas: Option<u32>,
        pub max_runs: Option<u32>,
        pub per: Option<Span>,
        pub per_ms: Option<i64>,
    }
}

impl WrittenCap {
    pub(super) fn into_cap(self) -> PhaseCap {
        PhaseCap {
            selector: self.selector(),
            agent: self.agent,
            kind: self.kind,
            cluster: self.cluster,
            namespace: self.namespace,
            at_most: self.at_most,
        }
    }
}

impl WrittenSetting {
    pub(super) fn into_value(self) -> SettingValue {
        SettingValue {
            selector: self.selector(),
            name: self.name,
            cluster: self.cluster,
            namespace: self.namespace,
            value: self.value,
        }
    }
}
