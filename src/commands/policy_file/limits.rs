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
use std::fmt;

#[derive(Deserialize)]
pub(super) struct WrittenLimits {
    max_fleet_restart_ratio: f64,
    cooldown: Option<Span>,
    cooldown_ms: Option<i64>,
    blast_radius: BlastRadius,
    min_confidence: f64,
    min_confidence_irreversible: f64,
    evidence_ttl: Option<Span>,
    evidence_ttl_ms: Option<i64>,
    facts_ttl: Option<Span>,
    facts_ttl_ms: Option<i64>,
    max_open_actions: u32,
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
        let new = Config::default().limit_rules();
        let mut required = |key: &str, span: Option<Span>, ms: Option<i64>, stand_in: i64| {
            let path = format!("limits.{key}");
            let found = duration(&path, span, ms, remarks);
            // A key with a wrong value is skipped, and has been reported.
            let is_reported = |path: &String| remarks.mistakes.iter().any(|one| one.key == *path);
            if found.is_none() && !is_reported(&path) && !is_reported(&format!("{path}_ms")) {
                remarks.mistake(&path, format!("add the key `{key}` to `limits`"));
            }
            found.unwrap_or(stand_in)
        };
        let cooldown_ms = required("cooldown", self.cooldown, self.cooldown_ms, 0);
        let evidence_ttl_ms = required(
            "evidence_ttl",
            self.evidence_ttl,
            self.evidence_ttl_ms,
            new.evidence_ttl_ms,
        );
        let facts_ttl_ms = required(
            "facts_ttl",
            self.facts_ttl,
            self.facts_ttl_ms,
            new.facts_ttl_ms,
        );
        let warmup_ms = duration("limits.warmup", self.warmup, self.warmup_ms, remarks);
        LimitRules {
            max_fleet_restart_ratio: self.max_fleet_restart_ratio,
            cooldown_ms,
            blast_radius: self.blast_radius,
            min_confidence: self.min_confidence,
            min_confidence_irreversible: self.min_confidence_irreversible,
            evidence_ttl_ms,
            facts_ttl_ms,
            max_open_actions: self.max_open_actions,
            max_actions_per_hour: or_default(
                "max_actions_per_hour",
                self.max_actions_per_hour,
                new.max_actions_per_hour,
                remarks,
            ),
            breaker_failures: or_default(
                "breaker_failures",
                self.breaker_failures,
                new.breaker_failures,
                remarks,
            ),
            warmup_ms: or_default("warmup_ms", warmup_ms, new.warmup_ms, remarks),
        }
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

fn or_default<T: fmt::Display>(
    key: &str,
    given: Option<T>,
    default: T,
    remarks: &mut Remarks,
) -> T {
    if given.is_none() {
        remarks
            .notes
            .push(format!("limits.{key} is missing, so it is {default}"));
    }
    given.unwrap_or(default)
}
