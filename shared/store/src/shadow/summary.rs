//! The statistics of the shadow report. Each lists the ledger entries that it was computed from.

use super::{ActualOutcome, NOT_KNOWN, ShadowedAction, format_duration};
use picket_core::ids::{AgentKind, EntryId};
use picket_core::time::Timestamp;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The quantile of the normal distribution for a two-sided interval of 95 %.
const Z_SCORE_95: f64 = 1.959_964;

/// Statistics on the actions that one agent would have taken. A value is `None` if it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct AgentSummary {
    pub acts: u64,
    /// Number of actions for which a user made the same change.
    pub same: u64,
    /// Number of actions for which a user made a different change.
    pub other: u64,
    /// Number of actions for which no manual change was observed.
    pub not_known: u64,
    /// Share of incidents in which the agent was right, among those where that is known.
    pub precision: Option<Statistic>,
    /// The 95 % Wilson score interval of the precision.
    pub precision_interval: Option<(f64, f64)>,
    /// How much earlier the agent would have made the changes that users made manually.
    pub time_saved_s: Option<Statistic>,
    /// Sum of the newest estimated saving for each workload, excluding actions where the agent is
    /// known to be wrong.
    pub monthly_saving_usd: Option<Statistic>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Statistic {
    pub value: f64,
    pub entries: Vec<EntryContribution>,
}

/// The value that one ledger entry contributes to a statistic.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct EntryContribution {
    pub id: EntryId,
    pub at: Timestamp,
    pub value: f64,
}

/// Sums the values that `term` returns. If several actions have the same key, only the first
/// counts.
fn sum_first_per_key<'a, K: Ord>(
    acts: &[&'a ShadowedAction],
    term: impl Fn(&'a ShadowedAction) -> Option<(K, f64)>,
) -> Option<Statistic> {
    let mut keys = BTreeSet::new();
    let entries = acts.iter().filter_map(|act| {
        let (key, value) = term(act)?;
        keys.insert(key).then(|| EntryContribution {
            id: act.id.clone(),
            at: act.at,
            value,
        })
    });
    let entries: Vec<_> = entries.collect();
    let value = entries.iter().map(|term| term.value).sum();
    (!entries.is_empty()).then_some(Statistic { value, entries })
}

fn wilson_interval(precision: &Statistic) -> (f64, f64) {
    let (share, n) = (precision.value, precision.entries.len() as f64);
    let centre = share * n + Z_SCORE_95 * Z_SCORE_95 / 2.0;
    let reach = Z_SCORE_95 * (share * (1.0 - share) * n + Z_SCORE_95 * Z_SCORE_95 / 4.0).sqrt();
    let bound = |count: f64| (count / (n + Z_SCORE_95 * Z_SCORE_95)).clamp(0.0, 1.0);
    (bound(centre - reach), bound(centre + reach))
}

impl AgentSummary {
    fn from_actions(mut acts: Vec<&ShadowedAction>) -> Self {
        acts.sort_by_key(|act| Reverse(act.at));
        let count = |wanted| {
            let agrees = acts.iter().map(|act| match act.instead {
                ActualOutcome::ChangedByPeople { agrees, .. } => Some(agrees),
                _ => None,
            });
            agrees.filter(|agrees| *agrees == wanted).count() as u64
        };
        let right = sum_first_per_key(&acts, |act| Some((&act.incident, act.was_right?.into())));
        let precision = right.map(|right| Statistic {
            value: right.value / right.entries.len() as f64,
            ..right
        });
        Self {
            acts: acts.len() as u64,
            same: count(Some(true)),
            other: count(Some(false)),
            not_known: count(None),
            precision_interval: precision.as_ref().map(wilson_interval),
            precision,
            time_saved_s: sum_first_per_key(&acts, |act| {
                let ms = act.sooner_ms?;
                Some(((&act.service, act.at.plus_ms(ms)), ms as f64 / 1_000.0))
            }),
            monthly_saving_usd: sum_first_per_key(&acts, |act| {
                let usd = act.monthly_saving_usd?;
                (act.was_right != Some(false)).then_some((&act.service, usd))
            }),
        }
    }

    /// Returns each statistic as text, with the ledger entries that it was computed from.
    #[must_use]
    pub fn describe_statistics(&self) -> [(String, &[EntryContribution]); 3] {
        [
            format_statistic("precision", self.precision.as_ref(), |figure| {
                let (low, high) = wilson_interval(figure);
                let [share, low, high] = [figure.value, low, high].map(|share| share * 100.0);
                format!("{share:.0} % (95 % interval: {low:.0} to {high:.0} %)")
            }),
            format_statistic("time saved", self.time_saved_s.as_ref(), |figure| {
                format_duration(figure.value as i64)
            }),
            format_statistic("money saved", self.monthly_saving_usd.as_ref(), |figure| {
                format!("{:.2} USD a month, estimated", figure.value)
            }),
        ]
    }
}

fn format_statistic<'a>(
    name: &str,
    figure: Option<&'a Statistic>,
    words: fn(&Statistic) -> String,
) -> (String, &'a [EntryContribution]) {
    match figure {
        Some(figure) => (format!("{name}: {}", words(figure)), &figure.entries),
        None => (format!("{name}: {NOT_KNOWN}"), &[]),
    }
}

/// Computes the statistics of each agent.
#[must_use]
pub fn summarize_by_agent(acts: &[ShadowedAction]) -> BTreeMap<AgentKind, AgentSummary> {
    let mut agents = BTreeMap::<_, Vec<_>>::new();
    for act in acts {
        agents.entry(act.agent).or_default().push(act);
    }
    agents
        .into_iter()
        .map(|(agent, acts)| (agent, AgentSummary::from_actions(acts)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::records::sample_stored_decision;

    fn sre_agent_statistic_texts(acts: &[ShadowedAction]) -> [String; 3] {
        summarize_by_agent(acts)[&AgentKind::Sre]
            .describe_statistics()
            .map(|(text, entries)| format!("{text} [{}]", entries.len()))
    }

    #[test]
    fn statistics_without_entries_are_unknown() {
        let lines =
            sre_agent_statistic_texts(&[ShadowedAction::from_decision(sample_stored_decision(1))]);
        assert!(lines.iter().all(|line| line.ends_with(": not known [0]")));
    }

    #[test]
    fn savings_exclude_repeated_and_wrong_actions() {
        let act = |n| ShadowedAction {
            was_right: Some(n < 8),
            // For the first two actions, a user made the same change manually in minute 11.
            sooner_ms: [660_000, 600_000, 300_000].get(n as usize).copied(),
            monthly_saving_usd: Some(n as f64),
            ..ShadowedAction::from_decision(sample_stored_decision(n))
        };
        let acts: Vec<_> = (0..10).chain([3]).map(act).collect();
        let expected = [
            "precision: 80 % (95 % interval: 49 to 94 %) [10]",
            "time saved: 15 min [2]",
            "money saved: 7.00 USD a month, estimated [1]",
        ];
        assert_eq!(sre_agent_statistic_texts(&acts), expected);
    }
}
