//! Parses and evaluates ValidatingAdmissionPolicies. Supports only the features that Picket's
//! policies use.

use super::AdmissionRequest;
use cel::objects::{Key, Map};
use cel::{Context, Env, Program, Value as Cel, extensions};
use serde::Deserialize;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// The libraries that Kubernetes 1.30 offers too.
static LIBRARIES: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    let added = env.add_extension(extensions::strings);
    let added = added.and_then(|()| env.add_extension(extensions::sets));
    added.expect("the libraries declare different functions");
    Arc::new(env)
});

/// A policy that a binding enforces.
pub(super) struct Policy {
    pub name: String,
    has_parameter: bool,
    rules: Vec<ResourceRule>,
    conditions: Vec<Program>,
    variables: Vec<(String, Program)>,
    validations: Vec<Validation>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResourceRule {
    api_groups: Vec<String>,
    operations: Vec<String>,
    resources: Vec<String>,
}

struct Validation {
    expression: Program,
    message: String,
    message_expression: Option<Program>,
}

/// Returns the policies that have a `Deny` binding in the same file.
///
/// # Errors
/// Returns an error that names the invalid expression or field.
pub(super) fn parse_policies(yaml: &str) -> Result<Vec<Policy>, String> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(yaml).map_err(|e| e.to_string())?;
    let of_kind = |kind: &'static str| {
        documents
            .iter()
            .filter(move |document| document["kind"] == kind)
    };
    let bound = |name: &Value| {
        of_kind("ValidatingAdmissionPolicyBinding").any(|binding| {
            let denies = binding["spec"]["validationActions"]
                .as_array()
                .is_some_and(|actions| actions.contains(&"Deny".into()));
            denies && binding["spec"]["policyName"] == *name
        })
    };
    of_kind("ValidatingAdmissionPolicy")
        .filter(|policy| bound(&policy["metadata"]["name"]))
        .map(Policy::from_manifest)
        .collect()
}

fn compile_expression(source: &Value) -> Result<Program, String> {
    let source = source.as_str().ok_or("an expression is missing")?;
    LIBRARIES
        .compile(source)
        .map_err(|e| format!("{source}: {e}"))
}

fn array_items<'a>(spec: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    spec[key].as_array().into_iter().flatten()
}

impl Policy {
    fn from_manifest(policy: &Value) -> Result<Self, String> {
        let spec = &policy["spec"];
        if spec["failurePolicy"] != "Fail" {
            return Err(
                "failurePolicy must be Fail, so that evaluation errors deny the request".into(),
            );
        }
        let validation = |v: &Value| {
            let message_expression = v
                .get("messageExpression")
                .map(compile_expression)
                .transpose()?;
            let message = v["message"].as_str().unwrap_or_default().to_owned();
            Ok(Validation {
                expression: compile_expression(&v["expression"])?,
                message,
                message_expression,
            })
        };
        Ok(Self {
            name: policy["metadata"]["name"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            has_parameter: spec["paramKind"].is_object(),
            rules: serde_json::from_value(spec["matchConstraints"]["resourceRules"].clone())
                .map_err(|e| e.to_string())?,
            conditions: array_items(spec, "matchConditions")
                .map(|c| compile_expression(&c["expression"]))
                .collect::<Result<_, _>>()?,
            variables: array_items(spec, "variables")
                .map(|v| {
                    Ok((
                        v["name"].as_str().unwrap_or_default().to_owned(),
                        compile_expression(&v["expression"])?,
                    ))
                })
                .collect::<Result<_, String>>()?,
            validations: array_items(spec, "validations")
                .map(validation)
                .collect::<Result<_, String>>()?,
        })
    }

    /// Whether a rule matches the operation and the resource.
    pub(super) fn applies_to(&self, review: &AdmissionRequest<'_>) -> bool {
        let resource = review.place.resource;
        let contains =
            |listed: &[String], is: &str| listed.iter().any(|one| one == "*" || one == is);
        let named = |listed: &[String]| {
            let is = review.place.rule_name();
            // `*` matches all resources but no subresources. `*/*` also matches subresources.
            listed.iter().any(|one| {
                one == "*/*" || *one == is || (one == "*" && review.place.subresource.is_none())
            })
        };
        let lacks_parameter = self.has_parameter && review.fence.is_none();
        !lacks_parameter
            && self.rules.iter().any(|rule| {
                contains(&rule.api_groups, resource.group)
                    && contains(&rule.operations, review.operation)
                    && named(&rule.resources)
            })
    }

    /// Evaluates the policy's validations with the given CEL variables.
    ///
    /// # Errors
    /// Returns the message of the first validation that is false or cannot be evaluated.
    pub(super) fn admit(&self, given: &[(&'static str, Value)]) -> Result<(), String> {
        let mut context = Context::with_env(LIBRARIES.clone());
        for (name, value) in given {
            context
                .add_variable(*name, value.clone())
                .map_err(|e| format!("{name}: {e}"))?;
        }
        for condition in &self.conditions {
            match condition.execute(&context) {
                Ok(Cel::Bool(true)) => {}
                Ok(Cel::Bool(false)) => return Ok(()),
                other => return Err(format!("a match condition failed: {other:?}")),
            }
        }
        let mut computed: HashMap<Key, Cel> = HashMap::new();
        for (name, variable) in &self.variables {
            // A variable that fails stays undefined, so expressions that use it fail too. Each
            // variable may use earlier ones.
            if let Ok(value) = variable.execute(&context) {
                computed.insert(Key::String(Arc::new(name.clone())), value);
                context.add_variable_from_value(
                    "variables",
                    Cel::Map(Map {
                        map: Arc::new(computed.clone()),
                    }),
                );
            }
        }
        for validation in &self.validations {
            match validation.expression.execute(&context) {
                Ok(Cel::Bool(true)) => {}
                Ok(Cel::Bool(false)) => return Err(validation.message(&context)),
                other => return Err(format!("an expression failed: {other:?}")),
            }
        }
        Ok(())
    }
}

impl Validation {
    fn message(&self, context: &Context<'_, '_>) -> String {
        match self
            .message_expression
            .as_ref()
            .map(|program| program.execute(context))
        {
            Some(Ok(Cel::String(message))) => (*message).clone(),
            _ => self.message.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_shipped_policies() {
        let names: Vec<_> = parse_policies(super::super::ADMISSION_YAML)
            .unwrap()
            .into_iter()
            .map(|policy| policy.name)
            .collect();
        assert_eq!(
            names,
            [
                "picket-fence",
                "picket-stale-token",
                "picket-revert",
                "picket-changer",
                "picket-changer-fence"
            ]
        );
    }

    #[test]
    fn denies_on_evaluation_error() {
        let policy = |expression: &str| {
            let policy = format!(
                "kind: ValidatingAdmissionPolicy\nmetadata: {{name: p}}\nspec:\n  failurePolicy: Fail\n  matchConstraints: {{resourceRules: []}}\n  validations:\n    - expression: \"{expression}\"\n      message: nope\n---\nkind: ValidatingAdmissionPolicyBinding\nspec: {{policyName: p, validationActions: [Deny]}}\n"
            );
            parse_policies(&policy)
        };
        let given = [("object", serde_json::json!({"a": "x"}))];
        assert!(policy("object.a == 'x'").unwrap()[0].admit(&given).is_ok());
        assert_eq!(
            policy("object.a == 'y'").unwrap()[0].admit(&given),
            Err("nope".to_owned())
        );
        assert!(
            policy("int(object.a) > 1").unwrap()[0]
                .admit(&given)
                .unwrap_err()
                .contains("failed")
        );
        assert!(policy("object.").is_err());
    }
}
