//! Defines the JetStream streams for telemetry and topics, and verifies that the server has applied
//! their settings.

use async_nats::jetstream::Context;
use async_nats::jetstream::stream::{Config, DiscardPolicy, RetentionPolicy, StorageType, Stream};
use picket_core::ports::{PortError, PortResult};
use std::time::Duration;

pub(super) const TELEMETRY_STREAM: &str = "TELEMETRY";
/// The stream with the latest value of each topic.
pub(super) const TOPICS_STREAM: &str = "PICKET_TOPICS";

/// The limits of the JetStream streams. All Picket processes use the same values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSettings {
    /// The maximum size of telemetry on disk. At this size, publishing returns `Full` until old
    /// messages expire.
    pub telemetry_max_bytes: i64,
    /// Telemetry older than this is dropped.
    pub telemetry_max_age_s: u64,
    /// A batch published again within this time is not stored again.
    pub duplicate_window_s: u64,
    /// The maximum size of topics on disk. Beyond it, the server drops the oldest values.
    pub topics_max_bytes: i64,
    /// A topic without an update for this long is dropped.
    pub topics_max_age_s: u64,
}

impl Default for StreamSettings {
    fn default() -> Self {
        Self {
            // 40 services that report every 5 s at 20 times real time produce about 0.2 MB/s
            // compressed, or 0.7 GB per hour of retention.
            telemetry_max_bytes: 2 << 30,
            telemetry_max_age_s: 3_600,
            duplicate_window_s: 120,
            topics_max_bytes: 256 << 20,
            topics_max_age_s: 7 * 86_400,
        }
    }
}

impl StreamSettings {
    /// Telemetry is removed only by age. A full stream rejects new messages (`DiscardPolicy::New`),
    /// because the sender then gets a retry delay. Dropping old messages would lose them silently.
    fn telemetry_config(&self) -> Config {
        Config {
            name: TELEMETRY_STREAM.to_owned(),
            subjects: vec!["telemetry.>".to_owned(), "replay.>".to_owned()],
            storage: StorageType::File,
            retention: RetentionPolicy::Limits,
            discard: DiscardPolicy::New,
            max_bytes: self.telemetry_max_bytes,
            max_age: Duration::from_secs(self.telemetry_max_age_s),
            duplicate_window: Duration::from_secs(self.duplicate_window_s),
            num_replicas: 1,
            ..Config::default()
        }
    }

    /// Keeps one value per topic and allows direct reads. This replaces a key-value bucket, which
    /// Debian's nats-server 2.9 rejects from newer clients.
    fn topics_config(&self) -> Config {
        Config {
            name: TOPICS_STREAM.to_owned(),
            subjects: vec!["topics.>".to_owned()],
            storage: StorageType::File,
            retention: RetentionPolicy::Limits,
            discard: DiscardPolicy::Old,
            max_messages_per_subject: 1,
            max_bytes: self.topics_max_bytes,
            max_age: Duration::from_secs(self.topics_max_age_s),
            duplicate_window: Duration::from_secs(
                self.duplicate_window_s.min(self.topics_max_age_s),
            ),
            allow_direct: true,
            num_replicas: 1,
            ..Config::default()
        }
    }

    /// Creates or updates both streams, and compares the settings that the server reports with the
    /// requested ones.
    pub(super) async fn ensure_streams(&self, context: &Context) -> PortResult<(Stream, Stream)> {
        Ok((
            ensure_stream(context, self.telemetry_config()).await?,
            ensure_stream(context, self.topics_config()).await?,
        ))
    }
}

async fn ensure_stream(context: &Context, wanted: Config) -> PortResult<Stream> {
    let name = wanted.name.clone();
    let unavailable = |why: String| PortError::Unavailable {
        what: format!("NATS stream {name}"),
        why,
    };
    context
        .create_or_update_stream(wanted.clone())
        .await
        .map_err(|error| unavailable(error.to_string()))?;
    let stream = context
        .get_stream(&name)
        .await
        .map_err(|error| unavailable(error.to_string()))?;
    let different = config_differences(&wanted, &stream.cached_info().config);
    if different.is_empty() {
        return Ok(stream);
    }
    let why = format!(
        "the server did not apply the requested settings ({}): use nats-server 2.9 or newer, or \
         delete the stream",
        different.join("; ")
    );
    Err(PortError::refused(format!("NATS stream {name}"), why))
}

/// A server silently ignores unknown options, so only the configuration that it reports reveals
/// them.
fn config_differences(wanted: &Config, got: &Config) -> Vec<String> {
    let pairs = [
        (
            "subjects",
            format!("{:?}", wanted.subjects),
            format!("{:?}", got.subjects),
        ),
        (
            "storage",
            format!("{:?}", wanted.storage),
            format!("{:?}", got.storage),
        ),
        (
            "retention",
            format!("{:?}", wanted.retention),
            format!("{:?}", got.retention),
        ),
        (
            "discard",
            format!("{:?}", wanted.discard),
            format!("{:?}", got.discard),
        ),
        (
            "max_bytes",
            wanted.max_bytes.to_string(),
            got.max_bytes.to_string(),
        ),
        (
            "max_age",
            format!("{:?}", wanted.max_age),
            format!("{:?}", got.max_age),
        ),
        (
            "duplicate_window",
            format!("{:?}", wanted.duplicate_window),
            format!("{:?}", got.duplicate_window),
        ),
        (
            "allow_direct",
            wanted.allow_direct.to_string(),
            got.allow_direct.to_string(),
        ),
        // 0 and -1 both mean "unlimited", and the server always reports -1.
        (
            "max_msgs_per_subject",
            wanted.max_messages_per_subject.max(0).to_string(),
            got.max_messages_per_subject.max(0).to_string(),
        ),
    ];
    pairs
        .into_iter()
        .filter(|(_, want, got)| want != got)
        .map(|(option, want, got)| format!("{option}: wanted {want}, found {got}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_ignored_option() {
        let wanted = StreamSettings::default().topics_config();
        let mut got = wanted.clone();
        assert!(config_differences(&wanted, &got).is_empty());
        got.allow_direct = false;
        assert_eq!(
            config_differences(&wanted, &got),
            ["allow_direct: wanted true, found false"]
        );
    }
}
