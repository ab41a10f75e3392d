//! The confirmation dialog. Before a command is sent, it shows what will
//! change and on whose behalf.

use crate::send;
use crate::store::{Store, store};
use crate::wire::{CommandRequest, Entry};
use leptos::html;
use leptos::prelude::*;
use leptos::task::spawn_local;

/// A command that an operator can send from the dashboard.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CommandKind {
    Stop,
    /// Ends the STOP.
    Resume,
    Approve,
    Deny,
    Undo,
}

impl CommandKind {
    const fn path(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Resume => "resume",
            Self::Approve => "approve",
            Self::Deny => "deny",
            Self::Undo => "undo",
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::Stop => "Stop everything?",
            Self::Resume => "Resume?",
            Self::Approve => "Approve this action?",
            Self::Deny => "Deny this action?",
            Self::Undo => "Undo this action?",
        }
    }

    const fn button_label(self) -> &'static str {
        match self {
            Self::Stop => "STOP everything",
            Self::Resume => "Resume",
            Self::Approve => "Approve",
            Self::Deny => "Deny",
            Self::Undo => "Undo",
        }
    }

    const fn explanation(self) -> &'static str {
        match self {
            Self::Stop => {
                "All waiting and permitted actions are cancelled, all agents go to Observe, and \
                 nothing new is permitted or claimed until an operator ends the STOP. Actions \
                 that are already claimed will finish. Earlier approvals become invalid."
            }
            Self::Resume => {
                "This ends the current STOP, but not one that is set later. Permits may be issued \
                 again. Agents stay in Observe until each is promoted or granted its phase again."
            }
            Self::Approve => {
                "The agent checks its evidence again. If it is still valid and all limits are met, \
                 Picket runs this action once:"
            }
            Self::Deny => {
                "Picket will not run this action, and no agent will propose this kind of action \
                 for this service again during the incident. Another fix may be proposed:"
            }
            Self::Undo => {
                "Picket restores the previous value of each field, unless the field has changed \
                 since:"
            }
        }
    }
}

/// A command that awaits the user's confirmation, with the entry and stop epoch that the page
/// showed when the dialog opened.
#[derive(Clone, Debug, PartialEq)]
pub struct Confirmation {
    verb: CommandKind,
    entry: Option<Entry>,
    stop_epoch: u64,
    request_id: String,
}

impl Confirmation {
    /// Creates the confirmation for a system-wide command (STOP or resume).
    pub fn for_system(verb: CommandKind, stop_epoch: u64) -> Self {
        Self {
            verb,
            entry: None,
            stop_epoch,
            request_id: send::request_id(),
        }
    }

    /// Creates the confirmation for a command on one ledger entry (approve, deny or undo).
    pub fn for_entry(verb: CommandKind, entry: &Entry, stop_epoch: u64) -> Self {
        Self {
            entry: Some(entry.clone()),
            ..Self::for_system(verb, stop_epoch)
        }
    }

    fn path(&self) -> String {
        match &self.entry {
            Some(entry) => format!("/api/entries/{}/{}", entry.id, self.verb.path()),
            None => format!("/api/{}", self.verb.path()),
        }
    }
}

/// The modal `<dialog>` element. It is always in the DOM, and is open while `Store::ask` is set.
#[component]
pub fn ConfirmationDialog() -> impl IntoView {
    let store = store();
    let node = NodeRef::<html::Dialog>::new();
    Effect::new(move |_| {
        let asked = store.ask.with(Option::is_some);
        if let Some(dialog) = node.get() {
            match (asked, dialog.open()) {
                (true, false) => _ = dialog.show_modal(),
                (false, true) => dialog.close(),
                _ => {}
            }
        }
    });
    view! {
        <dialog node_ref=node on:close=move |_| store.ask.set(None) aria-labelledby="ask">
            {move || store.ask.get().map(|ask| view! { <ConfirmationForm ask=ask /> })}
        </dialog>
    }
}

#[component]
fn ConfirmationForm(ask: Confirmation) -> impl IntoView {
    let store = store();
    let (why, keep_undos) = (RwSignal::new(String::new()), RwSignal::new(false));
    let (sending, failed) = (RwSignal::new(false), RwSignal::new(String::new()));
    let verb = ask.verb;
    let asked = StoredValue::new(ask.clone());
    let send = move || {
        let (path, act) = asked.with_value(|ask| {
            let digest = ask
                .entry
                .as_ref()
                .map(|e| e.digest.clone())
                .unwrap_or_default();
            let act = CommandRequest {
                request_id: ask.request_id.clone(),
                digest,
                stop_epoch: ask.stop_epoch,
                why: why.get_untracked(),
                keep_undos: keep_undos.get_untracked(),
            };
            (ask.path(), act)
        });
        submit_command(store, path, act, sending, failed);
    };
    let person = store.clock.with_untracked(|c| c.person.clone());
    view! {
        <form method="dialog" on:submit=move |event| { event.prevent_default(); send(); }>
            <h2 id="ask">{verb.title()}</h2>
            <p>{verb.explanation()}</p>
            {ask.entry.clone().map(|entry| view! { <ActionSummary entry=entry stop_epoch=ask.stop_epoch /> })}
            {(verb == CommandKind::Deny).then(|| view! {
                <label>"Reason (recorded) "<input id="why" type="text" maxlength="500" on:input=move |event| why.set(event_target_value(&event)) /></label>
            })}
            {(verb == CommandKind::Stop).then(|| view! {
                <label class="line"><input type="checkbox" on:change=move |event| keep_undos.set(event_target_checked(&event)) />" Allow undos to continue"</label>
            })}
            <p class="small quiet">{format!("Recorded as {person}.")}</p>
            {move || (!failed.with(String::is_empty)).then(|| view! { <p class="bad" role="alert">"▲ "{failed.get()}</p> })}
            <p class="answers">
                <button type="button" on:click=move |_| store.ask.set(None)>"Cancel"</button>
                <button id="confirm" type="submit" class=if verb == CommandKind::Stop { "stop-button" } else { "primary" } disabled=sending>
                    {move || if sending.get() { "Sending…" } else { verb.button_label() }}
                </button>
            </p>
        </form>
    }
}

#[component]
fn ActionSummary(entry: Entry, stop_epoch: u64) -> impl IntoView {
    view! {
        <dl class="what">
            <dt>"Action"</dt><dd><b>{entry.action.clone()}</b></dd>
            <dt>"Reason"</dt><dd>{entry.sentence.clone()}</dd>
            <dt>"Pods"</dt><dd class="num">{format!("at most {} unavailable at the same time", entry.cost_pods)}</dd>
            <dt>"Undo"</dt><dd>{match entry.reversibility.as_str() { "exact" => "exactly, field by field", "compensating" => "by a compensating action", _ => "not possible" }}</dd>
            <dt>"Digest"</dt><dd><code class="break">{entry.digest.clone()}</code></dd>
            <dt>"Stop epoch"</dt><dd class="num">{stop_epoch}</dd>
        </dl>
    }
}

/// Sends the command. A repeated press sends the same request id, so the command
/// is carried out only once.
fn submit_command(
    store: Store,
    path: String,
    act: CommandRequest,
    sending: RwSignal<bool>,
    failed: RwSignal<String>,
) {
    if sending.get_untracked() {
        return;
    }
    sending.set(true);
    failed.set(String::new());
    spawn_local(async move {
        let result = send::post(&path, &act).await;
        sending.set(false);
        match result {
            Ok(()) => store.ask.set(None),
            Err(why) => failed.set(why),
        }
    });
}
