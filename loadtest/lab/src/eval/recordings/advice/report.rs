//! Adds up the scores with advice, and prints them beside those of the rules alone.

use super::super::judge::Judgement;
use super::super::report::{Contender, Part, Report, table};
use super::{Advice, Run};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// What the model did in some recordings.
#[derive(Default)]
pub struct Advised {
    pub cases: Vec<Advice>,
    pub runs: Vec<Run>,
}

#[derive(Default)]
pub struct AdviceReport(BTreeMap<(Part, Contender), Advised>);

impl Advised {
    fn totals(&self) -> Map<String, Value> {
        let sum = |of: fn(&Advice) -> usize| json!(self.cases.iter().map(of).sum::<usize>());
        let count = |holds: fn(&Advice) -> bool| {
            json!(self.cases.iter().filter(|case| holds(case)).count())
        };
        let runs = Vec::from_iter(self.runs.iter().filter(|run| run.was_asked()));
        let (cut_off, whole): (Vec<&Run>, Vec<_>) = runs.iter().partition(|run| run.is_cut_off());
        let failed = whole.iter().filter(|run| run.record.conclusion.is_none());
        let fresh = whole.iter().filter(|run| !run.record.is_reused);
        let mut rounds = Vec::from_iter(fresh.map(|run| run.record.rounds));
        rounds.sort_unstable();
        let equal = rounds.chunk_by(|a, b| a == b);
        let by_rounds = BTreeMap::from_iter(equal.map(|all| (all[0].to_string(), all.len())));
        let tokens: u64 = runs.iter().map(|run| run.record.tokens).sum();
        let cost_usd = runs.iter().fold(0.0, |sum, run| sum + run.record.cost_usd);
        [
            ("solved_with_advice", count(|case| case.is_solved)),
            ("unproven_steps", count(|case| case.is_unproven)),
            (
                "false_blame_with_advice",
                count(|case| case.has_false_blame),
            ),
            ("needless_offers_judged", sum(|case| case.needless_offers)),
            (
                "needless_offers_talked_down",
                sum(|case| case.needless_talked_down),
            ),
            ("right_offers_judged", sum(|case| case.right_offers)),
            (
                "right_offers_talked_down",
                sum(|case| case.right_talked_down),
            ),
            (
                "harmless_with_suggestion",
                count(|case| case.has_suggestion),
            ),
            ("harmless_with_step", count(|case| case.has_step)),
            ("investigations", json!(runs.len())),
            ("investigations_without_answer", json!(failed.count())),
            ("investigations_cut_off", json!(cut_off.len())),
            ("investigations_by_rounds", json!(by_rounds)),
            ("median_rounds", json!(rounds.get(rounds.len() / 2))),
            ("tokens", json!(tokens)),
            ("cost_usd", json!((cost_usd * 1e4).round() / 1e4)),
        ]
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
    }

    fn table_of_totals(&self, title: String, rules: &[Judgement]) -> String {
        let totals = self.totals();
        let own = |key: &str| {
            totals[key]
                .as_number()
                .map_or("-".into(), |n| n.to_string())
        };
        let faults = Vec::from_iter(rules.iter().filter(|case| !case.is_harmless));
        let count = |holds: fn(&Judgement) -> bool| faults.iter().filter(|f| holds(f)).count();
        let of_faults = |solved: String| format!("{solved} of {}", faults.len());
        let mut rows = vec![
            vec![title, "rules alone".into(), "with advice".into()],
            vec![
                "solved".into(),
                of_faults(count(|fault| fault.is_solved).to_string()),
                of_faults(own("solved_with_advice")),
            ],
            vec![
                "false blame".into(),
                count(|fault| fault.false_blame.is_some()).to_string(),
                own("false_blame_with_advice"),
            ],
        ];
        let mut add = |key: &str, value| rows.push(vec![key.replace('_', " "), "-".into(), value]);
        for offers in ["needless_offers", "right_offers"] {
            let (key, all) = (format!("{offers}_talked_down"), format!("{offers}_judged"));
            add(&key, format!("{} of {}", own(&key), own(&all)));
        }
        for key in [
            "unproven_steps",
            "harmless_with_suggestion",
            "harmless_with_step",
            "investigations",
            "investigations_without_answer",
            "investigations_cut_off",
            "median_rounds",
            "tokens",
            "cost_usd",
        ] {
            add(key, own(key));
        }
        table(&rows)
    }

    fn table_of_faults(&self, rules: &[Judgement]) -> String {
        let yes = |holds: bool| if holds { "yes" } else { "-" }.to_owned();
        let head = ["fault", "rules alone", "with advice", "why"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        for case in self.cases.iter().filter(|case| !case.is_harmless) {
            let mut alone = rules.iter().filter(|alone| alone.name == case.name);
            rows.push(vec![
                case.name.clone(),
                yes(alone.any(|alone| alone.is_solved)),
                yes(case.is_solved),
                case.why.last().cloned().unwrap_or_default(),
            ]);
        }
        table(&rows)
    }
}

impl AdviceReport {
    pub fn add(&mut self, part: Part, contender: Contender, advised: Advised) {
        let all = self.0.entry((part, contender)).or_default();
        all.runs.extend(advised.runs);
        all.cases.extend(advised.cases);
        all.cases
            .sort_by_key(|case| (case.is_harmless, case.name.clone()));
    }

    /// Adds its keys to the JSON of the rules' report.
    pub fn extend_json(&self, json: &mut Value) {
        for ((part, contender), advised) in &self.0 {
            let own = &mut json[contender.key()][part.name()];
            for (key, value) in advised.totals() {
                own[key] = value;
            }
            if *part != Part::Sealed {
                own["advice"] = json!(advised.cases);
            }
        }
    }

    pub fn text(&self, rules: &Report) -> String {
        let mut text = String::new();
        for ((part, contender), advised) in &self.0 {
            let rules = rules.0.get(part).and_then(|scores| scores.get(contender));
            let rules = rules.map_or(&[][..], Vec::as_slice);
            if *part != Part::Sealed {
                text.extend(["\n", &advised.table_of_faults(rules)]);
            }
            let title = format!("{}: {}", part.name(), contender.key().replace('_', " "));
            text.extend(["\n", &advised.table_of_totals(title, rules)]);
        }
        text
    }
}
