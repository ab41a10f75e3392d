//! The results of the checks, and how they are printed.

use crate::commands::table;
use serde::Serialize;
use serde_json::{Value, json};

/// The result of a check.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    Ok,
    /// The mesh works, but an optional feature is missing.
    Warning,
    /// A required feature does not work.
    Failed,
}

#[derive(Clone, Debug, Serialize)]
pub struct CheckResult {
    name: String,
    status: CheckStatus,
    found: String,
    /// What the user should do; empty if nothing is necessary.
    advice: String,
}

impl CheckResult {
    /// Creates the result of a successful check.
    pub fn ok(name: impl Into<String>, found: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            status: CheckStatus::Ok,
            found: found.into(),
            advice: String::new(),
        }
    }

    /// Creates the result of a check that found a problem that does not stop the mesh.
    pub fn warning(
        name: impl Into<String>,
        found: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            name: name.into(),
            status: CheckStatus::Warning,
            found: found.into(),
            advice: advice.into(),
        }
    }

    /// Creates the result of a failed check.
    pub fn failed(
        name: impl Into<String>,
        found: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            name: name.into(),
            status: CheckStatus::Failed,
            found: found.into(),
            advice: advice.into(),
        }
    }

    pub fn has_failed(&self) -> bool {
        self.status == CheckStatus::Failed
    }
}

/// Returns the results as JSON.
pub fn checks_to_json(checks: &[CheckResult]) -> Value {
    json!({ "ok": !checks.iter().any(CheckResult::has_failed), "checks": checks })
}

/// Prints the results as a table, followed by advice, starting with the failures.
pub fn print_check_results(checks: &[CheckResult]) {
    let word = |status| match status {
        CheckStatus::Ok => "ok",
        CheckStatus::Warning => "warning",
        CheckStatus::Failed => "FAILED",
    };
    let rows: Vec<_> = checks
        .iter()
        .map(|c| [word(c.status).to_owned(), c.name.clone(), c.found.clone()])
        .collect();
    table::print(["STATUS", "CHECK", "FOUND"], &rows, "nothing to check");
    let mut advised: Vec<&CheckResult> = checks.iter().filter(|c| !c.advice.is_empty()).collect();
    advised.sort_by_key(|c| !c.has_failed());
    if !advised.is_empty() {
        println!("\nWhat to do:");
    }
    for check in advised {
        println!("  {}: {}", check.name, check.advice);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_is_not_a_failure() {
        let checks = [
            CheckResult::ok("a", "fine"),
            CheckResult::warning("b", "less", "do this"),
        ];
        assert_eq!(checks_to_json(&checks)["ok"], true);
        let checks = [
            CheckResult::ok("a", "fine"),
            CheckResult::failed("c", "gone", "do that"),
        ];
        let report = checks_to_json(&checks);
        assert_eq!(
            (&report["ok"], &report["checks"][1]["status"]),
            (&json!(false), &json!("failed"))
        );
    }
}
