//! Raises the objections to each candidate, and chooses one.

use super::Inquiry;
use super::causes::Finding;
use crate::mitigation::{self, Ground, Objection, announces_erasure, describe_veto, objections_to};
use crate::size::default_remedy_for;
use picket_core::action::Action;
use picket_core::cause::Cause;
use picket_core::diagnosis::Abstention;
use picket_core::playbook::PlaybookRef;
use picket_core::ports::PortResult;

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
    /// With why it may help.
    Mitigation(Ground, String),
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
}

impl Candidate {
    pub const fn no_cause(why: Abstention) -> Self {
        Self {
            source: Source::NoCause(why),
            action: None,
            objections: Vec::new(),
        }
    }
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
                .then_some(Objection::Wait(why))
                .into_iter()
                .collect(),
        })
    }

    pub(super) fn mitigations(&self) -> impl Iterator<Item = Candidate> {
        let facts = self.facts.iter().filter(|_| !self.has_given_up());
        facts
            .flat_map(mitigation::candidates)
            .map(|step| Candidate {
                source: Source::Mitigation(step.ground, step.why),
                action: Some(step.action),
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
        };
        let mut rejected = Vec::new();
        if self.has_given_up() {
            rejected.push("Two actions did not help, so Picket offers no third".to_owned());
        }
        for candidate in candidates {
            let decision = self.decide(&candidate)?;
            tracing::debug!(incident = %self.incident.id, action = ?candidate.action, ?decision, "Judged a candidate");
            match (&candidate.source, decision) {
                (Source::Mitigation(..), Err(veto)) => {
                    let why = candidate
                        .action
                        .as_ref()
                        .map(|action| describe_veto(action, veto));
                    rejected.extend(why.filter(|why| !rejected.contains(why)));
                }
                (_, Err(veto)) => {
                    let why = veto.into_text();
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

    /// Returns what the strongest objection leaves of a candidate, or else the veto.
    fn decide(&self, candidate: &Candidate) -> PortResult<Result<Decision, Objection>> {
        let mut objections = candidate.objections.clone();
        match (&candidate.source, &candidate.action) {
            (Source::NoCause(Abstention::SelfHealing { why }), _) => {
                objections.push(Objection::Wait(why.clone()));
            }
            (Source::Cause(finding), Some(action)) if !self.was_tried(action) => {
                objections.extend(self.objections_to_remedy(finding.cause.cause, action)?);
            }
            (Source::Mitigation(ground, _), Some(action)) => {
                let step = mitigation::Candidate::on_ground(*ground, action);
                objections.extend(
                    self.facts
                        .iter()
                        .flat_map(|facts| objections_to(&step, facts)),
                );
            }
            // The team knows its workload, so the objections to a playbook only inform the approver.
            _ => {}
        }
        objections.sort_by_key(Objection::rank);
        let mut doubts = Vec::new();
        for objection in objections {
            match objection {
                Objection::Veto(_) | Objection::Advice(_) => return Ok(Err(objection)),
                Objection::Wait(why) => return Ok(Ok(Decision::Wait(why))),
                Objection::Doubt(why) => doubts.push(why),
            }
        }
        Ok(Ok(match candidate.source {
            _ if candidate.action.is_none() => Decision::Explain,
            Source::Cause(_) if doubts.is_empty() => Decision::Act,
            _ => Decision::Offer(doubts),
        }))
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
            all.push(Objection::Doubt("it erases data".to_owned()));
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
