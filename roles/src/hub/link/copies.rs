//! Copies of the telemetry that a joined cluster has just sent, which spare its observer reading it
//! back over the link. A batch is found by its content, so a copy can be missing but never wrong.

use super::wire::{BatchKey, batch_key};
use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::routing::post;
use std::collections::{HashMap, HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const AGE_MAX: Duration = Duration::from_secs(30);
const BYTES_MAX: usize = 8 << 20;
/// Enough for the keys of the largest pull.
const REQUEST_BYTES_MAX: usize = 8 << 10;
/// The observer's other work waits for this, and the hub has the batches too.
const TIMEOUT: Duration = Duration::from_secs(1);
const GATEWAYS_MAX: usize = 64;

/// Batches in their binary form.
pub(super) type Found = HashMap<BatchKey, Vec<u8>>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The newest batches of this process. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Copies(Arc<Mutex<Kept>>);

#[derive(Default)]
struct Kept {
    batches: VecDeque<(Instant, BatchKey, Vec<u8>)>,
    bytes: usize,
}

impl std::fmt::Debug for Copies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Copies").finish_non_exhaustive()
    }
}

impl Copies {
    pub fn keep(&self, binary: Vec<u8>, now: Instant) {
        let key = batch_key(&binary);
        let kept = &mut *lock(&self.0);
        kept.bytes += binary.len();
        kept.batches.push_back((now, key, binary));
        while let Some((at, _, oldest)) = kept.batches.front()
            && (kept.bytes > BYTES_MAX || now.saturating_duration_since(*at) > AGE_MAX)
        {
            kept.bytes -= oldest.len();
            kept.batches.pop_front();
        }
    }

    /// Returns the batches that are here, and removes their keys from `missing`.
    pub fn find(&self, missing: &mut HashSet<BatchKey>) -> Found {
        let kept = lock(&self.0);
        let found = kept
            .batches
            .iter()
            .filter(|(_, key, _)| missing.remove(key));
        found
            .map(|(_, key, binary)| (*key, binary.clone()))
            .collect()
    }

    /// Answers a list of keys with a list of batches, both in postcard's encoding.
    pub fn into_router(self) -> Router {
        let answer = move |body: Bytes| {
            let reply = postcard::from_bytes(&body).ok().and_then(|mut keys| {
                postcard::to_vec(&Vec::from_iter(self.find(&mut keys).into_values())).ok()
            });
            std::future::ready(reply.ok_or(StatusCode::BAD_REQUEST))
        };
        Router::new()
            .route("/", post(answer))
            .layer(DefaultBodyLimit::max(REQUEST_BYTES_MAX))
    }
}

/// The replicas of the cluster's gateway.
#[derive(Debug)]
pub(super) struct Gateways {
    http: reqwest::Client,
    name: String,
    /// Kept while all of them answer and no batch is missing, which spares most lookups.
    addresses: Mutex<Vec<SocketAddr>>,
}

impl Gateways {
    pub fn new(http: reqwest::Client, name: &str) -> Self {
        Self {
            http,
            name: name.to_owned(),
            addresses: Mutex::default(),
        }
    }

    /// Same as [`Copies::find`], in all gateways.
    pub async fn find(&self, missing: &mut HashSet<BatchKey>) -> Found {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let mut addresses = std::mem::take(&mut *lock(&self.addresses));
        if addresses.is_empty() {
            let lookup = picket_dns::resolve_address(&self.name);
            if let Ok(Ok(all)) = tokio::time::timeout_at(deadline, lookup).await {
                addresses.extend(all.into_iter().take(GATEWAYS_MAX));
            }
        }
        let keys = postcard::to_vec(&*missing).expect("serialization cannot fail");
        let mut asking = Vec::new();
        for address in &addresses {
            asking.push(tokio::time::timeout_at(
                deadline,
                self.ask(*address, keys.clone()),
            ));
        }
        let (mut found, mut have_all_answered) = (Found::new(), true);
        for answer in futures::future::join_all(asking).await {
            let Ok(Some(batches)) = answer else {
                have_all_answered = false;
                continue;
            };
            let keyed = batches.into_iter().map(|one| (batch_key(&one), one));
            found.extend(keyed.filter(|(key, _)| missing.remove(key)));
        }
        if have_all_answered && missing.is_empty() {
            *lock(&self.addresses) = addresses;
        }
        found
    }

    async fn ask(&self, address: SocketAddr, keys: Vec<u8>) -> Option<Vec<Vec<u8>>> {
        let request = self.http.post(format!("http://{address}/")).body(keys);
        match picket_http::send(request, 2 * BYTES_MAX).await {
            Ok(answer) => postcard::from_bytes(&answer.body).ok(),
            Err(error) => {
                let why = picket_http::describe_error(error);
                tracing::debug!(%address, why, "cannot read copies from a gateway");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_what_is_new_and_fits() {
        let (copies, start) = (Copies::default(), Instant::now());
        let batches = [vec![0], vec![1], vec![2], vec![3; BYTES_MAX - 1]];
        let mut counts = Vec::new();
        for (batch, seconds) in batches.iter().zip([0, 20, 40, 40]) {
            copies.keep(batch.clone(), start + Duration::from_secs(seconds));
            counts.push(lock(&copies.0).batches.len());
        }
        assert_eq!(counts, [1, 2, 2, 2]);
        let mut missing = [batch_key(&[1]), batch_key(&[2])].into();
        assert_eq!(
            Vec::from_iter(copies.find(&mut missing).into_values()),
            [[2]]
        );
        assert_eq!(missing, [batch_key(&[1])].into());
    }
}
