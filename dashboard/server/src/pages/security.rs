//! An agent's attack paths, its findings by namespace, and their number over time.

use super::findings::{to_finding, unknown_checks};
use super::{lists, measured};
use crate::caller::Caller;
use crate::failure::Reply;
use axum::Json;
use axum::extract::{Path, Query};
use picket_core::finding::FindingSeverity;
use picket_core::finding_record::{FindingRecord, FindingState};
use picket_core::time::Timestamp;
use picket_dashboard_api::findings::{NamespaceFindings, Security};
use picket_dashboard_api::incidents::{Curve, Point};
use picket_dashboard_api::list::ListQuery;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const PATHS_MAX: usize = 10;
const NAMESPACES_MAX: usize = 100;
/// The bus keeps a finding for a week after it is gone, so earlier counts would be too low.
const CURVE_PERIOD_MS: i64 = 7 * 86_400_000;
const CURVE_STEPS: i64 = 168;

fn count_by_namespace(open: &[&FindingRecord]) -> Vec<NamespaceFindings> {
    let mut all = BTreeMap::<_, NamespaceFindings>::new();
    for record in open {
        let key = (&record.cluster, record.target().namespace);
        let counts = all.entry(key).or_default();
        *match record.finding.severity {
            _ if record.finding.is_system => &mut counts.system,
            FindingSeverity::Critical => &mut counts.critical,
            FindingSeverity::High => &mut counts.high,
            FindingSeverity::Medium => &mut counts.medium,
            FindingSeverity::Low => &mut counts.low,
        } += 1;
    }
    let named = all
        .into_iter()
        .map(|((cluster, namespace), counts)| NamespaceFindings {
            cluster: cluster.to_string(),
            namespace: namespace.unwrap_or_default(),
            ..counts
        });
    let mut rows: Vec<_> = named.collect();
    rows.sort_by_key(|row| Reverse((row.critical, row.high, row.medium, row.low)));
    rows.truncate(NAMESPACES_MAX);
    rows
}

/// The curve starts with the first finding: before it, nothing may have been checked.
fn count_over_time(
    title: &str,
    records: &[&FindingRecord],
    start: Timestamp,
    now: Timestamp,
) -> Curve {
    let span_ms = (now.0 - start.0).clamp(0, CURVE_PERIOD_MS);
    let steps = (0..=CURVE_STEPS.min(span_ms)).rev();
    let points = steps.map(|step| {
        let at = now.plus_ms(-span_ms * step / CURVE_STEPS);
        let present = records
            .iter()
            .filter(|one| one.first_seen <= at && one.gone_at.is_none_or(|gone| at < gone));
        Point {
            at_ms: at.0,
            value: present.count() as f64,
            ..Point::default()
        }
    });
    Curve {
        title: title.to_owned(),
        series: "with accepted findings, without system components".to_owned(),
        points: points.collect(),
        ..Curve::default()
    }
}

fn curves(records: &[&FindingRecord], now: Timestamp) -> Vec<Curve> {
    let Some(start) = records.iter().map(|record| record.first_seen).min() else {
        return Vec::new();
    };
    let mut own = records.to_vec();
    own.retain(|record| !record.finding.is_system);
    let all = count_over_time("Findings", &own, start, now);
    own.retain(|record| !record.finding.chain.is_empty());
    vec![count_over_time("Attack paths", &own, start, now), all]
}

pub async fn show(
    caller: Caller,
    Path(name): Path<String>,
    Query(list): Query<ListQuery>,
) -> Reply<Security> {
    let (agent, view) = (caller.agent(&name)?, caller.view());
    let filters = lists::to_filters(&caller, &list)?;
    let selected = view.inventory.findings().filter(|record| {
        let target = record.target();
        record.finding.agent == agent && view.access.sees(&target) && filters.fits(&target)
    });
    let mut records: Vec<&FindingRecord> = selected.collect();
    let curves = curves(&records, view.now);
    records.retain(|record| record.state(view.now) == FindingState::Open);
    let namespaces = count_by_namespace(&records);
    records.retain(|record| !record.finding.chain.is_empty() && !record.finding.is_set_apart());
    records.sort_by_key(|record| record.finding.order());
    let worst = records.iter().take(PATHS_MAX);
    let is_incomplete = !view.inventory.is_loaded || view.polled.bus.is_old;
    let notice = is_incomplete.then_some("The bus has not answered, so findings may be missing.");
    Ok(Json(Security {
        paths: worst.map(|record| to_finding(&view, record)).collect(),
        path_count: records.len() as u32,
        namespaces,
        curves,
        not_measured: measured::describe_gaps(&view, &filters, &[agent]),
        unknown: unknown_checks(&view, &filters.cluster, Some(agent)),
        notice: notice.unwrap_or_default().to_owned(),
    }))
}
