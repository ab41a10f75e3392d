//! The fields of an agent's policy.

use crate::app::app;
use crate::controls::{
    Options, button, checkbox, editor, fieldset, input, options, options_of, or_none, select,
};
use crate::widgets::{block, bullets, nothing, paragraph, span};
use leptos::prelude::*;
use picket_dashboard_api::policy::{Cap, Freeze, Limits, PolicyForm, PolicyPage, SettingValue};

const MINUTE_MS: f64 = 60_000.0;
const WEEKDAYS: [(&str, &str); 7] = [
    ("monday", "Mon"),
    ("tuesday", "Tue"),
    ("wednesday", "Wed"),
    ("thursday", "Thu"),
    ("friday", "Fri"),
    ("saturday", "Sat"),
    ("sunday", "Sun"),
];

/// A limit that is a number, in the unit that the form shows.
struct NumberField {
    label: &'static str,
    get: fn(&Limits) -> Option<f64>,
    set: fn(&mut Limits, Option<f64>),
}

static NUMBERS: [NumberField; 4] = [
    NumberField {
        label: "Least confidence (%)",
        get: |limits| limits.min_confidence.map(|share| share * 100.0),
        set: |limits, value| limits.min_confidence = value.map(|percent| percent / 100.0),
    },
    NumberField {
        label: "Least confidence without undo (%)",
        get: |limits| {
            limits
                .min_confidence_irreversible
                .map(|share| share * 100.0)
        },
        set: |limits, value| {
            limits.min_confidence_irreversible = value.map(|percent| percent / 100.0);
        },
    },
    NumberField {
        label: "Cooldown (minutes)",
        get: |limits| limits.cooldown_ms.map(|ms| ms as f64 / MINUTE_MS),
        set: |limits, value| {
            limits.cooldown_ms = value.map(|minutes| (minutes * MINUTE_MS).round() as i64);
        },
    },
    NumberField {
        label: "Actions per hour",
        get: |limits| limits.max_actions_per_hour.map(f64::from),
        set: |limits, value| {
            let whole = value.filter(|count| count.fract() == 0.0);
            limits.max_actions_per_hour = whole.map(|count| count as u32);
        },
    },
];

impl NumberField {
    fn text(&self, limits: &Limits) -> String {
        let rounded = (self.get)(limits).map(|value| (value * 1e4).round() / 1e4);
        rounded.map(|value| value.to_string()).unwrap_or_default()
    }
}

#[derive(Clone)]
pub struct Draft {
    pub form: PolicyForm,
    /// The numbers as they were typed. `0.` is no number yet, and must stay in its field.
    typed: [String; 4],
}

impl Draft {
    pub fn new(form: &PolicyForm) -> Self {
        Self {
            form: form.clone(),
            typed: NUMBERS.each_ref().map(|number| number.text(&form.limits)),
        }
    }

    /// Names the fields whose text is no valid number, one on each line.
    pub fn mistakes(&self) -> String {
        let mut lines = Vec::new();
        for (number, typed) in NUMBERS.iter().zip(&self.typed) {
            if !typed.trim().is_empty() && (number.get)(&self.form.limits).is_none() {
                lines.push(format!("{}: \"{typed}\" is no valid number.", number.label));
            }
        }
        lines.join("\n")
    }
}

/// Finds a field of the cap, freeze or setting with an index.
type Place<T> = fn(&mut PolicyForm, usize) -> Option<&mut T>;

/// The cap, freeze or setting that some fields belong to.
#[derive(Copy, Clone)]
struct Target {
    draft: RwSignal<Draft>,
    index: usize,
}

impl Target {
    fn setter(self, place: Place<String>) -> impl Fn(String) + 'static {
        move |text| {
            self.draft.update(|draft| {
                if let Some(field) = place(&mut draft.form, self.index) {
                    *field = text;
                }
            });
        }
    }

    fn text(self, label: &str, hint: &str, value: &str, place: Place<String>) -> AnyView {
        input("text", label, hint, value, self.setter(place))
    }

    fn checkboxes(
        self,
        label: &str,
        offered: Options,
        chosen: &[String],
        place: Place<Vec<String>>,
    ) -> AnyView {
        let mut parts = vec![span("small quiet", label)];
        for (id, text) in offered {
            parts.push(checkbox(&text, chosen.contains(&id), move |is_checked| {
                self.draft.update(|draft| {
                    if let Some(chosen) = place(&mut draft.form, self.index) {
                        toggle(chosen, id.clone(), is_checked);
                    }
                });
            }));
        }
        block("line", parts)
    }

    /// Shows fields with a button that removes them.
    fn entry(
        self,
        mut fields: Vec<AnyView>,
        more: Vec<AnyView>,
        remove: fn(&mut PolicyForm, usize),
    ) -> AnyView {
        fields.push(button("", "Remove", move || {
            self.draft
                .update(|draft| remove(&mut draft.form, self.index));
        }));
        block("entry", vec![block("fields", fields), block("stack", more)])
    }
}

fn toggle<T: PartialEq>(chosen: &mut Vec<T>, value: T, is_checked: bool) {
    chosen.retain(|other| *other != value);
    chosen.extend(is_checked.then_some(value));
}

fn add_button(
    label: &str,
    draft: RwSignal<Draft>,
    add: impl Fn(&mut PolicyForm) + 'static,
) -> AnyView {
    let add = move || draft.update(|draft| add(&mut draft.form));
    block("answers", vec![button("", label, add)])
}

pub fn fields(page: &PolicyPage, signal: RwSignal<Draft>, rule_problems: AnyView) -> AnyView {
    let (draft, is_read_only) = (signal.get(), !page.read_only.is_empty());
    let form = &draft.form;
    let target = |index: usize| Target {
        draft: signal,
        index,
    };

    let mut caps = vec![paragraph(
        "quiet",
        "A cap limits the phase in one place or for one remedy.",
    )];
    caps.extend(
        form.caps
            .iter()
            .enumerate()
            .map(|(index, cap)| cap_fields(page, cap, target(index))),
    );
    caps.push(add_button("Add a cap", signal, |form| {
        form.caps.push(Cap {
            at_most: "assist".to_owned(),
            ..Cap::default()
        });
    }));

    let mut freezes = vec![paragraph(
        "quiet",
        "During a freeze, the agent changes nothing.",
    )];
    freezes.extend(
        form.freezes
            .iter()
            .enumerate()
            .map(|(index, freeze)| freeze_fields(page, freeze, target(index))),
    );
    freezes.push(add_button("Add a freeze", signal, |form| {
        form.freezes.push(Freeze::default())
    }));

    let set_rules = target(0).setter(|form, _| Some(&mut form.rules));
    let rules = vec![
        editor(
            "Cedar rules, checked while you type",
            &form.rules,
            Box::new(set_rules),
        ),
        rule_problems,
    ];
    let inherited = if page.inherited.is_empty() {
        nothing()
    } else {
        fieldset("For all agents", false, vec![bullets(&page.inherited)])
    };
    let sections = vec![
        fieldset("Limits", is_read_only, limit_fields(page, &draft, signal)),
        fieldset("Settings", is_read_only, setting_fields(page, form, signal)),
        fieldset("Caps", is_read_only, caps),
        fieldset("Freezes", is_read_only, freezes),
        fieldset("Rules", is_read_only, rules),
        inherited,
    ];
    block("stack", sections)
}

fn limit_fields(page: &PolicyPage, draft: &Draft, signal: RwSignal<Draft>) -> Vec<AnyView> {
    let limits = &draft.form.limits;
    let numbers = NUMBERS.iter().enumerate().map(|(index, number)| {
        let hint = format!("the mesh's: {}", number.text(&page.mesh));
        input(
            "text",
            number.label,
            &hint,
            &draft.typed[index],
            move |text| {
                let value = text.trim().parse::<f64>().ok();
                let value = value.filter(|value| (0.0..1e9).contains(value));
                signal.update(|draft| {
                    (number.set)(&mut draft.form.limits, value);
                    draft.typed[index] = text;
                });
            },
        )
    });

    let mut severities = vec![span("small quiet", "Needs approval at severity")];
    for grade in 1..=4_u8 {
        severities.push(if page.mesh.approval_severities.contains(&grade) {
            span("check quiet", &format!("S{grade} (always)"))
        } else {
            let is_chosen = limits.approval_severities.contains(&grade);
            checkbox(&format!("S{grade}"), is_chosen, move |is_checked| {
                signal.update(|draft| {
                    toggle(
                        &mut draft.form.limits.approval_severities,
                        grade,
                        is_checked,
                    )
                });
            })
        });
    }

    let all: Vec<String> = page
        .remedies
        .iter()
        .map(|remedy| remedy.id.clone())
        .collect();
    let allowed = limits.remedies.as_ref().unwrap_or(&all);
    let mut remedies = vec![span("small quiet", "Allowed remedies")];
    for remedy in &page.remedies {
        let (id, all) = (remedy.id.clone(), all.clone());
        remedies.push(checkbox(
            &remedy.words,
            allowed.contains(&id),
            move |is_checked| {
                signal.update(|draft| {
                    let remedies = &mut draft.form.limits.remedies;
                    let mut chosen = remedies.take().unwrap_or_else(|| all.clone());
                    toggle(&mut chosen, id.clone(), is_checked);
                    *remedies = (!all.iter().all(|id| chosen.contains(id))).then_some(chosen);
                });
            },
        ));
    }
    vec![
        paragraph(
            "quiet",
            "An agent's limits can only be stricter than the mesh's. An empty field keeps the mesh's limit.",
        ),
        block("fields", numbers.collect()),
        block("line", severities),
        block("line", remedies),
    ]
}

fn setting_fields(page: &PolicyPage, form: &PolicyForm, signal: RwSignal<Draft>) -> Vec<AnyView> {
    let mut parts = Vec::new();
    for spec in &page.settings {
        let range = spec
            .range
            .map(|(low, high)| format!(" From {low} to {high}."))
            .unwrap_or_default();
        let text = format!("{} Default: {}.{range}", spec.description, spec.default);
        parts.push(block(
            "line",
            vec![span("strong", &spec.name), span("quiet", &text)],
        ));
        if spec.is_per_namespace || form.settings.iter().all(|set| set.name != spec.name) {
            let initial = SettingValue {
                name: spec.name.clone(),
                value: spec.default.clone(),
                ..SettingValue::default()
            };
            let label = format!("Set {}", spec.name);
            parts.push(add_button(&label, signal, move |form| {
                form.settings.push(initial.clone())
            }));
        }
    }
    for (index, setting) in form.settings.iter().enumerate() {
        let target = Target {
            draft: signal,
            index,
        };
        let spec = page.settings.iter().find(|spec| spec.name == setting.name);
        let value: Place<String> = |form, i| Some(&mut form.settings.get_mut(i)?.value);
        let mut fields = vec![match spec.filter(|spec| !spec.choices.is_empty()) {
            Some(spec) => {
                let offered = spec
                    .choices
                    .iter()
                    .map(|choice| (choice.clone(), choice.clone()));
                select(
                    &setting.name,
                    offered.collect(),
                    &setting.value,
                    target.setter(value),
                )
            }
            None => target.text(&setting.name, "", &setting.value, value),
        }];
        if spec.is_none_or(|spec| spec.is_per_namespace) {
            let clusters = or_none("all", app().clusters.get());
            let set_cluster = target.setter(|form, i| Some(&mut form.settings.get_mut(i)?.cluster));
            fields.push(select(
                "In cluster",
                clusters,
                &setting.cluster,
                set_cluster,
            ));
            fields.push(
                target.text("In namespace", "all", &setting.namespace, |form, i| {
                    Some(&mut form.settings.get_mut(i)?.namespace)
                }),
            );
        }
        parts.push(target.entry(fields, Vec::new(), |form, i| _ = form.settings.remove(i)));
    }
    if parts.is_empty() {
        parts.push(paragraph("empty", "This agent's manifest has no settings."));
    }
    parts
}

fn cap_fields(page: &PolicyPage, cap: &Cap, target: Target) -> AnyView {
    let phases = options(&[
        ("observe", "Observe"),
        ("assist", "Assist"),
        ("autonomous", "Autonomous"),
    ]);
    let (clusters, remedies) = (
        or_none("all", app().clusters.get()),
        or_none("all", options_of(&page.remedies)),
    );
    let fields = vec![
        select(
            "At most",
            phases,
            &cap.at_most,
            target.setter(|form, i| Some(&mut form.caps.get_mut(i)?.at_most)),
        ),
        select(
            "Cluster",
            clusters,
            &cap.cluster,
            target.setter(|form, i| Some(&mut form.caps.get_mut(i)?.cluster)),
        ),
        target.text("Namespace", "all", &cap.namespace, |form, i| {
            Some(&mut form.caps.get_mut(i)?.namespace)
        }),
        select(
            "Remedy",
            remedies,
            &cap.remedy,
            target.setter(|form, i| Some(&mut form.caps.get_mut(i)?.remedy)),
        ),
    ];
    target.entry(fields, Vec::new(), |form, i| _ = form.caps.remove(i))
}

fn freeze_fields(page: &PolicyPage, freeze: &Freeze, target: Target) -> AnyView {
    let (start, end) = if freeze.days.is_empty() {
        ("2030-12-20 17:00", "2031-01-02 08:00")
    } else {
        ("22:00", "8h, or monday 06:00")
    };
    let clusters = or_none("all", app().clusters.get());
    let fields = vec![
        target.text("From", start, &freeze.from, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.from)
        }),
        target.text("Until", end, &freeze.until, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.until)
        }),
        target.text(
            "Time zone",
            "UTC, or Europe/Berlin",
            &freeze.time_zone,
            |form, i| Some(&mut form.freezes.get_mut(i)?.time_zone),
        ),
        select(
            "Cluster",
            clusters,
            &freeze.cluster,
            target.setter(|form, i| Some(&mut form.freezes.get_mut(i)?.cluster)),
        ),
        target.text("Namespace", "all", &freeze.namespace, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.namespace)
        }),
        target.text("Reason", "", &freeze.why, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.why)
        }),
    ];
    let more = vec![
        target.checkboxes(
            "Starts every week on",
            options(&WEEKDAYS),
            &freeze.days,
            |form, i| Some(&mut form.freezes.get_mut(i)?.days),
        ),
        target.checkboxes(
            "Still allowed",
            options_of(&page.remedies),
            &freeze.except,
            |form, i| Some(&mut form.freezes.get_mut(i)?.except),
        ),
    ];
    target.entry(fields, more, |form, i| _ = form.freezes.remove(i))
}
