//! Stores the baselines that the agents' detectors have learned, so that they survive a restart.

use crate::backend::SqlBackend;
use crate::sql::{
    Cell, KEY_BYTES_MAX, Statement, json_cell, parse_records, text_cell, variant_name,
};
use crate::tables::BASELINES;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The baselines of one service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Baselines {
    pub service: ServiceId,
    pub at: Timestamp,
    /// The learned baselines, in a format that the detector defines.
    pub learned: serde_json::Value,
}

impl Baselines {
    /// Returns false if the service id is too long for a database key. Ids of Kubernetes workloads
    /// always fit.
    #[must_use]
    pub fn can_be_stored(service: &ServiceId) -> bool {
        service.to_string().len() <= KEY_BYTES_MAX
    }
}

pub async fn put_baselines(
    store: &impl SqlBackend,
    agent: AgentKind,
    services: &[Baselines],
) -> PortResult<()> {
    let row = |one: &Baselines| {
        vec![
            variant_name(&agent),
            text_cell(&one.service),
            Cell::Number(one.at.0),
            json_cell(one),
        ]
    };
    store
        .put(vec![(&BASELINES, services.iter().map(row).collect())])
        .await
}

pub async fn list_baselines(
    store: &impl SqlBackend,
    agent: AgentKind,
    after: Option<&ServiceId>,
    max: u32,
) -> PortResult<Vec<Baselines>> {
    let sql = "SELECT body FROM baselines WHERE agent = $1 AND service > $2
               ORDER BY service LIMIT $3";
    let after = after.map_or_else(|| text_cell(""), text_cell);
    let cells = [variant_name(&agent), after, Cell::Number(max.into())];
    parse_records(&store.rows(Statement::new(sql, cells)).await?)
}
