//! `picket savings` in a mesh: what was found, applied and realised, and the open proposals.

use super::overview::{MeshOverview, OverviewReader};
use super::scan::printable;
use super::table;
use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::wiring::Wiring;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::requests::Requested;
use picket_core::saving::{SavingAmounts, SavingsReport, UsageCurve, spare_nodes};
use std::collections::BTreeSet;

/// Large enough to read all ended entries in the ledger. They are needed because the proposals of
/// an agent in the Observe phase end immediately.
const ENDED_ENTRIES_MAX: usize = 1024;

#[derive(serde::Serialize)]
struct WasteFinding {
    incident: IncidentId,
    service: ServiceId,
    action: Option<String>,
    /// `None` unless the ledger has a proposal with an estimate.
    monthly_saving_usd: Option<f64>,
    decision: Option<String>,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator or the bus does not answer.
pub async fn run(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let overview = OverviewReader::connect(wiring)
        .await?
        .read(ENDED_ENTRIES_MAX)
        .await?;
    let findings = keep_largest_saving_per_service(collect_waste_findings(&overview));
    let total = total_monthly_saving_usd(&findings);
    let prefix = FindingRecord::TOPIC_PREFIX.to_owned();
    let source = RecordSource::connect(wiring).await?;
    let records = source.read(RecordQuery::Findings { prefix }).await?;
    let report = SavingsReport::of(records.findings.iter(), overview.status.now);
    let nodes = spare_nodes(records.findings.iter());
    if json {
        let savings: Vec<_> = report.rows.iter().map(row_as_json).collect();
        return super::print_json(&serde_json::json!({
            "totals": report.totals, "savings": savings, "nodes": nodes,
            "monthly_saving_usd": total, "findings": findings,
        }));
    }
    print_nodes(&nodes);
    print_report(&report);
    if !findings.is_empty() {
        println!();
        print_proposals(findings);
    }
    Ok(())
}

fn print_nodes(records: &[&FindingRecord]) {
    for FindingRecord {
        cluster, finding, ..
    } in records
    {
        let heading = format!("{cluster}/{}: {}", finding.subject, finding.summary);
        println!("{}.", printable(&heading));
        for line in finding.evidence.iter().chain(&finding.fix) {
            println!("  {}.", printable(line));
        }
    }
    if !records.is_empty() {
        println!();
    }
}

fn usage_of(record: &FindingRecord) -> &[UsageCurve] {
    let progress = record.progress.as_deref();
    progress.map_or(&[], |progress| progress.usage.as_slice())
}

fn row_as_json((record, amounts): &(&FindingRecord, SavingAmounts)) -> serde_json::Value {
    let finding = &record.finding;
    serde_json::json!({
        "finding": finding.id, "check": finding.check, "cluster": record.cluster,
        "subject": finding.subject, "amounts": amounts, "usage": usage_of(record),
    })
}

fn print_report(report: &SavingsReport<'_>) {
    let rows = report.rows.iter().map(|(record, amounts)| {
        [
            record.finding.id.clone(),
            format!("{}/{}", record.cluster, record.finding.subject),
            record.finding.check.clone(),
            format!("{:.2}", amounts.found),
            format!("{:.2}", amounts.applied),
            format!("{:.2}", amounts.realised),
            amounts.currency.clone(),
            usage_bars(usage_of(record), Requested::Cpu),
            usage_bars(usage_of(record), Requested::Memory),
        ]
    });
    let header = [
        "FINDING", "SUBJECT", "CHECK", "FOUND", "APPLIED", "REALISED", "CURRENCY", "CPU", "MEMORY",
    ];
    let empty = "the FinOps agent measures no waste; `picket finding ls` lists all findings";
    table::print(header, &Vec::from_iter(rows), empty);
    if !report.rows.is_empty() {
        println!("\na bar is one day's use, and a full bar is the request");
    }
    for total in &report.totals {
        let unit = format!("{} a month {}", total.currency, total.prices_in_words());
        println!(
            "{}: {:.2} found, {:.2} applied, {:.2} of that realised",
            unit.trim_end(),
            total.found,
            total.applied,
            total.realised
        );
    }
}

/// Draws one bar a day for the container with the largest request.
fn usage_bars(curves: &[UsageCurve], resource: Requested) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let largest = curves
        .iter()
        .filter(|curve| curve.resource == resource)
        .filter_map(|curve| Some((curve.request.filter(|request| *request > 0.0)?, curve)))
        .max_by(|a, b| a.0.total_cmp(&b.0));
    let Some((request, curve)) = largest else {
        return "-".to_owned();
    };
    let bar = |used: f64| BARS[((used / request * 7.0) as usize).min(7)];
    curve.days.iter().map(|day| day.map_or(' ', bar)).collect()
}

fn print_proposals(findings: Vec<WasteFinding>) {
    let rows = findings.into_iter().map(|finding| {
        [
            finding.incident.to_string(),
            finding.service.to_string(),
            finding
                .monthly_saving_usd
                .map_or("not known".to_owned(), |usd| format!("{usd:.2}")),
            finding.action.unwrap_or_else(|| "-".to_owned()),
            finding.decision.unwrap_or_default(),
        ]
    });
    let header = ["EPISODE", "SERVICE", "USD/MONTH", "ACTION", "DECISION"];
    table::print(header, &Vec::from_iter(rows), "");
}

fn collect_waste_findings(overview: &MeshOverview) -> Vec<WasteFinding> {
    let records = overview.incidents.iter();
    records
        .filter(|record| record.incident.agent == AgentKind::FinOps)
        .map(|record| {
            let entry = overview
                .actions
                .iter()
                .find(|entry| Some(&entry.id) == record.entry.as_ref());
            WasteFinding {
                incident: record.incident.id.clone(),
                service: record.incident.service.clone(),
                action: entry.map(|entry| entry.proposal.action.sentence()),
                monthly_saving_usd: entry.and_then(|entry| entry.proposal.monthly_saving_usd),
                decision: record.decision.clone(),
            }
        })
        .collect()
}

/// Sorts by saving and keeps one finding per service, because two would save the same resources.
fn keep_largest_saving_per_service(mut findings: Vec<WasteFinding>) -> Vec<WasteFinding> {
    let saving = |finding: &WasteFinding| finding.monthly_saving_usd.unwrap_or(f64::NEG_INFINITY);
    findings.sort_by(|a, b| saving(b).total_cmp(&saving(a)));
    let mut seen = BTreeSet::new();
    findings.retain(|finding| seen.insert(finding.service.clone()));
    findings
}

/// Returns `None` if no saving is known.
fn total_monthly_saving_usd(findings: &[WasteFinding]) -> Option<f64> {
    findings
        .iter()
        .filter_map(|finding| finding.monthly_saving_usd)
        .reduce(|a, b| a + b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_show_use_against_the_request_and_leave_gaps_empty() {
        let curve = UsageCurve {
            container: "app".into(),
            resource: Requested::Cpu,
            request: Some(2.0),
            start: picket_core::time::Timestamp(0),
            days: vec![Some(0.0), None, Some(1.0), Some(5.0)],
        };
        let curves = [curve];
        assert_eq!(usage_bars(&curves, Requested::Cpu), "▁ ▄█");
        assert_eq!(usage_bars(&curves, Requested::Memory), "-");
    }

    #[test]
    fn total_counts_each_service_once_and_skips_unknown_savings() {
        let savings = [
            ("a", None),
            ("b", Some(5.0)),
            ("c", Some(7.0)),
            ("b", Some(20.0)),
        ];
        let findings = savings.map(|(name, monthly_saving_usd)| WasteFinding {
            incident: "inc-1".into(),
            service: ServiceId::new("east", "shop", name),
            action: None,
            monthly_saving_usd,
            decision: None,
        });
        let findings = keep_largest_saving_per_service(findings.into());
        assert_eq!(
            (findings.len(), total_monthly_saving_usd(&findings)),
            (3, Some(27.0))
        );
        assert_eq!(total_monthly_saving_usd(&findings[2..]), None);
    }
}
