//! A set of rules that was parsed and validated.

use crate::complexity::{self, on_large_stack};
use crate::{SCHEMA, question};
use cedar_policy::{Authorizer, Decision, PolicyId, PolicySet, Schema, ValidationMode, Validator};
use miette::Diagnostic;
use picket_core::action::RemediationKind;
use picket_core::policy::{PolicyProblem, TextPosition};
use picket_core::rules::{RULES_BYTES_MAX, RuleAnswer, RuleQuestion};

/// Why rules were rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    #[error("the rules are {bytes} bytes long; the limit is {RULES_BYTES_MAX}")]
    TooLong {
        /// The size of the rules' text.
        bytes: usize,
    },
    /// The rules exceed a limit on nesting or operators.
    #[error("line {line}: {why}; simplify the rule or split it")]
    TooComplex { line: usize, why: String },
    /// The text is not valid Cedar.
    #[error("the rules are not valid Cedar: {0}")]
    Unreadable(String),
    /// The rules do not fit the schema, for example because of a misspelt
    /// attribute or an unknown action.
    #[error("the rules do not match Picket's schema: {0}")]
    Unfit(String),
    /// A rule is a template. Templates are rejected because nothing here fills in their slots.
    #[error("rule {0} is a template; replace its slots with values")]
    Template(String),
    /// Picket's own schema is broken.
    #[error("picket's own schema cannot be read: {0}")]
    Schema(String),
}

/// Rules that are ready to be evaluated.
#[derive(Clone, Debug)]
pub struct RuleSet {
    rules: PolicySet,
    schema: Schema,
    version: u64,
}

impl RuleSet {
    /// Parses rules and validates them against the schema in strict mode. `version` is the version
    /// of the policy that contains them.
    ///
    /// # Errors
    /// Returns a [`RuleError`] that says what is wrong and where.
    pub fn parse(text: &str, version: u64) -> Result<Self, RuleError> {
        if text.len() > RULES_BYTES_MAX {
            return Err(RuleError::TooLong { bytes: text.len() });
        }
        complexity::check(text)?;
        on_large_stack(|| Self::parse_and_validate(text, version))
    }

    /// Returns everything for which [`Self::parse`] refuses the rules, with its position in the text
    /// where there is one. Each problem gets `key`.
    #[must_use]
    pub fn problems(text: &str, key: &str) -> Vec<PolicyProblem> {
        let Err(error) = Self::parse(text, 0) else {
            return Vec::new();
        };
        let mut found = match &error {
            RuleError::Unreadable(_) | RuleError::Unfit(_) => {
                on_large_stack(|| locate_errors(text, key))
            }
            RuleError::TooComplex { line, why } => vec![PolicyProblem {
                position: Some(TextPosition {
                    line: *line,
                    column: 1,
                    length: 0,
                }),
                ..PolicyProblem::new(key, format!("{why}; simplify the rule or split it"))
            }],
            _ => Vec::new(),
        };
        if found.is_empty() {
            found.push(PolicyProblem::new(key, error.to_string()));
        }
        // Cedar reports a mistake once for each action that the rule covers.
        found.sort_by_key(|one| (one.position.map(|at| (at.line, at.column)), one.why.clone()));
        found.dedup();
        found
    }

    fn parse_and_validate(text: &str, version: u64) -> Result<Self, RuleError> {
        let (schema, _) =
            Schema::from_cedarschema_str(SCHEMA).map_err(|e| RuleError::Schema(e.to_string()))?;
        let rules: PolicySet = text
            .parse()
            .map_err(|e: cedar_policy::ParseErrors| RuleError::Unreadable(e.to_string()))?;
        if let Some(template) = rules.templates().next() {
            return Err(RuleError::Template(template.id().to_string()));
        }
        let found = Validator::new(schema.clone()).validate(&rules, ValidationMode::Strict);
        let wrong: Vec<String> = found.validation_errors().map(ToString::to_string).collect();
        if wrong.is_empty() {
            Ok(Self {
                rules,
                schema,
                version,
            })
        } else {
            Err(RuleError::Unfit(wrong.join("; ")))
        }
    }

    /// Returns the name of each rule: its `@id("…")`, or Cedar's own id if it has none.
    #[must_use]
    pub fn rule_names(&self) -> Vec<String> {
        self.rules
            .policies()
            .map(|rule| self.rule_name(rule.id()))
            .collect()
    }

    /// Evaluates the rules for a proposed action. They must permit every kind that it touches, on
    /// every workload.
    #[must_use]
    pub fn evaluate(&self, question: &RuleQuestion) -> RuleAnswer {
        let own = self.evaluate_as(question, question.kind.ruled_as());
        if !own.allowed {
            return own;
        }
        let kinds = question.touched_kinds.iter();
        kinds
            .map(|kind| self.evaluate_as(question, *kind))
            .chain(question.others.iter().map(|other| self.evaluate(other)))
            .find(|answer| !answer.allowed)
            .unwrap_or(own)
    }

    fn evaluate_as(&self, question: &RuleQuestion, kind: RemediationKind) -> RuleAnswer {
        let no = |why: String| RuleAnswer {
            policy_version: self.version,
            allowed: false,
            by: Vec::new(),
            errors: vec![why],
        };
        let (request, entities) = match question::to_request(question, kind, &self.schema) {
            Ok(asked) => asked,
            Err(why) => return no(why),
        };
        let response =
            on_large_stack(|| Authorizer::new().is_authorized(&request, &self.rules, &entities));
        let errors: Vec<String> = response
            .diagnostics()
            .errors()
            .map(ToString::to_string)
            .collect();
        let mut by: Vec<String> = response
            .diagnostics()
            .reason()
            .map(|id| self.rule_name(id))
            .collect();
        by.sort_unstable();
        RuleAnswer {
            policy_version: self.version,
            allowed: response.decision() == Decision::Allow && errors.is_empty(),
            by,
            errors,
        }
    }

    /// Returns a rule's `@id("…")`, or Cedar's own id if it has none.
    fn rule_name(&self, id: &PolicyId) -> String {
        self.rules
            .annotation(id, "id")
            .map_or_else(|| id.to_string(), ToOwned::to_owned)
    }
}

fn locate_errors(text: &str, key: &str) -> Vec<PolicyProblem> {
    match (
        text.parse::<PolicySet>(),
        Schema::from_cedarschema_str(SCHEMA),
    ) {
        (Err(errors), _) => errors
            .iter()
            .map(|error| locate(text, key, error))
            .collect(),
        (Ok(rules), Ok((schema, _))) => {
            let found = Validator::new(schema).validate(&rules, ValidationMode::Strict);
            let errors = found.validation_errors();
            errors.map(|error| locate(text, key, error)).collect()
        }
        (Ok(_), Err(_)) => Vec::new(),
    }
}

fn locate(text: &str, key: &str, error: &impl Diagnostic) -> PolicyProblem {
    let label = error.labels().and_then(|mut labels| labels.next());
    let mut why = vec![error.to_string()];
    why.extend(
        label
            .as_ref()
            .and_then(|label| label.label())
            .map(str::to_owned),
    );
    why.extend(error.help().map(|help| help.to_string()));
    let position = label.and_then(|label| {
        let (before, rest) = text.split_at_checked(label.offset())?;
        Some(TextPosition {
            line: 1 + before.matches('\n').count(),
            column: 1 + before.chars().rev().take_while(|c| *c != '\n').count(),
            length: rest
                .get(..label.len())
                .map_or(0, |part| part.chars().count()),
        })
    });
    PolicyProblem {
        position,
        ..PolicyProblem::new(key, why.join("; "))
    }
}
