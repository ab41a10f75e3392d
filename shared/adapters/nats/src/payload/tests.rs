use super::*;
use picket_adapters::conformance::gauge_batch;
use picket_core::ids::ServiceId;
use picket_core::signal::{
    LogRecord, MetricPoint, MetricValue, NetworkFlow, Resource, SecurityEvent, SharedAttributes,
    Signal, Span, SpanKind, Temporality,
};
use picket_core::time::Timestamp;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// Returns a signal of every kind. `number` is the source of their times and values.
fn every_signal(text: &str, mut number: impl FnMut() -> i64) -> Vec<Signal> {
    let attributes = SharedAttributes::from([("key".to_owned(), text.to_owned())]);
    let resource = Resource {
        service: ServiceId::new("east", "shop", text),
        pod: Some("pod".into()),
        node: Some("node".into()),
        version: (text.len() > 1).then_some(text.into()),
        attributes: attributes.clone(),
    };
    let (start, value) = (Timestamp(number()), number() as f64 / 3.0);
    let values = [
        MetricValue::Gauge { value },
        MetricValue::Sum {
            value,
            monotonic: true,
            temporality: Temporality::Delta,
            start,
        },
        MetricValue::Histogram {
            bounds: vec![value],
            counts: vec![1, number().cast_unsigned()],
            sum: 0.5,
            count: 3,
            temporality: Temporality::Cumulative,
            start,
        },
    ];
    let points = values.map(|value| {
        Signal::Metric(MetricPoint {
            resource: resource.clone(),
            name: "name".into(),
            unit: "s".into(),
            attributes: attributes.clone(),
            at: Timestamp(number()),
            value,
        })
    });
    let span = Span {
        resource: resource.clone(),
        trace_id: "trace".into(),
        span_id: "span".into(),
        parent_span_id: "parent".into(),
        name: text.into(),
        kind: SpanKind::Consumer,
        start,
        end: Timestamp(number()),
        error: true,
        peer_service: Some("peer".into()),
        attributes: attributes.clone(),
    };
    let log = LogRecord {
        resource: Resource::default(),
        at: Timestamp(number()),
        severity: 17,
        body: "body".into(),
        attributes,
    };
    let flow = NetworkFlow {
        at: start,
        ..NetworkFlow::default()
    };
    let event = SecurityEvent {
        resource,
        at: Timestamp(number()),
        rule: text.into(),
        priority: "Critical".into(),
        output: String::new(),
        fields: [].into(),
    };
    let mut signals = Vec::from(points);
    signals.extend([Signal::Span(span), Signal::Log(log)]);
    signals.extend([Signal::Flow(flow), Signal::Event(event)]);
    signals
}

fn batch_of(signals: Vec<Signal>) -> SignalBatch {
    SignalBatch {
        signals,
        ..gauge_batch("east", 1)
    }
}

fn random_batch(random: &mut StdRng) -> SignalBatch {
    let mut signals = Vec::new();
    for _ in 0..random.random_range(0..4) {
        let length = random.random_range(0..40);
        let letter = |_| ['a', '/', '"', '\0', 'é', '😀'][random.random_range(0..6)];
        let text: String = (0..length).map(letter).collect();
        signals.extend(every_signal(&text, || random.random()));
    }
    signals.retain(|_| random.random_bool(0.7));
    batch_of(signals)
}

fn round_trip(batch: &SignalBatch, form: TelemetryPayload) -> Result<SignalBatch, String> {
    let (encoding, payload) = encode(batch, form).unwrap();
    decode(&payload, Some(encoding))
}

/// Returns clones of the signals that are lent, even if the batch is then refused.
fn lent_signals(bytes: &[u8]) -> Vec<Signal> {
    let mut signals = Vec::new();
    _ = binary::lend(bytes, 1 << 20, &mut |signal| signals.push(signal.clone()));
    signals
}

#[test]
fn a_lent_point_keeps_nothing_of_the_previous_one() {
    let mut signals = every_signal("x", || 3);
    for (number, signal) in signals.iter_mut().enumerate() {
        if let Signal::Metric(point) = signal {
            let text = "x".repeat(2 - number);
            point.attributes = text.chars().map(|c| (c.into(), text.clone())).collect();
            point.name.clone_from(&text);
            point.unit = text;
        }
    }
    let bytes = binary::write(&batch_of(signals.clone())).unwrap();
    let mut expected = signals.iter();
    let mut compare = |signal: &Signal| assert_eq!(Some(signal), expected.next());
    binary::lend(&bytes, 1 << 20, &mut compare).unwrap();
    assert_eq!(expected.next(), None);
}

#[test]
fn every_form_gives_the_batch_back() {
    for seed in 0..50 {
        let batch = random_batch(&mut StdRng::seed_from_u64(seed));
        let plain = decode(&serde_json::to_vec(&batch).unwrap(), None);
        assert_eq!(plain.as_ref(), Ok(&batch), "seed {seed}");
        let lent = lent_signals(&binary::write(&batch).unwrap());
        assert_eq!(lent, batch.signals, "seed {seed}");
        for form in [TelemetryPayload::Binary, TelemetryPayload::Json] {
            assert_eq!(round_trip(&batch, form).as_ref(), Ok(&batch), "seed {seed}");
        }
    }
}

#[test]
fn stored_binary_form_is_read() {
    let stored =
        b"\x04east\x04shop\x00\x00\x05\x00\x04east\x04shop\x01x\x01\x03pod\x01\x04node\x00\x06\
        \x03key\x01x\x01\x04name\x01s\x06\x03key\x01x\x06\x00\x00\x00\x00\x00\x00\x00\xf0?\x01\
        \x04name\x01s\x06\x03key\x01x\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\xf0?\x01\x04\
        name\x01s\x06\x03key\x01x\x00\x02\x01\x00\x00\x00\x00\x00\x00\xf0?\x01\x00\x02\x01\x03\
        \x03\x00\x00\x00\x00\x00\x00\xe0?\x02\x05trace\x04span\x06parent\x01x\x03\x01\x01\x04p\
        eer\x06\x03key\x01x\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x03\x11\x06\x03key\x01x\
        \x04body\x00";
    let mut signals = every_signal("x", || 3);
    signals.truncate(5);
    assert_eq!(binary::read(stored, 1 << 20), Ok(batch_of(signals)));
}

#[test]
fn damaged_payload_gives_an_error_or_what_json_could_carry() {
    let mut random = StdRng::seed_from_u64(1);
    let mut accepted = 0;
    for _ in 0..100 {
        let whole = binary::write(&random_batch(&mut random)).unwrap();
        assert!(binary::read(&whole[..random.random_range(0..whole.len())], 1 << 20).is_err());
        for _ in 0..30 {
            let mut bytes = whole.clone();
            for _ in 0..random.random_range(1..4) {
                let choices = [0, b'/', 0x7f, 0xff, random.random()];
                bytes[random.random_range(0..whole.len())] = choices[random.random_range(0..5)];
            }
            let read = binary::read(&bytes, 1 << 20);
            let signals = read.as_ref().map_or(&[][..], |batch| &batch.signals);
            assert_eq!(lent_signals(&bytes), signals);
            if let Ok(batch) = read {
                assert_eq!(
                    decode(&serde_json::to_vec(&batch).unwrap(), None),
                    Ok(batch)
                );
                accepted += 1;
            }
        }
    }
    assert!((100..2_900).contains(&accepted), "{accepted}");
}

#[test]
fn refuses_what_is_too_large_or_invalid() {
    let refusal = |signals, form| round_trip(&batch_of(signals), form).unwrap_err();
    let large = || every_signal(&"x".repeat(1 << 20), || 1);
    assert!(refusal(large(), TelemetryPayload::Binary).contains("decompresses"));
    assert!(refusal(large(), TelemetryPayload::Json).contains("decompresses"));
    let Signal::Metric(mut point) = gauge_batch("east", 1).signals.remove(0) else {
        unreachable!("a gauge is a metric")
    };
    let repeated = |point: &MetricPoint, times| vec![Signal::Metric(point.clone()); times];
    assert!(refusal(repeated(&point, 70_000), TelemetryPayload::Binary).contains("expands"));
    point.resource.pod = Some("x".repeat(100_000));
    assert!(refusal(repeated(&point, 50), TelemetryPayload::Binary).contains("expands"));
    point.value = MetricValue::Gauge { value: f64::NAN };
    assert!(refusal(repeated(&point, 1), TelemetryPayload::Binary).contains("finite"));
    for encoding in [None, Some(GZIP), Some(BINARY)] {
        assert!(decode(b"{", encoding).is_err());
    }
    let unknown = decode(b"{", Some("picket-2")).unwrap_err();
    assert!(unknown.contains("`picket-2` is unknown"), "{unknown}");
}
