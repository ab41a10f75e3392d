//! Arranges the figures in tables, and writes them as Markdown and CSV.

use super::{Figure, Report};
use crate::shadow::quote_csv_cell;
use picket_core::time::{Timestamp, format_duration_ms};
use picket_core::visible;

/// The name and title of each section, and what its rows are if they have several figures.
const SECTIONS: [(&str, &str, Option<&str>); 7] = [
    ("pages", "Pages", None),
    ("receivers", "Pages by receiver", Some("Receiver")),
    ("workloads", "Noisiest workloads", Some("Workload")),
    ("incidents", "Incidents", None),
    ("repairs", "Repairs", None),
    ("savings", "Savings", None),
    ("risks", "Risks", None),
];

pub struct ReportTable<'a> {
    pub title: &'static str,
    /// Empty if each row is one figure under its own title.
    pub headers: Vec<&'a str>,
    pub rows: Vec<(&'a str, Vec<&'a Figure>)>,
}

impl Figure {
    /// Returns the value with its unit.
    #[must_use]
    pub fn text(&self) -> String {
        match self.value {
            None => "–".to_owned(),
            Some(value) if self.name.ends_with("_s") => format_duration_ms((value * 1000.0) as i64),
            Some(value) if self.name.ends_with("_monthly") => format!("{value:.2} {}", self.of),
            Some(value) => value.to_string(),
        }
    }

    /// Returns the title of the list of its records.
    pub(super) fn heading(&self) -> String {
        let place = match SECTIONS.iter().find(|section| section.0 == self.section) {
            Some((_, title, None)) => *title,
            _ => self.of.as_str(),
        };
        if place == self.title {
            format!("{place}: {}", self.text())
        } else {
            format!("{place} · {}: {}", self.title, self.text())
        }
    }
}

impl Report {
    /// Puts the dashboard's address before each link.
    #[must_use]
    pub fn linked_to(mut self, dashboard_url: &str) -> Self {
        for figure in &mut self.figures {
            figure.link.insert_str(0, dashboard_url);
        }
        self
    }

    /// Returns the sections that have figures.
    #[must_use]
    pub fn tables(&self) -> Vec<ReportTable<'_>> {
        let mut tables = Vec::new();
        for (name, title, row_name) in SECTIONS {
            let figures = Vec::from_iter(self.figures.iter().filter(|it| it.section == name));
            let (mut headers, mut rows) = (Vec::new(), Vec::new());
            for row in figures.chunk_by(|a, b| row_name.is_some() && a.of == b.of) {
                let first: &Figure = row[0];
                if let Some(row_name) = row_name {
                    headers = vec![row_name];
                    headers.extend(row.iter().map(|&figure| figure.title.as_str()));
                    rows.push((first.of.as_str(), row.to_vec()));
                } else {
                    rows.push((first.title.as_str(), row.to_vec()));
                }
            }
            if !rows.is_empty() {
                tables.push(ReportTable {
                    title,
                    headers,
                    rows,
                });
            }
        }
        tables
    }

    /// The addresses stand at the end, so that the tables are readable in a terminal too.
    #[must_use]
    pub fn to_markdown(&self) -> String {
        let mut text = format!("# Picket report\n\n{}\n", escape(&self.description));
        for gap in &self.gaps {
            text += &format!("\n**Incomplete:** {}\n", escape(gap));
        }
        let mut links = Vec::new();
        for table in self.tables() {
            let mut lines = vec![match table.headers[..] {
                [] => vec!["Figure".to_owned(), "Value".to_owned()],
                _ => table.headers.iter().map(|header| escape(header)).collect(),
            }];
            for (name, figures) in table.rows {
                let mut cells = vec![escape(name)];
                for figure in figures {
                    let value = escape(&figure.text());
                    cells.push(if figure.value.is_some_and(|value| value > 0.0) {
                        links.push(format!("[r{}]: <{}>\n", links.len() + 1, figure.link));
                        format!("[{value}][r{}]", links.len())
                    } else {
                        value
                    });
                }
                lines.push(cells);
            }
            text += &format!("\n## {}\n\n{}", table.title, markdown_table(lines));
        }
        if !links.is_empty() {
            text.push('\n');
        }
        text + &links.concat()
    }

    #[must_use]
    pub fn to_csv(&self) -> String {
        let line = |cells: [&str; 5]| cells.map(quote_csv_cell).join(",") + "\r\n";
        let mut text = line(["section", "of", "name", "value", "link"]);
        for (name, ms) in [("from", self.from_ms), ("until", self.until_ms)] {
            text += &line(["period", "", name, &Timestamp(ms).to_rfc3339(), ""]);
        }
        text += &line(["period", "", "description", &self.description, ""]);
        for gap in &self.gaps {
            text += &line(["period", "", "gap", gap, ""]);
        }
        for it in &self.figures {
            let value = it.value.map(|value| value.to_string()).unwrap_or_default();
            text += &line([&it.section, &it.of, &it.name, &value, &it.link]);
        }
        text
    }
}

/// The first line is the header.
fn markdown_table(mut lines: Vec<Vec<String>>) -> String {
    let width = |column: usize| {
        let cells = lines.iter().filter_map(|cells| cells.get(column));
        cells.map(|cell| cell.chars().count()).fold(3, usize::max)
    };
    // A wider cell is not aligned. It would pad all others, and a name can have any length.
    let widths = Vec::from_iter((0..lines[0].len()).map(|column| width(column).min(80)));
    lines.insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
    let line = |cells: &Vec<String>| {
        let cells = cells.iter().zip(&widths);
        String::from_iter(cells.map(|(cell, &width)| format!("| {cell:width$} "))) + "|\n"
    };
    lines.iter().map(line).collect()
}

/// Keeps a text in its cell, and from becoming markup, HTML, a link or a mention.
fn escape(text: &str) -> String {
    let text = visible::line(text);
    let mut escaped = String::new();
    for (index, c) in text.char_indices() {
        let (before, rest) = text.split_at(index);
        let is_markup = match c {
            // Only one at the start of a word can begin an emphasis.
            '_' => !before.ends_with(char::is_alphanumeric),
            ':' => rest.starts_with("://"),
            '.' => before.ends_with(['w', 'W']),
            _ => "\\`*[]<>&#~|$@".contains(c),
        };
        if is_markup {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
