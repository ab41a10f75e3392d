//! The panel with the selected incident: first a summary, then the evidence.

use crate::dialog::{CommandKind, Confirmation};
use crate::evidence::{AnomalyTable, EvidenceTable, PossibleCausesTable};
use crate::mark::{SeverityBadge, StateBadge};
use crate::store::store;
use crate::wire::{Diagnosis, Entry, Incident, Rule};
use crate::{format, route};
use leptos::prelude::*;

#[component]
pub fn SelectedIncidentPanel() -> impl IntoView {
    let store = store();
    let id = Memo::new(move |_| store.selected_incident_id());
    let incident = Memo::new(move |_| id.get().and_then(|id| store.incidents.get(&id)));
    let entry = Memo::new(move |_| {
        incident
            .with(|i| i.as_ref().and_then(|i| i.entry.clone()))
            .and_then(|id| store.entries.get(&id))
    });
    view! {
        <section class="panel detail" aria-label="Selected incident">
            <div class="scroll">
                {move || match incident.get() {
                    Some(incident) => view! { <IncidentDetail incident=incident entry=entry /> }.into_any(),
                    None => view! { <p class="empty">{placeholder_text(id.get())}</p> }.into_any(),
                }}
            </div>
        </section>
    }
}

fn placeholder_text(id: Option<String>) -> String {
    match id {
        Some(id) => format!(
            "The dashboard no longer lists {id}. To see it in a terminal, run: \
             picket incident show {id}."
        ),
        None => "Select an incident to see its summary, evidence, other possible causes and \
                 safety checks."
            .to_owned(),
    }
}

#[component]
fn IncidentDetail(incident: Incident, entry: Memo<Option<Entry>>) -> impl IntoView {
    let diagnosis = incident.diagnosis.clone();
    let others = incident.services.len().saturating_sub(1);
    view! {
        <header class="story">
            <p class="line small quiet">
                <SeverityBadge grade=incident.severity />
                <span>{incident.service.clone()}</span>
                <span>{incident.agent.clone()}</span>
                <a href=route::incident_href(&incident.id)>{incident.id.clone()}</a>
                <span class="num" title=format::full_timestamp(incident.onset_ms)>{format!("began {}", format::time(incident.onset_ms))}</span>
                <span class="num">{format!("detected {} later", format::duration(incident.opened_at_ms - incident.onset_ms))}</span>
            </p>
            <p class="sentence">{incident.sentence.clone()}</p>
            <p class="decision"><StateBadge state=incident.state.clone() /><span>{incident.decision.clone()}</span></p>
            {move || entry.get().map(|entry| view! { <EntryButtons entry=entry /> })}
        </header>
        {diagnosis.map(|d| view! { <DiagnosisDetail diagnosis=d /> })}
        {move || entry.get().filter(|e| !e.rules.is_empty()).map(|e| view! { <SafetyChecks rules=e.rules.clone() entry=e.id /> })}
        <h3>"Anomalies"</h3>
        <AnomalyTable anomalies=incident.anomalies.clone() more=incident.anomalies_more />
        {(others > 0).then(|| view! { <p class="small quiet">"Also affects "{incident.services[1..].join(", ")}</p> })}
    }
}

/// Shows a button for each command that the ledger entry allows: approve, deny or undo.
#[component]
pub fn EntryButtons(entry: Entry) -> impl IntoView {
    let store = store();
    let entry = StoredValue::new(entry);
    let press = move |verb| {
        let epoch = store.safety.with_untracked(|s| s.stop.epoch);
        store.ask.set(Some(
            entry.with_value(|entry| Confirmation::for_entry(verb, entry, epoch)),
        ));
    };
    let can = move |verb: &str| entry.with_value(|e| e.can.iter().any(|can| can == verb));
    let any = entry.with_value(|e| !e.can.is_empty());
    any.then(|| {
        view! {
            <p class="answers">
                {can("approve").then(|| view! { <button class="primary" on:click=move |_| press(CommandKind::Approve)>"Approve…"</button> })}
                {can("deny").then(|| view! { <button on:click=move |_| press(CommandKind::Deny)>"Deny…"</button> })}
                {can("undo").then(|| view! { <button on:click=move |_| press(CommandKind::Undo)>"Undo…"</button> })}
                <code class="small quiet" title="An approval applies only to the action with this digest">{entry.with_value(|e| format::short_digest(&e.digest))}</code>
            </p>
        }
    })
}

#[component]
fn DiagnosisDetail(diagnosis: Diagnosis) -> impl IntoView {
    let verdict = match (&diagnosis.cause, &diagnosis.abstained) {
        (Some(cause), _) => format!(
            "{cause} in {}, {} confidence",
            diagnosis.service,
            format::percent(diagnosis.confidence)
        ),
        (None, Some(why)) => format!("Picket abstains: {why}"),
        (None, None) => "Picket abstains".to_owned(),
    };
    let documents = diagnosis.documents.join(", ");
    let cost = if diagnosis.cost_usd > 0.0 {
        format!(", {:.3} USD", diagnosis.cost_usd)
    } else {
        String::new()
    };
    view! {
        <h3>"Diagnosis"</h3>
        <p>{verdict}{diagnosis.action.clone().map(|action| format!("; remedy: {action}"))}"."</p>
        <EvidenceTable evidence=diagnosis.evidence.clone() />
        <h3>"Possible causes"</h3>
        <PossibleCausesTable ranking=diagnosis.ranking.clone() />
        <p class="small quiet">
            {(!documents.is_empty()).then(|| format!("Runbooks: {documents}. "))}
            {format!("Diagnosed by {} in {:.0} ms{cost}, {}.", diagnosis.reasoner, diagnosis.latency_ms, format::time(diagnosis.at_ms))}
        </p>
    }
}

#[component]
fn SafetyChecks(rules: Vec<Rule>, entry: String) -> impl IntoView {
    view! {
        <h3>"Safety checks"</h3>
        <ul class="rules">
            {rules.into_iter().map(|rule| {
                let (class, shape, word) = if rule.holds { ("holds", "✓", "passed") } else { ("bad", "▲", "failed") };
                view! {
                    <li class=class>
                        <span class="small" aria-hidden="true">{shape}</span>
                        <span>{rule.rule}{(!rule.reason.is_empty()).then(|| format!(": {}", rule.reason))}</span>
                        <span class="small quiet">{word}{(!rule.invariant.is_empty()).then(|| format!(", {}", rule.invariant))}</span>
                    </li>
                }
            }).collect_view()}
        </ul>
        <p class="small"><a href=route::entry_href(&entry)>"Ledger entry: "{entry.clone()}</a></p>
    }
}
