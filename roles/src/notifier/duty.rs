//! Decides when a notifier sends. The elected one does, and all do while the coordinator cannot
//! elect one, because a duplicate is better than silence.

use crate::process::election::{CAMPAIGN_INTERVAL, Candidate, Standing};
use picket_chatops::service::SENT_LOG_FILES;
use picket_core::ports::Coordinator;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long a notifier waits for a result of the election before it sends without one. A new Raft
/// leader is elected much sooner.
const WAIT_FOR_RESULT: Duration = Duration::from_secs(15);
/// How long a notifier goes on after it learns that another is elected. It uses the time to resolve
/// its pages about the coordinator, of which the other may not know.
const WIND_DOWN: Duration = Duration::from_secs(10);
/// A notifier that has stood by for this long knows that another is at work. The lease of its own
/// killed predecessor ends sooner.
const OTHER_IS_AT_WORK_AFTER: Duration = Duration::from_secs(60);
/// The notifier that sends keeps writing this file.
const HEARTBEAT_FILE: &str = "on-duty";

/// Decides whether to send. `standing` is `None` if the election has no result, and has been the
/// same for `lasted`.
fn is_on_duty(was_on_duty: bool, standing: Option<Standing>, lasted: Duration) -> bool {
    match standing {
        Some(Standing::Elected) => true,
        Some(Standing::Standby) => was_on_duty && lasted < WIND_DOWN,
        None => was_on_duty || lasted >= WAIT_FOR_RESULT,
    }
}

/// Takes part in the election, and tells `on_duty` whether to send, until it is dropped.
pub async fn follow_election<C: Coordinator>(
    candidate: &mut Candidate<C>,
    folder: &Path,
    on_duty: &watch::Sender<bool>,
) {
    let (mut standing, mut since, mut is_on) = (None, Instant::now(), false);
    loop {
        let result = candidate.campaign().await;
        let found = result.as_ref().ok().copied();
        let is_news = found != standing;
        if is_news {
            (standing, since) = (found, Instant::now());
        }
        let was_on = is_on;
        is_on = is_on_duty(was_on, standing, since.elapsed());
        match &result {
            _ if !is_news && is_on == was_on => {}
            Ok(Standing::Elected) => tracing::info!("this notifier is elected and sends"),
            Ok(Standing::Standby) if is_on => {}
            Ok(Standing::Standby) => tracing::info!("another notifier sends; standing by"),
            Err(error) if is_on => {
                tracing::warn!(%error, "no notifier can be elected, so all send; expect duplicates");
            }
            Err(error) => tracing::info!(%error, "the election has no result"),
        }
        metrics::gauge!("picket_notifier_sends").set(f64::from(u8::from(is_on)));
        on_duty.send_replace(is_on);
        if is_on {
            // Chat reports a folder that cannot be written.
            _ = std::fs::write(folder.join(HEARTBEAT_FILE), "\n");
        } else if standing == Some(Standing::Standby) && since.elapsed() >= OTHER_IS_AT_WORK_AFTER {
            forget_outdated_messages(folder);
        }
        tokio::time::sleep(CAMPAIGN_INTERVAL).await;
    }
}

/// Deletes the record of sent messages, unless the notifier at work keeps it current. An alert that
/// the record still shows as open would otherwise keep this notifier from paging at its next turn.
fn forget_outdated_messages(folder: &Path) {
    let beat = std::fs::metadata(folder.join(HEARTBEAT_FILE)).and_then(|file| file.modified());
    let is_shared = beat.is_ok_and(|at| at.elapsed().unwrap_or_default() < OTHER_IS_AT_WORK_AFTER);
    if is_shared {
        return;
    }
    for file in SENT_LOG_FILES {
        if std::fs::remove_file(folder.join(file)).is_ok() {
            tracing::info!(file, "deleted an outdated record of sent messages");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Standing::{Elected, Standby};
    use std::fs::File;
    use std::time::SystemTime;

    #[test]
    fn sends_unless_another_is_known_to() {
        for (was_on_duty, standing, lasted_s, expected) in [
            (false, Some(Elected), 0, true),
            (false, Some(Standby), 0, false),
            (false, Some(Standby), 3600, false),
            (false, None, 5, false),
            (false, None, 15, true),
            (true, None, 0, true),
            (true, None, 3600, true),
            (true, Some(Standby), 0, true),
            (true, Some(Standby), 10, false),
        ] {
            assert_eq!(
                is_on_duty(was_on_duty, standing, Duration::from_secs(lasted_s)),
                expected,
                "{was_on_duty} {standing:?} {lasted_s}"
            );
        }
    }

    #[test]
    fn keeps_only_a_record_that_another_notifier_uses() {
        let folder = tempfile::tempdir().unwrap();
        let records = SENT_LOG_FILES.map(|name| folder.path().join(name));
        for record in &records {
            std::fs::write(record, "{}").unwrap();
        }
        let beat = File::create(folder.path().join(HEARTBEAT_FILE)).unwrap();
        forget_outdated_messages(folder.path());
        assert!(records.iter().all(|record| record.exists()));
        beat.set_modified(SystemTime::now() - 2 * OTHER_IS_AT_WORK_AFTER)
            .unwrap();
        forget_outdated_messages(folder.path());
        assert!(!records.iter().any(|record| record.exists()));
    }
}
