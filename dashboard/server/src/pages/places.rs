//! Reads the places that users type, and says what they match.

use crate::view::View;
use picket_core::access::Target;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::policy::Restriction;
use picket_core::selector::{Matched, Selector};
use picket_dashboard_api::policy::{FormMatches, Matches, Place, PolicyForm};

pub fn to_place(selector: &Selector) -> Place {
    Place {
        cluster: selector.clusters.join(", "),
        namespace: selector.namespaces.join(", "),
        workload: selector.workloads.join(", "),
    }
}

fn read_names(text: &str) -> Vec<String> {
    let names = text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    let names = Vec::from_iter(names.map(str::to_owned));
    // A lone comma is a mistake, and must not mean all.
    if names.is_empty() && !text.trim().is_empty() {
        return vec![text.to_owned()];
    }
    names
}

pub fn to_selector(place: &Place) -> Selector {
    Selector {
        clusters: read_names(&place.cluster),
        namespaces: read_names(&place.namespace),
        workloads: read_names(&place.workload),
    }
}

/// Returns the keys `cluster` and `namespace`, and the lists. A plain name goes into its key, which
/// older nodes and agents understand too.
pub fn to_keys(place: &Place) -> (Option<ClusterName>, Option<String>, Selector) {
    let mut lists = to_selector(place);
    let is_plain =
        |names: &[String]| names.len() <= 1 && !names.iter().any(|one| one.contains('*'));
    if is_plain(&lists.clusters) && is_plain(&lists.namespaces) && lists.problems().is_empty() {
        (
            lists.clusters.pop().map(ClusterName),
            lists.namespaces.pop(),
            lists,
        )
    } else {
        (None, None, lists)
    }
}

fn describe(matched: Option<Matched>) -> Matches {
    let unread = "Picket has not read the workloads yet, so it cannot tell what this matches";
    match matched {
        Some(matched) => Matches {
            sentence: format!("Matches {} now.", matched.summary()),
            warnings: matched.warnings,
        },
        None => Matches {
            sentence: String::new(),
            warnings: vec![unread.to_owned()],
        },
    }
}

/// The workloads that one caller sees.
pub struct KnownWorkloads {
    /// `None` until the bus has answered.
    all: Option<Vec<ServiceId>>,
}

impl KnownWorkloads {
    pub fn new(view: &View) -> Self {
        let all = view.inventory.workloads.keys();
        let seen = all.filter(|one| view.access.sees(&Target::service(one)));
        Self {
            all: view.inventory.is_loaded.then(|| seen.cloned().collect()),
        }
    }

    pub fn in_restriction(&self, one: &Restriction) -> Matches {
        describe(self.all.as_deref().map(|all| one.matched(all)))
    }

    pub fn in_place(&self, place: &Selector) -> Matches {
        describe(self.all.as_deref().map(|all| place.matched(all)))
    }

    pub fn in_form(&self, form: &PolicyForm) -> FormMatches {
        let of = |place: &Place| self.in_place(&to_selector(place));
        let playbooks = form.playbooks.iter().flatten();
        FormMatches {
            caps: form.caps.iter().map(|row| of(&row.place)).collect(),
            freezes: form.freezes.iter().map(|row| of(&row.place)).collect(),
            settings: form.settings.iter().map(|row| of(&row.place)).collect(),
            places: form.places.iter().map(|row| of(&row.place)).collect(),
            playbooks: playbooks.map(|row| of(&row.place)).collect(),
        }
    }
}
