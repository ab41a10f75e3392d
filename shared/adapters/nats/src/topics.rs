//! Maps topics to subjects: `graph.east` is stored under `topics.graph.east`.

use async_nats::jetstream::stream::{DirectGetErrorKind, Stream};
use picket_core::ports::{PortError, PortResult, TopicValue};

const SUBJECT_PREFIX: &str = "topics.";

pub(super) fn topic_subject(topic: &str) -> PortResult<String> {
    picket_core::topics::validate(topic)?;
    Ok(format!("{SUBJECT_PREFIX}{topic}"))
}

/// Returns the values after revision `since` of the topics that start with `prefix`, oldest first.
/// Sends one request per value, plus one to find the end.
pub(super) async fn read_latest_values(
    stream: &Stream,
    prefix: &str,
    since: u64,
) -> PortResult<Vec<TopicValue>> {
    // NATS filters match only whole dot-separated tokens, so this function compares the rest of the
    // prefix itself.
    let filter = match prefix.rsplit_once('.') {
        Some((tokens, _)) => format!("{}.>", topic_subject(tokens)?),
        None => format!("{SUBJECT_PREFIX}>"),
    };
    let mut values = Vec::new();
    let mut after = since;
    loop {
        let message = match stream
            .direct_get_builder()
            .sequence(after.saturating_add(1))
            .next_by_subject(filter.clone())
            .send()
            .await
        {
            Ok(message) => message,
            Err(error) if matches!(error.kind(), DirectGetErrorKind::NotFound) => {
                return Ok(values);
            }
            Err(error) if matches!(error.kind(), DirectGetErrorKind::TimedOut) => {
                return Err(PortError::Timeout {
                    what: "NATS stream PICKET_TOPICS".to_owned(),
                });
            }
            Err(error) => {
                return Err(PortError::Unavailable {
                    what: "NATS stream PICKET_TOPICS".to_owned(),
                    why: error.to_string(),
                });
            }
        };
        after = message.sequence;
        if let Some(topic) = message
            .subject
            .strip_prefix(SUBJECT_PREFIX)
            .filter(|topic| topic.starts_with(prefix))
        {
            values.push(TopicValue {
                topic: topic.to_owned(),
                value: message.payload.to_vec(),
                revision: message.sequence,
            });
        }
    }
}
