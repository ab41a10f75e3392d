//! Lets what a model has found follow the incident's page, in Slack and Teams. It wakes nobody.

use super::decide::NotificationChannel;
use super::notice::{Notice, NoticeKind};
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::SentMessageLogFile;
use crate::routing::routes::Routes;
use crate::routing::surroundings::Surroundings;
use picket_core::ids::{EntryId, IncidentId};
use picket_core::investigation::PublishedInvestigation;
use picket_core::model_text;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const ID_PREFIX: &str = "conclusion-";
const TEXT_CHARS_MAX: usize = 800;

/// A channel gets it once, while its page is open, and only if it may see all of the services.
pub(super) fn announce(
    surroundings: &Surroundings,
    routes: &Routes,
    store: &SentMessageLogFile,
    queues: &[Arc<ChannelQueue>],
) {
    for queue in queues {
        let (receiver, channel) = (queue.receiver(), queue.channel());
        if !matches!(
            channel,
            NotificationChannel::Slack | NotificationChannel::Teams
        ) {
            continue;
        }
        let (paged, ended) = store.read(|all| {
            let sent = all.of(receiver);
            let paged: BTreeSet<_> = sent
                .pages(channel)
                .map(|told| told.incident.clone())
                .collect();
            let has_ended = |id: &&EntryId| {
                let incident = id.as_str().strip_prefix(ID_PREFIX).map(IncidentId::from);
                incident.is_some_and(|incident| !paged.contains(&incident))
                    && sent.is_open(id, channel)
            };
            let ended: Vec<_> = sent.ids().filter(has_ended).cloned().collect();
            (paged, ended)
        });
        for id in ended {
            // The end of the page says enough. The worker reports a file that cannot be written.
            _ = store.update_and_save(|all| all.of_mut(receiver).forget(&id, channel));
        }
        let found = paged
            .iter()
            .filter_map(|id| surroundings.incidents.get(id)?.investigation.as_deref());
        let shown = found.filter(|found| {
            found
                .services
                .iter()
                .all(|service| routes.shows(receiver, service))
        });
        for notice in shown.filter_map(notice) {
            let subject = MessageSubject::Notice(Box::new(notice));
            queue.offer(&subject, true, store, Timestamp::default(), 0);
        }
    }
}

fn notice(found: &PublishedInvestigation) -> Option<Notice> {
    let (run, service) = (&found.investigation, found.services.first()?);
    let text = model_text::plain(&run.conclusion.as_ref()?.text, TEXT_CHARS_MAX);
    let assessment = run.assessment.as_deref().unwrap_or_default();
    Some(Notice {
        id: format!("{ID_PREFIX}{}", found.incident).into(),
        kind: NoticeKind::Conclusion,
        event: None,
        title: format!("A model has looked into {service}"),
        body: format!("{} says (unchecked): “{text}” {assessment}", run.model),
        is_over: false,
    })
}
