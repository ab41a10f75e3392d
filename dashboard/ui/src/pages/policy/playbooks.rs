//! The fields of the SRE agent's playbooks.

use super::draft::Draft;
use super::form::messages;
use super::target::{Target, add_button};
use crate::controls::{options, select};
use crate::widgets::{block, nothing, paragraph, problem};
use leptos::prelude::{AnyView, RwSignal};
use picket_dashboard_api::playbooks::PlaybookRow;
use picket_dashboard_api::policy::{Matches, PolicyForm, Validation};

fn at(form: &mut PolicyForm, index: usize) -> Option<&mut PlaybookRow> {
    form.playbooks.as_mut()?.get_mut(index)
}

pub fn fields(form: &PolicyForm, draft: RwSignal<Draft>, checked: &Validation) -> Vec<AnyView> {
    let meaning = "Picket offers the first playbook whose trigger holds. Under the tab Playbooks, an admin can let one run unattended.";
    let mut parts = vec![paragraph("quiet", meaning)];
    for (index, row) in form.playbooks.iter().flatten().enumerate() {
        parts.push(entry(
            row,
            Target { draft, index },
            checked.matches.playbooks.get(index),
        ));
    }
    parts.push(add_button("Add a playbook", draft, |draft| {
        let row = PlaybookRow {
            trigger: "alert".to_owned(),
            lasts: "5m".to_owned(),
            action: "restart".to_owned(),
            max_runs: "2".to_owned(),
            per: "1d".to_owned(),
            ..PlaybookRow::default()
        };
        draft.form.playbooks.get_or_insert_default().push(row);
    }));
    parts.push(problem(&messages(&checked.problems, "playbooks")));
    parts
}

fn entry(row: &PlaybookRow, target: Target, matches: Option<&Matches>) -> AnyView {
    let triggers = options(&[("alert", "An alert"), ("harm", "Measured harm")]);
    let when = vec![
        select(
            "Trigger",
            triggers,
            &row.trigger,
            target.setter(|form, i| Some(&mut at(form, i)?.trigger)),
        ),
        match row.trigger.as_str() {
            "alert" => target.text("Name of the alert", "", &row.alert, |form, i| {
                Some(&mut at(form, i)?.alert)
            }),
            _ => target.text(
                "With the error (optional)",
                "pool * exhausted",
                &row.error,
                |form, i| Some(&mut at(form, i)?.error),
            ),
        },
        target.text("Has lasted", "such as 5m", &row.lasts, |form, i| {
            Some(&mut at(form, i)?.lasts)
        }),
    ];
    let actions = options(&[
        ("restart", "Restart"),
        ("rollback", "Roll back"),
        ("scale", "Scale"),
    ]);
    let what = vec![
        select(
            "Action",
            actions,
            &row.action,
            target.setter(|form, i| Some(&mut at(form, i)?.action)),
        ),
        match row.action.as_str() {
            "scale" => target.text("Replicas", "", &row.replicas, |form, i| {
                Some(&mut at(form, i)?.replicas)
            }),
            _ => nothing(),
        },
        target.text("Runs, at most", "", &row.max_runs, |form, i| {
            Some(&mut at(form, i)?.max_runs)
        }),
        target.text("Within", "such as 1d", &row.per, |form, i| {
            Some(&mut at(form, i)?.per)
        }),
    ];
    let parts = vec![
        target.text("Name", "such as restart-worker", &row.name, |form, i| {
            Some(&mut at(form, i)?.name)
        }),
        target.place_with("*", &row.place, matches, |form, i| {
            Some(&mut at(form, i)?.place)
        }),
        block("fields", when),
        block("fields", what),
    ];
    target.entry(parts, |draft, i| {
        _ = draft.form.playbooks.get_or_insert_default().remove(i)
    })
}
