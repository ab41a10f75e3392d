//! The messages of etcd's v3 API that a lock needs. They are transcribed from `rpc.proto` and
//! `kv.proto`, so that the build does not need `protoc`.

/// `etcdserverpb.LeaseGrantRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantRequest {
    /// In seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// 0 lets etcd choose.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// `etcdserverpb.LeaseGrantResponse`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantResponse {
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// `etcdserverpb.LeaseRevokeRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseRevokeRequest {
    /// Revoking a lease also deletes its keys.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// A response whose fields are not needed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IgnoredResponse {}

/// `etcdserverpb.PutRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    /// The key expires with this lease.
    #[prost(int64, tag = "3")]
    pub lease: i64,
}

/// `etcdserverpb.DeleteRangeRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
}

/// `etcdserverpb.DeleteRangeResponse`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// Number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
}

/// The part of `etcdserverpb.Compare` that tests whether a key is absent (its create revision is
/// 0).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Compare {
    /// `EQUAL` is 0.
    #[prost(int32, tag = "1")]
    pub result: i32,
    /// `CREATE` is 1.
    #[prost(int32, tag = "2")]
    pub target: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub key: Vec<u8>,
    /// The value to compare with. As a `oneof`, it must be encoded even if it is 0.
    #[prost(oneof = "CompareWith", tags = "5")]
    pub with: Option<CompareWith>,
}

/// The union in `Compare`.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum CompareWith {
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
}

/// `etcdserverpb.RequestOp`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestOp {
    #[prost(oneof = "Operation", tags = "2")]
    pub operation: Option<Operation>,
}

/// The union in `RequestOp`.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Operation {
    #[prost(message, tag = "2")]
    Put(PutRequest),
}

/// `etcdserverpb.TxnRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnRequest {
    /// Conditions, which must all be true.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// Operations to run if the conditions are true.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
}

/// `etcdserverpb.TxnResponse`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// True if all conditions were true.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
}

/// `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseHeader {
    /// The member that responded.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
}

/// `etcdserverpb.StatusRequest`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatusRequest {}

/// `etcdserverpb.StatusResponse`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leader according to the responding member.
    #[prost(uint64, tag = "4")]
    pub leader: u64,
}
