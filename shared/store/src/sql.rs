//! Statements, and the conversion of their parameters and rows.

use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;

/// Maximum size of a name in an index. PostgreSQL refuses index rows above 2,704 bytes.
pub const KEY_BYTES_MAX: usize = 1_024;

/// A parameter of a statement, or a value in a row.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum Cell {
    Text(String),
    Number(i64),
    Real(f64),
    Null,
}

impl Cell {
    pub fn text(&self) -> PortResult<&str> {
        match self {
            Self::Text(text) => Ok(text),
            other => Err(damaged_store_error(format!(
                "found {other:?}; expected text"
            ))),
        }
    }

    pub fn number(&self) -> PortResult<i64> {
        match self {
            Self::Number(number) => Ok(*number),
            other => Err(damaged_store_error(format!(
                "found {other:?}; expected an integer"
            ))),
        }
    }

    pub fn real(&self) -> PortResult<f64> {
        match self {
            Self::Real(number) => Ok(*number),
            other => Err(damaged_store_error(format!(
                "found {other:?}; expected a number"
            ))),
        }
    }

    pub fn time(&self) -> PortResult<Timestamp> {
        self.number().map(Timestamp)
    }

    /// Deserializes what [`json_cell`] wrote.
    pub fn parse_json<T: DeserializeOwned>(&self) -> PortResult<T> {
        // The bus delivers the same types as bytes, and each kind of input compiles their parsers again.
        serde_json::from_slice(self.text()?.as_bytes()).map_err(damaged_store_error)
    }

    /// Deserializes what [`variant_name`] wrote.
    pub fn parse_variant<T: DeserializeOwned>(&self) -> PortResult<T> {
        serde_json::from_value(self.text()?.into()).map_err(damaged_store_error)
    }

    /// Returns `None` for NULL.
    pub fn read_nullable<T>(&self, read: fn(&Self) -> PortResult<T>) -> PortResult<Option<T>> {
        (*self != Self::Null).then(|| read(self)).transpose()
    }
}

/// A statement with its parameters. SQLite numbers parameters in the order of their first
/// appearance, so `$1` must appear first.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    pub sql: Cow<'static, str>,
    pub cells: Vec<Cell>,
}

impl Statement {
    pub fn new(sql: impl Into<Cow<'static, str>>, cells: impl Into<Vec<Cell>>) -> Self {
        Self {
            sql: sql.into(),
            cells: cells.into(),
        }
    }
}

pub fn text_cell(value: impl ToString) -> Cell {
    // PostgreSQL rejects the NUL character. Kubernetes names never contain it.
    Cell::Text(value.to_string().replace('\0', ""))
}

/// Returns the JSON name of a unit variant, or an empty text for `None`.
pub fn variant_name(value: &impl Serialize) -> Cell {
    let value = serde_json::to_value(value).unwrap_or_default();
    text_cell(value.as_str().unwrap_or_default())
}

pub fn json_cell(value: &impl Serialize) -> Cell {
    // The text contains no NUL character, because JSON escapes control characters.
    Cell::Text(serde_json::to_string(value).expect("serialization cannot fail"))
}

/// Returns `$1, $2, …`.
pub fn parameter_list(count: usize) -> String {
    let parameters: Vec<_> = (1..=count).map(|number| format!("${number}")).collect();
    parameters.join(", ")
}

/// Deserializes the first column of each row.
pub fn parse_records<T: DeserializeOwned>(rows: &[Vec<Cell>]) -> PortResult<Vec<T>> {
    rows.iter().map(|row| row[0].parse_json()).collect()
}

pub fn damaged_store_error(why: impl ToString) -> PortError {
    PortError::Damaged {
        what: "a record of the store".to_owned(),
        why: why.to_string(),
    }
}
