//! The schema migrations. SQLite and PostgreSQL run the same statements.

use crate::paging::{CLUSTER_SQL, NAMESPACE_SQL};

/// The statements that upgrade the schema from the previous version (`up`) and that revert the
/// upgrade (`down`).
struct Migration {
    name: &'static str,
    up: &'static str,
    down: &'static str,
}

/// The migrations in order. The first one creates version 1. Never change a released migration.
/// Each kind of record has its own tables, so a new kind adds tables and does not change the
/// others. Queries filter and sort by the columns; `body` holds the whole record as JSON.
const MIGRATIONS: [Migration; 12] = [
    ADD_DECISIONS_AND_INCIDENTS,
    ADD_DOCUMENT_TABLES,
    ADD_HISTORY_TABLES,
    ADD_FINDINGS,
    ADD_DASHBOARD_TABLES,
    ADD_POD_EVIDENCE,
    ADD_POST_MORTEMS,
    REQUIRE_SIGNED_WRITES,
    ADD_INVESTIGATIONS,
    ADD_REPORT_TABLES,
    ADD_WORDS_OF_INCIDENTS,
    ADD_INCIDENT_TEAMS,
];

const ADD_DECISIONS_AND_INCIDENTS: Migration = Migration {
    name: "decisions and incidents",
    // An id alone is not a key: a recreated coordinator cluster numbers its entries from the start,
    // and an incident id is reused when a workload has the same problem again.
    up: "
        CREATE TABLE decisions (
            id TEXT NOT NULL, made_at BIGINT NOT NULL, changed_at BIGINT NOT NULL,
            state TEXT NOT NULL, agent TEXT NOT NULL, incident TEXT NOT NULL,
            service TEXT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (id, made_at)
        );
        CREATE INDEX decisions_by_time ON decisions (made_at, id);
        CREATE TABLE decision_inputs (
            decision TEXT NOT NULL, incident TEXT NOT NULL, seen_at BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (decision, incident)
        );
        CREATE INDEX decision_inputs_by_time ON decision_inputs (seen_at);
        CREATE TABLE incidents (
            id TEXT NOT NULL, opened_at BIGINT NOT NULL, updated_at BIGINT NOT NULL,
            status TEXT NOT NULL, agent TEXT NOT NULL, service TEXT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (id, opened_at)
        );
        CREATE INDEX incidents_by_time ON incidents (opened_at, id);
        CREATE INDEX incidents_by_change ON incidents (updated_at);",
    down: "DROP TABLE decisions; DROP TABLE decision_inputs; DROP TABLE incidents;",
};

const ADD_DOCUMENT_TABLES: Migration = Migration {
    name: "documents of the team",
    // Embeddings have a table of their own, because the search without an index reads all of them.
    up: "
        CREATE TABLE documents (
            id TEXT PRIMARY KEY, added_at BIGINT NOT NULL, body TEXT NOT NULL
        );
        CREATE TABLE passages (
            document TEXT NOT NULL, number BIGINT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (document, number)
        );
        CREATE TABLE embeddings (
            document TEXT NOT NULL, number BIGINT NOT NULL, dimension BIGINT NOT NULL,
            embedding TEXT NOT NULL, PRIMARY KEY (document, number)
        );
        CREATE TABLE document_words (
            word TEXT NOT NULL, document TEXT NOT NULL, count BIGINT NOT NULL,
            PRIMARY KEY (word, document)
        );
        CREATE INDEX document_words_by_document ON document_words (document);",
    down: "DROP TABLE documents; DROP TABLE passages; DROP TABLE embeddings; DROP TABLE \
           document_words;",
};

const ADD_HISTORY_TABLES: Migration = Migration {
    name: "measures, baselines, grades and audit records",
    up: "
        CREATE INDEX decisions_by_incident ON decisions (incident);
        CREATE INDEX incidents_by_service ON incidents (service, opened_at);
        CREATE TABLE grades (
            incident TEXT NOT NULL, at BIGINT NOT NULL, correct BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (incident, at)
        );
        CREATE TABLE audit (
            at BIGINT NOT NULL, hash TEXT NOT NULL, cluster TEXT NOT NULL, seq BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (at, hash)
        );
        CREATE TABLE baselines (
            agent TEXT NOT NULL, service TEXT NOT NULL, at BIGINT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (agent, service)
        );
        CREATE TABLE series (
            id BIGINT PRIMARY KEY, service TEXT NOT NULL, name TEXT NOT NULL,
            used_until BIGINT NOT NULL
        );
        CREATE INDEX series_by_service ON series (service);
        CREATE TABLE measures_1m (
            at BIGINT NOT NULL, series BIGINT NOT NULL, count BIGINT NOT NULL,
            sum DOUBLE PRECISION NOT NULL, min DOUBLE PRECISION NOT NULL,
            max DOUBLE PRECISION NOT NULL, sketch TEXT NOT NULL, PRIMARY KEY (at, series)
        );
        CREATE TABLE measures_10m (
            at BIGINT NOT NULL, series BIGINT NOT NULL, count BIGINT NOT NULL,
            sum DOUBLE PRECISION NOT NULL, min DOUBLE PRECISION NOT NULL,
            max DOUBLE PRECISION NOT NULL, sketch TEXT NOT NULL, PRIMARY KEY (at, series)
        );
        CREATE TABLE measures_60m (
            at BIGINT NOT NULL, series BIGINT NOT NULL, count BIGINT NOT NULL,
            sum DOUBLE PRECISION NOT NULL, min DOUBLE PRECISION NOT NULL,
            max DOUBLE PRECISION NOT NULL, sketch TEXT NOT NULL, PRIMARY KEY (at, series)
        );
        CREATE TABLE stale_steps (
            minutes BIGINT NOT NULL, at BIGINT NOT NULL, write_id BIGINT NOT NULL,
            PRIMARY KEY (minutes, at, write_id)
        );",
    down: "
        DROP INDEX decisions_by_incident; DROP INDEX incidents_by_service; DROP TABLE grades;
        DROP TABLE audit; DROP TABLE baselines; DROP TABLE series; DROP TABLE measures_1m;
        DROP TABLE measures_10m; DROP TABLE measures_60m; DROP TABLE stale_steps;",
};

const ADD_FINDINGS: Migration = Migration {
    name: "findings",
    up: "
        CREATE TABLE findings (
            id TEXT PRIMARY KEY, first_seen BIGINT NOT NULL, updated_at BIGINT NOT NULL,
            is_gone BIGINT NOT NULL, agent TEXT NOT NULL, cluster TEXT NOT NULL, body TEXT NOT NULL
        );
        CREATE INDEX findings_by_change ON findings (updated_at);",
    down: "DROP TABLE findings;",
};

const ADD_DASHBOARD_TABLES: Migration = Migration {
    name: "curves, commands of users, track records and the indexes of lists",
    // Each index holds the columns of all filters, so that a list reads no row that it skips.
    up: "
        CREATE TABLE incident_curves (
            incident TEXT NOT NULL, opened_at BIGINT NOT NULL, updated_at BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (incident, opened_at)
        );
        CREATE TABLE activity (
            at BIGINT NOT NULL, id TEXT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (at, id)
        );
        CREATE TABLE track_records (
            agent TEXT NOT NULL, at BIGINT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (agent, at)
        );
        CREATE INDEX decisions_by_namespace
            ON decisions (({namespace}), made_at, id, state, agent, service);
        CREATE INDEX decisions_by_cluster
            ON decisions (({cluster}), made_at, id, state, agent, service);
        CREATE INDEX decisions_by_state ON decisions (state, made_at, id, agent, service);
        CREATE INDEX decisions_by_agent ON decisions (agent, made_at, id, state, service);
        CREATE INDEX incidents_by_namespace
            ON incidents (({namespace}), opened_at, id, status, agent, service);
        CREATE INDEX incidents_by_cluster
            ON incidents (({cluster}), opened_at, id, status, agent, service);
        CREATE INDEX incidents_by_status ON incidents (status, opened_at, id, agent, service);
        CREATE INDEX incidents_by_agent ON incidents (agent, opened_at, id, status, service);",
    down: "
        DROP TABLE incident_curves; DROP TABLE activity; DROP TABLE track_records;
        DROP INDEX decisions_by_namespace; DROP INDEX decisions_by_cluster;
        DROP INDEX decisions_by_state; DROP INDEX decisions_by_agent;
        DROP INDEX incidents_by_namespace; DROP INDEX incidents_by_cluster;
        DROP INDEX incidents_by_status; DROP INDEX incidents_by_agent;",
};

const ADD_POD_EVIDENCE: Migration = Migration {
    name: "evidence about quarantined pods",
    up: "
        CREATE TABLE pod_evidence (
            incident TEXT NOT NULL, entry TEXT NOT NULL, at BIGINT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (incident, entry)
        );",
    down: "DROP TABLE pod_evidence;",
};

const ADD_POST_MORTEMS: Migration = Migration {
    name: "confirmed post-mortems",
    up: "
        CREATE TABLE post_mortems (
            incident TEXT NOT NULL, opened_at BIGINT NOT NULL, at BIGINT NOT NULL,
            agent TEXT NOT NULL, service TEXT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (incident, opened_at)
        );",
    down: "DROP TABLE post_mortems;",
};

/// Changes no table. Its row among the versions tells whether a build whose writers do not sign
/// has created the store, and when it was upgraded.
const REQUIRE_SIGNED_WRITES: Migration = Migration {
    name: "signed writes",
    up: "",
    down: "",
};
pub const SELECT_UPGRADE_TO_SIGNED_WRITES: &str = "SELECT at FROM versions WHERE version = 8 AND at <> (SELECT at FROM versions WHERE version = 1)";

const ADD_INVESTIGATIONS: Migration = Migration {
    name: "investigations and the marks of their conclusions",
    up: "
        CREATE TABLE investigations (
            incident TEXT NOT NULL, started_at BIGINT NOT NULL, model TEXT NOT NULL,
            is_concluded BIGINT NOT NULL, services TEXT NOT NULL, body TEXT NOT NULL,
            PRIMARY KEY (incident, started_at)
        );
        CREATE TABLE conclusion_marks (
            incident TEXT NOT NULL, started_at BIGINT NOT NULL, correct BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (incident, started_at)
        );",
    down: "DROP TABLE investigations; DROP TABLE conclusion_marks;",
};

const ADD_REPORT_TABLES: Migration = Migration {
    name: "deliveries of pages, and summaries of incidents",
    up: "
        CREATE TABLE deliveries (
            at BIGINT NOT NULL, sender TEXT NOT NULL, body TEXT NOT NULL, PRIMARY KEY (at, sender)
        );
        CREATE TABLE incident_summaries (
            opened_at BIGINT NOT NULL, id TEXT NOT NULL, updated_at BIGINT NOT NULL,
            body TEXT NOT NULL, PRIMARY KEY (opened_at, id)
        );",
    down: "DROP TABLE deliveries; DROP TABLE incident_summaries;",
};
pub const SELECT_START_OF_DELIVERIES: &str = "SELECT at FROM versions WHERE version = 10";

const ADD_WORDS_OF_INCIDENTS: Migration = Migration {
    name: "words of incidents, for searches",
    up: "
        ALTER TABLE incident_summaries ADD COLUMN worded_by TEXT NOT NULL DEFAULT '';
        ALTER TABLE incident_summaries ADD COLUMN words TEXT NOT NULL DEFAULT '';",
    down: "
        ALTER TABLE incident_summaries DROP COLUMN worded_by;
        ALTER TABLE incident_summaries DROP COLUMN words;",
};

const ADD_INCIDENT_TEAMS: Migration = Migration {
    name: "further teams of incidents",
    up: "
        CREATE TABLE incident_teams (
            opened_at BIGINT NOT NULL, id TEXT NOT NULL, team TEXT NOT NULL,
            updated_at BIGINT NOT NULL, status TEXT NOT NULL, agent TEXT NOT NULL,
            service TEXT NOT NULL, PRIMARY KEY (opened_at, id, team)
        );
        CREATE INDEX incident_teams_by_service ON incident_teams (service, opened_at);
        CREATE INDEX incident_teams_by_namespace ON incident_teams (({namespace}), opened_at, id);",
    down: "DROP TABLE incident_teams;",
};

/// The schema version that this program requires.
pub const NEWEST_SCHEMA_VERSION: i64 = MIGRATIONS.len() as i64;

pub const SELECT_SCHEMA_VERSION: &str = "SELECT COALESCE(MAX(version), 0) FROM versions";
/// Creates the table of applied migrations.
pub const CREATE_VERSIONS_TABLE: &str = "CREATE TABLE IF NOT EXISTS versions (version BIGINT PRIMARY KEY, name \
                            TEXT NOT NULL, at BIGINT NOT NULL);";

/// Returns the statements that migrate the schema from one version to another. They also update the
/// table of versions.
pub fn sql_between_versions(from: i64, to: i64, now_ms: i64) -> String {
    let numbered: Vec<_> = MIGRATIONS.iter().zip(1_i64..).collect();
    if from <= to {
        let steps = numbered
            .iter()
            .filter(|(_, version)| (from + 1..=to).contains(version));
        return steps
            .map(|(m, version)| {
                let up = m.up.replace("{namespace}", NAMESPACE_SQL);
                format!(
                    "{}\nINSERT INTO versions VALUES ({version}, '{}', {now_ms});\n",
                    up.replace("{cluster}", CLUSTER_SQL),
                    m.name
                )
            })
            .collect();
    }
    let steps = numbered
        .iter()
        .rev()
        .filter(|(_, version)| (to + 1..=from).contains(version));
    steps
        .map(|(m, version)| {
            format!(
                "{}\nDELETE FROM versions WHERE version = {version};\n",
                m.down
            )
        })
        .collect()
}

/// Returns the reason why a database at version `current` cannot be migrated to version `wanted`,
/// or `None` if it can.
pub fn migration_refusal_reason(current: i64, wanted: i64) -> Option<String> {
    if current > NEWEST_SCHEMA_VERSION {
        return Some(format!(
            "its schema has version {current}, and this Picket knows versions up to {NEWEST_SCHEMA_VERSION}: use \
             a newer Picket"
        ));
    }
    (!(0..=NEWEST_SCHEMA_VERSION).contains(&wanted)).then(|| {
        format!("there is no version {wanted} of the schema; the newest is {NEWEST_SCHEMA_VERSION}")
    })
}
