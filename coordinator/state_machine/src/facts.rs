//! Stores the cluster facts that observers post, in the order in which they were collected [M9].

use crate::data::cluster::ClusterRecord;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use crate::{approval_wait, budget, claim, guard, playbook, suggested, validation};
use picket_core::facts::{ClusterFacts, SHARED_REVERTS_MAX, ServiceFacts};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::limits::LimitRule;
use picket_core::playbook::PLAYBOOKS_MAX;
use picket_core::revert::OFFERS_MAX;
use picket_core::steps::ATTESTED_MAX;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

const CONTAINERS_MAX: usize = 16;

/// Returns the record of a cluster, and creates it if necessary. `None` if there are too many
/// clusters.
pub(crate) fn get_or_create_cluster<'a>(
    state: &'a mut State,
    cluster: &ClusterName,
) -> Option<&'a mut ClusterRecord> {
    if !state.clusters.contains_key(cluster) && state.clusters.len() >= state.settings.clusters_max
    {
        return None;
    }
    Some(state.clusters.entry(cluster.clone()).or_default())
}

/// Returns what the newest cluster facts say about a service.
pub(crate) fn of_service<'a>(state: &'a State, service: &ServiceId) -> Option<&'a ServiceFacts> {
    let facts = state.clusters.get(&service.cluster)?.facts.as_ref()?;
    facts.services.get(service)
}

/// Returns the facts as they are stored. Nodes that do not know `rolled_out` drop it, so all nodes
/// do below rule level 6, and likewise `security_rules` below level 11, `reverts` below 12 and
/// `callers_unknown` below 14. Ids and digests that no entry can have are dropped too, which bounds
/// the state.
fn storable_facts(level: RuleLevel, facts: &ClusterFacts, echo: Timestamp) -> ClusterFacts {
    let mut facts = ClusterFacts {
        echo,
        ..facts.clone()
    };
    for known in facts.services.values_mut() {
        known.rolled_out.take_if(|id| {
            level < RuleLevel::BUDGET_SHARES || id.as_str().len() > validation::ID_BYTES_MAX
        });
        if level < RuleLevel::CONTAINMENT {
            known.security_rules = 0;
        }
        known.callers_unknown &= level >= RuleLevel::UNKNOWN_CALLERS;
        known.lacks_webhook_token &= level >= RuleLevel::WEBHOOK_TOKEN;
        known.needs_preview &= level >= RuleLevel::PREVIEWS;
        known.checks_offers &= level >= RuleLevel::CHECKED_OFFERS;
        known.shares_network_rules &= level >= RuleLevel::SHARED_NETWORK_RULES;
        known
            .revision
            .take_if(|_| level < RuleLevel::LASTING_APPROVALS);
        known.is_harmed &= level >= RuleLevel::SUGGESTIONS;
        let limits = std::mem::take(&mut known.memory_limits).into_iter();
        if known.is_harmed {
            let named = limits.filter(|(name, _)| name.len() <= validation::ID_BYTES_MAX);
            known.memory_limits = named.take(CONTAINERS_MAX).collect();
        }
        let attested = std::mem::take(&mut known.triggers).into_iter();
        if level >= RuleLevel::PLAYBOOKS {
            known.triggers = attested
                .filter(|(digest, _)| claim::is_sha256(digest))
                .take(PLAYBOOKS_MAX)
                .collect();
        }
        let data = std::mem::take(&mut known.data);
        let shared = std::mem::take(&mut known.shared_reverts).into_iter();
        if level >= RuleLevel::KEPT_DATA {
            known.data = data.reduced();
            known.shared_reverts = shared
                .filter(claim::is_sha256)
                .take(SHARED_REVERTS_MAX)
                .collect();
        }
        let offered = std::mem::take(&mut known.reverts).into_iter();
        if level >= RuleLevel::REVERTS {
            known.reverts = offered.filter(claim::is_sha256).take(OFFERS_MAX).collect();
        }
        let steps = std::mem::take(&mut known.restores).into_iter();
        if level >= RuleLevel::CHANGES {
            known.restores = steps.filter(claim::is_sha256).take(ATTESTED_MAX).collect();
        }
    }
    guard::strip_facts_unknown_at_rule_level(level, facts)
}

/// Observers send only changes, so after a raise to a level that keeps more of the facts, no change
/// fits until all were sent again. Without the workloads' data, the facts also count as stale.
pub(crate) fn follow_new_level(state: &mut State, level: RuleLevel) {
    let before = state.rule_level();
    let reaches = |switch| before < switch && level >= switch;
    for facts in state.clusters.values_mut().flat_map(|book| &mut book.facts) {
        if reaches(RuleLevel::KEPT_DATA) {
            facts.echo = Timestamp::default();
        }
        if reaches(RuleLevel::KEPT_DATA) || reaches(RuleLevel::CHANGES) {
            facts.seq = 0;
        }
    }
}

/// Stores an observer's complete set of cluster facts, if it is newer than the stored one.
pub(crate) fn store_full_cluster_facts(state: &mut State, facts: &ClusterFacts) -> Reply {
    let level = state.rule_level();
    store_facts_if_newer(state, facts, |book, echo| {
        book.facts = Some(storable_facts(level, facts, echo))
    })
}

/// Applies an incremental update to the stored cluster facts. `since` must be their sequence
/// number.
pub(crate) fn apply_cluster_facts_update(
    state: &mut State,
    changes: &ClusterFacts,
    since: u64,
    gone: &BTreeSet<ServiceId>,
) -> Reply {
    if state.rule_level() < RuleLevel::FACT_CHANGES {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().changes_not_in_force(),
        );
    }
    let known = state
        .clusters
        .get(&changes.cluster)
        .and_then(|book| book.facts.as_ref());
    let Some(known) =
        known.filter(|known| (known.observer_epoch, known.seq) == (changes.observer_epoch, since))
    else {
        let why = state
            .wording()
            .unknown_base_reading(since, &changes.cluster);
        return Reply::refused(LimitRule::StaleFacts, why);
    };
    let kept = || {
        known.services.iter().filter(|(service, _)| {
            !gone.contains(*service) && !changes.services.contains_key(*service)
        })
    };
    let count = kept().count() + changes.services.len();
    if let Err(violation) = validation::check_services(
        &changes.cluster,
        kept().chain(&changes.services),
        count,
        state.wording(),
    ) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let level = state.rule_level();
    store_facts_if_newer(state, changes, |book, echo| {
        if let Some(known) = &mut book.facts {
            known.apply_changes(storable_facts(level, changes, echo), gone);
        }
    })
}

/// Stores cluster facts if they come from the current observer and are newer than the stored ones.
fn store_facts_if_newer(
    state: &mut State,
    facts: &ClusterFacts,
    keep: impl FnOnce(&mut ClusterRecord, Timestamp),
) -> Reply {
    let wording = state.wording();
    let (now, level) = (state.now(), state.rule_level());
    let targets = approval_wait::watch_targets(state, &facts.cluster);
    let Some(book) = state.clusters.get_mut(&facts.cluster) else {
        return Reply::refused(LimitRule::NotAllowed, wording.no_observer(&facts.cluster));
    };
    if facts.observer_epoch != book.observer_epoch || book.observer_epoch == 0 {
        return Reply::refused(
            LimitRule::NotAllowed,
            wording.stale_facts_epoch(facts.observer_epoch, &facts.cluster, book.observer_epoch),
        );
    }
    if facts.echo > now {
        return Reply::refused(LimitRule::Malformed, wording.future_facts(facts.echo, now));
    }
    if let Some(known) = book
        .facts
        .as_ref()
        .filter(|known| (known.observer_epoch, known.seq) >= (facts.observer_epoch, facts.seq))
    {
        return Reply::refused(
            LimitRule::StaleFacts,
            wording.old_reading(facts.seq, &facts.cluster, known.seq),
        );
    }
    let gap_ms = book
        .facts
        .as_ref()
        .map(|before| facts.echo.since_ms(before.echo));
    // The watches of an idle cluster prove only every few minutes that they have missed nothing.
    let gap_ms = book
        .recent
        .reported_at
        .map(|at| now.since_ms(at))
        .or(gap_ms);
    book.recent.reported_at = (level >= RuleLevel::REPORT_GAPS).then_some(now);
    book.recent
        .record_facts_posted(now, gap_ms, state.settings.limits.facts_ttl_ms);
    keep(
        book,
        if is_planted(Fault::FactsAgedByArrival) {
            now
        } else {
            facts.echo
        },
    );
    budget::return_shares_of_complete_rollouts(state, &facts.cluster);
    approval_wait::cancel_if_changed(state, targets);
    playbook::cancel_outdated(state);
    suggested::cancel_outdated(state);
    Reply::Done
}

/// Returns true if the observer began collecting the newest cluster facts after an action last
/// released disruption budget. Older facts may not show the pods that this action still disrupts
/// [M10].
pub(crate) fn were_read_after_budget_release(state: &State, cluster: &ClusterName) -> bool {
    state
        .clusters
        .get(cluster)
        .is_some_and(|book| match (&book.facts, book.released_at) {
            (Some(facts), Some(released)) => facts.echo > released,
            (Some(_), None) => true,
            (None, _) => false,
        })
}

/// Returns true if the cluster's facts are recent enough to base decisions on (I11).
pub(crate) fn are_fresh(state: &State, cluster: &ClusterName) -> bool {
    let age_ms = state
        .clusters
        .get(cluster)
        .and_then(|b| b.facts.as_ref())
        .map(|f| state.now().since_ms(f.echo));
    age_ms.is_some_and(|ms| (0..=state.settings.limits.facts_ttl_ms).contains(&ms))
}
