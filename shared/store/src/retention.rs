//! How long each kind of record is kept, and the removal of older ones.

use crate::backend::SqlBackend;
use crate::measures::SummaryInterval;
use crate::sql::{Cell, Statement};
use crate::tables::{self, Table};
use picket_core::config::StoreSettings;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// How long the baselines of a service are kept after they were last saved. By then, the weekly
/// pattern that the detector learned has expired.
pub const KEEP_BASELINES_MS: i64 = 21 * 86_400_000;
/// Number of rows that one `DELETE` removes; it may remove more if rows share a timestamp. The
/// limit keeps the statements short, because writes wait for them.
const ROWS_PER_STATEMENT: u32 = 5_000;

/// How long each kind of record is kept. Users' reviews of diagnoses are kept as long as decisions,
/// and findings as long as incidents.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Retention {
    pub decisions_ms: i64,
    pub incidents_ms: i64,
    /// Retention of metric summaries for each resolution, in the order of [`MeasureInterval::ALL`].
    pub measures_ms: [i64; 3],
    pub audit_ms: i64,
}

impl From<&StoreSettings> for Retention {
    fn from(settings: &StoreSettings) -> Self {
        Self {
            decisions_ms: settings.keep_decisions.ms(),
            incidents_ms: settings.keep_incidents.ms(),
            measures_ms: [
                settings.keep_measures_1m.ms(),
                settings.keep_measures_10m.ms(),
                settings.keep_measures_60m.ms(),
            ],
            audit_ms: settings.keep_audit.ms(),
        }
    }
}

/// Numbers of removed records.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrunedCounts {
    pub decisions: u64,
    pub incidents: u64,
    pub findings: u64,
    pub grades: u64,
    pub audit: u64,
    pub baselines: u64,
    pub measures: u64,
}

pub async fn prune(
    store: &impl SqlBackend,
    keep: &Retention,
    now: Timestamp,
) -> PortResult<PrunedCounts> {
    let older = |table, column, ms: i64| delete_rows_before(store, table, column, now.plus_ms(-ms));
    let mut measures = 0;
    for (step, ms) in SummaryInterval::ALL.into_iter().zip(keep.measures_ms) {
        measures += store
            .drop_partitions(step.table(), now.plus_ms(-ms).0)
            .await?;
        measures += older(step.table(), "at", ms).await?;
    }
    let longest_ms = keep.measures_ms.into_iter().fold(0, i64::max);
    older(&tables::SERIES, "used_until", longest_ms).await?;
    older(&tables::DECISION_INPUTS, "seen_at", keep.decisions_ms).await?;
    older(&tables::TRACK_RECORDS, "at", keep.decisions_ms).await?;
    older(&tables::POST_MORTEMS, "at", keep.decisions_ms).await?;
    older(&tables::INCIDENT_CURVES, "updated_at", keep.incidents_ms).await?;
    older(&tables::POD_EVIDENCE, "at", keep.incidents_ms).await?;
    older(&tables::INCIDENT_SUMMARIES, "updated_at", keep.incidents_ms).await?;
    older(&tables::INCIDENT_TEAMS, "updated_at", keep.incidents_ms).await?;
    older(&tables::DELIVERIES, "at", keep.incidents_ms).await?;
    let commands = older(&tables::ACTIVITY, "at", keep.audit_ms).await?;
    let pruned = PrunedCounts {
        decisions: older(&tables::DECISIONS, "made_at", keep.decisions_ms).await?,
        incidents: older(&tables::INCIDENTS, "updated_at", keep.incidents_ms).await?,
        findings: older(&tables::FINDINGS, "updated_at", keep.incidents_ms).await?,
        grades: older(&tables::GRADES, "at", keep.decisions_ms).await?,
        audit: commands + older(&tables::AUDIT, "at", keep.audit_ms).await?,
        baselines: older(&tables::BASELINES, "at", KEEP_BASELINES_MS).await?,
        measures,
    };
    crate::investigations::prune(store, now.plus_ms(-keep.incidents_ms)).await?;
    store.shrink().await?;
    Ok(pruned)
}

async fn delete_rows_before(
    store: &impl SqlBackend,
    table: &Table,
    time: &str,
    before: Timestamp,
) -> PortResult<u64> {
    let name = table.name;
    let sql = format!(
        "WITH oldest AS (
            SELECT {time} AS at FROM {name} WHERE {time} < $1 ORDER BY 1 LIMIT {ROWS_PER_STATEMENT}
        )
        DELETE FROM {name}
        WHERE {time} BETWEEN (SELECT MIN(at) FROM oldest) AND (SELECT MAX(at) FROM oldest)"
    );
    let statement = Statement::new(sql, [Cell::Number(before.0)]);
    let mut removed = 0;
    loop {
        match store.run(vec![statement.clone()]).await? {
            0 => return Ok(removed),
            rows => removed += rows,
        }
    }
}
