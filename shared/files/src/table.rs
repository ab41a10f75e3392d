//! Reads tables that spreadsheets export: separated by commas, semicolons or tabs.

use std::io::Read;

/// Maximum size of a table or recording. The Collector's file exporter starts a new file at 100 MB.
pub const TABLE_BYTES_MAX: u64 = 128 << 20;
/// Maximum number of cells. A cell takes far more memory than its text, even if it is empty.
const CELLS_MAX: usize = 10_000_000;
/// Enough of the first row to show its separator.
const HEAD_BYTES: u64 = 64 << 10;
/// Follows the text. It becomes a row of its own, unless the text ends within quotes, which the
/// parser accepts.
const END_MARK: &str = "\n\0";

/// The cells of a table as text, without empty rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    pub rows: Vec<Row>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Line in the file where the row begins, from 1.
    pub line: usize,
    pub cells: Vec<String>,
}

/// A syntax error in a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct TableError {
    pub line: usize,
    pub why: String,
}

impl Table {
    /// Parses a table, with the separator that gives the first row the most cells.
    ///
    /// # Errors
    /// Returns an error if a closing quote is missing, or if the table has too many cells.
    pub fn parse(text: &str) -> Result<Self, TableError> {
        let width = |separator: &u8| {
            let first = records(text.as_bytes().take(HEAD_BYTES), *separator).next();
            first.and_then(Result::ok).map(|first| first.len())
        };
        let separator = b"\t;,".iter().copied().max_by_key(width).unwrap_or(b',');
        let rows = parse_rows(text, separator, CELLS_MAX)?;
        Ok(Self { rows })
    }
}

impl Row {
    /// Returns the index of a column by its name. Ignores upper and lower case.
    #[must_use]
    pub fn column_index(&self, name: &str) -> Option<usize> {
        self.cells
            .iter()
            .position(|cell| cell.trim().eq_ignore_ascii_case(name))
    }
}

/// Reads a cell as a number.
///
/// # Errors
/// Returns an error if the cell is not a number with a decimal point.
pub fn parse_number(cell: &str) -> Result<f64, String> {
    let cell = cell.trim();
    cell.parse().map_err(|_| {
        format!("`{cell}` is not a number: use a decimal point and no thousands separators")
    })
}

fn records<R: Read>(input: R, separator: u8) -> csv::StringRecordsIntoIter<R> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(input)
        .into_records()
}

fn parse_rows(text: &str, separator: u8, cells_max: usize) -> Result<Vec<Row>, TableError> {
    // Counted first, because a single row can have any number of cells.
    let mut cell_ends = text.match_indices([char::from(separator), '\n']);
    if let Some((at, _)) = cell_ends.nth(cells_max) {
        return Err(TableError {
            line: text[..=at].lines().count(),
            why: format!("the table has more than the limit of {cells_max} cells; split it"),
        });
    }
    let (mut rows, mut line) = (Vec::new(), 1);
    for record in records(text.as_bytes().chain(END_MARK.as_bytes()), separator) {
        let record = record.map_err(|error| TableError {
            line,
            why: error.to_string(),
        })?;
        if record.as_slice() == &END_MARK[1..] {
            continue;
        }
        // A record's position lies before the empty lines that precede it.
        if let Some(start) = record.position() {
            let rest = text.as_bytes().iter().skip(start.byte() as usize);
            let breaks = rest.take_while(|byte| matches!(byte, b'\r' | b'\n'));
            line = start.line() as usize + breaks.filter(|byte| **byte == b'\n').count();
        }
        if record.as_slice().ends_with(END_MARK) {
            let why = "a quoted cell has no closing quote".to_owned();
            return Err(TableError { line, why });
        }
        if !record.as_slice().trim().is_empty() {
            let cells = record.iter().map(str::to_owned).collect();
            rows.push(Row { line, cells });
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_cells(text: &str) -> Vec<Vec<String>> {
        let rows = Table::parse(text).unwrap().rows;
        rows.into_iter().map(|row| row.cells).collect()
    }

    #[test]
    fn parses_all_export_formats() {
        let plain = parse_cells("at,value\n1,x y\n");
        for text in [
            "at;value\r\n1;x y\r\n",
            "at\tvalue\n1\tx y",
            "\"at\",\"value\"\n\"1\",\"x y\"\n",
            "\n\nat,value\n,\n1,x y\n,\n",
        ] {
            assert_eq!(parse_cells(text), plain, "{text:?}");
        }
        assert_eq!(
            parse_cells("a,b\n\"x, \"\"y\"\"\nz\",5\" pipe\n")[1],
            ["x, \"y\"\nz", "5\" pipe"]
        );
        assert_eq!(Table::parse("").unwrap().rows, []);
    }

    #[test]
    fn reports_lines_and_columns() {
        let table = Table::parse("\n\n Timestamp ;VALUE\r\n\"a\nb\";1\nc;2\n").unwrap();
        assert_eq!(
            table.rows.iter().map(|row| row.line).collect::<Vec<_>>(),
            [3, 4, 6]
        );
        assert_eq!(
            ["timestamp", "value", "x"].map(|name| table.rows[0].column_index(name)),
            [Some(0), Some(1), None]
        );
        assert_eq!(Table::parse("a,b\n1,2\n3,\"4\n").unwrap_err().line, 3);
    }

    #[test]
    fn refuses_too_many_cells() {
        let parse = |text| parse_rows(text, b',', 4);
        assert_eq!(parse("a,b\n1,2\n").unwrap().len(), 2);
        let error = parse("a,b\n1,2\n,,").unwrap_err().to_string();
        assert!(
            error.starts_with("line 3") && error.contains("limit of 4 cells"),
            "{error}"
        );
    }
}
