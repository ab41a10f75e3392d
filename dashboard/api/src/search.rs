//! What the search in the top bar finds.

use serde::{Deserialize, Serialize};

/// The first matches of one kind, such as incidents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Group {
    pub title: String,
    pub hits: Vec<Hit>,
    /// The page that continues the search; empty if there can be no more matches.
    pub more: String,
    /// Why matches may be missing; empty if the search was complete.
    pub notice: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hit {
    pub title: String,
    pub caption: String,
    /// The path of its page.
    pub href: String,
}
