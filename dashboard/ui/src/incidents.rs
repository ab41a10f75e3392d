use crate::mark::{SeverityBadge, StateBadge};
use crate::store::{incident_sort_key, store};
use crate::wire::Incident;
use crate::{format, route};
use leptos::prelude::*;

/// The list of incidents. While the pointer is over it, rows do not move, and a button shows how
/// many new incidents there are.
#[component]
pub fn IncidentList() -> impl IntoView {
    let store = store();
    let list = store.incidents;
    let open = move || {
        list.items
            .with(|items| items.values().filter(|i| i.open).count())
    };
    let pill = move || {
        let fresh = list.unlisted_count();
        (fresh > 0).then(|| {
            let text = if fresh == 1 { "1 new incident: show".to_owned() } else { format!("{fresh} new incidents: show") };
            view! { <button class="pill" id="fresh" on:click=move |_| list.show_all_sorted(incident_sort_key)>{text}</button> }
        })
    };
    view! {
        <section class="panel incidents" aria-labelledby="incidents" on:mouseenter=move |_| list.frozen.set(true) on:mouseleave=move |_| list.frozen.set(false)>
            <div class="panel-head">
                <h2 id="incidents">"Incidents"</h2>
                <span class="small quiet">{move || format!("{} open", open())}</span>
                {pill}
                <input id="search" type="search" placeholder="search" aria-label="Search incidents" on:input=move |event| store.filter.set(event_target_value(&event).to_lowercase()) />
            </div>
            <div class="scroll">
                <ol class="rows">
                    <For each=move || store.visible_incident_ids() key=Clone::clone let(id)>
                        <IncidentRow id=id />
                    </For>
                </ol>
                {move || store.visible_incident_ids().is_empty().then(|| {
                    let text = if store.filter.with(String::is_empty) {
                        "No incident yet. When a service deviates from its baseline, its incident appears here with the cause, the evidence and the action taken."
                    } else {
                        "No incident matches the search. Clear it to see all incidents."
                    };
                    view! { <p class="empty">{text}</p> }
                })}
            </div>
        </section>
    }
}

#[component]
fn IncidentRow(id: String) -> impl IntoView {
    let store = store();
    let key = id.clone();
    let incident = Memo::new(move |_| store.incidents.get(&key).unwrap_or_default());
    let (here, at) = (id.clone(), id.clone());
    let chosen = Memo::new(move |_| store.selected_incident_id().as_ref() == Some(&here));
    let cursor = Memo::new(move |_| store.cursor.with(|c| c.as_ref() == Some(&at)));
    view! {
        <li
            id=format!("row-{id}")
            class="row"
            class:chosen=chosen
            class:cursor=cursor
            data-incident=id.clone()
            data-state=move || incident.with(|i| i.state.id.clone())
            data-over=move || incident.with(|i| i.state.over.to_string())
        >
            <a href=route::incident_href(&id) aria-current=move || chosen.get().then_some("true")>{move || incident.with(incident_summary)}</a>
        </li>
    }
}

fn incident_summary(of: &Incident) -> impl IntoView + use<> {
    view! {
        <span class="line">
            <SeverityBadge grade=of.severity />
            <b>{format::short_service(&of.service)}</b>
            <span class="small quiet">{format::cluster_and_namespace(&of.service)}</span>
            <time class="small quiet num" title=format::full_timestamp(of.opened_at_ms)>{format::time(of.opened_at_ms)}</time>
        </span>
        <span class="line">
            <StateBadge state=of.state.clone() />
            <span class="small quiet clip">{of.diagnosis.as_ref().and_then(|d| d.cause.clone()).unwrap_or_else(|| of.symptoms.join(", "))}</span>
        </span>
    }
}
