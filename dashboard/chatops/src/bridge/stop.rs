//! Tells every receiver of a STOP, and of its end.

use super::decide::NotificationChannel;
use super::notice::{Notice, NoticeKind};
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::{SentMessageLog, SentMessageLogFile};
use super::suspensions;
use crate::routing::routes::Routes;
use picket_core::coordination::StopView;
use picket_core::ids::EntryId;
use picket_core::ports::Coordinator;
use picket_core::time::Timestamp;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CALL_DEADLINE: Duration = Duration::from_secs(10);
const ID_PREFIX: &str = "stop-";

/// Returns the message about the last STOP.
#[must_use]
pub fn announcement(stop: &StopView) -> Notice {
    Notice {
        id: format!("{ID_PREFIX}{}", stop.epoch).into(),
        kind: NoticeKind::Stop,
        event: None,
        title: format!("STOP: {} has stopped Picket", stop.by),
        body: "Picket starts no repair in any cluster, and has cancelled those that waited. Pages \
               still arrive. `picket resume` ends the STOP."
            .to_owned(),
        is_over: false,
    }
}

/// Returns the last epoch that a process which has just started need not announce.
#[must_use]
pub fn last_ended_epoch(stop: &StopView) -> u64 {
    stop.epoch.saturating_sub(u64::from(stop.set))
}

/// Runs until it is dropped. One read of the status serves both.
pub async fn announce_stops_and_suspensions(
    coordinator: &impl Coordinator,
    store: &SentMessageLogFile,
    queues: &[Arc<ChannelQueue>],
    routes: &Routes,
) {
    // A STOP is no reason to wake a team that has another way to hear of it.
    let is_pager = |queue: &ChannelQueue| queue.channel() == NotificationChannel::PagerDuty;
    let mut listeners = Vec::new();
    for queue in queues {
        let is_other =
            |one: &Arc<ChannelQueue>| one.receiver() == queue.receiver() && !is_pager(one);
        if !(is_pager(queue) && queues.iter().any(is_other)) {
            listeners.push((queue, None));
        }
    }
    loop {
        // The ledger's follower reports a coordinator that does not answer.
        if let Ok(Ok(status)) = tokio::time::timeout(CALL_DEADLINE, coordinator.status()).await {
            suspensions::announce(&status.playbooks.records, store, queues, routes);
            for (queue, heard) in &mut listeners {
                let notices = store.read(|all| {
                    notices(
                        &status.stop,
                        all.of(queue.receiver()),
                        queue.channel(),
                        heard,
                    )
                });
                for notice in notices {
                    let subject = MessageSubject::Notice(Box::new(notice));
                    queue.offer(&subject, true, store, Timestamp::default(), 0);
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the state of each STOP for one channel. `heard` is the last epoch that needs no more
/// announcement: a STOP that has ended stays open until then, because it has taken the agents' phases.
fn notices(
    stop: &StopView,
    sent: &SentMessageLog,
    channel: NotificationChannel,
    heard: &mut Option<u64>,
) -> Vec<Notice> {
    let last = announcement(stop);
    let heard = heard.get_or_insert(last_ended_epoch(stop));
    if sent.is_open(&last.id, channel) {
        *heard = stop.epoch;
    }
    let end = |id: &EntryId, title: &str, body: &str| Notice {
        id: id.clone(),
        kind: NoticeKind::Stop,
        event: None,
        title: title.to_owned(),
        body: body.to_owned(),
        is_over: true,
    };
    let earlier = (sent.ids()).filter(|id| id.as_str().starts_with(ID_PREFIX) && **id != last.id);
    let mut all = Vec::from_iter(earlier.map(|id| end(id, "A later STOP replaces this one", "")));
    all.push(if stop.set || *heard != stop.epoch {
        last
    } else {
        let (by, released_by) = (&stop.by, &stop.released_by);
        let title = format!("Resolved: {released_by} has ended the STOP by {by}");
        let body = "`picket phase show` lists what the agents may do now.";
        end(&last.id, &title, body)
    });
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::decide::MessageKind::{Over, Page};

    #[test]
    fn each_stop_is_announced_once_even_if_it_ends_between_two_reads() {
        let (mut sent, mut heard) = (SentMessageLog::default(), None);
        let slack = NotificationChannel::Slack;
        for (set, epoch, expected) in [
            (false, 3, vec![]),
            (false, 4, vec![Page]),
            (false, 4, vec![Over]),
            (false, 4, vec![]),
            (true, 5, vec![Page]),
            (true, 5, vec![]),
            (true, 6, vec![Over, Page]),
            (false, 6, vec![Over]),
        ] {
            let stop = StopView {
                set,
                epoch,
                ..StopView::default()
            };
            let mut kinds = Vec::new();
            for notice in notices(&stop, &sent, slack, &mut heard) {
                let subject = MessageSubject::Notice(Box::new(notice));
                let due = subject.due_messages(&sent, Timestamp::default());
                for out in due.iter().filter(|out| out.channel == slack) {
                    sent.record(out, false, None);
                    kinds.push(out.kind);
                }
            }
            assert_eq!(kinds, expected, "{set} {epoch}");
        }
    }
}
