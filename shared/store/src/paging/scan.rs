//! Reads rows newest first, with a bounded amount of work for each request.
//!
//! The queries name the index that drives them, by wrapping every other condition so that no index
//! fits it. SQLite has no statistics, and would otherwise read a million rows for a rare workload.

use super::{PageKey, PageQuery, RecordPage};
use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, text_cell};
use picket_core::access::AccessScope;
use picket_core::ids::ClusterName;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// The cluster in the column `service`. SQLite and PostgreSQL share no function that splits a text.
/// An index is built on this expression, so it must not change.
pub const CLUSTER_SQL: &str =
    "substr(service, 1, length(service) - length(ltrim(service, replace(service, '/', ''))))";
/// The namespace in the column `service`. An index is built on it, too.
pub const NAMESPACE_SQL: &str = "substr(ltrim(service, replace(service, '/', '')), 2, \
    length(ltrim(service, replace(service, '/', ''))) - 1 - length(ltrim(\
    substr(ltrim(service, replace(service, '/', '')), 2), replace(service, '/', ''))))";

/// Rows of an index that one request reads at most, for each value that drives the query.
const INDEX_ROWS_MAX: usize = 20_000;
/// The same if each row's body must be searched.
const BODY_ROWS_MAX: usize = 1_000;
const ITEMS_MAX: usize = 200;
const STATEMENTS_MAX: usize = BODY_ROWS_MAX / ITEMS_MAX + 1;
/// A page ends once its records have this size.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// With more values than this, an index is no faster than reading by time.
const DRIVERS_MAX: usize = 64;
const SEARCH_WORDS_MAX: usize = 8;

/// A table with the columns by which it is ordered.
#[derive(Copy, Clone)]
pub struct Source {
    table: &'static str,
    time: &'static str,
    id: &'static str,
    /// False if it only lists the records of another source again.
    has_bodies: bool,
}

impl Source {
    pub const DECISIONS: Self = Self::new("decisions", "made_at", "id");
    pub const INCIDENTS: Self = Self::new("incidents", "opened_at", "id");
    pub const INCIDENT_TEAMS: Self = Self {
        has_bodies: false,
        ..Self::new("incident_teams", "opened_at", "id")
    };
    pub const POST_MORTEMS: Self = Self::new("post_mortems", "opened_at", "incident");
    pub const AUDIT: Self = Self::new("audit", "at", "hash");
    pub const ACTIVITY: Self = Self::new("activity", "at", "id");

    const fn new(table: &'static str, time: &'static str, id: &'static str) -> Self {
        Self {
            table,
            time,
            id,
            has_bodies: true,
        }
    }
}

/// Collects parameters. SQLite needs them to appear in the statement in this order.
#[derive(Clone, Default)]
struct Parameters(Vec<Cell>);

impl Parameters {
    fn add(&mut self, value: impl ToString) -> String {
        self.0.push(text_cell(value));
        format!("${}", self.0.len())
    }

    fn list(&mut self, values: impl IntoIterator<Item = impl ToString>) -> String {
        let names: Vec<_> = values.into_iter().map(|value| self.add(value)).collect();
        names.join(", ")
    }
}

/// What the database checks before a row's body is read.
#[derive(Default)]
pub struct Conditions {
    sql: String,
    parameters: Parameters,
    /// An indexed expression, and the values that it can have in the selected rows.
    driver: Option<(&'static str, BTreeSet<String>)>,
}

impl Conditions {
    /// Selects the rows that the caller sees and the filters allow, in a table with the columns
    /// `service`, `agent` and `state_column`.
    pub fn on_workloads(query: &PageQuery, state_column: &'static str) -> Self {
        let grants = query.access.grants.iter();
        let scopes: BTreeSet<_> = grants.filter_map(|one| narrow(&one.scope, query)).collect();
        let mut conditions = Self::default();
        let mut alternatives = vec!["1 = 0".to_owned()];
        for scope in &scopes {
            alternatives.push(scope_sql(scope, &mut conditions.parameters));
        }
        conditions.add(&alternatives.join(" OR "));
        let mut states = None;
        if !query.state.is_empty() {
            let state = conditions.parameters.add(&query.state);
            conditions.add(&format!("{state_column} || '' = {state}"));
            states = Some(BTreeSet::from([query.state.clone()]));
        }
        let workloads = query.workload.as_ref().map(|id| [id.to_string()].into());
        let candidates = [
            ("service", workloads),
            (NAMESPACE_SQL, values_of(&scopes, |scope| &scope.namespaces)),
            (state_column, states),
            (CLUSTER_SQL, values_of(&scopes, |scope| &scope.clusters)),
            ("agent", values_of(&scopes, |scope| &scope.agents)),
        ];
        conditions.driver = candidates
            .into_iter()
            .find_map(|(sql, values)| Some((sql, values?)));
        conditions
    }

    pub fn add(&mut self, condition: &str) {
        self.sql.push_str(&format!("({condition}) AND "));
    }

    /// Returns the name by which a condition refers to the value.
    pub fn parameter(&mut self, value: impl ToString) -> String {
        self.parameters.add(value)
    }

    /// `rest` is the last condition and what follows it.
    pub fn select_bodies(self, table: &str, rest: &str) -> Statement {
        let sql = format!("SELECT body FROM {table} WHERE {}{rest}", self.sql);
        Statement::new(sql, self.parameters.0)
    }

    /// Skips the rows whose `text` lacks a word, unless it is NULL. It may let other rows pass, and
    /// ignores words that JSON would escape or that SQLite cannot put into lower case.
    pub fn add_words(&mut self, text: &str, search: &str) {
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-_./:".contains(&b);
        let words = search
            .split_whitespace()
            .filter(|word| word.bytes().all(is_plain));
        for word in words.take(SEARCH_WORDS_MAX) {
            let pattern = self.parameters.add(format!("%{}%", word.to_lowercase()));
            self.add(&format!("COALESCE(lower({text}) LIKE {pattern}, TRUE)"));
        }
    }
}

/// Returns the part of a scope that the filters select; `None` if there is none.
fn narrow(scope: &AccessScope, query: &PageQuery) -> Option<AccessScope> {
    fn keep<T: Ord + Clone>(allowed: &BTreeSet<T>, wanted: Option<T>) -> Option<BTreeSet<T>> {
        let Some(wanted) = wanted else {
            return Some(allowed.clone());
        };
        (allowed.is_empty() || allowed.contains(&wanted)).then(|| BTreeSet::from([wanted]))
    }
    let named = |name: &str| (!name.is_empty()).then(|| name.to_owned());
    Some(AccessScope {
        clusters: keep(&scope.clusters, named(&query.cluster).map(ClusterName))?,
        namespaces: keep(&scope.namespaces, named(&query.namespace))?,
        agents: keep(&scope.agents, query.agent)?,
    })
}

fn scope_sql(scope: &AccessScope, parameters: &mut Parameters) -> String {
    let mut parts = vec!["1 = 1".to_owned()];
    if !scope.agents.is_empty() {
        parts.push(format!(
            "agent || '' IN ({})",
            parameters.list(&scope.agents)
        ));
    }
    if !scope.clusters.is_empty() {
        let names = parameters.list(&scope.clusters);
        parts.push(format!("{CLUSTER_SQL} || '' IN ({names})"));
    }
    if !scope.namespaces.is_empty() {
        let names = parameters.list(&scope.namespaces);
        parts.push(format!("{NAMESPACE_SQL} || '' IN ({names})"));
    }
    format!("({})", parts.join(" AND "))
}

/// Returns the names in all scopes; `None` if one scope allows every name, or there are too many.
fn values_of<T: ToString + 'static>(
    scopes: &BTreeSet<AccessScope>,
    names: impl Fn(&AccessScope) -> &BTreeSet<T>,
) -> Option<BTreeSet<String>> {
    let mut values = BTreeSet::new();
    for scope in scopes {
        if names(scope).is_empty() {
            return None;
        }
        values.extend(names(scope).iter().map(ToString::to_string));
    }
    (values.len() <= DRIVERS_MAX).then_some(values)
}

pub struct Row {
    key: PageKey,
    pub body: Cell,
}

/// Builds one page. The caller offers it every row that [`Self::next_rows`] returns.
pub struct Scan<T> {
    sources: &'static [Source],
    conditions: Conditions,
    since: Timestamp,
    max: usize,
    rows_max: usize,
    /// The last row that was looked at.
    after: PageKey,
    /// The time at which this request stops, if there are older rows.
    horizon: Option<Timestamp>,
    statements: usize,
    /// True once every row down to the horizon was looked at.
    is_complete: bool,
    items: Vec<T>,
    bytes: usize,
}

impl<T> Scan<T> {
    /// `reads_bodies` says that a filter rejects rows by their body.
    pub fn new(
        sources: &'static [Source],
        conditions: Conditions,
        query: &PageQuery,
        reads_bodies: bool,
    ) -> Self {
        let newest = (Timestamp(i64::MAX), String::new());
        let has_no_rows = conditions
            .driver
            .as_ref()
            .is_some_and(|(_, values)| values.is_empty());
        Self {
            sources,
            conditions,
            since: query.since,
            max: (query.max as usize).clamp(1, ITEMS_MAX),
            rows_max: if reads_bodies {
                BODY_ROWS_MAX
            } else {
                INDEX_ROWS_MAX
            },
            after: query.after.clone().unwrap_or(newest),
            horizon: None,
            statements: 0,
            is_complete: has_no_rows,
            items: Vec::new(),
            bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.items.len() >= self.max || self.bytes >= PAGE_BYTES_MAX
    }

    /// Returns one query for each table and each value of the driver.
    fn branches(&self, conditions: &str, tail: &str, parameters: &mut Parameters) -> Vec<String> {
        let from = self.horizon.unwrap_or(self.since).0;
        let (before, last_id) = (self.after.0.0, parameters.add(&self.after.1));
        let drivers: Vec<_> = match &self.conditions.driver {
            Some((sql, values)) => {
                let is = |value: &String| format!(" AND {sql} = {}", parameters.add(value));
                values.iter().map(is).collect()
            }
            None => vec![String::new()],
        };
        let mut branches = Vec::new();
        for Source {
            table,
            time,
            id,
            has_bodies,
        } in self.sources
        {
            let distinct = if *has_bodies { "" } else { "DISTINCT " };
            branches.extend(drivers.iter().map(|driver| {
                format!(
                    "SELECT t, k FROM (SELECT {distinct}{time} AS t, {id} AS k FROM {table}
                     WHERE {conditions}{time} BETWEEN {from} AND {before}
                        AND ({time} < {before} OR {id} < {last_id}){driver}
                     ORDER BY {time} DESC, {id} DESC {tail}) branch"
                )
            }));
        }
        branches
    }

    fn horizon_statement(&self) -> Statement {
        let (mut parameters, tail) = (
            Parameters::default(),
            format!("LIMIT 1 OFFSET {}", self.rows_max - 1),
        );
        let branches = self
            .branches("", &tail, &mut parameters)
            .join(" UNION ALL ");
        Statement::new(
            format!("SELECT MAX(t) FROM ({branches}) ends"),
            parameters.0,
        )
    }

    fn rows_statement(&self, limit: usize) -> Statement {
        let (mut parameters, tail) = (self.conditions.parameters.clone(), format!("LIMIT {limit}"));
        let branches = self.branches(&self.conditions.sql, &tail, &mut parameters);
        let tables = self.sources.iter().filter(|source| source.has_bodies);
        let bodies = tables.map(
            |Source {
                 table, time, id, ..
             }| {
                format!("(SELECT body FROM {table} WHERE {id} = page.k AND {time} = page.t), ")
            },
        );
        let sql = format!(
            "SELECT t, k, COALESCE({}'') FROM (
                SELECT t, k FROM ({}) merged ORDER BY t DESC, k DESC {tail}
             ) page ORDER BY t DESC, k DESC",
            bodies.collect::<String>(),
            branches.join(" UNION "),
        );
        Statement::new(sql, parameters.0)
    }

    /// Returns the next rows, or `None` if the page is finished.
    pub async fn next_rows(&mut self, store: &impl SqlBackend) -> PortResult<Option<Vec<Row>>> {
        if self.is_complete || self.is_full() || self.statements >= STATEMENTS_MAX {
            return Ok(None);
        }
        // One more row than the page holds shows whether there is a next page.
        let mut limit = ITEMS_MAX;
        if self.statements == 0 {
            let statement = self.horizon_statement();
            if let Some(row) = store.rows(statement).await?.first() {
                self.horizon = row[0].read_nullable(Cell::time)?;
            }
            limit = self.max + 1;
        }
        self.statements += 1;
        let statement = self.rows_statement(limit);
        let found = store.rows(statement).await?;
        self.is_complete = found.len() < limit;
        let mut rows = Vec::new();
        for mut cells in found {
            let key = (cells[0].time()?, cells[1].text()?.to_owned());
            let body = cells.swap_remove(2);
            rows.push(Row { key, body });
        }
        Ok(Some(rows))
    }

    /// Adds what `select` makes of a row's body, unless the page is full.
    pub fn offer(
        &mut self,
        row: Row,
        select: impl FnOnce(&Cell) -> PortResult<Option<T>>,
    ) -> PortResult<()> {
        if self.is_full() {
            self.is_complete = false;
            return Ok(());
        }
        if let Some(item) = select(&row.body)? {
            self.items.push(item);
            self.bytes += row.body.text()?.len();
        }
        self.after = row.key;
        Ok(())
    }

    pub fn finish(self) -> RecordPage<T> {
        let next = if self.is_complete {
            self.horizon.map(|at| (at, String::new()))
        } else {
            Some(self.after)
        };
        RecordPage {
            items: self.items,
            next,
        }
    }
}
