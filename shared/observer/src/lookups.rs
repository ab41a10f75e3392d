//! Looks up what the tools ask for. It has limits of its own, and yields to incidents.

mod access;
mod logs;
mod objects;
#[cfg(test)]
mod tests;

use super::Observer;
use super::logs::LogSchedule;
use futures::channel::oneshot;
use picket_core::lookup::{Findings, Lookup, LookupAnswer, Subject};
use picket_core::ports::{Bus, PodLogSource, PortResult, SeriesSource};
use picket_core::redact::RedactedProse;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_inventory::live::LiveSource;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Half as many run while incidents use much of what the API server should bear.
const RUNNING_MAX: usize = 4;
const LOG_READINGS_PER_MINUTE_MAX: usize = 60;
const WAITING_MAX: usize = 64;
/// A tool waits 15 seconds, and the lookup itself needs some of them.
const WAIT_MS_MAX: i64 = 10_000;
/// Nobody waits for the answer to an older lookup, which a new process finds on the bus.
const AGE_MS_MAX: i64 = 120_000;
/// Four times what a tool shows, so that a search has more to look through.
const ANSWER_BYTES_MAX: usize = 24_000;
const BUSY: &str = "the observer has too many other lookups; ask again in a minute";
const NO_LOGS: &str = "the observer of this cluster may not read logs (`read_logs` is off)";
const NO_PROMETHEUS: &str = "the observer of this cluster reads no Prometheus (`prometheus_url`)";

#[derive(Clone)]
struct Sources {
    live: Arc<dyn LiveSource>,
    logs: Option<Arc<dyn PodLogSource>>,
    series: Option<Arc<dyn SeriesSource>>,
}

pub(super) struct Lookups {
    sources: Sources,
    /// Of the last lookup that was read from the bus.
    revision: u64,
    /// Each with the time of its arrival, and the names of its workload's Services.
    waiting: VecDeque<(Timestamp, Lookup, BTreeSet<String>)>,
    running: Vec<oneshot::Receiver<LookupAnswer>>,
    log_starts: Vec<Timestamp>,
}

impl std::fmt::Debug for Lookups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lookups").finish_non_exhaustive()
    }
}

impl<B, C, R> Observer<B, C, R> {
    /// Also answers the tools' lookups. Call it after [`Self::with_logs`].
    #[must_use]
    pub fn with_lookups(
        mut self,
        live: Option<Arc<dyn LiveSource>>,
        series: Option<Arc<dyn SeriesSource>>,
    ) -> Self {
        let logs = self.logs.as_ref().map(|logs| logs.source.clone());
        self.lookups = live.map(|live| Lookups::new(Sources { live, logs, series }));
        self
    }

    /// Returns true while lookups wait or run.
    #[must_use]
    pub fn has_lookups(&self) -> bool {
        let lookups = self.lookups.as_ref();
        lookups.is_some_and(|own| !own.waiting.is_empty() || !own.running.is_empty())
    }
}

impl<B: Bus, C, R> Observer<B, C, R> {
    pub(super) async fn answer_lookups(&mut self, now: Timestamp) -> PortResult<()> {
        let Some(lookups) = &mut self.lookups else {
            return Ok(());
        };
        let topic = topics::LOOKUP.of(&self.settings.cluster);
        for lookup in topic.read_new(&self.bus, &mut lookups.revision).await? {
            if now.since_ms(lookup.asked_at) <= AGE_MS_MAX {
                let known = self.published.readings(&lookup.service);
                let wiring = known.and_then(|known| known.wiring.as_ref());
                let mut hosts = self.detector.backend_names(&lookup.service);
                hosts.extend(wiring.into_iter().flat_map(|wiring| wiring.hosts.clone()));
                let arrived = (now, lookup, hosts);
                lookups.waiting.push_back(arrived);
            }
        }
        let is_busy = self.logs.as_ref().is_some_and(LogSchedule::is_busy);
        for answer in lookups.advance(is_busy, now) {
            let topic = topics::LOOKUP_ANSWER.at(answer.lookup.slot());
            topic.put(&self.bus, &answer).await?;
        }
        Ok(())
    }
}

impl Lookups {
    pub(super) fn start_over(self) -> Self {
        Self::new(self.sources)
    }

    const fn new(sources: Sources) -> Self {
        Self {
            sources,
            revision: 0,
            waiting: VecDeque::new(),
            running: Vec::new(),
            log_starts: Vec::new(),
        }
    }

    /// Starts the lookups whose turn has come. Returns the answers and refusals that are ready.
    fn advance(&mut self, is_busy: bool, now: Timestamp) -> Vec<LookupAnswer> {
        let mut answers = Vec::new();
        self.running.retain_mut(|running| match running.try_recv() {
            Ok(None) => true,
            ended => {
                answers.extend(ended.ok().flatten());
                false
            }
        });
        self.log_starts.retain(|at| now.since_ms(*at) < 60_000);
        let running_max = RUNNING_MAX / if is_busy { 2 } else { 1 };
        for (since, lookup, hosts) in std::mem::take(&mut self.waiting) {
            let is_of_logs = matches!(lookup.subject, Subject::Logs | Subject::AccessLogs);
            let has_room = self.running.len() < running_max
                && (!is_of_logs || self.log_starts.len() < LOG_READINGS_PER_MINUTE_MAX);
            if has_room {
                self.log_starts.extend(is_of_logs.then_some(now));
                let (sources, (sender, running)) = (self.sources.clone(), oneshot::channel());
                self.sources.live.spawn(Box::pin(async move {
                    let found = sources.look_up(&lookup, hosts, now).await;
                    let found = found
                        .map(fit)
                        .map_err(|why| RedactedProse::new(&why).into());
                    _ = sender.send(LookupAnswer { lookup, found });
                }));
                self.running.push(running);
            } else if now.since_ms(since) < WAIT_MS_MAX && self.waiting.len() < WAITING_MAX {
                self.waiting.push_back((since, lookup, hosts));
            } else {
                let found = Err(BUSY.to_owned());
                answers.push(LookupAnswer { lookup, found });
            }
        }
        answers
    }
}

impl Sources {
    async fn look_up(
        &self,
        lookup: &Lookup,
        hosts: BTreeSet<String>,
        now: Timestamp,
    ) -> Result<Findings, String> {
        let (service, live) = (&lookup.service, &*self.live);
        let has_opted_in = live.has_opted_in(&service.namespace);
        let read_logs = || logs::read(self.logs.as_deref(), service, now);
        let series = self.series.as_ref().ok_or(NO_PROMETHEUS);
        let found = match &lookup.subject {
            Subject::Logs => return Ok(logs::describe(read_logs().await?, has_opted_in)),
            Subject::AccessLogs => {
                return Ok(access::describe(read_logs().await?, has_opted_in, now));
            }
            Subject::Requests { steps } => series?.requests(service, hosts, *steps).await,
            Subject::Series { name, steps } => series?.series(service, name, *steps).await,
            Subject::Objects { kind } => objects::describe(live, service, kind.as_deref()).await,
            Subject::Changes { from, until } => {
                objects::changes(live, service, *from..=*until).await
            }
            Subject::Revisions => objects::revisions(live, service).await,
        };
        found.map_err(|error| error.to_string())
    }
}

/// Says what the opt-in would show.
fn withheld(what: &str) -> String {
    format!("Withheld, because the namespace is not in `history.config_map_namespaces`: {what}.")
}

/// Redacts the texts once more as a whole, and limits their size.
fn fit(mut found: Findings) -> Findings {
    let names = found.courses.iter_mut().map(|course| &mut course.name);
    for text in names.chain(&mut found.notes) {
        *text = format!("{:.600}", RedactedProse::new(text));
    }
    let (mut lines, mut bytes) = (std::mem::take(&mut found.lines).into_iter(), 0);
    while bytes < ANSWER_BYTES_MAX
        && let Some(line) = lines.next()
    {
        // A tool marks the end of a line that is half as long.
        let line = format!("{:.2400}", RedactedProse::new(&line));
        bytes += line.len();
        found.lines.push(line);
    }
    if lines.len() > 0 {
        let note = format!("The observer left out the last {} lines.", lines.len());
        found.notes.push(note);
    }
    found
}
