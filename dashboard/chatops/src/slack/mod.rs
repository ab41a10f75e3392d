//! Slack messages with buttons, and the handling of button clicks.

pub mod bot_token;
pub mod button;
pub mod client;
pub mod delivery;
pub mod interaction;
pub mod message;
pub mod press;
pub mod press_log;
mod rate;
pub mod response_url;
pub mod routes;
pub mod signature;
