//! Tests the dashboard over real HTTP, and its page in a real browser.

mod api;
mod ask;
mod blind_spots;
mod browser;
#[path = "../../../../tests/cache/packages.rs"]
mod cached_packages;
mod choices;
mod client;
mod conclusions;
mod fake;
mod new_installation;
mod pages;
mod playbooks;
mod policies;
mod report;
mod roles;
mod search;
mod steering;
mod teams;
