//! What the symptoms mean for a service, in figures.

use super::figures::{count, format_ms, format_number, format_percent, format_size, time_left};
use super::reading::Reading;
use crate::anomaly::{Anomaly, Symptom};
use crate::cluster_problem::is_about_unreached_pods;
use crate::harm::Degree;
use crate::ids::ServiceId;

impl Reading<'_> {
    /// Returns the harm at the place of the cause, or else elsewhere, and whether it is the former.
    pub fn first_harm(&self) -> (String, bool) {
        let mut own = self
            .incident
            .anomalies
            .iter()
            .filter(|one| one.service == *self.place);
        let mut services = self.incident.services.iter();
        if !own.any(|one| one.is_noticeable() || one.alert_level().is_some())
            && let Some(harm) = services.find_map(|one| self.tell_harm(self.worst_harm(one)?))
        {
            return (harm, false);
        }
        let elsewhere = || self.incident.services.iter().find_map(|one| self.harm(one));
        let name = &self.place.name;
        let unusual = || format!("{name} {} unusually", self.tense("behaves", "behaved"));
        match (self.harm(self.place), elsewhere()) {
            (None, Some(harm)) => (harm, false),
            (own, _) => {
                let harm = own.or_else(|| self.harm_to_others());
                (harm.unwrap_or_else(unusual), true)
            }
        }
    }

    /// Returns the harm that another service suffers.
    pub fn victim(&self) -> Option<String> {
        let others = self
            .incident
            .anomalies
            .iter()
            .filter(|one| one.service != *self.place);
        let first = others
            .filter(|one| one.is_noticeable())
            .min_by_key(|one| self.precedence(one));
        match first {
            Some(first) => self.harm(&first.service),
            None => self.harm_to_others(),
        }
    }

    /// Describes the worst symptom of a service.
    pub fn harm(&self, service: &ServiceId) -> Option<String> {
        use Symptom as S;
        let name = &service.name;
        let said = |present, past| format!("{name} {}", self.tense(present, past));
        let is = |what: &str| format!("{} {what}", said("is", "was"));
        let own = || {
            self.incident
                .anomalies
                .iter()
                .filter(|one| one.service == *service)
        };
        let is_harmed = own().any(Anomaly::is_noticeable);
        let outage = own().find(|one| one.is_down());
        // That its last answers were slow does not explain an outage.
        let is_told = |symptom: S| outage.is_none() || symptom != S::LatencyHigh;
        let has = |symptom: S| {
            is_told(symptom)
                && own().any(|one| one.symptom == symptom && !(is_harmed && one.is_harmless()))
        };
        let value = |symptom: S| {
            let found = self.measured_at(service, symptom).filter(|_| has(symptom));
            found.map(|one| self.value(one))
        };
        let worst = self.worst_harm(service).filter(|one| is_told(one.symptom));
        let measured = || self.tell_harm(worst?);
        let is_of_requests =
            worst.is_some_and(|one| matches!(one.symptom, S::ErrorRateHigh | S::LatencyHigh));
        // Missing pods say more than the calls and the work that suffer from them.
        let lacks_pods = has(S::FailedScheduling) || has(S::ReplicasUnavailable);
        let crash = self.crash(name).filter(|_| service == self.place);
        let are_pods_past =
            self.has_stopped_crashing(service) || (service == self.place && self.are_pods_past());
        let is_main_harm = |share: &f64| Degree::of(*share) > Degree::None || !has(S::LatencyHigh);
        Some(match () {
            () if let Some(harm) = self.out_of_memory(service).or(crash) => harm,
            () if has(S::CrashLoop) && are_pods_past => format!("{name} kept crashing"),
            () if has(S::CrashLoop) => format!("{name} keeps crashing"),
            () if let Some(harm) = measured().filter(|_| is_of_requests || !lacks_pods) => harm,
            () if let Some(share) = value(S::ErrorRateHigh).filter(is_main_harm) => {
                format!(
                    "{} {} of requests",
                    said("fails", "failed"),
                    format_percent(share)
                )
            }
            () if has(S::ErrorRateHigh) && value(S::ErrorRateHigh).is_none() => {
                is("failing requests")
            }
            () if let Some(ms) = value(S::LatencyHigh) => {
                format!("{} to {}", said("has slowed", "slowed"), format_ms(ms))
            }
            () if has(S::LatencyHigh) => is("slow"),
            () if has(S::FailedScheduling) => {
                said("has pods that fit no node", "had pods that fit no node")
            }
            () if own().any(is_about_unreached_pods) => said("gets no requests", "got no requests"),
            () if outage.is_some() => is("down"),
            () if has(S::ReplicasUnavailable) => is("short of ready pods"),
            () if let Some(calls) = self.calls_from(service) => calls,
            () if has(S::Restarts) => said("has restarted", "restarted"),
            () if has(S::DiskFilling) => is("running out of disk space"),
            () if has(S::CertificateExpiring) => self.expiry(service),
            () if has(S::SecurityFinding) => format!("{name} set off a security sensor"),
            () if has(S::NodeUnavailable) => is("not ready"),
            () if has(S::AlertsSilent) => format!("{name} stopped sending its heartbeat alert"),
            () if let Some(alert) = own().find_map(Anomaly::alert_name) => {
                format!("{name} set off the alert {alert}")
            }
            () if has(S::OverRequested) => self.waste(service),
            () if has(S::Idle) => self.idleness(service),
            () if has(S::MemoryHigh) => is("nearing its memory limit"),
            () if has(S::ConnectionsSaturated) => is("out of connections"),
            () if has(S::CpuHigh) => is("using more CPU than usual"),
            () if has(S::CpuLow) => is("using far less CPU than usual"),
            () if has(S::ErrorLogsHigh) => is("logging more errors than usual"),
            () if has(S::TrafficHigh) => is("getting more requests than usual"),
            () if has(S::TrafficLow) => is("getting fewer requests than usual"),
            () => match own().next()?.symptom {
                symptom if symptom.is_built_in() => {
                    said("has unusual metrics", "had unusual metrics")
                }
                symptom => {
                    format!("{name}: {}", symptom.to_string().replace(['_', '-'], " "))
                }
            },
        })
    }

    pub fn out_of_memory(&self, service: &ServiceId) -> Option<String> {
        let limit = self.memory_limit_bytes().filter(|_| service == self.place);
        let at = limit.map(|bytes| format!(" at its {} limit", format_size(bytes)));
        (at.is_some() || self.has(service, Symptom::OomKilled)).then(|| {
            format!(
                "{} ran out of memory{}",
                service.name,
                at.unwrap_or_default()
            )
        })
    }

    /// Says how the containers at the place of the cause end.
    pub fn crash(&self, subject: &str) -> Option<String> {
        let pods = self.pod_facts()?;
        let what = match (pods.exit_code, pods.killed_by.as_ref()) {
            (Some(code), _) => {
                format!("{} with code {code}", self.tense_of_pods("exits", "exited"))
            }
            (None, killer) => format!(
                "{} killed by its failing {}",
                self.tense_of_pods("is", "was"),
                killer?
            ),
        };
        // Where a cause is named, the title goes on with it.
        let restarts = self.restarts().filter(|_| self.cause.is_none());
        let restarts = restarts.map(|number| format!(", {}", count(number, "restart")));
        Some(format!("{subject} {what}{}", restarts.unwrap_or_default()))
    }

    pub fn calls_to(&self, callee: &ServiceId) -> Option<String> {
        self.calls(|one| one.peer.as_ref() == Some(callee))
    }

    pub fn calls_from(&self, caller: &ServiceId) -> Option<String> {
        self.calls(|one| one.service == *caller)
    }

    fn calls(&self, selects: impl Fn(&Anomaly) -> bool) -> Option<String> {
        let symptoms = [
            Symptom::DependencyErrorsHigh,
            Symptom::DependencyLatencyHigh,
        ];
        let calls = (self.incident.anomalies.iter())
            .filter(|one| symptoms.contains(&one.symptom) && one.peer.is_some() && selects(one))
            .min_by_key(|one| {
                (
                    self.precedence(one),
                    one.symptom != Symptom::DependencyErrorsHigh,
                )
            })?;
        let lasted = self.lasted(calls);
        let (caller, callee) = (&calls.service.name, &calls.peer.as_ref()?.name);
        let (waits, value) = (self.tense_of(calls, "waits", "waited"), self.value(calls));
        Some(match calls.added_delay_ms() {
            Some(_) => format!("{caller} {waits} {} for {callee}", format_ms(value)),
            None if calls.alert_level().is_some() => {
                format!("{caller} has trouble calling {callee}")
            }
            None if calls.is_about_connections() => {
                format!(
                    "{caller} {} connect to {callee}",
                    self.tense("cannot", "could not")
                )
            }
            None => {
                let (share, fail) = (
                    format_percent(value),
                    self.tense_of(calls, "fail", "failed"),
                );
                format!("{share} of the calls from {caller} to {callee} {fail}{lasted}")
            }
        })
    }

    pub fn expiry(&self, service: &ServiceId) -> String {
        let found = self.measured_at(service, Symptom::CertificateExpiring);
        let when = match found.map(|one| self.value(one)) {
            Some(..=0.0) => self.tense("has expired", "had expired").to_owned(),
            Some(left_s) => {
                format!(
                    "{} in {}",
                    self.tense("expires", "was to expire"),
                    time_left(left_s)
                )
            }
            None => self.tense("expires soon", "was about to expire").to_owned(),
        };
        match found.and_then(|one| one.object.as_ref()) {
            Some(secret) => format!("Certificate {secret} of {} {when}", service.name),
            None => format!("A certificate of {} {when}", service.name),
        }
    }

    pub fn waste(&self, service: &ServiceId) -> String {
        let (name, requests) = (&service.name, self.tense("requests", "requested"));
        let uses = self.tense("uses", "used");
        // The figures are those of the CPU, also if only memory is wasted.
        let cpu = self.measured_at(service, Symptom::OverRequested);
        match cpu.filter(|one| 2.0 * one.value <= one.expected && one.expected > 0.0) {
            Some(cpu) => {
                let [asked, used] = [cpu.expected, cpu.value].map(format_number);
                let cores = if asked == "1" { "core" } else { "cores" };
                format!("{name} {requests} {asked} {cores} and {uses} {used}")
            }
            None => format!("{name} {requests} more than it {uses}"),
        }
    }

    pub fn idleness(&self, service: &ServiceId) -> String {
        let start = format!(
            "{} {} no request",
            service.name,
            self.tense("has had", "had")
        );
        match self
            .measured_at(service, Symptom::Idle)
            .map(|one| one.value as i64)
        {
            Some(days @ 1..) => format!("{start} for {}", count(days, "day")),
            _ => format!("{start} so far"),
        }
    }
}
