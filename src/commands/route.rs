//! `picket route`: shows which receivers get what, and sends them a test.

use super::{steering, table};
use crate::setup::side_files;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, ensure};
use picket_adapters::clock::wall_clock;
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::routing::channel::{ChannelOpener, ServiceClocks};
use picket_chatops::routing::routes::{Event, Routes};
use picket_chatops::routing::settings::{Receiver, Route};
use picket_chatops::settings::ChatOpsSettings;
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::Quiet;
use picket_core::selector::Matched;
use picket_core::severity::Severity;
use picket_core::topics;
use picket_core::words::PagingWords;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const BUS_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(clap::Args)]
pub struct RouteOptions {
    /// Show where an incident of this workload would go: CLUSTER/NAMESPACE/NAME.
    #[arg(group = "target", value_parser = parse_workload)]
    workload: Option<ServiceId>,
    /// Agent that handles the incident.
    #[arg(long, default_value = "sre")]
    agent: AgentKind,
    /// Severity of the incident, from 1 (worst) to 4.
    #[arg(long, default_value = "2", value_parser = parse_severity)]
    severity: Severity,
    /// Show this receiver, whatever the routes say.
    #[arg(long, group = "target", value_name = "NAME")]
    receiver: Option<String>,
    /// Send a test message to the workload's receivers, or to --receiver.
    #[arg(long, requires = "target")]
    send_test: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn parse_workload(text: &str) -> Result<ServiceId, String> {
    let parts = Vec::from_iter(text.split('/'));
    let is_exact = !parts.contains(&"") && !text.contains('*');
    match parts[..] {
        [cluster, namespace, name] if is_exact => Ok(ServiceId::new(cluster, namespace, name)),
        [cluster, namespace, kind, name] if is_exact => {
            Ok(ServiceId::of_workload(cluster, namespace, kind, name))
        }
        _ => Err("name one workload as CLUSTER/NAMESPACE/NAME".to_owned()),
    }
}

fn parse_severity(text: &str) -> Result<Severity, String> {
    let number = text.parse::<u8>();
    Severity::try_from(number.map_err(|_| "write a number from 1 to 4".to_owned())?)
}

#[derive(Serialize)]
struct ShownRoute<'a> {
    #[serde(flatten)]
    route: &'a Route,
    /// `None` if the workloads are not known.
    matches: Option<Matched>,
}

#[derive(Serialize)]
struct ShownChannel<'a> {
    receiver: &'a str,
    channel: NotificationChannel,
    is_test_sent: bool,
    test_error: Option<String>,
}

/// An open incident of the workload.
#[derive(Serialize)]
struct ShownIncident<'a> {
    id: &'a IncidentId,
    severity: Severity,
    quiet: Option<Quiet>,
    paging: String,
}

async fn show_incidents<'a>(wiring: &Wiring, open: &'a [IncidentRecord]) -> Vec<ShownIncident<'a>> {
    if open.is_empty() {
        return Vec::new();
    }
    let status = steering::read_status(wiring).await;
    let undelivered = steering::undelivered(wiring);
    let show = |record: &'a IncidentRecord| {
        let mute = status
            .as_ref()
            .and_then(|status| record.mute(&status.steering, status.now));
        let words = PagingWords::of(record, mute, undelivered);
        ShownIncident {
            id: &record.incident.id,
            severity: record.incident.severity,
            quiet: record.quiet_with(mute),
            paging: words.map(|words| words.text).unwrap_or_default(),
        }
    };
    open.iter().map(show).collect()
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the channels file is wrong, or if a test was not delivered.
pub async fn run(wiring: &Wiring, options: &RouteOptions) -> anyhow::Result<()> {
    let settings = side_files::read_chat_settings(&wiring.config)?;
    let receivers = choose_receivers(&settings, options)?;
    let mut warnings = Vec::new();
    let read = tokio::time::timeout(BUS_TIMEOUT, read_workloads(wiring)).await;
    let (workloads, mut incidents) = read
        .unwrap_or_else(|_| Err(anyhow::anyhow!("the bus does not answer")))
        .map_err(|error| warnings.push(format!("cannot tell what the routes match: {error:#}")))
        .map_or((None, Vec::new()), |(all, open)| (Some(all), open));
    let is_asked = |one: &ServiceId| Some(one) == options.workload.as_ref();
    incidents.retain(|record| record.incident.services.iter().any(is_asked));
    let incidents = show_incidents(wiring, &incidents).await;
    let mut routes = Vec::new();
    for route in &settings.routes {
        let (selector, name) = (route.selector(), &route.receiver);
        let matches = workloads.as_ref().map(|all| selector.matched(all));
        for warning in matches.iter().flat_map(|found| &found.warnings) {
            warnings.push(format!("the route to {name}: {warning}"));
        }
        for agent in route
            .agents
            .iter()
            .filter(|one| !AgentKind::ALL.contains(one))
        {
            warnings.push(format!(
                "`{agent}` is no built-in agent; check `picket agent ls`"
            ));
        }
        routes.push(ShownRoute { route, matches });
    }
    if let (Some(workload), Some(all)) = (&options.workload, &workloads)
        && !all.contains(workload)
    {
        warnings.push(format!("Picket knows no workload {workload}"));
    }
    for gap in Routes::of(&settings).gaps() {
        let what = gap.blind_spot(!wiring.config.mesh.page_url.is_empty()).what;
        warnings.push(format!(
            "{what} If its URL comes from a variable, run this where the notifier runs."
        ));
    }
    let clocks = ServiceClocks {
        run: wiring.clock_fn(),
        wall: Arc::new(wall_clock),
    };
    let opener = ChannelOpener::new(&settings, clocks)?;
    let mut checks = Vec::new();
    for one in &receivers {
        for channel in one.channels() {
            checks.push(show_channel(
                options.send_test.then_some(&opener),
                one,
                channel,
            ));
        }
    }
    let channels = futures::future::join_all(checks).await;
    let names = Vec::from_iter(receivers.iter().map(|one| one.name.as_str()));
    if options.json {
        super::print_json(&serde_json::json!({
            "routes": routes, "receivers": names, "channels": channels,
            "incidents": incidents, "warnings": warnings,
        }))?;
    } else {
        print_routes(&routes);
        if let Some(workload) = &options.workload {
            let (severity, agent, names) = (options.severity, options.agent, names.join(", "));
            println!("A {severity} incident of {agent} in {workload} goes to {names}.");
            println!("It pages unless a reason holds it back (docs/concepts/paging.md).");
            for ShownIncident {
                id,
                severity,
                paging,
                ..
            } in &incidents
            {
                println!("{id} is open as {severity}. {paging}");
            }
            println!();
        }
        print_channels(&channels);
        for warning in warnings {
            eprintln!("warning: {warning}");
        }
    }
    if options.send_test {
        ensure!(!channels.is_empty(), "there is no channel to test");
        let failed = channels.iter().filter(|one| !one.is_test_sent).count();
        ensure!(
            failed == 0,
            "{failed} of {} channels did not accept the test",
            channels.len()
        );
    }
    Ok(())
}

fn choose_receivers(
    settings: &ChatOpsSettings,
    options: &RouteOptions,
) -> anyhow::Result<Vec<Receiver>> {
    let mut all = settings.all_receivers();
    if let Some(name) = &options.receiver {
        let known = Vec::from_iter(all.iter().map(|one| one.name.as_str())).join(", ");
        all.retain(|one| one.name == *name);
        ensure!(
            !all.is_empty(),
            "`{name}` is not one of the receivers: {known}"
        );
    }
    if let Some(workload) = &options.workload {
        let routes = Routes::of(settings);
        let names = routes.receivers(&Event {
            place: workload.clone(),
            agent: Some(options.agent),
            severity: options.severity,
        });
        all.retain(|one| names.contains(one.name.as_str()));
    }
    Ok(all)
}

/// Returns the workloads and the open incidents. It reads the bus, because the notifier's machine has no user's certificate for the coordinator.
async fn read_workloads(
    wiring: &Wiring,
) -> anyhow::Result<(BTreeSet<ServiceId>, Vec<IncidentRecord>)> {
    let bus = wiring.connect_bus().await?;
    let mut clusters = topics::FACTS.all().read(&bus).await?.peekable();
    clusters.peek().context("no cluster has reported yet")?;
    let mut all = BTreeSet::from_iter(clusters.flat_map(|one| one.facts.services.into_keys()));
    let apart = topics::SERVICE.all().read(&bus).await?;
    all.extend(
        apart
            .filter(|one| one.facts.is_some())
            .map(|one| one.service),
    );
    // Only the names have the workloads that Picket cannot change, such as CronJobs.
    let names = topics::NAMES.all().read(&bus).await?;
    all.extend(
        names
            .map(|names| names.workload)
            .filter(|workload| matches!(workload.kind(), Some("CronJob" | "Job"))),
    );
    let records = topics::INCIDENT.all().read(&bus).await?;
    let open = Vec::from_iter(records.filter(|record| {
        record.incident.status == IncidentStatus::Open && !record.incident.is_episode()
    }));
    all.extend(open.iter().map(|record| record.incident.service.clone()));
    Ok((all, open))
}

async fn show_channel<'a>(
    tester: Option<&ChannelOpener>,
    receiver: &'a Receiver,
    channel: NotificationChannel,
) -> ShownChannel<'a> {
    let error = match tester {
        Some(opener) => opener.send_test(receiver, channel).await.err(),
        None => None,
    };
    ShownChannel {
        receiver: &receiver.name,
        channel,
        is_test_sent: tester.is_some() && error.is_none(),
        test_error: error.map(|error| error.to_string()),
    }
}

fn list<T: ToString>(values: &[T]) -> String {
    match values {
        [] => "all".to_owned(),
        _ => Vec::from_iter(values.iter().map(T::to_string)).join(", "),
    }
}

fn print_routes(routes: &[ShownRoute<'_>]) {
    let rows = routes.iter().map(|ShownRoute { route, matches }| {
        let matches = (matches.as_ref()).map_or_else(|| "not known".to_owned(), Matched::summary);
        [
            route.receiver.clone(),
            route.selector().to_string(),
            list(&route.agents),
            list(&route.severities),
            if route.continues { "yes" } else { "no" }.to_owned(),
            matches,
        ]
    });
    let header = [
        "RECEIVER",
        "SELECTOR",
        "AGENTS",
        "SEVERITIES",
        "CONTINUE",
        "MATCHES NOW",
    ];
    table::print(header, &Vec::from_iter(rows), "There are no routes.");
    println!("What no route matches goes to the receiver default.\n");
}

fn print_channels(channels: &[ShownChannel<'_>]) {
    let rows = channels.iter().map(|one| {
        let test = match (&one.test_error, one.is_test_sent) {
            (Some(why), _) => format!("failed: {why}"),
            (None, true) => "sent".to_owned(),
            (None, false) => "not tried".to_owned(),
        };
        [
            one.receiver.to_owned(),
            one.channel.as_str().to_owned(),
            test,
        ]
    });
    let empty = "No channel gets these messages (docs/guides/routes.md).";
    table::print(
        ["RECEIVER", "CHANNEL", "TEST"],
        &Vec::from_iter(rows),
        empty,
    );
}
