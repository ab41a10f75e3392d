//! Reads a policy file and reports entries that would have no effect.
//!
//! The file takes durations, dates and time zones. They become numbers here, because the policy is
//! replicated state whose JSON must not change.

mod entries;
mod helm;
mod limits;
mod omitted;
mod playbook;
mod schedule;

use crate::setup::yaml_file::{self, Mistake, NamedSections, Parsed};
use anyhow::Context as _;
use entries::{WrittenCap, WrittenFreeze};
use picket_adapters::clock::wall_clock;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::AgentKind;
use picket_core::policy::{AgentSection, Policy};
use picket_core::time::Timestamp;
use picket_state_machine::Settings;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// A [`Policy`] as people write it.
#[derive(Deserialize)]
struct WrittenPolicy {
    /// Only Helm's values may lack it.
    #[serde(default)]
    version: u64,
    #[serde(default)]
    limits: limits::WrittenLimits,
    #[serde(default = "default_severities")]
    approval_severities: Vec<u8>,
    #[serde(default)]
    two_person_severities: Vec<u8>,
    #[serde(default)]
    revert_without_approval: bool,
    #[serde(default)]
    allow_requests: bool,
    #[serde(default)]
    allow_suggestions: bool,
    #[serde(default)]
    caps: Vec<WrittenCap>,
    #[serde(default)]
    freezes: Vec<WrittenFreeze>,
    #[serde(default)]
    rules: BTreeMap<AgentKind, String>,
    #[serde(default)]
    agents: NamedSections<limits::WrittenAgent>,
    /// `picket policy show` prints it, and `picket policy set` replaces it.
    file: Option<String>,
}

fn default_severities() -> Vec<u8> {
    Policy::default().approval_severities
}

/// What there is to say about a file.
struct Remarks {
    /// The line of each key, by path.
    lines: BTreeMap<String, usize>,
    mistakes: Vec<Mistake>,
    /// What the user may not have meant.
    notes: Vec<String>,
}

impl Remarks {
    /// Adds a mistake at the line of a key, or of the nearest section that the file has.
    fn mistake(&mut self, path: &str, why: String) {
        let sections = std::iter::successors(Some(path), |&inner| Some(inner.rsplit_once('.')?.0));
        let line = sections
            .flat_map(|path| [path, path.trim_end_matches("_ms")])
            .find_map(|path| self.lines.get(path).copied());
        let key = String::new();
        self.mistakes.push(Mistake { line, key, why });
    }
}

/// A policy, and how its file was written.
#[derive(Debug)]
pub struct PolicyFile {
    pub policy: Policy,
    pub is_helm_values: bool,
    /// What the user may not have meant.
    notes: Vec<String>,
    /// The policy's keys as the file has them.
    written: Value,
}

/// Reads a policy, and prints notes on what the user may not have meant. Rejects unknown keys,
/// empty cluster and namespace names, and values that can never take effect.
///
/// # Errors
/// Returns an error with the key, and with the line if it is known.
pub fn read(path: &Path) -> anyhow::Result<PolicyFile> {
    let name = path.display();
    let text = picket_files::read_text(path).with_context(|| format!("{name}: cannot be read"))?;
    let file = parse(&text, wall_clock()).with_context(|| name.to_string())?;
    for note in &file.notes {
        eprintln!("{name}: note: {note}");
    }
    for warning in file.policy.warnings() {
        eprintln!("{name}: warning: {}: {warning}", warning.key);
    }
    Ok(file)
}

fn parse(text: &str, now: Timestamp) -> anyhow::Result<PolicyFile> {
    if let Some(parsed) = helm::find_policy(text)? {
        #[derive(Deserialize)]
        struct Values {
            policy: Value,
        }
        let file = check(parsed, now)?;
        return Ok(PolicyFile {
            is_helm_values: true,
            written: serde_saphyr::from_str::<Values>(text)?.policy,
            ..file
        });
    }
    let mut parsed = yaml_file::parse::<WrittenPolicy>(text, |_| None);
    if parsed.value.is_some() && !parsed.lines.contains_key("version") {
        parsed.mistakes.push(Mistake {
            line: None,
            key: String::new(),
            why: "add the key `version`".to_owned(),
        });
    }
    let file = check(parsed, now)?;
    Ok(PolicyFile {
        written: serde_saphyr::from_str(text)?,
        ..file
    })
}

fn check(parsed: Parsed<WrittenPolicy>, now: Timestamp) -> anyhow::Result<PolicyFile> {
    let mut remarks = Remarks {
        lines: parsed.lines,
        mistakes: parsed.mistakes,
        notes: Vec::new(),
    };
    let value = parsed
        .value
        .map(|written| to_policy(written, now, &mut remarks));
    let policy = Parsed {
        value,
        mistakes: remarks.mistakes,
        lines: remarks.lines,
        suspect: parsed.suspect,
    }
    .into_value()?;
    let Policy {
        limits,
        approval_severities,
        two_person_severities,
        caps,
        freezes,
        rules,
        ..
    } = policy.clone();
    Settings {
        limits,
        approval_severities,
        two_person_severities,
        caps,
        freezes,
        rules,
        ..Settings::default()
    }
    .validate()?;
    Ok(PolicyFile {
        policy,
        is_helm_values: false,
        notes: remarks.notes,
        written: Value::Null,
    })
}

/// Converts the schedules and durations, and adds the mistakes that the types of the policy allow.
fn to_policy(written: WrittenPolicy, now: Timestamp, remarks: &mut Remarks) -> Policy {
    let mut policy = Policy {
        version: written.version,
        limits: written.limits.into_limits(remarks),
        approval_severities: written.approval_severities,
        two_person_severities: written.two_person_severities,
        revert_without_approval: written.revert_without_approval,
        allow_requests: written.allow_requests,
        allow_suggestions: written.allow_suggestions,
        caps: written.caps.into_iter().map(WrittenCap::into_cap).collect(),
        rules: written.rules,
        file: written.file,
        ..Policy::default()
    };
    for freeze in written.freezes {
        let when = schedule::parse(&freeze.when).unwrap_or_else(|found| {
            remarks.mistakes.extend(found);
            // A stand-in keeps the positions of the later freezes.
            FreezeTime::Between {
                from: now,
                until: now.plus_ms(1),
            }
        });
        if let FreezeTime::Between { until, .. } = when
            && until <= now
        {
            let (why, until) = (&freeze.why, until.to_rfc3339());
            remarks.notes.push(format!(
                "the freeze `{why}` ended at {until} and has no effect"
            ));
        }
        policy.freezes.push(Freeze {
            selector: freeze.selector(),
            agent: freeze.agent,
            cluster: freeze.cluster,
            namespace: freeze.namespace,
            when,
            except: freeze.except,
            why: freeze.why,
        });
    }
    for (name, own) in written.agents.0 {
        let section = own.into_section(&name, remarks);
        match name.parse::<AgentKind>() {
            Ok(_) if section == AgentSection::default() => {}
            Ok(agent) => drop(policy.agents.insert(agent, section)),
            Err(error) => remarks.mistake(&format!("agents.{name}"), error.to_string()),
        }
    }
    for problem in picket_rules::check_draft(&Policy::default(), &mut policy, &[], now) {
        remarks.mistake(&problem.key, problem.to_string());
    }
    policy
}

#[cfg(test)]
mod tests;
