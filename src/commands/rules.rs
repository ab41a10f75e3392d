//! `picket policy rules | explain | replay`: tests the user's own rules before they are put in
//! force.

use super::table;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::AgentKind;
use picket_core::policy::Policy;
use picket_core::ports::Coordinator as _;
use picket_core::rules::{RuleAnswer, RuleQuestion};
use picket_core::time::Timestamp;
use picket_rules::RuleSet;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;

/// Maximum number of finished ledger entries to fetch. The coordinator keeps fewer, so this fetches
/// all of them.
const ENTRIES_MAX: usize = 100_000;

/// Checks a file of rules and lists them. Does not contact the coordinator.
///
/// # Errors
/// Returns an error with the position if the file contains no valid rules.
pub fn check_rules_file(file: &Path, json: bool) -> anyhow::Result<()> {
    let names = read_rules_file(file)?.1.rule_names();
    if json {
        return super::print_json(&json!({ "rules": names }));
    }
    println!(
        "{}: {} valid rules: {}",
        file.display(),
        names.len(),
        names.join(", ")
    );
    Ok(())
}

/// Returns true if a file contains rules and not a policy.
#[must_use]
pub fn is_rules_file(file: &Path) -> bool {
    file.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("cedar"))
}

fn read_rules_file(file: &Path) -> anyhow::Result<(String, RuleSet)> {
    let text = picket_files::read_text(file)
        .with_context(|| format!("{}: cannot be read", file.display()))?;
    let set = RuleSet::parse(&text, 0).with_context(|| file.display().to_string())?;
    Ok((text, set))
}

/// Returns the policy with new rules for an agent. Without a file, the agent's rules are removed.
///
/// # Errors
/// Returns an error if the file contains no valid rules.
pub fn replace_agent_rules(
    policy: Policy,
    agent: AgentKind,
    file: Option<&Path>,
) -> anyhow::Result<Policy> {
    let mut rules = policy.rules.clone();
    match file {
        Some(file) => drop(rules.insert(agent, read_rules_file(file)?.0)),
        None => drop(rules.remove(&agent)),
    }
    Ok(Policy { rules, ..policy })
}

/// The Cedar rules to evaluate for each agent: those from the given files, or else the current
/// ones.
struct AgentRules(BTreeMap<AgentKind, RuleSet>);

impl AgentRules {
    async fn new(
        wiring: &Wiring,
        files: &[(AgentKind, std::path::PathBuf)],
    ) -> anyhow::Result<Self> {
        if !files.is_empty() {
            return files
                .iter()
                .map(|(agent, file)| Ok((*agent, read_rules_file(file)?.1)))
                .collect::<anyhow::Result<_>>()
                .map(Self);
        }
        let policy = super::user_client(wiring)?.policy().await?;
        let sets = policy
            .rules
            .iter()
            .map(|(agent, text)| Ok((*agent, RuleSet::parse(text, policy.version)?)));
        sets.collect::<anyhow::Result<_>>().map(Self)
    }

    /// Evaluates the rules for a proposed action. Only the limits apply to an agent without rules.
    fn evaluate_rules(&self, question: &RuleQuestion) -> RuleAnswer {
        let free = || RuleAnswer {
            policy_version: 0,
            allowed: true,
            by: Vec::new(),
            errors: Vec::new(),
        };
        self.0
            .get(&question.agent)
            .map_or_else(free, |rules| rules.evaluate(question))
    }

    fn explain(&self, question: &RuleQuestion) -> String {
        if self.0.contains_key(&question.agent) {
            self.evaluate_rules(question).explanation()
        } else {
            format!(
                "there are no rules for {}: only the limits apply",
                question.agent
            )
        }
    }
}

/// Prints which rule allows or denies an action. `question` is a ledger entry id, or the path of a
/// file with a rule query or a ledger entry.
///
/// # Errors
/// Returns an error if it is neither of these, or if the rules cannot be read.
pub async fn explain(
    wiring: &Wiring,
    question: &str,
    files: &[(AgentKind, std::path::PathBuf)],
    json: bool,
) -> anyhow::Result<()> {
    let question = match picket_files::read_text(question) {
        Ok(text) => parse_rule_query(&text)
            .with_context(|| format!("{question}: neither a rule query nor a ledger entry"))?,
        Err(error) if Path::new(question).is_file() => bail!("{question}: cannot be read: {error}"),
        Err(_) => {
            let entries = super::user_client(wiring)?.entries(ENTRIES_MAX).await?;
            let entry = entries
                .into_iter()
                .find(|entry| entry.id.as_str() == question);
            let entry = entry.with_context(|| {
                format!("`{question}` is neither a file nor a known ledger entry")
            })?;
            *entry.asked.with_context(|| {
                format!("{question} is an undo, and rules do not apply to undos")
            })?
        }
    };
    let asked = AgentRules::new(wiring, files).await?;
    if json {
        return super::print_json(
            &json!({ "question": question, "answer": asked.evaluate_rules(&question) }),
        );
    }
    println!(
        "{} on {} by {}: {}",
        question.kind,
        question.service,
        question.agent,
        asked.explain(&question)
    );
    Ok(())
}

fn parse_rule_query(text: &str) -> anyhow::Result<RuleQuestion> {
    match serde_json::from_str::<LedgerEntry>(text) {
        Ok(LedgerEntry {
            asked: Some(question),
            ..
        }) => Ok(*question),
        Ok(_) => bail!("the entry is an undo, and rules do not apply to undos"),
        Err(_) => Ok(serde_json::from_str(text)?),
    }
}

/// Evaluates the rules for all proposals of a period, and compares the result with what happened.
///
/// # Errors
/// Returns an error if the coordinator does not answer, or if the rules cannot be read.
pub async fn replay_proposals(
    wiring: &Wiring,
    since_ms: i64,
    files: &[(AgentKind, std::path::PathBuf)],
    json: bool,
) -> anyhow::Result<()> {
    let asked = AgentRules::new(wiring, files).await?;
    let person = super::user_client(wiring)?;
    let since = person.status().await?.now.plus_ms(-since_ms);
    let replayed = replay_entries(&person.entries(ENTRIES_MAX).await?, since, &asked);
    if json {
        return super::print_json(&json!({
            "asked": replayed.asked, "refused_then": replayed.refused_then, "refused_now": replayed.refused_now, "changes": replayed.changes,
        }));
    }
    let rows: Vec<[String; 5]> = replayed
        .changes
        .iter()
        .map(|c| {
            [
                c.entry.clone(),
                c.agent.to_string(),
                c.act.clone(),
                format!("{:?}", c.then),
                c.now.explanation(),
            ]
        })
        .collect();
    println!(
        "{} proposals; the rules refused {} at the time and would refuse {} now",
        replayed.asked, replayed.refused_then, replayed.refused_now
    );
    table::print(
        ["ENTRY", "AGENT", "ACTION", "STATE", "NOW"],
        &rows,
        "nothing would change",
    );
    Ok(())
}

/// A past proposal that the tested rules decide differently than the rules at the time did.
#[derive(serde::Serialize)]
struct ChangedDecision {
    entry: String,
    agent: AgentKind,
    act: String,
    /// The state that the ledger entry actually reached.
    then: picket_core::ledger::EntryState,
    now: RuleAnswer,
}

#[derive(Default)]
struct ReplaySummary {
    asked: usize,
    refused_then: usize,
    refused_now: usize,
    changes: Vec<ChangedDecision>,
}

fn replay_entries(entries: &[LedgerEntry], since: Timestamp, asked: &AgentRules) -> ReplaySummary {
    use picket_core::limits::LimitRule;
    let mut replayed = ReplaySummary::default();
    for entry in entries {
        let Some(question) = entry.asked.as_ref().filter(|question| question.at >= since) else {
            continue;
        };
        let now = asked.evaluate_rules(question);
        let refused = entry
            .violations
            .iter()
            .any(|violation| violation.rule == LimitRule::UserPolicy);
        replayed.asked += 1;
        replayed.refused_then += usize::from(refused);
        replayed.refused_now += usize::from(!now.allowed);
        if refused == now.allowed {
            let act = entry.work.action().sentence();
            replayed.changes.push(ChangedDecision {
                entry: entry.id.to_string(),
                agent: question.agent,
                act,
                then: entry.state,
                now,
            });
        }
    }
    replayed
}
