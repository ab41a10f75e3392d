//! The life cycle of one agent's findings in one cluster.

use picket_core::blind_spot::BlindSpot;
use picket_core::finding::Finding;
use picket_core::finding_record::{CheckCoverage, FindingAcceptance, FindingRecord, FindingState};
use picket_core::ids::{AgentKind, ClusterName, IncidentId};
use picket_core::saving::SavingProgress;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of findings that are not gone.
pub(super) const FINDINGS_MAX: usize = 30_000;
const GONE_FINDINGS_MAX: usize = 10_000;
/// By default, NATS accepts 1 MiB with the headers.
const PAGE_BYTES_MAX: usize = 1_000_000;
const SUMMARY_BYTES_MAX: usize = 500;
/// The limit for each list, fix and patch of a finding. It holds the names of thousands of nodes.
const DETAIL_BYTES_MAX: usize = 128_000;

/// The bus drops a topic after a week without a write, so all are written again after this time.
const REWRITE_INTERVAL_MS: i64 = 86_400_000;
/// How long a finding that is gone stays on the bus. The store keeps it longer.
const GONE_RETENTION_MS: i64 = 7 * 86_400_000;
/// How long a finding that is gone stays if its saving was applied, and so counts in the totals.
const APPLIED_RETENTION_MS: i64 = 90 * 86_400_000;

pub(super) struct FindingBook {
    records: BTreeMap<String, FindingRecord>,
    /// The checks that the agent has. Findings of other checks end.
    checks: BTreeSet<&'static str>,
    coverage: CheckCoverage,
    /// The number of findings of each check that did not fit.
    left_out: BTreeMap<String, usize>,
    unwritten_pages: BTreeSet<u8>,
    written_coverage: Option<CheckCoverage>,
    rewritten_at: Option<Timestamp>,
    /// Whether findings were added since the last [`Self::set_progress`].
    pub has_new: bool,
}

/// A value that the bus does not have yet.
pub(super) struct UnwrittenValue {
    pub topic: String,
    pub value: Vec<u8>,
    /// `None` for the coverage.
    page: Option<u8>,
}

impl FindingBook {
    pub fn new(cluster: &ClusterName, agent: AgentKind, checks: BTreeSet<&'static str>) -> Self {
        let not_run = |name: &&str| ((*name).to_owned(), "it has not run yet".to_owned());
        Self {
            records: BTreeMap::new(),
            coverage: CheckCoverage {
                cluster: cluster.clone(),
                agent,
                unknown: checks.iter().map(not_run).collect(),
                left_out: 0,
            },
            checks,
            left_out: BTreeMap::new(),
            unwritten_pages: BTreeSet::new(),
            written_coverage: None,
            rewritten_at: None,
            has_new: false,
        }
    }

    pub fn get(&self, id: &str) -> Option<&FindingRecord> {
        self.records.get(id)
    }

    pub fn records(&self) -> impl Iterator<Item = &FindingRecord> {
        self.records.values()
    }

    pub fn is_open(&self, id: &str, now: Timestamp) -> bool {
        self.get(id)
            .is_some_and(|record| record.state(now) == FindingState::Open)
    }

    pub fn is_accepted(&self, id: &str, now: Timestamp) -> bool {
        let accepted = self.get(id).and_then(|record| record.accepted.as_ref());
        accepted.is_some_and(|accepted| now < accepted.until)
    }

    pub fn is_known(&self, check: &str) -> bool {
        !self.coverage.unknown.contains_key(check)
    }

    pub fn blind_spot(&self) -> Option<BlindSpot> {
        let agent = self.coverage.agent;
        (self.coverage.left_out > 0).then(|| {
            BlindSpot::new(
                &format!("findings_limit_{agent}"),
                format!("The {agent} agent lists only its {FINDINGS_MAX} worst findings."),
                "Run `picket scan` to see all, and fix the most common ones.",
            )
        })
    }

    /// Takes over a finding of an earlier process. The next result of its check confirms or ends it.
    pub fn restore(&mut self, earlier: FindingRecord, now: Timestamp) {
        if (&earlier.cluster, earlier.finding.agent)
            != (&self.coverage.cluster, self.coverage.agent)
        {
            return;
        }
        let id = earlier.finding.id.clone();
        let is_checked = self.checks.contains(earlier.finding.check.as_str());
        if self.get(&id).is_none() {
            self.records.insert(id.clone(), earlier.clone());
            self.unwritten_pages.insert(FindingRecord::page_of(&id));
        }
        self.edit(&id, now, |record| {
            record.first_seen = record.first_seen.min(earlier.first_seen);
            record.accepted = record.accepted.take().or(earlier.accepted);
            record.progress = record.progress.take().or(earlier.progress);
            if !is_checked {
                record.gone_at.get_or_insert(now);
            }
        });
    }

    /// Records the result of a check. Ends its earlier findings that are missing from `found`, if
    /// `may_end` allows it. Returns how many of them stay.
    pub fn record_result(
        &mut self,
        check: &str,
        found: Vec<Finding>,
        may_end: impl Fn(&Finding) -> bool,
        now: Timestamp,
    ) -> usize {
        let found: BTreeMap<_, _> = found.into_iter().map(|f| (f.id.clone(), f)).collect();
        let (ended, staying): (Vec<_>, Vec<_>) = self
            .records()
            .filter(|record| record.gone_at.is_none() && record.finding.check == check)
            .map(|record| &record.finding)
            .filter(|finding| !found.contains_key(&finding.id))
            .partition(|finding| may_end(finding));
        let staying = staying.len();
        let ended: Vec<_> = ended.iter().map(|finding| finding.id.clone()).collect();
        for id in ended {
            self.edit(&id, now, |record| record.gone_at = Some(now));
        }
        let mut new = Vec::new();
        for (id, mut finding) in found {
            shorten_texts(&mut finding, DETAIL_BYTES_MAX);
            match self.get(&id).filter(|record| record.gone_at.is_none()) {
                Some(record) => {
                    // The saving may come from the episode's proposal.
                    let proposed = record.episode.as_ref().map(|_| &record.finding);
                    let proposed = proposed.and_then(|known| known.monthly_saving_usd);
                    finding.monthly_saving_usd = finding.monthly_saving_usd.or(proposed);
                    // Most are unchanged, and an edit copies the record.
                    if record.finding != finding {
                        self.edit(&id, now, |record| record.finding = finding);
                    }
                }
                None => new.push(finding),
            }
        }
        self.admit(check, new, now);
        staying
    }

    /// Adds the findings that are among the worst `FINDINGS_MAX`. Among equals, known ones stay.
    fn admit(&mut self, check: &str, mut new: Vec<Finding>, now: Timestamp) {
        self.left_out.remove(check);
        let known = self.records().filter(|record| record.gone_at.is_none());
        let mut all: Vec<_> = known.map(|record| &record.finding).chain(&new).collect();
        if all.len() > FINDINGS_MAX {
            let saving = |finding: &Finding| finding.monthly_saving_usd.unwrap_or(0.0);
            all.sort_by(|a, b| {
                a.order()
                    .cmp(&b.order())
                    .then(saving(b).total_cmp(&saving(a)))
            });
            let least = all[FINDINGS_MAX..].iter();
            let least: BTreeMap<_, _> = least.map(|f| (f.id.clone(), f.check.clone())).collect();
            new.retain(|finding| !least.contains_key(&finding.id));
            for (id, check) in least {
                *self.left_out.entry(check).or_default() += 1;
                self.remove(&id);
            }
        }
        self.coverage.left_out = self.left_out.values().sum();
        self.has_new |= !new.is_empty();
        for finding in new {
            // A finding that returns keeps its age, its acceptance and what was applied.
            let earlier = self.records.remove(&finding.id);
            let record = FindingRecord {
                cluster: self.coverage.cluster.clone(),
                first_seen: earlier.as_ref().map_or(now, |record| record.first_seen),
                updated_at: now,
                gone_at: None,
                progress: earlier.as_ref().and_then(|record| record.progress.clone()),
                accepted: earlier.and_then(|record| record.accepted),
                episode: None,
                finding,
            };
            let id = record.finding.id.clone();
            self.unwritten_pages.insert(FindingRecord::page_of(&id));
            self.records.insert(id, record);
        }
    }

    /// Records why the result of a check is unknown, or that it is known.
    pub fn set_unknown(&mut self, check: &str, why: Option<String>) {
        match why {
            Some(why) => self.coverage.unknown.insert(check.to_owned(), why),
            None => self.coverage.unknown.remove(check),
        };
    }

    pub fn accept(&mut self, id: &str, acceptance: &FindingAcceptance, now: Timestamp) {
        let accepted = Some(acceptance.clone()).filter(|accepted| now < accepted.until);
        self.edit(id, now, |record| record.accepted = accepted);
    }

    /// Records a finding's episode, and the saving of its proposal if the check knows none.
    pub fn link(&mut self, id: &str, episode: &IncidentId, saving: Option<f64>, now: Timestamp) {
        self.edit(id, now, |record| {
            record.episode = Some(episode.clone());
            record.finding.monthly_saving_usd = saving.or(record.finding.monthly_saving_usd);
        });
    }

    /// Replaces the progress of all findings.
    pub fn set_progress(&mut self, mut all: BTreeMap<String, SavingProgress>, now: Timestamp) {
        self.has_new = false;
        for (id, record) in &mut self.records {
            let progress = all.remove(id).map(Box::new);
            if record.progress != progress {
                (record.progress, record.updated_at) = (progress, now.max(record.updated_at));
                self.unwritten_pages.insert(FindingRecord::page_of(id));
            }
        }
    }

    /// Ends acceptances that have run out, forgets old findings, and keeps the topics alive.
    pub fn expire(&mut self, now: Timestamp) {
        let mut gone: Vec<_> = self.records().filter(|r| r.gone_at.is_some()).collect();
        let kept_until = |record: &FindingRecord| {
            let retention_ms = if is_applied(record) {
                APPLIED_RETENTION_MS
            } else {
                GONE_RETENTION_MS
            };
            record.gone_at.map(|at| at.plus_ms(retention_ms))
        };
        gone.sort_by_key(|record| Reverse(kept_until(record)));
        let kept = gone.partition_point(|record| kept_until(record) >= Some(now));
        let old = gone[kept.min(GONE_FINDINGS_MAX)..].iter();
        for id in old.map(|r| r.finding.id.clone()).collect::<Vec<_>>() {
            self.remove(&id);
        }
        let is_old = |at: Timestamp| now.since_ms(at) >= REWRITE_INTERVAL_MS;
        let is_due = self.rewritten_at.is_none_or(is_old);
        if is_due {
            (self.rewritten_at, self.written_coverage) = (Some(now), None);
        }
        for (id, record) in &mut self.records {
            let has_run_out = record.accepted.take_if(|a| now >= a.until).is_some();
            if has_run_out || (is_due && (record.gone_at.is_none() || is_applied(record))) {
                record.updated_at = now.max(record.updated_at);
                self.unwritten_pages.insert(FindingRecord::page_of(id));
            }
        }
    }

    /// Returns the next values to write, the coverage last. Call [`Self::mark_written`] for each
    /// that the bus has taken.
    pub fn unwritten(&self, count_max: usize) -> Vec<UnwrittenValue> {
        let pages = self.unwritten_pages.iter().take(count_max);
        let mut pages: BTreeMap<_, _> = pages.map(|page| (*page, Vec::new())).collect();
        if !pages.is_empty() {
            for (id, record) in &self.records {
                if let Some(records) = pages.get_mut(&FindingRecord::page_of(id)) {
                    records.push(record);
                }
            }
        }
        let mut values = Vec::new();
        let mut add = |topic, value: serde_json::Result<Vec<u8>>, page| {
            let value = value.expect("serialization cannot fail");
            values.push(UnwrittenValue { topic, value, page });
        };
        let coverage = &self.coverage;
        let prefix = FindingRecord::topic_prefix(&coverage.cluster, coverage.agent);
        for (page, records) in &pages {
            add(format!("{prefix}{page}"), encode_page(records), Some(*page));
        }
        if pages.len() < count_max && self.written_coverage.as_ref() != Some(coverage) {
            add(coverage.topic(), serde_json::to_vec(coverage), None);
        }
        values
    }

    pub fn mark_written(&mut self, written: &UnwrittenValue) {
        match written.page {
            Some(page) => _ = self.unwritten_pages.remove(&page),
            None => self.written_coverage = Some(self.coverage.clone()),
        }
    }

    /// Makes the next [`Self::expire`] mark all values as unwritten.
    pub const fn forget_written(&mut self) {
        self.rewritten_at = None;
    }

    /// Changes a record. Only a real change causes a write.
    fn edit(&mut self, id: &str, now: Timestamp, change: impl FnOnce(&mut FindingRecord)) {
        let Some(record) = self.records.get_mut(id) else {
            return;
        };
        let before = record.clone();
        change(record);
        if *record != before {
            record.updated_at = now.max(record.updated_at);
            self.unwritten_pages.insert(FindingRecord::page_of(id));
        }
    }

    fn remove(&mut self, id: &str) {
        if self.records.remove(id).is_some() {
            self.unwritten_pages.insert(FindingRecord::page_of(id));
        }
    }
}

/// In a page that is too large for the bus, the findings that exceed their share are shortened, and
/// lose their details if that is not enough.
fn encode_page(records: &[&FindingRecord]) -> serde_json::Result<Vec<u8>> {
    let whole = serde_json::to_vec(records)?;
    if whole.len() <= PAGE_BYTES_MAX {
        return Ok(whole);
    }
    let share = PAGE_BYTES_MAX / records.len();
    let mut shortened: Vec<FindingRecord> = records.iter().copied().cloned().collect();
    for record in &mut shortened {
        if serde_json::to_vec(&*record)?.len() >= share {
            shorten_texts(&mut record.finding, share / 4);
        }
        if serde_json::to_vec(&*record)?.len() >= share {
            let finding = &mut record.finding;
            finding.evidence = vec!["The details do not fit; run `picket scan`.".to_owned()];
            finding.fix = None;
            finding.brief_fix = None;
            finding.command = None;
            finding.patch = None;
            finding.paths.clear();
            // Its chain marks a finding as an attack path.
            finding.chain.truncate(1);
        }
    }
    serde_json::to_vec(&shortened)
}

fn is_applied(record: &FindingRecord) -> bool {
    let progress = record.progress.as_ref();
    progress.is_some_and(|progress| progress.applied_at.is_some())
}

fn shorten(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
}

/// Keeps the lines that begin within the limit, and says how many others there were.
fn shorten_list(list: &mut Vec<String>, bytes_max: usize) {
    let (count, mut room) = (list.len(), bytes_max);
    list.retain_mut(|line| {
        let begins = room > 0;
        shorten(line, room);
        room = room.saturating_sub(line.len());
        begins
    });
    if list.len() < count {
        list.push(format!("and {} more", count - list.len()));
    }
}

fn shorten_texts(finding: &mut Finding, bytes_max: usize) {
    shorten(&mut finding.summary, SUMMARY_BYTES_MAX);
    if let Some(exception) = &mut finding.exception {
        shorten(&mut exception.reason, SUMMARY_BYTES_MAX);
    }
    shorten_list(&mut finding.evidence, bytes_max);
    shorten_list(&mut finding.paths, bytes_max);
    shorten_list(&mut finding.chain, bytes_max);
    // A part of a patch or of a command is of no use.
    finding.patch.take_if(|patch| patch.len() > bytes_max);
    if let Some(fix) = finding.fix.as_mut().filter(|fix| fix.len() > bytes_max) {
        finding.command = None;
        if let Some(brief) = finding.brief_fix.take() {
            *fix = brief;
        }
        shorten(fix, bytes_max);
    }
    // NaN differs from itself, so it would be written again and again.
    finding.monthly_saving_usd = finding.monthly_saving_usd.filter(|usd| usd.is_finite());
}
