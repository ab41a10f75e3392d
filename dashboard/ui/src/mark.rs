//! Shows states and severities. Each has a symbol or number and a label, so it is readable without
//! colour.

use crate::wire::{State, Tone};
use leptos::prelude::*;

/// Returns the CSS class that sets a tone's colour.
pub const fn tone_class(tone: Tone) -> &'static str {
    match tone {
        Tone::Quiet => "quiet",
        Tone::Acting => "acting",
        Tone::Asks => "asks",
        Tone::Bad => "bad",
        Tone::Good => "good",
    }
}

const fn tone_symbol(tone: Tone) -> &'static str {
    match tone {
        Tone::Quiet => "○",
        Tone::Acting => "▶",
        Tone::Asks => "◆",
        Tone::Bad => "▲",
        Tone::Good => "✓",
    }
}

/// Shows a state with its symbol and its name.
#[component]
pub fn StateBadge(state: State) -> impl IntoView {
    view! {
        <span class=format!("mark {}", tone_class(state.tone)) data-state=state.id>
            <span aria-hidden="true">{tone_symbol(state.tone)}</span>" "{state.words}
        </span>
    }
}

/// Shows a severity as a number.
#[component]
pub fn SeverityBadge(grade: u8) -> impl IntoView {
    let says = match grade {
        1 => "Severity 1: a tier-1 service is down or burns its error budget",
        2 => "Severity 2: tier 1 degraded, or three services or more",
        3 => "Severity 3: one other service degraded",
        _ => "Severity 4: risk or waste without impact yet",
    };
    view! { <abbr class="sev" data-grade=grade.to_string() title=says>{format!("S{grade}")}</abbr> }
}
