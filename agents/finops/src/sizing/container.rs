//! The formula for one container, and its floors.

use super::Subject;
use super::leak::is_leaking;
use picket_core::advice::{ContainerAdvice, RequestAdvice, WHOLE_POD};
use picket_core::quantity::{format_bytes, format_millicores, parse_json_field};
use picket_core::time::{DAY_MS, HOUR_MS};
use picket_core::usage_history::ContainerHistory;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ContainerRole, ContainerSpec, Kind, Object};
use serde_json::Value;

pub(super) const MIB: f64 = 1_048_576.0;
/// A runtime needs memory beside its heap, for code, stacks and buffers.
pub(super) const HEAP_FACTOR: f64 = 1.25;
/// A container that was killed needed more than it had, by an unknown amount.
const OOM_FACTOR: f64 = 1.25;
/// A start that uses less than this multiple of the percentile is ordinary load.
const STARTUP_FACTOR_MIN: f64 = 2.0;
/// Older usage may be that of another version. A weekend without pods is shorter.
const AGE_MAX_MS: i64 = 3 * DAY_MS;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Cpu,
    Memory,
}

impl Resource {
    pub const BOTH: [Self; 2] = [Self::Cpu, Self::Memory];

    pub const fn key(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
        }
    }

    pub const fn of(self, advice: &ContainerAdvice) -> &RequestAdvice {
        match self {
            Self::Cpu => &advice.cpu,
            Self::Memory => &advice.memory,
        }
    }

    pub const fn of_mut(self, advice: &mut ContainerAdvice) -> &mut RequestAdvice {
        match self {
            Self::Cpu => &mut advice.cpu,
            Self::Memory => &mut advice.memory,
        }
    }

    /// Rounds up to a millicore or a MiB, but not for an error of floating-point arithmetic.
    pub fn round_up(self, amount: f64) -> f64 {
        match self {
            Self::Cpu => (amount * 1000.0 - 1e-3).ceil() / 1000.0,
            Self::Memory => (amount / MIB - 1e-6).ceil() * MIB,
        }
    }

    pub fn format(self, amount: f64) -> String {
        let amount = self.round_up(amount);
        match self {
            Self::Cpu => format_millicores((amount * 1000.0).round() as u64),
            Self::Memory => format_bytes(amount as u64),
        }
    }

    fn raise_to_minimum(self, request: &mut RequestAdvice, minimum: f64) {
        let why = format!("{}; the minimum is {}", request.why, self.format(minimum));
        request.raise_to(self.round_up(minimum), why);
    }

    /// Reads the limit of a container or a pod.
    pub fn limit(self, spec: &Value) -> Option<f64> {
        parse_json_field(&spec["resources"]["limits"][self.key()])
    }

    /// Reads the request of a container or a pod. Kubernetes copies the limit if there is none.
    pub fn request(self, spec: &Value) -> Option<f64> {
        parse_json_field(&spec["resources"]["requests"][self.key()]).or_else(|| self.limit(spec))
    }
}

fn status_in<'a>(pod: &'a Object, container: &str) -> Option<&'a Value> {
    ["/status/containerStatuses", "/status/initContainerStatuses"]
        .into_iter()
        .flat_map(|list| array_at(&pod.fields, list))
        .find(|status| status["name"] == container)
}

/// Returns what holds the resources that a container has in a pod. While a resize waits, those in
/// the status are in force.
pub(super) fn in_force<'a>(pod: &'a Object, container: &str) -> Option<&'a Value> {
    let status = status_in(pod, container).filter(|status| status["resources"].is_object());
    status.or_else(|| Some(pod.containers().find(|c| c.name == container)?.fields))
}

impl Subject<'_> {
    /// Returns the requests that a container has in the running pods.
    pub(super) fn requests_in_pods(&self, container: &str, resource: Resource) -> Vec<f64> {
        let specs = self.pods.iter().filter_map(|pod| in_force(pod, container));
        specs.filter_map(|spec| resource.request(spec)).collect()
    }

    /// Returns the request in the template, unless every pod has another.
    fn request_now(&self, spec: ContainerSpec<'_>, resource: Resource) -> Option<f64> {
        let declared = resource.request(spec.fields);
        let in_pods = self.requests_in_pods(spec.name, resource);
        let shared = declared.filter(|own| in_pods.iter().any(|other| is_same(*own, *other)));
        let largest = in_pods.into_iter().reduce(f64::max);
        shared.or(largest).or(declared)
    }

    pub(super) fn advise_container(&self, spec: ContainerSpec<'_>) -> ContainerAdvice {
        let history_of = |name: &str| self.history?.containers.get(name);
        let history = history_of(spec.name)
            .or_else(|| history_of(WHOLE_POD).filter(|_| self.has_one_container()));
        let days = history.map_or(0.0, |history| self.days_in(history));
        let unadvised = |resource: Resource| RequestAdvice {
            now: self.request_now(spec, resource),
            ..RequestAdvice::default()
        };
        let (mut cpu, mut memory) = (unadvised(Resource::Cpu), unadvised(Resource::Memory));
        let sized = self.usable(history, days).and_then(|history| {
            cpu.used = history.cpu_percentile(self.formula.cpu_percentile);
            memory.used = history.memory_peak_bytes();
            self.size_memory(spec, history, &mut memory)?;
            self.size_cpu(history, &mut cpu);
            Ok(())
        });
        if let Err(why) = sized {
            (cpu.why, memory.why) = (why.clone(), why);
        }
        ContainerAdvice {
            container: spec.name.to_owned(),
            is_init: spec.role == ContainerRole::Sidecar,
            is_external: false,
            cpu,
            memory,
            days,
        }
    }

    /// Returns the time since the first measurement. Days without any count only for a CronJob.
    fn days_in(&self, history: &ContainerHistory) -> f64 {
        let (Some(first), Some(last)) = (history.hours.first(), history.hours.last()) else {
            return 0.0;
        };
        let span = (last.start.since_ms(first.start) + HOUR_MS) as f64 / DAY_MS as f64;
        if self.workload.kind == Kind::CronJob {
            let until = self.history.map_or(last.start, |all| all.until);
            return span.max(until.since_ms(first.start) as f64 / DAY_MS as f64);
        }
        let by_day = (history.hours).chunk_by(|a, b| a.start.0 / DAY_MS == b.start.0 / DAY_MS);
        span.min(by_day.count() as f64)
    }

    /// Returns the history, or why it is no basis for advice.
    fn usable<'h>(
        &self,
        history: Option<&'h ContainerHistory>,
        days: f64,
    ) -> Result<&'h ContainerHistory, String> {
        if let Some(vpa) = self.vpa {
            return Err(format!("the VerticalPodAutoscaler {} sets it", vpa.name));
        }
        let Some((history, last)) = history.and_then(|all| Some((all, all.hours.last()?))) else {
            let has_whole_pods = self
                .history
                .is_some_and(|all| all.containers.contains_key(WHOLE_POD));
            let why = if has_whole_pods && !self.has_one_container() {
                "cAdvisor's series lack the label `container`, and the pod has several containers"
            } else {
                "no usage was measured"
            };
            return Err(format!("too little data: {why}"));
        };
        let needed = self.formula.days_min;
        // A CronJob must have run three times, and others for a quarter of the time.
        let (hours_min, newest) = match (self.workload.kind, self.history) {
            (Kind::CronJob, Some(all)) => (needed.min(3.0), all.until),
            _ => (needed * 6.0, last.start),
        };
        let hours = history.hours.len();
        // The first and the last hour of a history may be cut off.
        if days + 2.0 / 24.0 < needed {
            Err(format!("too little data: {days:.1} of {needed} days"))
        } else if (hours as f64) < hours_min {
            Err(format!("too little data: {hours} of {hours_min:.0} hours"))
        } else if self.now.since_ms(newest) > AGE_MAX_MS {
            let age = self.now.since_ms(newest) / DAY_MS;
            Err(format!("too little data: none for the last {age} days"))
        } else {
            Ok(history)
        }
    }

    fn size_cpu(&self, history: &ContainerHistory, cpu: &mut RequestAdvice) {
        let resource = Resource::Cpu;
        let measured = history.hours.iter().filter(|hour| hour.pods > 0.0).count();
        let is_enough = 2 * measured >= history.hours.len();
        cpu.used = cpu.used.filter(|cores| cores.is_finite() && is_enough);
        let Some(used) = cpu.used else {
            cpu.why = "too little data: CPU use is missing for most hours".to_owned();
            return;
        };
        cpu.advised = Some(resource.round_up(used));
        cpu.why = format!(
            "the busiest pod uses at most {} for {} % of the time",
            resource.format(used),
            self.formula.cpu_percentile
        );
        resource.raise_to_minimum(cpu, self.formula.cores_min);
        let startup = history.startup_cpu_cores;
        if let Some(peak) = startup.filter(|peak| *peak > used * STARTUP_FACTOR_MIN) {
            // The container starts with its present request, so the start is no reason for more.
            let floor = resource.round_up(peak.min(cpu.now.unwrap_or(peak)));
            let why = format!("it uses {} while it starts", resource.format(peak));
            cpu.raise_to(floor, why);
        }
    }

    /// # Errors
    /// Returns why neither request gets advice.
    fn size_memory(
        &self,
        spec: ContainerSpec<'_>,
        history: &ContainerHistory,
        memory: &mut RequestAdvice,
    ) -> Result<(), String> {
        let resource = Resource::Memory;
        let peak = memory.used.unwrap_or(0.0);
        let heap = spec.fields["heap"].as_f64();
        // A runtime may take weeks to fill its heap, and stops there.
        if heap.is_none_or(|heap| peak > heap * HEAP_FACTOR) && is_leaking(&history.hours) {
            return Err(format!(
                "its memory use keeps growing, so far to {}; look for a leak",
                resource.format(peak)
            ));
        }
        let margin = self.formula.memory_margin_percent;
        memory.advised = Some(resource.round_up(peak * (1.0 + margin / 100.0)));
        memory.why = format!("the peak of {} plus {margin} %", resource.format(peak));
        resource.raise_to_minimum(memory, self.formula.bytes_min);
        if let Some(heap) = heap {
            let floor = (heap * HEAP_FACTOR).min(resource.limit(spec.fields).unwrap_or(f64::MAX));
            let why = format!("its heap may grow to {}", resource.format(heap));
            memory.raise_to(resource.round_up(floor), why);
        } else if let (true, Some(now)) = (spec.fields["heap"].is_string(), memory.now) {
            memory.raise_to(now, "it sets a heap size that its manifest does not show");
        }
        // Without a limit, the node killed it, and a smaller request would make that likelier.
        let without_limit = peak.max(memory.now.unwrap_or(0.0) / OOM_FACTOR);
        let kills = history.oom_kill.iter().map(|kill| kill.limit_bytes);
        for limit in kills.chain(self.limits_at_last_kills(spec.name)) {
            let why = format!(
                "it was killed for lack of memory at {}",
                resource.format(limit.unwrap_or(peak))
            );
            let floor = limit.unwrap_or(without_limit) * OOM_FACTOR;
            memory.raise_to(resource.round_up(floor), why);
        }
        Ok(())
    }

    /// Returns the container's memory limit in each pod in which its last run ended in an OOM kill.
    fn limits_at_last_kills(&self, container: &str) -> Vec<Option<f64>> {
        let killed = self.pods.iter().filter_map(|pod| {
            let reason = str_at(status_in(pod, container)?, "/lastState/terminated/reason")?;
            in_force(pod, container).filter(|_| reason == "OOMKilled")
        });
        killed.map(|spec| Resource::Memory.limit(spec)).collect()
    }
}

/// Compares quantities, whose notations may differ in the last bits.
pub(super) fn is_same(one: f64, other: f64) -> bool {
    (one - other).abs() <= one.abs() * 1e-9
}
