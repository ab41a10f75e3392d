//! Tracks the findings of runtime security sensors such as Falco. A finding stays active for as
//! long as a Kubernetes event does. The SecOps agent remembers an intrusion after that.

use super::controllers::{SecurityEventClass, classify_security_event};
use super::{DetectedAnomaly, OBJECTS_PER_SERVICE_MAX, ServiceState};
use crate::detector::limits::Limit;
use crate::settings::DetectionSettings;
use picket_core::alert::Level;
use picket_core::anomaly::{
    Anomaly, CONTROLLER_INTRUSION_SERIES, DetectorKind, Direction, Symptom,
};
use picket_core::signal::SecurityEvent;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Maximum length of a rule name, in characters.
const RULE_NAME_CHARS_MAX: usize = 200;
/// Falco tags that indicate an intrusion. Discovery is excluded because many normal programs
/// trigger it.
const INTRUSION_TAGS: [&str; 10] = [
    "mitre_initial_access",
    "mitre_execution",
    "mitre_persistence",
    "mitre_privilege_escalation",
    "mitre_defense_evasion",
    "mitre_credential_access",
    "mitre_lateral_movement",
    "mitre_command_and_control",
    "mitre_exfiltration",
    "mitre_impact",
];

/// The findings of one service, by rule. Those of an intrusion are also by pod, because it lasts
/// until each of its pods is dealt with.
#[derive(Clone, Debug, Default)]
pub(super) struct SecurityFindings(BTreeMap<(String, Option<String>), SecurityFinding>);

#[derive(Clone, Debug)]
struct SecurityFinding {
    first: Timestamp,
    last: Timestamp,
    count: u64,
    pod: Option<String>,
    level: Level,
    is_intrusion: bool,
    /// False until a window has had its last event. An intrusion counts however late it arrives.
    is_reported: bool,
}

/// Returns true for an event about the cluster with the priority Error or higher.
pub(crate) fn is_intrusion(event: &SecurityEvent) -> bool {
    Level::from_name(&event.priority) >= Some(Level::Error) && event_severity(event).is_some()
}

/// Returns the severity of an event, or `None` if it should be ignored.
fn event_severity(event: &SecurityEvent) -> Option<Level> {
    // These events describe Falco itself, mostly dropped events.
    if event.rule.starts_with("Falco internal") {
        return None;
    }
    let level = Level::from_name(&event.priority)?;
    let is_notice = event.priority.eq_ignore_ascii_case("notice");
    let names_attack = || {
        event.fields.get("tags").is_some_and(|tags| {
            tags.split(',')
                .any(|tag| INTRUSION_TAGS.contains(&tag.trim()))
        })
    };
    if level == Level::Info && !(is_notice && names_attack()) {
        return None;
    }
    match classify_security_event(event) {
        SecurityEventClass::Unknown => Some(level),
        SecurityEventClass::Expected if level <= Level::Warning => None,
        // Report only a warning and leave the decision to an operator, because isolating the
        // controller may harm the whole cluster.
        SecurityEventClass::Expected => Some(Level::Warning),
        SecurityEventClass::Unusual if level < Level::Critical => Some(level.min(Level::Warning)),
        SecurityEventClass::Unusual => Some(level),
    }
}

impl ServiceState {
    pub fn observe_security(&mut self, event: &SecurityEvent) {
        let Some(level) = event_severity(event) else {
            return;
        };
        let rule: String = event.rule.chars().take(RULE_NAME_CHARS_MAX).collect();
        let findings = &mut self.findings.0;
        let is_intrusion = is_intrusion(event);
        let key = (rule, event.resource.pod.clone().filter(|_| is_intrusion));
        if !findings.contains_key(&key) && findings.len() >= OBJECTS_PER_SERVICE_MAX {
            self.reached.insert(Limit::Events);
            let mut lesser = findings.extract_if(.., |_, known| known.level < level);
            if lesser.next().is_none() {
                return;
            }
        }
        let at = event.at;
        let finding = findings.entry(key).or_insert(SecurityFinding {
            first: at,
            last: at,
            count: 0,
            pod: None,
            level,
            is_intrusion,
            is_reported: false,
        });
        finding.is_intrusion |= is_intrusion;
        finding.is_reported = false;
        finding.count += 1;
        finding.level = finding.level.max(level);
        if at >= finding.last {
            (finding.last, finding.pod) = (at, event.resource.pod.clone());
        }
        finding.first = finding.first.min(at);
    }

    /// Returns the recent findings in local time.
    pub(super) fn security_detections(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Vec<DetectedAnomaly> {
        let arrival = &self.arrival;
        self.findings.0.retain(|_, f| {
            let was_reported = std::mem::replace(&mut f.is_reported, true);
            let age_ms = arrival
                .measured_at(now)
                .since_ms(arrival.local_time(f.last));
            age_ms <= settings.event_hold_ms || (f.is_intrusion && !was_reported)
        });
        let findings = self.findings.0.iter().map(|((rule, _), finding)| {
            let series = if finding.is_intrusion && finding.level < Level::Error {
                CONTROLLER_INTRUSION_SERIES
            } else {
                "security event"
            };
            let mut one = self.new_detection(
                Symptom::SecurityFinding,
                DetectorKind::Direct,
                series,
                finding.level.score(),
                Direction::Up,
            );
            one.anomaly = Anomaly {
                pod: finding.pod.clone().filter(|pod| !pod.is_empty()),
                value: finding.count as f64,
                object: Some(rule.clone()),
                onset: arrival.local_time(finding.first),
                last_seen: arrival.local_time(finding.last),
                ..one.anomaly
            };
            one
        });
        findings.collect()
    }
}
