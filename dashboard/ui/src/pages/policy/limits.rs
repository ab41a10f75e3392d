//! The fields for an agent's limits, in general and in some places.

use super::draft::{Draft, NUMBERS, PROMOTION_FROM};
use super::form::messages;
use super::target::{Target, add_button, toggle};
use crate::controls::{checkbox, input};
use crate::widgets::{alert, block, paragraph, problem, span};
use leptos::prelude::*;
use picket_dashboard_api::policy::{Limits, PlaceLimits, PolicyPage, Validation};
use std::ops::Range;

/// Each `row` is one of [`Draft::typed`].
pub struct LimitFields<'a> {
    pub page: &'a PolicyPage,
    pub draft: &'a Draft,
    pub signal: RwSignal<Draft>,
    pub checked: &'a Validation,
}

impl LimitFields<'_> {
    fn defaults(&self, row: usize) -> Limits {
        match row {
            0 => self.page.mesh.clone(),
            _ => self.draft.form.limits.or(&self.page.mesh),
        }
    }

    fn number(&self, row: usize, index: usize) -> AnyView {
        let (number, signal) = (&NUMBERS[index], self.signal);
        let hint = format!("default {}", number.text(&self.defaults(row)));
        let change = move |text: String| {
            let value = text.trim().parse::<f64>().ok();
            let value = value.filter(|value| (0.0..1e9).contains(value));
            signal.update(|draft| {
                (number.set)(draft.limits_mut(row), value);
                draft.typed[row][index] = text;
            });
        };
        let field = input(
            "text",
            number.label,
            &hint,
            &self.draft.typed[row][index],
            change,
        );
        let mistake = match self.draft.mistake(row, index, &self.page.mesh) {
            None if row == 0 => messages(&self.checked.problems, number.key),
            mistake => mistake.unwrap_or_default(),
        };
        block("tight", vec![field, alert("small bad", &mistake)])
    }

    pub fn numbers(&self, row: usize, range: Range<usize>) -> AnyView {
        block(
            "pairs",
            range.map(|index| self.number(row, index)).collect(),
        )
    }

    fn severities(&self, row: usize) -> AnyView {
        let (always, signal) = (self.defaults(row).approval_severities, self.signal);
        let mut parts = vec![span("small quiet", "Needs approval at severity")];
        for grade in 1..=4_u8 {
            parts.push(if always.contains(&grade) {
                span("check quiet", &format!("Sev {grade} (always)"))
            } else {
                let is_chosen = self.draft.limits(row).approval_severities.contains(&grade);
                checkbox(&format!("Sev {grade}"), is_chosen, move |is_checked| {
                    signal.update(|draft| {
                        toggle(
                            &mut draft.limits_mut(row).approval_severities,
                            grade,
                            is_checked,
                        );
                    });
                })
            });
        }
        block("line", parts)
    }

    fn remedies(&self, row: usize) -> AnyView {
        let (all, signal) = (self.defaults(row).remedies.unwrap_or_default(), self.signal);
        let allowed = self.draft.limits(row).remedies.as_ref().unwrap_or(&all);
        let mut parts = vec![span("small quiet", "Allowed repairs")];
        for remedy in self
            .page
            .remedies
            .iter()
            .filter(|one| all.contains(&one.id))
        {
            let (id, all) = (remedy.id.clone(), all.clone());
            parts.push(checkbox(
                &remedy.words,
                allowed.contains(&id),
                move |is_checked| {
                    signal.update(|draft| {
                        let remedies = &mut draft.limits_mut(row).remedies;
                        let mut chosen = remedies.take().unwrap_or_else(|| all.clone());
                        toggle(&mut chosen, id.clone(), is_checked);
                        *remedies = (!all.iter().all(|id| chosen.contains(id))).then_some(chosen);
                    });
                },
            ));
        }
        block("line", parts)
    }

    fn below(&self, first: AnyView, row: usize) -> Vec<AnyView> {
        vec![
            first,
            self.numbers(row, 0..PROMOTION_FROM),
            self.severities(row),
            self.remedies(row),
        ]
    }

    pub fn general(&self) -> Vec<AnyView> {
        let rule =
            "A limit can only be stricter than its default. An empty field keeps the default.";
        self.below(paragraph("quiet", rule), 0)
    }

    pub fn by_place(&self) -> Vec<AnyView> {
        let rule = "These apply in addition to the limits above. Separate names with commas; * matches any text.";
        let mut parts = vec![paragraph("quiet", rule)];
        for (index, one) in self.draft.form.places.iter().enumerate() {
            let target = Target {
                draft: self.signal,
                index,
            };
            let place = target.place(
                &one.place,
                self.checked.matches.places.get(index),
                |form, i| Some(&mut form.places.get_mut(i)?.place),
            );
            parts.push(target.entry(self.below(place, index + 1), |draft, i| {
                draft.form.places.remove(i);
                draft.typed.remove(i + 1);
            }));
        }
        parts.push(add_button("Add a place", self.signal, |draft| {
            draft.form.places.push(PlaceLimits::default());
            draft.typed.push(Default::default());
        }));
        parts.push(problem(&messages(&self.checked.problems, "places")));
        parts
    }
}
