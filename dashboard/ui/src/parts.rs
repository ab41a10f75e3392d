//! Shows the health of Picket's components. The status bar names the unhealthy ones, and a table
//! lists all of them.

use crate::format;
use crate::store::store;
use crate::wire::Part;
use leptos::prelude::*;

/// Maximum number of unhealthy components that the status bar names.
const STATUS_BAR_COMPONENTS_MAX: usize = 3;

/// Returns for example `silent for 2 min`.
fn state_label(part: &Part, now_ms: i64) -> String {
    match (part.standing.as_str(), part.since_ms) {
        ("unheard", _) => "no report yet".to_owned(),
        (standing, Some(since_ms)) => {
            format!("{standing} for {}", format::duration(now_ms - since_ms))
        }
        (standing, None) => standing.to_owned(),
    }
}

/// Describes an unhealthy component: its last success, the effect of its outage and its last error.
fn component_tooltip(part: &Part) -> String {
    let since = part
        .since_ms
        .map(|at| format!("Last success at {}. ", format::time(at)))
        .unwrap_or_default();
    let error = if part.error.is_empty() {
        String::new()
    } else {
        format!(" Last error: {}.", part.error)
    };
    format!("{since}Until it works again, {}.{error}", part.missing)
}

/// Names the components that are failing or have stopped reporting, and says for how long.
#[component]
pub fn UnhealthyComponents() -> impl IntoView {
    let store = store();
    move || {
        let now_ms = store.clock.with(|c| c.now_ms);
        store.safety.with(|s| {
            let trouble: Vec<&Part> = s.parts.iter().filter(|part| part.is_trouble).collect();
            let rest = trouble.len().saturating_sub(STATUS_BAR_COMPONENTS_MAX);
            (!trouble.is_empty()).then(|| {
                let shown = trouble.iter().take(STATUS_BAR_COMPONENTS_MAX).map(|part| {
                    view! {
                        <a href="#/parts" title=component_tooltip(part) data-part=part.id.clone() data-standing=part.standing.clone()>
                            <span aria-hidden="true">"◆ "</span>{part.title.clone()}" "{state_label(part, now_ms)}
                        </a>
                    }
                });
                view! {
                    <div class="trouble asks" aria-label="Parts of Picket that do not work">
                        {shown.collect_view()}
                        {(rest > 0).then(|| view! { <a href="#/parts">{format!("and {rest} more")}</a> })}
                    </div>
                }
            })
        })
    }
}

#[component]
pub fn ComponentHealthTable() -> impl IntoView {
    let store = store();
    view! {
        <section class="panel" aria-labelledby="parts">
            <div class="panel-head">
                <h2 id="parts">"Parts"</h2>
                <span class="small quiet">"Picket's components; `picket doctor` checks them from a terminal"</span>
            </div>
            {move || store.safety.with(|s| s.parts.is_empty()).then(|| view! {
                <p class="empty">"Each part appears here once it has reported on its work."</p>
            })}
            <table class="parts" class:gone=move || store.safety.with(|s| s.parts.is_empty())>
                <thead>
                    <tr><th scope="col">"Part"</th><th scope="col">"State"</th><th scope="col">"Last error"</th></tr>
                </thead>
                <tbody>
                    {move || {
                        let now_ms = store.clock.with(|c| c.now_ms);
                        store.safety.with(|s| s.parts.iter().map(|part| component_row(part, now_ms)).collect_view())
                    }}
                </tbody>
            </table>
        </section>
    }
}

fn component_row(part: &Part, now_ms: i64) -> impl IntoView + use<> {
    let shape = if part.is_trouble { "◆ " } else { "" };
    let error = part
        .error_at_ms
        .map(|at| format!("{}: {}", format::time(at), part.error));
    view! {
        <tr class:asks=part.is_trouble>
            <td class="nowrap">{part.title.clone()}</td>
            <td class="nowrap"><span aria-hidden="true">{shape}</span>{state_label(part, now_ms)}</td>
            <td class="break">{error}</td>
        </tr>
    }
}
