//! The table of leases.

use crate::store::store;
use crate::wire::Lease;
use crate::{format, route};
use leptos::prelude::*;

#[component]
pub fn LeaseTable() -> impl IntoView {
    let store = store();
    view! {
        <section class="panel leases" aria-labelledby="leases">
            <div class="panel-head">
                <h2 id="leases" title="A lease gives one action exclusive access to a namespace">"Leases"</h2>
                <span class="small quiet num">{move || store.leases.with(Vec::len)}</span>
            </div>
            <div class="scroll">
                {move || store.leases.with(Vec::is_empty).then(|| view! {
                    <p class="empty">"No active leases. A lease appears here while an action has exclusive access to a namespace."</p>
                })}
                <table class:gone=move || store.leases.with(Vec::is_empty)>
                    <thead>
                        <tr>
                            <th scope="col">"Scope"</th>
                            <th scope="col">"Holder"</th>
                            <th scope="col" class="right" title="Fencing token: it only increases within a scope, and a target rejects lower tokens">"Token"</th>
                            <th scope="col" class="right">"Expires in"</th>
                        </tr>
                    </thead>
                    <tbody>
                        <For each=move || store.leases.get() key=|l| (l.scope.clone(), l.token, l.expires_at_ms, l.waiting.len()) let(lease)>
                            <LeaseRow lease=lease />
                        </For>
                    </tbody>
                </table>
            </div>
        </section>
    }
}

#[component]
fn LeaseRow(lease: Lease) -> impl IntoView {
    let store = store();
    let ends = lease.expires_at_ms;
    let waiting = lease.waiting.len();
    let holder = if lease.holder.starts_with("act-") {
        view! { <a href=route::entry_href(&lease.holder)>{lease.holder.clone()}</a> }.into_any()
    } else {
        lease.holder.clone().into_any()
    };
    view! {
        <tr>
            <td class="break">{lease.scope.clone()}</td>
            <td class="break">{holder}{(waiting > 0).then(|| view! { <span class="small quiet">{format!(", {waiting} waiting")}</span> })}</td>
            <td class="num right">{lease.token}</td>
            <td class="num right">{move || format::duration(ends - store.clock.with(|c| c.now_ms))}</td>
        </tr>
    }
}
