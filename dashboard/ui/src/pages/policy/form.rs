//! The fields of an agent's policy.

use super::draft::{Draft, NUMBERS, PROMOTION_FROM};
use super::limits::LimitFields;
use super::target::{Slot, Target, add_button};
use crate::controls::{button, editor, fieldset, input, options, options_of, or_none, select};
use crate::widgets::{alert, block, bullets, capitalized, nothing, paragraph, problem, prose};
use leptos::prelude::*;
use picket_dashboard_api::examples;
use picket_dashboard_api::incidents::Choice;
use picket_dashboard_api::policy::{
    Cap, Freeze, Matches, Place, PolicyForm, PolicyPage, Problem, SettingSpec, SettingValue,
    Validation,
};

const WEEKDAYS: [(&str, &str); 7] = [
    ("monday", "Mon"),
    ("tuesday", "Tue"),
    ("wednesday", "Wed"),
    ("thursday", "Thu"),
    ("friday", "Fri"),
    ("saturday", "Sat"),
    ("sunday", "Sun"),
];

pub fn fields(page: &PolicyPage, signal: RwSignal<Draft>, checked: &Validation) -> AnyView {
    // Whoever sees the whole policy may try a change, even if they cannot save it.
    let (draft, is_read_only) = (signal.get(), page.is_partial);
    let (form, problems, matches) = (&draft.form, &checked.problems, &checked.matches);
    let target = |index: usize| Target {
        draft: signal,
        index,
    };

    let mut caps = vec![paragraph(
        "quiet",
        "A cap limits the phase in one place or for one kind of repair.",
    )];
    caps.extend(form.caps.iter().enumerate().map(|(index, cap)| {
        cap_fields(&page.remedies, cap, target(index), matches.caps.get(index))
    }));
    caps.push(add_button("Add a cap", signal, |draft| {
        draft.form.caps.push(Cap {
            at_most: "assist".to_owned(),
            ..Cap::default()
        });
    }));

    let mut freezes = vec![paragraph(
        "quiet",
        "During a freeze, the agent changes nothing.",
    )];
    freezes.extend(form.freezes.iter().enumerate().map(|(index, freeze)| {
        freeze_fields(
            &page.remedies,
            freeze,
            target(index),
            matches.freezes.get(index),
        )
    }));
    freezes.push(add_button("Add a freeze", signal, |draft| {
        draft.form.freezes.push(Freeze {
            time_zone: crate::time::zone(),
            ..Freeze::default()
        });
    }));

    caps.push(problem(&messages(problems, "caps")));
    freezes.push(problem(&messages(problems, "freezes")));
    let mut settings = setting_fields(page, form, signal, &matches.settings);
    settings.push(problem(&messages(problems, "settings")));
    let limits = LimitFields {
        page,
        draft: &draft,
        signal,
        checked,
    };
    let promotion = vec![
        paragraph(
            "quiet",
            "A small team can lower these to earn autonomy sooner. Autonomy that is earned with less than the default covers only actions that can be undone.",
        ),
        limits.numbers(0, PROMOTION_FROM..NUMBERS.len()),
    ];

    let set_rules = target(0).setter(|form, _| Some(&mut form.rules));
    let rules = match (page.is_partial, page.has_hidden_rules) {
        (false, _) => editor(
            "Cedar rules, checked while you type",
            examples::RULES,
            &form.rules,
            Box::new(set_rules),
        ),
        (true, true) => paragraph(
            "",
            "Cedar rules may forbid more. They are hidden, because they can name any workload.",
        ),
        (true, false) => paragraph("quiet", "This agent has no Cedar rules."),
    };
    let rules = vec![rules, problem(&messages(problems, "rules"))];
    let inherited = if page.inherited.is_empty() {
        nothing()
    } else {
        fieldset("For all agents", false, vec![bullets(&page.inherited)])
    };
    let sections = vec![
        match page.agent.as_str() {
            "sre" => fieldset(
                "Playbooks",
                is_read_only,
                super::playbooks::fields(form, signal, checked),
            ),
            _ => nothing(),
        },
        fieldset("Limits", is_read_only, limits.general()),
        fieldset(
            "Tighter limits in some places",
            is_read_only,
            limits.by_place(),
        ),
        fieldset("Earning autonomy", is_read_only, promotion),
        if page.settings.is_empty() && form.settings.is_empty() {
            nothing()
        } else {
            fieldset("Settings", is_read_only, settings)
        },
        fieldset("Less autonomy in some places", is_read_only, caps),
        fieldset("Freezes", is_read_only, freezes),
        fieldset("Rules", is_read_only, rules),
        inherited,
    ];
    block("stack", sections)
}

/// Returns the server's problems with a field, one on each line.
pub fn messages(problems: &[Problem], field: &str) -> String {
    let lines = problems
        .iter()
        .filter(|found| found.field == field)
        .map(|found| match found.line {
            Some(line) => format!("Line {line}: {}", found.message),
            None => found.message.clone(),
        });
    lines.collect::<Vec<String>>().join("\n")
}

fn applies_everywhere(setting: &SettingValue) -> bool {
    !setting.is_exception && setting.place == Place::default()
}

/// Shows a field with the value, and what is wrong with it.
fn setting_control(
    name: &str,
    spec: Option<&SettingSpec>,
    value: &str,
    change: Box<dyn Fn(String)>,
) -> AnyView {
    let label = capitalized(&name.replace('_', " "));
    if let Some(spec) = spec.filter(|spec| !spec.choices.is_empty()) {
        let offered = spec
            .choices
            .iter()
            .map(|choice| (choice.clone(), choice.clone()));
        return select(&label, offered.collect(), value, change);
    }
    let range = spec.and_then(|spec| spec.range);
    let range = range.filter(|&(low, high)| {
        !value
            .trim()
            .parse()
            .is_ok_and(|number: f64| (low..=high).contains(&number))
    });
    let mistake = range.map(|(low, high)| format!("Enter a number from {low} to {high}."));
    block(
        "tight",
        vec![
            input("text", &label, "", value, change),
            alert("small bad", &mistake.unwrap_or_default()),
        ],
    )
}

fn general_setting(spec: &SettingSpec, form: &PolicyForm, signal: RwSignal<Draft>) -> AnyView {
    let general = SettingValue {
        name: spec.name.clone(),
        value: spec.default.clone(),
        ..SettingValue::default()
    };
    let set = form
        .settings
        .iter()
        .find(|set| set.name == spec.name && applies_everywhere(set));
    let value = set.map_or(&spec.default, |set| &set.value);
    let exception = general.clone();
    let change = move |value: String| {
        signal.update(|draft| {
            let settings = &mut draft.form.settings;
            settings.retain(|set| set.name != general.name || !applies_everywhere(set));
            settings.extend((value != general.value).then(|| SettingValue {
                value,
                ..general.clone()
            }));
        });
    };
    let add = button("plain small", "Add an exception", move || {
        let setting = SettingValue {
            place: Place {
                namespace: "default".to_owned(),
                ..Place::default()
            },
            ..exception.clone()
        };
        signal.update(|draft| draft.form.settings.push(setting));
    });
    let parts = vec![
        setting_control(&spec.name, Some(spec), value, Box::new(change)),
        prose(
            "small quiet",
            &format!("{} The default is {}.", spec.description, spec.default),
        ),
        if spec.is_per_namespace {
            block("line", vec![add])
        } else {
            nothing()
        },
    ];
    block("tight", parts)
}

fn setting_fields(
    page: &PolicyPage,
    form: &PolicyForm,
    signal: RwSignal<Draft>,
    matches: &[Matches],
) -> Vec<AnyView> {
    let general = page
        .settings
        .iter()
        .map(|spec| general_setting(spec, form, signal));
    let mut parts = vec![block("pairs", general.collect())];
    for (index, setting) in form.settings.iter().enumerate() {
        let spec = page.settings.iter().find(|spec| spec.name == setting.name);
        if spec.is_some() && applies_everywhere(setting) {
            continue;
        }
        let target = Target {
            draft: signal,
            index,
        };
        let set_value = target.setter(|form, i| Some(&mut form.settings.get_mut(i)?.value));
        let value = setting_control(&setting.name, spec, &setting.value, Box::new(set_value));
        let place = target.place(&setting.place, matches.get(index), |form, i| {
            let setting = form.settings.get_mut(i)?;
            setting.is_exception = true;
            Some(&mut setting.place)
        });
        let fields = vec![block("pairs", vec![value]), place];
        parts.push(target.entry(fields, |draft, i| _ = draft.form.settings.remove(i)));
    }
    parts
}

pub fn cap_fields(
    remedies: &[Choice],
    cap: &Cap,
    target: Target,
    matches: Option<&Matches>,
) -> AnyView {
    let phases = options(&[
        ("observe", "Observe"),
        ("assist", "Assist"),
        ("autonomous", "Autonomous"),
    ]);
    let remedies = or_none("all", options_of(remedies));
    let fields = vec![
        select(
            "At most",
            phases,
            &cap.at_most,
            target.setter(|form, i| Some(&mut form.caps.get_mut(i)?.at_most)),
        ),
        select(
            "Repair",
            remedies,
            &cap.remedy,
            target.setter(|form, i| Some(&mut form.caps.get_mut(i)?.remedy)),
        ),
    ];
    let place = target.place(&cap.place, matches, |form, i| {
        Some(&mut form.caps.get_mut(i)?.place)
    });
    target.entry(vec![block("fields", fields), place], |draft, i| {
        _ = draft.form.caps.remove(i)
    })
}

pub fn freeze_fields(
    remedies: &[Choice],
    freeze: &Freeze,
    target: Target,
    matches: Option<&Matches>,
) -> AnyView {
    let from: Slot<String> = |form, i| Some(&mut form.freezes.get_mut(i)?.from);
    let until: Slot<String> = |form, i| Some(&mut form.freezes.get_mut(i)?.until);
    let kind = if freeze.days.is_empty() {
        "datetime-local"
    } else {
        "time"
    };
    let end = if freeze.days.is_empty() && !freeze.from.is_empty() {
        target.picker(kind, "Until", &freeze.until, until)
    } else {
        let hint = examples::freeze_ends(freeze.days.len()).join(", or ");
        target.text("Until", &hint, &freeze.until, until)
    };
    let fields = vec![
        target.picker(kind, "From", &freeze.from, from),
        end,
        target.text(
            "Time zone (empty for UTC)",
            &examples::TIME_ZONES.join(", or "),
            &freeze.time_zone,
            |form, i| Some(&mut form.freezes.get_mut(i)?.time_zone),
        ),
        target.text("Reason", "", &freeze.why, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.why)
        }),
    ];
    let parts = vec![
        block("fields", fields),
        target.place(&freeze.place, matches, |form, i| {
            Some(&mut form.freezes.get_mut(i)?.place)
        }),
        target.checkboxes(
            "Starts every week on",
            options(&WEEKDAYS),
            &freeze.days,
            |form, i| Some(&mut form.freezes.get_mut(i)?.days),
        ),
        target.checkboxes(
            "Still allowed",
            options_of(remedies),
            &freeze.except,
            |form, i| Some(&mut form.freezes.get_mut(i)?.except),
        ),
    ];
    target.entry(parts, |draft, i| _ = draft.form.freezes.remove(i))
}
