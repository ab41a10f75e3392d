//! The list of findings, and accepting one until a date.

use super::{lists, measured};
use crate::caller::Caller;
use crate::commands::{done, reason_or};
use crate::failure::{Failure, Reply};
use crate::view::View;
use crate::wire::CommandResult;
use crate::words;
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use picket_core::access::{Permission, Target};
use picket_core::finding::{FindingSeverity, title_of};
use picket_core::finding_record::{FindingAcceptance, FindingRecord, FindingState};
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_dashboard_api::findings::{
    AcceptManyRequest, AcceptRequest, Acceptance, AgentFindings, CheckFindings, Finding, Findings,
    UnknownCheck,
};
use picket_dashboard_api::list::{ITEMS_PER_PAGE_MAX, ListQuery};
use picket_store::{FindingQuery, PageQuery, StoreClient as _, format_utc};
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub fn to_finding(view: &View, record: &FindingRecord) -> Finding {
    let (finding, state) = (record.finding.clone(), record.state(view.now));
    let accepted = record
        .accepted
        .as_ref()
        .filter(|_| state == FindingState::Accepted);
    let can_accept =
        state != FindingState::Gone && view.access.may(Permission::Acknowledge, &record.target());
    let can_take_back = can_accept && accepted.is_some();
    let excepted = finding.exception.map(|exception| Acceptance {
        until_ms: exception.expires.0,
        by: "an annotation".to_owned(),
        why: exception.reason,
    });
    let accepted = accepted.map(|one| Acceptance {
        until_ms: one.until.0,
        by: one.by.clone(),
        why: one.why.clone(),
    });
    Finding {
        id: finding.id,
        agent: finding.agent.to_string(),
        check: finding.check,
        controls: finding.controls,
        cluster: record.cluster.to_string(),
        subject: finding.subject,
        container: finding.container,
        severity: finding.severity.to_string(),
        state: state.to_string(),
        summary: finding.summary,
        fix: finding
            .brief_fix
            .filter(|_| finding.command.is_some())
            .or(finding.fix),
        command: finding.command,
        is_saving: record.is_saving(),
        evidence: finding.evidence,
        monthly_saving_usd: finding.monthly_saving_usd,
        paths: finding.paths,
        diff: finding
            .patch
            .as_deref()
            .map(crate::patch_diff::to_diff)
            .unwrap_or_default(),
        patch: finding.patch,
        chain: finding.chain,
        is_system: finding.is_system,
        first_seen_ms: record.first_seen.0,
        accepted: accepted.or(excepted),
        episode: record.episode.as_ref().map(ToString::to_string),
        can_accept,
        can_take_back,
    }
}

/// Applies every filter but the agent.
fn select<'a>(
    view: &'a View,
    list: &ListQuery,
    filters: &PageQuery,
) -> Result<Vec<&'a FindingRecord>, Failure> {
    let state = match list.state.as_str() {
        "" | "open" => Some(FindingState::Open),
        "accepted" => Some(FindingState::Accepted),
        "all" => None,
        _ => return Err(lists::unknown_value("state", "open, accepted or all")),
    };
    let has_saving = match list.kind.as_str() {
        "" => None,
        "saving" => Some(true),
        "risk" => Some(false),
        _ => return Err(lists::unknown_value("kind", "saving or risk")),
    };
    let least: FindingSeverity = match list.severity.as_str() {
        "" => FindingSeverity::Low,
        name => name
            .parse::<FindingSeverity>()
            .map_err(Failure::bad_request)?,
    };
    let selected = view.inventory.findings().filter(|record| {
        let (finding, target) = (&record.finding, record.target());
        let text = || {
            format!(
                "{} {} {} {} {} {} {}",
                finding.id,
                finding.check,
                title_of(&finding.check),
                record.cluster,
                finding.subject,
                finding.severity,
                finding.summary
            )
        };
        view.access.sees(&target)
            && filters.fits(&target)
            && finding.severity >= least
            && (list.check.is_empty() || finding.check == list.check)
            && state.is_none_or(|state| record.state(view.now) == state)
            && has_saving.is_none_or(|has| record.is_saving() == has)
            && (filters.search.is_empty() || filters.is_mentioned_in(&text()))
    });
    Ok(selected.collect())
}

fn count_by_agent(records: &[&FindingRecord]) -> Vec<AgentFindings> {
    let mut agents = BTreeMap::<AgentKind, (u32, f64)>::new();
    for record in records {
        let (count, saving) = agents.entry(record.finding.agent).or_default();
        *count += 1;
        *saving += record.finding.monthly_saving_usd.unwrap_or(0.0);
    }
    let show = |(agent, (count, monthly_saving_usd)): (AgentKind, (u32, f64))| AgentFindings {
        agent: agent.to_string(),
        title: words::agent_label(&agent).to_owned(),
        count,
        monthly_saving_usd,
    };
    agents.into_iter().map(show).collect()
}

/// `records` are in the order of their rank.
fn group_by_check(view: &View, records: &[&FindingRecord]) -> Vec<CheckFindings> {
    let mut groups: Vec<Vec<&FindingRecord>> = Vec::new();
    for record in records
        .iter()
        .filter(|one| !one.finding.is_system && one.finding.part_of.is_none())
    {
        match groups
            .iter_mut()
            .find(|group| group[0].finding.check == record.finding.check)
        {
            Some(group) => group.push(record),
            None => groups.push(vec![record]),
        }
    }
    groups
        .iter_mut()
        .for_each(|group| group.sort_by_key(|one| Reverse(one.finding.severity)));
    groups.sort_by_key(|group| Reverse(group[0].finding.severity));
    let describe = |group: &Vec<&FindingRecord>| {
        let mut seen = std::collections::BTreeSet::new();
        let names = group
            .iter()
            .filter_map(|one| one.finding.subject.rsplit('/').next());
        CheckFindings {
            title: title_of(&group[0].finding.check),
            count: group.len() as u32,
            names: names
                .filter(|name| seen.insert(*name))
                .take(3)
                .map(str::to_owned)
                .collect(),
            worst: to_finding(view, group[0]),
        }
    };
    groups.iter().map(describe).collect()
}

/// The reason why a check is unknown can name any namespace of its cluster.
pub fn unknown_checks(view: &View, cluster: &str, agent: Option<AgentKind>) -> Vec<UnknownCheck> {
    let mut unknown = Vec::new();
    for of in view.inventory.checks.values() {
        let is_selected = (cluster.is_empty() || of.cluster.as_str() == cluster)
            && agent.is_none_or(|agent| agent == of.agent);
        if !is_selected
            || !view.access.sees_cluster(&of.cluster)
            || !view.access.sees_agent(of.agent)
        {
            continue;
        }
        let sees_all = view
            .access
            .sees(&Target::cluster(&of.cluster).of_agent(of.agent));
        unknown.extend(of.unknown.iter().map(|(check, why)| UnknownCheck {
            cluster: of.cluster.to_string(),
            agent: of.agent.to_string(),
            check: check.clone(),
            why: if sees_all {
                why.clone()
            } else {
                "some of its inputs are missing".to_owned()
            },
        }));
    }
    unknown
}

pub async fn list(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Findings> {
    let (mut filters, view) = (lists::to_filters(&caller, &list)?, caller.view());
    let agent = filters.agent.take();
    let mut records = select(&view, &list, &filters)?;
    let agents = count_by_agent(&records);
    records.retain(|record| agent.is_none_or(|agent| record.finding.agent == agent));
    records.sort_by_cached_key(|&record| {
        let finding = &record.finding;
        let cents = (finding.monthly_saving_usd.unwrap_or(0.0) * 100.0) as i64;
        (
            record.state(view.now),
            finding.order(),
            Reverse(cents),
            &finding.subject,
            &finding.id,
        )
    });
    let (total, checks) = (records.len() as u32, group_by_check(&view, &records));
    let set_apart = records.iter().filter(|one| one.finding.is_system).count() as u32;
    let mut page = lists::slice(records, &list.after, filters.max, |one| {
        Some(to_finding(&view, one))
    })?;
    if !view.inventory.is_loaded || view.polled.bus.is_old {
        page.notice = "The bus has not answered, so findings may be missing.".to_owned();
    }
    let checkers = match agent {
        Some(agent) => vec![agent],
        None if list.kind == "saving" => vec![AgentKind::FinOps],
        None => vec![AgentKind::Sre, AgentKind::SecOps],
    };
    Ok(Json(Findings {
        page,
        total,
        checks,
        set_apart,
        not_measured: measured::describe_gaps(&view, &filters, &checkers),
        agents,
        unknown: unknown_checks(&view, &filters.cluster, agent),
    }))
}

/// The bus keeps a finding for a week after it is gone, and the store longer.
async fn find(caller: &Caller, view: &View, id: String) -> Result<FindingRecord, Failure> {
    let mut found = view
        .inventory
        .findings()
        .find(|one| one.finding.id == id)
        .cloned();
    if found.is_none() {
        let query = FindingQuery {
            id: Some(id),
            with_gone: true,
            ..FindingQuery::default()
        };
        found = caller.findings(query).await?.0.pop();
    }
    let found = found.filter(|record| caller.access.sees(&record.target()));
    found.ok_or_else(|| Failure::not_found("finding"))
}

pub async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Finding> {
    let view = caller.view();
    let record = find(&caller, &view, id).await?;
    Ok(Json(to_finding(&view, &record)))
}

pub async fn accept(
    caller: Caller,
    Path(id): Path<String>,
    Json(act): Json<AcceptRequest>,
) -> Reply<CommandResult> {
    let AcceptRequest { until_ms, why } = act;
    accept_many(
        caller,
        Json(AcceptManyRequest {
            ids: vec![id],
            until_ms,
            why,
            take_back: false,
        }),
    )
    .await
}

/// The agent keeps the acceptance with the finding. It believes only one that the coordinator has
/// signed.
pub async fn accept_many(
    caller: Caller,
    Json(act): Json<AcceptManyRequest>,
) -> Reply<CommandResult> {
    if !(1..=ITEMS_PER_PAGE_MAX as usize).contains(&act.ids.len()) {
        return Err(Failure::bad_request(format!(
            "Choose from 1 to {ITEMS_PER_PAGE_MAX} findings."
        )));
    }
    let (view, mut records) = (caller.view(), Vec::new());
    for id in act.ids {
        let record = find(&caller, &view, id).await?;
        caller.require(Permission::Acknowledge, &record.target())?;
        records.extend(record.gone_at.is_none().then_some(record));
    }
    if records.is_empty() {
        return Err(Failure::new(
            StatusCode::CONFLICT,
            "This finding is gone already.",
        ));
    }
    let until = Timestamp(act.until_ms);
    let acceptance = FindingAcceptance {
        // An acceptance that has ended replaces the one in force, whatever the agent's clock says.
        until: if act.take_back { Timestamp(0) } else { until },
        by: caller.access.who.clone(),
        why: reason_or(&act.why, ""),
        at: view.now,
    };
    let (comment, answer) = if act.take_back {
        let seen_until =
            |record: &FindingRecord| record.accepted.as_ref().map(|accepted| accepted.until);
        if records
            .iter()
            .any(|record| seen_until(record) != Some(until))
        {
            let message =
                "Someone has changed or ended this acceptance meanwhile. Look at it again.";
            return Err(Failure::new(StatusCode::CONFLICT, message));
        }
        ("taken back".to_owned(), "Taken back")
    } else if acceptance.why.is_empty() {
        return Err(Failure::bad_request("Say why the finding is acceptable."));
    } else if until <= view.now {
        let now = format_utc(view.now);
        return Err(Failure::bad_request(format!("Choose a date after {now}.")));
    } else {
        (
            format!("until {}: {}", format_utc(until), acceptance.why),
            "Accepted",
        )
    };
    for record in records {
        let (id, by) = (&record.finding.id, &acceptance.by);
        let topic = FindingAcceptance::topic_prefix(&record.cluster) + id;
        let mesh = &caller.server.mesh;
        let signed = mesh.sign_acceptance(caller.token.clone(), &record, &acceptance);
        mesh.put(&topic, signed.await?).await?;
        let note =
            picket_core::access::UserNote::new(by, "accept_finding", id, record.target(), &comment);
        crate::caller::record(&caller.server, note).await;
    }
    Ok(done(&format!(
        "{answer}. The list shows it within a few seconds."
    )))
}
