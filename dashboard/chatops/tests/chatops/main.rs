//! Tests chat and paging over real HTTP. A local server mocks Slack, Teams and PagerDuty, and a
//! scripted ledger replaces the coordinator.

mod alertmanager_route;
mod answers;
mod bridge;
mod changes;
mod channels;
mod clicks;
mod conclusions;
mod decide;
mod entries;
mod guide;
mod lost_pages;
mod message;
mod mock;
mod notifier;
mod parts;
mod problems;
mod queue;
mod receivers;
mod routes;
mod secrets;
mod security;
mod silence_button;
mod slack_shape;
mod worker;
