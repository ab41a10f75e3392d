//! Shows telemetry that belongs to no workload, and how to fix its senders.

use crate::store::store;
use crate::wire;
use leptos::prelude::*;

/// Shows a warning in the status bar if some telemetry matches no workload.
#[component]
pub fn UnattributedNotice() -> impl IntoView {
    let store = store();
    move || {
        let senders = store.unattributed.with(Vec::len);
        (senders > 0).then(|| {
            let what = if senders == 1 { "1 sender's telemetry".to_owned() } else { format!("telemetry of {senders} senders") };
            view! {
                <a class="asks" href="#/unattributed" data-unattributed=senders.to_string() title="Picket cannot detect faults in telemetry that matches no workload. See below for the fix.">
                    <span aria-hidden="true">"◆ "</span>{what}" belongs to no workload"
                </a>
            }
        })
    }
}

/// Lists the senders of telemetry that matches no workload. Renders nothing if there are none.
#[component]
pub fn UnattributedTelemetryTable() -> impl IntoView {
    let store = store();
    move || {
        let senders = store.unattributed.get();
        (!senders.is_empty()).then(|| {
            view! {
                <section class="panel" aria-labelledby="unattributed">
                    <div class="panel-head">
                        <h2 id="unattributed">"Telemetry without a workload"</h2>
                        <span class="small quiet">"a sender disappears from here 15 minutes after it is fixed"</span>
                    </div>
                    <table class="parts">
                        <thead>
                            <tr>
                                <th scope="col">"Cluster"</th><th scope="col">"Sender"</th><th scope="col">"Signals"</th>
                                <th scope="col">"Why"</th><th scope="col">"What to do"</th>
                            </tr>
                        </thead>
                        <tbody>{senders.iter().map(sender_row).collect_view()}</tbody>
                    </table>
                </section>
            }
        })
    }
}

fn sender_row(of: &wire::Unattributed) -> impl IntoView + use<> {
    let why = match of.reason.as_str() {
        "shared_name" => "several workloads use this name",
        "unknown_pod" => "the observer does not know the pod",
        "nameless" => "the telemetry names neither a service nor a pod",
        other => other,
    };
    view! {
        <tr>
            <td class="nowrap">{of.cluster.clone()}</td>
            <td class="break">{of.sender.clone()}</td>
            <td class="num">{of.signals}</td>
            <td>{why.to_owned()}</td>
            <td>{of.fix.clone()}</td>
        </tr>
    }
}
