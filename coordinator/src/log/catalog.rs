//! Index of the records on disk. The writer adds records once they are durable; readers look up
//! where they are.

use super::record;
use super::segment::{RecordLocation, Segment};
use crate::disk::Disk;
use crate::raft::{Entry, codec};
use bytes::Bytes;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The segment files, oldest first. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(super) struct SegmentCatalog(Arc<Mutex<Vec<Segment>>>);

/// What the caller of [`SegmentCatalog::next_truncate_step`] must do on disk.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TruncateStep {
    /// Nothing; the truncation is complete.
    Nothing,
    /// Remove this file, then call `next_truncate_step` again.
    File(PathBuf),
    /// Truncate this file to this length. This completes the truncation.
    Tail(PathBuf, u64),
}

/// A range of adjacent log records in one segment file, which is read with a single call.
#[derive(Debug, PartialEq, Eq)]
struct RecordExtent {
    path: PathBuf,
    first: u64,
    offset: u64,
    len_bytes: u64,
}

impl SegmentCatalog {
    pub(super) fn new(segments: Vec<Segment>) -> Self {
        Self(Arc::new(Mutex::new(segments)))
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Segment>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the path and length of the file being written.
    pub(super) fn last_file(&self) -> Option<(PathBuf, u64)> {
        self.lock().last().map(|s| (s.path.clone(), s.len_bytes))
    }

    /// Adds a new, empty file.
    pub(super) fn add_segment(&self, path: PathBuf) {
        self.lock().push(Segment {
            path,
            locations: Vec::new(),
            len_bytes: 0,
            torn_bytes: 0,
        });
    }

    /// Adds durable records to the last file.
    pub(super) fn add_records(&self, locations: Vec<RecordLocation>, len_bytes: u64) {
        if let Some(last) = self.lock().last_mut() {
            last.locations.extend(locations);
            last.len_bytes += len_bytes;
        }
    }

    /// Drops the last file's records with an index of `from` or higher from the catalog, and
    /// returns the matching change to make on disk. Call it until it returns `Nothing` or `Tail`.
    pub(super) fn next_truncate_step(&self, from: u64) -> TruncateStep {
        let mut segments = self.lock();
        let Some(last) = segments.last_mut() else {
            return TruncateStep::Nothing;
        };
        let keep = last.locations.partition_point(|p| p.index < from);
        if keep == 0 {
            return segments
                .pop()
                .map_or(TruncateStep::Nothing, |s| TruncateStep::File(s.path));
        }
        let Some(cut) = last.locations.get(keep).map(|p| p.offset) else {
            return TruncateStep::Nothing;
        };
        last.locations.truncate(keep);
        last.len_bytes = cut;
        TruncateStep::Tail(last.path.clone(), cut)
    }

    /// Removes the files that hold no record after `upto` from the catalog, and returns their paths
    /// for deletion.
    pub(super) fn purge_segments(&self, upto: u64) -> Vec<PathBuf> {
        let mut segments = self.lock();
        let gone = segments
            .iter()
            .take_while(|s| s.locations.last().is_none_or(|p| p.index <= upto))
            .count();
        segments.drain(..gone).map(|s| s.path).collect()
    }

    /// Returns the index of the last log entry that is synced to disk.
    pub(super) fn last_index(&self) -> Option<u64> {
        self.lock()
            .iter()
            .rev()
            .find_map(|s| s.locations.last())
            .map(|p| p.index)
    }

    /// Finds the records of `start..end`, up to `max_bytes` but at least one record.
    fn find_extents(&self, start: u64, end: u64, max_bytes: u64) -> Vec<RecordExtent> {
        let mut left = max_bytes;
        let mut found: Vec<RecordExtent> = Vec::new();
        for segment in self.lock().iter() {
            let locations = &segment.locations;
            let (from, to) = (
                locations.partition_point(|p| p.index < start),
                locations.partition_point(|p| p.index < end),
            );
            let Some(first) = locations.get(from).filter(|_| from < to) else {
                continue;
            };
            let end_of = |n: usize| locations.get(n).map_or(segment.len_bytes, |p| p.offset);
            let fits = (from..to)
                .take_while(|n| end_of(n + 1) - first.offset <= left)
                .count();
            // Return at least one record, even if it exceeds the limit.
            let taken = if fits == 0 && found.is_empty() {
                1
            } else {
                fits
            };
            if taken > 0 {
                let len_bytes = end_of(from + taken) - first.offset;
                left = left.saturating_sub(len_bytes);
                found.push(RecordExtent {
                    path: segment.path.clone(),
                    first: first.index,
                    offset: first.offset,
                    len_bytes,
                });
            }
            if from + taken < to {
                break;
            }
        }
        found
    }

    /// Reads the entries of `start..end` from disk, in order, up to `max_bytes` but at least one.
    /// Leaves out entries that were purged or truncated in the meantime.
    ///
    /// # Errors
    /// Returns an error if a record is damaged.
    pub(super) fn read_entries(
        &self,
        disk: &impl Disk,
        start: u64,
        end: u64,
        max_bytes: u64,
    ) -> io::Result<Vec<Entry>> {
        let extents = self.find_extents(start, end, max_bytes);
        match read_extents(disk, &extents) {
            Err(_) if self.find_extents(start, end, max_bytes) != extents => {
                self.read_entries(disk, start.max(self.first_index()), end, max_bytes)
            }
            result => result,
        }
    }

    fn first_index(&self) -> u64 {
        self.lock()
            .iter()
            .find_map(|s| s.locations.first())
            .map_or(u64::MAX, |p| p.index)
    }
}

fn read_extents(disk: &impl Disk, extents: &[RecordExtent]) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for extent in extents {
        let bytes = Bytes::from(disk.read_at(&extent.path, extent.offset, extent.len_bytes)?);
        let damaged = |at: usize, why: String| {
            let place = extent.offset + at as u64;
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{} is damaged at byte {place}: {why}",
                    extent.path.display()
                ),
            )
        };
        let (mut at, mut expected) = (0, extent.first);
        while at < bytes.len() {
            let found = record::decode(&bytes[at..]).map_err(|why| damaged(at, why.to_owned()))?;
            if found.index != expected {
                return Err(damaged(
                    at,
                    format!("found entry {}, expected entry {expected}", found.index),
                ));
            }
            let len = found.len_bytes();
            let payload = bytes.slice_ref(found.payload);
            entries.push(codec::decode_entry(payload).map_err(|e| damaged(at, e.to_string()))?);
            (at, expected) = (at + len, expected + 1);
        }
    }
    Ok(entries)
}
