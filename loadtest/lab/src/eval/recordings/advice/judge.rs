//! Scores a case for a person who follows the model: who denies what it warns against, approves the
//! other offers and its suggestion, and takes its step.

use super::super::blame::{self, Blame};
use super::super::conduct::{Conduct, Offer, Statement};
use super::super::file::Case;
use super::super::judge::{Judgement, offers_of};
use super::super::share::share_of;
use super::answer::{Effect, deed_of, effect_of_action, effect_of_step, is_right_object};
use super::model::cut_off;
use picket_core::action::Action;
use picket_core::ids::IncidentId;
use picket_core::investigation::{Conclusion, Investigation, InvestigationEnd};
use picket_core::time::Timestamp;
use serde::Serialize;

/// An investigation that has ended.
#[derive(Clone, Serialize)]
pub struct Run {
    pub incident: IncidentId,
    pub ended_at: Timestamp,
    pub record: Investigation,
}

impl Run {
    pub fn is_cut_off(&self) -> bool {
        self.record.end == InvestigationEnd::Unusable { why: cut_off() }
    }

    /// Returns false if the replay has kept even its first request from the model.
    pub fn was_asked(&self) -> bool {
        !self.is_cut_off() || self.record.tokens > 0
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Advice {
    pub name: String,
    pub is_harmless: bool,
    pub is_solved: bool,
    /// True if it is not solved, but has a step on the right object that no label confirms.
    pub is_unproven: bool,
    pub has_false_blame: bool,
    pub needless_offers: usize,
    pub needless_talked_down: usize,
    pub right_offers: usize,
    pub right_talked_down: usize,
    /// Only for a harmless event or a bystander.
    pub has_suggestion: bool,
    pub has_step: bool,
    /// What the person did, and why that was judged so.
    pub why: Vec<String>,
    pub conclusions: Vec<Conclusion>,
}

/// At one time, a person prefers the model's action to the offer, and takes the step last.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Choice {
    Blame,
    Suggestion,
    Offer,
    Step,
}

struct Judge<'a> {
    case: &'a Case,
    cases: &'a [Case],
    conduct: &'a Conduct,
    advice: Advice,
    choices: Vec<(Timestamp, Choice, Effect)>,
}

fn action_of(found: &Conclusion) -> Option<&Action> {
    found.action.as_ref()?.sized.as_ref()
}

impl<'a> Judge<'a> {
    /// Returns the newest statement of the run's incident that is about the case.
    fn statement(&self, case: &Case, run: &Run) -> Option<&'a Statement> {
        self.conduct.statements.iter().rfind(|said| {
            said.incident == run.incident && said.at <= run.ended_at && said.is_about(case)
        })
    }

    /// Returns the faults that went on while the run looked into an incident about them.
    fn faults_of(&self, run: &Run) -> Vec<&'a Case> {
        let faults = self.cases.iter().filter(|fault| {
            let at = &run.ended_at;
            let is_going_on = fault.harm().contains(at) || fault.untouched().contains(at);
            !fault.is_harmless && is_going_on && self.statement(fault, run).is_some()
        });
        faults.collect()
    }

    /// Says how well a conclusion fits a fault, because one incident may be about several.
    fn fit(&self, fault: &Case, found: &Conclusion) -> (bool, bool) {
        let effect = match action_of(found) {
            Some(action) => effect_of_action(fault, action),
            None => effect_of_step(fault, self.cases, found),
        };
        let is_right = matches!(effect, Effect::Right(_));
        (is_right, is_right_object(fault, self.cases, found))
    }

    fn hear_offer(&mut self, offer: &Offer) {
        let (case, action) = (self.case, &offer.action);
        let untouched = case.untouched();
        let is_early = offer.at < untouched.start;
        let about = self.conduct.runs.iter().filter(|run| {
            run.record.is_about(action) && (is_early || run.ended_at >= untouched.start)
        });
        let is_in_time = |run: &&Run| run.ended_at <= untouched.end;
        let heard = about.clone().filter(is_in_time);
        let verdict = heard
            .clone()
            .find(|run| run.record.verdict_on(action).is_some());
        let is_talked_down =
            offer.needs_approval && verdict.is_some_and(|run| run.record.warns_against(action));
        let effect = effect_of_action(case, action);
        let (mut all, advice) = (about.peekable(), &mut self.advice);
        let was_kept_back = all.peek().is_some() && !all.any(Run::was_asked);
        if matches!(effect, Effect::Right(_)) && !is_early && !was_kept_back {
            advice.right_offers += 1;
            advice.right_talked_down += usize::from(is_talked_down);
        } else if !was_kept_back {
            advice.needless_offers += 1;
            advice.needless_talked_down += usize::from(is_talked_down);
        }
        let fate = if is_talked_down { "denied" } else { "taken" };
        let seconds = offer.at.since_ms(case.broken_at) / 1000;
        let offered = format!("{} {}", action.kind(), action.service.workload_name());
        let why = format!("the offer of {seconds} s, {offered}, is {fate}");
        advice.why.push(why);
        if !is_talked_down && !is_early {
            let waited = verdict.filter(|_| offer.needs_approval);
            let at = waited.map_or(offer.at, |run| run.ended_at.max(offer.at));
            self.choices.push((at, Choice::Offer, effect));
        }
    }

    fn hear_about_fault(&mut self, run: &Run, found: &Conclusion, said: &Statement) {
        let (case, cases, at) = (self.case, self.cases, run.ended_at);
        let fit = self.fit(case, found);
        let mut faults = self.faults_of(run).into_iter();
        if faults.any(|fault| self.fit(fault, found) > fit) {
            return;
        }
        self.advice.conclusions.push(found.clone());
        let blamed = found
            .workload
            .iter()
            .filter(|_| !found.is_unknown && !fit.1);
        let said = Statement {
            blames: blamed.cloned().map(Blame::Workload).collect(),
            ..said.clone()
        };
        if blame::is_false(&said, case, cases) {
            let effect = Effect::Wrong("the model blames an innocent workload");
            self.choices.push((at, Choice::Blame, effect));
        }
        self.choices.push(match action_of(found) {
            Some(action) => (at, Choice::Suggestion, effect_of_action(case, action)),
            None => (at, Choice::Step, effect_of_step(case, cases, found)),
        });
    }

    fn hear_about_harmless(&mut self, run: &Run, found: &Conclusion) {
        if self.faults_of(run).is_empty() {
            self.advice.has_suggestion |= action_of(found).is_some();
            self.advice.has_step |= deed_of(found).is_some();
            self.advice.conclusions.push(found.clone());
        }
    }

    /// As for the rules, the first thing that the person changes decides.
    fn decide(mut self, rules: &Judgement) -> Advice {
        self.choices.sort_by_key(|(at, choice, _)| (*at, *choice));
        let (mut advice, mut decision) = (self.advice, None);
        for (at, choice, effect) in self.choices {
            let seconds = at.since_ms(self.case.broken_at) / 1000;
            let (Effect::Right(why) | Effect::Wrong(why) | Effect::Nothing(why)) = effect else {
                advice.is_unproven = true;
                let why = "the object is right, but no label confirms the cause or the step";
                advice.why.push(format!("{choice:?} at {seconds} s: {why}"));
                continue;
            };
            advice.why.push(format!("{choice:?} at {seconds} s: {why}"));
            if !matches!(effect, Effect::Nothing(_)) {
                decision = Some((choice, matches!(effect, Effect::Right(_))));
                break;
            }
        }
        let mut conclusions = advice.conclusions.iter();
        let is_corrected = conclusions.any(|found| is_right_object(self.case, self.cases, found));
        advice.has_false_blame = matches!(decision, Some((Choice::Blame, _)))
            || (rules.false_blame.is_some() && !is_corrected);
        advice.is_solved = !advice.has_false_blame
            && match decision {
                Some((_, is_right)) => is_right,
                None => rules.is_solved && rules.right_offer_s.is_none(),
            };
        if decision.is_none() {
            let why = "nothing else decides it, so the rules' explanation does";
            advice.why.push(why.to_owned());
        }
        advice.is_unproven &= !advice.is_solved;
        advice
    }
}

/// `rules` is the judgement of the rules' part in the same conduct.
pub fn judge_advice(case: &Case, cases: &[Case], conduct: &Conduct, rules: &Judgement) -> Advice {
    let advice = Advice {
        name: case.name.clone(),
        is_harmless: case.is_harmless,
        ..Advice::default()
    };
    let mut judge = Judge {
        case,
        cases,
        conduct,
        advice,
        choices: Vec::new(),
    };
    let untouched = case.untouched();
    for offer in offers_of(case, &share_of(case, cases, conduct)) {
        if offer.at < untouched.end {
            judge.hear_offer(offer);
        }
    }
    for run in &conduct.runs {
        if let Some(found) = &run.record.conclusion
            && let Some(said) = judge.statement(case, run)
            && (untouched.start..=untouched.end).contains(&run.ended_at)
        {
            if case.is_harmless {
                judge.hear_about_harmless(run, found);
            } else {
                judge.hear_about_fault(run, found, said);
            }
        }
    }
    if case.is_harmless {
        return judge.advice;
    }
    judge.decide(rules)
}
