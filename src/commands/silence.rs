//! `picket incident silence`: confirms a silence that Picket has proposed. The command sends the
//! confirmation over the bus, because the notifier calls the Alertmanager.

use super::table;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail};
use picket_chatops::answers::silence::SilenceProposal;
use picket_chatops::answers::silence_requests::SilenceRequest;
use picket_coordinator::tls::TlsIdentity;
use picket_core::ports::{Bus as _, TopicValue};
use picket_nats::JetStreamBus;
use std::time::Duration;

/// Time to wait for the result. It allows for several seconds of retries if the Alertmanager does
/// not respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Prints the alerts of the proposal and silences them.
///
/// # Errors
/// Returns an error if there is no proposal, or if the alerts are not silenced in time.
pub async fn run(wiring: &Wiring, incident: &str, json: bool) -> anyhow::Result<()> {
    let bus = wiring.connect_bus().await?;
    let topic = format!("{}{incident}", SilenceProposal::TOPIC_PREFIX);
    let seen = latest_value(&bus, &topic, 0).await?;
    let seen = seen.with_context(|| {
        format!("no silence is proposed for `{incident}` (see docs/guides/alerts.md)")
    })?;
    let proposal: SilenceProposal = serde_json::from_slice(&seen.value)?;
    if !json {
        let rows: Vec<_> = proposal
            .alert_lines()
            .into_iter()
            .map(|alert| [alert])
            .collect();
        table::print(["ALERT"], &rows, "no alerts");
    }
    let person = super::current_user();
    // Signs the digest of the alerts printed above. The digest in the proposal comes from the bus
    // and may be forged.
    let (digest, at) = (
        SilenceProposal::digest_of(&proposal.alerts),
        picket_adapters::clock::wall_clock().0,
    );
    let mut request = SilenceRequest {
        incident: proposal.incident,
        digest,
        by: person.to_string(),
        at,
        signature: String::new(),
    };
    request.signature =
        TlsIdentity::read(wiring.pki_dir(), &person)?.sign(&request.bytes_to_sign())?;
    SilenceRequest::TOPICS
        .at(incident)
        .put(&bus, &request)
        .await?;
    let answer = tokio::time::timeout(RESPONSE_TIMEOUT, async {
        loop {
            if let Some(answer) = latest_value(&bus, &topic, seen.revision).await? {
                return anyhow::Ok(answer);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let answer = answer.await.context(
        "no answer from chat, which calls the Alertmanager: `picket doctor` shows whether it runs",
    )??;
    let proposal: SilenceProposal = serde_json::from_slice(&answer.value)?;
    if let Some(why) = &proposal.failed {
        bail!("the alerts are not silenced: {why}");
    }
    if json {
        return super::print_json(&proposal);
    }
    println!(
        "silenced for {} minutes: {}",
        proposal.minutes, proposal.service
    );
    Ok(())
}

/// Returns the latest value of a topic if its revision is newer than `since`.
async fn latest_value(
    bus: &JetStreamBus,
    topic: &str,
    since: u64,
) -> anyhow::Result<Option<TopicValue>> {
    Ok(bus.get(topic, since).await?)
}
