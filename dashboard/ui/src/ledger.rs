//! The ledger: all actions in progress and the newest finished ones, each
//! with its history of states.

use crate::detail::EntryButtons;
use crate::mark::{SeverityBadge, StateBadge};
use crate::route::Route;
use crate::store::{entry_sort_key, store};
use crate::wire::Entry;
use crate::{format, route};
use leptos::prelude::*;

#[component]
pub fn LedgerTable() -> impl IntoView {
    let store = store();
    let list = store.entries;
    let in_flight = move || {
        list.items
            .with(|items| items.values().filter(|e| !e.state.over).count())
    };
    let pill = move || {
        let fresh = list.unlisted_count();
        (fresh > 0).then(|| {
            let text = if fresh == 1 { "1 new entry: show".to_owned() } else { format!("{fresh} new entries: show") };
            view! { <button class="pill" on:click=move |_| list.show_all_sorted(entry_sort_key)>{text}</button> }
        })
    };
    view! {
        <section class="panel ledger" aria-labelledby="ledger" on:mouseenter=move |_| list.frozen.set(true) on:mouseleave=move |_| list.frozen.set(false)>
            <div class="panel-head">
                <h2 id="ledger" title="Every proposal and every action has an entry in the ledger">"Ledger"</h2>
                <span class="small quiet">{move || format!("{} in progress", in_flight())}</span>
                {pill}
            </div>
            <div class="scroll">
                {move || list.order.with(Vec::is_empty).then(|| view! {
                    <p class="empty">"No entries yet. Every proposal appears here, even if it is denied or only recorded."</p>
                })}
                <table class:gone=move || list.order.with(Vec::is_empty)>
                    <thead>
                        <tr>
                            <th scope="col">"Entry"</th>
                            <th scope="col">"State"</th>
                            <th scope="col">"Action"</th>
                            <th scope="col">"Cause"</th>
                            <th scope="col" class="right" title="Pods reserved from the fleet's disruption budget">"Pods"</th>
                            <th scope="col" class="right">"Token"</th>
                            <th scope="col">"History"</th>
                        </tr>
                    </thead>
                    <For each=move || list.order.get() key=Clone::clone let(id)>
                        <LedgerEntryRows id=id />
                    </For>
                </table>
            </div>
        </section>
    }
}

#[component]
fn LedgerEntryRows(id: String) -> impl IntoView {
    let store = store();
    let (key, here) = (id.clone(), id.clone());
    let entry = Memo::new(move |_| store.entries.get(&key).unwrap_or_default());
    let open = Memo::new(move |_| store.route.get() == Route::Entry(here.clone()));
    view! {
        <tbody id=format!("entry-{id}") data-entry=id.clone() data-state=move || entry.with(|e| e.state.id.clone()) class:chosen=open>
            <tr>{move || entry.with(|e| entry_cells(e, open.get()))}</tr>
            {move || open.get().then(|| view! { <tr><td colspan="7">{move || entry_details(entry.get())}</td></tr> })}
        </tbody>
    }
}

fn entry_cells(of: &Entry, open: bool) -> impl IntoView + use<> {
    let tokens = of
        .tokens
        .iter()
        .map(|(_, token)| token.to_string())
        .collect::<Vec<_>>()
        .join(", ");
    let history = of
        .history
        .iter()
        .map(|(_, state)| state.id.replace('_', " "))
        .collect::<Vec<_>>()
        .join(" → ");
    let made = of.history.first().map(|(at, _)| *at).unwrap_or_default();
    let address = if open {
        "#/ledger".to_owned()
    } else {
        route::entry_href(&of.id)
    };
    view! {
        <td class="num nowrap"><a href=address aria-expanded=open.to_string()>{of.id.clone()}</a>" "<span class="small quiet">{format::time(made)}</span></td>
        <td class="nowrap"><StateBadge state=of.state.clone() />{of.paging.then(|| view! { <span class="small asks">" paging"</span> })}</td>
        <td><SeverityBadge grade=of.severity />" "{of.action.clone()}</td>
        <td class="small quiet">{of.cause.clone()}" "<span class="num">{format::percent(of.confidence)}</span>", "{of.agent.clone()}</td>
        <td class="num right">{of.cost_pods}</td>
        <td class="num right">{tokens}</td>
        <td class="small quiet">{history}</td>
    }
}

fn entry_details(of: Entry) -> impl IntoView {
    let first = of.history.first().map_or(0, |(at, _)| *at);
    let facts = [
        ("Incident", of.incident.clone()),
        ("Digest", of.digest.clone()),
        (
            "Undo",
            match of.reversibility.as_str() {
                "exact" => "exactly, field by field".to_owned(),
                "compensating" => "by a compensating action".to_owned(),
                _ => "not possible".to_owned(),
            },
        ),
        ("Undo of", of.parent.clone().unwrap_or_default()),
        ("Undone by", of.child.clone().unwrap_or_default()),
        ("Approved by", of.approved_by.clone().unwrap_or_default()),
        (
            "Tokens",
            of.tokens
                .iter()
                .map(|(scope, token)| format!("{scope} {token}"))
                .collect::<Vec<_>>()
                .join(", "),
        ),
        (
            "Actuator epoch",
            of.actuator_epoch.map(|e| e.to_string()).unwrap_or_default(),
        ),
        ("Report", of.report.clone()),
        ("Outcome", of.outcome.clone()),
        (
            "Saving",
            of.saving_usd
                .map(|usd| format!("{usd:.2} USD a month"))
                .unwrap_or_default(),
        ),
    ];
    view! {
        <div class="inside">
            <p>{of.sentence.clone()}</p>
            <EntryButtons entry=of.clone() />
            <ol class="way">
                {of.history.iter().map(|(at, state)| view! {
                    <li><StateBadge state=state.clone() /><span class="small quiet num" title=format::full_timestamp(*at)>{format!("{} (+{})", format::time(*at), format::duration(at - first))}</span></li>
                }).collect_view()}
            </ol>
            <dl>
                {facts.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| view! { <dt>{name}</dt><dd class="break">{value}</dd> }).collect_view()}
            </dl>
            {(!of.changes.is_empty()).then(|| view! {
                <table class="changes">
                    <thead><tr><th scope="col">"Field"</th><th scope="col">"Before"</th><th scope="col">"After"</th></tr></thead>
                    <tbody>{of.changes.iter().map(|c| view! { <tr><td><code>{c.field.clone()}</code></td><td class="break">{c.before.clone()}</td><td class="break">{c.after.clone()}</td></tr> }).collect_view()}</tbody>
                </table>
            })}
        </div>
    }
}
