//! The search across clusters and kinds of records. It asks the lists, so it finds what they find.

use super::clusters::{Nodes, services_seen};
use super::{entries, findings, incidents, lists};
use crate::caller::Caller;
use crate::failure::Reply;
use crate::wire::{Entry, Tone};
use axum::Json;
use axum::extract::Query;
use picket_dashboard_api::list::{ListQuery, Page};
use picket_dashboard_api::routes::encode;
use picket_dashboard_api::search::{Group, Hit};
use picket_dashboard_api::services::Node;
use picket_store::StoreClient as _;

/// Of each kind. Its own page has the rest.
const HITS_MAX: u32 = 5;

/// Returns the words in which a search finds an action.
pub fn words_of_entry(entry: &Entry) -> String {
    let people = [
        &entry.approved_by,
        &entry.standing_approval_by,
        &entry.requested_by,
    ];
    let mut words = vec![
        &entry.id,
        &entry.service,
        &entry.title,
        &entry.action,
        &entry.kind,
        &entry.state.words,
        &entry.outcome,
    ];
    words.extend(people.into_iter().flatten());
    Vec::from_iter(words.into_iter().map(String::as_str)).join(" ")
}

pub async fn services(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Page<Node>> {
    let (filters, view) = (lists::to_filters(&caller, &list)?, caller.view());
    let (nodes, mut found) = (Nodes::new(&view), Vec::new());
    for cluster in view.clusters() {
        if list.cluster.is_empty() || cluster.as_str() == list.cluster {
            let seen = services_seen(&view, cluster).into_iter();
            found.extend(seen.map(|service| nodes.node(service)).filter(|node| {
                (list.namespace.is_empty() || node.namespace == list.namespace)
                    && node.matches(&list.q)
            }));
        }
    }
    found.sort_by_key(|node| {
        (
            node.tone != Tone::Bad,
            node.incident.is_none(),
            node.state.is_empty(),
        )
    });
    let mut page = lists::slice(found, &list.after, filters.max, Some)?;
    if !view.inventory.is_loaded || view.polled.bus.is_old {
        page.notice = "The bus has not answered, so services may be missing.".to_owned();
    }
    Ok(Json(page))
}

/// `captions` may be empty.
fn hit(title: &str, captions: [&str; 2], href: String) -> Hit {
    let captions = captions.into_iter().filter(|text| !text.is_empty());
    Hit {
        title: title.to_owned(),
        caption: Vec::from_iter(captions).join(" · "),
        href,
    }
}

fn group<T>(title: &str, page: Page<T>, more: String, show: impl Fn(&T) -> Hit) -> Group {
    Group {
        title: title.to_owned(),
        hits: page.items.iter().map(show).collect(),
        more: page.next.map(|_| more).unwrap_or_default(),
        notice: page.notice,
    }
}

pub async fn everything(caller: Caller, Query(list): Query<ListQuery>) -> Reply<Vec<Group>> {
    let list = ListQuery {
        q: list.q,
        cluster: list.cluster,
        limit: Some(HITS_MAX),
        ..ListQuery::default()
    };
    let (filters, query) = (lists::to_filters(&caller, &list)?, || Query(list.clone()));
    if filters.search.is_empty() {
        return Ok(Json(Vec::new()));
    }
    let (services, incidents, entries, findings, post_mortems) = tokio::join!(
        services(caller.clone(), query()),
        incidents::list(caller.clone(), query()),
        entries::list(caller.clone(), query()),
        findings::list(caller.clone(), query()),
        caller.post_mortems(filters),
    );
    // The list of incidents says if the store is down.
    let post_mortems = Page {
        items: post_mortems.unwrap_or_default(),
        ..Page::default()
    };
    let more = |path: &str| format!("{path}?q={}", encode(&list.q));
    let mut groups = vec![
        group("Services", services?.0, more("/services"), |node| {
            let href = format!("/services?service={}", encode(&node.id));
            hit(&node.name, [&node.id, &node.state], href)
        }),
        group("Incidents", incidents?.0, more("/incidents"), |incident| {
            let href = format!("/incidents/{}", encode(&incident.id));
            hit(
                &incident.words.title,
                [&incident.service, &incident.state.words],
                href,
            )
        }),
        group("Actions", entries?.0, more("/actions"), |entry| {
            let href = format!("/actions/{}", encode(&entry.id));
            hit(&entry.title, [&entry.service, &entry.state.words], href)
        }),
        group(
            "Risks and savings",
            findings?.0.page,
            more("/findings"),
            |finding| {
                let page = if finding.is_saving {
                    "/savings?kind=saving&state=all&"
                } else {
                    "/findings?"
                };
                let href = format!("{page}q={}", encode(&finding.id));
                hit(&finding.summary, [&finding.cluster, &finding.subject], href)
            },
        ),
        group("Post-mortems", post_mortems, String::new(), |found| {
            let href = format!("/incidents/{}", encode(found.incident.as_str()));
            let best_line = found.text.lines().next().unwrap_or_default();
            hit(
                best_line,
                [&found.service.to_string(), found.incident.as_str()],
                href,
            )
        }),
    ];
    groups.retain(|group| {
        !(group.hits.is_empty() && group.more.is_empty() && group.notice.is_empty())
    });
    Ok(Json(groups))
}
