//! Follows an intruder from outside the cluster to what is worth having. The paths are findings of
//! their own, and their links weigh all other findings. docs/reference/checks.md explains the numbers.

mod gain;
mod network;
#[cfg(test)]
mod tests;

use crate::exploits::Use;
use crate::images::{self, Threat};
use crate::rights::Rights;
use gain::{Gain, WORTH_A_PATH, gain_in};
use network::{Door, Endpoint};
use picket_agent_runtime::{Check, CheckInputs, Found, workloads_and};
use picket_core::finding::{FindingSeverity, Weights};
use picket_inventory::fields::timestamp_at;
use picket_inventory::{ContainerRole, Kind, Object, ProblemSubject};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A path is news if one of its objects is younger than this. It leaves a scanner time to report on
/// a new image.
const ROLLOUT_MS: i64 = 2 * 3_600_000;

/// The kinds that the links of a path are made of, and any further ones.
macro_rules! links_and {
    ($($kind:expr),*) => {
        workloads_and![
            Kind::Service,
            Kind::Ingress,
            Kind::HttpRoute,
            Kind::NetworkPolicy,
            Kind::Namespace,
            Kind::ServiceAccount,
            Kind::Role,
            Kind::RoleBinding,
            Kind::ClusterRole,
            Kind::ClusterRoleBinding
            $(, $kind)*
        ]
    };
}

pub const ATTACK_PATH: Check = Check {
    name: "attack-path",
    controls: &[],
    kinds: links_and![],
    run: |inputs| find_paths(inputs, false),
};

/// It is a check of its own, so that unreadable reports leave the other paths known.
pub const EXPLOITABLE_PATH: Check = Check {
    name: "exploitable-path",
    controls: &[],
    kinds: links_and![Kind::VulnerabilityReport, Kind::VulnerabilityManifest],
    run: |inputs| find_paths(inputs, true),
};

/// A workload as an intruder sees it.
struct Target<'a> {
    endpoint: Endpoint<'a>,
    /// The worst vulnerability of its running containers.
    threat: Option<Threat<'a>>,
    /// Whether each of them has a report.
    is_scanned: bool,
    gain: Option<Gain<'a>>,
}

impl Target<'_> {
    fn is_exploitable(&self) -> bool {
        self.threat
            .is_some_and(|threat| threat.used != Use::Unlisted)
    }

    /// Returns how easy it is to get in.
    fn ease(&self) -> u32 {
        match self.threat.map(|threat| threat.order()) {
            Some((Use::Known, _)) => 300,
            Some((Use::Likely { .. }, _)) => 200,
            Some((_, Some(FindingSeverity::Critical))) => 80,
            _ if self.is_scanned => 0,
            _ => 40,
        }
    }

    fn value(&self) -> u32 {
        self.gain.as_ref().map_or(0, |gain| gain.value)
    }

    fn step(&self) -> String {
        let name = &self.endpoint.workload.name;
        let is_serious = |threat: &Threat<'_>| {
            self.is_exploitable()
                || threat.vulnerability.severity == Some(FindingSeverity::Critical)
        };
        self.threat
            .filter(is_serious)
            .map_or_else(|| name.clone(), |threat| format!("{name} ({threat})"))
    }
}

fn targets<'a>(inputs: &CheckInputs<'a>) -> Vec<Target<'a>> {
    let (objects, scans) = (inputs.objects, images::scans(inputs));
    let rights = Rights::new(objects);
    let target = |endpoint: Endpoint<'a>| {
        let running = endpoint
            .workload
            .containers()
            .filter(|one| one.role != ContainerRole::Init);
        let threats: Vec<_> = running.map(|one| Some(scans.of(one)?.worst[0])).collect();
        Target {
            threat: threats.iter().flatten().copied().max_by_key(Threat::order),
            is_scanned: threats.iter().all(Option::is_some),
            gain: gain_in(objects, &rights, endpoint.workload),
            endpoint,
        }
    };
    network::endpoints(objects)
        .into_iter()
        .map(target)
        .collect()
}

struct Path<'t, 'a> {
    door: Door<'a>,
    /// The workload behind the door, if it only calls the last one.
    via: Option<&'t Target<'a>>,
    last: &'t Target<'a>,
}

impl<'t, 'a> Path<'t, 'a> {
    fn targets(&self) -> impl Iterator<Item = &'t Target<'a>> + use<'t, 'a> {
        self.via.into_iter().chain([self.last])
    }

    fn is_exploitable(&self) -> bool {
        self.targets().any(Target::is_exploitable)
    }

    /// Every path ranks above all findings that are no paths.
    fn rank(&self) -> u32 {
        let ease = self.targets().map(Target::ease).min().unwrap_or_default();
        let direct = if self.via.is_none() { 150 } else { 0 };
        let public = if self.door.is_public { 100 } else { 0 };
        400 + 3 * self.last.value() + ease + direct + public
    }

    fn describe(&self) -> Found {
        let (workload, gain) = (self.last.endpoint.workload, self.last.gain.as_ref());
        let mut chain = Vec::from(self.door.steps());
        chain.extend(self.targets().map(Target::step));
        chain.extend(gain.map(|gain| gain.step.clone()));
        let is_easy = self.door.is_public && self.targets().all(Target::is_exploitable);
        let severity = if is_easy {
            FindingSeverity::Critical
        } else {
            FindingSeverity::High
        };
        let mut found = Found::new(workload.subject(), severity, chain.join(" → "));
        let mut fixes = Vec::new();
        for target in self.targets() {
            let name = &target.endpoint.workload.name;
            if target.is_exploitable() {
                fixes.push(format!("update the image of {name}"));
            } else if !target.is_scanned {
                found.evidence.push(format!("The vulnerabilities of {name} are unknown, because a report is missing or empty"));
            }
        }
        if let Some(via) = self.via {
            let (caller, name) = (via.endpoint.workload.subject(), &workload.name);
            found.evidence.push(format!(
                "No NetworkPolicy keeps {caller} from calling {name}"
            ));
            fixes.push(format!(
                "let a NetworkPolicy keep {} from {name}",
                caller.name
            ));
        }
        found
            .evidence
            .extend(gain.map(|gain| gain.evidence.clone()));
        fixes.extend(gain.map(|gain| gain.fix.clone()));
        let fix = format!(
            "Break one link: {}, or close {}",
            fixes.join(", "),
            self.door.subject()
        );
        found.with_fix(fix).with_rank(self.rank()).with_chain(chain)
    }
}

/// Returns the best path to each workload. At most one workload on a path has no known way in, or
/// every workload in a flat network would be on one.
fn paths<'t, 'a>(targets: &'t [Target<'a>]) -> Vec<Path<'t, 'a>> {
    let mut entries: Vec<_> = targets
        .iter()
        .filter_map(|one| Some((one, one.endpoint.door?)))
        .collect();
    entries.sort_by_key(|(entry, door)| Reverse((door.is_public, entry.ease())));
    let exploitable: Vec<_> = entries
        .iter()
        .copied()
        .filter(|(entry, _)| entry.is_exploitable())
        .collect();
    let best = |last: &'t Target<'a>| {
        let (is_valuable, is_exploitable) = (last.value() >= WORTH_A_PATH, last.is_exploitable());
        let door = last.endpoint.door.filter(|_| is_valuable || is_exploitable);
        let direct = door.map(|door| Path {
            door,
            via: None,
            last,
        });
        if !is_valuable || door.is_some_and(|door| door.is_public) {
            return direct;
        }
        let mut callers = if is_exploitable {
            &entries
        } else {
            &exploitable
        }
        .iter();
        let caller = callers.find(|(entry, _)| entry.endpoint.can_call(&last.endpoint));
        let indirect = caller.map(|&(entry, door)| Path {
            door,
            via: Some(entry),
            last,
        });
        indirect.into_iter().chain(direct).max_by_key(Path::rank)
    };
    targets.iter().filter_map(best).collect()
}

fn find_paths(inputs: &CheckInputs<'_>, is_exploitable: bool) -> Vec<Found> {
    let (objects, targets) = (inputs.objects, targets(inputs));
    let is_young = |object: &&Object| {
        let created = timestamp_at(&object.fields, "/metadata/creationTimestamp");
        created.is_some_and(|at| inputs.now.since_ms(at) < ROLLOUT_MS)
    };
    let new_pods = objects.of_kind(Kind::Pod).filter(is_young);
    let rolled_out: BTreeSet<ProblemSubject> = new_pods
        .map(|pod| objects.template_of(objects.workload_of(pod)).subject())
        .collect();
    let describe = |path: Path<'_, '_>| {
        let mut workloads = path.targets().map(|target| target.endpoint.workload);
        let binding = path.last.gain.as_ref().and_then(|gain| gain.binding);
        let mut found = path.describe();
        found.is_news = binding.iter().chain(&path.door.object).any(is_young)
            || workloads.any(|one| is_young(&one) || rolled_out.contains(&one.subject()));
        found
    };
    let all = paths(&targets).into_iter();
    all.filter(|path| path.is_exploitable() == is_exploitable)
        .map(describe)
        .collect()
}

/// Returns how much more the findings about each workload matter.
pub fn weigh(inputs: &CheckInputs<'_>) -> Weights {
    let targets = targets(inputs);
    let paths = paths(&targets);
    let ends = paths
        .iter()
        .filter(|path| path.via.is_some())
        .flat_map(Path::targets);
    let in_calls: BTreeSet<_> = ends.map(|one| one.endpoint.workload.subject()).collect();
    let weight = |target: &Target<'_>| {
        let subject = target.endpoint.workload.subject();
        let door = target
            .endpoint
            .door
            .map_or(0, |door| if door.is_public { 100 } else { 50 });
        let way_in = if target.is_exploitable() {
            target.ease() / 4
        } else {
            0
        };
        let calls = if in_calls.contains(&subject) { 50 } else { 0 };
        let percent = door + way_in + calls + target.value() / 2;
        (percent > 0).then(|| (subject.to_string(), percent))
    };
    targets.iter().filter_map(weight).collect()
}
