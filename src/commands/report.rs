//! `picket report`.

use crate::roles::store::records::{RecordQuery, RecordSource};
use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_core::config::Span;
use picket_store::{ReportQuery, find_time_zone};

#[derive(Clone, Debug, clap::Args)]
pub struct ReportOptions {
    /// How far to look back, such as `30d`.
    #[arg(long, default_value = "7d", value_name = "TIME")]
    since: Span,
    /// Count only these namespaces. By default, all that your role covers.
    #[arg(long, value_name = "NS", num_args = 1.., value_delimiter = ',')]
    namespace: Vec<String>,
    /// Where it is night, such as `Europe/Berlin`. By default, this machine's time zone.
    #[arg(long, value_name = "NAME", value_parser = parse_time_zone)]
    time_zone: Option<String>,
    /// Print CSV.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

fn parse_time_zone(name: &str) -> Result<String, String> {
    find_time_zone(name).map(|_| name.to_owned())
}

fn machines_time_zone() -> Option<String> {
    let file = || {
        Some(
            std::fs::read_link("/etc/localtime")
                .ok()?
                .to_str()?
                .to_owned(),
        )
    };
    let setting = std::env::var("TZ").ok().or_else(file)?;
    let name = setting.rsplit("zoneinfo/").next()?;
    parse_time_zone(name.trim_start_matches(':')).ok()
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the coordinator or the store does not answer.
pub async fn run(wiring: &Wiring, options: ReportOptions) -> anyhow::Result<()> {
    let access = super::user_client(wiring)?.access().await?;
    anyhow::ensure!(
        access.role().is_some(),
        "{} has no role: ask an admin for one",
        access.who
    );
    let mut query = Box::new(ReportQuery::new(access, options.since));
    query.namespaces.extend(options.namespace);
    if let Some(zone) = options.time_zone.or_else(machines_time_zone) {
        query.time_zone = zone;
    }
    let source = RecordSource::connect(wiring).await?;
    let report = source.read(RecordQuery::Report { query }).await?.report;
    let dashboard_url = match Login::active() {
        Some(login) => login.url.clone(),
        None => wiring.config.sign_in.public_url(&wiring.config.mesh),
    };
    let report = report.context("the dashboard sent no report")?;
    let report = report.linked_to(&dashboard_url);
    if options.json {
        return super::print_json(&report);
    }
    if options.csv {
        print!("{}", report.to_csv());
    } else {
        print!("{}", report.to_markdown());
    }
    Ok(())
}
