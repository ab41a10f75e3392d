//! The benchmark's costs of missed anomalies and false positives.

/// An application profile of the benchmark. Costs are relative to the value of a detection
/// at the start of a window.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct CostProfile {
    /// Cost of a false positive long after the previous labelled window.
    pub false_positive: f64,
    /// Cost of a labelled anomaly window in which the detector reports nothing.
    pub miss: f64,
}

impl CostProfile {
    /// The benchmark's `standard` profile.
    pub const STANDARD: Self = Self {
        false_positive: 0.11,
        miss: 1.0,
    };
    /// The benchmark's `reward_low_FP_rate` profile.
    pub const LOW_FP: Self = Self {
        false_positive: 0.22,
        miss: 1.0,
    };
    /// The benchmark's `reward_low_FN_rate` profile.
    pub const LOW_FN: Self = Self {
        false_positive: 0.11,
        miss: 2.0,
    };

    /// Scales a raw score: 0 for a detector that reports nothing, 100 for one that reports exactly
    /// the first row of each window.
    #[must_use]
    pub fn normalise_score(self, raw: f64, windows: usize) -> f64 {
        let perfect = windows as f64;
        let null = -self.miss * perfect;
        100.0 * (raw - null) / (perfect - null)
    }
}
