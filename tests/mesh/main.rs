//! Tests the program `picket` with real processes: its commands, the demo, `kill -9`, the browser,
//! replays and alerts.

mod alertmanager;
mod browser;
#[path = "../cache/packages.rs"]
mod cached_packages;
mod chart;
mod closed_pipes;
mod collector;
mod commands;
mod coordinator;
mod cost;
mod dashboard_files;
mod demo;
mod gateways;
mod joining;
mod json;
mod kill_nine;
mod login;
mod mesh_run;
mod mixed_versions;
mod nodes;
mod notifier;
#[path = "../oidc/provider.rs"]
mod oidc;
mod otlp_sdk;
mod own_agent;
mod own_telemetry;
mod page_settings;
#[path = "../postgres/server.rs"]
mod postgres;
mod prometheus;
mod recipes;
mod reference;
mod reference_run;
mod replay;
mod run;
mod runbooks;
mod sandbox;
mod savings;
mod scan;
mod scripted;
mod sdk;
mod secrets;
mod signed_in_run;
mod silence;
mod store;
mod stored;
mod stress;
mod suggestions;
mod support_bundle;
mod tutorials;
mod uninstall;
mod up;
mod up_run;
mod upgrade;
