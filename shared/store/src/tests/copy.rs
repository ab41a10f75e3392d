use super::documents::sample_document;
use super::open;
use super::records::{START, decisions, incident};
use super::server::PostgresServer;
use crate::copy::TABLES;
use crate::sql::{Cell, Statement};
use crate::{
    Batch, DecisionQuery, PostgresSettings, PostgresStore, SqlBackend as _, SqliteStore,
    Store as _, copy,
};
use picket_core::time::Timestamp;
use std::sync::Arc;

const TEXT: &str = "# Tabs\tand \\N\n\n| a\t| \"b\" |\r\n\\. é\n";

#[tokio::test]
async fn a_copy_has_every_row_and_can_be_repeated() {
    let (folder, server) = (tempfile::tempdir().unwrap(), PostgresServer::start().await);
    let from = SqliteStore::new(
        folder.path().join("store.db"),
        Arc::new(|| Timestamp(START)),
    );
    from.write(&decisions(0..2_500)).await.unwrap();
    from.write(&Batch::from_incidents(&[incident(1), incident(2)]))
        .await
        .unwrap();
    let (document, passages) = sample_document("odd/text", TEXT, Some(3));
    from.put_document(&document, &passages).await.unwrap();

    let address = server.database("copied").await;
    let to = PostgresStore::new(
        PostgresSettings::new(&address, None, None).unwrap(),
        Arc::new(|| Timestamp(START)),
    );
    let copied = copy(&from, &to).await.unwrap();
    let rows: Vec<_> = copied
        .iter()
        .take(6)
        .map(|table| (table.copied, table.same, table.different))
        .collect();
    assert_eq!(
        rows,
        [
            (2_500, 0, 0),
            (2, 0, 0),
            (2, 0, 0),
            (1, 0, 0),
            (1, 0, 0),
            (1, 0, 0)
        ]
    );
    let query = DecisionQuery {
        since: Timestamp(0),
        state: None,
        agent: None,
        after: None,
        max: 10_000,
    };
    let copy_of = open(&address);
    assert_eq!(
        copy_of.decisions(&query).await.unwrap(),
        from.decisions(&query).await.unwrap()
    );
    assert_eq!(
        copy_of.find_passages("tabs", None).await.unwrap(),
        from.find_passages("tabs", None).await.unwrap()
    );

    // Existing rows with other contents are kept.
    let changed = crate::TeamDocument {
        title: "Another".into(),
        ..document
    };
    to.update_document(&changed).await.unwrap();
    let again = copy(&from, &to).await.unwrap();
    assert_eq!(
        (again[0].copied, again[0].same, again[3].different),
        (0, 2_500, 1)
    );
    assert_eq!(to.document(&changed.id).await.unwrap(), Some(changed));
}

#[tokio::test]
async fn all_tables_are_copied_with_all_columns() {
    let folder = tempfile::tempdir().unwrap();
    let store = SqliteStore::new(folder.path().join("store.db"), Arc::new(Timestamp::default));
    let sql = "SELECT m.name, c.name, c.pk FROM sqlite_master m JOIN pragma_table_info(m.name) c \
               WHERE m.type = 'table' AND m.name <> 'versions'";
    let mut expected: Vec<Vec<Cell>> = store
        .rows(Statement {
            sql,
            cells: Vec::new(),
        })
        .await
        .unwrap();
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
