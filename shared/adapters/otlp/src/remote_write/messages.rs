//! The protobuf messages of remote write, reduced to the fields that the gateway reads. Only
//! tests build whole requests; the gateway reads them in place.

use prost::{Message, Oneof};

/// `prometheus.WriteRequest`, the message of version 1.
#[cfg(test)]
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    pub timeseries: Vec<TimeSeries>,
    /// The series of a version 2 request that was sent with the content type of version 1.
    #[prost(bytes = "vec", repeated, tag = "5")]
    pub of_version_2: Vec<Vec<u8>>,
}

#[cfg(test)]
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    pub histograms: Vec<NativeHistogram>,
}

#[cfg(test)]
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Label {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// `io.prometheus.write.v2.Request`, the message of version 2.
#[cfg(test)]
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    /// The request's string table. Labels refer to its entries by index.
    #[prost(string, repeated, tag = "4")]
    pub symbols: Vec<String>,
    #[prost(message, repeated, tag = "5")]
    pub timeseries: Vec<SymbolSeries>,
}

#[cfg(test)]
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SymbolSeries {
    /// Alternating indexes of label names and values in `symbols`.
    #[prost(uint32, repeated, tag = "1")]
    pub labels_refs: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    pub histograms: Vec<NativeHistogram>,
}

#[derive(Copy, Clone, PartialEq, Message)]
pub(crate) struct Sample {
    #[prost(double, tag = "1")]
    pub value: f64,
    /// Unix time in milliseconds.
    #[prost(int64, tag = "2")]
    pub timestamp: i64,
}

/// A Prometheus native histogram. Both protocol versions use the same fields.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct NativeHistogram {
    #[prost(oneof = "Count", tags = "1, 2")]
    pub count: Option<Count>,
    #[prost(double, tag = "3")]
    pub sum: f64,
    /// Resolution: each power of two is divided into 2^schema buckets. The special value -53 means
    /// that `custom_values` holds the bucket bounds.
    #[prost(sint32, tag = "4")]
    pub schema: i32,
    #[prost(oneof = "ZeroCount", tags = "6, 7")]
    pub zero_count: Option<ZeroCount>,
    /// The counts of negative observations, either as deltas between buckets or as absolute
    /// numbers.
    #[prost(sint64, repeated, tag = "9")]
    pub negative_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "10")]
    pub negative_counts: Vec<f64>,
    #[prost(message, repeated, tag = "11")]
    pub positive_spans: Vec<BucketSpan>,
    #[prost(sint64, repeated, tag = "12")]
    pub positive_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "13")]
    pub positive_counts: Vec<f64>,
    /// Unix time in milliseconds.
    #[prost(int64, tag = "15")]
    pub timestamp: i64,
    #[prost(double, repeated, tag = "16")]
    pub custom_values: Vec<f64>,
}

#[derive(Copy, Clone, PartialEq, Oneof)]
pub(crate) enum Count {
    #[prost(uint64, tag = "1")]
    Whole(u64),
    #[prost(double, tag = "2")]
    Float(f64),
}

#[derive(Copy, Clone, PartialEq, Oneof)]
pub(crate) enum ZeroCount {
    #[prost(uint64, tag = "6")]
    Whole(u64),
    #[prost(double, tag = "7")]
    Float(f64),
}

/// A run of consecutive buckets in a native histogram.
#[derive(Copy, Clone, PartialEq, Eq, Message)]
pub(crate) struct BucketSpan {
    /// Number of buckets left out since the previous span. For the first span, the index of its
    /// first bucket.
    #[prost(sint32, tag = "1")]
    pub offset: i32,
    #[prost(uint32, tag = "2")]
    pub length: u32,
}
