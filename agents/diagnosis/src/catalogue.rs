//! What an agent says about each of its causes, and the catalogue of them that an engine weighs.

use crate::self_healing::WaitInputs;
use crate::signs::{DiagnosticSign, DiagnosticSignEvaluator};
use crate::size::RemedyTarget;
use crate::weights::{DiagnosticSignWeights, PRIOR_LOG_ODDS};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::approval::ApprovalReason;
use picket_core::cause::Cause;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, PortError, PortResult, Readings};
use picket_core::time::Timestamp;
use std::sync::Arc;

/// A comparison that points to a cause by itself, such as one pod against its siblings.
#[derive(Clone, Debug)]
pub struct Lead {
    /// What follows "because" in the diagnosis.
    pub clause: String,
    /// What was compared, with the figures. The first text is part of the diagnosis.
    pub evidence: Vec<String>,
    /// Until then, the fault may still end by itself.
    pub act_from: Timestamp,
    /// The probability of the cause, before the agent's record corrects it. Of the remedies below
    /// the policy's minimum, only a restart and more replicas reach an approver.
    pub confidence: f64,
    /// Why a person must approve the remedy. Without a doubt, the lead goes before weighed causes.
    pub doubt: Option<&'static str>,
    /// A sentence that says how to prevent the fault.
    pub advice: Option<String>,
}

/// Everything that is particular to one cause. [`Self::new`] has the defaults; most causes set only
/// `clause`, `rows`, `key`, `remedies` and `size`.
#[derive(Copy, Clone, Debug)]
pub struct CauseProfile {
    pub cause: Cause,
    /// A noun phrase, to which a sentence can append "on SERVICE". Runbooks are searched for it.
    pub description: &'static str,
    /// Returns what follows "because" in the diagnosis, given the service's name.
    pub clause: fn(&str) -> String,
    /// Replaces `clause` if the sentence begins with the faulty service.
    pub clause_about_itself: Option<&'static str>,

    /// The comparisons that show this cause without `rows` and `key`. The first that holds counts.
    pub leads: &'static [fn(&DiagnosticSignEvaluator<'_>) -> Option<Lead>],
    /// Returns true if a comparison clears the service of this cause, whatever `rows` add up to.
    pub is_ruled_out: fn(&DiagnosticSignEvaluator<'_>) -> bool,
    /// Returns why a person must approve the remedy, although `rows` make the cause probable.
    pub doubt: fn(&DiagnosticSignEvaluator<'_>) -> Option<String>,

    /// Log-odds before any evidence.
    pub prior: f64,
    pub rows: &'static [DiagnosticSignWeights],
    /// The required evidence: at least one condition of each group must hold, or the validator
    /// rejects the cause.
    pub key: &'static [&'static [DiagnosticSign]],
    /// True if the cause is detected directly, like an expiring certificate. It then competes only
    /// with the unknown cause, and other symptoms do not count against it.
    pub standalone: bool,
    /// True if the required evidence of this standalone cause rules out all other causes. No model
    /// is asked about it.
    pub excludes_others: bool,
    /// Returns false if such a cause is only a suspicion in this incident. It then goes first, but
    /// hides no other remedy if it has none itself.
    pub is_conclusive: fn(&DiagnosticSignEvaluator<'_>) -> bool,
    /// Symptoms of the faulty service that this cause explains, in addition to
    /// [`crate::weights::EFFECTS_ON_SERVICE`].
    pub explains: &'static [Symptom],
    /// The same for its callers, in addition to [`crate::weights::EFFECTS_ON_CALLERS`].
    pub explains_on_callers: &'static [Symptom],
    /// The same for its callees, in addition to [`crate::weights::EFFECTS_ON_CALLEES`].
    pub explains_on_callees: &'static [Symptom],
    /// True if the cause also harms the service's callees, and can hold on several services at once.
    pub spreads_to_callees: bool,
    /// True if the cause can hold on a service that is scaled to zero. A standalone one always can.
    pub applies_without_pods: bool,

    /// The possible remedies, preferred ones first. A runbook must support the one that is proposed.
    pub remedies: &'static [RemediationKind],
    /// Computes the remedy. Returns `None` if a reading is missing.
    pub size: fn(RemedyTarget<'_>) -> Option<Remediation>,
    /// The symptom whose anomaly names the affected volume claim, certificate or container.
    pub object_symptom: Option<Symptom>,
    /// Returns false if the evidence names the cause but is too weak to act on.
    pub has_enough_evidence: fn(RemedyTarget<'_>, &Incident) -> bool,
    /// Returns why the remedy would not work, given the affected object. The diagnosis appends "so
    /// Picket changes nothing" to the text.
    pub obstacle: fn(&Readings, Option<&str>) -> Option<String>,
    /// Returns why a person must decide. The diagnosis appends the same words.
    pub left_to_person: fn(&ServiceId, &Incident, &DiagnosisContext) -> Option<String>,
    /// Each returns why the fault may still end by itself. They are asked in this order, unless the
    /// cause is standalone and excludes no others.
    pub waits: &'static [fn(WaitInputs<'_>) -> Option<String>],
    /// Returns why a person must approve the remedy in this incident, although the cause is certain.
    pub approval_reason: fn(&Incident) -> Option<ApprovalReason>,

    /// Phrases that name the cause in a team's runbooks, in lower case.
    pub phrases: &'static [&'static str],
    /// Of two causes that a runbook names equally often, the one with the lower rank counts.
    pub phrase_rank: u8,
}

impl CauseProfile {
    /// Returns a standalone cause without signs and without a remedy.
    #[must_use]
    pub const fn new(cause: Cause, description: &'static str) -> Self {
        Self {
            cause,
            description,
            clause: |name| format!("{name} has a fault"),
            clause_about_itself: None,
            leads: &[],
            is_ruled_out: |_| false,
            doubt: |_| None,
            prior: PRIOR_LOG_ODDS,
            rows: &[],
            key: &[],
            standalone: true,
            excludes_others: false,
            is_conclusive: |_| true,
            explains: &[],
            explains_on_callers: &[],
            explains_on_callees: &[],
            spreads_to_callees: false,
            applies_without_pods: false,
            remedies: &[],
            size: |_| None,
            object_symptom: None,
            has_enough_evidence: |_, _| true,
            obstacle: |_, _| None,
            left_to_person: |_, _, _| None,
            waits: &[],
            approval_reason: |_| None,
            phrases: &[],
            phrase_rank: u8::MAX,
        }
    }
}

/// The causes that an engine weighs, each with the agent that handles it. Any other cause is
/// unknown, and then the engine abstains (I12).
#[derive(Clone, Debug)]
pub struct Catalogue(Arc<[(AgentKind, &'static CauseProfile)]>);

impl Catalogue {
    /// Collects the causes of these agents. Their order does not matter.
    ///
    /// # Errors
    /// Returns an error if two causes have the same name.
    pub fn new(
        agents: impl IntoIterator<Item = (AgentKind, &'static [CauseProfile])>,
    ) -> PortResult<Self> {
        let mut causes: Vec<_> = agents
            .into_iter()
            .flat_map(|(agent, causes)| causes.iter().map(move |profile| (agent, profile)))
            .collect();
        causes.sort_by_key(|(_, profile)| profile.cause);
        if let Some(pair) = causes.windows(2).find(|p| p[0].1.cause == p[1].1.cause) {
            let why = format!("two causes have the name {}", pair[0].1.cause);
            return Err(PortError::refused("catalogue of causes", why));
        }
        Ok(Self(causes.into()))
    }

    pub fn profiles(&self) -> impl Iterator<Item = &'static CauseProfile> {
        self.0.iter().map(|(_, profile)| *profile)
    }

    #[must_use]
    pub fn get(&self, cause: Cause) -> Option<&'static CauseProfile> {
        self.profiles().find(|profile| profile.cause == cause)
    }

    /// Returns the agent that handles the cause.
    #[must_use]
    pub fn agent_of(&self, cause: Cause) -> Option<AgentKind> {
        let found = self.0.iter().find(|(_, profile)| profile.cause == cause);
        found.map(|(agent, _)| *agent)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.profiles().map(|profile| profile.cause.as_str())
    }

    pub(crate) fn find_by_name(&self, name: &str) -> Option<Cause> {
        let mut causes = self.profiles().map(|profile| profile.cause);
        causes.find(|cause| cause.as_str() == name)
    }

    pub(crate) fn describe(&self, cause: Cause) -> &'static str {
        self.get(cause)
            .map_or("an unknown cause", |profile| profile.description)
    }
}
