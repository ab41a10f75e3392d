//! Fault tests: the process that writes to the store is killed, loses its database connection, or
//! runs out of disk space. The store must then contain each accepted batch, complete and exactly
//! once.

use super::records::{FIRST_RECORD_MS, decision_batch, sample_metric_summary};
use super::server::PostgresServer;
use super::{new_store_service, open_store};
use crate::SqlBackend as _;
use crate::sql::{Cell, Statement};
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, UnixStream};
use tokio::sync::watch;

const LOCATION_VARIABLE: &str = "PICKET_STORE_TEST_PLACE";
/// The environment variable that sets the length of the network outage in seconds. If it is set,
/// connections hang instead of closing.
const OUTAGE_SECONDS_VARIABLE: &str = "PICKET_STORE_CUT_OFF_S";
/// Metric summaries per batch. There are enough to make the PostgreSQL store write them with
/// `COPY`.
const SERIES_PER_BATCH: i64 = 70;

/// The child process of the fault tests. For each number `n` on stdin, it writes a batch with one
/// decision and the metric summaries of minute `n`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "the fault tests start it as a process"]
async fn owner_process() {
    let Ok(place) = std::env::var(LOCATION_VARIABLE) else {
        return;
    };
    let owner = new_store_service(open_store(&place), Path::new("./journal"));
    for line in std::io::stdin().lines() {
        let n: i64 = line.unwrap().parse().unwrap();
        let mut batch = decision_batch(n..n + 1);
        batch.measures = (0..SERIES_PER_BATCH)
            .map(|s| sample_metric_summary(&s.to_string(), n, &[1.0]))
            .collect();
        if owner.flush_journal().await.is_ok() && n % 3 == 0 {
            _ = owner.roll_up().await;
        }
        println!("result {n} {}", owner.write(batch).await.is_ok());
    }
}

struct StoreWriterProcess {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl StoreWriterProcess {
    /// `blocks` limits the size of each file that the process writes, as in `ulimit -f`.
    fn start(place: &str, folder: &Path, blocks: &str) -> Self {
        let mut child = Command::new("sh")
            .args(["-c", r#"trap '' XFSZ; ulimit -f "$0"; exec "$@""#, blocks])
            .arg(std::env::current_exe().unwrap())
            .args(["faults::owner_process", "--ignored", "--nocapture"])
            .env(LOCATION_VARIABLE, place)
            .current_dir(folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, output }
    }

    fn send(&mut self, batches: Range<i64>) {
        let input = self.child.stdin.as_mut().unwrap();
        batches.for_each(|n| writeln!(input, "{n}").unwrap());
    }

    /// Waits for the result of the next batch, and returns its number if it was accepted.
    fn next_accepted_batch(&mut self) -> Option<i64> {
        let mut lines = self.output.by_ref().map_while(Result::ok);
        let result = lines.find_map(|line| Some(line.split_once("result ")?.1.to_owned()))?;
        result.strip_suffix(" true")?.parse().ok()
    }

    fn write(&mut self, n: i64) -> bool {
        self.send(n..n + 1);
        self.next_accepted_batch() == Some(n)
    }
}

impl Drop for StoreWriterProcess {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

fn journal_has_batches(folder: &Path) -> bool {
    folder.join("journal").metadata().unwrap().len() > 0
}

/// Opens the store again, flushes the journal, and checks that all batches numbered below
/// `accepted` are stored. The batch that was being written may be stored too.
async fn assert_accepted_batches_stored(place: &str, folder: &Path, accepted: i64) {
    let owner = new_store_service(open_store(place), &folder.join("journal"));
    owner.flush_journal().await.unwrap();
    owner.roll_up().await.unwrap();
    let store = open_store(place);
    let sql = Statement::new("SELECT made_at FROM decisions ORDER BY made_at", []);
    let times = store.rows(sql).await.unwrap().concat();
    let stored = times.len() as i64;
    assert!(
        (accepted..=accepted + 1).contains(&stored),
        "{accepted} batches were accepted, but {stored} are stored"
    );
    let expected: Vec<_> = (0..stored)
        .map(|n| Cell::Number(FIRST_RECORD_MS + n * 60_000))
        .collect();
    assert_eq!(times, expected);
    for table in ["measures_1m", "measures_10m", "measures_60m"] {
        let sql = Statement::new(format!("SELECT SUM(sum) FROM {table}"), []);
        let sum = store.rows(sql).await.unwrap().concat();
        assert_eq!(
            sum,
            [Cell::Real((stored * SERIES_PER_BATCH) as f64)],
            "{table}"
        );
    }
}

/// Kills the writing process five times, each time at a different point of a write, and checks that
/// no accepted batch is lost.
async fn assert_accepted_batches_survive_kills(
    place: &str,
    folder: &Path,
    mut server: Option<PostgresServer>,
) {
    let mut accepted = 0;
    for round in 0..5 {
        let mut owner = StoreWriterProcess::start(place, folder, "unlimited");
        // Resends the last accepted batch, as a sender would after a lost response.
        owner.send((accepted - 1).max(0)..1_000);
        owner.next_accepted_batch().unwrap();
        let started = Instant::now();
        owner.next_accepted_batch().unwrap();
        // The delay selects the moment of the kill. The assertions hold for any moment.
        let delay = started.elapsed() * round / 5;
        let mut crashing = server.as_mut().filter(|_| round % 2 == 1);
        crashing.iter_mut().for_each(|server| server.kill());
        let last = owner.next_accepted_batch().unwrap();
        std::thread::sleep(delay);
        owner.child.kill().unwrap();
        accepted = std::iter::from_fn(|| owner.next_accepted_batch()).fold(last, i64::max) + 1;
        crashing.into_iter().for_each(PostgresServer::restart);
    }
    assert_accepted_batches_stored(place, folder, accepted).await;
}

#[tokio::test]
async fn sqlite_keeps_accepted_batches_after_kill() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("store.db");
    assert_accepted_batches_survive_kills(file.to_str().unwrap(), folder.path(), None).await;
}

#[tokio::test]
#[ignore = "needs pgvector"]
async fn postgresql_keeps_accepted_batches_after_kill() {
    let (folder, server) = (tempfile::tempdir().unwrap(), PostgresServer::start());
    assert_accepted_batches_survive_kills(
        &server.create_database("killed"),
        folder.path(),
        Some(server),
    )
    .await;
}

/// Forwards connections to the server while `is_up`. Otherwise it closes them, or lets them hang.
async fn start_proxy(server: &PostgresServer, is_up: watch::Receiver<bool>, hangs: bool) -> String {
    let socket = server.folder().join(format!(".s.PGSQL.{}", server.port()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = UnixStream::connect(&socket).await.unwrap();
            let mut is_up = is_up.clone();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = is_up.wait_for(|is_up| !is_up) => {}
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
                }
                if hangs {
                    std::future::pending::<()>().await;
                }
            });
        }
    });
    format!("postgresql://picket@{address}/postgres")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs pgvector"]
async fn journals_batches_during_postgresql_outage() {
    let seconds = std::env::var(OUTAGE_SECONDS_VARIABLE).map_or(0, |text| text.parse().unwrap());
    let (folder, server) = (tempfile::tempdir().unwrap(), PostgresServer::start());
    let (link, is_up) = watch::channel(true);
    let place = start_proxy(&server, is_up, seconds > 0).await;
    let mut owner = StoreWriterProcess::start(&place, folder.path(), "unlimited");
    owner.send(0..5);
    assert_eq!(owner.next_accepted_batch(), Some(0));
    link.send_replace(false);
    let end = Instant::now() + Duration::from_secs(seconds);
    (1..5).for_each(|n| assert_eq!(owner.next_accepted_batch(), Some(n)));
    let mut next = 5;
    while next < 10 || Instant::now() < end {
        assert!(owner.write(next));
        next += 1;
    }
    assert!(journal_has_batches(folder.path()));
    link.send_replace(true);
    assert!(owner.write(next) && !journal_has_batches(folder.path()));
    drop(owner);
    assert_accepted_batches_stored(&place, folder.path(), next + 1).await;
}

/// Writes until neither the database nor the journal has room. Returns the refused batch.
fn write_until_refused(owner: &mut StoreWriterProcess) -> i64 {
    let refused = (0..1_000)
        .find(|n| !owner.write(*n))
        .expect("a write should fail once the disk is full");
    assert!(refused > 0 && owner.child.try_wait().unwrap().is_none());
    refused
}

#[tokio::test]
async fn keeps_accepted_batches_at_file_size_limit() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("store.db").display().to_string();
    let accepted =
        write_until_refused(&mut StoreWriterProcess::start(&place, folder.path(), "800"));
    assert!(journal_has_batches(folder.path()));
    assert_accepted_batches_stored(&place, folder.path(), accepted).await;
}

/// A file system of 1 MiB.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn new() -> Self {
        let disk = Self(tempfile::tempdir().unwrap());
        disk.mount("size=1m");
        disk
    }

    fn mount(&self, options: &str) {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", options, "tmpfs"]);
        assert!(mount.arg(self.0.path()).status().unwrap().success());
    }

    async fn assert_recovery_from_full_disk(&self, place: &str, folder: &Path) {
        let mut owner = StoreWriterProcess::start(place, folder, "unlimited");
        let refused = write_until_refused(&mut owner);
        self.mount("remount,size=64m");
        assert!(owner.write(refused) && !journal_has_batches(folder));
        drop(owner);
        assert_accepted_batches_stored(place, folder, refused + 1).await;
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[tokio::test]
#[ignore = "mounts a small file system, which needs root"]
async fn disk_is_full() {
    let disk = SmallDisk::new();
    let file = disk.0.path().join("store.db");
    disk.assert_recovery_from_full_disk(file.to_str().unwrap(), disk.0.path())
        .await;

    let (disk, server) = (SmallDisk::new(), PostgresServer::start());
    PostgresServer::chown_to_server_user(disk.0.path(), 0o700);
    let path = disk.0.path().display();
    server.run_sql(
        "postgres",
        &format!("CREATE TABLESPACE small LOCATION '{path}'"),
    );
    server.run_sql(
        "postgres",
        "ALTER ROLE picket SET default_tablespace = small",
    );
    disk.assert_recovery_from_full_disk(&server.address("postgres"), server.folder())
        .await;
}
