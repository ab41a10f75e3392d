//! Pages a workload's team while a playbook is suspended there. That can outlast the incident, and no
//! mute holds it back.

use super::notice::{Notice, NoticeKind};
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::SentMessageLogFile;
use crate::routing::routes::{Event, Routes};
use picket_core::ids::{AgentKind, EntryId, ServiceId};
use picket_core::playbook::PlaybookRecord;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::sync::Arc;

const ID_PREFIX: &str = "playbook-";

pub(super) fn announce(
    records: &[PlaybookRecord],
    store: &SentMessageLogFile,
    queues: &[Arc<ChannelQueue>],
    routes: &Routes,
) {
    let open = Vec::from_iter(records.iter().filter_map(page));
    for queue in queues {
        let ended = store.read(|all| {
            let sent = all.of(queue.receiver()).ids();
            Vec::from_iter(
                sent.filter(|id| open.iter().all(|one| one.id != **id))
                    .filter_map(end),
            )
        });
        for notice in open.iter().cloned().chain(ended) {
            let is_routed = notice
                .event
                .as_ref()
                .is_some_and(|event| routes.receivers(event).contains(queue.receiver()));
            let subject = MessageSubject::Notice(Box::new(notice));
            queue.offer(&subject, is_routed, store, Timestamp::default(), 0);
        }
    }
}

fn event_at(place: ServiceId) -> Event {
    Event {
        place,
        agent: Some(AgentKind::Sre),
        severity: Severity::Two,
    }
}

fn page(record: &PlaybookRecord) -> Option<Notice> {
    let (name, service, why) = (&record.playbook, &record.service, record.suspension?.why);
    Some(Notice {
        id: format!("{ID_PREFIX}{name}/{service}").into(),
        kind: NoticeKind::Playbook,
        event: Some(event_at(service.clone())),
        title: format!(
            "{} {service}: the playbook {name} is suspended",
            Severity::Two
        ),
        body: format!(
            "Why: Picket no longer runs it, because {why}. Do: {}.",
            record.way_to_resume()
        ),
        is_over: false,
    })
}

/// Takes the names from the id, because a removed playbook has no record.
fn end(id: &EntryId) -> Option<Notice> {
    let (name, service) = id.as_str().strip_prefix(ID_PREFIX)?.split_once('/')?;
    Some(Notice {
        id: id.clone(),
        kind: NoticeKind::Playbook,
        event: ServiceId::try_from(service.to_owned()).ok().map(event_at),
        title: format!("Resolved: the playbook {name} is no longer suspended for {service}"),
        body: String::new(),
        is_over: true,
    })
}
