//! What a person must read before acting, besides the diagnosis: the words of an alert's author,
//! and the changes that may be the cause.

use super::quote;
use super::reading::Reading;
use crate::action::RemediationKind;
use crate::alert::Annotations;
use crate::anomaly::Anomaly;
use crate::diagnosis::Verdict;
use crate::ids::ServiceId;

impl<'a> Reading<'a> {
    /// Returns the gravest alert with annotations, preferring those of the incident's workload.
    pub fn leading_alert(&self) -> Option<(&'a Anomaly, &'a Annotations)> {
        // The words for a data source quote its alert already.
        let alerts = self.incident.anomalies.iter();
        let alerts = alerts.filter(|anomaly| !anomaly.service.is_data_source());
        alerts
            .filter_map(|anomaly| Some((anomaly, anomaly.alert.as_ref()?.annotations.as_deref()?)))
            .rev()
            .max_by_key(|(anomaly, _)| {
                (
                    anomaly.service == self.incident.service,
                    anomaly.alert_level(),
                )
            })
    }

    /// Quotes its summary and its description.
    pub fn alert_text(&self) -> Option<String> {
        let (anomaly, said) = self.leading_alert()?;
        let texts = [&said.summary, &said.description];
        let mut quotations: Vec<_> = texts
            .into_iter()
            .filter(|text| !text.is_empty())
            .map(|text| quote(text))
            .collect();
        quotations.dedup();
        let name = anomaly.alert_name()?;
        (!quotations.is_empty()).then(|| format!("Alert {name} says {}", quotations.join(" and ")))
    }

    pub fn runbook_link(&self) -> Option<&'a str> {
        self.leading_alert()?.1.runbook_link()
    }

    /// Returns the leading alert's words and its runbook as facts.
    pub fn alert_facts(&self) -> impl Iterator<Item = String> + use<> {
        let runbook = self.runbook_link().map(|link| format!("Runbook: {link}"));
        self.alert_text().into_iter().chain(runbook)
    }

    /// Returns a change that may explain a fault without a named cause, unless `told` names it.
    /// An error says more than a change that only fits in time.
    pub fn suspected_change(&self, told: &str) -> Option<(&'a ServiceId, String)> {
        if self.cause.is_some() {
            return None;
        }
        if let Some((workload, secret)) = &self.details.changed_secret {
            let (secret, name) = (format!("Secret {secret:.80}"), &workload.name);
            let text = format!("{secret} changed after the pods of {name} started");
            return (!told.contains(&secret)).then_some((workload, text));
        }
        let suspect = self.record.suspects.first()?;
        let object = &suspect.change.object;
        let remedy = self.verdict.and_then(Verdict::remedy);
        let is_named = told.contains(&format!("{} {}", object.kind, object.name))
            || remedy.is_some_and(|(_, action)| action.kind() == RemediationKind::Rollback);
        // An error says more than a change, unless the page lists what else that change has hit.
        let is_needed = self.telling_error().is_none() || !self.details.same_change.is_empty();
        (!is_named && !suspect.is_hinted && is_needed)
            .then(|| (&suspect.workload, suspect.sentence(self.incident.onset)))
    }

    /// Returns the sentences that a request for approval adds to `told`. All who may read about the
    /// action's workload read them, so they are about no other.
    pub fn clues_for_approver(&self, told: &str) -> Vec<String> {
        let Some((_, action)) = self.verdict.and_then(Verdict::remedy) else {
            return Vec::new();
        };
        let is_own = |workload: &ServiceId| *workload == action.service;
        let mut clues = Vec::new();
        if let Some((workload, change)) = self.suspected_change(told)
            && is_own(workload)
        {
            clues.push(change);
        }
        if self.cause.is_none()
            && self
                .telling_error()
                .is_some_and(|(witness, _)| is_own(witness))
        {
            clues.extend(self.new_error());
        }
        if self
            .leading_alert()
            .is_some_and(|(alert, _)| is_own(&alert.service))
        {
            clues.extend(self.alert_text());
            clues.extend(
                self.runbook_link()
                    .map(|link| format!("Its runbook ({link}) may say more")),
            );
        }
        clues
    }
}
