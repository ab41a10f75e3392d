//! Converts responses of the query API to series or to port errors.

use super::server::{Reply, SERVER_NAME};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The maximum number of series per response.
pub(super) const SERIES_MAX: usize = 100_000;
/// The maximum length of server text that is quoted in an error.
const ERROR_TEXT_BYTES_MAX: usize = 300;
/// What is unavailable if a server answers without the data of one of its stores.
pub(super) const PART_OF_DATA: &str = "a part of Prometheus's data";
/// What is unavailable if a server runs, but fails at a query.
const ONE_ANSWER: &str = "an answer of Prometheus";
/// What is refused if the address of a request is too long.
pub(super) const LONG_QUERY: &str = "a long query to Prometheus";

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    pub labels: BTreeMap<String, String>,
    /// The samples, oldest first. A value may be NaN.
    pub points: Vec<(Timestamp, f64)>,
}

impl Series {
    pub(super) fn first_time(&self) -> Option<Timestamp> {
        self.points.first().map(|(at, _)| *at)
    }

    /// Returns the value of a label, or an empty text.
    pub(super) fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }
}

/// Returns true if a smaller query may succeed. Servers word their limits freely, and some report
/// them as an internal error.
pub(super) fn is_too_much(error: &PortError) -> bool {
    match error {
        PortError::Unavailable { what, .. } => what == ONE_ANSWER,
        PortError::Refused { .. } => !error.is_missing_permission(),
        _ => matches!(error, PortError::Timeout { .. }),
    }
}

#[derive(Deserialize)]
struct SuccessBody<'a> {
    #[serde(borrow)]
    data: QueryData<'a>,
    /// Thanos names the stores that did not answer here.
    warnings: Option<Vec<String>>,
    /// VictoriaMetrics sets this for the same reason.
    #[serde(default, rename = "isPartial")]
    is_partial: bool,
}

impl SuccessBody<'_> {
    fn why_partial(&self) -> Option<&str> {
        let mut warnings = self.warnings.iter().flatten();
        // Remarks on the query itself say nothing about missing data.
        let warning = warnings.find(|text| !text.starts_with("PromQL "));
        let flagged = self.is_partial.then_some("the answer is marked as partial");
        warning.map(String::as_str).or(flagged)
    }
}

#[derive(Deserialize)]
struct QueryData<'a> {
    #[serde(borrow)]
    result: Vec<RawSeries<'a>>,
}

/// An element of a vector has `value`, and one of a matrix has `values`. Native histograms have
/// neither and yield no points.
#[derive(Deserialize)]
struct RawSeries<'a> {
    metric: BTreeMap<String, String>,
    #[serde(borrow)]
    value: Option<(f64, &'a str)>,
    #[serde(borrow, default)]
    values: Vec<(f64, &'a str)>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ErrorBody {
    error_type: String,
    /// A text, or an object with a `message` in the answers of Google's service.
    error: serde_json::Value,
}

pub(super) fn series_from_reply(reply: &Reply, must_be_whole: bool) -> PortResult<Vec<Series>> {
    if !(200..300).contains(&reply.status) {
        return Err(response_error(reply));
    }
    let answer: SuccessBody<'_> = serde_json::from_slice(&reply.body).map_err(|error| {
        refused_error(format!(
            "the response is not a query API result ({error}); check prometheus_url"
        ))
    })?;
    if answer.data.result.len() > SERIES_MAX {
        return Err(refused_error(format!(
            "the response has more than {SERIES_MAX} series"
        )));
    }
    if must_be_whole && let Some(why) = answer.why_partial() {
        return Err(PortError::Unavailable {
            what: PART_OF_DATA.to_owned(),
            why: truncate(why).to_owned(),
        });
    }
    answer.data.result.into_iter().map(parse_series).collect()
}

fn parse_series(sent: RawSeries<'_>) -> PortResult<Series> {
    let point = |(at_s, value): (f64, &str)| match value.parse::<f64>() {
        Ok(value) => Ok((Timestamp((at_s * 1_000.0).round() as i64), value)),
        Err(_) => Err(refused_error(format!(
            "`{}` in the response is not a number",
            truncate(value)
        ))),
    };
    let points = sent
        .value
        .into_iter()
        .chain(sent.values)
        .map(point)
        .collect::<PortResult<_>>()?;
    Ok(Series {
        labels: sent.metric,
        points,
    })
}

fn response_error(reply: &Reply) -> PortError {
    let body: ErrorBody = serde_json::from_slice(&reply.body).unwrap_or_default();
    let status = reply.status;
    match status {
        _ if body.error_type == "timeout" || status == 504 => PortError::Timeout {
            what: SERVER_NAME.to_owned(),
        },
        300..=399 => refused_error(format!(
            "the server responded with a redirect (status {status}), perhaps to a sign-in page; \
             check prometheus_url"
        )),
        401 | 403 => PortError::missing_permission(
            SERVER_NAME,
            format!(
                "the server rejected the credentials (status {status}); check prometheus_token_file, \
             and prometheus_headers if the server has tenants"
            ),
        ),
        404 | 405 => refused_error(format!(
            "there is no query API at this address (status {status}); check prometheus_url"
        )),
        414 | 431 => PortError::refused(LONG_QUERY, describe_failure(status, &body)),
        408 | 429 | 500..=599 => PortError::Unavailable {
            what: if status == 500 {
                ONE_ANSWER
            } else {
                SERVER_NAME
            }
            .to_owned(),
            why: describe_failure(status, &body),
        },
        _ => refused_error(describe_failure(status, &body)),
    }
}

fn describe_failure(status: u16, body: &ErrorBody) -> String {
    match body.error.as_str().or(body.error["message"].as_str()) {
        None | Some("") => format!("status {status}"),
        Some(text) => format!("status {status}, {}", truncate(text)),
    }
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(ERROR_TEXT_BYTES_MAX)]
}

fn refused_error(why: String) -> PortError {
    PortError::refused(SERVER_NAME, why)
}
