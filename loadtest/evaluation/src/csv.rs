//! Reads the tables of data sets. Errors name the line that is wrong.

use crate::DatasetError;
use picket_files::table::{Table, TableError, parse_number};
use std::path::{Path, PathBuf};

/// The cells of a table as text, including the header row.
#[derive(Debug)]
pub(crate) struct CsvTable {
    pub path: PathBuf,
    pub rows: Vec<Vec<String>>,
    /// The line of each row.
    lines: Vec<usize>,
}

impl CsvTable {
    /// Reads a file. Every row must have as many cells as the first.
    pub fn read(path: &Path) -> Result<Self, DatasetError> {
        let text = picket_files::read_text_up_to(path, picket_files::table::TABLE_BYTES_MAX)
            .map_err(|error| DatasetError::Io {
                path: path.to_owned(),
                error,
            })?;
        Self::parse(path, &text)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, DatasetError> {
        let malformed = |TableError { line, why }| DatasetError::Malformed {
            path: path.to_owned(),
            line,
            why,
        };
        let rows = Table::parse(text).map_err(malformed)?.rows;
        let (lines, rows) = rows.into_iter().map(|row| (row.line, row.cells)).unzip();
        let table = Self {
            path: path.to_owned(),
            rows,
            lines,
        };
        let width = table.rows.first().map_or(0, Vec::len);
        match table.rows.iter().position(|row| row.len() != width) {
            Some(row) => Err(table.error_at(
                row,
                &format!(
                    "this line has {} cells, but the first line has {width}",
                    table.rows[row].len()
                ),
            )),
            None if width < 2 => {
                Err(table.error_at(0, "not a table: fewer than two cells in the first line"))
            }
            None => Ok(table),
        }
    }

    /// Returns an error about a row; rows are counted from 0.
    pub fn error_at(&self, row: usize, why: &str) -> DatasetError {
        DatasetError::Malformed {
            path: self.path.clone(),
            line: self.lines.get(row).copied().unwrap_or(1),
            why: why.to_owned(),
        }
    }

    /// Reads a number. An empty cell, `NaN` or infinity gives NaN.
    pub fn parse_number(&self, row: usize, column: usize) -> Result<f64, DatasetError> {
        let cell = self.rows[row][column].trim();
        if cell.is_empty() || cell.eq_ignore_ascii_case("nan") {
            return Ok(f64::NAN);
        }
        let value = parse_number(cell)
            .map_err(|why| self.error_at(row, &format!("column {}: {why}", column + 1)))?;
        Ok(if value.is_finite() { value } else { f64::NAN })
    }

    /// Returns the index of the column with this name, in any letter case.
    pub fn column_index(&self, name: &str) -> Option<usize> {
        self.rows
            .first()?
            .iter()
            .position(|cell| cell.trim().eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_include_line_number() {
        let at = Path::new("x.csv");
        let table = CsvTable::parse(at, "a,b\r\n1,\"x, \"\"y\"\"\"\n,NaN\n").unwrap();
        assert_eq!(table.rows[1], ["1", "x, \"y\""]);
        assert!(
            table.parse_number(2, 0).unwrap().is_nan()
                && table.parse_number(2, 1).unwrap().is_nan()
        );
        assert!(matches!(
            table.parse_number(1, 1),
            Err(DatasetError::Malformed { line: 2, .. })
        ));
        assert_eq!(
            (table.column_index("b"), table.column_index("c")),
            (Some(1), None)
        );
        assert!(matches!(
            CsvTable::parse(at, "a,b\n1,2\n3\n"),
            Err(DatasetError::Malformed { line: 3, .. })
        ));
        assert!(matches!(
            CsvTable::parse(at, ""),
            Err(DatasetError::Malformed { line: 1, .. })
        ));
    }

    #[test]
    fn parses_spreadsheet_export() {
        let table = CsvTable::parse(Path::new("x.csv"), "A;B\r\n\"1\";2.5\r\n").unwrap();
        assert_eq!(
            (
                table.column_index("b"),
                table.parse_number(1, 0).unwrap(),
                table.parse_number(1, 1).unwrap()
            ),
            (Some(1), 1.0, 2.5)
        );
    }
}
