//! What programs wrote is redacted before it reaches the bus.

use super::CLOCK_START;
use super::requests::{key_values, request_with_one_log, request_with_one_span, string_value};
use crate::{normalise_logs, normalise_traces};
use picket_core::signal::{LogRecord, Signal};

fn received(body: &str, attributes: &[(&str, &str)]) -> LogRecord {
    let mut request = request_with_one_log();
    let resource = request.resource_logs[0].resource.as_mut().unwrap();
    let command = [("process.command_line", "app --password hunter2")];
    resource.attributes.extend(key_values(&command));
    let sent = &mut request.resource_logs[0].scope_logs[0].log_records[0];
    sent.body = Some(string_value(body));
    sent.attributes = key_values(attributes);
    sent.severity_number = 0;
    let (mut batches, _) = normalise_logs(&request, &"east".into(), CLOCK_START);
    let Signal::Log(log) = batches.remove(0).signals.remove(0) else {
        panic!("expected a log record")
    };
    log
}

#[test]
fn log_records_are_redacted_in_the_gateway() {
    let uid = "2a142fae-bc61-4e43-9c2e-0a08aa9e899e";
    let attributes = [
        ("db.password", "hunter2"),
        ("exception.message", "no Customer(Kim hunter, 42)"),
        ("k8s.object.uid", uid),
    ];
    let cut_off = format!("{}app:hunter{}@tcp(db)", "a ".repeat(2040), "2".repeat(50));
    for body in [
        "login failed: password=hunter2 for hunter@example.com",
        "login failed: \x1b[1mpassword\x1b[0m=hunter2",
        &cut_off,
    ] {
        let log = received(body, &attributes);
        let text = serde_json::to_string(&log).unwrap();
        assert!(!text.contains("hunter"), "{text}");
        assert!(log.body.starts_with(&body[..12]), "{text}");
        assert_eq!(log.attributes.value("k8s.object.uid"), Some(uid));
    }
}

#[test]
fn a_structured_line_keeps_its_level_and_message() {
    for (level, message) in [("level", "msg"), ("levelname", "message"), ("lvl", "event")] {
        let body = format!(r#"{{"{level}":"error","user":"Kim","{message}":"out of stock"}}"#);
        let log = received(&body, &[]);
        assert!(
            picket_detection::measure::is_error_log(&log),
            "{}",
            log.body
        );
        assert!(log.body.contains("out of stock") && !log.body.contains("Kim"));
    }
}

#[test]
fn the_error_of_a_span_is_redacted_in_the_gateway() {
    let mut request = request_with_one_span();
    let status = &mut request.resource_spans[0].scope_spans[0].spans[0].status;
    status.as_mut().unwrap().message = "no postgres://app:hunter2@db".into();
    let (batches, _) = normalise_traces(&request, &"east".into(), CLOCK_START);
    let text = serde_json::to_string(&batches).unwrap();
    assert!(text.contains("@db") && !text.contains("hunter"), "{text}");
}
