//! Says what a change of an agent's policy allows and what it forbids.

use super::places::to_selector;
use super::policy_form::read_remedy;
use picket_dashboard_api::policy::{Cap, Freeze, Limits, Place, PolicyForm};

/// A limit: the sentence with `{}` for its value, that value, and whether a higher one is stricter.
type Number = (&'static str, fn(&Limits) -> Option<f64>, bool);

const NUMBERS: [Number; 6] = [
    (
        "A repair needs a confidence of {} %",
        |own| Some(own.min_confidence? * 100.0),
        true,
    ),
    (
        "A repair that cannot be undone needs a confidence of {} %",
        |own| Some(own.min_confidence_irreversible? * 100.0),
        true,
    ),
    (
        "The same repair waits {} minutes",
        |own| Some(own.cooldown_ms? as f64 / 60_000.0),
        true,
    ),
    (
        "At most {} actions run in an hour",
        |own| own.max_actions_per_hour.map(f64::from),
        false,
    ),
    (
        "A promotion needs an accuracy of {} %",
        |own| Some(own.accuracy_threshold? * 100.0),
        true,
    ),
    (
        "A promotion needs {} judged diagnoses",
        |own| own.episodes_min.map(f64::from),
        true,
    ),
];

fn compare_limits(old: &Limits, new: &Limits, defaults: &Limits) -> (Vec<String>, Vec<String>) {
    let (mut allows, mut forbids) = (Vec::new(), Vec::new());
    for (sentence, get, is_minimum) in NUMBERS {
        let [before, after] =
            [old, new].map(|own| (get(own).or(get(defaults)).unwrap_or(0.0) * 1e4).round() / 1e4);
        if before != after {
            let list = if (after > before) == is_minimum {
                &mut forbids
            } else {
                &mut allows
            };
            list.push(format!(
                "{} (now {before})",
                sentence.replace("{}", &after.to_string())
            ));
        }
    }
    let [before, after] = [old, new].map(|own| {
        own.remedies
            .as_ref()
            .or(defaults.remedies.as_ref())
            .cloned()
            .unwrap_or_default()
    });
    allows.extend(added(&before, &after).map(|name| format!("Now allowed: {}", spaced(name))));
    for name in added(&after, &before) {
        let wider = read_remedy(name).map(|kind| kind.ruled_as().to_string());
        match wider.ok().filter(|wider| after.contains(wider)) {
            Some(wider) => allows.push(format!(
                "Still allowed: {}, because {} includes it",
                spaced(name),
                spaced(&wider)
            )),
            None => forbids.push(format!("No longer allowed: {}", spaced(name))),
        }
    }
    let [before, after] = [old, new].map(|own| &own.approval_severities);
    forbids.extend(added(before, after).map(|grade| format!("Severity {grade} needs approval")));
    allows.extend(
        added(after, before).map(|grade| format!("Severity {grade} no longer needs approval")),
    );
    (allows, forbids)
}

/// Returns each place whose limits have changed, with the old and the new ones.
fn changed_places<'a>(
    old: &'a PolicyForm,
    new: &'a PolicyForm,
) -> Vec<(&'a Place, Limits, Limits)> {
    let (mut gone, mut all) = (Vec::from_iter(added(&new.places, &old.places)), Vec::new());
    for row in added(&old.places, &new.places) {
        let earlier = gone.iter().position(|one| one.place == row.place);
        let before = earlier.map(|index| gone.remove(index).limits.clone());
        all.push((&row.place, before.unwrap_or_default(), row.limits.clone()));
    }
    for row in gone {
        all.push((&row.place, row.limits.clone(), Limits::default()));
    }
    all
}

/// Returns the sentences about what `new` allows, and those about what it forbids. A change whose
/// direction is unknown counts among the first.
pub fn describe_effects(
    old: &PolicyForm,
    new: &PolicyForm,
    defaults: &Limits,
) -> (Vec<String>, Vec<String>) {
    let (mut allows, mut forbids) = compare_limits(&old.limits, &new.limits, defaults);
    let general = new.limits.or(defaults);
    for (at, before, after) in changed_places(old, new) {
        let (looser, stricter) = compare_limits(&before, &after, &general);
        allows.extend(looser.into_iter().map(|text| text + &place(at)));
        forbids.extend(stricter.into_iter().map(|text| text + &place(at)));
    }
    forbids.extend(added(&old.caps, &new.caps).map(|cap| format!("At most {}", describe_cap(cap))));
    allows.extend(
        added(&new.caps, &old.caps)
            .map(|cap| format!("No longer limited to {}", describe_cap(cap))),
    );
    forbids.extend(
        added(&old.freezes, &new.freezes).map(|one| format!("No changes {}", describe_freeze(one))),
    );
    allows.extend(
        added(&new.freezes, &old.freezes)
            .map(|one| format!("No longer frozen {}", describe_freeze(one))),
    );
    for setting in added(&old.settings, &new.settings) {
        allows.push(format!(
            "The {} is {}{}",
            spaced(&setting.name),
            setting.value,
            place(&setting.place)
        ));
    }
    for gone in &old.settings {
        let mut all = new.settings.iter();
        if !all.any(|one| (&one.name, &one.place) == (&gone.name, &gone.place)) {
            allows.push(format!(
                "The {} is back at its default{}",
                spaced(&gone.name),
                place(&gone.place)
            ));
        }
    }
    let [before, after] = [old, new].map(|form| form.playbooks.as_deref().unwrap_or_default());
    for name in added(before, after).map(|row| &row.name) {
        allows.push(match before.iter().any(|row| row.name == *name) {
            true => format!(
                "The playbook {name} changes, which ends its standing approvals and suspensions"
            ),
            false => format!("Picket offers the repair of the playbook {name}"),
        });
    }
    for name in before.iter().map(|row| &row.name) {
        if after.iter().all(|row| row.name != *name) {
            forbids.push(format!(
                "The playbook {name} ends, with its standing approvals"
            ));
        }
    }
    match new.rules.strip_prefix(&old.rules) {
        Some("") => {}
        Some(more) if old.rules.is_empty() || !more.contains("permit") => {
            forbids.push("New rules restrict the agent".to_owned())
        }
        _ => allows.push("The rules change; the preview shows what they decide".to_owned()),
    }
    (allows, forbids)
}

fn added<'a, T: PartialEq>(before: &'a [T], after: &'a [T]) -> impl Iterator<Item = &'a T> {
    after.iter().filter(|one| !before.contains(one))
}

fn spaced(name: &str) -> String {
    name.replace('_', " ")
}

fn place(place: &Place) -> String {
    match to_selector(place) {
        all if all.is_everything() => String::new(),
        some => format!(" in {some}"),
    }
}

fn describe_cap(cap: &Cap) -> String {
    let repair = if cap.remedy.is_empty() {
        String::new()
    } else {
        format!(" for {}", spaced(&cap.remedy))
    };
    format!("{}{repair}{}", cap.at_most, place(&cap.place))
}

fn describe_freeze(freeze: &Freeze) -> String {
    let days: String = freeze.days.iter().map(|day| format!("{day} ")).collect();
    format!(
        "from {days}{} until {}{}",
        freeze.from,
        freeze.until,
        place(&freeze.place)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_what_a_change_allows_from_what_it_forbids() {
        let defaults = Limits {
            remedies: Some(vec!["rollback".into(), "set_memory_limit".into()]),
            episodes_min: Some(100),
            ..Limits::default()
        };
        let mut new = PolicyForm::default();
        (new.limits.remedies, new.limits.episodes_min) = (Some(vec!["rollback".into()]), Some(20));
        let (allows, forbids) = describe_effects(&PolicyForm::default(), &new, &defaults);
        assert_eq!(allows, ["A promotion needs 20 judged diagnoses (now 100)"]);
        assert_eq!(forbids, ["No longer allowed: set memory limit"]);
    }

    #[test]
    fn says_that_a_remedy_within_another_stays_allowed() {
        let defaults = Limits {
            remedies: Some(vec!["set_requests".into(), "set_resources".into()]),
            ..Limits::default()
        };
        let mut new = PolicyForm::default();
        new.limits.remedies = Some(vec!["set_resources".into()]);
        let (allows, forbids) = describe_effects(&PolicyForm::default(), &new, &defaults);
        let stays = "Still allowed: set requests, because set resources includes it";
        assert_eq!((allows, forbids), (vec![stays.to_owned()], Vec::new()));
    }
}
