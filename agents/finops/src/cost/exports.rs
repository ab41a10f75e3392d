//! Finds the charges that several files of a bill repeat. Providers export a month again every day,
//! and people copy and unpack files.

use picket_core::time::DAY_MS;
use std::collections::{BTreeMap, BTreeSet};

/// The size of the sample of a day's charges. It finds one copied part among 50.
const SAMPLE_MAX: usize = 256;

/// What tells the charges of one file from those of another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Charges {
    /// By the number of the day: the number of rows, and the smallest hashes of their identities.
    days: BTreeMap<i64, (u64, BTreeSet<u64>)>,
    /// The sum of the hashes of the whole rows.
    content: u64,
    last_start_ms: i64,
}

impl Charges {
    pub(super) fn add(&mut self, start_ms: i64, identity: u64, content: u64) {
        let (rows, sample) = self.days.entry(start_ms.div_euclid(DAY_MS)).or_default();
        *rows += 1;
        keep_smallest(sample, identity);
        self.content = self.content.wrapping_add(content);
        self.last_start_ms = self.last_start_ms.max(start_ms);
    }
}

fn keep_smallest(sample: &mut BTreeSet<u64>, hash: u64) {
    if sample.len() < SAMPLE_MAX || sample.last() > Some(&hash) {
        sample.insert(hash);
    }
    if sample.len() > SAMPLE_MAX {
        sample.pop_last();
    }
}

/// Returns true if most charges of the smaller side are on the other side too.
fn overlap(a: &BTreeSet<u64>, b: &BTreeSet<u64>) -> bool {
    let full = [a, b]
        .into_iter()
        .filter(|sample| sample.len() == SAMPLE_MAX);
    let limit = full
        .filter_map(|sample| sample.last().copied())
        .min()
        .unwrap_or(u64::MAX);
    let (common, fewest) = (
        a.intersection(b).count(),
        a.range(..=limit).count().min(b.range(..=limit).count()),
    );
    common > 0 && 2 * common >= fewest
}

/// One file of a bill.
#[derive(Clone, Debug, Default)]
pub struct Export {
    /// The same for the parts of one export, which never repeat each other.
    pub run: String,
    /// The folder of a billing period, if it has one folder for each run.
    pub period: Option<String>,
    /// When the provider has made it, as digits; empty if that is unknown.
    pub made_at: String,
    pub modified_s: u64,
    pub charges: Charges,
}

/// The days of a file that do not count, and the file that has them too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repeated {
    pub days: BTreeSet<i64>,
    pub by: usize,
}

/// Returns what to leave out, by the position of the file. Of two exports, the later one counts.
#[must_use]
pub fn find_repeats(files: &[Export]) -> BTreeMap<usize, Repeated> {
    let (mut repeats, mut contents) = (BTreeMap::<usize, Repeated>::new(), BTreeMap::new());
    let mut runs = BTreeMap::<&str, Vec<usize>>::new();
    for (at, file) in files.iter().enumerate() {
        runs.entry(&file.run).or_default().push(at);
    }
    let mut runs = Vec::from_iter(runs.into_values());
    runs.sort_by_cached_key(|parts| {
        let charges = || parts.iter().map(|at| &files[*at].charges);
        let rows: u64 = charges()
            .flat_map(|one| one.days.values())
            .map(|(rows, _)| rows)
            .sum();
        let (first, last_start_ms) = (
            &files[parts[0]],
            charges().map(|one| one.last_start_ms).max(),
        );
        std::cmp::Reverse((
            &first.made_at,
            last_start_ms,
            rows,
            first.modified_s,
            parts[0],
        ))
    });
    let mut counted = BTreeMap::<i64, Vec<(usize, BTreeSet<u64>)>>::new();
    let mut periods = BTreeMap::new();
    for parts in runs {
        let newest = files[parts[0]]
            .period
            .as_ref()
            .map(|period| *periods.entry(period).or_insert(parts[0]));
        let mut samples = BTreeMap::<i64, BTreeSet<u64>>::new();
        for &at in &parts {
            let charges = &files[at].charges;
            let original = newest.filter(|newest| *newest != parts[0]);
            match original.unwrap_or_else(|| *contents.entry(charges.content).or_insert(at)) {
                by if by != at && !charges.days.is_empty() => {
                    let days = charges.days.keys().copied().collect();
                    repeats.insert(at, Repeated { days, by });
                }
                _ => charges.days.iter().for_each(|(day, (_, sample))| {
                    sample
                        .iter()
                        .for_each(|hash| keep_smallest(samples.entry(*day).or_default(), *hash));
                }),
            }
        }
        for (day, sample) in samples {
            let others = counted.entry(day).or_default();
            let Some((by, _)) = others.iter().find(|(_, other)| overlap(&sample, other)) else {
                others.push((parts[0], sample));
                continue;
            };
            for at in parts
                .iter()
                .filter(|at| files[**at].charges.days.contains_key(&day))
            {
                let repeated = repeats.entry(*at).or_default();
                repeated.days.insert(day);
                repeated.by = *by;
            }
        }
    }
    repeats
}
