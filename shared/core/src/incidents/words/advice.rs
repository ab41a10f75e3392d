//! What an approver must know, why there is no repair, and what a person can do.

use super::reading::Reading;
use super::{clip, is_plain, to_sentence, with_full_stop};
use crate::approval::{ApprovalReason, NOT_CERTAIN};
use crate::cause::Cause;
use crate::change::WayBack;
use crate::cluster_problem::Advice;
use crate::details::Obstacle;
use crate::diagnosis::{Abstention, Verdict};
use crate::ids::ServiceId;
use crate::incident::IncidentStatus;
use crate::mitigation::MITIGATION;
use std::net::IpAddr;

pub(super) const NO_REPAIR: &str = "Picket has no repair for this";
/// Longer costs share this room, so that each of them fits into a proposal.
const COSTS_BYTES_MAX: usize = 3_400;
const REJECTED_MAX: usize = 2;

impl Reading<'_> {
    pub fn costs(&self) -> Vec<String> {
        let assessment = self.details.assessment.as_ref();
        let assessment = assessment.filter(|_| self.has_repair() && !self.is_over);
        let costs = assessment.map_or(&[][..], |one| &one.costs);
        let room = match costs.iter().map(String::len).sum() {
            0..=COSTS_BYTES_MAX => COSTS_BYTES_MAX,
            _ => COSTS_BYTES_MAX / costs.len(),
        };
        Vec::from_iter(
            costs
                .iter()
                .map(|cost| with_full_stop(clip(&self.capitalise(cost), room))),
        )
    }

    /// Returns the notes that follow the costs.
    pub fn notes(&self) -> Vec<String> {
        if self.is_over || self.next_step_among_teams().is_some() {
            return Vec::new();
        }
        if self.record.is_from_api() {
            let old = self
                .record
                .was_there_before
                .then_some("It began before Picket's first scan.");
            let more = self
                .api_advice()
                .into_iter()
                .flat_map(|advice| advice.more.clone());
            return old.map(str::to_owned).into_iter().chain(more).collect();
        }
        let unchecked = self
            .details
            .assessment
            .iter()
            .flat_map(|one| one.unchecked.clone());
        let (reasons, warnings) = match self.has_repair() {
            true => (self.reasons_for_care(), self.details.warnings.clone()),
            false => (self.why_no_repair(), Vec::new()),
        };
        let notes = unchecked
            .chain(reasons)
            .map(|note| with_full_stop(self.capitalise(&note)));
        notes.chain(warnings).collect()
    }

    fn approval_reasons(&self) -> Vec<String> {
        let stored = &self.details.approval_reasons;
        match self.verdict {
            Some(Verdict::Offer { cause, reasons, .. }) if stored.is_empty() => {
                let unknown = (*cause == MITIGATION).then(|| NOT_CERTAIN.to_owned());
                let clauses = ApprovalReason::clauses(reasons);
                unknown.into_iter().chain(clauses).collect()
            }
            _ => stored.clone(),
        }
    }

    fn reasons_for_care(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.verdict.is_some_and(Verdict::is_by_models) {
            notes.push("Two models suggest this cause, so it needs approval".to_owned());
        }
        if self.details.stops_all_pods {
            notes.push("The workload's update strategy stops all its pods at once".to_owned());
        }
        let reasons = self.approval_reasons();
        notes.extend(
            (!reasons.is_empty()).then(|| format!("This needs approval: {}", reasons.join("; "))),
        );
        notes
    }

    /// Returns every reason for an approval as a clause.
    pub fn doubts(&self) -> Vec<String> {
        let unchecked = self
            .details
            .assessment
            .iter()
            .flat_map(|found| found.unchecked.clone());
        let by_model = self.verdict.is_some_and(Verdict::is_by_models);
        let more = [
            (by_model, "two models suggest this cause"),
            (self.details.stops_all_pods, "all pods stop at once"),
        ];
        let more = more
            .into_iter()
            .filter(|(holds, _)| *holds)
            .map(|(_, why)| why.to_owned());
        self.approval_reasons()
            .into_iter()
            .chain(more)
            .chain(unchecked)
            .collect()
    }

    /// Returns why the remedy of a named cause does not apply.
    pub fn obstacle(&self) -> Option<String> {
        let is_told = self.cause.is_some()
            && !self.has_repair()
            && !matches!(
                self.details.obstacle,
                Some(Obstacle::NoRemedy | Obstacle::MissingReadings)
            );
        is_told.then(|| self.why_no_repair().into_iter().next())?
    }

    fn why_no_repair(&self) -> Vec<String> {
        let is_named = matches!(self.verdict, Some(Verdict::Cause { .. }));
        let first = match self.details.obstacle.as_ref().filter(|_| is_named) {
            // The explanation or the next step says it.
            _ if (!is_named && self.assessed.is_none()) || self.way_back().is_some() => {
                return Vec::new();
            }
            Some(Obstacle::Protected) => {
                Some("Picket may not change it, and leaves it to its owners".to_owned())
            }
            Some(Obstacle::NeedsCommand) => Some("A person must take the change back".to_owned()),
            Some(Obstacle::Other(why)) => Some(to_sentence(&format!("There is no repair: {why}"))),
            Some(Obstacle::NoRemedy | Obstacle::MissingReadings) | None => self.reason_to_wait(),
        };
        let rejected = self.assessed.iter().flat_map(|one| &one.rejected);
        let mut notes = Vec::from_iter(
            first
                .into_iter()
                .chain(rejected.take(REJECTED_MAX).cloned()),
        );
        if notes.is_empty() {
            notes.push(NO_REPAIR.to_owned());
        }
        notes
    }

    pub fn reason_to_wait(&self) -> Option<String> {
        let Verdict::Abstained { why } = self.verdict? else {
            return None;
        };
        Some(match why {
            Abstention::SelfHealing { why } => format!("Picket waits for now: {why}"),
            Abstention::TooEarly { why } => format!("It is too early to tell: {why}"),
            Abstention::Stale => "The latest signs are too old to act on".to_owned(),
            Abstention::AwaitingOpinion => "Models are reviewing the diagnosis".to_owned(),
            _ => return None,
        })
    }

    /// Returns the command that takes the cause back, if nothing else stands in the way.
    fn way_back(&self) -> Option<&str> {
        match (
            &self.record.suspects.first()?.way_back,
            &self.details.obstacle,
        ) {
            (
                WayBack::Command(command) | WayBack::ThroughOwner { command, .. },
                Some(Obstacle::NeedsCommand),
            ) => Some(command),
            _ => None,
        }
    }

    fn api_advice(&self) -> Option<&Advice> {
        self.api()?
            .next
            .as_ref()
            .filter(|_| self.record.is_from_api())
    }

    pub fn next(&self) -> (Option<String>, Option<String>) {
        if let Some(blocker) = self.blocker() {
            let step = format!(
                "Make the repair by hand, or Picket offers it once {}",
                blocker.way_out()
            );
            return (Some(step), None);
        }
        let is_spent = self.decision().is_some_and(|one| one.is_spent());
        let is_on_its_way = self.verdict.is_none() || (self.has_repair() && !is_spent);
        if self.incident.status != IncidentStatus::Open || is_on_its_way {
            return (None, None);
        }
        if let Some((step, command)) = self.next_step_among_teams() {
            return (Some(step), command);
        }
        if self.incident.is_about_dns() {
            let step = "Check the DNS pods and their endpoints. If they are ready, look for a network \
                        policy or a packet filter that blocks port 53";
            let namespace = match self.incident.service.namespace.as_str() {
                "_" => "kube-system",
                own => own,
            };
            let command =
                format!("kubectl -n {namespace} get pods,endpointslices,networkpolicies -o wide");
            return (
                Some(step.to_owned()),
                is_plain(namespace, "-").then_some(command),
            );
        }
        if self.incident.service.is_data_source() {
            let step = "Check the data source and the queries in Grafana. Until they work, these \
                        alert rules watch nothing";
            return (Some(step.to_owned()), None);
        }
        if let Some(suspect) = self.record.suspects.first()
            && let WayBack::ThroughOwner { step, command } = &suspect.way_back
            && ((self.record.is_from_api() && !suspect.is_hinted) || self.way_back().is_some())
        {
            return (Some(step.clone()), Some(command.clone()));
        }
        if let Some(advice) = self.api_advice() {
            return (Some(advice.step.clone()), advice.command.clone());
        }
        if let Some(command) = self.way_back() {
            let step = "Take the change back";
            return (Some(step.to_owned()), Some(command.to_owned()));
        }
        let check = self
            .details
            .assessment
            .as_ref()
            .and_then(|one| one.check.as_deref());
        // A guess at an error's meaning must not lead away from a named cause.
        let check = check.filter(|_| self.cause.is_none());
        let step = check.or_else(|| match self.cause {
            Some(Cause::DiskFilling) => Some("Delete old data, or move it to a larger volume"),
            None => self.work_advice(),
            Some(Cause::BadDeployment | Cause::CrashLoop)
                if self.details.obstacle == Some(Obstacle::MissingReadings) =>
            {
                Some("Correct the release, or roll it back by hand. To see how it fails")
            }
            Some(_) => None,
        });
        let command = self.command_to_look();
        let advice = self.api().and_then(|api| api.next.as_ref());
        let advice = advice.filter(|advice| command.is_some() && advice.command == command);
        let step = step.or(advice.map(|advice| advice.step.as_str()));
        (step.map(|step| self.capitalise(step)), command)
    }

    /// The command of the diagnosis may name a pod that is gone.
    pub fn command_to_look(&self) -> Option<String> {
        let command = self.details.next_command.clone();
        command
            .filter(|text| is_plain(text, "-. /,=;") && !self.are_pods_past())
            .or_else(|| command_to_list(self.place))
    }
}

/// Returns a command that works whether or not the cluster has such an object. There is none for
/// what exists only as an alert.
#[must_use]
pub fn command_to_list(place: &ServiceId) -> Option<String> {
    let (namespace, name) = (&place.namespace, place.workload_name());
    let kind = place.kind().unwrap_or_default().to_lowercase();
    let command = match kind.as_str() {
        "cluster" => return Some("kubectl get nodes; kubectl -n kube-system get pods".to_owned()),
        // An alert may know a node only by its exporter's address.
        "node" if name.parse::<IpAddr>().is_ok() => {
            return Some("kubectl get nodes -o wide".to_owned());
        }
        "node" => format!("kubectl describe node {name}"),
        "" if namespace.is_empty() && !name.is_empty() => format!("curl --verbose {name}"),
        _ if namespace.is_empty() => return None,
        "cronjob" | "job" | "persistentvolumeclaim" => {
            format!("kubectl -n {namespace} get {kind}s,pods")
        }
        _ => format!("kubectl -n {namespace} get pods,services,endpointslices"),
    };
    is_plain(&format!("{namespace}{name}"), "-.").then_some(command)
}
