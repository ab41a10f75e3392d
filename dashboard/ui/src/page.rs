use crate::approvals::ApprovalsPanel;
use crate::detail::SelectedIncidentPanel;
use crate::dialog::ConfirmationDialog;
use crate::gates::{InvariantTable, PromotionGates};
use crate::incidents::IncidentList;
use crate::leases::LeaseTable;
use crate::ledger::LedgerTable;
use crate::parts::ComponentHealthTable;
use crate::route::Route;
use crate::store::{ConnectionState, Store, store};
use crate::strip::StatusBar;
use crate::unattributed::UnattributedTelemetryTable;
use crate::wire::{Headline, Tone};
use crate::{format, keys, live, mark};
use leptos::ev::hashchange;
use leptos::prelude::*;

/// The whole page.
#[component]
pub fn Page() -> impl IntoView {
    let store = Store::new();
    provide_context(store);
    live::listen(store);
    keys::listen(store);
    let moved = window_event_listener(hashchange, move |_| store.route.set(Route::from_location()));
    on_cleanup(move || moved.remove());
    Effect::new(move |_| {
        if let Route::Section(id) = store.route.get()
            && let Some(element) =
                document().get_element_by_id(if id.is_empty() { "top" } else { &id })
        {
            element.scroll_into_view();
        }
    });
    view! {
        <div id="top"></div>
        <StatusBar />
        <main>
            <HeadlineBanner />
            <div class="watch">
                <IncidentList />
                <SelectedIncidentPanel />
                <div class="aside">
                    <ApprovalsPanel />
                    <LeaseTable />
                </div>
            </div>
            <LedgerTable />
            <PromotionGates />
            <ComponentHealthTable />
            <UnattributedTelemetryTable />
            <InvariantTable />
        </main>
        <PageFooter />
        <ConfirmationDialog />
    }
}

#[component]
fn HeadlineBanner() -> impl IntoView {
    let store = store();
    // Without a connection the last headline may be wrong, so the page says since
    // when it is disconnected.
    let headline = Memo::new(move |_| match store.link.get() {
        ConnectionState::Connecting => Headline {
            text: "Connecting to the dashboard's server.".to_owned(),
            tone: Tone::Quiet,
        },
        ConnectionState::Lost => {
            let at = format::time(store.clock.with(|c| c.now_ms));
            Headline {
                text: format!("Disconnected. Showing data from {at}; reconnecting…"),
                tone: Tone::Asks,
            }
        }
        ConnectionState::Live => store.headline.get(),
    });
    let fault = move || {
        Some(store.clock.with(|c| c.fault.clone()))
            .filter(|fault| store.link.get() == ConnectionState::Live && !fault.is_empty())
    };
    view! {
        <div class="headline">
            <h1 aria-live="polite" class=move || mark::tone_class(headline.with(|h| h.tone))>{move || headline.with(|h| h.text.clone())}</h1>
            {move || fault().map(|text| view! { <p class="fault asks" role="status"><span aria-hidden="true">"◆ "</span>{text}</p> })}
        </div>
    }
}

#[component]
fn PageFooter() -> impl IntoView {
    let store = store();
    view! {
        <footer>
            <span>
                {move || store.clock.with(|c| {
                    let leader = c.leader.map_or_else(|| "no leader".to_owned(), |id| format!("leader node {id}"));
                    let kind = if c.demonstration { ", demonstration certificates: no real actuator accepts these permits" } else { "" };
                    format!("Coordinator: {leader}, ledger revision {}, restore epoch {}{kind}.", c.revision, c.restore_epoch)
                })}
            </span>
            <span class="keys">
                <kbd>"g o"</kbd>" overview " <kbd>"g i"</kbd>" incidents " <kbd>"j"</kbd><kbd>"k"</kbd>" move " <kbd>"enter"</kbd>" open "
                <kbd>"a"</kbd>" approve " <kbd>"d"</kbd>" deny " <kbd>"/"</kbd>" search"
            </span>
        </footer>
    }
}
