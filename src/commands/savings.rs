//! `picket savings`.

use super::overview::{MeshOverview, OverviewReader};
use super::table;
use crate::wiring::Wiring;
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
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
    if json {
        let report = serde_json::json!({ "monthly_saving_usd": total, "findings": findings });
        return super::print_json(&report);
    }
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
    table::print(
        header,
        &Vec::from_iter(rows),
        "the FinOps agent measures no waste; `picket finding ls` lists all findings",
    );
    if let Some(total) = total {
        println!("\nthe known estimates add up to {total:.2} USD a month");
    }
    Ok(())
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
