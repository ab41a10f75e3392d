//! Keeps a wrong clock from deleting records, and from freezing them. A row is replaced only by a
//! later one, so one that was written by a clock that was ahead would stay as it is.

use super::StoreService;
use crate::baselines::Baselines;
use crate::sql::{Cell, Statement, text_cell, variant_name};
use crate::{RecordBatch, Store, tables};
use picket_core::ids::AgentKind;
use picket_core::ports::PortResult;
use picket_core::time::{CLOCK_JUMP_MIN_MS, Timestamp};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

impl<S: Store> StoreService<S> {
    /// Lets retention count from `at` at the latest, whatever this process's clock says.
    pub fn limit_expiry(&self, at: Timestamp) {
        self.expiry_limit.store(at.0, Ordering::Relaxed);
    }

    pub(super) fn expiry_time(&self) -> Timestamp {
        Timestamp(self.expiry_limit.load(Ordering::Relaxed)).min((self.clock)())
    }

    /// Returns the time after which a row counts as written in the future.
    fn horizon(&self) -> Timestamp {
        (self.clock)().plus_ms(CLOCK_JUMP_MIN_MS)
    }

    /// Writes a batch. Its incidents also replace their rows from the future.
    pub(super) async fn write_to_store(&self, batch: &RecordBatch) -> PortResult<()> {
        let horizon = self.horizon();
        let incidents = batch.incidents.iter().map(|record| &record.incident);
        let present = incidents.filter(|incident| incident.updated_at <= horizon);
        let ids: BTreeSet<&str> = present.map(|incident| incident.id.as_str()).collect();
        if !ids.is_empty() {
            let sql = "SELECT id FROM incidents WHERE updated_at > $1".to_owned();
            let query = Statement::new(sql, [Cell::Number(horizon.0)]);
            for row in self.store.rows(query).await? {
                if ids.contains(row[0].text()?) {
                    let delete = |table: &str| {
                        let sql = format!("DELETE FROM {table} WHERE updated_at > $1 AND id = $2");
                        Statement::new(sql, [Cell::Number(horizon.0), row[0].clone()])
                    };
                    let names = [
                        tables::INCIDENTS.name,
                        tables::INCIDENT_SUMMARIES.name,
                        tables::INCIDENT_TEAMS.name,
                    ];
                    self.store.run(names.map(delete).into()).await?;
                }
            }
        }
        self.store.write(batch).await
    }

    /// Removes the rows from the future that would keep these baselines from being stored.
    pub(super) async fn remove_future_baselines(
        &self,
        agent: AgentKind,
        services: &[Baselines],
    ) -> PortResult<()> {
        let horizon = self.horizon();
        let present = services.iter().filter(|baselines| baselines.at <= horizon);
        let deletes = present.map(|baselines| {
            let sql = "DELETE FROM baselines WHERE agent = $1 AND service = $2 AND at > $3";
            let (agent, service) = (variant_name(&agent), text_cell(&baselines.service));
            Statement::new(sql.to_owned(), [agent, service, Cell::Number(horizon.0)])
        });
        self.store.run(deletes.collect()).await.map(drop)
    }
}
