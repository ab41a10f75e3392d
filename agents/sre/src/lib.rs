//! The SRE agent, which repairs broken services. It uses the findings of the common
//! detection and adds none.

use picket_core::action::Action;
use picket_core::anomaly::Anomaly;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use picket_pipeline::agent::AgentProfile;

#[must_use]
pub fn profile() -> AgentProfile {
    AgentProfile { kind: AgentKind::Sre, findings: no_findings, monthly_saving_usd: no_saving, patient: false }
}

fn no_findings(_: &mut Detector, _: &ServiceId, _: &Readings, _: Timestamp) -> Vec<Anomaly> {
    Vec::new()
}

fn no_saving(_: &Action, _: &Readings) -> Option<f64> {
    None
}
