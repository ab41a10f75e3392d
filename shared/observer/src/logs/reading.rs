//! Reads one workload's logs: whole if they are quiet, and otherwise the parts that matter most.

use super::novelty::Tallies;
use picket_core::clues::PodRequests;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::NewLogPatterns;
use picket_core::ports::{LogRequest, PodLogSource, PortError, PortResult, RunningPod};
use picket_core::time::Timestamp;
use picket_knowledge::logs::{join_messages, stamped_lines};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const PODS_MAX: usize = 3;
const CONTAINERS_PER_POD_MAX: usize = 3;
const PATTERNS_MAX: usize = 20;
const BYTES_PER_REQUEST_MAX: usize = 512 << 10;
/// The API may end an answer slightly before its limit.
const SLACK_BYTES: usize = 256;
/// A log that begins this long after its container may have been rotated.
const FIRST_LINE_MS_MAX: i64 = 60_000;
/// A chatty log is also sampled this long before its past ends.
const RECENT_PAST_MS: i64 = 5 * 60_000;

/// How far the log of one run of a container has been read.
#[derive(Debug, Default)]
struct Cursor {
    /// The time of the last message that was counted, by the node's clock.
    counted: Timestamp,
    /// The time up to which the log was read or skipped; `None` before the first answer.
    passed: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub struct WorkloadLogs {
    service: ServiceId,
    pub onset: Timestamp,
    pub failure: Option<String>,
    /// By the container's name. They outlast pods, so new pods are compared with the old ones.
    tallies: BTreeMap<String, Tallies>,
    cursors: BTreeMap<(String, (String, Timestamp)), Cursor>,
}

impl WorkloadLogs {
    pub fn new(service: ServiceId, onset: Timestamp) -> Self {
        Self {
            service,
            onset,
            ..Self::default()
        }
    }

    /// Returns `None` if no log could be read.
    pub async fn read(
        &mut self,
        source: &dyn PodLogSource,
        requests: &[PodRequests],
        now: Timestamp,
    ) -> Option<NewLogPatterns> {
        let mut pods = source.running_pods(&self.service);
        self.cursors.retain(|(name, run), _| {
            (pods.iter()).any(|pod| pod.name == *name && pod.containers.contains(run))
        });
        let (mut is_partial, mut has_read) = (pods.len() > PODS_MAX, false);
        choose_pods(&mut pods, requests);
        for pod in pods {
            is_partial |= pod.containers.len() > CONTAINERS_PER_POD_MAX;
            for run in pod.containers.into_iter().take(CONTAINERS_PER_POD_MAX) {
                let (container, started) = run.clone();
                let tallies = self.tallies.entry(container.clone());
                let tallies = tallies.or_insert_with(|| Tallies::new(self.onset));
                let request = LogRequest {
                    namespace: self.service.namespace.as_str().to_owned(),
                    pod: pod.name.clone(),
                    container,
                    ..LogRequest::default()
                };
                let cursor = self.cursors.entry((pod.name.clone(), run)).or_default();
                match cursor.advance(source, request, started, tallies, now).await {
                    Ok(()) => has_read = true,
                    Err(PortError::NotFound { .. }) => is_partial = true,
                    Err(error) => (is_partial, self.failure) = (true, Some(error.to_string())),
                }
            }
        }
        let mut patterns: Vec<_> = self
            .tallies
            .values()
            .flat_map(Tallies::new_patterns)
            .collect();
        patterns.sort_by_key(|one| (!one.is_error, Reverse(one.count), one.first_at));
        is_partial |= patterns.len() > PATTERNS_MAX;
        is_partial |= self.tallies.values().any(Tallies::is_partial);
        patterns.truncate(PATTERNS_MAX);
        has_read.then_some(NewLogPatterns {
            read_at: now,
            patterns,
            is_partial,
        })
    }
}

/// Keeps the pods that do worst, and the oldest of the others, whose log shows what is usual.
fn choose_pods(pods: &mut Vec<RunningPod>, requests: &[PodRequests]) {
    let started = |pod: &RunningPod| pod.containers.first().map(|(_, at)| *at);
    pods.sort_by_cached_key(|pod| {
        let own = requests.iter().find(|one| one.name == pod.name);
        let recent = own.map(|one| one.recent).unwrap_or_default();
        // Coarse steps keep the choice stable among pods that do alike.
        let failing = (4.0 * recent.failed / recent.all.max(1.0)).ceil() as u32;
        let slowness = (recent.total_ms / recent.all.max(1.0)).log(4.0) as u32;
        Reverse((failing, !pod.is_ready, slowness, started(pod)))
    });
    if let Some(others) = pods.get_mut(PODS_MAX - 1..) {
        others.sort_by_key(started);
    }
    pods.truncate(PODS_MAX);
}

impl Cursor {
    async fn advance(
        &mut self,
        source: &dyn PodLogSource,
        mut request: LogRequest,
        started: Timestamp,
        tallies: &mut Tallies,
        now: Timestamp,
    ) -> PortResult<()> {
        let [past, lead, harm] = tallies.starts;
        let mut from = self.passed.unwrap_or(past.max(started));
        if self.passed.is_none() {
            // Only its first line tells a log that was quiet from one that was rotated.
            request.bytes_max = SLACK_BYTES;
            let (text, _) = fetch(source, &request).await?;
            let first = stamped_lines(&text).next().map(|(at, _)| at);
            if let Some(at) = first.filter(|at| at.since_ms(started) > FIRST_LINE_MS_MAX) {
                tallies.skip(from, at);
                from = from.max(at);
            }
            self.counted = from.plus_ms(-1);
        }
        request.bytes_max = BYTES_PER_REQUEST_MAX;
        loop {
            request.since = Some(self.counted);
            let (text, is_cut) = fetch(source, &request).await?;
            let (mut messages, lines) = (join_messages(&text), text.lines().count());
            if request.tail_lines.is_some_and(|asked| lines >= asked) {
                // The first message may lack its beginning.
                messages.drain(..usize::from(messages.len() > 1));
                let first = messages.first().map_or(now, |one| one.at);
                tallies.skip(from, first);
                from = from.max(first);
            }
            let until = match is_cut {
                // The last message may lack its end.
                true => messages.pop().map_or(from, |one| one.at).max(from),
                false => now.max(from),
            };
            messages.retain(|one| one.at > self.counted);
            self.counted = messages
                .iter()
                .map(|one| one.at)
                .fold(self.counted, Ord::max);
            tallies.count(&messages, started, from, until);
            (from, self.passed) = (until, Some(until));
            if !is_cut {
                return Ok(());
            }
            if request.tail_lines.is_some() {
                tallies.skip(from, now);
                (self.counted, self.passed) = (now, Some(now));
                return Ok(());
            }
            let samples = [lead.plus_ms(-RECENT_PAST_MS), lead, harm];
            match samples.into_iter().find(|at| *at > from) {
                Some(next) => {
                    tallies.skip(from, next);
                    (from, self.counted, self.passed) = (next, next, Some(next));
                }
                None => request.tail_lines = Some((lines * 3 / 4).max(1)),
            }
        }
    }
}

/// Returns the text, and whether the limit has cut it.
async fn fetch(source: &dyn PodLogSource, request: &LogRequest) -> PortResult<(String, bool)> {
    let bytes = source.read(request.clone()).await?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    // The kubelet sends some errors with the status 200, in place of the log.
    if !text.trim().is_empty() && stamped_lines(&text).next().is_none() {
        return Err(PortError::Unavailable {
            what: format!("log of Pod {}/{}", request.namespace, request.pod),
            why: "its node sent no lines with timestamps".to_owned(),
        });
    }
    Ok((text, bytes.len() + SLACK_BYTES >= request.bytes_max))
}
