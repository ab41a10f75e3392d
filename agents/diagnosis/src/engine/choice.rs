//! Raises the objections to each candidate, and chooses one.

use super::Inquiry;
use super::causes::Finding;
use crate::mitigation::{
    self, Facts, Force, Ground, Objection, announces_erasure, describe_veto, objections_to,
    objections_to_blame,
};
use crate::reason::ScoredCause;
use crate::size::default_remedy_for;
use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::cause::Cause;
use picket_core::change::FieldPath;
use picket_core::decided::{Decided, Question};
use picket_core::diagnosis::Abstention;
use picket_core::playbook::PlaybookRef;
use picket_core::ports::{DiagnosisContext, PortResult};
use std::collections::BTreeSet;

/// After this many actions without effect, a person takes over.
const ATTEMPTS_MAX: usize = 2;

/// Something that Picket could do, or say in its place.
pub(super) struct Candidate {
    pub source: Source,
    pub action: Option<Action>,
    /// Those that its source has raised.
    pub objections: Vec<Objection>,
}

pub(super) enum Source {
    Cause(Box<Finding>),
    NoCause(Abstention),
    Playbook(PlaybookRef),
    Mitigation(Box<mitigation::Candidate>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The action needs no approval, as far as the diagnosis can tell.
    Act,
    /// A person decides, and reads these doubts.
    Offer(Vec<String>),
    Wait(String),
    Explain,
}

pub(super) struct Choice {
    pub candidate: Candidate,
    pub decision: Decision,
    /// Why Picket offers no mitigation. `None` if the choice did not come to them.
    pub rejected: Option<Vec<String>>,
    pub decided: Vec<Decided>,
}

impl Candidate {
    pub const fn no_cause(why: Abstention) -> Self {
        Self {
            source: Source::NoCause(why),
            action: None,
            objections: Vec::new(),
        }
    }

    /// The incident may end by itself.
    pub fn wait(rule: &'static str, why: String) -> Self {
        Self {
            objections: vec![Force::Wait.raise(rule, why.clone())],
            ..Self::no_cause(Abstention::SelfHealing { why })
        }
    }
}

fn blames_release(cause: &ScoredCause, context: &DiagnosisContext) -> bool {
    let failure = context
        .readings
        .get(&cause.service)
        .and_then(|known| known.failure.as_ref());
    let suspect = failure.and_then(|failure| failure.suspects.first());
    let template = FieldPath::of_keys(&["spec", "template"]);
    match cause.profile.remedies {
        [RemediationKind::Rollback] => true,
        remedies => {
            remedies.contains(&RemediationKind::Rollback)
                && suspect.is_some_and(|best| {
                    let mut fields = best.change.fields.iter();
                    !best.is_certain && fields.any(|field| field.path.0.starts_with(&template.0))
                })
        }
    }
}

/// Returns what the objections leave of a candidate, or else the veto.
fn decide(candidate: &Candidate, objections: Vec<Objection>) -> Result<Decision, Objection> {
    let mut doubts = Vec::new();
    for objection in objections {
        match objection.force {
            Force::Veto | Force::Advice => return Err(objection),
            Force::Wait => return Ok(Decision::Wait(objection.why)),
            Force::Doubt => doubts.push(objection.why),
        }
    }
    Ok(match candidate.source {
        _ if candidate.action.is_none() => Decision::Explain,
        Source::Cause(_) if doubts.is_empty() => Decision::Act,
        _ => Decision::Offer(doubts),
    })
}

impl Inquiry<'_> {
    pub(super) fn playbook(&self) -> Option<Candidate> {
        let turn = self.context.mitigations.playbook.as_ref()?;
        let (name, trigger) = (&turn.playbook.name, &turn.playbook.trigger);
        let why = format!("the playbook {name} will run by itself if {trigger} lasts");
        Some(Candidate {
            source: Source::Playbook(turn.playbook.clone()),
            action: turn.action.clone(),
            objections: turn
                .action
                .is_none()
                .then_some(Force::Wait.raise("playbook_waits", why))
                .into_iter()
                .collect(),
        })
    }

    pub(super) fn mitigations(&self) -> impl Iterator<Item = Candidate> {
        let facts = self.facts.iter().filter(|_| !self.has_given_up());
        facts
            .flat_map(mitigation::candidates)
            .map(|step| Candidate {
                action: Some(step.action.clone()),
                source: Source::Mitigation(Box::new(step)),
                objections: Vec::new(),
            })
    }

    const fn has_given_up(&self) -> bool {
        self.context.mitigations.tried.len() >= ATTEMPTS_MAX
    }

    /// Takes the first candidate that settles the matter. Without one, the first candidate, which is
    /// about the cause, explains the incident.
    pub(super) fn choose(&self, candidates: Vec<Candidate>) -> PortResult<Choice> {
        let mut choice = Choice {
            candidate: Candidate::no_cause(Abstention::UnknownCause),
            decision: Decision::Explain,
            rejected: None,
            decided: self
                .facts
                .iter()
                .flat_map(Facts::decided)
                .cloned()
                .collect(),
        };
        let mut rejected = Vec::new();
        if self.has_given_up() {
            rejected.push("Two actions did not help, so Picket offers no third".to_owned());
            choice.decided.push(Decided::new(
                Question::Veto,
                "two_attempts_failed",
                &self.incident.service,
            ));
        }
        for candidate in candidates {
            let objections = self.objections(&candidate)?;
            choice
                .decided
                .extend(self.rules_behind(&candidate, &objections));
            match (&candidate.source, decide(&candidate, objections)) {
                (Source::Mitigation(..), Err(veto)) => {
                    let why = candidate
                        .action
                        .as_ref()
                        .map(|action| describe_veto(action, veto));
                    rejected.extend(why.filter(|why| !rejected.contains(why)));
                }
                (_, Err(Objection { why, .. })) => {
                    choice.candidate = Candidate::no_cause(Abstention::Contradicted { why });
                }
                (Source::Mitigation(..), Ok(decision)) => {
                    let is_wait = matches!(decision, Decision::Wait(_));
                    // A named cause tells more than that it is too early for a guess.
                    let names_cause = matches!(choice.candidate.source, Source::Cause(_))
                        && choice.decision == Decision::Explain;
                    if is_wait {
                        rejected.clear();
                    }
                    if !(is_wait && names_cause) {
                        choice.candidate = candidate;
                        choice.decision = decision;
                    }
                    break;
                }
                (_, Ok(decision)) => {
                    let is_settled = self.settles(&candidate, &decision)?;
                    choice.candidate = candidate;
                    choice.decision = decision;
                    if is_settled {
                        return Ok(choice);
                    }
                }
            }
        }
        choice.rejected = Some(rejected);
        Ok(choice)
    }

    /// Returns the objections that decide: the first veto, or else the first wait, or else all doubts.
    fn objections(&self, candidate: &Candidate) -> PortResult<Vec<Objection>> {
        let mut objections = candidate.objections.clone();
        match (&candidate.source, &candidate.action) {
            (Source::Cause(finding), Some(action)) if !self.was_tried(action) => {
                objections.extend(self.objections_to_remedy(finding.cause.cause, action)?);
                objections.extend(self.harm_has_ended(&finding.cause));
            }
            (Source::Cause(finding), None) if blames_release(&finding.cause, self.context) => {
                let ScoredCause { cause, service, .. } = &finding.cause;
                // These rules ask only whose rollback it is.
                let rollback = Action {
                    service: service.clone(),
                    remediation: Remediation::Rollback { to_revision: 0 },
                };
                let step = mitigation::Candidate::on_ground(Ground::Cause(*cause), &rollback);
                let facts = self.facts_at(service)?;
                objections.extend(
                    facts
                        .iter()
                        .flat_map(|facts| objections_to_blame(&step, facts)),
                );
            }
            (Source::Mitigation(step), Some(_)) => {
                objections.extend(
                    self.facts
                        .iter()
                        .flat_map(|facts| objections_to(step, facts)),
                );
            }
            // The team knows its workload, so the objections to a playbook only inform the approver.
            _ => {}
        }
        objections.sort_by_key(|objection| objection.force);
        if objections
            .first()
            .is_some_and(|first| first.force != Force::Doubt)
        {
            objections.truncate(1);
        }
        Ok(objections)
    }

    /// Symptoms outlast their harm by some reports. A forecast has had no harm yet.
    fn harm_has_ended(&self, cause: &ScoredCause) -> Option<Objection> {
        let mut own = self
            .incident
            .anomalies
            .iter()
            .filter(|a| a.service == cause.service);
        let has_ended = own.any(|a| a.is_harmless_now() && !a.is_harmless())
            && self.facts.is_none()
            && !self.context.mitigations.permitted.is_empty()
            && blames_release(cause, self.context);
        let name = cause.service.workload_name();
        has_ended.then(|| {
            Force::Wait.raise(
                "harm_has_ended",
                format!("the latest reports of {name} show no harm"),
            )
        })
    }

    /// Returns the rule that brought a candidate up, and those that spoke against it.
    fn rules_behind(&self, candidate: &Candidate, objections: &[Objection]) -> Vec<Decided> {
        let (source, workload) = match &candidate.source {
            Source::Cause(finding) => {
                let cause = &finding.cause;
                (
                    Some((Question::Cause, cause.cause.as_str())),
                    &cause.service,
                )
            }
            Source::NoCause(_) => (None, &self.incident.service),
            Source::Playbook(_) => (Some((Question::Offer, "playbook")), &self.incident.service),
            Source::Mitigation(step) => (Some((Question::Offer, step.rule)), &step.action.service),
        };
        let against = objections
            .iter()
            .map(|objection| (objection.force.question(), objection.rule));
        let all = source.into_iter().chain(against);
        let mut all = Vec::from_iter(all.map(|(question, rule)| match &candidate.action {
            Some(action) => Decided::of_step(question, rule, action),
            None => Decided::new(question, rule, workload),
        }));
        // The remedy of a cause is judged twice.
        let mut seen = BTreeSet::new();
        all.retain(|decided| seen.insert(decided.clone()));
        all
    }

    /// The remedy of a cause may run without approval. It is therefore also judged without the texts
    /// of errors, so that no text can clear the way for it.
    fn objections_to_remedy(&self, cause: Cause, action: &Action) -> PortResult<Vec<Objection>> {
        let (target, remedy) = (
            &action.service,
            mitigation::Candidate::on_ground(Ground::Cause(cause), action),
        );
        let views = [self.facts_at(target)?, self.facts_from(target, None)?];
        let views = views.iter().flatten();
        let mut all: Vec<_> = views
            .flat_map(|facts| objections_to(&remedy, facts))
            .collect();
        // This holds without harm too, as for a forecast.
        if announces_erasure(action, self.context) {
            all.push(Force::Doubt.raise("erases_data", "it erases data"));
        }
        Ok(all)
    }

    fn was_tried(&self, action: &Action) -> bool {
        self.context
            .mitigations
            .has_tried(action.kind(), &action.service)
    }

    /// Returns false if a later candidate may still do better.
    fn settles(&self, candidate: &Candidate, decision: &Decision) -> PortResult<bool> {
        let playbook = self.context.mitigations.playbook.as_ref();
        Ok(match (&candidate.source, &candidate.action) {
            (Source::Playbook(_) | Source::Mitigation(..), _) => true,
            (_, Some(action)) if self.was_tried(action) => false,
            (Source::Cause(finding), Some(action)) if let Some(turn) = playbook => {
                let agent = self.engine.catalogue.agent_of(finding.cause.cause);
                *decision == Decision::Act
                    && agent == Some(self.incident.agent)
                    && turn.yields_to(action)
            }
            _ if playbook.is_some() => false,
            (Source::Cause(finding), action) => {
                action.is_some()
                    || (finding.cause.profile.standalone && finding.cause.is_conclusive)
            }
            (Source::NoCause(Abstention::SelfHealing { .. }), _) => {
                self.awaits_remedy_of_cause()?
            }
            (Source::NoCause(_), _) => false,
        })
    }

    /// Only a remedy that may run by itself is worth a longer wait than an offer.
    fn awaits_remedy_of_cause(&self) -> PortResult<bool> {
        for cause in self.weighed.iter().filter(|cause| self.is_sure(cause)) {
            let remedy = default_remedy_for(cause.profile, &cause.service, self.context);
            let objections = remedy.map(|action| self.objections_to_remedy(cause.cause, &action));
            if cause.profile.excludes_others
                || objections.transpose()?.is_some_and(|all| all.is_empty())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
