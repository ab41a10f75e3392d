//! Reads the limits of the mesh and of single agents. A duration has two keys: `cooldown` takes
//! `5m`, and `cooldown_ms` also takes a number.

use super::Remarks;
use super::entries::{WrittenPlace, WrittenPlaybook, WrittenSetting};
use picket_core::action::RemediationKind;
use picket_core::config::{Config, Span};
use picket_core::limits::{BlastRadius, LimitRules};
use picket_core::policy::{AgentLimits, AgentPromotion, AgentSection, PlaceLimits, SettingValues};
use serde::Deserialize;
use std::collections::BTreeSet;

#[derive(Default, Deserialize)]
pub(super) struct WrittenLimits {
    max_fleet_restart_ratio: Option<f64>,
    cooldown: Option<Span>,
    cooldown_ms: Option<i64>,
    blast_radius: Option<BlastRadius>,
    min_confidence: Option<f64>,
    min_confidence_irreversible: Option<f64>,
    evidence_ttl: Option<Span>,
    evidence_ttl_ms: Option<i64>,
    facts_ttl: Option<Span>,
    facts_ttl_ms: Option<i64>,
    max_open_actions: Option<u32>,
    max_actions_per_hour: Option<u32>,
    breaker_failures: Option<u32>,
    warmup: Option<Span>,
    warmup_ms: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WrittenAgent {
    limits: WrittenAgentLimits,
    places: Vec<WrittenPlace>,
    settings: Vec<WrittenSetting>,
    promotion: AgentPromotion,
    playbooks: Vec<WrittenPlaybook>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WrittenAgentLimits {
    min_confidence: Option<f64>,
    min_confidence_irreversible: Option<f64>,
    cooldown: Option<Span>,
    cooldown_ms: Option<i64>,
    max_actions_per_hour: Option<u32>,
    approval_severities: BTreeSet<u8>,
    remedies: Option<BTreeSet<RemediationKind>>,
}

impl WrittenLimits {
    /// Gives each omitted limit the value of a new installation. The defaults of [`LimitRules`] are
    /// for old logs, in which a missing limit was not enforced.
    pub(super) fn into_limits(self, remarks: &mut Remarks) -> LimitRules {
        let mut new = Config::default().limit_rules();
        // An action that cannot be undone must not need less confidence than the others.
        let confidence = self.min_confidence.unwrap_or_default();
        new.min_confidence_irreversible = new.min_confidence_irreversible.max(confidence);
        let cooldown_ms = duration("limits.cooldown", self.cooldown, self.cooldown_ms, remarks);
        let evidence_ttl_ms = duration(
            "limits.evidence_ttl",
            self.evidence_ttl,
            self.evidence_ttl_ms,
            remarks,
        );
        let facts_ttl_ms = duration(
            "limits.facts_ttl",
            self.facts_ttl,
            self.facts_ttl_ms,
            remarks,
        );
        let warmup_ms = duration("limits.warmup", self.warmup, self.warmup_ms, remarks);
        let written = Self {
            cooldown_ms,
            evidence_ttl_ms,
            facts_ttl_ms,
            warmup_ms,
            ..self
        };
        macro_rules! with_defaults {
            ($($key:ident),*) => {
                LimitRules { $($key: written.$key.unwrap_or(new.$key),)* }
            };
        }
        with_defaults!(
            max_fleet_restart_ratio,
            cooldown_ms,
            blast_radius,
            min_confidence,
            min_confidence_irreversible,
            evidence_ttl_ms,
            facts_ttl_ms,
            max_open_actions,
            max_actions_per_hour,
            breaker_failures,
            warmup_ms
        )
    }
}

impl WrittenAgent {
    pub(super) fn into_section(self, agent: &str, remarks: &mut Remarks) -> AgentSection {
        let mut places = Vec::new();
        for (index, place) in self.places.into_iter().enumerate() {
            let mut selector = place.selector();
            selector.clusters.extend(place.cluster.map(|name| name.0));
            selector.namespaces.extend(place.namespace);
            let path = format!("agents.{agent}.places.{index}");
            let limits = place.limits.into_limits(&path, remarks);
            places.push(PlaceLimits { selector, limits });
        }
        let mut playbooks = Vec::new();
        for (index, one) in self.playbooks.into_iter().enumerate() {
            playbooks
                .push(one.into_playbook(&format!("agents.{agent}.playbooks.{index}"), remarks));
        }
        let settings = self.settings.into_iter().map(WrittenSetting::into_value);
        AgentSection {
            limits: self.limits.into_limits(&format!("agents.{agent}"), remarks),
            places,
            settings: SettingValues(settings.collect()),
            promotion: self.promotion,
            playbooks,
        }
    }
}

impl WrittenAgentLimits {
    fn into_limits(self, section: &str, remarks: &mut Remarks) -> AgentLimits {
        let path = format!("{section}.limits.cooldown");
        AgentLimits {
            min_confidence: self.min_confidence,
            min_confidence_irreversible: self.min_confidence_irreversible,
            cooldown_ms: duration(&path, self.cooldown, self.cooldown_ms, remarks),
            max_actions_per_hour: self.max_actions_per_hour,
            approval_severities: self.approval_severities,
            remedies: self.remedies,
        }
    }
}

/// Returns the value of `path` or of `path_ms`, in milliseconds.
pub(super) fn duration(
    path: &str,
    span: Option<Span>,
    ms: Option<i64>,
    remarks: &mut Remarks,
) -> Option<i64> {
    if span.is_some() && ms.is_some() {
        remarks.mistake(
            path,
            format!("`{path}` and `{path}_ms` are the same limit: remove one"),
        );
    }
    if let Some(ms @ 1..1000) = ms {
        let note = format!("{path}_ms is less than a second; for seconds, write `{ms}s`");
        remarks.notes.push(note);
    }
    span.map(Span::ms).or(ms)
}
