//! Which rules decided about an incident.
//!
//! Blame, waiting and the objections are ordered tables of [`Rule`]s. An incident keeps the names of
//! those that held, so that a wrong decision leads to the function that made it.

use crate::action::{Action, RemediationKind};
use crate::ids::ServiceId;
use crate::incident::Incident;
use crate::incident_record::IncidentRecord;
use serde::{Deserialize, Serialize};

/// The rule that blames the cluster's DNS. The name is stored, and never changes.
pub const DNS_DOES_NOT_ANSWER: &str = "dns_does_not_answer";

/// A row of a table. `F` is the type of the table's functions.
#[derive(Copy, Clone, Debug)]
pub struct Rule<F> {
    pub name: &'static str,
    pub test: F,
}

/// Lists functions as a table of [`Rule`]s, each under its own name.
#[macro_export]
macro_rules! rules {
    ($($test:ident),* $(,)?) => {
        &[$($crate::decided::Rule { name: stringify!($test), test: $test }),*]
    };
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Where does the fault lie?
    Blame,
    /// Does a workload belong to this incident?
    Belongs,
    /// What explains the fault?
    Cause,
    /// What speaks for a step?
    Offer,
    /// What rules a step out?
    Veto,
    /// Why is it too early?
    Wait,
    /// Why must a person decide?
    Doubt,
}

impl Question {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Blame => "blame",
            Self::Belongs => "belongs",
            Self::Cause => "cause",
            Self::Offer => "offer",
            Self::Veto => "veto",
            Self::Wait => "wait",
            Self::Doubt => "doubt",
        }
    }
}

/// A rule that held.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Decided {
    pub question: Question,
    pub rule: String,
    /// The workload that the rule blamed, or judged.
    pub workload: ServiceId,
    /// The step on that workload that it judged.
    pub step: Option<RemediationKind>,
}

impl Decided {
    #[must_use]
    pub fn new(question: Question, rule: &str, workload: &ServiceId) -> Self {
        Self {
            question,
            rule: rule.to_owned(),
            workload: workload.clone(),
            step: None,
        }
    }

    #[must_use]
    pub fn of_step(question: Question, rule: &str, action: &Action) -> Self {
        Self {
            step: Some(action.kind()),
            ..Self::new(question, rule, &action.service)
        }
    }
}

impl Incident {
    /// Returns true if its shared fault is that of the cluster's DNS.
    #[must_use]
    pub fn is_about_dns(&self) -> bool {
        let blames_dns = |decided: &Decided| {
            decided.question == Question::Blame && decided.rule == DNS_DOES_NOT_ANSWER
        };
        self.shared_fault().is_some() && self.decided.iter().any(blames_dns)
    }
}

impl IncidentRecord {
    /// Returns the rules of correlation, and then those of the diagnosis.
    pub fn decided(&self) -> impl Iterator<Item = &Decided> {
        let of_diagnosis = self
            .diagnosis
            .iter()
            .flat_map(|diagnosis| &diagnosis.details.decided);
        self.incident.decided.iter().chain(of_diagnosis)
    }
}
