//! Accepts an incident for a user of the command line or of the dashboard.

use picket_core::incident::Incident;
use picket_core::ports::Bus as _;
use picket_detection::Acceptance;
use picket_nats::JetStreamBus;

/// Maximum length of the reason for accepting an incident.
const REASON_CHARS_MAX: usize = 500;

pub fn parse_reason(text: &str) -> Result<String, String> {
    let text = text.trim();
    let is_valid =
        (1..=REASON_CHARS_MAX).contains(&text.chars().count()) && !text.contains(char::is_control);
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| format!("give a reason on one line of 1 to {REASON_CHARS_MAX} characters"))
}

pub async fn publish_acceptance(
    bus: &JetStreamBus,
    coordinator: &picket_coordinator_client::CoordinatorClient,
    incident: &Incident,
    by: String,
    why: String,
) -> anyhow::Result<()> {
    let prefix = Acceptance::topic_prefix(&incident.service.cluster);
    let target = picket_core::access::Target::service(&incident.service).of_agent(incident.agent);
    let note = picket_core::access::UserNote::new(
        &by,
        "accept_incident",
        incident.id.as_str(),
        target,
        &why,
    );
    let value = serde_json::to_vec(&Acceptance::new(incident, by, why))?;
    bus.put(&format!("{prefix}{}", incident.id), value).await?;
    super::note::record(coordinator, note).await;
    Ok(())
}
