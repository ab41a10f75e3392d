//! The policy as the user has typed it. The browser's tab keeps it until it is saved or discarded.

use crate::app::app;
use crate::drafts;
use leptos::prelude::*;
use picket_dashboard_api::policy::{Limits, PolicyForm, PolicyPage};

const MINUTE_MS: f64 = 60_000.0;

/// A limit that is a number, in the unit that the form shows.
pub struct NumberField {
    /// Its name in the server's list of problems.
    pub key: &'static str,
    pub label: &'static str,
    get: fn(&Limits) -> Option<f64>,
    pub set: fn(&mut Limits, Option<f64>),
    /// Returns the least and the greatest value, given the default.
    range: fn(f64) -> (f64, f64),
}

fn whole(value: Option<f64>) -> Option<u32> {
    value
        .filter(|count| count.fract() == 0.0)
        .map(|count| count as u32)
}

/// The limits, and from [`PROMOTION_FROM`] on the requirements for a promotion.
pub static NUMBERS: [NumberField; 6] = [
    NumberField {
        key: "min_confidence",
        label: "Minimum confidence (%)",
        get: |limits| Some(limits.min_confidence? * 100.0),
        set: |limits, value| limits.min_confidence = value.map(|percent| percent / 100.0),
        range: |default| (default, 100.0),
    },
    NumberField {
        key: "min_confidence_irreversible",
        label: "Minimum confidence without undo (%)",
        get: |limits| Some(limits.min_confidence_irreversible? * 100.0),
        set: |limits, value| {
            limits.min_confidence_irreversible = value.map(|percent| percent / 100.0)
        },
        range: |default| (default, 100.0),
    },
    NumberField {
        key: "cooldown_ms",
        label: "Pause between actions on a workload (minutes)",
        get: |limits| Some(limits.cooldown_ms? as f64 / MINUTE_MS),
        set: |limits, value| {
            limits.cooldown_ms = value.map(|minutes| (minutes * MINUTE_MS).round() as i64)
        },
        range: |default| (default, f64::INFINITY),
    },
    NumberField {
        key: "max_actions_per_hour",
        label: "Actions per hour",
        get: |limits| limits.max_actions_per_hour.map(f64::from),
        set: |limits, value| limits.max_actions_per_hour = whole(value),
        range: |default| (0.0, default),
    },
    NumberField {
        key: "accuracy_threshold",
        label: "Accuracy to prove (%)",
        get: |limits| Some(limits.accuracy_threshold? * 100.0),
        set: |limits, value| {
            limits.accuracy_threshold = value.map(|percent| (percent * 1e4).round() / 1e6)
        },
        range: |_| (85.0, 99.9),
    },
    NumberField {
        key: "episodes_min",
        label: "Judged diagnoses, at least",
        get: |limits| limits.episodes_min.map(f64::from),
        set: |limits, value| limits.episodes_min = whole(value),
        range: |_| (20.0, 10_000.0),
    },
];
pub const PROMOTION_FROM: usize = 4;

impl NumberField {
    fn value(&self, limits: &Limits) -> Option<f64> {
        (self.get)(limits).map(|value| (value * 1e4).round() / 1e4)
    }

    pub fn text(&self, limits: &Limits) -> String {
        self.value(limits)
            .map(|value| value.to_string())
            .unwrap_or_default()
    }
}

#[derive(Clone)]
pub struct Draft {
    pub form: PolicyForm,
    /// The numbers as they were typed. `0.` is no number yet, and must stay in its field.
    /// The first row is for the general limits, and one follows for each place.
    pub typed: Vec<[String; 6]>,
}

impl Draft {
    pub fn new(form: &PolicyForm) -> Self {
        let places = form.places.iter().map(|one| &one.limits);
        let rows = std::iter::once(&form.limits).chain(places);
        Self {
            form: form.clone(),
            typed: rows
                .map(|limits| NUMBERS.each_ref().map(|number| number.text(limits)))
                .collect(),
        }
    }

    /// Returns the limits for a row of `typed`.
    pub fn limits(&self, row: usize) -> &Limits {
        match row {
            0 => &self.form.limits,
            _ => &self.form.places[row - 1].limits,
        }
    }

    pub fn limits_mut(&mut self, row: usize) -> &mut Limits {
        match row {
            0 => &mut self.form.limits,
            _ => &mut self.form.places[row - 1].limits,
        }
    }

    pub fn has_mistake(&self, defaults: &Limits) -> bool {
        (0..self.typed.len())
            .any(|row| (0..NUMBERS.len()).any(|index| self.mistake(row, index, defaults).is_some()))
    }

    /// Says what is wrong with the number at `index`, in the unit of its field.
    pub fn mistake(&self, row: usize, index: usize, defaults: &Limits) -> Option<String> {
        let (number, typed) = (&NUMBERS[index], self.typed[row][index].trim());
        let (low, high) = (number.range)(number.value(defaults)?);
        let value = number.value(self.limits(row));
        if typed.is_empty() || value.is_some_and(|value| (low..=high).contains(&value)) {
            None
        } else if high.is_infinite() {
            Some(format!("Enter a number of at least {low}."))
        } else {
            let kind = if value.is_none() && typed.parse::<f64>().is_ok_and(|n| n.fract() != 0.0) {
                "whole "
            } else {
                ""
            };
            Some(format!("Enter a {kind}number from {low} to {high}."))
        }
    }
}

fn key(page: &PolicyPage) -> String {
    format!("policy of {}", page.agent)
}

pub fn keep(page: &PolicyPage, form: &PolicyForm) {
    if let Ok(text) = serde_json::to_string(&[&page.form, form]) {
        drafts::keep(&key(page), &text);
    }
}

pub fn discard(page: &PolicyPage) {
    drafts::keep(&key(page), "");
}

/// Returns the form from which the kept draft began, and the draft, unless they are the same.
fn kept(page: &PolicyPage) -> Option<(PolicyForm, PolicyForm)> {
    let [base, draft]: [PolicyForm; 2] = serde_json::from_str(&drafts::read(&key(page))).ok()?;
    (base != draft).then_some((base, draft))
}

/// Returns a draft of an earlier version. The editor does not open with it, because saving it would
/// revert what has changed since.
pub fn outdated(page: &PolicyPage) -> Option<PolicyForm> {
    let (base, draft) = kept(page)?;
    (base != page.form && draft != page.form).then_some(draft)
}

/// Returns the form with which the editor opens. A drafted playbook comes first, because it is for
/// exactly one workload.
pub fn initial(page: &PolicyPage) -> PolicyForm {
    let own = kept(page).filter(|(base, _)| *base == page.form);
    let mut form = own.map_or_else(|| page.form.clone(), |(_, draft)| draft);
    if let Some(row) = app()
        .drafted
        .get_untracked()
        .filter(|_| page.agent == "sre")
    {
        app().drafted.set(None);
        let rows = form.playbooks.get_or_insert_default();
        if !rows.contains(&row) {
            rows.insert(0, row);
        }
        keep(page, &form);
    }
    form
}
