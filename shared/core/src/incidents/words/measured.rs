//! Measured harm in words: as it is now while it goes on, and as a whole once it has ended.

use super::describe_deviation;
use super::figures::{format_ms, format_percent};
use super::reading::Reading;
use crate::anomaly::{Anomaly, Symptom};
use crate::harm::{BACKLOG_GROWING, BUDGET_BURNING, Degree, WORK_STOPPED};
use crate::ids::ServiceId;

/// Returns ` to /orders` if one route suffers.
pub(super) fn to_route(anomaly: &Anomaly) -> String {
    let route = anomaly.harm.as_ref().and_then(|harm| harm.route.as_deref());
    route.map_or_else(String::new, |route| {
        let is_method = route.bytes().all(|byte| byte.is_ascii_uppercase());
        let word = if is_method { "with the method" } else { "to" };
        format!(" {word} {:.80}", super::one_line(route))
    })
}

impl<'a> Reading<'a> {
    fn has_ended(&self, anomaly: &Anomaly) -> bool {
        self.is_past || anomaly.confirmed_harm().is_some_and(|harm| !harm.goes_on)
    }

    pub fn tense_of(
        &self,
        anomaly: &Anomaly,
        present: &'static str,
        past: &'static str,
    ) -> &'static str {
        if self.has_ended(anomaly) {
            past
        } else {
            present
        }
    }

    /// Returns ` for 6 min` if measured harm has ended.
    pub fn lasted(&self, anomaly: &Anomaly) -> String {
        match anomaly.last_seen.since_ms(anomaly.onset) / 1000 {
            _ if anomaly.confirmed_harm().is_none() || !self.has_ended(anomaly) => String::new(),
            ..=0 => String::new(),
            seconds @ 1..120 => format!(" for {seconds} s"),
            seconds => format!(" for {} min", (seconds + 30) / 60),
        }
    }

    /// Returns the share that failed, or the duration of the late requests, where the service's
    /// latest figure would hide the harm.
    pub fn whole_figure(&self, anomaly: &Anomaly) -> Option<f64> {
        let harm = anomaly.confirmed_harm()?;
        let figure = match anomaly.symptom {
            Symptom::ErrorRateHigh | Symptom::DependencyErrorsHigh => harm.share(),
            _ => harm.late_ms,
        };
        let is_hidden =
            self.has_ended(anomaly) || harm.route.is_some() || anomaly.value <= anomaly.expected;
        (is_hidden && figure > 0.0).then_some(figure)
    }

    /// Orders anomalies: harm that goes on, harm that has ended, and then harmless ones.
    pub fn precedence(&self, anomaly: &Anomaly) -> (bool, bool) {
        (anomaly.is_harmless(), self.has_ended(anomaly))
    }

    /// Returns the anomaly with a service's worst confirmed harm.
    pub fn worst_harm(&self, service: &ServiceId) -> Option<&'a Anomaly> {
        let own = self
            .incident
            .anomalies
            .iter()
            .filter(|one| one.service == *service);
        let ranked = own.filter_map(|one| {
            let degree = Degree::of(one.confirmed_harm()?.share());
            let rank = match one.symptom {
                Symptom::ErrorRateHigh if degree >= Degree::Severe => 0,
                Symptom::LatencyHigh => 1,
                Symptom::ErrorRateHigh => 2,
                BACKLOG_GROWING => 4,
                WORK_STOPPED => 5,
                BUDGET_BURNING => 6,
                _ => 3,
            };
            Some(((self.has_ended(one), rank), one))
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, one)| one)
    }

    pub fn tell_harm(&self, one: &Anomaly) -> Option<String> {
        let tense = |present, past| self.tense_of(one, present, past);
        let (value, route) = (self.value(one), to_route(one));
        let object = |word: &str| {
            one.object
                .as_ref()
                .map_or_else(String::new, |name| format!(" {word} {name:.80}"))
        };
        let what = match one.symptom {
            Symptom::ErrorRateHigh => format!(
                "{} {} of requests{route}",
                tense("fails", "failed"),
                format_percent(value)
            ),
            Symptom::LatencyHigh => {
                let on = if route.is_empty() { "" } else { " on requests" };
                format!(
                    "{} to {}{on}{route}",
                    tense("has slowed", "slowed"),
                    format_ms(value)
                )
            }
            BACKLOG_GROWING => format!("{} a growing backlog{}", tense("has", "had"), object("in")),
            WORK_STOPPED => tense("has stopped doing work", "did no work").to_owned(),
            BUDGET_BURNING => format!(
                "{} the error budget{}",
                tense("burns", "burned"),
                object("of")
            ),
            _ => return self.calls_from(&one.service),
        };
        Some(format!("{} {what}{}", one.service.name, self.lasted(one)))
    }

    /// Returns the figures behind work left undone or a burning budget, while that goes on.
    pub fn work_figures(&self) -> Option<String> {
        let one = self.worst_harm(self.place)?;
        (!one.symptom.is_built_in() && !self.has_ended(one))
            .then(|| describe_deviation(one, one.value, one.expected))
    }

    pub fn work_advice(&self) -> Option<&'static str> {
        match self.worst_harm(self.place)?.symptom {
            BACKLOG_GROWING => Some("Check whether the queue's consumers hang or fail"),
            WORK_STOPPED => Some("Check whether it hangs, or whether work no longer reaches it"),
            BUDGET_BURNING => Some("Find the requests that miss the objective"),
            _ => None,
        }
    }

    /// Counts the worst harm at the place of the cause, or else at its first victim.
    pub fn harm_counts(&self) -> Option<String> {
        let mut services = std::iter::once(self.place).chain(&self.incident.services);
        let one = services.find_map(|service| self.worst_harm(service))?;
        let harm = one.confirmed_harm().filter(|harm| harm.bad >= 1.0)?;
        let (things, fate) = match one.symptom {
            Symptom::ErrorRateHigh => ("requests", "failed"),
            Symptom::LatencyHigh => ("requests", "were late"),
            Symptom::DependencyErrorsHigh => ("calls", "failed"),
            Symptom::DependencyLatencyHigh => ("calls", "were late"),
            BACKLOG_GROWING => ("messages", "were left waiting"),
            _ => return None,
        };
        let (name, route, bad, all) = (&one.service.name, to_route(one), harm.bad, harm.all);
        let so_far = self.tense_of(one, " so far", "");
        Some(format!(
            "{name}: {bad:.0} of {all:.0} {things}{route} {fate}{so_far}"
        ))
    }
}
