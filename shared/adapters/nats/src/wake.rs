//! Lets an idle role wait for a message, instead of polling the streams.

use super::bus::JetStreamBus;
use futures::StreamExt as _;

impl JetStreamBus {
    /// Completes when something is next sent to a topic under one of `topic_prefixes`, which must
    /// end with a dot, or, `with_telemetry`, to the telemetry stream.
    ///
    /// It only tells when to read. The stream may store the message a moment later, and messages
    /// are missed before the server has the subscription and while the connection is down.
    pub async fn wait_for_message(&self, topic_prefixes: &[&str], with_telemetry: bool) {
        let subjects: Vec<String> = topic_prefixes
            .iter()
            .map(|prefix| format!("topics.{prefix}>"))
            .chain(with_telemetry.then(|| "telemetry.>".to_owned()))
            .collect();
        let mut messages = futures::stream::SelectAll::new();
        for subject in subjects {
            match self.client().subscribe(subject).await {
                Ok(subscriber) => messages.push(subscriber),
                // The caller's next read reports the error.
                Err(_) => return,
            }
        }
        // Dropping the subscribers unsubscribes, so the server does not send all data twice.
        messages.next().await;
    }
}

#[cfg(test)]
mod tests {
    use crate::{JetStreamBus, StreamSettings, server};
    use futures::FutureExt as _;
    use picket_adapters::conformance::gauge_batch;
    use picket_core::action::Digest;
    use picket_core::ports::Bus as _;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    #[ignore = "needs nats-server"]
    async fn only_a_wanted_message_ends_the_wait() {
        let dir = tempfile::tempdir().unwrap();
        let server = server::spawn(dir.path(), 0).unwrap();
        let url = server.url();
        let bus = JetStreamBus::connect(&url, StreamSettings::default()).await;
        let bus = bus.unwrap();
        let mut for_topic = Box::pin(bus.wait_for_message(&["incident."], false));
        let mut for_telemetry = Box::pin(bus.wait_for_message(&["graph."], true));
        // The first poll subscribes, on the connection that then sends.
        assert!((&mut for_topic).now_or_never().is_none());
        assert!((&mut for_telemetry).now_or_never().is_none());
        let patience = Duration::from_secs(10);

        bus.put("facts.east", Vec::new()).await.unwrap();
        bus.latest("facts.", 0).await.unwrap();
        assert!((&mut for_telemetry).now_or_never().is_none());
        let batch = gauge_batch("east", 1);
        bus.publish(&batch, &Digest::of(b"1")).await.unwrap();
        timeout(patience, for_telemetry).await.unwrap();

        assert!((&mut for_topic).now_or_never().is_none());
        bus.put("incident.inc-1", Vec::new()).await.unwrap();
        timeout(patience, for_topic).await.unwrap();
    }
}
