//! What all lists share: reading the query, paging through the store, and downloads.

use crate::caller::Caller;
use crate::failure::Failure;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_dashboard_api::list::{ITEMS_PER_PAGE, ITEMS_PER_PAGE_MAX, ListQuery, Page};
use picket_store::{PageKey, PageQuery, RecordPage};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A list stops asking the store for more after this time, and returns a short page.
pub const LIST_TIME: Duration = Duration::from_millis(80);
/// The same for a search, which must put each record into words, and for a workload's history.
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// The same for exports, previews and verifications.
pub const LONG_TIME: Duration = Duration::from_secs(25);
const EXPORTED_RECORDS_MAX: u32 = 20_000;
const FILTER_BYTES_MAX: usize = 256;

/// Converts everything but `state`, `severity`, `kind` and `after`, which differ between lists.
pub fn to_filters(caller: &Caller, list: &ListQuery) -> Result<PageQuery, Failure> {
    let texts = [
        &list.q,
        &list.cluster,
        &list.namespace,
        &list.state,
        &list.kind,
    ];
    if texts.iter().any(|text| text.len() > FILTER_BYTES_MAX) {
        let message = format!("A search or filter can have at most {FILTER_BYTES_MAX} bytes.");
        return Err(Failure::bad_request(message));
    }
    let agent = Some(&list.agent).filter(|name| !name.is_empty());
    let agent = agent.map(|name| name.parse::<AgentKind>()).transpose();
    let max = list
        .limit
        .unwrap_or(ITEMS_PER_PAGE)
        .clamp(1, ITEMS_PER_PAGE_MAX);
    Ok(PageQuery {
        cluster: list.cluster.clone(),
        namespace: list.namespace.clone(),
        agent: agent.map_err(|error| Failure::bad_request(format!("{error}.")))?,
        search: list.q.trim().to_owned(),
        since: Timestamp(list.since_ms.unwrap_or(0).max(0)),
        ..PageQuery::new(caller.access.clone(), max)
    })
}

/// Like [`to_filters`], for a list that is ordered by time.
pub fn to_query(caller: &Caller, list: &ListQuery) -> Result<PageQuery, Failure> {
    let key = list.after.split_once('.');
    let after = key.and_then(|(at, id)| Some((Timestamp(at.parse().ok()?), id.to_owned())));
    if after.is_none() && !list.after.is_empty() {
        return Err(unknown_page());
    }
    Ok(PageQuery {
        after,
        ..to_filters(caller, list)?
    })
}

fn unknown_page() -> Failure {
    Failure::bad_request("`after` names no page. Open the list from its beginning.")
}

pub fn unknown_value(name: &str, allowed: &str) -> Failure {
    Failure::bad_request(format!("`{name}` must be {allowed}."))
}

/// A kind of record that the store lists.
pub struct StoredList<T>(pub fn(&Caller, PageQuery) -> PageCall<'_, T>);

type PageCall<'a, T> = BoxFuture<'a, Result<RecordPage<T>, Failure>>;

impl<T> StoredList<T> {
    /// Asks the store until `query.max` records are found, the list ends, or `time` is over.
    pub async fn read(
        self,
        caller: &Caller,
        mut query: PageQuery,
        time: Duration,
    ) -> Result<RecordPage<T>, Failure> {
        let (started, mut items) = (Instant::now(), Vec::new());
        let time = if query.search.is_empty() && query.workload.is_none() {
            time
        } else {
            time.max(SEARCH_TIME)
        };
        loop {
            let page = self.0(caller, query.clone()).await?;
            query.max = query.max.saturating_sub(page.items.len() as u32);
            items.extend(page.items);
            if page.next.is_none() || query.max == 0 || started.elapsed() >= time {
                return Ok(RecordPage {
                    items,
                    next: page.next,
                });
            }
            query.after = page.next;
        }
    }

    /// Asks the store for one page, and searches the `words` that people see of each record, which
    /// the store does not have.
    pub async fn page_by_words(
        self,
        caller: &Caller,
        query: PageQuery,
        words: impl Fn(&T) -> String + Send,
    ) -> Result<RecordPage<T>, Failure> {
        if query.search.is_empty() {
            return self.0(caller, query).await;
        }
        let mut all = PageQuery {
            search: String::new(),
            max: ITEMS_PER_PAGE_MAX,
            ..query.clone()
        };
        loop {
            let mut page = self.0(caller, all.clone()).await?;
            let (mut position, mut matches) = (0, Vec::new());
            page.items.retain(|item| {
                let is_match = query.is_mentioned_in(&words(item));
                matches.extend(is_match.then_some(position));
                position += 1;
                is_match
            });
            // Only the store knows where a page continues, so it must end before the first match
            // that does not fit.
            match matches.get(query.max as usize) {
                Some(&surplus) if surplus < all.max => all.max = surplus,
                _ => return Ok(page),
            }
        }
    }

    /// Reads one page. If the store is down, the page is empty and the text says why.
    pub async fn read_or_explain(
        self,
        caller: &Caller,
        query: &PageQuery,
    ) -> (RecordPage<T>, String) {
        match self.read(caller, query.clone(), LIST_TIME).await {
            Ok(page) => (page, String::new()),
            Err(failure) => {
                let (items, next) = (Vec::new(), None);
                (RecordPage { items, next }, failure.message)
            }
        }
    }

    /// Reads every selected record, or refuses. A file that is cut off would look complete.
    pub async fn read_for_export(
        self,
        caller: &Caller,
        query: PageQuery,
    ) -> Result<Vec<T>, Failure> {
        let _turn = caller.take_turn().await?;
        let query = PageQuery {
            after: None,
            max: EXPORTED_RECORDS_MAX,
            ..query
        };
        let page = self.read(caller, query, LONG_TIME).await?;
        if page.next.is_some() {
            let message = format!(
                "An export holds at most {EXPORTED_RECORDS_MAX} records and takes at most {} s. \
                 Choose a shorter period.",
                LONG_TIME.as_secs()
            );
            return Err(Failure::new(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
        Ok(page.items)
    }
}

/// Adds the selected records from the ledger or the bus to a stored page, because the store is up to
/// a second behind. They replace their stored versions.
pub fn merge_live<T>(
    stored: RecordPage<T>,
    live: Vec<T>,
    query: &PageQuery,
    key: impl Fn(&T) -> PageKey,
) -> RecordPage<T> {
    let RecordPage { items, mut next } = stored;
    let mut all: BTreeMap<_, _> = items.into_iter().map(|item| (key(&item), item)).collect();
    for item in live {
        let key = key(&item);
        let is_on_page = query.after.as_ref().is_none_or(|after| key < *after)
            && next.as_ref().is_none_or(|next| key >= *next);
        if is_on_page {
            all.insert(key, item);
        }
    }
    let max = query.max as usize;
    if all.len() > max {
        next = all.keys().rev().nth(max - 1).cloned();
    }
    let items = all.into_values().rev().take(max).collect();
    RecordPage { items, next }
}

pub fn to_page<T, U>(
    page: RecordPage<T>,
    notice: String,
    show: impl FnMut(T) -> Option<U>,
) -> Page<U> {
    Page {
        items: page.items.into_iter().filter_map(show).collect(),
        next: page.next.map(|(at, id)| format!("{}.{id}", at.0)),
        notice,
    }
}

/// Cuts a page from a list that is in memory. `after` is the number of items before it.
pub fn slice<T, U>(
    all: Vec<T>,
    after: &str,
    max: u32,
    show: impl FnMut(T) -> Option<U>,
) -> Result<Page<U>, Failure> {
    let skipped: usize = match after {
        "" => 0,
        number => number.parse().map_err(|_| unknown_page())?,
    };
    let end = skipped.saturating_add(max as usize);
    Ok(Page {
        next: (end < all.len()).then(|| end.to_string()),
        items: all
            .into_iter()
            .take(end)
            .skip(skipped)
            .filter_map(show)
            .collect(),
        notice: String::new(),
    })
}

pub const CSV: &str = "text/csv; charset=utf-8";

pub fn download(name: &str, kind: &str, content: String) -> Response {
    let headers = [
        (CONTENT_TYPE, kind.to_owned()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\""),
        ),
    ];
    (headers, content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::access::Bindings;
    use picket_core::ids::Principal;

    #[test]
    fn live_records_join_the_page_on_which_they_belong() {
        let key = |item: &(i64, &str)| (Timestamp(item.0), String::new());
        let query = PageQuery::new(Bindings::default().access_of(&Principal::Dashboard), 2);
        let stored = RecordPage {
            items: vec![(8, "stored"), (6, "stored")],
            next: Some(key(&(6, ""))),
        };
        let merged = merge_live(
            stored,
            vec![(9, "live"), (8, "live"), (1, "live")],
            &query,
            key,
        );
        assert_eq!(merged.items, [(9, "live"), (8, "live")]);
        assert_eq!(merged.next, Some(key(&(8, ""))));
    }
}
