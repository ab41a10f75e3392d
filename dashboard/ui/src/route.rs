//! The page's routes: `#/incident/ID`, `#/entry/ID` and `#/SECTION`.

use leptos::prelude::window;

/// The current location within the page, taken from the URL fragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// A section of the page, by the id of its heading; empty for the top.
    Section(String),
    Incident(String),
    Entry(String),
}

impl Route {
    /// Parses the fragment of the browser's current URL.
    pub fn from_location() -> Self {
        let hash = window().location().hash().unwrap_or_default();
        let path = hash.trim_start_matches('#').trim_start_matches('/');
        match path.split_once('/') {
            Some(("incident", id)) if !id.is_empty() => Self::Incident(id.to_owned()),
            Some(("entry", id)) if !id.is_empty() => Self::Entry(id.to_owned()),
            _ => Self::Section(path.to_owned()),
        }
    }
}

pub fn incident_href(id: &str) -> String {
    format!("#/incident/{id}")
}

pub fn entry_href(id: &str) -> String {
    format!("#/entry/{id}")
}

/// Sets the fragment of the browser's URL.
pub fn navigate(address: &str) {
    // Setting the fragment cannot fail with these addresses.
    _ = window().location().set_hash(address);
}
