//! Sets fields of many workloads in one application with a few renderings. One shows where each value is
//! written, and one proves all edits together.

use super::candidates::{Place, marked_place};
use super::difference::{differences, differing_fields, is_derived};
use super::locate::Found;
use super::search::{Search, has_other_charts, object_in, reached, with_fields};
use crate::pointer::{FieldsByPointer, value_at};
use crate::render::{Edits, Key, Level, Workspace};
use std::collections::BTreeMap;

/// Edits that give some workloads their fields, and change nothing else.
#[derive(Default)]
pub(crate) struct Proven {
    pub keys: Vec<Key>,
    pub edits: Edits,
    pub notes: Vec<String>,
}

/// How one workload may get its fields.
struct Guess<'a> {
    key: &'a Key,
    fields: &'a FieldsByPointer,
    /// Values that only this workload reads.
    places: Vec<Place>,
    /// The fields without such a value.
    rest: FieldsByPointer,
    /// Where those go: 0 for the workload's own manifests, and then each form of patch.
    way: usize,
}

/// Finds the edits of the workloads that have an obvious one. The others need a search of their own.
pub(crate) fn plan_together(
    workspace: &mut Workspace,
    found: Found,
    wanted: &[(&Key, &FieldsByPointer)],
) -> Option<Proven> {
    let mut search = Search::new(workspace, found.app, found.levels);
    let mut guesses = search.guess(wanted)?;
    let (edits, after) = loop {
        let edits = search.write_all(&mut guesses)?;
        let after = search.render_with(&edits).ok()?;
        let mut are_right = true;
        guesses.retain_mut(|guess| {
            let expected = with_fields(search.object(guess.key), guess.fields);
            let wrong = differing_fields(&expected, object_in(&after, guess.key), "");
            if wrong.iter().all(|pointer| is_derived(pointer)) {
                return true;
            }
            are_right = false;
            guess.way += 1;
            !guess.rest.is_empty()
        });
        if are_right {
            break (edits, after);
        }
    };
    let changes = Vec::from_iter(guesses.iter().map(|guess| (guess.key, guess.fields)));
    search.check(&changes, &after, &edits).ok()?;
    let keys = Vec::from_iter(guesses.iter().map(|guess| guess.key.clone()));
    // Such effects need a note that names the edit which has them.
    let restarts_others = differences(&search.levels, &after)
        .iter()
        .any(|difference| {
            difference.pointer.starts_with("/spec/template") && !keys.contains(&difference.key)
        });
    (!restarts_others && !has_other_charts(&search.levels, &after)).then(|| Proven {
        keys,
        edits,
        notes: search.range_warnings(),
    })
}

/// Counts the fields that each marker has reached.
fn count_readers(before: &[Level], probed: &[Level]) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for difference in differences(before, probed) {
        let field = value_at(object_in(probed, &difference.key), &difference.pointer);
        if let Some(place) = marked_place(field) {
            *counts.entry(place).or_default() += 1;
        }
    }
    counts
}

impl Search<'_> {
    fn guess<'a>(&mut self, wanted: &[(&'a Key, &'a FieldsByPointer)]) -> Option<Vec<Guess<'a>>> {
        let (texts, mut guesses, mut all) = (self.texts(), Vec::new(), BTreeMap::new());
        for &(key, fields) in wanted {
            let (done, mut rest) = (reached(self.object(key), fields), fields.clone());
            rest.retain(|pointer, _| !done.contains_key(pointer));
            for (pointer, value) in &rest {
                let places = self.places(&texts, key, pointer, value).into_iter();
                all.extend(places.map(|place| ((place.path.clone(), place.range.start), place)));
            }
            guesses.extend((!rest.is_empty()).then_some(Guess {
                key,
                fields,
                places: Vec::new(),
                rest,
                way: 0,
            }));
        }
        let mut all = Vec::from_iter(all.into_values());
        let probed = self.probe(&mut all).ok()?;
        let readers = count_readers(&self.levels, &probed);
        for guess in &mut guesses {
            guess.rest.retain(|pointer, value| {
                let marked = marked_place(value_at(object_in(&probed, guess.key), pointer))
                    .filter(|n| readers.get(n) == Some(&1))
                    .and_then(|n| all.get(n))
                    .filter(|place| !self.is_last_resort(&place.path));
                let own = marked.and_then(|marked| {
                    let mut places = self.places(&texts, guess.key, pointer, value).into_iter();
                    places.find(|place| place.path == marked.path && place.range == marked.range)
                });
                let is_left = own.is_none();
                guess.places.extend(own);
                is_left
            });
        }
        Some(guesses)
    }

    /// Returns the edits of all guesses, and drops the guesses that have no way left.
    fn write_all(&mut self, guesses: &mut Vec<Guess<'_>>) -> Option<Edits> {
        while !guesses.is_empty() {
            let mut places = Vec::from_iter(guesses.iter().flat_map(|guess| guess.places.clone()));
            self.edits = self.replace(&mut places);
            let count = guesses.len();
            guesses.retain_mut(|guess| self.write_rest(guess));
            let edits = std::mem::take(&mut self.edits);
            if guesses.len() == count {
                return Some(edits);
            }
        }
        None
    }

    fn write_rest(&mut self, guess: &mut Guess<'_>) -> bool {
        let last = self.levels.len() - 1;
        if guess.way == 0 {
            let before = self.edits.clone();
            let is_written = guess.rest.iter().all(|(pointer, value)| {
                let candidates = self.in_manifests(last, guess.key, pointer, value);
                self.write_nth(candidates, 0)
            });
            if is_written {
                return true;
            }
            self.edits = before;
            guess.way = 1;
        }
        let candidates = self.patches(last, guess.key, &guess.rest);
        self.write_nth(candidates, guess.way - 1)
    }

    /// Takes one of the candidates that edit only the application's own files.
    fn write_nth(&mut self, candidates: Vec<Edits>, n: usize) -> bool {
        let is_own = |edits: &Edits| !edits.keys().any(|path| self.is_last_resort(path));
        let Some(edits) = candidates.into_iter().filter(is_own).nth(n) else {
            return false;
        };
        self.edits.extend(edits);
        true
    }
}
