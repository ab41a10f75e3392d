//! Computes the severity of an incident from the cluster state that the observer reports
//! (docs/internals/protocol.md, "Limits").

use crate::anomaly::Symptom;
use crate::facts::ServiceFacts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The severity of an incident, from 1 (worst) to 4. The graver one compares as greater.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[schemars(with = "u8")]
#[serde(into = "u8", try_from = "u8")]
pub enum Severity {
    /// Risk or waste without impact yet.
    Four,
    /// One service that is not tier 1 is degraded.
    Three,
    /// A tier-1 service is degraded, or at least three services are. An incident also has it while
    /// any workload is down, but its proposals do not.
    Two,
    /// A tier-1 service is down or burns its error budget at 14x.
    One,
}

impl Severity {
    /// Returns the severity as a number from 1 (worst) to 4.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::One => 1,
            Self::Two => 2,
            Self::Three => 3,
            Self::Four => 4,
        }
    }

    /// Returns the more severe of the two.
    #[must_use]
    pub fn more_severe(self, other: Self) -> Self {
        if self.number() <= other.number() {
            self
        } else {
            other
        }
    }
}

impl From<Severity> for u8 {
    fn from(severity: Severity) -> Self {
        severity.number()
    }
}

impl TryFrom<u8> for Severity {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        match number {
            1 => Ok(Self::One),
            2 => Ok(Self::Two),
            3 => Ok(Self::Three),
            4 => Ok(Self::Four),
            _ => Err(format!("severity {number} is not between 1 and 4")),
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sev-{}", self.number())
    }
}

/// Burn rate of the error budget from which a tier-1 service counts as down (Google SRE workbook,
/// ch. 5: a rate of 14.4 uses 2 % of a month's budget in an hour).
const OUTAGE_BURN_RATE: f64 = 14.0;
/// Number of degraded services from which an incident is at least Sev-2.
const WIDESPREAD_INCIDENT_SERVICES_MIN: usize = 3;

/// Returns true if users notice the symptom, false if it is only a risk.
#[must_use]
pub const fn has_impact(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::LatencyHigh
            | Symptom::ErrorRateHigh
            | Symptom::OomKilled
            | Symptom::Restarts
            | Symptom::CrashLoop
            | Symptom::ReplicasUnavailable
            | Symptom::DependencyErrorsHigh
            | Symptom::DependencyLatencyHigh
    )
}

/// Computes an incident's severity from its symptoms, the number of degraded services, and the
/// observed state of its service. Without `facts` the service counts as tier 1, because an unknown
/// service may be important.
#[must_use]
pub fn assess_severity(
    symptoms: &[Symptom],
    services_degraded: usize,
    facts: Option<&ServiceFacts>,
) -> Severity {
    let impact = symptoms.iter().copied().any(has_impact);
    let tier = facts.map_or(1, |f| f.tier);
    let down = facts.is_some_and(|f| {
        (f.total > 0 && f.ready == 0)
            || (f.error_budget_burn.is_finite() && f.error_budget_burn >= OUTAGE_BURN_RATE)
    });
    if !impact && !down {
        return Severity::Four;
    }
    match (tier, down) {
        (1, true) => Severity::One,
        (1, false) => Severity::Two,
        _ if services_degraded >= WIDESPREAD_INCIDENT_SERVICES_MIN => Severity::Two,
        _ => Severity::Three,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_facts(tier: u8, ready: u32, burn: f64) -> ServiceFacts {
        ServiceFacts {
            tier,
            ready,
            total: 3,
            desired: 3,
            error_budget_burn: burn,
            ..ServiceFacts::default()
        }
    }

    #[test]
    fn severity_depends_on_tier_impact_and_spread() {
        use Symptom::{DiskFilling, LatencyHigh};
        for (symptom, services, facts, severity) in [
            (LatencyHigh, 1, service_facts(1, 0, 0.0), Severity::One),
            (LatencyHigh, 1, service_facts(1, 3, 20.0), Severity::One),
            (LatencyHigh, 1, service_facts(1, 3, 1.0), Severity::Two),
            (LatencyHigh, 3, service_facts(2, 3, 1.0), Severity::Two),
            (LatencyHigh, 1, service_facts(2, 3, 1.0), Severity::Three),
            (
                LatencyHigh,
                1,
                service_facts(2, 3, f64::NAN),
                Severity::Three,
            ),
            (DiskFilling, 1, service_facts(1, 3, 0.0), Severity::Four),
        ] {
            let found = assess_severity(&[symptom], services, Some(&facts));
            assert_eq!(found, severity, "{symptom:?} {services} {facts:?}");
        }
        assert_eq!(assess_severity(&[LatencyHigh], 1, None), Severity::Two);
    }

    #[test]
    fn intrusions_expired_certificates_and_full_volumes_wake_someone() {
        use Symptom::{CertificateExpiring, DiskFilling, SecurityFinding};
        const DAY_S: f64 = 86_400.0;
        for (symptom, score, value, expected, severity) in [
            (SecurityFinding, 10.0, 1.0, 0.0, 2),
            (SecurityFinding, 8.0, 1.0, 0.0, 2),
            (SecurityFinding, 4.0, 1.0, 0.0, 3),
            (SecurityFinding, 2.0, 1.0, 0.0, 4),
            (CertificateExpiring, 10.0, -60.0, 14.0 * DAY_S, 2),
            (CertificateExpiring, 10.0, 3.0 * DAY_S, 14.0 * DAY_S, 4),
            (CertificateExpiring, 10.0, 1.0, 0.0, 4),
            (DiskFilling, 10.0, 0.0, 1e9, 2),
            (DiskFilling, 10.0, 1e8, 1e9, 4),
        ] {
            let anomaly = serde_json::json!({
                "service": "east/shop/cart", "symptom": symptom, "detector": "direct", "series": "",
                "score": score, "direction": "up", "value": value, "expected": expected,
                "onset": 0, "last_seen": 0,
            });
            let anomaly: crate::anomaly::Anomaly = serde_json::from_value(anomaly).unwrap();
            assert_eq!(anomaly.least_severity().number(), severity, "{anomaly:?}");
        }
    }

    #[test]
    fn lower_number_is_more_severe() {
        assert_eq!(Severity::Three.more_severe(Severity::Two), Severity::Two);
        assert_eq!(Severity::One.more_severe(Severity::Four), Severity::One);
    }
}
