//! The report of a period, which the store computes, and its downloads.

use super::lists;
use crate::caller::Caller;
use crate::failure::{Failure, Reply};
use axum::Json;
use axum::extract::Query;
use axum::http::header::HOST;
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use picket_core::config::Span;
use picket_core::time::Timestamp;
use picket_dashboard_api::report::{Cell, ReportPage, ReportRequest, Table};
use picket_store::{Report, ReportQuery, ReportTable, StoreClient as _, find_time_zone};

/// Each figure's link repeats the filters.
const FILTER_BYTES_MAX: usize = 2048;

async fn read(caller: &Caller, request: &ReportRequest) -> Result<Report, Failure> {
    if request.cluster.len() + request.namespace.len() > FILTER_BYTES_MAX {
        let message = format!("The filters can have at most {FILTER_BYTES_MAX} bytes.");
        return Err(Failure::bad_request(message));
    }
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    let bad = |why: String| Failure::bad_request(format!("{why}."));
    let since = or(&request.since, "7d").parse::<Span>().map_err(bad)?;
    let time_zone = or(&request.zone, "UTC");
    find_time_zone(&time_zone).map_err(bad)?;
    let names = request.namespace.split([',', ' ']);
    let query = ReportQuery {
        access: caller.access.clone(),
        cluster: request.cluster.clone(),
        namespaces: names
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect(),
        since,
        until: request.until.map(Timestamp),
        time_zone,
        figure: request.figure.clone(),
        after: request.after,
    };
    let _turn = caller.take_turn().await?;
    caller.report(Box::new(query)).await
}

fn cell(text: &str, link: &str) -> Cell {
    Cell {
        text: text.to_owned(),
        link: link.to_owned(),
        at_ms: None,
    }
}

fn to_table(table: ReportTable<'_>) -> Table {
    let mut rows = Vec::new();
    for (name, figures) in table.rows {
        let mut cells = vec![cell(name, "")];
        cells.extend(figures.iter().map(|it| cell(&it.text(), &it.link)));
        rows.push(cells);
    }
    Table {
        title: table.title.to_owned(),
        headers: table.headers.into_iter().map(str::to_owned).collect(),
        rows,
    }
}

pub async fn show(caller: Caller, Query(request): Query<ReportRequest>) -> Reply<ReportPage> {
    let report = read(&caller, &request).await?;
    let (tables, next) = match &report.records {
        Some(records) => {
            let rows = records.items.iter().map(|record| {
                let time = Cell {
                    at_ms: Some(record.at.0),
                    ..Cell::default()
                };
                vec![
                    time,
                    cell(&record.subject, ""),
                    cell(&record.text, &record.link),
                ]
            });
            let table = Table {
                title: records.title.clone(),
                headers: ["Time", "Subject", "Record"].map(str::to_owned).into(),
                rows: rows.collect(),
            };
            (vec![table], records.next)
        }
        None if !request.figure.is_empty() => return Err(Failure::not_found("figure")),
        None => (report.tables().into_iter().map(to_table).collect(), None),
    };
    Ok(Json(ReportPage {
        description: report.description,
        gaps: report.gaps,
        tables,
        next: next.map(|after| after.to_string()).unwrap_or_default(),
    }))
}

/// The links begin with `base` only if that is this dashboard, and are paths otherwise.
async fn read_for_download(
    caller: &Caller,
    headers: &HeaderMap,
    mut request: ReportRequest,
) -> Result<Report, Failure> {
    request.figure.clear();
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.~:/[]".contains(c);
    let is_own = request.base.chars().all(is_plain)
        && request.base.parse::<Uri>().is_ok_and(|base| {
            matches!(base.scheme_str(), Some("http" | "https"))
                && base.authority().map(|it| it.as_str()) == host
        });
    let base = if is_own { request.base.as_str() } else { "" };
    Ok(read(caller, &request)
        .await?
        .linked_to(base.trim_end_matches('/')))
}

pub async fn markdown(
    caller: Caller,
    headers: HeaderMap,
    Query(request): Query<ReportRequest>,
) -> Result<Response, Failure> {
    let text = read_for_download(&caller, &headers, request)
        .await?
        .to_markdown();
    Ok(lists::download(
        "picket-report.md",
        "text/markdown; charset=utf-8",
        text,
    ))
}

pub async fn csv(
    caller: Caller,
    headers: HeaderMap,
    Query(request): Query<ReportRequest>,
) -> Result<Response, Failure> {
    let text = read_for_download(&caller, &headers, request)
        .await?
        .to_csv();
    Ok(lists::download("picket-report.csv", lists::CSV, text))
}

pub async fn json(
    caller: Caller,
    headers: HeaderMap,
    Query(request): Query<ReportRequest>,
) -> Result<Response, Failure> {
    let report = read_for_download(&caller, &headers, request).await?;
    let text = serde_json::to_string_pretty(&report).unwrap_or_default();
    Ok(lists::download(
        "picket-report.json",
        "application/json",
        text,
    ))
}
