//! Embeddings with one byte per dimension. They take a quarter of the space, and the order of the
//! results hardly changes.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// An embedding quantised to `i8`, scaled so that its largest entry is 127 or -127. Only its
/// direction is meaningful.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct QuantisedVector {
    entries: Vec<i8>,
    /// See [`picket_core::ports::Embedder::model`].
    model: String,
}

impl QuantisedVector {
    #[must_use]
    pub fn quantise(vector: &[f32]) -> Self {
        let largest = vector
            .iter()
            .fold(f32::MIN_POSITIVE, |largest, x| largest.max(x.abs()));
        let entries = vector.iter().map(|x| (x / largest * 127.0).round() as i8);
        Self {
            entries: entries.collect(),
            model: String::new(),
        }
    }

    /// Records which model made the vector, if it was not the default one.
    #[must_use]
    pub fn of_model(self, model: &str) -> Self {
        let model = model.to_owned();
        Self { model, ..self }
    }

    #[must_use]
    pub fn model(&self) -> &str {
        &self.model
    }

    #[must_use]
    pub const fn dimension(&self) -> usize {
        self.entries.len()
    }

    /// Returns the cosine of the angle between two vectors, -1 to 1. It is 0 if their dimensions
    /// differ or if one of them is zero.
    #[must_use]
    pub fn cosine(&self, other: &Self) -> f64 {
        let dot = |a: &Self, b: &Self| {
            a.entries
                .iter()
                .zip(&b.entries)
                .map(|(a, b)| i32::from(*a) * i32::from(*b))
                .sum::<i32>()
        };
        let lengths = (f64::from(dot(self, self)) * f64::from(dot(other, other))).sqrt();
        if self.dimension() == other.dimension() && lengths > 0.0 {
            f64::from(dot(self, other)) / lengths
        } else {
            0.0
        }
    }
}

/// The notation of `pgvector`: `[12,-3,127]`. It leaves the model out.
impl fmt::Display for QuantisedVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (index, x) in self.entries.iter().enumerate() {
            write!(f, "{}{x}", if index == 0 { "" } else { "," })?;
        }
        f.write_str("]")
    }
}

impl FromStr for QuantisedVector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let inner = text
            .strip_prefix('[')
            .and_then(|text| text.strip_suffix(']'))
            .ok_or("a vector must be in square brackets")?;
        let numbers: Result<Vec<i8>, _> = inner.split(',').map(str::parse).collect();
        numbers
            .map(|entries| Self {
                entries,
                model: String::new(),
            })
            .map_err(|error| format!("a vector must contain numbers from -127 to 127: {error}"))
    }
}

impl TryFrom<String> for QuantisedVector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (model, entries) = text.split_at(text.find('[').unwrap_or(0));
        Ok(entries.parse::<Self>()?.of_model(model))
    }
}

impl From<QuantisedVector> for String {
    fn from(vector: QuantisedVector) -> Self {
        format!("{}{vector}", vector.model)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantising_preserves_vector_direction() {
        let short = QuantisedVector::quantise(&[0.6, -0.8, 0.0]);
        assert_eq!(short.to_string(), "[95,-127,0]");
        assert_eq!(short.to_string().parse(), Ok(short.clone()));
        assert!((short.cosine(&QuantisedVector::quantise(&[0.06, -0.08, 0.0])) - 1.0).abs() < 1e-9);
        assert!((short.cosine(&QuantisedVector::quantise(&[0.8, 0.6, 0.0]))).abs() < 0.01);
        assert_eq!(
            (
                short.cosine(&QuantisedVector::quantise(&[1.0])),
                short.cosine(&QuantisedVector::quantise(&[0.0; 3]))
            ),
            (0.0, 0.0)
        );
        assert!(
            "[1,200]".parse::<QuantisedVector>().is_err()
                && "1,2".parse::<QuantisedVector>().is_err()
        );
    }
}
