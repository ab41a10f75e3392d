//! Decides which new findings people are told about.

use super::book::FindingBook;
use picket_core::finding::Finding;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::pages::Notice;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A path that replaces a worse one, or returns within this time, is no news.
const MEMORY_MS: i64 = 2 * 3_600_000;

#[derive(Default)]
pub(crate) struct News {
    /// The checks whose earlier result is known. The very first only shows what was there before.
    pub has_run: BTreeSet<&'static str>,
    /// The step takes these at its end.
    pub unsent: Vec<Notice>,
}

impl News {
    /// Queues one notice for the candidates that the book does not know yet.
    pub(super) fn note<'a>(
        &mut self,
        (cluster, check): (&ClusterName, &'static str),
        candidates: impl Iterator<Item = &'a Finding>,
        book: &FindingBook,
        now: Timestamp,
    ) {
        if self.has_run.insert(check) {
            return;
        }
        let is_recent =
            |r: &&FindingRecord| r.gone_at.is_none_or(|at| now.since_ms(at) < MEMORY_MS);
        let recent_paths = book
            .records()
            .filter(|r| !r.finding.chain.is_empty())
            .filter(is_recent);
        let recent_paths: Vec<_> = recent_paths.map(|record| &record.finding).collect();
        let is_new = |new: &&Finding| {
            let covers = |old: &&Finding| old.subject == new.subject && old.rank >= new.rank;
            !new.is_set_apart()
                && !book.is_open(&new.id, now)
                && !book.is_accepted(&new.id, now)
                && !recent_paths.iter().any(covers)
        };
        let new: Vec<_> = candidates.filter(is_new).collect();
        let Some(Finding {
            id,
            subject,
            summary,
            ..
        }) = new.iter().min_by_key(|one| one.order())
        else {
            return;
        };
        let more = match new.len() - 1 {
            0 => String::new(),
            count => format!(", and {count} more"),
        };
        let place = match Vec::from_iter(subject.splitn(3, '/'))[..] {
            [namespace, kind, name] => {
                ServiceId::of_workload(cluster.clone(), namespace, kind, name)
            }
            _ => ServiceId::new(cluster.clone(), "", ""),
        };
        self.unsent.push(Notice {
            place,
            severity: Severity::Four,
            key: format!("{id}|{}", now.0),
            text: format!("New after a rollout, at {cluster}/{subject}: {summary}{more} (Next: picket finding show {id})"),
        });
    }
}
