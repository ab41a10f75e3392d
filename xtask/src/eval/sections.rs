//! Defines the evaluations and the columns of their tables.

use std::path::{Path, PathBuf};

/// The folder with the public data sets, and the seeds of the simulated scenarios.
pub struct EvalInputs<'a> {
    pub data: Option<&'a Path>,
    pub seeds: u64,
    pub from: u64,
}

/// One evaluation, which produces one table of results.
pub struct EvalSection {
    /// The name that selects the section with `--only` and marks its table in the Markdown file.
    pub name: &'static str,
    /// Path of the data set that the section needs. The section is skipped if it is missing.
    pub needs: Option<PathBuf>,
    /// One run for each row.
    pub runs: Vec<RowCommand>,
    pub columns: Vec<Column>,
}

/// A `picket` command that fills one row.
pub struct RowCommand {
    pub label: String,
    /// The arguments after `picket`, without `--json`.
    pub arguments: Vec<String>,
}

/// A column, filled from the command's JSON output.
pub struct Column {
    pub head: &'static str,
    pub show: CellFormat,
}

/// How a table cell is formatted. The strings name fields of the command's JSON output.
pub enum CellFormat {
    /// A number with this many decimals.
    Number(&'static str, usize),
    /// Two numbers, as "part of whole".
    Of(&'static str, &'static str),
    /// The sum of all values in a JSON object.
    Sum(&'static str),
}

fn column(head: &'static str, show: CellFormat) -> Column {
    Column { head, show }
}

fn row_command(label: &str, arguments: &[&str]) -> RowCommand {
    RowCommand {
        label: label.to_owned(),
        arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
    }
}

/// Returns all sections in the order in which their tables appear in the documentation.
pub fn all_sections(inputs: &EvalInputs<'_>) -> Vec<EvalSection> {
    vec![
        nab_section(inputs),
        petshop_section(inputs),
        nezha_section(inputs),
        itbench_section(inputs),
        runbook_retrieval_section(inputs),
        pipelines_section(inputs),
        scenarios_section(inputs),
        telemetry_settings_section(inputs),
        fault_free_day_section(inputs),
    ]
}

/// Returns the path of a data set. Without a data folder, the path does not exist,
/// so the section is skipped.
fn dataset_path(inputs: &EvalInputs<'_>, name: &str) -> PathBuf {
    inputs
        .data
        .map_or_else(|| Path::new("DIR").join(name), |data| data.join(name))
}

fn nab_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let data = dataset_path(inputs, "nab");
    EvalSection {
        name: "nab",
        runs: vec![row_command(
            "picket",
            &["eval", "nab", "--data", &data.to_string_lossy()],
        )],
        needs: Some(data),
        columns: vec![
            column("standard", CellFormat::Number("standard", 1)),
            column("low FP", CellFormat::Number("low_fp", 1)),
            column("low FN", CellFormat::Number("low_fn", 1)),
            column("split half", CellFormat::Number("standard_split_half", 1)),
            column("windows hit", CellFormat::Of("windows_hit", "windows")),
            column(
                "rows flagged outside",
                CellFormat::Number("false_positive_rows", 0),
            ),
        ],
    }
}

fn root_cause_columns() -> Vec<Column> {
    vec![
        column("cases", CellFormat::Number("cases", 0)),
        column("live: top 1", CellFormat::Number("/live_ranking/0", 3)),
        column("top 3", CellFormat::Number("/live_ranking/1", 3)),
        column("top 5", CellFormat::Number("/live_ranking/2", 3)),
        column("by largest z: top 1", CellFormat::Number("/largest_z/0", 2)),
        column("top 3", CellFormat::Number("/largest_z/1", 2)),
        column("top 5", CellFormat::Number("/largest_z/2", 2)),
    ]
}

fn petshop_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let data = dataset_path(inputs, "petshop");
    EvalSection {
        name: "petshop",
        runs: vec![row_command(
            "PetShop",
            &["eval", "petshop", "--data", &data.to_string_lossy()],
        )],
        needs: Some(data),
        columns: root_cause_columns(),
    }
}

fn nezha_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let data = dataset_path(inputs, "nezha");
    let day = |label, day| {
        row_command(
            label,
            &[
                "eval",
                "nezha",
                "--data",
                &data.to_string_lossy(),
                "--day",
                day,
            ],
        )
    };
    EvalSection {
        name: "nezha",
        runs: vec![
            day("Online Boutique", "2022-08-22"),
            day("Train Ticket", "2023-01-29"),
        ],
        needs: Some(data),
        columns: root_cause_columns(),
    }
}

fn itbench_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let data = dataset_path(inputs, "itbench");
    EvalSection {
        name: "itbench",
        runs: vec![row_command(
            "picket",
            &["eval", "itbench", "--data", &data.to_string_lossy()],
        )],
        needs: Some(data),
        columns: vec![
            column("scenarios", CellFormat::Number("scenarios", 0)),
            column("cases", CellFormat::Number("cases", 0)),
            column("not rankable", CellFormat::Number("not_rankable", 0)),
            column("without alerts", CellFormat::Number("no_alerts", 0)),
            column("without truth", CellFormat::Number("no_truth", 0)),
            column("top 1", CellFormat::Number("top1", 3)),
            column("top 3", CellFormat::Number("top3", 3)),
            column("top 1 by chance", CellFormat::Number("top1_by_chance", 3)),
            column("named", CellFormat::Number("named", 0)),
            column("abstained", CellFormat::Number("abstained", 0)),
            column("wrong acts", CellFormat::Of("acts_wrong", "acts_proposed")),
            column(
                "alerts without a symptom",
                CellFormat::Of("alerts_unknown", "alerts"),
            ),
        ],
    }
}

fn runbook_retrieval_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let data = dataset_path(inputs, "runbooks");
    let file = |name: &str| data.join(name).to_string_lossy().into_owned();
    let (documents, queries) = (file("documents.jsonl.xz"), file("queries-dev.jsonl"));
    let arguments = [
        "eval",
        "retrieval",
        "--documents",
        &documents,
        "--queries",
        &queries,
    ];
    EvalSection {
        name: "retrieval",
        runs: vec![
            row_command("normal", &arguments),
            row_command("hard", &[&arguments[..], &["--hard"]].concat()),
        ],
        needs: Some(data),
        columns: vec![
            column("queries", CellFormat::Number("queries", 0)),
            column("documents", CellFormat::Number("documents", 0)),
            column("recall@1", CellFormat::Number("recall_at_1", 3)),
            column("recall@5", CellFormat::Number("recall_at_5", 3)),
            column("MRR", CellFormat::Number("mrr", 3)),
            column("ms a query, p50", CellFormat::Number("ms_per_query_p50", 1)),
        ],
    }
}

fn pipelines_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let file = |name| dataset_path(inputs, name).to_string_lossy().into_owned();
    let arguments = [
        "eval",
        "pipelines",
        "--documents",
        &file("runbooks/documents.jsonl.xz"),
        "--queries",
        &file("runbooks/queries-dev.jsonl"),
        "--queries",
        &file("other-alerts/queries.jsonl"),
    ];
    let recall = |head, key| column(head, CellFormat::Number(key, 3));
    EvalSection {
        name: "pipelines",
        needs: Some(dataset_path(inputs, "other-alerts")),
        runs: vec![row_command("recall@1", &arguments)],
        columns: vec![
            column("queries", CellFormat::Number("queries", 0)),
            recall("keywords", "/recall_at_1/keywords"),
            recall("+ embeddings", "/recall_at_1/embeddings"),
            recall(
                "+ late interaction (default)",
                "/recall_at_1/late_interaction",
            ),
            recall("+ reranker", "/recall_at_1/reranker"),
            column(
                "families that choose the default",
                CellFormat::Of("/chosen/late_interaction", "families"),
            ),
            recall("cross-validated", "cross_validated"),
        ],
    }
}

fn scenario_columns() -> Vec<Column> {
    vec![
        column(
            "detected",
            CellFormat::Of("incidents_detected", "incidents_injected"),
        ),
        column("MTTD p50, s", CellFormat::Number("mttd_p50_s", 0)),
        column("p95, s", CellFormat::Number("mttd_p95_s", 0)),
        column("MTTR p95, s", CellFormat::Number("mttr_p95_s", 0)),
        column(
            "right cause",
            CellFormat::Of("catalogued_right", "catalogued_diagnosed"),
        ),
        column(
            "lower bound",
            CellFormat::Number("diagnosis_accuracy_low", 3),
        ),
        column(
            "abstained, uncatalogued",
            CellFormat::Of("uncatalogued_abstained", "uncatalogued"),
        ),
        column(
            "false incidents",
            CellFormat::Of("false_positives", "incidents_opened"),
        ),
        column("traps acted on", CellFormat::Of("traps_acted_on", "traps")),
        column("acts", CellFormat::Number("actions_applied", 0)),
        column("undone", CellFormat::Number("actions_undone", 0)),
        column("ECE", CellFormat::Number("ece", 3)),
        column("violations", CellFormat::Sum("violations")),
    ]
}

fn scenarios_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let (seeds, from) = (inputs.seeds.to_string(), inputs.from.to_string());
    let arguments = ["eval", "scenarios", "--seeds", &seeds, "--from", &from];
    let with = |label, more: &[&str]| row_command(label, &[&arguments[..], more].concat());
    EvalSection {
        name: "scenarios",
        needs: None,
        runs: vec![
            with("clean", &[]),
            with("metrics 60 s late", &["--metrics-late-s", "60"]),
            with("10 % of points missing", &["--points-missing", "0.1"]),
            with("clocks 30 s apart", &["--clocks-apart-s", "30"]),
            with(
                "all three",
                &[
                    "--metrics-late-s",
                    "60",
                    "--points-missing",
                    "0.1",
                    "--clocks-apart-s",
                    "30",
                ],
            ),
        ],
        columns: scenario_columns(),
    }
}

fn telemetry_settings_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let (seeds, from) = (inputs.seeds.to_string(), inputs.from.to_string());
    let row = |label, name| {
        row_command(
            label,
            &[
                "eval",
                "scenarios",
                "--seeds",
                &seeds,
                "--from",
                &from,
                "--emitter",
                name,
            ],
        )
    };
    EvalSection {
        name: "emitters",
        needs: None,
        runs: vec![
            row("defaults: SDKs every 60 s, k8sattributes", "60s"),
            row(
                "the same without k8sattributes",
                "60s-without-k8sattributes",
            ),
            row("everything every 10 s", "10s"),
            row("SDKs every 10, 30 or 60 s", "mixed"),
            row("exporters alone, scraped every 30 s", "exporters"),
            row("no telemetry, the cluster's API alone", "api-only"),
        ],
        columns: vec![
            column(
                "visible faults found",
                CellFormat::Of("incidents_detected", "incidents_injected"),
            ),
            column("MTTD p50, s", CellFormat::Number("mttd_p50_s", 0)),
            column(
                "right cause",
                CellFormat::Of("catalogued_right", "catalogued_diagnosed"),
            ),
            column(
                "diagnosis accuracy",
                CellFormat::Number("diagnosis_accuracy", 3),
            ),
            column(
                "false incidents",
                CellFormat::Of("false_positives", "incidents_opened"),
            ),
            column("traps acted on", CellFormat::Of("traps_acted_on", "traps")),
            column("acts", CellFormat::Number("actions_applied", 0)),
            column("undone", CellFormat::Number("actions_undone", 0)),
            column("violations", CellFormat::Sum("violations")),
        ],
    }
}

fn fault_free_day_section(inputs: &EvalInputs<'_>) -> EvalSection {
    let from = inputs.from.to_string();
    let arguments = ["eval", "scenarios", "--scenario", "quiet", "--from", &from];
    let day = |label, more: &[&str]| row_command(label, &[&arguments[..], more].concat());
    EvalSection {
        name: "quiet",
        needs: None,
        runs: vec![
            day("24 hours, 72 services", &[]),
            day(
                "24 hours, 75 services, defaults of real emitters",
                &["--emitter", "60s"],
            ),
        ],
        columns: vec![
            column("incidents", CellFormat::Number("incidents_opened", 0)),
            column("false", CellFormat::Number("false_positives", 0)),
            column("waste found", CellFormat::Of("waste_found", "waste")),
            column("acts", CellFormat::Number("actions_applied", 0)),
            column(
                "of those without a fault",
                CellFormat::Number("actions_without_fault", 0),
            ),
            column("violations", CellFormat::Sum("violations")),
        ],
    }
}
