//! Asks what unrelated workloads that fail together have in common.

use super::crowd::{Crowd, median};
use super::failure::{Failure, OwnFault, Surroundings};
use super::symptoms::holds_incident_open;
use crate::detector::NodeLoad;
use crate::service::PodUsage;
use picket_core::anomaly::{Anomaly, SharedFault};
use picket_core::clues::{ErrorKind, SeenError};
use picket_core::decided::DNS_DOES_NOT_ANSWER;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// A cause that nothing else shows needs this many unrelated victims.
pub(super) const UNNAMED_VICTIMS_MIN: usize = 3;
/// Failures that began this much earlier than most have another cause.
pub(super) const SPREAD_MS: i64 = 5 * 60_000;
/// A node is short of CPU from this load on. So it is if one pod takes `HOG_SHARE` of it, and more
/// than its request.
const NODE_LOAD_MIN: f64 = 0.85;
const HOG_SHARE: f64 = 0.4;
/// Failures that spans show began at once if they are this close. Metrics need two reports.
pub(super) const TOGETHER_MS: i64 = 30_000;
/// A cause without a name holds back an offer for this long. That leaves time to make the offer
/// within five minutes.
pub(super) const GUESS_MAX_MS: i64 = 270_000;
/// More unrelated workloads than this do not each need a repair at the same time.
const COINCIDENCE_MAX: usize = 10;
/// Quick errors suggest a shared cause only if they hit more than one service in this many.
const QUICK_ERRORS_ONE_IN: usize = 10;

/// One thing from which several workloads suffer.
#[derive(Clone, Debug)]
pub(super) struct SharedCause {
    /// The name of the rule that found it.
    pub rule: &'static str,
    pub root: ServiceId,
    /// What is wrong with the root. `None` if it is a workload whose own state says that.
    pub what: Option<Description>,
    /// False if only the victims show that there is a shared cause.
    pub is_named: bool,
    pub crowd: Crowd,
    pub victims: BTreeSet<ServiceId>,
    pub onset: Timestamp,
    /// What first goes wrong after this time has another cause.
    pub until: Timestamp,
}

impl SharedCause {
    /// Returns a cause with a name, and as yet without victims.
    pub fn named(
        rule: &'static str,
        (root, what): (ServiceId, Option<Description>),
        onset: Timestamp,
    ) -> Self {
        Self {
            rule,
            root,
            what,
            is_named: true,
            crowd: Crowd::Any,
            victims: BTreeSet::new(),
            onset,
            until: onset,
        }
    }

    pub fn is_dns(&self) -> bool {
        self.rule == DNS_DOES_NOT_ANSWER
    }

    pub fn has_victim(&self, failure: &Failure<'_>) -> bool {
        (failure.services().iter()).any(|one| self.victims.contains(*one))
    }
}

/// A shared fault as one sentence, and in the parts that a page needs.
#[derive(Clone, Debug)]
pub(super) struct Description {
    pub sentence: String,
    pub parts: SharedFault,
}

impl Description {
    pub fn new(subject: &str, present: &str, past: &str) -> Self {
        let parts = SharedFault {
            present: format!("{subject} {present}"),
            past: format!("{subject} {past}"),
            detail: String::new(),
        };
        Self {
            sentence: parts.present.clone(),
            parts,
        }
    }

    pub fn with_detail(mut self, link: &str, detail: &str) -> Self {
        self.sentence = format!("{}{link}{detail}", self.sentence);
        detail.clone_into(&mut self.parts.detail);
        self
    }
}

/// The failures that no shared cause explains yet.
pub(super) struct Search<'a> {
    pub failures: Vec<Failure<'a>>,
    /// The work that is left undone. It has no part in the failures.
    pub undone: &'a [Anomaly],
    pub around: &'a Surroundings,
    pub graph: &'a ServiceGraph,
    pub cluster: &'a ClusterName,
    /// The number of services that report their requests.
    pub monitored: usize,
    /// Failures that begin within this time begin at once, as far as telemetry can tell.
    pub together_ms: i64,
    /// Metrics may date a failure this much too late.
    pub lag_ms: i64,
    pub now: Timestamp,
}

impl<'a> Search<'a> {
    pub fn select(&self, fits: impl Fn(&Failure<'a>) -> bool) -> Vec<&Failure<'a>> {
        self.failures.iter().filter(|one| fits(one)).collect()
    }

    /// Returns true if at least `count` of the failures neither call each other nor are called.
    pub fn are_unrelated(&self, failures: &[&Failure<'_>], count: usize) -> bool {
        let mut related = BTreeSet::new();
        let apart = failures.iter().filter(|one| {
            let is_new = !related.contains(&one.root);
            if is_new {
                related.extend(self.graph.dependants(&one.root).into_keys());
                related.extend(self.graph.dependencies(&one.root).into_keys());
            }
            is_new
        });
        apart.take(count).count() == count
    }

    /// Returns true if nothing but a shared cause accounts for a failure.
    fn is_unexplained(&self, one: &Failure<'_>) -> bool {
        one.is_starved
            || (one.own == OwnFault::None
                && !one.is_confined()
                && !self.has_unique_error(one)
                && !one.calls_one_that_is_down(self.graph, &one.root))
    }

    fn has_unique_error(&self, one: &Failure<'_>) -> bool {
        let is_elsewhere = |error| {
            let others = self.failures.iter().filter(|other| other.root != one.root);
            (others.filter_map(|other| other.own_error(self.now))).any(|e| are_alike(e, error))
        };
        !one.own_error(self.now).is_none_or(is_elsewhere)
    }

    /// Takes out the failures that a cause without a name must not explain: those with evidence
    /// of their own, and those that have waited long enough for a remedy. No remedy helps a
    /// workload that is only slow with one of the `busy_nodes`.
    pub fn take_beyond_guessing(&mut self, busy_nodes: &[&SharedCause]) -> Vec<Failure<'a>> {
        let is_grave = |one: &Failure<'_>| !one.is_only_slow() || one.waits();
        let are_few = self.select(is_grave).len() <= COINCIDENCE_MAX;
        let beyond = self.select(|one| {
            let is_overdue = self.now.since_ms(one.onset) >= GUESS_MAX_MS
                && one.harm.iter().any(|a| holds_incident_open(a));
            let slows_with_node =
                one.is_only_slow() && busy_nodes.iter().any(|node| node.has_victim(one));
            let may_have_remedy = self.around.stalled.contains_key(&one.root)
                || (!slows_with_node && (one.own > OwnFault::None || (are_few && is_grave(one))));
            let apart_ms = one.apart_since.map(|since| self.now.since_ms(since));
            one.has_own_evidence
                || (is_overdue && may_have_remedy)
                || apart_ms > Some(self.together_ms + TOGETHER_MS)
                || (one.stands_out() && self.has_unique_error(one))
        });
        let roots: BTreeSet<_> = beyond.iter().map(|one| one.root.clone()).collect();
        (self
            .failures
            .extract_if(.., |one| !one.is_starved && roots.contains(&one.root)))
        .collect()
    }

    /// Takes the failures that fit out of the search. Returns `None` if there are none.
    pub fn take(
        &mut self,
        rule: &'static str,
        (root, what): (ServiceId, Option<Description>),
        is_named: bool,
        fits: impl Fn(&Failure<'a>) -> bool,
    ) -> Option<SharedCause> {
        let is_victim = |one: &mut Failure<'a>| one.own < OwnFault::Certain && fits(one);
        let taken: Vec<_> = self.failures.extract_if(.., is_victim).collect();
        Some(SharedCause {
            until: self.now.plus_ms(TOGETHER_MS),
            crowd: match is_named {
                true => Crowd::Any,
                false => Crowd::of(&taken.iter().collect::<Vec<_>>()),
            },
            onset: taken.iter().map(|one| one.onset).min()?,
            victims: (taken.iter().flat_map(Failure::services).cloned()).collect(),
            rule,
            root,
            what,
            is_named,
        })
    }

    pub fn whole_cluster(&self) -> ServiceId {
        ServiceId::of_workload(self.cluster.clone(), "_", "Cluster", self.cluster.as_str())
    }

    fn node(&self, name: &str) -> ServiceId {
        ServiceId::of_workload(self.cluster.clone(), "_", "Node", name)
    }

    /// Blames a node that lacks something, or on which alone the pods of several workloads fail.
    pub fn named_node(&mut self, name: &str, load: &NodeLoad) -> Option<SharedCause> {
        let Some((what, taker, victims_min)) = shortage(name, load) else {
            let is_here = |one: &Failure<'_>| one.only_bad_node().is_some_and(|bad| bad == name);
            let what = Description::new(
                &format!("Pods on node {name}"),
                "do badly, while their siblings elsewhere are well",
                "did badly, while their siblings elsewhere were well",
            );
            let is_shared = self.are_unrelated(&self.select(is_here), 2);
            return is_shared.then(|| {
                self.take(
                    "only_pods_on_the_node_do_badly",
                    (self.node(name), Some(what)),
                    true,
                    is_here,
                )
            })?;
        };
        let is_exposed = |one: &Failure<'_>| {
            one.runs_on(name)
                && !one.fails_by_itself()
                && (load.state.trouble.is_some() || !one.stands_out())
                && taker.is_none_or(|taker| !one.services().contains(taker))
        };
        let exposed = self.select(|one| is_exposed(one) && one.own < OwnFault::Release);
        // A node that is gone is reason enough for the loss of its pods.
        let is_lost = load.state.trouble.as_deref() == Some("NotReady")
            && exposed
                .iter()
                .any(|failure| self.around.lost_pods.contains_key(&failure.root));
        // One slow victim confirms a full node, but one that fails while the others are well does not.
        let harmed: usize = exposed.iter().map(|one| one.services().len()).sum();
        let is_alone = 2 * harmed < load.monitored && !self.are_unrelated(&exposed, 2);
        let crowd = match Crowd::of(&exposed) {
            Crowd::Fails if is_alone && !is_lost => return None,
            _ if load.state.trouble.is_some() => Crowd::Any,
            slow @ Crowd::Slows { .. } => slow,
            _ => Crowd::starved(&exposed),
        };
        if !is_lost && !self.are_unrelated(&exposed, victims_min) {
            return None;
        }
        let began = median(exposed.iter().map(|one| one.onset))?.plus_ms(-SPREAD_MS);
        // A release is innocent if it does no worse than its neighbours.
        let neighbours = Crowd::slowed(&exposed);
        let cause = self.take(
            "node_lacks_something",
            (self.node(name), Some(what)),
            true,
            |one| {
                is_exposed(one)
                    && one.onset >= began
                    && crowd.admits(one)
                    && (one.own < OwnFault::Release || neighbours.is_alike(one))
            },
        )?;
        Some(SharedCause { crowd, ..cause })
    }

    /// Where nothing shows who calls whom, blames the only workload that went down when unrelated
    /// ones began to fail.
    pub fn dependency(&mut self, earlier: &[(SharedCause, Timestamp)]) -> Option<SharedCause> {
        let down = self.around.lost_pods.iter().chain(&self.around.stalled);
        let suspects = down.filter(|(one, _)| Some(*one) != self.around.dns.as_ref());
        let mut causes: BTreeMap<_, _> = suspects
            .filter_map(|(one, since)| Some((one, self.victims_of(one, *since, earlier)?)))
            .collect();
        let is_known = |one: &ServiceId| earlier.iter().any(|(cause, _)| cause.root == *one);
        if causes.len() > 1 {
            causes.retain(|one, _| is_known(one));
        }
        let (root, victims) = causes.pop_first()?;
        self.take(
            "only_one_workload_went_down",
            (root.clone(), None),
            true,
            |one| one.root == *root || victims.contains(&one.root),
        )
    }

    /// Returns the roots of the failures that the outage of `down` explains, if they are enough.
    fn victims_of(
        &self,
        down: &ServiceId,
        since: Timestamp,
        earlier: &[(SharedCause, Timestamp)],
    ) -> Option<BTreeSet<ServiceId>> {
        // A victim may go from one outage to the next without a good report between them.
        let goes_on = |one: &Failure<'_>, cause: &SharedCause| {
            let is_over = cause.until < since && self.now.since_ms(cause.until) > self.lag_ms;
            (cause.root == *down || (is_over && cause.is_named)) && cause.has_victim(one)
        };
        let span = -self.together_ms..=2 * self.together_ms;
        let mut near = self.select(|one| {
            let is_near = span.contains(&one.first_onset().since_ms(since))
                || earlier.iter().any(|(cause, _)| goes_on(one, cause));
            is_near && one.root != *down && one.own == OwnFault::None && one.has_only_metrics()
        });
        // Where workloads merely slow down, this one is one more victim, whose probes time out.
        let own = self.failures.iter().find(|one| one.root == *down);
        let is_slow = |a: &&Anomaly| a.service == *down && a.added_delay_ms().is_some();
        if own.is_some_and(|own| own.harm.iter().any(is_slow))
            || matches!(Crowd::of(&near), Crowd::Slows { .. })
        {
            return None;
        }
        let has_lost_pods = self.around.lost_pods.contains_key(down);
        near.retain(|one| {
            let is_down_too = self.around.stalled.contains_key(&one.root);
            !one.is_only_slow()
                && !is_down_too
                && !one.calls_one_that_is_down(self.graph, down)
                && (has_lost_pods || one.waits())
        });
        // Two suffice if they are refused at once, and nobody else misses the workload.
        let is_plain =
            near.iter().all(|one| !one.waits()) && own.is_none_or(|own| own.services().len() == 1);
        let roots = near.iter().map(|one| one.root.clone()).collect();
        // Neighbours may call each other unseen, so they are one witness.
        let mut namespaces = BTreeSet::new();
        near.retain(|one| one.is_settled && namespaces.insert(&one.root.namespace));
        let needed = if is_plain { 2 } else { UNNAMED_VICTIMS_MIN };
        self.are_unrelated(&near, needed).then_some(roots)
    }

    /// Blames a node if half of the workloads on it degrade.
    pub fn busy_node(&mut self, name: &str, load: &NodeLoad) -> Option<SharedCause> {
        // If there is no other node, failed requests say nothing about this one.
        let has_others = self.around.nodes.len() > 1;
        let is_here = |one: &Failure<'_>| {
            one.runs_on(name)
                && (one.is_only_slow() || one.is_starved || (has_others && !one.is_between_pods()))
        };
        let here = self.select(is_here);
        let all = self.select(|one| self.is_unexplained(one));
        let fits = self
            .half_of(&here, load.monitored)
            .filter(|_| 2 * here.len() > all.len())?;
        let used: f64 = load.pods.iter().map(|(_, pod)| pod.cores).sum();
        let busiest = largest(load, |pod| pod.cores).filter(|(.., pod)| 2.0 * pod.cores > used);
        let hint = busiest.map_or(String::new(), |(_, pod, usage)| {
            format!(". Its busiest is {pod}, with {:.1} cores", usage.cores)
        });
        let subject = format!("Unrelated workloads on node {name}");
        let what = Description::new(&subject, "degrade together", "degraded together").with_detail(
            ", and ",
            &format!("Picket cannot see what the node lacks{hint}"),
        );
        self.take(
            "half_of_the_node_degrades",
            (self.node(name), Some(what)),
            false,
            |one| one.runs_on(name) && fits(one),
        )
    }

    /// Joins failures that are too many, or too close in time, to be a coincidence.
    pub fn unnamed(&mut self) -> Option<SharedCause> {
        let all = self.select(|_| true);
        let burst = self.burst();
        let wide = self.half_of(&all, self.monitored);
        let fits = |one: &Failure<'_>| {
            burst.as_ref().is_some_and(|fits| fits(one)) || wide.as_ref().is_some_and(|f| f(one))
        };
        let victims = self.select(fits);
        let is_lost = |one: &&&Failure<'_>| one.is_between_pods() && !one.is_only_slow();
        let what = if 2 * victims.iter().filter(is_lost).count() > victims.len() {
            Description::new(
                "Calls between unrelated pods",
                "get lost on their way",
                "got lost on their way",
            )
            .with_detail(", so ", "the network or the DNS is the likely cause")
        } else {
            Description::new(
                "Unrelated workloads",
                "degrade together",
                "degraded together",
            )
            .with_detail(
                ", so ",
                "they share a cause that Picket cannot see: a dependency, the DNS, the network or \
                 their nodes",
            )
        };
        self.take(
            "too_many_for_a_coincidence",
            (self.whole_cluster(), Some(what)),
            false,
            fits,
        )
    }

    /// If these failures cover half of `population` services, returns the test for their victims.
    fn half_of(
        &self,
        failures: &[&Failure<'_>],
        population: usize,
    ) -> Option<impl Fn(&Failure<'_>) -> bool + use<>> {
        let mut unexplained = failures.to_vec();
        unexplained.retain(|one| self.is_unexplained(one));
        let crowd = Crowd::of(&unexplained);
        unexplained.retain(|one| crowd.admits(one));
        let count: usize = unexplained.iter().map(|one| one.services().len()).sum();
        if 2 * count < population || !self.are_unrelated(&unexplained, UNNAMED_VICTIMS_MIN) {
            return None;
        }
        let began = median(unexplained.iter().map(|one| one.onset))?.plus_ms(-SPREAD_MS);
        Some(move |one: &Failure<'_>| {
            (one.own < OwnFault::Release || crowd.clears_release(one))
                && one.onset >= began
                && crowd.admits(one)
        })
    }

    /// If several unexplained failures began at once, returns the test for their victims.
    fn burst(&self) -> Option<impl Fn(&Failure<'_>) -> bool + use<>> {
        let mut unexplained = self.select(|one| self.is_unexplained(one));
        let is_quick = |one: &&Failure<'_>| one.fails_by_itself() && !one.is_between_pods();
        if QUICK_ERRORS_ONE_IN * unexplained.iter().copied().filter(is_quick).count()
            <= self.monitored
        {
            unexplained.retain(|one| !is_quick(one));
        }
        let roots: BTreeSet<_> = unexplained.iter().map(|one| one.root.clone()).collect();
        unexplained.retain(|one| one.is_settled);
        let together_ms = self.together_ms;
        unexplained.iter().find_map(|first| {
            let is_near = |one: &&Failure<'_>| {
                (0..=together_ms).contains(&one.onset.since_ms(first.onset))
                    && one.is_only_slow() == first.is_only_slow()
                    && (one.is_only_slow() || one.waits() == first.waits())
            };
            let mut near: Vec<_> = unexplained.iter().copied().filter(is_near).collect();
            let crowd = Crowd::of(&near);
            near.retain(|one| crowd.admits(one));
            let span = first.onset..=first.onset.plus_ms(2 * together_ms);
            let roots = (self.are_unrelated(&near, UNNAMED_VICTIMS_MIN)).then(|| roots.clone())?;
            Some(move |one: &Failure<'_>| {
                (roots.contains(&one.root) || crowd.clears_release(one))
                    && span.contains(&one.onset)
                    && crowd.admits(one)
            })
        })
    }
}

fn are_alike(one: &SeenError, other: &SeenError) -> bool {
    let letters = |e: &SeenError| e.text.replace(|c: char| !c.is_alphabetic(), "");
    one.kind == other.kind && (one.kind != ErrorKind::Other || letters(one) == letters(other))
}

/// Returns the workload, the name and the usage of the pod that takes the most of something.
fn largest(load: &NodeLoad, of: fn(&PodUsage) -> f64) -> Option<(&ServiceId, String, &PodUsage)> {
    let using = load.pods.iter().filter(|(_, pod)| of(pod) > 0.0);
    let (service, pod) = using.max_by(|a, b| of(&a.1).total_cmp(&of(&b.1)))?;
    let name = format!("pod {}/{:.80}", service.namespace, pod.pod);
    Some((service, name, pod))
}

/// Says what a node lacks and which workload takes it, with the number of victims that confirms it.
fn shortage<'a>(
    name: &str,
    load: &'a NodeLoad,
) -> Option<(Description, Option<&'a ServiceId>, usize)> {
    let node = format!("Node {name}");
    if let Some(trouble) = &load.state.trouble {
        let of: fn(&PodUsage) -> f64 = match trouble.as_str() {
            "MemoryPressure" => |pod| pod.memory_bytes,
            "DiskPressure" => |pod| pod.disk_bytes,
            _ => |_| 0.0,
        };
        let mut what = Description::new(
            &node,
            &format!("reports {trouble}"),
            &format!("reported {trouble}"),
        );
        if let Some((_, pod, usage)) = largest(load, of) {
            let taker = format!("{pod} takes the most, {:.0} MiB", of(usage) / 1_048_576.0);
            what = what.with_detail(", and ", &taker);
        }
        return Some((what, None, 2));
    }
    let cores = Some(load.state.millicores as f64 / 1000.0).filter(|cores| *cores > 0.0)?;
    let (service, pod, usage) = largest(load, |pod| pod.cores)?;
    let is_full = load.pods.iter().map(|(_, pod)| pod.cores).sum::<f64>() >= NODE_LOAD_MIN * cores;
    let is_hog = usage.cores >= (HOG_SHARE * cores).max(usage.requested_cores);
    let taker = format!("{pod} takes the most, {:.1} of {cores} cores", usage.cores);
    let what = Description::new(&node, "is short of CPU", "was short of CPU")
        .with_detail(", and ", &taker);
    let victims_min = if is_full && is_hog { 1 } else { 2 };
    (is_full || is_hog).then_some((what, is_hog.then_some(service), victims_min))
}
