//! Replies to alerts with Picket's diagnosis: an annotation in Grafana, a reply in the Slack thread
//! of the alert, and a proposed silence. Each reply is sent once per diagnosis.

pub mod alertmanager;
pub mod answer_log;
pub mod answerer;
pub mod confined;
pub mod finding;
pub mod grafana;
pub mod settings;
pub mod silence;
pub mod silence_requests;
pub mod thread;
