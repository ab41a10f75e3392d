//! Kubernetes quantities (the API reference, "Quantity"), in the canonical form that the API server
//! returns.

use serde_json::Value;

const BINARY_SUFFIXES: [(&str, u64); 5] = [
    ("Pi", 1 << 50),
    ("Ti", 1 << 40),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
];
const DECIMAL_SUFFIXES: [(&str, u64); 5] = [
    ("P", 1_000_000_000_000_000),
    ("T", 1_000_000_000_000),
    ("G", 1_000_000_000),
    ("M", 1_000_000),
    ("k", 1000),
];

/// Formats a number of bytes with the largest binary suffix that leaves no remainder, or else the
/// largest decimal one.
#[must_use]
pub fn format_bytes(value: u64) -> String {
    let mut units = BINARY_SUFFIXES.iter().chain(&DECIMAL_SUFFIXES);
    let unit = units.find(|(_, unit)| value > 0 && value.is_multiple_of(*unit));
    unit.map_or_else(
        || value.to_string(),
        |(suffix, unit)| format!("{}{suffix}", value / unit),
    )
}

/// Formats thousandths of a core.
#[must_use]
pub fn format_millicores(value: u64) -> String {
    if value.is_multiple_of(1000) {
        (value / 1000).to_string()
    } else {
        format!("{value}m")
    }
}

/// Parses a quantity as a plain number (bytes, cores). `None` if the text is not a quantity.
#[must_use]
pub fn parse(text: &str) -> Option<f64> {
    let end = text
        .find(|c: char| !(c.is_ascii_digit() || matches!(c, '.' | '+' | '-')))
        .unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let factor = match suffix {
        "" => 1.0,
        "n" => 1e-9,
        "u" => 1e-6,
        "m" => 1e-3,
        _ => match BINARY_SUFFIXES
            .iter()
            .chain(&DECIMAL_SUFFIXES)
            .find(|(known, _)| *known == suffix)
        {
            Some((_, unit)) => *unit as f64,
            None => 10f64.powi(
                suffix
                    .strip_prefix(['e', 'E'])?
                    .parse()
                    .ok()
                    .filter(|e: &i32| e.abs() < 100)?,
            ),
        },
    };
    Some(number.parse::<f64>().ok()? * factor)
}

/// Parses a JSON field that contains a quantity, as text or as a number.
#[must_use]
pub fn parse_json_field(field: &Value) -> Option<f64> {
    match field {
        Value::String(text) => parse(text),
        number => number.as_f64(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_format_canonically_and_round_trip() {
        for (value, text) in [
            (512 << 20, "512Mi"),
            (1 << 30, "1Gi"),
            (1536 << 20, "1536Mi"),
            (512_000_000, "500000Ki"),
            (1_000_000_001, "1000000001"),
            (3_000, "3k"),
            (0, "0"),
        ] {
            assert_eq!(format_bytes(value), text);
            assert_eq!(parse(text), Some(value as f64));
        }
        assert_eq!([1500, 2000].map(format_millicores), ["1500m", "2"]);
        let valid = [0.25, 1000.0, 1.5 * (1u64 << 30) as f64].map(Some);
        assert_eq!(["250m", "1e3", "1.5Gi"].map(parse), valid);
        assert_eq!(["lots", "1e999999999", ""].map(parse), [None; 3]);
        let fields = ["250m".into(), 2.into(), Value::Null];
        let parsed = fields.map(|field| parse_json_field(&field));
        assert_eq!(parsed, [Some(0.25), Some(2.0), None]);
    }
}
