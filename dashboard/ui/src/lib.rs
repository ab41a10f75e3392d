//! The dashboard page. It runs in the browser and renders the data that the server sends.
//!
//! The page makes no decisions. `router` maps addresses to `pages`, `remote` loads what a page
//! shows, and `dialog` confirms and sends commands.
//!
//! Every `view!` is a type of its own and adds code to the download. Pages are therefore composed
//! of the few `widgets` and `controls`, which all return an `AnyView`.

mod app;
mod chart;
mod controls;
mod dialog;
mod drafts;
mod entry;
mod filters;
mod graph;
mod http;
mod keys;
mod live;
mod pages;
mod remote;
mod request;
mod restriction;
mod router;
mod shell;
mod stop;
mod strip;
mod suggesters;
mod table;
mod time;
mod widgets;

use wasm_bindgen::prelude::wasm_bindgen;

/// Renders the page into the document. `boot.js` calls this function once the module is loaded.
#[wasm_bindgen]
pub fn run() {
    console_error_panic_hook::set_once();
    // Signals that are created outside of any view are never disposed.
    app::app();
    leptos::mount::mount_to_body(shell::shell);
}
