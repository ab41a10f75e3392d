//! Describes the receivers that should get pages and have no channel.

use super::settings::DEFAULT_RECEIVER;
use picket_core::blind_spot::BlindSpot;

/// The kind of blind spot with which the notifier reports that some pages reach none of its channels.
pub const PAGES_REACH_NOBODY: &str = "pages_reach_nobody";
const RECEIVER_WITHOUT_CHANNEL: &str = "receiver_without_channel";

/// A receiver that routes lead to, that has no channel, and that is not declared empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub receiver: String,
    /// True if a channel of the default receiver gets its pages instead.
    pub is_covered: bool,
}

impl Gap {
    /// `mesh.page_url` gets the pages of all teams, so with it none is lost.
    #[must_use]
    pub fn blind_spot(&self, has_page_url: bool) -> BlindSpot {
        let name = &self.receiver;
        let (pages, fix) = if name == DEFAULT_RECEIVER {
            (
                "the pages that no route matches",
                "Put a channel at the top of the channels file, and set its variables for the \
                 notifier. To discard those pages, add `{ name: default }` to `receivers`.",
            )
        } else {
            (
                "its pages",
                "Give it a channel, and set its variables for the notifier. To discard its pages, \
                 keep only its name.",
            )
        };
        let (kind, fate) = match (self.is_covered, has_page_url) {
            (true, _) => (RECEIVER_WITHOUT_CHANNEL, "go to the receiver default"),
            (false, true) => (PAGES_REACH_NOBODY, "reach only mesh.page_url"),
            (false, false) => (PAGES_REACH_NOBODY, "reach nobody"),
        };
        let what = format!("The receiver {name} has no channel, so {pages} {fate}.");
        BlindSpot {
            is_notice: has_page_url && name == DEFAULT_RECEIVER,
            ..BlindSpot::new(kind, what, fix)
        }
    }
}
