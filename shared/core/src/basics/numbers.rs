//! Reads numbers as spreadsheets write them. What could mean two amounts is an error.

/// These only ever separate thousands: spaces of several widths, and apostrophes.
const GROUP_SIGNS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];
const MARKS: [char; 2] = ['.', ','];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    #[error("`{0:.40}` is not an amount; write it like 1234.5, without a unit")]
    Invalid(String),
    #[error(
        "`{0:.40}` and `{1:.40}` have different decimal marks; use one, and no thousands separators"
    )]
    DifferentMarks(String, String),
    #[error(
        "the comma in `{0}` may be a decimal mark or separate thousands; use a decimal point and \
         no thousands separators"
    )]
    Ambiguous(String),
}

/// Reads the numbers of one file, which must all have the same decimal mark.
#[derive(Clone, Debug, Default)]
pub struct Numbers {
    /// The point or comma that a cell has shown to separate thousands.
    thousands: Option<char>,
    /// The decimal mark, and the first cell that has shown it.
    mark: Option<(char, String)>,
    /// Whether a cell has shown that the mark does not separate thousands.
    is_certain: bool,
}

/// A number without its separators.
struct Parts<'a> {
    sign: &'a str,
    whole: String,
    fraction: &'a str,
    exponent: &'a str,
    separator: Option<char>,
    mark: Option<char>,
}

impl Numbers {
    /// Looks at a cell before any is read. `1,234,567` in a later row settles what `1,234` means.
    pub fn survey(&mut self, cell: &str) {
        let separator = Parts::of(cell).and_then(|parts| parts.separator);
        self.thousands = self
            .thousands
            .or(separator.filter(|sign| MARKS.contains(sign)));
    }

    /// Returns true if a cell has had a point or a comma between thousands.
    #[must_use]
    pub const fn has_thousands(&self) -> bool {
        self.thousands.is_some()
    }

    /// Rewrites a cell in the form that `f64` parses, without losing a digit.
    ///
    /// # Errors
    /// Returns an error if the cell is no number, or contradicts an earlier one.
    pub fn rewrite(&mut self, cell: &str) -> Result<String, NumberError> {
        let parts = Parts::of(cell).ok_or_else(|| NumberError::Invalid(cell.to_owned()))?;
        let Parts {
            sign,
            whole,
            fraction,
            exponent,
            ..
        } = &parts;
        let may_be_thousands = parts.separator.is_none()
            && is_first_group(whole)
            && fraction.len() == 3
            && exponent.is_empty();
        if may_be_thousands && parts.mark == self.thousands {
            return Ok(format!("{sign}{whole}{fraction}"));
        }
        let implied = match parts.separator {
            Some(',') => Some('.'),
            Some('.') => Some(','),
            _ => None,
        };
        if let Some(mark) = parts.mark.or(implied) {
            let (known, first) = self.mark.get_or_insert_with(|| (mark, cell.to_owned()));
            if *known != mark {
                return Err(NumberError::DifferentMarks(cell.to_owned(), first.clone()));
            }
            self.is_certain |= !may_be_thousands;
        }
        let point = if fraction.is_empty() { "" } else { "." };
        Ok(format!("{sign}{whole}{point}{fraction}{exponent}"))
    }

    /// Call it after the last cell.
    ///
    /// # Errors
    /// Returns an error if every comma could separate thousands.
    pub fn finish(&self) -> Result<(), NumberError> {
        match &self.mark {
            Some((',', cell)) if !self.is_certain => Err(NumberError::Ambiguous(cell.clone())),
            _ => Ok(()),
        }
    }
}

impl<'a> Parts<'a> {
    /// Takes a single point or comma for the decimal mark.
    fn of(cell: &'a str) -> Option<Self> {
        let cell = cell.trim();
        let (sign, rest) = match cell.strip_prefix(['-', '−']) {
            Some(rest) => ("-", rest),
            None => ("", cell.strip_prefix('+').unwrap_or(cell)),
        };
        let (digits, exponent) = rest.split_at(rest.find(['e', 'E']).unwrap_or(rest.len()));
        let last = digits.chars().rfind(|sign| MARKS.contains(sign));
        let mark = last.filter(|mark| digits.matches(*mark).count() == 1);
        let (whole, fraction) = mark
            .and_then(|mark| digits.split_once(mark))
            .unwrap_or((digits, ""));
        let separator = whole
            .chars()
            .find(|sign| MARKS.contains(sign) || GROUP_SIGNS.contains(sign));
        let groups: Vec<&str> = whole.split(|sign| Some(sign) == separator).collect();
        let is_grouped = match groups.as_slice() {
            [first, middle @ .., last] => {
                let has_size = |size| middle.iter().all(|group| group.len() == size);
                // India groups the digits above a thousand in twos.
                let is_indian = separator == Some(',') && first.len() <= 2 && has_size(2);
                is_first_group(first) && last.len() == 3 && (has_size(3) || is_indian)
            }
            _ => true,
        };
        let mut whole = groups.concat();
        let is_number = whole
            .bytes()
            .chain(fraction.bytes())
            .all(|digit| digit.is_ascii_digit())
            && whole.len() + fraction.len() > 0
            && (exponent.is_empty() || exponent[1..].parse::<i16>().is_ok());
        if whole.is_empty() {
            whole.push('0');
        }
        (is_grouped && is_number).then_some(Self {
            sign,
            whole,
            fraction,
            exponent,
            separator,
            mark,
        })
    }
}

fn is_first_group(digits: &str) -> bool {
    (1..=3).contains(&digits.len()) && !digits.starts_with('0')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(cells: &[&str]) -> Result<String, NumberError> {
        let mut numbers = Numbers::default();
        for cell in cells {
            numbers.survey(cell);
        }
        let plain: Result<Vec<_>, _> = cells.iter().map(|cell| numbers.rewrite(cell)).collect();
        let plain = plain?.join(" ");
        numbers.finish().map(|()| plain)
    }

    #[test]
    fn reads_every_number_that_has_one_meaning() {
        for (cells, plain) in [
            (&["1,234,567"][..], "1234567"),
            (&["1.234.567"], "1234567"),
            (&["12,34,567.8"], "1234567.8"),
            (&["1 234,56"], "1234.56"),
            (&["\u{a0}1\u{a0}234,567\u{a0}"], "1234.567"),
            (&["−1\u{202f}234\u{202f}567"], "-1234567"),
            (&["1'234.5"], "1234.5"),
            (&["1.0E-30", "+.5", "7."], "1.0E-30 0.5 7"),
            (&["1,234E+05"], "1.234E+05"),
            (&["1.234"], "1.234"),
            (&["1,234", "0,5"], "1.234 0.5"),
            (&["1,234", "1,234,567", "0.5"], "1234 1234567 0.5"),
            (&["1.234", "1.234,5"], "1234 1234.5"),
        ] {
            assert_eq!(read(cells).as_deref(), Ok(plain), "{cells:?}");
        }
    }

    #[test]
    fn names_why_a_cell_is_no_number() {
        for cell in [
            "",
            "-",
            ".",
            "1e",
            "1.2.3",
            "1,23,4",
            "12 34",
            "0,123,456",
            "1 234.567,8",
            "5 €",
        ] {
            assert_eq!(read(&[cell]), Err(NumberError::Invalid(cell.to_owned())));
        }
        assert!(matches!(read(&["1,234"]), Err(NumberError::Ambiguous(_))));
        for cells in [["1.234", "0,5"], ["1,234,567", "0,5"]] {
            assert!(matches!(read(&cells), Err(NumberError::DifferentMarks(..))));
        }
    }
}
