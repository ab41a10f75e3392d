//! Evaluates the user's Cedar rules on the leader. Each proposal is evaluated before it enters the
//! log, and the input and the result of the evaluation are logged with it.

use super::error::Problem;
use crate::raft::machine::ReplicatedStateMachine;
use crate::raft::{EncodedRequest, NodeEnvironment};
use picket_core::any_proposal;
use picket_core::coordination::{Command, Request};
use picket_core::ids::AgentKind;
use picket_core::policy::Policy;
use picket_core::proposal::Proposal;
use picket_core::requested::ActionRequest;
use picket_core::rules::{RuleAnswer, RuleQuestion, Ruled};
use picket_rules::RuleSet;
use picket_state_machine::build_rule_question;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

const CALL_NAME: &str = "submit";

/// Parsed rules of one policy version.
#[derive(Default)]
struct ParsedRules {
    version: u64,
    sets: BTreeMap<AgentKind, Result<Arc<RuleSet>, String>>,
}

/// Caches the parsed rules in force. They are parsed again when the policy's version changes.
#[derive(Default)]
pub struct RuleCache {
    read: Mutex<ParsedRules>,
}

impl RuleCache {
    /// Prepares a command for the log: adds the rules' decision to a proposal or a request, and
    /// returns any other command unchanged.
    ///
    /// # Errors
    /// Returns an error if the rules of a policy or manifest cannot be parsed, if a policy does not
    /// fit the manifests, or if a client sends `ProposeRuled`, which only the leader may write.
    pub(super) fn prepare_command<C: NodeEnvironment>(
        &self,
        machine: &ReplicatedStateMachine<C>,
        encoded: EncodedRequest,
    ) -> Result<EncodedRequest, Problem> {
        let Request {
            request_id,
            command,
        } = encoded.request();
        let replace_with = |command| {
            let request = Request {
                request_id: request_id.clone(),
                command,
            };
            EncodedRequest::new(&request)
                .map_err(|e| Problem::bad_request(CALL_NAME, e.to_string()))
        };
        match command {
            Command::ProposeRuled { .. } => Err(Problem::bad_request(
                CALL_NAME,
                "only the leader may record the result of the rules; send `propose` instead",
            )),
            Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
                check_rules_parse(machine, policy)
                    .and_then(|()| check_manifests(machine, policy))
                    .map(|()| encoded)
            }
            Command::RegisterAgent { manifest } => RuleSet::parse(&manifest.rules, 0)
                .map(|_| encoded.clone())
                .map_err(|e| Problem::bad_request("manifest", format!("`rules`: {e}"))),
            any_proposal!(proposal) => replace_with(Command::ProposeRuled {
                proposal: proposal.clone(),
                ruled: Box::new(self.evaluate_proposal(machine, proposal)),
            }),
            Command::RequestAction {
                request,
                stop_epoch,
                ..
            } => replace_with(Command::RequestAction {
                request: request.clone(),
                stop_epoch: *stop_epoch,
                ruled: Some(Box::new(self.evaluate_request(machine, request))),
            }),
            Command::Suggest { suggestion, .. } => replace_with(Command::Suggest {
                suggestion: suggestion.clone(),
                ruled: Some(Box::new(
                    self.evaluate_request(machine, &suggestion.request),
                )),
            }),
            _ => Ok(encoded),
        }
    }

    pub(super) fn evaluate_request<C: NodeEnvironment>(
        &self,
        machine: &ReplicatedStateMachine<C>,
        request: &ActionRequest,
    ) -> Ruled {
        let now = machine.read(|state| state.now());
        self.evaluate_proposal(machine, &request.to_proposal(now))
    }

    fn evaluate_proposal<C: NodeEnvironment>(
        &self,
        machine: &ReplicatedStateMachine<C>,
        proposal: &Proposal,
    ) -> Ruled {
        let (question, policy_version, rules) = machine.read(|state| {
            let (version, rules) = state.policy_version_and_rules(proposal.agent);
            (
                build_rule_question(state, proposal),
                version,
                rules.map(ToOwned::to_owned),
            )
        });
        let answer = rules.map(|rules| self.evaluate_question(&rules, policy_version, &question));
        Ruled {
            question,
            policy_version,
            answer,
        }
    }

    fn evaluate_question(&self, rules: &str, version: u64, question: &RuleQuestion) -> RuleAnswer {
        let set = {
            let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
            if read.version != version {
                *read = ParsedRules {
                    version,
                    sets: BTreeMap::new(),
                };
            }
            let set = read.sets.entry(question.agent);
            set.or_insert_with(|| {
                RuleSet::parse(rules, version)
                    .map(Arc::new)
                    .map_err(|e| e.to_string())
            })
            .clone()
        };
        match set {
            Ok(set) => set.evaluate(question),
            // The rules were parsed when they were set, but a newer release may parse them
            // differently. Deny in that case.
            Err(why) => RuleAnswer {
                policy_version: version,
                allowed: false,
                by: Vec::new(),
                errors: vec![why],
            },
        }
    }
}

/// Rejects a policy whose new rules cannot be parsed. Rules in force may exceed the limits of this
/// release, and must not keep a user from changing the rest of the policy, such as a freeze.
fn check_rules_parse<C: NodeEnvironment>(
    machine: &ReplicatedStateMachine<C>,
    policy: &Policy,
) -> Result<(), Problem> {
    for (agent, rules) in &policy.rules {
        if machine.read(|state| state.policy_version_and_rules(*agent).1 == Some(rules.as_str())) {
            continue;
        }
        RuleSet::parse(rules, policy.version)
            .map_err(|e| Problem::bad_request("policy", format!("the rules of {agent}: {e}")))?;
    }
    Ok(())
}

/// Rejects settings and remedies that the agents do not have. The state machine cannot, because the
/// settings of the built-in agents depend on the release.
fn check_manifests<C: NodeEnvironment>(
    machine: &ReplicatedStateMachine<C>,
    policy: &Policy,
) -> Result<(), Problem> {
    let (in_force, manifests) = machine.read(|state| (state.policy(), state.manifests()));
    match policy.manifest_problems(&in_force, &manifests).first() {
        Some(problem) => Err(Problem::bad_request("policy", problem.to_string())),
        None => Ok(()),
    }
}
