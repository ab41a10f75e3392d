//! Prints advice as a table, as JSON or as CSV.

use crate::commands::scan::printable;
use crate::commands::table;
use crate::process::output::Output;
use picket_agent_finops::price::Prices;
use picket_agent_finops::sizing::Coverage;
use picket_core::advice::{RequestAdvice, TargetAdvice, WorkloadAdvice};
use picket_inventory::pluralise;
use serde::Serialize;
use serde_json::{Value, json};

const MIB: f64 = 1_048_576.0;

#[derive(Serialize)]
pub(super) struct AdviceReport<'a> {
    /// `None` without a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removable_nodes: Option<Value>,
    /// Those that save most come first.
    containers: Vec<Row<'a>>,
    /// What remains after the requests that must grow.
    monthly_saving: f64,
    currency: String,
    /// Where the prices come from.
    prices: &'static str,
    /// Why objects may be missing.
    unknown: Vec<String>,
    /// The shares of the requests that have advice, and of those that were left out.
    coverage: Value,
    /// What the figures assume.
    pub notes: Vec<String>,
    #[serde(skip)]
    total: String,
}

#[derive(Serialize)]
struct Row<'a> {
    workload: &'a str,
    container: &'a str,
    pods: f64,
    days: f64,
    cpu_request: &'a RequestAdvice,
    memory_request: &'a RequestAdvice,
    /// Negative if the container needs more; `None` without advice.
    monthly_saving: Option<f64>,
    /// The targets that must change together with the workload's requests.
    autoscaler_targets: &'a [TargetAdvice],
    obstacle: Option<&'a str>,
    #[serde(skip)]
    lacks_data: bool,
}

impl<'a> AdviceReport<'a> {
    pub fn new(advice: &'a [WorkloadAdvice], prices: &Prices, unknown: Vec<String>) -> Self {
        let (mut containers, mut total) = (Vec::new(), prices.monthly(0.0, 0.0));
        for workload in advice {
            for one in &workload.containers {
                let pods = workload.pods;
                let saving = prices.monthly(one.cpu.freed() * pods, one.memory.freed() * pods);
                total.amount = total.amount.saturating_add(saving.amount);
                let has_advice = one.cpu.advised.or(one.memory.advised).is_some();
                containers.push(Row {
                    workload: &workload.workload,
                    container: &one.container,
                    pods,
                    days: one.days,
                    cpu_request: &one.cpu,
                    memory_request: &one.memory,
                    monthly_saving: has_advice.then(|| saving.value()),
                    autoscaler_targets: &workload.targets,
                    obstacle: workload.obstacle.as_deref(),
                    lacks_data: !has_advice
                        && one.memory.used.is_none()
                        && !workload.is_left_to_vpa,
                });
            }
        }
        let saving = |row: &Row<'_>| row.monthly_saving.unwrap_or(f64::NEG_INFINITY);
        containers.sort_by(|a, b| saving(b).total_cmp(&saving(a)));
        let coverage = Coverage::of(advice);
        let describe = |[cpu, memory]: [f64; 2]| {
            format!(
                "{:.0} % of the requested CPU and {:.0} % of the requested memory",
                100.0 * cpu,
                100.0 * memory
            )
        };
        let left_out = coverage
            .left_out()
            .map(|(why, shares)| format!("Left out: {} ({why}).", describe(shares)));
        let notes = [format!(
            "The advice covers {}.",
            describe(coverage.advised())
        )]
        .into_iter()
        .chain(left_out);
        let left_out = coverage
            .left_out()
            .map(|(why, [cpu, memory])| json!({"why": why, "cpu": cpu, "memory": memory}));
        let [cpu, memory] = coverage.advised();
        Self {
            removable_nodes: None,
            containers,
            coverage: json!({"cpu": cpu, "memory": memory, "left_out": Value::from_iter(left_out)}),
            notes: notes.collect(),
            monthly_saving: total.value(),
            currency: prices.currency.to_string(),
            prices: prices.basis.as_str(),
            unknown,
            total: total.to_string(),
        }
    }

    pub fn print_table(&self) {
        let (unmeasured, rows): (Vec<_>, Vec<_>) =
            self.containers.iter().partition(|row| row.lacks_data);
        let longest = unmeasured.iter().max_by(|a, b| a.days.total_cmp(&b.days));
        let without_advice = longest.map(|row| {
            printable(&format!(
                "There is no advice yet for {}, such as that of {} ({}); --csv lists them.",
                pluralise(unmeasured.len(), "container"),
                row.workload,
                row.memory_request.why
            ))
        });
        if let Some(sentence) = without_advice.as_ref().filter(|_| rows.is_empty()) {
            return println!("{sentence}");
        }
        let cores = |cores: f64| format!("{:.0}m", cores * 1_000.0);
        let bytes = |bytes: f64| format!("{:.0}Mi", bytes / MIB);
        let rows = rows.into_iter().map(|row| {
            let cells = [
                row.workload.to_owned(),
                row.container.to_owned(),
                change(row.cpu_request, cores),
                change(row.memory_request, bytes),
                format!("{:.1}", row.days),
                row.monthly_saving
                    .map_or("-".to_owned(), |amount| format!("{amount:.2}")),
                row.evidence(),
            ];
            cells.map(|cell| printable(&cell))
        });
        let saving = format!("{}/MONTH", self.currency);
        let header = [
            "WORKLOAD",
            "CONTAINER",
            "CPU",
            "MEMORY",
            "DAYS",
            &saving,
            "EVIDENCE",
        ];
        table::print(header, &Vec::from_iter(rows), "Picket found no workload");
        let (all, rows) = (self.containers.len(), self.containers.iter());
        match rows.filter(|row| row.monthly_saving.is_some()).count() {
            0 => {}
            advised => println!(
                "\n{advised} of {all} containers have advice. It frees requests worth {}. The bill \
                 falls only when nodes go.",
                self.total
            ),
        }
        for note in without_advice.iter().chain(&self.notes) {
            println!("{}", printable(note));
        }
    }

    pub fn print_csv(&self) -> anyhow::Result<()> {
        let mut out = csv::WriterBuilder::new()
            .has_headers(false)
            .from_writer(Output);
        out.write_record([
            "workload",
            "container",
            "pods",
            "days",
            "cpu_request_now",
            "cpu_request_advised",
            "memory_request_now",
            "memory_request_advised",
            "monthly_saving",
            "currency",
            "prices",
            "evidence",
        ])?;
        for row in &self.containers {
            let (cpu, memory) = (row.cpu_request, row.memory_request);
            out.serialize((
                (
                    printable(row.workload),
                    printable(row.container),
                    row.pods,
                    row.days,
                ),
                (cpu.now, cpu.advised, memory.now, memory.advised),
                (
                    row.monthly_saving,
                    &self.currency,
                    self.prices,
                    printable(&row.evidence()),
                ),
            ))?;
        }
        Ok(out.flush()?)
    }
}

impl Row<'_> {
    fn evidence(&self) -> String {
        let (cpu, memory) = (&self.cpu_request.why, &self.memory_request.why);
        let mut text = if cpu == memory {
            cpu.clone()
        } else {
            format!("CPU: {cpu}. Memory: {memory}")
        };
        for target in self.autoscaler_targets {
            text += &format!(". Also move {target}");
        }
        if let Some(obstacle) = self.obstacle.filter(|_| self.monthly_saving.is_some()) {
            text += &format!(". Note that {obstacle}");
        }
        text
    }
}

fn change(request: &RequestAdvice, format: impl Fn(f64) -> String) -> String {
    let now = request.now.map_or("none".to_owned(), &format);
    match request.advised {
        Some(advised) => format!("{now} -> {}", format(advised)),
        None => now,
    }
}
