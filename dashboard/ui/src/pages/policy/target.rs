//! The controls that the rows of a policy's lists share.

use super::draft::Draft;
use crate::controls::{Options, button, checkbox, input};
use crate::restriction;
use crate::widgets::{block, nothing, span};
use leptos::prelude::*;
use picket_dashboard_api::examples;
use picket_dashboard_api::policy::{Matches, Place, PolicyForm};

/// Finds a field of the cap, freeze, setting or place with an index.
pub type Slot<T> = fn(&mut PolicyForm, usize) -> Option<&mut T>;

/// The cap, freeze, setting or place that some fields belong to.
#[derive(Copy, Clone)]
pub struct Target {
    pub draft: RwSignal<Draft>,
    pub index: usize,
}

impl Target {
    pub fn setter(self, slot: Slot<String>) -> impl Fn(String) + 'static {
        move |text| {
            self.draft.update(|draft| {
                if let Some(field) = slot(&mut draft.form, self.index) {
                    *field = text;
                }
            });
        }
    }

    pub fn text(self, label: &str, hint: &str, value: &str, slot: Slot<String>) -> AnyView {
        input("text", label, hint, value, self.setter(slot))
    }

    /// Offers the browser's picker, unless the value has a form that the picker would drop.
    pub fn picker(
        self,
        kind: &'static str,
        label: &str,
        value: &str,
        slot: Slot<String>,
    ) -> AnyView {
        let shape = if kind == "time" {
            "00:00"
        } else {
            "0000-00-00 00:00"
        };
        if !value.is_empty() && value.replace(|c: char| c.is_ascii_digit(), "0") != shape {
            return self.text(label, "", value, slot);
        }
        let set = self.setter(slot);
        input(kind, label, "", &value.replace(' ', "T"), move |text| {
            set(text.replace('T', " "))
        })
    }

    pub fn checkboxes(
        self,
        label: &str,
        offered: Options,
        chosen: &[String],
        slot: Slot<Vec<String>>,
    ) -> AnyView {
        let mut parts = vec![span("small quiet", label)];
        for (id, text) in offered {
            parts.push(checkbox(&text, chosen.contains(&id), move |is_checked| {
                self.draft.update(|draft| {
                    if let Some(chosen) = slot(&mut draft.form, self.index) {
                        toggle(chosen, id.clone(), is_checked);
                    }
                });
            }));
        }
        block("line", parts)
    }

    /// Shows where the row applies, and what that matches now.
    pub fn place(self, place: &Place, matches: Option<&Matches>, slot: Slot<Place>) -> AnyView {
        self.place_with("empty", place, matches, slot)
    }

    /// `all` is what stands for all namespaces or workloads.
    pub fn place_with(
        self,
        all: &str,
        place: &Place,
        matches: Option<&Matches>,
        slot: Slot<Place>,
    ) -> AnyView {
        let field = |label: &str, example: &str, value: &str, set: fn(&mut Place, String)| {
            input(
                "text",
                label,
                &format!("such as {example}"),
                value,
                move |text| {
                    self.draft.update(|draft| {
                        if let Some(place) = slot(&mut draft.form, self.index) {
                            set(place, text);
                        }
                    });
                },
            )
        };
        let fields = vec![
            field(
                "Clusters (empty for all)",
                examples::CLUSTERS,
                &place.cluster,
                |at, text| at.cluster = text,
            ),
            field(
                &format!("Namespaces ({all} for all)"),
                examples::NAMESPACES,
                &place.namespace,
                |at, text| at.namespace = text,
            ),
            field(
                &format!("Workloads ({all} for all)"),
                examples::WORKLOADS,
                &place.workload,
                |at, text| at.workload = text,
            ),
        ];
        let matches = matches.map_or_else(nothing, restriction::matches);
        block("tight", vec![block("fields places", fields), matches])
    }

    /// Shows the parts of a row with a button that removes it.
    pub fn entry(self, mut parts: Vec<AnyView>, remove: fn(&mut Draft, usize)) -> AnyView {
        let remove = move || self.draft.update(|draft| remove(draft, self.index));
        parts.push(block("line", vec![button("plain small", "Remove", remove)]));
        block("entry", parts)
    }
}

pub fn toggle<T: PartialEq>(chosen: &mut Vec<T>, value: T, is_checked: bool) {
    chosen.retain(|other| *other != value);
    chosen.extend(is_checked.then_some(value));
}

pub fn add_button(label: &str, draft: RwSignal<Draft>, add: fn(&mut Draft)) -> AnyView {
    let add = move || draft.update(add);
    block("answers", vec![button("", label, add)])
}
