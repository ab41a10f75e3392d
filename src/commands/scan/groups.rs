//! Sums findings up as one entry for each check, so that the list fits two screens.

use super::text::patch_command;
use picket_core::finding::Finding;
use picket_inventory::pluralise;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Further checks get one line each.
const EXPLAINED_MAX: usize = 10;
/// With more checks than this, the patches would fill the screen.
const PATCHED_MAX: usize = 5;
const LINE_CHARS: usize = 110;
pub(super) const INDENT: &str = "          ";

/// A finding as a list names it.
pub struct Listed<'a> {
    pub finding: &'a Finding,
    /// The subject, with its cluster if it has one.
    pub name: String,
    /// Its file, or its id.
    pub label: Option<String>,
}

/// Returns the entries of these findings, which must be in the order of [`Finding::order`].
pub fn describe_groups(all: &[Listed<'_>]) -> Vec<String> {
    let mut groups: Vec<Vec<&Listed<'_>>> = Vec::new();
    for one in all.iter().filter(|one| one.finding.needs_attention()) {
        match groups
            .iter_mut()
            .find(|group| group[0].finding.check == one.finding.check)
        {
            Some(group) => group.push(one),
            None => groups.push(vec![one]),
        }
    }
    for group in &mut groups {
        group.sort_by_key(|one| Reverse(one.finding.severity));
    }
    groups.sort_by_key(|group| Reverse(group[0].finding.severity));
    let mut lines = Vec::new();
    for (position, group) in groups.iter().enumerate() {
        let (worst, label) = (group[0].finding, group[0].label.as_ref());
        let saving: f64 = group
            .iter()
            .filter_map(|one| one.finding.monthly_saving_usd)
            .sum();
        let saving = if saving > 0.0 {
            format!(" (saves {saving:.0} USD a month)")
        } else {
            String::new()
        };
        let severity = worst.severity.to_string().to_uppercase();
        let head = format!("{severity:8}  {}{saving}: ", worst.check);
        lines.push(format!(
            "{head}{}",
            names_of(group, LINE_CHARS.saturating_sub(head.len()))
        ));
        if position >= EXPLAINED_MAX {
            continue;
        }
        let label = label.map_or(String::new(), |label| format!(" ({label})"));
        lines.push(format!("{INDENT}{}{label}", worst.summary));
        let is_short = group.len() == 1 && groups.len() <= PATCHED_MAX;
        lines.extend(
            worst
                .paths
                .iter()
                .take(usize::from(is_short))
                .map(|path| format!("       at {path}")),
        );
        let fix = worst.brief_fix.as_ref().or(worst.fix.as_ref());
        lines.extend(fix.map(|fix| format!("       -> {fix}")));
        lines.extend(
            patch_command(worst)
                .filter(|_| is_short)
                .map(|command| format!("{INDENT}{command}")),
        );
    }
    lines.extend((!groups.is_empty()).then(String::new));
    let count = |test: fn(&Finding) -> bool| all.iter().filter(|one| test(one.finding)).count();
    if let count @ 1.. = count(|one| one.is_system && one.part_of.is_none()) {
        lines.push(format!(
            "Set apart: {} about what Kubernetes, its components and Picket need",
            pluralise(count, "finding")
        ));
    }
    if let count @ 1.. = count(|one| !one.is_system && one.exception.is_some()) {
        lines.push(format!(
            "Set apart: {} with an exception",
            pluralise(count, "finding")
        ));
    }
    lines
}

fn names_of(group: &[&Listed<'_>], chars_max: usize) -> String {
    let mut seen = BTreeSet::new();
    let names: Vec<_> = group
        .iter()
        .map(|one| one.name.as_str())
        .filter(|name| seen.insert(*name))
        .collect();
    let (mut count, mut chars) = (1, names[0].len());
    while let Some(next) = names
        .get(count)
        .filter(|next| count < 3 || chars + next.len() < chars_max)
    {
        (count, chars) = (count + 1, chars + next.len() + 2);
    }
    match names.len() - count {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..count].join(", ")),
    }
}
