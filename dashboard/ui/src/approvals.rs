//! The panel that lists the approvals and incidents that need an operator's attention.

use crate::detail::EntryButtons;
use crate::mark::SeverityBadge;
use crate::store::store;
use crate::wire::{Entry, Incident};
use crate::{format, route};
use leptos::prelude::*;

/// Lists the actions that need an approval, longest waiting first, and then the incidents that
/// picket cannot solve, most severe first.
#[component]
pub fn ApprovalsPanel() -> impl IntoView {
    let store = store();
    let waiting = Memo::new(move |_| store.entries_awaiting_approval());
    let needing = Memo::new(move |_| store.unsolved_incidents());
    let count = move || waiting.with(Vec::len) + needing.with(Vec::len);
    view! {
        <section class="panel approvals" aria-labelledby="approvals">
            <div class="panel-head">
                <h2 id="approvals">"Needs you"</h2>
                <span class="small quiet num">{count}</span>
            </div>
            <div class="scroll">
                {move || (count() == 0).then(|| view! {
                    <p class="empty">"Nothing needs your approval. Fixes for severity 1 and 2, and every fix of an agent in Assist, appear here before they are applied, and so do incidents that picket cannot solve."</p>
                })}
                <For each=move || waiting.get() key=|e| (e.id.clone(), e.digest.clone()) let(entry)>
                    <ApprovalCard entry=entry />
                </For>
                <For each=move || needing.get() key=|i| (i.id.clone(), i.severity, i.sentence.clone()) let(incident)>
                    {unsolved_incident_card(&incident)}
                </For>
            </div>
        </section>
    }
}

/// Shows an incident that an operator has to resolve manually.
fn unsolved_incident_card(of: &Incident) -> impl IntoView + use<> {
    let since = of
        .needs_person_since_ms
        .map(|at| format!("needs a person since {}", format::time(at)));
    view! {
        <article class="card" data-needs-person=of.id.clone()>
            <p class="line"><SeverityBadge grade=of.severity /><b>{format::short_service(&of.service)}</b><span class="small quiet">{format::cluster_and_namespace(&of.service)}</span></p>
            <p>{of.sentence.clone()}</p>
            <p class="small asks"><span aria-hidden="true">"◆ "</span>{since}</p>
            <p class="small"><a href=route::incident_href(&of.id)>"Evidence: "{of.id.clone()}</a></p>
        </article>
    }
}

#[component]
fn ApprovalCard(entry: Entry) -> impl IntoView {
    let store = store();
    let deadline = entry.deadline_ms;
    let left = move || {
        deadline.map(|at| {
            format!(
                "expires in {}",
                format::duration(at - store.clock.with(|c| c.now_ms))
            )
        })
    };
    view! {
        <article class="card" data-entry=entry.id.clone()>
            <p class="line"><SeverityBadge grade=entry.severity /><b>{entry.action.clone()}</b></p>
            <p>{entry.sentence.clone()}</p>
            <p class="small"><span class="asks">"◆ "{entry.asked_because.clone()}</span>" "<span class="quiet num">{left}</span></p>
            <p class="small"><a href=route::incident_href(&entry.incident)>"Evidence: "{entry.incident.clone()}</a></p>
            <EntryButtons entry=entry.clone() />
        </article>
    }
}
