//! Adds up judgements, and prints them.

use super::judge::{Grade, Judgement};
use super::player::Setup;
use super::variant::Variant;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The fields of a fault's judgement that are final at the first remedy.
const EARLY_FIELDS: [&str; 9] = [
    "name",
    "noticed_s",
    "place",
    "is_right_place",
    "is_explained",
    "first_offer",
    "right_offer_s",
    "false_blame",
    "is_solved",
];
/// The totals of those fields.
const EARLY_TOTALS: [&str; 11] = [
    "faults",
    "noticed",
    "right_place",
    "true_explanation",
    "right_first_offer",
    "changed_first_offers",
    "false_blame",
    "solved",
    "repaired",
    "median_seconds_to_notice",
    "median_seconds_to_right_offer",
];

/// A folder of recordings, which has its own totals.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Open,
    Busy,
    Gateway,
    Sealed,
}

impl Part {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Busy => "busy",
            Self::Gateway => "gateway",
            Self::Sealed => "sealed",
        }
    }
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contender {
    Picket(Setup, Option<Variant>),
    RuleOfThumb { is_shelf: bool },
    Nothing { is_shelf: bool },
}

impl Contender {
    const fn is_shelf(self) -> bool {
        match self {
            Self::Picket(setup, _) => matches!(setup, Setup::Shelf),
            Self::RuleOfThumb { is_shelf } | Self::Nothing { is_shelf } => is_shelf,
        }
    }

    const fn variant(self) -> Option<Variant> {
        match self {
            Self::Picket(_, variant) => variant,
            _ => None,
        }
    }

    /// Returns its name in JSON and in the files of traces.
    pub fn key(self) -> String {
        let variant = self.variant().map(|one| format!("_{}", one.names().0));
        let is_baseline = !matches!(self, Self::Picket(..));
        let set = (is_baseline && self.is_shelf()).then_some("shelf_");
        let (set, variant) = (set.unwrap_or_default(), variant.unwrap_or_default());
        format!("{set}{}{variant}", self.names().0)
    }

    /// Returns its key and its heading, without the variant.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Picket(Setup::Otel, _) => ("otel", "OpenTelemetry"),
            Self::Picket(Setup::Prometheus, _) => ("prometheus", "only Prometheus"),
            Self::Picket(Setup::Shelf, _) => ("shelf", "shelf"),
            Self::RuleOfThumb { .. } => ("rollback_or_restart", "roll back or restart"),
            Self::Nothing { .. } => ("nothing", "do nothing"),
        }
    }
}

type Scores = BTreeMap<Contender, Vec<Judgement>>;

#[derive(Default)]
pub struct Report(pub BTreeMap<Part, Scores>);

/// Counts the faults whose first offer in a variant is not that of the plain replay.
fn changed_first_offers(contender: Contender, scores: &Scores) -> Option<usize> {
    let Contender::Picket(setup, Some(_)) = contender else {
        return None;
    };
    let plain = scores.get(&Contender::Picket(setup, None))?;
    let has_changed = |own: &&Judgement| {
        let mut plain = plain.iter().filter(|one| !one.is_harmless);
        plain.any(|one| one.name == own.name && one.first_offer != own.first_offer)
    };
    Some(scores.get(&contender)?.iter().filter(has_changed).count())
}

fn totals(contender: Contender, scores: &Scores) -> Map<String, Value> {
    let all = scores.get(&contender).map_or(&[][..], Vec::as_slice);
    let faults = || all.iter().filter(|one| !one.is_harmless);
    let count = |holds: fn(&Judgement) -> bool| json!(faults().filter(|one| holds(one)).count());
    let sum = |of: fn(&Judgement) -> usize| json!(all.iter().map(of).sum::<usize>());
    let grades = |holds: fn(&Grade) -> bool| {
        let count = all
            .iter()
            .flat_map(|one| &one.grades)
            .filter(|one| holds(one))
            .count();
        json!(matches!(contender, Contender::Picket(..)).then_some(count))
    };
    let median = |of: fn(&Judgement) -> Option<i64>| {
        let mut seconds: Vec<_> = faults().filter_map(of).collect();
        seconds.sort_unstable();
        json!(seconds.get(seconds.len() / 2))
    };
    let rows = [
        ("faults", count(|_| true)),
        (
            "harmless_events",
            sum(|one| (one.is_harmless && !one.is_bystander).into()),
        ),
        ("noticed", count(|one| one.noticed_s.is_some())),
        ("right_place", count(|one| one.is_right_place)),
        ("true_explanation", count(|one| one.is_explained)),
        (
            "right_first_offer",
            count(|one| one.right_offer_s.is_some()),
        ),
        (
            "changed_first_offers",
            json!(changed_first_offers(contender, scores)),
        ),
        ("false_blame", count(|one| one.false_blame.is_some())),
        ("solved", count(|one| one.is_solved)),
        (
            "repaired",
            count(|one| one.is_solved && one.right_offer_s.is_some()),
        ),
        ("offers", sum(|one| one.offers)),
        ("needless_offers", sum(|one| one.needless_offers)),
        ("harmful_offers", sum(|one| one.harmful_offers)),
        (
            "unapproved_on_innocent",
            sum(|one| one.unapproved_on_innocent),
        ),
        ("unannounced_erasures", sum(|one| one.unannounced_erasures)),
        ("pages", sum(|one| one.pages)),
        ("faults_with_several_pages", count(|one| one.pages > 1)),
        (
            "pages_with_false_blame",
            sum(|one| one.pages_with_false_blame),
        ),
        ("false_pages", sum(|one| one.false_pages)),
        ("false_statements", sum(|one| one.false_statements.len())),
        ("paged_or_repaired", count(|one| one.is_paged_or_repaired)),
        (
            "harmless_with_page_or_offer",
            sum(|one| (one.is_harmless && one.pages + one.false_pages + one.offers > 0).into()),
        ),
        ("own_incidents", sum(|one| one.own_incidents)),
        (
            "faults_with_one_incident",
            count(|one| one.own_incidents == 1),
        ),
        ("right_remedies", grades(|one| one.helps)),
        ("remedies", grades(|_| true)),
        ("true_grades", grades(Grade::is_true)),
        ("wrong_grades", grades(Grade::is_wrong)),
        (
            "right_remedies_recovered",
            grades(|one| one.helps && one.is_true()),
        ),
        ("median_seconds_to_notice", median(|one| one.noticed_s)),
        (
            "median_seconds_to_first_page",
            median(|one| one.first_page_s),
        ),
        (
            "median_seconds_to_right_offer",
            median(|one| one.right_offer_s),
        ),
    ];
    let ends_early = contender.variant().is_some_and(Variant::ends_early);
    let is_known = |key: &str| !ends_early || EARLY_TOTALS.contains(&key);
    rows.into_iter()
        .map(|(key, value)| (key.to_owned(), json!(is_known(key).then_some(value))))
        .collect()
}

fn cases(contender: Contender, all: &[Judgement]) -> Value {
    if !contender.variant().is_some_and(Variant::ends_early) {
        return json!(all);
    }
    let faults = all.iter().filter(|one| !one.is_harmless).map(|one| {
        let whole = json!(one);
        let fields = EARLY_FIELDS.map(|key| (key.to_owned(), whole[key].clone()));
        Value::Object(fields.into_iter().collect())
    });
    Value::Array(faults.collect())
}

fn row_of(one: &Judgement) -> Vec<String> {
    let yes = |holds: bool| if holds { "yes" } else { "-" }.to_owned();
    let text = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let grade = |helps: bool| {
        let grade = one.grades.iter().find(|grade| grade.helps == helps)?;
        Some(
            grade
                .outcome
                .as_ref()
                .map_or("none", |outcome| outcome.as_str())
                .to_owned(),
        )
    };
    vec![
        one.name.clone(),
        match (one.is_bystander, one.is_harmless) {
            (true, _) => "bystander".to_owned(),
            (_, true) => "harmless".to_owned(),
            _ => yes(one.is_solved),
        },
        text(one.noticed_s.map(|s| format!("{s} s"))),
        text(one.place.clone()),
        yes(one.is_explained),
        yes(one.false_blame.is_some()),
        text(one.first_offer.clone()),
        one.needless_offers.to_string(),
        (one.pages + one.false_pages).to_string(),
        text(one.first_page_s.map(|s| format!("{s} s"))),
        yes(one.is_paged_or_repaired),
        one.own_incidents.to_string(),
        text(grade(false)),
        text(grade(true)),
    ]
}

pub fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &Vec<String>| {
        let cells = row
            .iter()
            .enumerate()
            .map(|(n, cell)| format!("{cell:0$}", width(n)));
        Vec::from_iter(cells).join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

fn table_of_totals(
    title: &str,
    contenders: &Scores,
    is_shown: impl Fn(Contender) -> bool,
) -> String {
    let keys = totals(Contender::Nothing { is_shelf: false }, contenders).into_iter();
    let mut rows = vec![vec![title.to_owned()]];
    rows.extend(keys.map(|(key, _)| vec![key.replace('_', " ")]));
    for contender in contenders.keys().copied().filter(|one| is_shown(*one)) {
        let (_, heading) = contender
            .variant()
            .map_or(contender.names(), Variant::names);
        rows[0].push(heading.to_owned());
        for (row, value) in rows[1..]
            .iter_mut()
            .zip(totals(contender, contenders).values())
        {
            row.push(value.as_i64().map_or("-".to_owned(), |n| n.to_string()));
        }
    }
    table(&rows)
}

const fn shows_cases(part: Part, contender: Contender) -> bool {
    !matches!(part, Part::Sealed) && matches!(contender, Contender::Picket(..))
}

impl Report {
    pub fn json(&self) -> Value {
        let mut json = json!({});
        for (&part, contenders) in &self.0 {
            for (&contender, all) in contenders {
                let own = &mut json[contender.key()][part.name()];
                *own = totals(contender, contenders).into();
                if shows_cases(part, contender) {
                    own["cases"] = cases(contender, all);
                }
            }
        }
        json
    }

    pub fn text(&self) -> String {
        const COLUMNS: &str = "solved,noticed,place,explained,false blame,first offer,needless,\
             pages,first page,paged or repaired,incidents,useless remedy,right remedy";
        let mut tables = Vec::new();
        for (&part, contenders) in &self.0 {
            for (&contender, all) in contenders {
                if shows_cases(part, contender) && contender.variant().is_none() {
                    let head = [contender.names().1].into_iter().chain(COLUMNS.split(','));
                    let mut rows = vec![head.map(str::to_owned).collect()];
                    rows.extend(all.iter().map(row_of));
                    let mut text = table(&rows);
                    for case in all {
                        let claims = case.false_statements.iter();
                        text.extend(
                            claims
                                .map(|claim| format!("false statement in {} {claim}\n", case.name)),
                        );
                    }
                    tables.push(text);
                }
            }
            let is_plain = |one: Contender| one.variant().is_none();
            for is_shelf in [false, true] {
                let is_own = |one: Contender| is_plain(one) && one.is_shelf() == is_shelf;
                if contenders.keys().copied().any(is_own) {
                    tables.push(table_of_totals(part.name(), contenders, is_own));
                }
            }
            for setup in [Setup::Otel, Setup::Prometheus, Setup::Shelf] {
                let is_own =
                    |one: Contender| matches!(one, Contender::Picket(own, _) if own == setup);
                if contenders.keys().any(|&one| is_own(one) && !is_plain(one)) {
                    tables.push(table_of_totals(part.name(), contenders, is_own));
                }
            }
        }
        tables.join("\n")
    }
}
