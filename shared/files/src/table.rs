//! Reads tables that spreadsheets export: separated by commas, semicolons or tabs, with or without
//! quotes, with a decimal point or comma.

/// Maximum size of a table or recording. The Collector's file exporter starts a new file at 100 MB.
pub const TABLE_BYTES_MAX: u64 = 128 << 20;
/// Maximum number of cells. A cell takes far more memory than its text, even if it is empty.
const CELLS_MAX: usize = 10_000_000;

/// The cells of a table as text, without empty rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    pub rows: Vec<Row>,
    decimal: DecimalMark,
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

/// The meaning of a comma in the numbers of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DecimalMark {
    /// No number contains a comma, so the decimal mark is a point.
    Point,
    Comma,
    /// Every comma could be a decimal comma or a thousands separator.
    Ambiguous,
}

impl Table {
    /// Parses a table. The separator is the one that occurs most often in the first row, unless a
    /// `sep=` line names it.
    ///
    /// # Errors
    /// Returns an error if a closing quote is missing, or if the table has too many cells.
    pub fn parse(text: &str) -> Result<Self, TableError> {
        let text = text.trim_start_matches('\u{feff}');
        // A line such as `sep=;` before the header names the separator. Excel supports such lines.
        let (declared, body) = match text.split_once('\n') {
            Some((first, rest)) if first.len() == 5 && first.starts_with("sep=") => {
                (first.chars().last(), rest)
            }
            _ => (None, text),
        };
        let first_line = if declared.is_some() { 2 } else { 1 };
        let rows = parse_rows(
            body,
            declared.unwrap_or_else(|| detect_separator(body)),
            first_line,
            CELLS_MAX,
        )?;
        let decimal = detect_decimal_mark(&rows);
        Ok(Self { rows, decimal })
    }

    /// Reads a cell as a number.
    ///
    /// # Errors
    /// Returns an error if the cell is not a number, or if its separators are ambiguous.
    pub fn parse_number(&self, cell: &str) -> Result<f64, String> {
        let cell = cell.trim();
        let unclear =
            || format!("`{cell}` is ambiguous: use a decimal point and no thousands separators");
        match self.decimal {
            DecimalMark::Comma if cell.contains('.') => Err(unclear()),
            DecimalMark::Comma => cell
                .replacen(',', ".", 1)
                .parse()
                .map_err(|_| format!("`{cell}` is not a number")),
            DecimalMark::Ambiguous if cell.contains(',') => Err(unclear()),
            DecimalMark::Point | DecimalMark::Ambiguous => cell
                .parse()
                .map_err(|_| format!("`{cell}` is not a number")),
        }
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

fn detect_separator(text: &str) -> char {
    let first = text
        .lines()
        .find(|line| !line.trim().is_empty())
        .unwrap_or_default();
    let mut is_quoted = false;
    let mut counts = [(',', 0), (';', 0), ('\t', 0)];
    for letter in first.chars() {
        is_quoted ^= letter == '"';
        counts
            .iter_mut()
            .filter(|(separator, _)| !is_quoted && *separator == letter)
            .for_each(|(_, count)| *count += 1);
    }
    // `max_by_key` returns the last maximum, so the reversed order prefers the first separator.
    counts
        .iter()
        .rev()
        .max_by_key(|(_, count)| *count)
        .map_or(',', |(separator, _)| *separator)
}

fn parse_rows(
    text: &str,
    separator: char,
    first_line: usize,
    cells_max: usize,
) -> Result<Vec<Row>, TableError> {
    let mut rows = Vec::new();
    let (mut cells, mut cell) = (Vec::new(), String::new());
    let (mut line, mut begins, mut quote) = (first_line, first_line, None);
    let mut letters = text.chars().peekable();
    let mut cells_seen = 0;
    while let Some(letter) = letters.next() {
        cells_seen += usize::from(quote.is_none() && (letter == separator || letter == '\n'));
        if cells_seen > cells_max {
            let why = format!("the table has more than the limit of {cells_max} cells; split it");
            return Err(TableError { line, why });
        }
        line += usize::from(letter == '\n');
        match letter {
            // Two quotes inside a quoted cell stand for one quote.
            '"' if quote.is_some() && letters.peek() == Some(&'"') => {
                letters.next();
                cell.push('"');
            }
            '"' if quote.is_some() => quote = None,
            '"' if cell.trim().is_empty() => {
                cell.clear();
                quote = Some(line);
            }
            _ if quote.is_some() => cell.push(letter),
            '\n' => {
                cells.push(std::mem::take(&mut cell));
                rows.push(Row {
                    line: begins,
                    cells: std::mem::take(&mut cells),
                });
                begins = line;
            }
            '\r' => {}
            _ if letter == separator => cells.push(std::mem::take(&mut cell)),
            _ => cell.push(letter),
        }
    }
    if let Some(line) = quote {
        return Err(TableError {
            line,
            why: "a quoted cell has no closing quote".to_owned(),
        });
    }
    cells.push(cell);
    rows.push(Row {
        line: begins,
        cells,
    });
    rows.retain(|row| row.cells.iter().any(|cell| !cell.trim().is_empty()));
    Ok(rows)
}

/// Determines the meaning of commas. A comma that is not followed by exactly three digits is a
/// decimal comma, and so are all others in the table.
fn detect_decimal_mark(rows: &[Row]) -> DecimalMark {
    let mut found = DecimalMark::Point;
    for cell in rows
        .iter()
        .flat_map(|row| &row.cells)
        .filter(|cell| cell.contains(','))
    {
        let Some((whole, fraction)) = cell.trim().split_once(',') else {
            continue;
        };
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        if !is_digits(whole.trim_start_matches(['-', '+'])) || !is_digits(fraction) {
            continue;
        }
        if fraction.len() != 3 {
            return DecimalMark::Comma;
        }
        found = DecimalMark::Ambiguous;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_cells(text: &str) -> Vec<Vec<String>> {
        Table::parse(text)
            .unwrap()
            .rows
            .into_iter()
            .map(|row| row.cells)
            .collect()
    }

    #[test]
    fn parses_all_export_formats() {
        let plain = parse_cells("at,value\n1,x y\n");
        for text in [
            "at;value\r\n1;x y\r\n",
            "at\tvalue\n1\tx y",
            "\"at\",\"value\"\n\"1\",\"x y\"\n",
            "sep=;\nat;value\n1;x y\n",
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
        let table = Table::parse("sep=;\n\n Timestamp ;VALUE\n\"a\nb\";1\nc;2\n").unwrap();
        assert_eq!(
            table.rows.iter().map(|row| row.line).collect::<Vec<_>>(),
            [3, 4, 6]
        );
        assert_eq!(
            (
                table.rows[0].column_index("timestamp"),
                table.rows[0].column_index("value"),
                table.rows[0].column_index("x")
            ),
            (Some(0), Some(1), None)
        );
        assert_eq!(Table::parse("a,b\n1,2\n3,\"4\n").unwrap_err().line, 3);
    }

    #[test]
    fn refuses_too_many_cells() {
        let parse = |text| parse_rows(text, ',', 1, 4);
        assert_eq!(parse("a,b\n\"1,,\",2\n").unwrap().len(), 2);
        let error = parse("a,b\n1,2\n,,").unwrap_err().to_string();
        assert!(
            error.starts_with("line 3") && error.contains("limit of 4 cells"),
            "{error}"
        );
    }

    #[test]
    fn infers_decimal_comma_from_whole_table() {
        let number = |text: &str, cell: &str| Table::parse(text).unwrap().parse_number(cell);
        assert_eq!(number("a;b\n1;2,5\n1;1,234\n", "1,234"), Ok(1.234));
        assert_eq!(number("a,b\n1,2.5\n", " 2.5 "), Ok(2.5));
        assert!(
            number("a;b\n1;1,234\n", "1,234")
                .unwrap_err()
                .contains("thousands"),
            "1.234 or 1234"
        );
        assert!(
            number("a;b\n1;2,5\n1;1.234\n", "1.234").is_err(),
            "1.234 or 1234"
        );
        assert!(
            number("a,b\n1,x\n", "x")
                .unwrap_err()
                .contains("`x` is not a number")
        );
    }
}
