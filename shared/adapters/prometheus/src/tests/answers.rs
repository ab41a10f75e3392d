//! Answers and errors of the query API.

use super::{EMPTY_RESPONSE, matrix_response, reply};
use crate::answer::Series;
use crate::server::Reply;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;

fn series_from_reply(reply: &Reply) -> PortResult<Vec<Series>> {
    crate::answer::series_from_reply(reply, true)
}

#[test]
fn only_missing_data_makes_an_answer_partial() {
    for (field, is_partial) in [
        (r#""warnings":["store 10.0.0.1 is down"]"#, true),
        (r#""isPartial":true"#, true),
        (r#""isPartial":false,"warnings":null"#, false),
        (
            r#""warnings":["PromQL warning: bucket label is missing"]"#,
            false,
        ),
    ] {
        let body = format!(r#"{{{field},"data":{{"result":[]}}}}"#);
        assert_eq!(
            series_from_reply(&reply(200, &body)).is_err(),
            is_partial,
            "{field}"
        );
    }
}

#[test]
fn vectors_and_matrices_become_series() {
    let vector = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{"pod":"db-0"},"value":[1797988295.431,"3"]}]}}"#;
    let labels = [("pod".to_owned(), "db-0".to_owned())].into();
    assert_eq!(
        series_from_reply(&reply(200, vector)),
        Ok(vec![Series {
            labels,
            points: vec![(Timestamp(1_797_988_295_431), 3.0)]
        }])
    );
    let got = series_from_reply(&reply(
        200,
        &matrix_response("", r#"[1797988350,"0.5"],[1797988380,"NaN"]"#),
    ))
    .unwrap();
    assert_eq!(got[0].points[0], (Timestamp(1_797_988_350_000), 0.5));
    assert!(got[0].points[1].1.is_nan());
    assert_eq!(series_from_reply(&reply(200, EMPTY_RESPONSE)), Ok(vec![]));
}

#[test]
fn ignores_native_histograms() {
    let sent = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"histogram":[1,{"count":"2","sum":"3"}]}]}}"#;
    assert!(
        series_from_reply(&reply(200, sent)).unwrap()[0]
            .points
            .is_empty()
    );
}

#[test]
fn classifies_errors() {
    let why = |status, body: &str| series_from_reply(&reply(status, body)).unwrap_err();
    let bad = r#"{"status":"error","errorType":"bad_data","error":"invalid parameter \"query\": unclosed left parenthesis"}"#;
    assert!(
        matches!(why(400, bad), PortError::Refused { why, .. } if why.contains("unclosed left parenthesis"))
    );
    let slow = r#"{"status":"error","errorType":"timeout","error":"query timed out in expression evaluation"}"#;
    assert!(matches!(why(503, slow), PortError::Timeout { .. }));
    assert!(matches!(why(503, ""), PortError::Unavailable { .. }));
    assert!(matches!(why(429, "busy"), PortError::Unavailable { .. }));
    assert!(
        matches!(why(401, "Unauthorized"), PortError::Refused { why, .. } if why.contains("prometheus_token_file"))
    );
    for (status, body) in [
        (404, "404 page not found"),
        (302, ""),
        (200, "<html>Sign in</html>"),
    ] {
        assert!(
            matches!(why(status, body), PortError::Refused { why, .. } if why.contains("prometheus_url")),
            "{status}"
        );
    }
}
