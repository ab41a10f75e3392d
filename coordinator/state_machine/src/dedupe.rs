//! Keeps the first answer to each request, so that a retry gets the same answer. The number of
//! answers is limited. They are part of the state, so snapshots contain them.

use crate::bounds;
use crate::reply::Reply;
use crate::settings::Settings;
use picket_core::ids::{Principal, RequestId};
use picket_core::limits::{Violation, Wording};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A cached answer and its position among the cached answers of the same principal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct CachedReply {
    place: u64,
    /// `Arc` lets a snapshot share the reply without a deep copy.
    reply: Arc<Reply>,
}

/// The answers of one principal. Each principal has its own limit, so that a busy one cannot
/// displace the answers of others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct PrincipalReplies {
    by_request: BTreeMap<RequestId, CachedReply>,
    oldest_first: BTreeMap<u64, (Timestamp, RequestId)>,
    places: u64,
}

/// The first answer for each principal and request id.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplyCache {
    by_principal: BTreeMap<String, PrincipalReplies>,
    total: usize,
}

impl ReplyCache {
    pub(crate) fn find(&self, principal: &Principal, request: &RequestId) -> Option<&Reply> {
        self.by_principal
            .get(&principal.to_string())?
            .by_request
            .get(request)
            .map(|kept| &*kept.reply)
    }

    /// Makes room for one more answer. Without room the command is refused, because a retry of it
    /// could not be recognised.
    pub(crate) fn ensure_capacity(
        &mut self,
        principal: &Principal,
        now: Timestamp,
        settings: &Settings,
        wording: Wording,
    ) -> Result<(), Violation> {
        let (name, retention_ms) = (principal.to_string(), settings.request_retention_ms);
        let principals_full = |d: &Self| {
            !d.by_principal.contains_key(&name) && d.by_principal.len() >= settings.principals_max
        };
        if principals_full(self) || self.total >= settings.requests_total_max {
            self.prune(now, retention_ms);
        }
        if principals_full(self) {
            return Err(bounds::capacity_violation(wording.too_many_clients(
                self.by_principal.len(),
                settings.principals_max,
            )));
        }
        if self.total >= settings.requests_total_max {
            return Err(bounds::capacity_violation(
                wording.reply_cache_full(self.total, settings.requests_total_max),
            ));
        }
        let Some(answers) = self.by_principal.get_mut(&name) else {
            return Ok(());
        };
        self.total -= answers.prune(now, retention_ms);
        let have = answers.by_request.len();
        if have < settings.requests_max {
            return Ok(());
        }
        Err(bounds::capacity_violation(wording.client_reply_cache_full(
            have,
            principal,
            settings.requests_max,
        )))
    }

    pub(crate) fn insert(
        &mut self,
        principal: &Principal,
        request: &RequestId,
        reply: &Reply,
        now: Timestamp,
    ) {
        let answers = self.by_principal.entry(principal.to_string()).or_default();
        let place = answers.places;
        answers.places += 1;
        answers.by_request.insert(
            request.clone(),
            CachedReply {
                place,
                reply: Arc::new(reply.clone()),
            },
        );
        answers.oldest_first.insert(place, (now, request.clone()));
        self.total += 1;
    }

    /// Removes the cached answers that the client has acknowledged. It will not retry these
    /// requests.
    pub(crate) fn remove_acknowledged(&mut self, principal: &Principal, requests: &[RequestId]) {
        let Some(answers) = self.by_principal.get_mut(&principal.to_string()) else {
            return;
        };
        for request in requests {
            if let Some(kept) = answers.by_request.remove(request) {
                answers.oldest_first.remove(&kept.place);
                self.total -= 1;
            }
        }
    }

    /// Removes answers that are too old to be needed by a retry.
    pub(crate) fn prune(&mut self, now: Timestamp, retention_ms: i64) {
        for answers in self.by_principal.values_mut() {
            self.total -= answers.prune(now, retention_ms);
        }
        self.by_principal
            .retain(|_, answers| !answers.by_request.is_empty());
    }

    pub(crate) const fn len(&self) -> usize {
        self.total
    }
}

impl PrincipalReplies {
    fn prune(&mut self, now: Timestamp, retention_ms: i64) -> usize {
        let mut forgotten = 0;
        while self
            .oldest_first
            .first_key_value()
            .is_some_and(|(_, (at, _))| now.since_ms(*at) > retention_ms)
        {
            if let Some((_, (_, request))) = self.oldest_first.pop_first() {
                self.by_request.remove(&request);
                forgotten += 1;
            }
        }
        forgotten
    }
}
