//! Takes back lines of earlier commits, for a rollback or an undo.

use super::difference::{differing_fields, is_derived, is_mark};
use super::line_diff::operations;
use super::past::Version;
use super::search::{KIND, Search, has_other_charts, object_in, reached};
use super::{ACTION_ID_POINTER, LiveTarget};
use crate::git::PastCommit;
use crate::http::{array_at, text_at};
use crate::pointer::{FieldsByPointer, value_at, values_at};
use crate::render::{Edits, Key, Level};
use crate::trailer::parse_trailers;
use crate::yaml::EditResult;
use picket_core::action::RemediationKind;
use picket_core::kinds::restart::RESTARTED_AT_POINTER;
use picket_core::masking::TEMPLATE;
use picket_core::outcome::Receipt;
use serde_json::Value;
use similar::DiffOp;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of blocks of added lines whose deletion is rendered.
const BLOCKS_MAX: usize = 32;
/// Maximum number of an owner's changed fields that are tried one by one.
const OWNER_FIELDS_MAX: usize = 32;

/// Lines of a file, and the earlier lines in their place.
struct Hunk {
    path: String,
    lines: Range<usize>,
    /// `None` if the file did not exist.
    earlier: Option<String>,
}

fn lines_of(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

fn keys_of<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    lines
        .iter()
        .filter_map(|line| line.split(": ").next())
        .collect()
}

/// Neighbouring lines may belong to different workloads, so each changed line is a hunk.
fn hunks_of(path: &str, now: &str, earlier: Option<&str>) -> Vec<Hunk> {
    let hunk = |lines, earlier| Hunk {
        path: path.to_owned(),
        lines,
        earlier,
    };
    let Some(earlier) = earlier.map(lines_of) else {
        return vec![hunk(0..0, None)];
    };
    let mut hunks = Vec::new();
    let lines = lines_of(now);
    let (keys, earlier_keys) = (keys_of(&lines), keys_of(&earlier));
    // Comparing the keys separates a changed value from lines that were added beside it.
    let changes = operations(&lines, 0..lines.len(), &earlier, 0..earlier.len())
        .into_iter()
        .filter(|one| !matches!(one, DiffOp::Equal { .. }))
        .flat_map(|one| match one {
            DiffOp::Replace { .. } => {
                operations(&keys, one.old_range(), &earlier_keys, one.new_range())
            }
            _ => vec![one],
        });
    for change in changes {
        let (mut now, mut then) = (change.old_range(), change.new_range());
        while now.len() > 1 && then.len() > 1 {
            hunks.push(hunk(
                now.start..now.start + 1,
                Some(earlier[then.start].to_owned()),
            ));
            (now.start, then.start) = (now.start + 1, then.start + 1);
        }
        hunks.push(hunk(now, Some(earlier[then].concat())));
    }
    hunks
}

/// Returns the keys and list items that are a part of the added lines, each with the lines below it,
/// and whether it is one of several outermost items.
fn blocks_in(text: &str, added: &Range<usize>) -> Vec<(Range<usize>, bool)> {
    // An item may stand in the column of its list's key, so it counts as deeper.
    let depth_of = |line: &str| {
        let rest = line.trim_start();
        (!rest.is_empty() && !rest.starts_with('#'))
            .then(|| (line.len() - rest.len(), rest.starts_with("- ")))
    };
    let depths: Vec<_> = text.lines().map(depth_of).collect();
    let items = depths[added.clone()].iter().flatten().filter(|one| one.1);
    let outermost = items.clone().min();
    let has_several = items.filter(|one| Some(*one) == outermost).count() > 1;
    let blocks = added.clone().filter_map(|start| {
        let depth = depths[start]?;
        let last = (start + 1..depths.len())
            .filter(|n| depths[*n].is_some())
            .take_while(|n| depths[*n] > Some(depth))
            .last();
        let lines = start..last.unwrap_or(start) + 1;
        (lines.end <= added.end && lines != *added)
            .then_some((lines, has_several && outermost == Some(&depth)))
    });
    blocks.collect()
}

/// Compares only images, because the cluster adds defaults and containers to a template. An image
/// with a variable of Flux is unknown.
fn has_same_images(template: &Value, deployed: &Value) -> bool {
    ["/spec/containers", "/spec/initContainers"]
        .into_iter()
        .all(|list| {
            let is_deployed = |image: &str| {
                image.contains("${")
                    || array_at(deployed, list)
                        .iter()
                        .any(|one| one["image"] == image)
            };
            array_at(template, list)
                .iter()
                .all(|container| is_deployed(text_at(container, "/image")))
        })
}

impl Search<'_> {
    fn apply(&self, hunks: &[&Hunk]) -> Edits {
        let mut by_path: BTreeMap<&str, Vec<&Hunk>> = BTreeMap::new();
        hunks
            .iter()
            .for_each(|hunk| by_path.entry(&hunk.path).or_default().push(hunk));
        let edited = by_path.into_iter().map(|(path, hunks)| {
            let now = self.text(path).unwrap_or_default();
            let mut lines = lines_of(&now);
            for hunk in hunks.iter().rev() {
                lines.splice(hunk.lines.clone(), hunk.earlier.as_deref());
            }
            let exists = hunks.iter().all(|hunk| hunk.earlier.is_some());
            (path.to_owned(), exists.then(|| lines.concat()))
        });
        edited.collect()
    }

    fn gives(&mut self, key: &Key, fields: &FieldsByPointer, edits: &Edits) -> bool {
        self.render_with(edits)
            .is_ok_and(|levels| reached(object_in(&levels, key), fields) == *fields)
    }

    /// Gives the object the fields with a patch of its release, or of the source that names the
    /// chart's version. Other clusters that read the same manifest do not get the patch.
    fn override_release(&mut self, key: &Key, fields: &FieldsByPointer, earlier: &[Level]) -> bool {
        let Some(link) = self.app.links.last().cloned() else {
            return false;
        };
        let level = self.levels.len() - 2;
        let (now, then) = (self.levels[level].objects.clone(), &earlier[level].objects);
        now.iter().any(|(owner, now)| {
            let is_release = *owner == link && owner.kind != "Kustomization";
            (is_release || owner.kind == "OCIRepository")
                && then.get(owner).is_some_and(|then| {
                    let changed = differing_fields(&now["spec"], &then["spec"], "/spec");
                    (1..=OWNER_FIELDS_MAX).contains(&changed.len())
                        && self.patch_owner(key, fields, owner, values_at(then, changed.iter()))
                })
        })
    }

    /// Patches as few of the wanted fields into the owner as give the object its fields.
    fn patch_owner(
        &mut self,
        key: &Key,
        fields: &FieldsByPointer,
        owner: &Key,
        mut wanted: FieldsByPointer,
    ) -> bool {
        let level = self.levels.len() - 2;
        let patches = |this: &Self, wanted: &FieldsByPointer| {
            let mut found = this.patches(level, owner, wanted);
            found.extend(this.patches_in_owner(level, owner, wanted));
            found
        };
        for pointer in wanted.clone().keys() {
            let mut fewer = wanted.clone();
            fewer.remove(pointer);
            // The first two patches are one of each format.
            let mut ways = patches(self, &fewer).into_iter().take(2);
            if !fewer.is_empty() && ways.any(|edits| self.gives(key, fields, &edits)) {
                wanted = fewer;
            }
        }
        patches(self, &wanted)
            .iter()
            .any(|edits| self.attempt(key, fields, None, edits))
    }

    /// Takes back as few lines of these files as give the object the fields.
    pub(super) fn take_back(
        &mut self,
        key: &Key,
        fields: &FieldsByPointer,
        earlier: &Edits,
    ) -> bool {
        let changed = earlier
            .iter()
            .filter(|(path, text)| self.text(path) != **text);
        let hunks: Vec<_> = changed
            .flat_map(|(path, text)| {
                hunks_of(path, &self.text(path).unwrap_or_default(), text.as_deref())
            })
            .collect();
        let chosen = |needed: &[bool]| {
            hunks
                .iter()
                .zip(needed)
                .filter(|(_, is)| **is)
                .map(|(hunk, _)| hunk)
                .collect::<Vec<_>>()
        };
        let (mut needed, mut open) = (
            vec![true; hunks.len()],
            Vec::from_iter(Some(0..hunks.len())),
        );
        while let Some(range) = open.pop() {
            let mut without = needed.clone();
            without[range.clone()].fill(false);
            let edits = self.apply(&chosen(&without));
            if !edits.is_empty() && self.gives(key, fields, &edits) {
                needed = without;
            } else if range.len() > 1 {
                let middle = range.start + range.len() / 2;
                open.extend([range.start..middle, middle..range.end]);
            }
        }
        // A manifest without its `kind` renders no object either, so that line alone must not go.
        let ways = if fields.contains_key(KIND) {
            vec![self.apply(&chosen(&needed))]
        } else {
            self.ways_to_apply(&chosen(&needed))
        };
        ways.iter()
            .any(|edits| self.attempt(key, fields, None, edits))
    }

    /// Added lines form one hunk even if they hold several changes, so one block may stand for it.
    /// Large blocks come first, to leave no empty patch. One of several patches even precedes its
    /// hunk: its neighbour may have no effect yet, so `attempt` would not miss it.
    fn ways_to_apply(&self, hunks: &[&Hunk]) -> Vec<Edits> {
        let mut blocks = Vec::new();
        for (n, hunk) in hunks.iter().enumerate() {
            if hunk.earlier.as_deref() == Some("") {
                let found = blocks_in(&self.text(&hunk.path).unwrap_or_default(), &hunk.lines);
                blocks.extend(
                    found
                        .into_iter()
                        .map(|(lines, is_item)| (is_item, n, lines)),
                );
            }
        }
        blocks.sort_by_key(|(is_item, _, lines)| Reverse((*is_item, lines.len())));
        blocks.truncate(BLOCKS_MAX);
        let items = blocks.partition_point(|(is_item, ..)| *is_item);
        let mut ways = Vec::new();
        for (_, n, lines) in blocks {
            let block = Hunk {
                path: hunks[n].path.clone(),
                lines,
                earlier: Some(String::new()),
            };
            let mut narrowed: Vec<&Hunk> = hunks.to_vec();
            narrowed[n] = &block;
            ways.push(self.apply(&narrowed));
        }
        ways.insert(items, self.apply(hunks));
        ways
    }

    /// Finds the newest version with another pod template, and with the images of `revision`.
    /// Also returns the pointers at which its template differs.
    fn find_earlier(
        &mut self,
        key: &Key,
        revision: Option<&Value>,
    ) -> EditResult<(Version, Vec<String>)> {
        let (now, mut walk, mut is_newest) = (self.levels.clone(), self.walk_back(), true);
        while let Some(version) = self.next_version(&mut walk)? {
            let earlier = object_in(&version.levels, key);
            if earlier.is_null() {
                break;
            }
            let changed = self
                .real_differences(&now, &version.levels)
                .into_iter()
                .filter(|one| one.key == *key);
            let pointers: Vec<_> = changed
                .map(|one| one.pointer)
                .filter(|at| at.starts_with(TEMPLATE))
                .collect();
            if pointers.iter().all(|at| *at == RESTARTED_AT_POINTER) {
                continue;
            }
            let trailers = parse_trailers(&version.message);
            let is_rollback = trailers.act.as_deref() == Some(RemediationKind::Rollback.as_str())
                && trailers.undoes.is_none();
            if std::mem::take(&mut is_newest) && is_rollback {
                return Err(
                    "it was already rolled back, and the version before is the bad release"
                        .to_owned(),
                );
            }
            if revision.is_none_or(|one| has_same_images(value_at(earlier, TEMPLATE), one)) {
                return Ok((version, pointers));
            }
        }
        Err("the branch's history has no other pod template that fits the revision".to_owned())
    }

    /// Returns the changed fields, and a sentence that names the commit.
    pub(super) fn roll_back(
        &mut self,
        key: &Key,
        live: &LiveTarget,
    ) -> EditResult<(FieldsByPointer, String)> {
        if live.object.as_ref().is_some_and(|live| {
            !has_same_images(
                value_at(self.object(key), TEMPLATE),
                value_at(live, TEMPLATE),
            )
        }) {
            return Err("git has other images than the cluster: sync it first".to_owned());
        }
        let (version, pointers) = self.find_earlier(key, live.revision.as_ref())?;
        let name = version.name();
        let (files, levels) = (&version.files, &version.levels);
        let without = |is_left: fn(&str) -> bool| {
            values_at(
                object_in(levels, key),
                pointers.iter().filter(|at| !is_left(at)),
            )
        };
        let all = without(is_mark);
        let mut fields = without(|at| is_derived(at) || at == RESTARTED_AT_POINTER);
        let mut note = format!("This takes back its lines of {name}.");
        self.may_change_chart = true;
        if fields.is_empty() {
            fields = without(|_| false);
            if !has_other_charts(&self.levels, levels) || !self.take_back(key, &fields, files) {
                return Err(format!(
                    "{name} changed its configuration, but not its containers: revert that commit"
                ));
            }
        } else if all != fields && self.take_back(key, &all, files) {
            fields = all;
        } else if !self.take_back(key, &fields, files) {
            // The lines are shared, but an overlay can still override them.
            let obstacle = self.obstacle.take();
            if !self.override_release(key, &fields, levels) {
                self.set_fields(key, &fields).map_err(|why| {
                    format!("{name} made the release, but {}", obstacle.unwrap_or(why))
                })?;
            }
            note = format!(
                "This sets the values that it had before {name}, because Picket cannot take back only its lines of that commit."
            );
        }
        self.check_dependencies(key, &version)?;
        Ok((fields, note))
    }

    /// Fails if the workload's pods need an object that only the earlier version has.
    pub(super) fn check_dependencies(&self, key: &Key, earlier: &Version) -> EditResult<()> {
        let (template, last) = (
            value_at(self.object(key), TEMPLATE).to_string(),
            self.levels.len() - 1,
        );
        let mut gone = earlier.levels[last]
            .objects
            .keys()
            .filter(|one| !self.levels[last].objects.contains_key(one));
        let is_mountable = |one: &Key| {
            matches!(
                one.kind.as_str(),
                "ConfigMap" | "Secret" | "ServiceAccount" | "PersistentVolumeClaim"
            )
        };
        if let Some(gone) =
            gone.find(|one| is_mountable(one) && template.contains(&format!("\"{}\"", one.name)))
        {
            return Err(format!(
                "the earlier pods need {gone}, which git no longer has: revert {}",
                earlier.name()
            ));
        }
        Ok(())
    }

    /// Returns the receipt with the true values. `commits` ends with the action's own.
    fn unmask(
        &mut self,
        key: &Key,
        receipt: &Receipt,
        commits: &[PastCommit],
    ) -> EditResult<Receipt> {
        let pointers = receipt.masked_pointers();
        let before = self.render_before(commits)?;
        let after = self.render_before(&commits[..commits.len() - 1])?;
        let [before, after] =
            [before, after].map(|levels| values_at(object_in(&levels, key), &pointers));
        let found = receipt.unmasked(before, after);
        if found.shown_fields() != receipt.shown_fields() {
            return Err(format!(
                "the branch's history no longer gives the earlier values: revert commit {:.8} \
                 yourself",
                receipt.resource_version_after
            ));
        }
        Ok(found)
    }

    /// Restores the fields of an action, which must be Picket's last change of the object [M5].
    pub(super) fn undo(&mut self, key: &Key, receipt: &Receipt) -> EditResult<FieldsByPointer> {
        let commits = self.commits_since(receipt)?;
        let receipt = if receipt.is_masked() {
            self.unmask(key, receipt, &commits)?
        } else {
            receipt.clone()
        };
        let (mut before, mut after) = (receipt.before, receipt.after);
        for fields in [&mut before, &mut after] {
            fields.remove(ACTION_ID_POINTER);
        }
        let unchanged = reached(self.object(key), &after);
        if let Some(pointer) = after
            .keys()
            .find(|pointer| !unchanged.contains_key(*pointer))
        {
            return Err(format!("{pointer} was changed by another writer"));
        }
        if key.kind == "NetworkPolicy" {
            return Ok(before);
        }
        let mut files = Edits::new();
        self.add_earlier_files(&mut files, commits[commits.len() - 1].files.iter());
        self.may_change_chart = true;
        self.may_change_followers = true;
        if !self.take_back(key, &before, &files) {
            self.set_fields(key, &before)?;
        }
        Ok(before)
    }
}
