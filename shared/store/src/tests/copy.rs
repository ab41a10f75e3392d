use super::documents::sample_document;
use super::open_store;
use super::records::{FIRST_RECORD_MS, decision_batch, sample_incident};
use super::server::PostgresServer;
use crate::sql::{Cell, Statement};
use crate::tables::TABLES;
use crate::{
    PostgresSettings, PostgresStore, RecordBatch, SqlBackend as _, SqliteStore, Store as _,
    copy_to_postgres,
};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::sync::Arc;

const TEXT_WITH_SPECIAL_CHARACTERS: &str = "# Tabs\tand \\N\n\n| a\t| \"b\" |\r\n\\. é\n";

#[tokio::test]
#[ignore = "needs pgvector"]
async fn a_copy_has_every_row_and_can_be_repeated() {
    let (folder, server) = (tempfile::tempdir().unwrap(), PostgresServer::start());
    let from = SqliteStore::new(
        folder.path().join("store.db"),
        Arc::new(|| Timestamp(FIRST_RECORD_MS)),
    );
    from.write(&decision_batch(0..2_500)).await.unwrap();
    let mut records = [1, 2].map(sample_incident);
    let caller = ServiceId::new("east", "bank", "vault");
    records[0].incident.services.push(caller);
    let incidents = RecordBatch::from_incidents(&records);
    from.write(&incidents).await.unwrap();
    let findings = RecordBatch::from_findings(&[super::findings::sample_finding(1)]);
    from.write(&findings).await.unwrap();
    let delivery = super::report::delivery(1, "shop", super::records::cart_service(), "inc-1");
    let deliveries = RecordBatch::from_deliveries(&[delivery]);
    from.write(&deliveries).await.unwrap();
    let (document, passages) = sample_document("odd/text", TEXT_WITH_SPECIAL_CHARACTERS, Some(3));
    from.put_document(&document, &passages).await.unwrap();
    let owner = super::new_store_service(from.clone(), &folder.path().join("journal"));
    super::history::write_history_records(&owner).await;
    super::paging::write_oversight_records(&owner).await;

    let address = server.create_database("copied");
    let to = PostgresStore::new(
        PostgresSettings::new(&address, None, None).unwrap(),
        Arc::new(|| Timestamp(FIRST_RECORD_MS)),
    );
    let copied = copy_to_postgres(&from, &to).await.unwrap();
    assert!(copied.iter().all(|table| table.copied > 0), "{copied:?}");
    let rows: Vec<_> = copied
        .iter()
        .take(7)
        .map(|table| (table.copied, table.same, table.different))
        .collect();
    let new_rows = [2_500, 2, 2, 1, 1, 4, 1];
    assert_eq!(rows, new_rows.map(|copied| (copied, 0, 0)));
    let query = super::conformance::all_decisions_query();
    let copy_of = open_store(&address);
    assert_eq!(
        copy_of.decisions(&query).await.unwrap(),
        from.decisions(&query).await.unwrap()
    );
    assert_eq!(
        copy_of.find_passages("tabs", None).await.unwrap(),
        from.find_passages("tabs", None).await.unwrap()
    );

    // Existing rows with other contents are kept.
    let changed = crate::RunbookMetadata {
        title: "Another".into(),
        ..document
    };
    to.update_document(&changed).await.unwrap();
    let again = copy_to_postgres(&from, &to).await.unwrap();
    assert_eq!(
        (again[0].copied, again[0].same, again[6].different),
        (0, 2_500, 1)
    );
    assert_eq!(to.document(&changed.id).await.unwrap(), Some(changed));

    // One row is altered during the copy, and the target already has many others.
    server.run_sql(
        "copied",
        "DELETE FROM picket.decisions WHERE incident = 'inc-7';
         CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN NEW.agent = upper(NEW.agent); RETURN NEW; END';
         CREATE TRIGGER spoil BEFORE INSERT ON picket.decisions
            FOR EACH ROW EXECUTE FUNCTION spoil()",
    );
    let error = copy_to_postgres(&from, &to).await.unwrap_err().to_string();
    assert!(error.contains("act-0001-00000007"), "{error}");
    assert_eq!(to.status().await.unwrap().decisions.records, 2_499);
}

#[tokio::test]
async fn all_tables_are_copied_with_all_columns() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::new(folder.path().join("store.db"), Arc::new(Timestamp::default));
    let sql = "SELECT m.name, c.name, c.pk FROM sqlite_master m JOIN pragma_table_info(m.name) c \
               WHERE m.type = 'table' AND m.name <> 'versions'";
    let mut expected: Vec<Vec<Cell>> = store.rows(Statement::new(sql, Vec::new())).await.unwrap();
    let mut known: Vec<Vec<Cell>> = Vec::new();
    for table in &TABLES {
        known.extend(table.columns.split(", ").zip(1..).map(|(column, number)| {
            let key = if number <= table.keys as i64 {
                number
            } else {
                0
            };
            vec![
                Cell::Text(table.name.into()),
                Cell::Text(column.into()),
                Cell::Number(key),
            ]
        }));
    }
    expected.sort_by_key(|row| format!("{row:?}"));
    known.sort_by_key(|row| format!("{row:?}"));
    assert_eq!(known, expected);
}
