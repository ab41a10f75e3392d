//! Tests the whole mesh with real processes: the demo, `kill -9`, the browser,
//! replays, alerts and the command line.

mod alertmanager;
mod browser;
#[path = "../cache/packages.rs"]
mod cached_packages;
mod chart;
mod closed_pipes;
mod commands;
mod coordinator;
mod dashboard_files;
mod demo;
mod gateways;
mod joining;
mod kill_nine;
mod login;
mod mixed_versions;
mod notifier;
#[path = "../oidc/provider.rs"]
mod oidc;
mod own_agent;
mod own_telemetry;
mod page_settings;
#[path = "../postgres/server.rs"]
mod postgres;
mod prometheus;
mod reference;
mod reference_run;
mod replay;
mod run;
mod runbooks;
mod sandbox;
mod savings;
mod scripted;
mod sdk;
mod secrets;
mod signed_in_run;
mod silence;
mod store;
mod stress;
mod suggestions;
mod support_bundle;
mod tutorials;
mod uninstall;
mod up;
mod up_run;
mod upgrade;
