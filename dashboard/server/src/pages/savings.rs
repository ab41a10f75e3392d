//! An agent's savings: found, applied and realised.

use super::findings::unknown_checks;
use super::{lists, measured};
use crate::caller::Caller;
use crate::failure::Reply;
use crate::view::View;
use axum::Json;
use axum::extract::{Path, Query};
use picket_core::finding_record::FindingRecord;
use picket_core::ids::ClusterName;
use picket_core::requests::Requested;
use picket_core::saving::{SavingAmounts, SavingsReport, UsageCurve, spare_nodes};
use picket_core::time::DAY_MS;
use picket_dashboard_api::agents::{Amounts, NodeSaving, Saving, Savings};
use picket_dashboard_api::incidents::{Curve, Point, Unit};
use picket_dashboard_api::list::ListQuery;

pub fn to_amounts(amounts: SavingAmounts) -> Amounts {
    Amounts {
        prices: amounts.prices_in_words(),
        currency: amounts.currency,
        found: amounts.found,
        applied: amounts.applied,
        realised: amounts.realised,
    }
}

/// Returns what the caller sees of a cluster's open savings, in each currency.
pub fn found_in(view: &View, cluster: &ClusterName) -> Vec<Amounts> {
    let records = view.inventory.findings().filter(|record| {
        record.cluster == *cluster && record.is_saving() && view.access.sees(&record.target())
    });
    let totals = SavingsReport::of(records, view.now).totals.into_iter();
    totals
        .filter(|total| total.found > 0.0)
        .map(to_amounts)
        .collect()
}

fn to_curve(usage: &UsageCurve) -> Curve {
    let (title, series, unit) = match usage.resource {
        Requested::Cpu => (
            "CPU",
            "a pod's mean in each day's busiest hour",
            Unit::Cores,
        ),
        Requested::Memory => ("Memory", "each day's largest working set", Unit::Bytes),
    };
    let points = (0_i64..).zip(&usage.days).filter_map(|(day, value)| {
        Some(Point {
            at_ms: usage.start.plus_ms(day * DAY_MS).0,
            value: (*value)?,
            ..Point::default()
        })
    });
    Curve {
        service: usage.container.clone(),
        title: title.to_owned(),
        series: series.to_owned(),
        unit,
        points: points.collect(),
        limit: usage.request,
        step_ms: DAY_MS,
    }
}

fn to_saving((record, amounts): (&FindingRecord, SavingAmounts)) -> Saving {
    let progress = record.progress.as_deref();
    let usage = progress.into_iter().flat_map(|progress| &progress.usage);
    let applied_at = progress.and_then(|progress| progress.applied_at);
    Saving {
        finding: record.finding.id.clone(),
        cluster: record.cluster.to_string(),
        subject: record.finding.subject.clone(),
        summary: record.finding.summary.clone(),
        evidence: record.finding.evidence.clone(),
        amounts: to_amounts(amounts),
        applied_ms: applied_at.map(|at| at.0),
        curves: usage.map(to_curve).collect(),
    }
}

fn to_node_saving(record: &FindingRecord) -> NodeSaving {
    let finding = &record.finding;
    NodeSaving {
        cluster: record.cluster.to_string(),
        node: finding
            .subject
            .strip_prefix("Node/")
            .unwrap_or_default()
            .to_owned(),
        summary: finding.summary.clone(),
        evidence: finding.evidence.clone(),
        fix: finding.fix.clone().unwrap_or_default(),
    }
}

pub async fn show(
    caller: Caller,
    Path(name): Path<String>,
    Query(list): Query<ListQuery>,
) -> Reply<Savings> {
    let (agent, view) = (caller.agent(&name)?, caller.view());
    let filters = lists::to_filters(&caller, &list)?;
    let seen = || {
        let all = view.inventory.findings();
        all.filter(|record| record.finding.agent == agent && view.access.sees(&record.target()))
    };
    // Nodes belong to no namespace, so only the cluster selects them.
    let is_in_cluster = |record: &&FindingRecord| {
        filters.cluster.is_empty() || record.cluster.as_str() == filters.cluster
    };
    let nodes = spare_nodes(seen().filter(is_in_cluster));
    let nodes = nodes.into_iter().map(to_node_saving).collect();
    let selected = seen().filter(|record| filters.fits(&record.target()));
    let report = SavingsReport::of(selected, view.now);
    let mut page = lists::slice(report.rows, &list.after, filters.max, |row| {
        Some(to_saving(row))
    })?;
    if !view.inventory.is_loaded || view.polled.bus.is_old {
        page.notice = "The bus has not answered, so savings may be missing.".to_owned();
    }
    Ok(Json(Savings {
        nodes,
        totals: report.totals.into_iter().map(to_amounts).collect(),
        page,
        not_measured: measured::describe_gaps(&view, &filters, &[agent]),
        unknown: unknown_checks(&view, &filters.cluster, Some(agent)),
    }))
}
