//! Lets notifiers without a shared folder or address act as one. The one on duty publishes its
//! records and its address on the bus.

use futures::StreamExt as _;
use picket_adapters::clock::wall_clock;
use picket_chatops::bridge::changes::CHANGES_FILE;
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::service::SENT_LOG_FILES;
use picket_core::ports::Bus;
use picket_core::time::Timestamp;
use picket_core::topic::Address;
use picket_core::topics;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// The address at which the other notifiers reach this one.
const ADDRESS_VARIABLE: &str = "PICKET_POD_IP";
const OTHER_FILES: [&str; 2] = ["answered.json", "silences.json"];
/// It is empty unless a notifier sends, or was killed while it did.
const TURN_FILE: &str = "turn";
/// These hold back no page, so a copy of any age is better than none.
const LASTING_FILES: [&str; 2] = [CHANGES_FILE, TURN_FILE];
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Unchanged records are published again after this time, to show that they are current.
const REFRESH_MS: i64 = 20_000;
/// Older records may show an alert as open that has ended, which would suppress its next page.
const RECORDS_AGE_MAX_MS: i64 = 120_000;
/// A file's time of change can lag behind the clock by this much.
const FILE_TIME_LAG_MS: i64 = 50;
/// Paging must not wait long for the bus.
const BUS_TIMEOUT: Duration = Duration::from_secs(2);
const FORWARDED_CONNECTIONS_MAX: usize = 64;
/// Slack waits three seconds for an answer, but a proxy keeps its connections longer.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default, Serialize, Deserialize)]
struct Records {
    read_at: Timestamp,
    files: BTreeMap<String, String>,
}

fn file_names() -> impl Iterator<Item = &'static str> {
    let all = SENT_LOG_FILES.into_iter().chain(OTHER_FILES);
    all.chain(LASTING_FILES)
}

/// Returns true if the turn before has not ended, so that the records of its last pages may be lost.
pub fn begin_turn(folder: &Path) -> bool {
    let path = folder.join(TURN_FILE);
    let was_open = std::fs::read(&path).is_ok_and(|text| !text.is_empty());
    // Chat reports a folder that cannot be written.
    _ = std::fs::write(path, "open");
    was_open
}

/// Notes that the bus has the records of all pages of this turn.
pub fn end_turn(folder: &Path) {
    _ = std::fs::write(folder.join(TURN_FILE), "");
}

/// The open records of sent messages, in the order of [`SENT_LOG_FILES`].
type SentLogs = [Arc<SentMessageLogFile>];

/// On a full disk, only `logs` have the newest messages.
fn read_records(folder: &Path, logs: &SentLogs) -> Records {
    let read_at = wall_clock().plus_ms(-FILE_TIME_LAG_MS);
    let files = file_names().filter_map(|name| {
        let text = std::fs::read_to_string(folder.join(name)).ok()?;
        Some((name.to_owned(), text))
    });
    let open = SENT_LOG_FILES.iter().zip(logs);
    let unsaved = open.filter_map(|(&name, log)| Some((name.to_owned(), log.unsaved_text()?)));
    let files = files.chain(unsaved).collect();
    Records { read_at, files }
}

fn records_topic() -> Address<Records> {
    topics::NOTIFIER.bind().at("records")
}

fn address_topic() -> Address<IpAddr> {
    topics::NOTIFIER.bind().at("address")
}

async fn put<T: Serialize>(bus: &impl Bus, topic: Address<T>, value: &T) -> bool {
    matches!(
        timeout(BUS_TIMEOUT, topic.put(bus, value)).await,
        Ok(Ok(()))
    )
}

async fn get<T: serde::de::DeserializeOwned>(bus: &impl Bus, topic: Address<T>) -> Option<T> {
    timeout(BUS_TIMEOUT, topic.read(bus))
        .await
        .ok()?
        .ok()?
        .next_back()
}

fn own_address() -> Option<IpAddr> {
    std::env::var(ADDRESS_VARIABLE).ok()?.parse().ok()
}

/// Publishes the records at the end of a turn.
pub async fn publish_once(bus: &impl Bus, folder: &Path, logs: &SentLogs) {
    if !put(bus, records_topic(), &read_records(folder, logs)).await {
        tracing::warn!("the bus did not take the record of sent messages; expect duplicates");
    }
}

/// Publishes the records whenever they change, and this notifier's address.
pub async fn keep_publishing(bus: &impl Bus, folder: &Path, logs: &SentLogs) -> Infallible {
    let mut published = Records::default();
    loop {
        let records = read_records(folder, logs);
        let is_due = records.files != published.files
            || records.read_at.since_ms(published.read_at) >= REFRESH_MS;
        if is_due && put(bus, records_topic(), &records).await {
            published = records;
        }
        // A notifier that sent during a loss of quorum has overwritten it.
        if let Some(address) = own_address() {
            put(bus, address_topic(), &address).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Replaces the files in the folder with newer ones from the bus. Returns those that the disk did not
/// take, for [`load_unwritten`].
pub async fn take_over(bus: &impl Bus, folder: &Path) -> BTreeMap<&'static str, String> {
    let mut unwritten = BTreeMap::new();
    let Some(records) = get::<Records>(bus, records_topic()).await else {
        return unwritten;
    };
    // Only records without a turn know which open alerts have a key that names no installation.
    let is_current = wall_clock().since_ms(records.read_at) < RECORDS_AGE_MAX_MS
        || !records.files.contains_key(TURN_FILE);
    let read_at = UNIX_EPOCH + Duration::from_millis(records.read_at.0.unsigned_abs());
    for name in file_names().filter(|name| is_current || LASTING_FILES.contains(name)) {
        let path = folder.join(name);
        let changed_at = std::fs::metadata(&path).and_then(|file| file.modified());
        let is_newer = changed_at.is_ok_and(|at| at >= read_at);
        if let Some(text) = records.files.get(name).filter(|_| !is_newer)
            && let Err(error) = picket_files::write_atomically(&path, text.as_bytes(), 0o666)
        {
            tracing::warn!(%error, file = name, "cannot write a record of sent messages");
            unwritten.insert(name, text.clone());
        }
    }
    unwritten
}

/// Keeps in memory what [`take_over`] could not write, so that a full disk repeats no page.
pub fn load_unwritten(unwritten: &BTreeMap<&str, String>, logs: &SentLogs) {
    for (name, log) in SENT_LOG_FILES.iter().zip(logs) {
        if let Some(Ok(newer)) = unwritten.get(name).map(|text| serde_json::from_str(text)) {
            // The failure to write has been logged.
            _ = log.update_and_save(|known| *known = newer);
        }
    }
}

/// Passes connections at `listen` on to the notifier on duty, so that a load balancer may choose
/// any notifier for Slack's clicks.
pub async fn forward_clicks(bus: &impl Bus, listen: &str) -> Infallible {
    if let Some(own) = own_address().filter(|_| !listen.is_empty()) {
        match picket_http::listen(listen).await {
            Ok(listener) => forward_connections(bus, &listener, own).await,
            Err(error) => tracing::warn!(%error, listen, "cannot forward button clicks"),
        }
    }
    std::future::pending().await
}

async fn forward_connections(bus: &impl Bus, listener: &TcpListener, own: IpAddr) {
    let forward = move |mut from: TcpStream| async move {
        let on_duty = get::<IpAddr>(bus, address_topic()).await;
        let target = (
            on_duty.filter(|at| *at != own)?,
            from.local_addr().ok()?.port(),
        );
        let mut to = TcpStream::connect(target).await.ok()?;
        tokio::io::copy_bidirectional(&mut from, &mut to).await.ok()
    };
    let accepted = futures::stream::poll_fn(|context| listener.poll_accept(context).map(Some));
    let forwarding =
        accepted.for_each_concurrent(FORWARDED_CONNECTIONS_MAX, |accepted| async move {
            match accepted {
                // Slack tells the user if a click fails.
                Ok((from, _)) => _ = timeout(FORWARD_TIMEOUT, forward(from)).await,
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        });
    forwarding.await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn takes_over_only_records_that_are_current_and_newer() {
        let (bus, [name, other]) = (InMemoryBus::default(), SENT_LOG_FILES);
        let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for file in [name, other] {
            std::fs::write(first.path().join(file), "first").unwrap();
        }
        let mut before_upgrade = read_records(first.path(), &[]);
        before_upgrade.read_at = before_upgrade.read_at.plus_ms(-RECORDS_AGE_MAX_MS);
        assert!(put(&bus, records_topic(), &before_upgrade).await);
        let upgraded = tempfile::tempdir().unwrap();
        take_over(&bus, upgraded.path()).await;
        assert!(upgraded.path().join(name).exists());

        begin_turn(first.path());
        let mut outdated = read_records(first.path(), &[]);
        outdated.read_at = outdated.read_at.plus_ms(-RECORDS_AGE_MAX_MS);
        assert!(put(&bus, records_topic(), &outdated).await);
        take_over(&bus, second.path()).await;
        assert!(!second.path().join(name).exists());

        publish_once(&bus, first.path(), &[]).await;
        std::fs::write(second.path().join(other), "second").unwrap();
        take_over(&bus, second.path()).await;
        let files = read_records(second.path(), &[]).files;
        assert_eq!([&files[name], &files[other]], ["first", "second"]);
    }

    #[tokio::test]
    async fn successor_learns_of_a_killed_notifier_and_of_its_changes_after_any_time() {
        for is_killed in [false, true] {
            let bus = InMemoryBus::default();
            let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            assert!(!begin_turn(first.path()));
            std::fs::write(first.path().join(CHANGES_FILE), "{}").unwrap();
            if !is_killed {
                end_turn(first.path());
            }
            let mut records = read_records(first.path(), &[]);
            records.read_at = records.read_at.plus_ms(-RECORDS_AGE_MAX_MS);
            assert!(put(&bus, records_topic(), &records).await);
            take_over(&bus, second.path()).await;
            assert_eq!(begin_turn(second.path()), is_killed);
            assert!(second.path().join(CHANGES_FILE).exists());
        }
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs linux")]
    async fn standby_forwards_to_the_notifier_on_duty() {
        let on_duty = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (at, own) = (on_duty.local_addr().unwrap(), IpAddr::from([127, 0, 0, 2]));
        let standby = TcpListener::bind((own, at.port())).await.unwrap();
        let bus = InMemoryBus::default();
        assert!(put(&bus, address_topic(), &at.ip()).await);
        let click = async {
            let mut slack = TcpStream::connect((own, at.port())).await.unwrap();
            slack.write_u8(7).await.unwrap();
            on_duty.accept().await.unwrap().0.read_u8().await.unwrap()
        };
        tokio::select! {
            () = forward_connections(&bus, &standby, own) => unreachable!(),
            byte = timeout(FORWARD_TIMEOUT, click) => assert_eq!(byte.unwrap(), 7),
        }
    }
}
