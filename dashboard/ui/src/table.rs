//! Tables. On a phone, each row becomes a card.

use crate::app::app;
use crate::remote::absence;
use crate::widgets::{block, link, nothing, span};
use leptos::prelude::*;

/// Further rows of a sortable table are shown on request.
const ROWS_SHOWN_MAX: usize = 50;

/// The content of a cell, with what orders it: first the number, then the text.
pub struct Cell {
    number: f64,
    text: String,
    view: AnyView,
}

/// The id of a row for the keyboard and for live updates, and its cells.
pub type Row = (String, Vec<Cell>);

pub fn by_text(text: &str, view: AnyView) -> Cell {
    let text = text.to_lowercase();
    Cell {
        number: 0.0,
        text,
        view,
    }
}

/// A column of numbers shows the highest first, and an unknown one last.
pub fn by_number(number: Option<f64>, view: AnyView) -> Cell {
    let number = number.map_or(f64::INFINITY, |number| -number);
    Cell {
        number,
        text: String::new(),
        view,
    }
}

pub fn text_cell(class: &'static str, text: &str) -> Cell {
    by_text(text, span(class, text))
}

/// Shows a dash for a number that is unknown.
pub fn number_cell(number: Option<f64>, write: &dyn Fn(f64) -> String) -> Cell {
    let view = number.map_or_else(
        || span("quiet", "–"),
        |number| span("nowrap", &write(number)),
    );
    by_number(number, view)
}

/// Shows a table, or `empty`.
pub fn table(headers: &[&str], rows: Vec<Vec<AnyView>>, empty: &str) -> AnyView {
    let head = headers
        .iter()
        .map(|header| table_header(span("", header), None));
    let body = rows
        .into_iter()
        .map(|cells| table_row(headers, String::new(), cells));
    frame(head.collect(), body.collect(), empty)
}

/// Shows a table that a click on a header sorts. The address holds the order, as `sort=Name`, or
/// `sort=-Name` for the reverse.
pub fn sortable(headers: &[&'static str], mut rows: Vec<Row>, empty: &str) -> AnyView {
    let address = app().address.get();
    let sort = address.get("sort");
    let name = sort.trim_start_matches('-');
    let (column, is_reversed) = (
        headers.iter().position(|header| *header == name),
        name != sort,
    );
    if let Some(column) = column {
        rows.sort_by(|(_, a), (_, b)| {
            let (a, b) = (&a[column], &b[column]);
            let order = a.number.total_cmp(&b.number).then(a.text.cmp(&b.text));
            if is_reversed { order.reverse() } else { order }
        });
    }
    let head = headers.iter().enumerate().map(|(index, &header)| {
        let is_numeric = rows.iter().any(|(_, cells)| cells[index].number != 0.0);
        let order = if is_numeric == is_reversed {
            "ascending"
        } else {
            "descending"
        };
        let next = if sort == header {
            format!("-{header}")
        } else {
            header.to_owned()
        };
        let href = address.clone().with("sort", &next).href();
        table_header(link("", &href, header), (header == name).then_some(order))
    });
    let (head, mut more) = (head.collect(), nothing());
    if !shows_all(rows.len()) {
        let href = address.clone().with("rows", "all").href();
        more = link("", &href, &format!("Show all {}", rows.len()));
        rows.truncate(ROWS_SHOWN_MAX);
    }
    let body = rows.into_iter().map(|(id, cells)| {
        table_row(
            headers,
            id,
            cells.into_iter().map(|cell| cell.view).collect(),
        )
    });
    block("stack", vec![frame(head, body.collect(), empty), more])
}

/// Returns true if [`sortable`] hides none of so many rows.
pub fn shows_all(rows: usize) -> bool {
    rows <= ROWS_SHOWN_MAX || !app().parameter("rows").is_empty()
}

fn frame(head: Vec<AnyView>, body: Vec<AnyView>, empty: &str) -> AnyView {
    if body.is_empty() {
        return absence(empty);
    }
    view! { <table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table> }.into_any()
}

fn table_header(content: AnyView, order: Option<&'static str>) -> AnyView {
    view! { <th scope="col" aria-sort=order>{content}</th> }.into_any()
}

fn table_row(headers: &[&str], id: String, cells: Vec<AnyView>) -> AnyView {
    let cells = headers.iter().copied().zip(cells);
    let cells = cells
        .map(|(header, cell)| view! { <td data-label=header.to_owned()>{cell}</td> }.into_any());
    view! { <tr tabindex="-1" data-row=id>{cells.collect::<Vec<AnyView>>()}</tr> }.into_any()
}
