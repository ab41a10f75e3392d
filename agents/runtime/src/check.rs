//! Checks: pure functions from what is known about a cluster to findings.

use crate::FoundSymptom;
use picket_core::advice::WorkloadAdvice;
use picket_core::finding::{Exception, Finding, FindingSeverity};
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::owner_reference::Owner;
use picket_core::policy::{SettingSpec, SettingValues};
use picket_core::time::Timestamp;
use picket_core::usage_history::WorkloadHistory;
use picket_inventory::{ClusterObjects, Kind, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeMap;

/// One question that an agent asks about a cluster or about manifests.
#[derive(Copy, Clone, Debug)]
pub struct Check {
    /// Lower-case words joined by hyphens. It is part of the ids of findings, so it never changes.
    pub name: &'static str,
    /// The controls of published standards that the check tests.
    pub controls: &'static [&'static str],
    /// The kinds that the check reads. If one cannot be read, the check's result is unknown.
    pub kinds: &'static [Kind],
    pub run: fn(&CheckInputs<'_>) -> Vec<Found>,
}

/// Computes the requests that workloads should have. It runs before the checks.
#[derive(Copy, Clone, Debug)]
pub struct Adviser {
    /// The kinds that it reads. It also runs if one cannot be read.
    pub kinds: &'static [Kind],
    pub run: fn(&CheckInputs<'_>) -> Vec<WorkloadAdvice>,
}

/// What a check may read.
#[derive(Copy, Clone, Debug)]
#[non_exhaustive]
pub struct CheckInputs<'a> {
    /// `None` in a scan.
    pub cluster: Option<&'a ClusterName>,
    pub objects: &'a ClusterObjects,
    pub supplied: &'a crate::Supplied,
    pub now: Timestamp,
    /// What the policy sets for the agent; nothing in a scan.
    pub settings: &'a SettingValues,
    /// Empty in a scan, and unless an agent of the process has an [`Adviser`].
    pub history: &'a BTreeMap<ServiceId, WorkloadHistory>,
    /// The adviser's result for the workloads that have a history.
    pub advice: &'a BTreeMap<ServiceId, WorkloadAdvice>,
}

impl<'a> CheckInputs<'a> {
    #[must_use]
    pub fn new(
        cluster: Option<&'a ClusterName>,
        objects: &'a ClusterObjects,
        now: Timestamp,
    ) -> Self {
        static NO_HISTORY: BTreeMap<ServiceId, WorkloadHistory> = BTreeMap::new();
        static NO_ADVICE: BTreeMap<ServiceId, WorkloadAdvice> = BTreeMap::new();
        Self {
            cluster,
            objects,
            supplied: crate::Supplied::none(),
            now,
            settings: SettingValues::none(),
            history: &NO_HISTORY,
            advice: &NO_ADVICE,
        }
    }

    /// Returns the value of one of the agent's settings in a namespace.
    #[must_use]
    pub fn setting(&self, spec: &SettingSpec, namespace: &str) -> f64 {
        self.cluster.map_or(spec.default, |cluster| {
            self.settings.get(spec, cluster, namespace)
        })
    }

    /// Returns the value of one of the agent's settings for a workload.
    #[must_use]
    pub fn setting_for(&self, spec: &SettingSpec, workload: &ProblemSubject) -> f64 {
        self.cluster.map_or(spec.default, |cluster| {
            let (kind, name) = (&workload.kind, &workload.name);
            let service = ServiceId::of_workload(cluster.clone(), &workload.namespace, kind, name);
            self.settings.get_for(spec, &service)
        })
    }
}

/// What a check says about one object. [`Check::evaluate`] turns it into a finding.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Found {
    pub subject: ProblemSubject,
    pub container: Option<String>,
    pub severity: FindingSeverity,
    pub summary: String,
    pub fix: Option<String>,
    /// See [`Finding::brief_fix`].
    pub brief_fix: Option<String>,
    /// See [`Finding::command`].
    pub command: Option<String>,
    /// See [`Finding::idle_pods`].
    pub idle_pods: Option<u32>,
    pub evidence: Vec<String>,
    pub monthly_saving_usd: Option<f64>,
    /// This and the next six fields are those of [`Finding`].
    pub paths: Vec<String>,
    pub patch: Option<String>,
    pub rank: Option<u32>,
    pub chain: Vec<String>,
    pub is_system: bool,
    pub exception: Option<Exception>,
    pub part_of: Option<String>,
    /// The check's controls that fail; `None` for all of them.
    pub controls: Option<Vec<&'static str>>,
    /// Whether a rollout may have caused it, and people should be told if the finding is new.
    pub is_news: bool,
    /// See [`Found::with_symptom`].
    pub symptom: Option<(ProblemSubject, FoundSymptom)>,
}

impl Found {
    #[must_use]
    pub fn new(subject: ProblemSubject, severity: FindingSeverity, summary: String) -> Self {
        Self {
            subject,
            container: None,
            severity,
            summary,
            fix: None,
            brief_fix: None,
            command: None,
            idle_pods: None,
            evidence: Vec::new(),
            monthly_saving_usd: None,
            paths: Vec::new(),
            patch: None,
            rank: None,
            chain: Vec::new(),
            is_system: false,
            exception: None,
            part_of: None,
            controls: None,
            is_news: false,
            symptom: None,
        }
    }

    #[must_use]
    pub fn in_container(mut self, name: &str) -> Self {
        self.container = Some(name.to_owned());
        self
    }

    #[must_use]
    pub fn with_fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }

    /// Names the controls that fail, if they are not all of the check's.
    #[must_use]
    pub fn with_controls(mut self, controls: impl IntoIterator<Item = &'static str>) -> Self {
        self.controls = Some(controls.into_iter().collect());
        self
    }

    /// Adds a field that fails the check, such as `spec.template.spec.containers[0].ports`.
    #[must_use]
    pub fn at_path(mut self, path: impl Into<String>) -> Self {
        self.paths.push(path.into());
        self
    }

    /// Sets the fix as a strategic merge patch, or as the list of a JSON patch.
    #[must_use]
    pub fn with_patch(mut self, patch: &Value) -> Self {
        self.patch = Some(patch.to_string());
        self
    }

    #[must_use]
    pub const fn with_rank(mut self, rank: u32) -> Self {
        self.rank = Some(rank);
        self
    }

    #[must_use]
    pub fn with_chain(mut self, steps: Vec<String>) -> Self {
        self.chain = steps;
        self
    }
}

/// Declares an agent's checks, with one line `mod NAME;` for each, and lists them as `ALL`. Each
/// module has a constant `CHECK`.
#[macro_export]
macro_rules! checks {
    ($(mod $name:ident;)*) => {
        $(mod $name;)*
        pub const ALL: &[$crate::Check] = &[$($name::CHECK),*];
    };
}

/// Lists the kinds of a check that reads all workloads and these kinds.
#[macro_export]
macro_rules! workloads_and {
    ($($kind:expr),+) => {
        &$crate::with_workloads::<{ $crate::WORKLOAD_KIND_COUNT + [$($kind),+].len() }>(&[$($kind),+])
    };
}

#[doc(hidden)]
pub const WORKLOAD_KIND_COUNT: usize = Kind::WORKLOADS.len();

#[doc(hidden)]
#[must_use]
pub const fn with_workloads<const N: usize>(others: &[Kind]) -> [Kind; N] {
    let mut all = [Kind::Pod; N];
    let (first, rest) = all.split_at_mut(WORKLOAD_KIND_COUNT);
    first.copy_from_slice(&Kind::WORKLOADS);
    rest.copy_from_slice(others);
    all
}

impl Check {
    /// Runs the check on manifests, as its tests do. The check sees only the kinds that it lists.
    #[must_use]
    pub fn find_in(&self, manifests: &[Value]) -> Vec<Found> {
        let is_read = |value: &&Value| self.kinds.iter().any(|kind| value["kind"] == kind.as_str());
        let manifests: Vec<_> = manifests.iter().filter(is_read).cloned().collect();
        let objects = ClusterObjects::of_manifests(&manifests);
        (self.run)(&CheckInputs::new(None, &objects, Timestamp::default()))
    }

    /// Runs the check.
    ///
    /// # Errors
    /// Returns why the result is unknown, if a kind that the check needs was not read.
    pub fn evaluate(
        &self,
        agent: AgentKind,
        inputs: &CheckInputs<'_>,
    ) -> Result<Vec<Finding>, String> {
        let found = self.run_on(inputs)?.into_iter();
        Ok(found
            .map(|found| found.into_finding(inputs.cluster, agent, self.name, self.controls))
            .collect())
    }

    pub(crate) fn run_on(&self, inputs: &CheckInputs<'_>) -> Result<Vec<Found>, String> {
        let mut kinds = self.kinds.iter();
        if let Some(why) = kinds.find_map(|kind| inputs.objects.why_unknown(*kind)) {
            return Err(why);
        }
        let mut all = (self.run)(inputs);
        for found in &mut all {
            crate::exception::apply_exception(found, self, inputs);
            found.refer_to_owner(inputs.objects);
        }
        Ok(all)
    }
}

impl Found {
    /// An operator would undo a patch of an object that it has made.
    fn refer_to_owner(&mut self, objects: &ClusterObjects) {
        let ProblemSubject {
            namespace,
            kind,
            name,
        } = &self.subject;
        let owner = Kind::from_name(kind)
            .and_then(|kind| Owner::read(&objects.get(kind, namespace, name)?.fields))
            .filter(|owner| Kind::from_name(&owner.kind).is_none());
        if let (Some(owner), Some(fix)) = (owner, &mut self.fix) {
            *fix = format!("{fix}. Make any change of this {kind} in {owner}, which controls it");
            self.patch = None;
            self.brief_fix = None;
            self.command = None;
        }
    }

    pub(crate) fn into_finding(
        self,
        cluster: Option<&ClusterName>,
        agent: AgentKind,
        check: &str,
        controls: &[&str],
    ) -> Finding {
        let (subject, container) = (self.subject.to_string(), self.container);
        let controls = self.controls.as_deref().unwrap_or(controls);
        Finding {
            id: Finding::id_of(cluster, agent, check, &subject, container.as_deref()),
            agent,
            check: check.to_owned(),
            controls: controls.iter().map(ToString::to_string).collect(),
            subject,
            container,
            severity: self.severity,
            summary: self.summary,
            fix: self.fix,
            brief_fix: self.brief_fix,
            command: self.command,
            idle_pods: self.idle_pods,
            evidence: self.evidence,
            monthly_saving_usd: self.monthly_saving_usd,
            paths: self.paths,
            // A component needs what a patch would take away.
            patch: self.patch.filter(|_| !self.is_system),
            rank: self.rank,
            chain: self.chain,
            is_system: self.is_system,
            exception: self.exception,
            part_of: self.part_of,
        }
    }
}
