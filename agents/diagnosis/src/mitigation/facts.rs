//! The third step: what has changed at the place of the fault, and what is unusual there.

use super::errors::{Errors, NewError};
use super::harm::Harm;
use super::place::{Place, recent_job};
use super::scene::Scene;
use crate::engine::EngineSettings;
use crate::retrieve::Retriever;
use crate::self_healing::WaitInputs;
use crate::signs::HIGH_TRAFFIC_RATIO;
use picket_core::action::RemediationKind;
use picket_core::anomaly::Symptom;
use picket_core::clues::{Contrast, Difference};
use picket_core::decided::Decided;
use picket_core::error_runbook::{End, ErrorRunbook, Step};
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
use picket_core::ports::{DiagnosisContext, PortResult};
use picket_core::store_state::StoreTrouble;
use picket_core::time::Timestamp;
use picket_core::wiring::ClientJob;

/// Different clocks date a change and the harm.
pub(super) const SKEW_MS: i64 = 10_000;
/// Harm comes with a release if it begins within this time after the new pods are ready.
pub(super) const FIRST_REQUESTS_MS: i64 = 30_000;
const ROLLOUT_MS_MAX: i64 = 5 * 60_000;
/// A release stays a suspect for this long.
const LATE_FAILURE_MS: i64 = 30 * 60_000;
/// An error dates the harm if it began within this time of it.
const SAME_START_MS: i64 = 120_000;
/// A scrape and a query may each take half a minute to pass an answer on.
const ANSWER_AGE_MAX_MS: i64 = 75_000;

#[derive(Copy, Clone)]
pub(super) struct Release {
    pub at: Timestamp,
    /// False if it served well at first.
    pub came_with_harm: bool,
}

#[derive(Clone)]
pub(crate) struct Facts<'a> {
    pub(super) scene: Scene<'a>,
    pub(super) settings: &'a EngineSettings,
    pub(super) harm: Harm,
    pub(super) place: Place,
    /// By how much the start of the harm may be wrong.
    pub(super) blur_ms: i64,
}

impl<'a> Facts<'a> {
    /// Looks for the fault from `start` on. Returns `None` if there is no harm. Without a
    /// retriever, the texts of errors are ignored.
    pub fn gather(
        start: &ServiceId,
        (incident, context): (&'a Incident, &'a DiagnosisContext),
        settings: &'a EngineSettings,
        retriever: Option<&Retriever>,
    ) -> PortResult<Option<Self>> {
        let scene = Scene { incident, context };
        let Some(mut harm) = Harm::find(scene) else {
            return Ok(None);
        };
        let since = harm.since;
        let place = Place::find(
            &harm,
            Errors {
                scene,
                since,
                retriever,
            },
            start,
        )?;
        let mut blur_ms = SKEW_MS.max(scene.report_ms(&place.origin));
        if let Some(error) = place.error.as_ref().filter(|error| error.is_repeated())
            && (-blur_ms..=SAME_START_MS).contains(&since.since_ms(error.pattern.first_at))
        {
            (harm.since, blur_ms) = (error.pattern.first_at, SKEW_MS);
        } else if harm.is_only_delay {
            // The first slow report still has fast requests, and may pass as usual.
            blur_ms *= 2;
        }
        Ok(Some(Self {
            scene,
            settings,
            harm,
            place,
            blur_ms,
        }))
    }

    /// Returns the rules that found the place.
    pub fn decided(&self) -> &[Decided] {
        &self.place.decided
    }

    pub(super) const fn wait_inputs(&self, has_cause: bool) -> WaitInputs<'a> {
        WaitInputs {
            incident: self.scene.incident,
            context: self.scene.context,
            settings: self.settings,
            has_cause,
        }
    }

    pub(super) fn runbook(&self) -> Option<&ErrorRunbook> {
        self.place.error.as_ref()?.runbook.as_deref()
    }

    pub(super) fn kind(&self) -> Option<&ErrorRunbook> {
        self.place.error.as_ref().and_then(NewError::kind)
    }

    pub(super) fn end_of(&self, one: &ServiceId) -> End {
        let Place {
            origin,
            dependency,
            relays,
            ..
        } = &self.place;
        if one == origin {
            End::Own
        } else if dependency.as_ref() == Some(one) || self.scene.callees(origin).contains(one) {
            End::Dependency
        } else if relays.contains(one) || self.scene.callees(one).contains(origin) {
            End::Caller
        } else {
            End::OtherClient
        }
    }

    /// Returns why the runbook of the error advises against a step.
    pub(super) fn advice_against(&self, step: Step, one: &ServiceId) -> Option<String> {
        let kind = self.kind()?;
        (!kind.helps.contains(&(step, self.end_of(one)))).then(|| kind.does_not_help.clone())
    }

    pub(super) fn other_clients(&self) -> Vec<&'a ServiceId> {
        let all = self.place.dependency.iter();
        let all = all.flat_map(|one| self.scene.callers(one));
        all.filter(|one| **one != self.place.origin).collect()
    }

    /// Returns the workloads whose change could explain the harm, the nearest first.
    pub(super) fn parties(&self) -> Vec<ServiceId> {
        let Place {
            origin,
            dependency,
            relays,
            ..
        } = &self.place;
        let callees = self.scene.callees(origin);
        let all = [origin].into_iter().chain(dependency).chain(&callees);
        let all = all.chain(self.scene.callers(origin)).chain(relays);
        let siblings = self
            .scene
            .clues(origin)
            .into_iter()
            .flat_map(|clues| &clues.siblings);
        let all = all.chain(siblings).chain(&self.place.spared);
        let mut parties = Vec::new();
        for one in all.chain(self.other_clients()) {
            if !parties.contains(one) {
                parties.push(one.clone());
            }
        }
        parties
    }

    /// Returns the workload's last release before the harm. Skips old and rolled-back releases.
    pub(super) fn release(&self, one: &ServiceId) -> Option<Release> {
        let (readings, since) = (self.scene.readings(one)?, self.harm.since);
        let history = &readings.circumstances.history;
        if let Some(at) = readings.failed_release_at(self.scene.context.now)
            && since.since_ms(at) <= LATE_FAILURE_MS
            && self.harm.sufferers.contains(one)
        {
            return Some(Release {
                at,
                came_with_harm: true,
            });
        }
        let times: Vec<_> = if history.revisions.is_empty() {
            let all = self.scene.context.changes.iter();
            let own = all.filter(|c| c.kind == ChangeKind::Deployment && c.service == *one);
            own.map(|change| change.at).collect()
        } else {
            history.latest_release()?;
            let pairs = history.revisions.windows(2);
            let releases = pairs.filter(|pair| pair[0].template != pair[1].template);
            releases.filter_map(|pair| pair[0].created).collect()
        };
        let fits =
            |at: &Timestamp| (-self.blur_ms..=LATE_FAILURE_MS).contains(&since.since_ms(*at));
        let at = times.into_iter().filter(fits).max()?;
        let revision = history.revisions.iter().find(|r| r.created == Some(at));
        let first_ready = history
            .first_ready_at
            .filter(|_| revision == history.latest_release());
        let ready = first_ready.or(revision.and_then(|revision| revision.ready_since));
        let ready = ready.filter(|ready| ready.since_ms(at) <= ROLLOUT_MS_MAX);
        let clues = self.scene.clues(one);
        let contrast = clues.and_then(|clues| clues.contrast());
        // Work left undone is dated from the last good report, so never too late.
        let lag_ms = if self.harm.is_work_undone {
            SKEW_MS
        } else {
            self.blur_ms
        };
        let came_with_harm = contrast.is_some_and(|c| c.by == Difference::NewRevision)
            || (since.since_ms(ready.unwrap_or(at)) <= FIRST_REQUESTS_MS + lag_ms
                && clues.is_none_or(|clues| clues.good_start_since(at).is_none()));
        // In a busy team, some neighbour has always just been released.
        let is_at_an_end = *one == self.place.origin || self.place.dependency.as_ref() == Some(one);
        let is_own_state = self
            .kind()
            .is_some_and(|kind| kind.helps.first() == Some(&(Step::Restart, End::Own)));
        Some(Release {
            at,
            came_with_harm: came_with_harm && (is_at_an_end || !is_own_state),
        })
    }

    /// Returns a party other than `except` whose release came with the harm and is still in place.
    pub(super) fn released_party(&self, except: Option<&ServiceId>) -> Option<ServiceId> {
        self.parties().into_iter().find(|one| {
            Some(one) != except
                && self.release(one).is_some_and(|r| r.came_with_harm)
                && !self.was_tried(RemediationKind::Rollback, one)
        })
    }

    pub(super) fn was_tried(&self, kind: RemediationKind, one: &ServiceId) -> bool {
        self.scene.context.mitigations.has_tried(kind, one)
    }

    pub(super) fn has_usual_load(&self, workload: &ServiceId) -> Option<bool> {
        /// A steady load varies by this much from report to report.
        const USUAL_LOAD_FACTOR_MAX: f64 = 1.3;
        let known = self.scene.readings(workload)?;
        Some(known.request_rate? <= USUAL_LOAD_FACTOR_MAX * known.request_rate_usual?)
    }

    /// Returns its load as a multiple of the usual one, if that is much more.
    pub(super) fn demand(&self, one: &ServiceId) -> Option<f64> {
        let known = self.scene.readings(one)?;
        let ratio = known.request_rate? / known.request_rate_usual.filter(|usual| *usual > 0.0)?;
        (ratio >= HIGH_TRAFFIC_RATIO).then_some(ratio)
    }

    /// Returns true if containers crash in pods that are older than the trouble and have an `emptyDir`.
    /// A restarted container finds its files again, and a new pod does not.
    pub(super) fn crashes_on_old_files(&self, workload: &ServiceId) -> bool {
        let created = self.scene.pods(workload).and_then(|pods| pods.newest_at);
        self.scene.shows(workload, &[Symptom::CrashLoop])
            && !self.scene.shows(workload, &[Symptom::OomKilled])
            && self.scene.is_down(workload)
            && self
                .scene
                .wiring(workload)
                .is_some_and(|wiring| !wiring.scratch_volumes.is_empty())
            && created.is_some_and(|at| self.harm.since.since_ms(at) > ROLLOUT_MS_MAX)
    }

    /// Returns the pods that do badly while siblings with the same template and nodes are well.
    pub(super) fn odd_pods(&self, one: &ServiceId) -> Option<Contrast<'a>> {
        let clues = self.scene.clues(one)?;
        let contrast = clues.contrast().filter(|c| c.by == Difference::Pods)?;
        // Pods report at different times, so they differ while errors come and go in all of them.
        let is_wavering = clues.pods.iter().any(|pod| {
            pod.recent.all >= 1.0
                && clues.is_well(pod.recent)
                && pod.failed_at >= Some(self.harm.since)
        });
        let is_clear = !(is_wavering || clues.is_amid_shared_fault);
        (is_clear || contrast.bad.failing_share() >= 0.5).then_some(contrast)
    }

    /// Returns true if its requests or its exporter show that it has answered during the harm.
    pub(super) fn answers(&self, one: &ServiceId) -> bool {
        let store = self.scene.clues(one).and_then(|c| c.store.as_ref());
        let answered_at = store.and_then(|store| store.answered_at);
        self.scene.requests(one).is_some()
            || answered_at
                > Some(
                    self.harm
                        .since
                        .plus_ms(self.blur_ms)
                        .max(self.scene.context.now.plus_ms(-ANSWER_AGE_MAX_MS)),
                )
    }

    /// Returns the dependency, if its exporter reports one of these.
    pub(super) fn troubled_by(&self, any: &[StoreTrouble]) -> Option<(&ServiceId, StoreTrouble)> {
        let dependency = self.place.dependency.as_ref()?;
        let mut troubles = self.scene.troubles(dependency).into_iter();
        Some((dependency, troubles.find(|one| any.contains(one))?))
    }

    /// Returns a Job that ran as the harm began, with the workload whose client it is.
    pub(super) fn job(&self) -> Option<(&ServiceId, ClientJob)> {
        let mut ends = self.place.dependency.iter().chain([&self.place.origin]);
        ends.find_map(|end| Some((end, recent_job(end, self.harm.since, self.scene)?)))
    }
}

pub(super) fn describe_trouble((store, trouble): (&ServiceId, StoreTrouble)) -> String {
    let what = match trouble {
        StoreTrouble::Unreachable => "does not let its exporter in",
        StoreTrouble::ReadOnly => "has become read-only",
        StoreTrouble::FailedOver => "has failed over to another pod",
        StoreTrouble::Locked => "has a session that holds a lock",
        StoreTrouble::OutOfConnections => "has reached its connection limit",
        StoreTrouble::Full => "is full and refuses writes",
    };
    format!("{} {what}", store.workload_name())
}
