//! The title and the explanation of an incident.

use super::advice::NO_REPAIR;
use super::figures::{count, format_percent, format_size};
use super::reading::Reading;
use super::{NO_CAUSE, quote, repeats};
use crate::action::Remediation;
use crate::alert::DATA_SOURCE_ERROR;
use crate::anomaly::{Anomaly, SharedFault, Symptom};
use crate::cause::Cause;
use crate::change::ChangeType;
use crate::details::Hang;
use crate::diagnosis::{Abstention, Verdict};
use crate::evidence::EvidenceSource;
use crate::incident::IncidentStatus;
use crate::mitigation::Assessment;
use crate::revert::BAD_CHANGE;

/// A less probable cause appears only in the details.
const NAMED_GUESS_MIN: f64 = 0.5;

/// A title, and candidates for the sentences of the explanation, the best first.
pub(super) type Told = (String, Vec<Option<String>>);

impl Reading<'_> {
    /// Without a known reason, there may be no sentence.
    pub fn title_and_reasons(&self) -> Told {
        let shared = self.incident.shared_fault();
        let shared = shared.and_then(|fault| Some((fault, fault.fault.as_deref()?)));
        let (title, mut sentences) = match (shared, self.cause) {
            _ if let Some(fault) = self.foreign_fault() => self.tell_foreign_fault(fault),
            (Some((fault, parts)), _) => self.tell_shared_fault(fault, parts),
            _ if self.incident.service.is_data_source() => self.tell_data_source(),
            _ if let Some(assessment) = self.assessed => self.tell_assessment(assessment),
            (None, Some(cause)) => self.tell_cause(cause),
            (None, None) if self.record.is_from_api() => self.tell_api_problem(),
            (None, None) => self.tell_symptoms(),
        };
        if self.incident.has_given_way {
            let why = "It gave way to graver incidents at a limit, and may still go on";
            sentences.insert(0, Some(why.to_owned()));
        }
        for sentence in &mut sentences {
            sentence.take_if(|text| self.repeats(text, &title));
        }
        (title, sentences)
    }

    /// Returns what Picket has seen beyond the title, for an incident without a known reason.
    pub fn plainest_fact(&self, title: &str) -> Option<String> {
        let facts = [
            self.new_error(),
            self.work_figures(),
            self.details.first_failure.clone(),
            self.harm_counts(),
            self.pods(),
            self.victim(),
            self.restarts()
                .map(|number| format!("It has restarted {}", count(number, "time"))),
        ];
        facts
            .into_iter()
            .flatten()
            .find(|fact| !self.repeats(fact, title))
    }

    pub fn repeats(&self, text: &str, title: &str) -> bool {
        repeats(text, &format!("{title} {}", self.place.name))
    }

    pub fn title_and_explanation(&self) -> Told {
        let (title, mut sentences) = self.title_and_reasons();
        if sentences.iter().all(Option::is_none) {
            sentences.push(Some(match self.verdict {
                _ if self.incident.merged_into.is_some() => {
                    "It goes on in the incident of its cause".to_owned()
                }
                _ if self.is_over => "It has ended".to_owned(),
                None => "Diagnosing…".to_owned(),
                Some(_) if let Some(fact) = self.plainest_fact(&title) => fact,
                Some(_) => NO_CAUSE.to_owned(),
            }));
        }
        (title, sentences)
    }

    /// The title is about the workload that suffers, because the one at fault may show nothing.
    fn tell_assessment(&self, assessment: &Assessment) -> Told {
        let noticed = self
            .incident
            .anomalies
            .iter()
            .filter(|one| one.is_noticeable());
        let first =
            noticed.min_by_key(|one| (self.precedence(one), one.service != self.incident.service));
        let title = first.and_then(|one| self.harm(&one.service));
        let why = assessment.why.as_ref().filter(|_| self.has_repair());
        (
            title.unwrap_or_else(|| self.first_harm().0),
            vec![
                assessment
                    .meaning
                    .as_ref()
                    .map(|meaning| format!("Best guess: {meaning}")),
                why.or(assessment.observations.first()).cloned(),
            ],
        )
    }

    /// A data source that fails says nothing about the services of its rules.
    fn tell_data_source(&self) -> Told {
        let source = &self.incident.service;
        let own = self.incident.anomalies.iter();
        let own = own.filter(|alert| alert.service == *source);
        let is_error = |alert: &Anomaly| alert.alert_name() == Some(DATA_SOURCE_ERROR);
        let alert = own.max_by_key(|alert| is_error(alert));
        let what = if alert.is_some_and(is_error) {
            self.tense("cannot query", "could not query")
        } else {
            self.tense("gets no data from", "got no data from")
        };
        let title = format!("Grafana {what} the data source {}", source.workload_name());
        let report = alert.map(|alert| format!("It reports {}", quote(&alert.series)));
        (title, vec![report])
    }

    fn tell_shared_fault(&self, fault: &Anomaly, parts: &SharedFault) -> Told {
        let SharedFault {
            present,
            past,
            detail,
        } = parts.clone();
        let others = self.incident.services.len().saturating_sub(1) as i64;
        // Victims that have recovered, or have a fault of their own, leave the incident.
        let others = others.max(fault.value as i64);
        let what = if self.is_past { past } else { present };
        let title = format!("{what}; {} affected", count(others, "workload"));
        let own = self.cause.map(|cause| self.tell_cause(cause).0);
        let detail = (!detail.is_empty()).then_some(detail);
        let first = Vec::from_iter(detail.into_iter().chain(self.victims())).join(". ");
        (title, vec![(!first.is_empty()).then_some(first), own])
    }

    /// Names the victims of a shared fault, those with confirmed harm first.
    fn victims(&self) -> Option<String> {
        const NAMED_MAX: usize = 3;
        let mut victims = Vec::from_iter(self.incident.services.iter().skip(1));
        victims.sort_by_cached_key(|one| {
            let mut all = self.incident.anomalies.iter();
            !all.any(|a| a.service == **one && a.confirmed_harm().is_some())
        });
        let named = victims.iter().take(NAMED_MAX);
        let named = named.map(|one| format!("{}/{}", one.namespace, one.name));
        let mut list = Vec::from_iter(named).join(", ");
        if victims.len() > NAMED_MAX {
            list = format!("{list} and {} more", victims.len() - NAMED_MAX);
        }
        (!victims.is_empty()).then(|| format!("Affected: {list}"))
    }

    fn tell_cause(&self, cause: Cause) -> Told {
        let (name, own) = (&self.place.name, |symptom| {
            self.measured_at(self.place, symptom)
        });
        let tense = |present, past| self.tense(present, past);
        let is = tense("is", "was");
        let (title, why) = match cause {
            Cause::BadDeployment => return self.tell_release(),
            _ if cause == BAD_CHANGE => return self.tell_change(),
            Cause::MemoryLimitTooLow => {
                let title = self.out_of_memory(self.place);
                let why = tense(
                    "It needs more memory than its limit allows",
                    "It needed more memory than its limit allowed",
                );
                (
                    title.unwrap_or_else(|| format!("{name} {is} close to its memory limit")),
                    Some(why.to_owned()),
                )
            }
            Cause::MemoryLeak => {
                let level = match own(Symptom::MemoryHigh) {
                    _ if self.has(self.place, Symptom::OomKilled) => {
                        " and ran out of it".to_owned()
                    }
                    Some(one) => {
                        format!(", up to {} of its limit", format_percent(self.value(one)))
                    }
                    None => String::new(),
                };
                let why = tense(
                    "Its memory use rises and does not level off",
                    "Its memory use rose and did not level off",
                );
                let title = format!("{name} {} memory{level}", tense("leaks", "leaked"));
                (title, Some(why.to_owned()))
            }
            Cause::CrashLoop => {
                let title = format!(
                    "{name} {} {}",
                    tense("has crashed", "crashed"),
                    self.since()
                );
                return (
                    title,
                    vec![self.crash("It"), self.release_lag(), self.victim()],
                );
            }
            Cause::LoadSurge => {
                let load = self.load().map(|times| format!(" by {times} traffic"));
                let title = format!("{name} {is} overloaded{}", load.unwrap_or_default());
                let why = format!(
                    "Its replicas {} carry the load",
                    tense("cannot", "could not")
                );
                return (title, vec![Some(why), self.harm(self.place), self.victim()]);
            }
            Cause::StuckProcess => return self.tell_stuck(),
            Cause::DiskFilling => {
                let why = own(Symptom::DiskFilling).map(|disk| {
                    let (free, size) = (format_size(self.value(disk)), format_size(disk.expected));
                    let volume = disk.object.as_deref().unwrap_or("its volume");
                    format!("Only {free} of {size} {is} free on {volume}")
                });
                (format!("{name} {is} running out of disk space"), why)
            }
            Cause::CertificateExpiring => {
                let why = tense(
                    "Clients cannot connect over TLS with an expired certificate",
                    "Clients could not have connected over TLS after that",
                );
                (self.expiry(self.place), Some(why.to_owned()))
            }
            Cause::SlowDependency => {
                let why = format!("The fault {is} in {name} or in the network path to it");
                let title = self.calls_to(self.place);
                let title = title.unwrap_or_else(|| format!("{name} {is} slow for its callers"));
                (title, Some(why))
            }
            Cause::OverRequested => {
                let why = format!(
                    "The cluster {} the rest in vain",
                    tense("reserves", "reserved")
                );
                (self.waste(self.place), Some(why))
            }
            Cause::IdleService => {
                let why = tense(
                    "Its pods still run and cost money",
                    "Its pods ran for nothing",
                );
                (self.idleness(self.place), Some(why.to_owned()))
            }
            Cause::ScaledToZero => {
                let why = format!("Other services still {} it", tense("call", "called"));
                (format!("{name} was scaled to zero"), Some(why))
            }
            Cause::SuspiciousWorkload => {
                let events = self.measured(Symptom::SecurityFinding);
                let worst = events.max_by(|a, b| a.score.total_cmp(&b.score));
                let why = worst.map(|event| {
                    let rule = event.object.as_ref().unwrap_or(&event.series);
                    let place = event.pod.as_ref().unwrap_or(&event.service.name);
                    format!("A security sensor reported “{rule}” in {place}")
                });
                let shows = tense("shows", "showed");
                (format!("{name} {shows} signs of an intrusion"), why)
            }
            _ if let Some((_, action)) = self.verdict.and_then(Verdict::remedy)
                && let Remediation::Harden { changes } = &action.remediation =>
            {
                let fields = Vec::from_iter(changes.iter().map(ToString::to_string)).join(", ");
                let why = format!("The policy's hardening level sets {fields}");
                let title = format!("{name} {} with spare privileges", tense("runs", "ran"));
                (title, Some(why))
            }
            Cause::Named(_) => {
                let label = || format!("{name}: {}", describe_cause(cause));
                (
                    self.details.clause.clone().unwrap_or_else(label),
                    self.best_evidence(),
                )
            }
        };
        (
            title,
            vec![why.or_else(|| self.best_evidence()), self.victim()],
        )
    }

    fn tell_release(&self) -> Told {
        let (harm, is_own) = self.first_harm();
        let of = if is_own {
            String::new()
        } else {
            format!(" of {}", self.place.name)
        };
        let since = self.since();
        let since = if is_own {
            since
        } else {
            since.replace("its last", "the last")
        };
        let victim = self.victim().filter(|_| is_own);
        (
            format!("{harm} {since}{of}"),
            vec![self.release_lag(), victim],
        )
    }

    pub fn load(&self) -> Option<String> {
        Some(format!("{:.1} times the usual", self.details.load_factor?))
    }

    fn since(&self) -> String {
        match self.version() {
            Some(version) => format!("{} release {version}", self.tense("since", "after")),
            // After a rollback, it is no longer the last one.
            None => self
                .tense("since its last release", "after a release")
                .to_owned(),
        }
    }

    fn release_lag(&self) -> Option<String> {
        let lag = match self.details.seconds_after_release? {
            _ if self.release_dated_by_api().is_some() => return None,
            0 => "right".to_owned(),
            seconds @ ..120 => format!("{seconds} s"),
            seconds => format!("{} min", seconds / 60),
        };
        Some(match self.revision() {
            Some(number) => format!("The trouble began {lag} after revision {number} went out"),
            None => format!("The trouble began {lag} after the release went out"),
        })
    }

    fn tell_change(&self) -> Told {
        let (harm, since) = (self.first_harm().0, self.tense("since", "after"));
        let blamed = self.details.blamed_change.as_deref();
        // The suspects can be newer than the diagnosis.
        let mut suspects = self.record.suspects.iter();
        let suspect = blamed.and_then(|blamed| suspects.find(|one| blamed.is_of(one)));
        let Some((blamed, suspect)) = blamed.zip(suspect) else {
            let mut evidence = self.evidence.iter();
            let found = evidence.find(|one| one.source == EvidenceSource::Change);
            let what = found.map_or("A recent change may be the cause", |one| one.text.as_str());
            return (
                format!("{harm} {since} a change"),
                vec![Some(what.to_owned())],
            );
        };
        let (kind, name) = (&suspect.change.object.kind, &suspect.change.object.name);
        let verb = match suspect.change.change_type {
            ChangeType::Created => "created",
            ChangeType::Edited => "changed",
            ChangeType::Deleted => "deleted",
        };
        let change = if suspect.change.is_by_helm() {
            "a Helm upgrade".to_owned()
        } else {
            format!("{kind} {name} was {verb}")
        };
        let is_route = matches!(kind.as_str(), "Ingress" | "Gateway") || kind.ends_with("Route");
        // No route makes a program crash, so that is another fault.
        let title = if is_route && self.has(self.place, Symptom::CrashLoop) {
            format!("{harm}, and {kind} {name} was {verb}")
        } else {
            format!("{harm} {since} {change}")
        };
        (
            title,
            vec![Some(blamed.what.clone()), Some(blamed.why.clone())],
        )
    }

    fn tell_stuck(&self) -> Told {
        let name = &self.place.name;
        let said = |present, past| format!("{name} {}", self.tense(present, past));
        let title = match self.details.hang {
            Some(Hang::OddPods(number)) => {
                let what = match self.has(self.place, Symptom::ErrorRateHigh) {
                    true => "failing",
                    false => "slow",
                };
                let pods = match number {
                    1 => format!("one {what} pod"),
                    _ => format!("{number} {what} pods"),
                };
                format!("{} {pods} among healthy ones", said("has", "had"))
            }
            Some(Hang::OldCredentials) => said(
                "probably still uses old credentials",
                "probably used old credentials",
            ),
            Some(Hang::NoAnswer) => said("does not answer", "did not answer"),
            Some(Hang::Idle) => said("probably hangs", "probably hung"),
            Some(Hang::Unready) => said("hangs", "hung"),
            _ if self.has(self.place, Symptom::ConnectionsSaturated) => {
                said("has no free connections", "had no free connections")
            }
            _ => said("is stuck", "was stuck"),
        };
        let harm = self.victim().or_else(|| self.harm(self.place));
        (title, vec![self.best_evidence(), harm])
    }

    fn tell_api_problem(&self) -> Told {
        let name = &self.place.name;
        let (state, message) = self.state_and_message().unwrap_or_default();
        let crash = self.out_of_memory(self.place).or_else(|| self.crash(name));
        let title = match crash {
            Some(crash) => return (crash, vec![self.last_words(), self.api_change()]),
            None if state.contains(self.place.workload_name()) && self.pod_facts().is_none() => {
                state.to_owned()
            }
            None => format!("{name}: {state}"),
        };
        let reason = self.evidence.first();
        let reason = reason.map(|one| format!("The cluster's API shows this as {}", one.text));
        let detail = message
            .map(str::to_owned)
            .or_else(|| self.api()?.meaning.clone());
        let has_ended = !self.is_over && self.api().is_some_and(|api| api.has_ended);
        let end = has_ended.then(|| "The cluster's API no longer shows this".to_owned());
        (title, vec![end.or(detail).or(reason), self.api_change()])
    }

    fn api_change(&self) -> Option<String> {
        self.api()?.change.clone()
    }

    fn last_words(&self) -> Option<String> {
        // A killed program has not chosen its last line.
        let is_killed = self
            .pod_facts()
            .is_some_and(|pods| pods.killed_by.is_some());
        let api = self.details.api.as_ref().filter(|_| !is_killed);
        let line = api.and_then(|api| api.last_words());
        let line = line.map(|line| format!("Its last log line is {}", quote(&line)));
        // The title says how a container crashes.
        let message = self.crash("It").and_then(|_| self.state_and_message()?.1);
        let message = message.map(|text| format!("Its last message is {}", quote(text)));
        line.or(message)
            .or_else(|| self.pods())
            .or_else(|| Some(self.api()?.summary.clone()))
    }

    fn tell_symptoms(&self) -> Told {
        let known = (self.last_words().or_else(|| self.new_error()))
            .or_else(|| self.work_figures())
            .or_else(|| self.details.first_failure.clone())
            .or_else(|| self.calls_from(self.place))
            .or_else(|| self.alert_text());
        let doubt = self.doubt().filter(|_| !self.has_repair());
        (self.first_harm().0, vec![known, doubt, self.victim()])
    }

    /// Says why Picket names no cause.
    pub fn doubt(&self) -> Option<String> {
        let Some(Verdict::Abstained { why }) = self.verdict else {
            let is_open = self.incident.status == IncidentStatus::Open;
            return is_open.then(|| "Diagnosing…".to_owned());
        };
        let best = self.record.diagnosis.as_ref()?.ranking.first();
        // A guess would lead away from an error message.
        let best = best.filter(|best| best.probability >= NAMED_GUESS_MIN);
        let best = best.filter(|_| self.new_error().is_none());
        Some(match why {
            Abstention::LowConfidence { .. } if let Some(best) = best => {
                let (cause, place) = (describe_cause(best.cause), &best.service.name);
                format!("The likeliest cause is {cause} in {place}, but it is not certain")
            }
            Abstention::Ambiguous { between: [a, b] } if a == b => {
                format!(
                    "The signs fit {} in any of several services",
                    describe_cause(*a)
                )
            }
            Abstention::Ambiguous { between: [a, b] } => {
                let [a, b] = [*a, *b].map(describe_cause);
                format!("The signs fit both {a} and {b}")
            }
            Abstention::Contradicted { why } => format!("The likeliest cause does not fit: {why}"),
            _ if self.is_over => return None,
            _ => self
                .reason_to_wait()
                .unwrap_or_else(|| NO_REPAIR.to_owned()),
        })
    }

    fn best_evidence(&self) -> Option<String> {
        let mut best = self
            .plain_evidence()
            .into_iter()
            .filter(|one| one.weight > 0.0);
        best.find_map(|one| self.tell_evidence(one))
    }
}

fn describe_cause(cause: Cause) -> String {
    let words = cause.as_str().replace(['_', '-'], " ");
    match cause {
        Cause::MemoryLimitTooLow => "too low a memory limit".to_owned(),
        Cause::BadDeployment => "a bad release".to_owned(),
        Cause::CrashLoop => "a release that crashes".to_owned(),
        Cause::DiskFilling => "a full disk".to_owned(),
        Cause::CertificateExpiring => "an expiring certificate".to_owned(),
        Cause::OverRequested => "oversized requests".to_owned(),
        Cause::IdleService => "a lack of use".to_owned(),
        Cause::ScaledToZero => "a lack of replicas".to_owned(),
        Cause::Named(_) if cause != BAD_CHANGE => words,
        _ => format!("a {words}"),
    }
}
