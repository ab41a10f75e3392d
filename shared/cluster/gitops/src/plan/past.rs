//! Renders an application as it was before earlier commits.

use super::ACTION_ID_POINTER;
use super::search::Search;
use crate::git::PastCommit;
use crate::render::{Edits, Level, Part};
use crate::trailer::parse_trailers;
use crate::yaml::EditResult;
use picket_core::outcome::Receipt;
use serde_json::Value;
use std::collections::BTreeSet;

/// Maximum number of earlier versions that are rendered.
const VERSIONS_MAX: usize = 50;
/// Maximum number of files that are brought back for one commit that deleted them.
const DELETED_FILES_MAX: usize = 50;

/// The application before a commit.
#[derive(Clone)]
pub(super) struct Version {
    pub commit: String,
    pub message: String,
    /// The files that have changed since, as they were.
    pub files: Edits,
    pub levels: Vec<Level>,
}

impl Version {
    /// Names the commit that ended this version.
    pub(super) fn name(&self) -> String {
        format!("commit {:.8}", self.commit)
    }
}

/// How far a search through the history has got.
pub(super) struct Walk {
    commits: std::vec::IntoIter<PastCommit>,
    /// The files that any version so far has read.
    watched: BTreeSet<String>,
    files: Edits,
    versions: usize,
}

impl Search<'_> {
    /// Returns the commits of the checkouts that the application reads, newest first.
    fn history(&self) -> Vec<PastCommit> {
        let (files, checkouts) = (self.files(), self.workspace.checkouts.iter());
        let read = checkouts.filter(|one| {
            files
                .iter()
                .any(|path| path.split('/').next() == Some(&one.folder))
        });
        let mut histories: Vec<_> = read
            .map(|one| self.workspace.history(&one.folder))
            .collect();
        let mut merged = Vec::new();
        histories.iter_mut().for_each(|one| one.reverse());
        while let Some(commit) = histories
            .iter_mut()
            .max_by_key(|one| one.last().map(|commit| commit.at_s))
            .and_then(Vec::pop)
        {
            merged.push(commit);
        }
        merged
    }

    pub(super) fn add_earlier_files<'c>(
        &self,
        earlier: &mut Edits,
        files: impl Iterator<Item = &'c (String, Option<String>)>,
    ) {
        for (path, blob) in files {
            match blob.as_ref().map(|id| self.workspace.blob(path, id)) {
                Some(None) => {}
                text => drop(earlier.insert(path.clone(), text.flatten())),
            }
        }
    }

    pub(super) fn walk_back(&self) -> Walk {
        Walk {
            commits: self.history().into_iter(),
            watched: self.files(),
            files: Edits::new(),
            versions: 0,
        }
    }

    /// Returns true if the application would read a file at this path without listing it.
    fn is_in_read_folder(&self, path: &str) -> bool {
        let mut parts = self.levels.iter().flat_map(|level| &level.parts);
        parts.any(|part| {
            let rest = path.strip_prefix(part.path());
            matches!(part, Part::Directory(..) | Part::Helm(_))
                && rest.is_some_and(|rest| rest.starts_with('/'))
        })
    }

    /// Renders the next older version of the application.
    pub(super) fn next_version(&mut self, walk: &mut Walk) -> EditResult<Option<Version>> {
        for commit in walk.commits.by_ref() {
            let (own, others): (Vec<_>, Vec<_>) = commit
                .files
                .iter()
                .partition(|(path, _)| walk.watched.contains(path));
            let is_deleted = |path: &str| self.workspace.resolve(path).is_none();
            let has_deleted_manifest = others
                .iter()
                .any(|(path, _)| self.is_in_read_folder(path) && is_deleted(path));
            if own.is_empty() && !has_deleted_manifest {
                continue;
            }
            walk.versions += 1;
            if walk.versions > VERSIONS_MAX {
                break;
            }
            let deleted = others.into_iter().filter(|(path, _)| is_deleted(path));
            self.add_earlier_files(
                &mut walk.files,
                own.into_iter().chain(deleted.take(DELETED_FILES_MAX)),
            );
            let levels = match self.render_with(&walk.files) {
                Ok(levels) => levels,
                // The controller could not deploy such a version either.
                Err(_) if self.workspace.was_rejected => continue,
                Err(why) => {
                    return Err(format!(
                        "the version before commit {:.8} cannot be rendered: {why}",
                        commit.id
                    ));
                }
            };
            let read = levels.iter().flat_map(|level| level.files.iter().cloned());
            walk.watched.extend(read);
            return Ok(Some(Version {
                commit: commit.id,
                message: commit.message,
                files: walk.files.clone(),
                levels,
            }));
        }
        Ok(None)
    }

    /// Renders the application as it was before these commits, which are the newest ones.
    pub(super) fn render_before(&mut self, commits: &[PastCommit]) -> EditResult<Vec<Level>> {
        let (mut files, mut read) = (Edits::new(), self.files());
        // An earlier version may read further files, which have changed too.
        loop {
            let changed = commits.iter().flat_map(|commit| &commit.files);
            let needed = changed
                .filter(|(path, _)| read.contains(path) || self.workspace.resolve(path).is_none());
            self.add_earlier_files(&mut files, needed);
            let (levels, known) = (self.render_with(&files)?, read.len());
            read.extend(levels.iter().flat_map(|level| level.files.iter().cloned()));
            if read.len() == known {
                return Ok(levels);
            }
        }
    }

    /// Returns the newest commits, ending with the receipt's. That must be Picket's last change of
    /// its objects [M5].
    pub(super) fn commits_since(&self, receipt: &Receipt) -> EditResult<Vec<PastCommit>> {
        let mut history = self.history();
        let at = history
            .iter()
            .position(|commit| commit.id == receipt.resource_version_after);
        let at = at.ok_or("the action's commit is not on the branch any more")?;
        let own = parse_trailers(&history[at].message);
        let stamp = receipt.after.get(ACTION_ID_POINTER);
        if own.action_id.is_none() || own.action_id.as_deref() != stamp.and_then(Value::as_str) {
            return Err("the action's commit does not have the receipt's stamp".to_owned());
        }
        let is_changed_again = history[..at]
            .iter()
            .flat_map(|later| parse_trailers(&later.message).targets)
            .any(|target| own.targets.contains(&target));
        if is_changed_again {
            return Err("another action has changed it since".to_owned());
        }
        history.truncate(at + 1);
        Ok(history)
    }
}
