//! The binary form of a batch: a header and then items, each in postcard's encoding. A resource is
//! stated once for the signals that follow it, and attributes stay in their packed form.
//!
//! The stream stores this form. Changing the order of fields or variants needs a new encoding.

use picket_core::ids::ServiceId;
use picket_core::signal::{
    LogRecord, MetricPoint, MetricValue, PackedAttributes, Resource, Signal, SignalBatch,
    SignalKind, Span, SpanKind, Temporality,
};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::convert::Infallible;
use std::rc::Rc;

/// What a signal counts for without its item and its resource; it would be larger as JSON.
const SIGNAL_BYTES_MIN: usize = 64;
/// A sample with the labels of a Kubernetes cluster has about this size.
const SIGNAL_BYTES_USUAL: usize = 512;

#[derive(Serialize, Deserialize)]
struct Header<'a> {
    cluster: &'a str,
    namespace: &'a str,
    kind: SignalKind,
    replay: bool,
    signals: usize,
}

/// `at` is the time since the previous signal, and `start` the time since `at`.
#[derive(Serialize, Deserialize)]
enum Item<'a> {
    Resource {
        cluster: &'a str,
        namespace: &'a str,
        name: &'a str,
        pod: Option<&'a str>,
        node: Option<&'a str>,
        version: Option<&'a str>,
        attributes: &'a str,
    },
    Metric {
        name: &'a str,
        unit: &'a str,
        attributes: &'a str,
        at: i64,
        value: Value<'a>,
    },
    Span {
        trace_id: &'a str,
        span_id: &'a str,
        parent_span_id: &'a str,
        name: &'a str,
        kind: SpanKind,
        error: bool,
        peer_service: Option<&'a str>,
        attributes: &'a str,
        at: i64,
        start: i64,
    },
    Log {
        severity: u8,
        attributes: &'a str,
        body: &'a str,
        at: i64,
    },
    /// A flow or a security event, with its resource. These are few, and can gain fields this way.
    Json(Cow<'a, str>),
}

#[derive(Serialize, Deserialize)]
enum Value<'a> {
    Gauge(f64),
    Sum {
        monotonic: bool,
        temporality: Temporality,
        start: i64,
        value: f64,
    },
    Histogram {
        bounds: Cow<'a, [f64]>,
        temporality: Temporality,
        start: i64,
        counts: Cow<'a, [u64]>,
        count: u64,
        sum: f64,
    },
}

/// Lets postcard append to a buffer.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

fn append(bytes: &mut Vec<u8>, value: &impl Serialize) -> Result<(), String> {
    postcard::serialize_with_flavor(value, Appender(bytes)).map_err(|error| error.to_string())
}

fn take<'a, T: Deserialize<'a>>(rest: &mut &'a [u8]) -> Result<T, String> {
    let (value, after) = postcard::take_from_bytes(rest).map_err(|error| error.to_string())?;
    *rest = after;
    Ok(value)
}

pub(super) fn write(batch: &SignalBatch) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(batch.signals.len() * SIGNAL_BYTES_USUAL);
    let header = Header {
        cluster: batch.cluster.as_str(),
        namespace: &batch.namespace,
        kind: batch.kind,
        replay: batch.replay,
        signals: batch.signals.len(),
    };
    append(&mut bytes, &header)?;
    let (mut stated, mut previous) = (None, Timestamp(0));
    for signal in &batch.signals {
        let item = signal_item(signal, signal.at().0.wrapping_sub(previous.0))?;
        let resource = signal.resource();
        if !matches!(item, Item::Json(_)) && stated.replace(resource) != Some(resource) {
            append(&mut bytes, &resource_item(resource))?;
        }
        append(&mut bytes, &item)?;
        previous = signal.at();
    }
    Ok(bytes)
}

fn resource_item(resource: &Resource) -> Item<'_> {
    Item::Resource {
        cluster: resource.service.cluster.as_str(),
        namespace: &resource.service.namespace,
        name: &resource.service.name,
        pod: resource.pod.as_deref(),
        node: resource.node.as_deref(),
        version: resource.version.as_deref(),
        attributes: resource.attributes.packed(),
    }
}

fn signal_item(signal: &Signal, at: i64) -> Result<Item<'_>, String> {
    Ok(match signal {
        Signal::Metric(point) => Item::Metric {
            name: &point.name,
            unit: &point.unit,
            attributes: point.attributes.packed(),
            at,
            value: Value::of(&point.value, point.at),
        },
        Signal::Span(span) => Item::Span {
            trace_id: &span.trace_id,
            span_id: &span.span_id,
            parent_span_id: &span.parent_span_id,
            name: &span.name,
            kind: span.kind,
            error: span.error,
            peer_service: span.peer_service.as_deref(),
            attributes: span.attributes.packed(),
            at,
            start: span.start.0.wrapping_sub(span.end.0),
        },
        Signal::Log(log) => Item::Log {
            severity: log.severity,
            attributes: log.attributes.packed(),
            body: &log.body,
            at,
        },
        Signal::Flow(_) | Signal::Event(_) => {
            let json = serde_json::to_string(signal).map_err(|error| error.to_string())?;
            Item::Json(json.into())
        }
    })
}

pub(super) fn read(bytes: &[u8], bytes_max: usize) -> Result<SignalBatch, String> {
    let (header, signals) = parse(bytes, bytes_max)?;
    Ok(SignalBatch {
        cluster: header.cluster.into(),
        namespace: header.namespace.to_owned(),
        kind: header.kind,
        replay: header.replay,
        signals: signals.into_iter().map(Parsed::into_signal).collect(),
    })
}

/// Lends the signals of [`read`] to `each`. The points of a resource share one piece of memory.
pub(super) fn lend(
    bytes: &[u8],
    bytes_max: usize,
    each: &mut dyn FnMut(&Signal),
) -> Result<(), String> {
    let (mut lent, mut lent_resource) = (None, Rc::default());
    for parsed in parse(bytes, bytes_max)?.1 {
        match (parsed, &mut lent) {
            (Parsed::Other(signal), _) => {
                each(&signal);
                continue;
            }
            (Parsed::Point(point), Some(Signal::Metric(previous)))
                if Rc::ptr_eq(&point.resource, &lent_resource) =>
            {
                point.overwrite(previous);
            }
            (Parsed::Point(point), _) => {
                lent_resource = Rc::clone(&point.resource);
                lent = Some(Parsed::Point(point).into_signal());
            }
        }
        if let Some(signal) = &lent {
            each(signal);
        }
    }
    Ok(())
}

/// A valid signal. Points are by far the most, so their texts are not copied yet.
enum Parsed<'a> {
    Point(Point<'a>),
    Other(Box<Signal>),
}

struct Point<'a> {
    resource: Rc<Resource>,
    name: &'a str,
    unit: &'a str,
    attributes: PackedAttributes<'a>,
    at: Timestamp,
    value: MetricValue,
}

impl Parsed<'_> {
    fn at(&self) -> Timestamp {
        match self {
            Self::Point(point) => point.at,
            Self::Other(signal) => signal.at(),
        }
    }

    fn into_signal(self) -> Signal {
        match self {
            Self::Point(point) => Signal::Metric(MetricPoint {
                resource: Rc::unwrap_or_clone(point.resource),
                name: point.name.to_owned(),
                unit: point.unit.to_owned(),
                attributes: point.attributes.into(),
                at: point.at,
                value: point.value,
            }),
            Self::Other(signal) => *signal,
        }
    }
}

impl Point<'_> {
    /// Makes a point of the same resource equal to this one.
    fn overwrite(self, other: &mut MetricPoint) {
        self.name.clone_into(&mut other.name);
        self.unit.clone_into(&mut other.unit);
        other.attributes.assign(self.attributes);
        other.at = self.at;
        other.value = self.value;
    }
}

/// Refuses a batch that would have more than `bytes_max` if each signal repeated its resource.
fn parse(mut rest: &[u8], bytes_max: usize) -> Result<(Header<'_>, Vec<Parsed<'_>>), String> {
    let too_large = || format!("the batch expands to more than {bytes_max} bytes");
    let header: Header<'_> = take(&mut rest)?;
    let fixed = header.signals.saturating_mul(SIGNAL_BYTES_MIN);
    let mut room = bytes_max.checked_sub(fixed).ok_or_else(too_large)?;
    let mut signals = Vec::with_capacity(header.signals.min(rest.len()));
    let mut reader = Reader::default();
    while signals.len() < header.signals {
        let before = rest.len();
        let item = take(&mut rest)?;
        let Some((signal, bytes)) = reader.read(item, before - rest.len())? else {
            continue;
        };
        room = room.checked_sub(bytes).ok_or_else(too_large)?;
        reader.previous = signal.at();
        signals.push(signal);
    }
    if !rest.is_empty() {
        return Err("the batch has bytes after its last signal".to_owned());
    }
    Ok((header, signals))
}

/// What the items so far have stated for the next one.
#[derive(Default)]
struct Reader {
    resource: Rc<Resource>,
    resource_bytes: usize,
    previous: Timestamp,
}

impl Reader {
    /// Returns the signal of an item with `bytes`, and its size together with its resource.
    #[inline]
    fn read<'a>(
        &mut self,
        item: Item<'a>,
        bytes: usize,
    ) -> Result<Option<(Parsed<'a>, usize)>, String> {
        let signal = match item {
            Item::Resource {
                cluster,
                namespace,
                name,
                pod,
                node,
                version,
                attributes,
            } => {
                self.resource = Rc::new(Resource {
                    service: service_id(cluster, namespace, name)?,
                    pod: pod.map(str::to_owned),
                    node: node.map(str::to_owned),
                    version: version.map(str::to_owned),
                    attributes: unpack(attributes)?.into(),
                });
                self.resource_bytes = bytes;
                return Ok(None);
            }
            Item::Metric {
                name,
                unit,
                attributes,
                at,
                value,
            } => Parsed::Point(Point {
                resource: Rc::clone(&self.resource),
                name,
                unit,
                attributes: unpack(attributes)?,
                at: after(self.previous, at),
                value: value.into_metric_value(after(self.previous, at))?,
            }),
            Item::Span {
                trace_id,
                span_id,
                parent_span_id,
                name,
                kind,
                error,
                peer_service,
                attributes,
                at,
                start,
            } => Parsed::Other(Box::new(Signal::Span(Span {
                resource: Resource::clone(&self.resource),
                trace_id: trace_id.to_owned(),
                span_id: span_id.to_owned(),
                parent_span_id: parent_span_id.to_owned(),
                name: name.to_owned(),
                kind,
                start: after(after(self.previous, at), start),
                end: after(self.previous, at),
                error,
                peer_service: peer_service.map(str::to_owned),
                attributes: unpack(attributes)?.into(),
            }))),
            Item::Log {
                severity,
                attributes,
                body,
                at,
            } => Parsed::Other(Box::new(Signal::Log(LogRecord {
                resource: Resource::clone(&self.resource),
                at: after(self.previous, at),
                severity,
                body: body.to_owned(),
                attributes: unpack(attributes)?.into(),
            }))),
            Item::Json(json) => {
                let signal = serde_json::from_str(&json).map_err(|error| error.to_string())?;
                let signal = Parsed::Other(Box::new(signal));
                return Ok(Some((signal, bytes.saturating_sub(SIGNAL_BYTES_MIN))));
            }
        };
        Ok(Some((signal, bytes + self.resource_bytes)))
    }
}

const fn after(time: Timestamp, ms: i64) -> Timestamp {
    Timestamp(time.0.wrapping_add(ms))
}

fn unpack(packed: &str) -> Result<PackedAttributes<'_>, String> {
    PackedAttributes::new(packed).ok_or_else(|| "a set of attributes is invalid".to_owned())
}

/// Only the name of a service may have a slash. Other ids are read as their text is.
fn service_id(cluster: &str, namespace: &str, name: &str) -> Result<ServiceId, String> {
    let id = ServiceId::new(cluster, namespace, name);
    if cluster.bytes().chain(namespace.bytes()).any(|b| b == b'/') {
        return id.to_string().try_into();
    }
    Ok(id)
}

impl<'a> Value<'a> {
    fn of(value: &'a MetricValue, at: Timestamp) -> Self {
        match *value {
            MetricValue::Gauge { value } => Self::Gauge(value),
            MetricValue::Sum {
                value,
                monotonic,
                temporality,
                start,
            } => Self::Sum {
                monotonic,
                temporality,
                start: start.0.wrapping_sub(at.0),
                value,
            },
            MetricValue::Histogram {
                ref bounds,
                ref counts,
                sum,
                count,
                temporality,
                start,
            } => Self::Histogram {
                bounds: bounds.into(),
                temporality,
                start: start.0.wrapping_sub(at.0),
                counts: counts.into(),
                count,
                sum,
            },
        }
    }

    /// Refuses numbers that are not finite. JSON cannot carry them either, so no reader expects one.
    fn into_metric_value(self, at: Timestamp) -> Result<MetricValue, String> {
        Ok(match self {
            Self::Gauge(value) if value.is_finite() => MetricValue::Gauge { value },
            Self::Sum {
                monotonic,
                temporality,
                start,
                value,
            } if value.is_finite() => MetricValue::Sum {
                value,
                monotonic,
                temporality,
                start: after(at, start),
            },
            Self::Histogram {
                bounds,
                temporality,
                start,
                counts,
                count,
                sum,
            } if sum.is_finite() && bounds.iter().all(|bound| bound.is_finite()) => {
                MetricValue::Histogram {
                    bounds: bounds.into_owned(),
                    counts: counts.into_owned(),
                    sum,
                    count,
                    temporality,
                    start: after(at, start),
                }
            }
            _ => return Err("a value is not a finite number".to_owned()),
        })
    }
}
