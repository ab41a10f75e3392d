//! A volume is filling up.

use picket_agent_runtime::causes::DiagnosticSign::Shows;
use picket_agent_runtime::causes::MIB;
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, STRONG_WEIGHT, round_up, symptom_weights,
};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::ports::Readings;
use picket_core::precondition::GROWTH_FACTOR_MAX;

const GIB: f64 = 1_073_741_824.0;
/// Minimum factor for expanding a volume.
const VOLUME_GROWTH_FACTOR_MIN: f64 = 1.5;
/// An expanded volume should have room for this many seconds of growth at the current rate.
const VOLUME_FORECAST_HORIZON_S: f64 = 7.0 * 86_400.0;
/// Unless the symptom names a claim, volumes with a smaller share in use are ignored.
const VOLUME_USED_SHARE_MIN: f64 = 0.5;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("a volume of {name} is filling up"),
    rows: &[symptom_weights(
        Symptom::DiskFilling,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(Symptom::DiskFilling)]],
    explains: &[Symptom::DiskFilling],
    remedies: &[RemediationKind::ExpandVolume],
    object_symptom: Some(Symptom::DiskFilling),
    size: |target| larger_volume(target.readings?, target.object),
    obstacle: why_volume_cannot_grow,
    phrases: &[
        "disk full",
        "disk is full",
        "disk space",
        "fillingup",
        "filling up",
        "no space left",
        "volume is full",
        "nearfull",
    ],
    phrase_rank: 4,
    ..CauseProfile::new(Cause::DiskFilling, "a volume filling up")
};

fn why_volume_cannot_grow(readings: &Readings, claim: Option<&str>) -> Option<String> {
    let claim = readings.wiring.as_ref()?.static_claims.get(claim?)?;
    Some(format!(
        "claim {claim:.80} has a static volume, which Kubernetes does not expand"
    ))
}

fn larger_volume(readings: &Readings, object: Option<&str>) -> Option<Remediation> {
    let usable = |(_, capacity, available, growth): &&(String, f64, f64, f64)| {
        capacity.is_finite() && *capacity > 0.0 && available.is_finite() && growth.is_finite()
    };
    let full = |v: &(String, f64, f64, f64)| 1.0 - v.2 / v.1;
    let (claim, capacity, available, growth) = match object {
        Some(name) => readings
            .volumes
            .iter()
            .filter(usable)
            .find(|v| v.0 == name)?,
        None => readings
            .volumes
            .iter()
            .filter(usable)
            .filter(|v| full(v) >= VOLUME_USED_SHARE_MIN)
            .max_by(|a, b| full(a).total_cmp(&full(b)))?,
    };
    let lasting = capacity - available + growth.max(0.0) * VOLUME_FORECAST_HORIZON_S;
    // The actuator refuses a larger step, and a short burst of writes says little about a whole week.
    let most = capacity * GROWTH_FACTOR_MAX;
    let size = round_up(
        lasting.clamp(capacity * VOLUME_GROWTH_FACTOR_MIN, most),
        GIB,
    );
    let unit = if *capacity >= GIB { GIB } else { MIB };
    Some(Remediation::ExpandVolume {
        claim: claim.clone(),
        size_bytes: size.min(((most / unit).floor() * unit) as u64),
    })
}
