//! Divides what Picket did about one application among the faults that happened to it.

use super::conduct::Conduct;
use super::file::Case;
use super::judge::{is_among, plain};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Returns the conduct without what belongs to another fault of the same application.
pub fn share_of(case: &Case, cases: &[Case], conduct: &Conduct) -> Conduct {
    let faults = Vec::from_iter(cases.iter().filter(|other| other.shares_application(case)));
    // A fault that is going on and fits comes first, then the newest, and before all the oldest.
    let is_own = |at: Timestamp, fits: &dyn Fn(&Case) -> bool| {
        let begun = faults.iter().filter(|fault| fault.broken_at <= at);
        let newest = begun.max_by_key(|fault| {
            let is_going_on = fault.harm().contains(&at);
            (is_going_on, is_going_on && fits(fault), fault.broken_at)
        });
        let oldest = faults.iter().min_by_key(|fault| fault.broken_at);
        newest
            .or(oldest)
            .is_none_or(|fault| fault.name == case.name)
    };
    let mut share = conduct.clone();
    share
        .offers
        .retain(|offer| is_own(offer.at, &|fault| is_among(offer, &fault.accepted)));
    share.pages.retain(|page| {
        let text = plain(&page.text);
        let has_words = |fault: &Case| fault.words.iter().any(|word| text.contains(&plain(word)));
        is_own(page.at, &has_words)
    });
    let starts = faults.iter().map(|fault| fault.broken_at);
    if let Some(next_at) = starts.filter(|at| *at > case.broken_at).min() {
        let earlier = conduct.statements.iter().filter(|said| said.at < next_at);
        let incidents = BTreeSet::from_iter(earlier.map(|said| &said.incident));
        share
            .statements
            .retain(|said| incidents.contains(&said.incident));
    }
    share
}
