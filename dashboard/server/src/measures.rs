//! Names the curves of measurements, with their units.

use picket_core::anomaly::Symptom;
use picket_core::harm::{BACKLOG_GROWING, WORK_STOPPED};
use picket_dashboard_api::incidents::Unit;

/// Returns the title of a curve, its unit, and the factor that converts the detector's values.
pub const fn describe_curve(symptom: Symptom) -> (&'static str, Unit, f64) {
    match symptom {
        Symptom::LatencyHigh => ("Latency, 95th percentile", Unit::Seconds, 0.001),
        Symptom::DependencyLatencyHigh => {
            ("Latency of calls, 95th percentile", Unit::Seconds, 0.001)
        }
        Symptom::ErrorRateHigh => ("Failed requests", Unit::Share, 1.0),
        Symptom::DependencyErrorsHigh => ("Failed calls", Unit::Share, 1.0),
        Symptom::TrafficHigh => ("Requests", Unit::PerSecond, 1.0),
        Symptom::CpuHigh => ("CPU use, share of the limit", Unit::Share, 1.0),
        Symptom::MemoryHigh => ("Memory use, share of the limit", Unit::Share, 1.0),
        Symptom::ErrorLogsHigh => ("Error records in the log", Unit::Number, 1.0),
        Symptom::ReplicasUnavailable => ("Ready pods", Unit::Number, 1.0),
        Symptom::AlertFiring => ("Alert is firing", Unit::Number, 1.0),
        BACKLOG_GROWING => ("Messages waiting", Unit::Number, 1.0),
        WORK_STOPPED => ("Work done", Unit::Number, 1.0),
        _ => ("Measurement", Unit::Number, 1.0),
    }
}
