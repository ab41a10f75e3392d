//! Prints what the model checks: `cargo run -p picket-protocol-model --release -- [--all |
//! --only NAME | --show RULE]`.

use picket_protocol_model::check::{find_counterexample, search_all_states};
use picket_protocol_model::rules::Rule;
use picket_protocol_model::setup::Setup;
use picket_protocol_model::{configurations, switches, wide};
use std::process::ExitCode;
use std::time::Instant;

const USAGE: &str = "usage: picket-protocol-model [--all | --only NAME | --show RULE]
  (nothing)    the configurations of the tests, and every switch
  --all        the wide configurations as well (takes minutes and a gigabyte of memory)
  --only NAME  one configuration, which may be a wide one
  --show RULE  the counterexample without that rule, step by step";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => ExitCode::from(u8::from(
            search_configurations(configurations::ALL.iter()) | check_each_rule_off(),
        )),
        ["--all"] => ExitCode::from(u8::from(
            search_configurations(configurations::ALL.iter().chain(wide::ALL))
                | check_each_rule_off(),
        )),
        ["--only", name] if all_configurations().any(|s| s.name == name) => {
            ExitCode::from(u8::from(search_configurations(
                all_configurations().filter(|s| s.name == name),
            )))
        }
        ["--only", name] => {
            eprintln!(
                "unknown configuration {name}; choose from: {}",
                all_configurations()
                    .map(|s| s.name)
                    .collect::<Vec<_>>()
                    .join("; ")
            );
            ExitCode::from(2)
        }
        ["--show", rule] => print_counterexample(rule),
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn all_configurations() -> impl Iterator<Item = &'static Setup> {
    configurations::ALL.iter().chain(wide::ALL)
}

/// Searches each configuration completely. Returns true if one fails.
fn search_configurations<'a>(setups: impl Iterator<Item = &'a Setup>) -> bool {
    let mut failed = false;
    println!(
        "{:<28} {:>10} {:>6} {:>8}  found",
        "configuration", "states", "depth", "s"
    );
    for setup in setups {
        let begun = Instant::now();
        let done = search_all_states(*setup);
        let found = done.broken.as_ref().map_or_else(
            || "nothing".to_owned(),
            |b| format!("{:?} in {} steps", b.breaks, b.steps.len()),
        );
        let missed = if done.unreached.is_empty() {
            String::new()
        } else {
            format!("; never: {}", done.unreached.join(", "))
        };
        println!(
            "{:<28} {:>10} {:>6} {:>8.1}  {found}{missed}",
            setup.name,
            done.states,
            done.depth,
            begun.elapsed().as_secs_f64()
        );
        failed |=
            done.broken.is_some() || !done.unreached.is_empty() || done.states < setup.states_min;
    }
    failed
}

/// Turns each rule off. Returns true if that violates no invariant, or another one than expected.
fn check_each_rule_off() -> bool {
    let mut failed = false;
    println!(
        "\n{:<18} {:<14} {:<28} {:<6} steps",
        "without", "and without", "configuration", "breaks"
    );
    for switch in switches::ALL {
        let masked: Vec<_> = switch.masked_by.iter().map(|r| format!("{r:?}")).collect();
        let found = find_counterexample(switch.setup_with_rule_off());
        let steps = found
            .as_ref()
            .map_or_else(|| "none found".to_owned(), |c| c.steps.len().to_string());
        let breaks = found.as_ref().map_or("-", |c| c.breaks.as_str());
        println!(
            "{:<18} {:<14} {:<28} {breaks:<6} {steps}",
            format!("{:?}", switch.rule),
            masked.join(" "),
            switch.setup.name
        );
        failed |= found.is_none_or(|c| c.breaks != switch.breaks);
    }
    failed
}

fn print_counterexample(name: &str) -> ExitCode {
    let Some(rule) = Rule::ALL.into_iter().find(|r| format!("{r:?}") == name) else {
        let known: Vec<_> = Rule::ALL.iter().map(|r| format!("{r:?}")).collect();
        eprintln!("unknown rule {name}; choose from: {}", known.join(", "));
        return ExitCode::from(2);
    };
    for switch in switches::ALL.iter().filter(|s| s.rule == rule) {
        println!(
            "without {rule:?} {:?}, in `{}`:",
            switch.masked_by, switch.setup.name
        );
        let Some(found) = find_counterexample(switch.setup_with_rule_off()) else {
            println!("  no invariant is violated");
            continue;
        };
        found
            .steps
            .iter()
            .enumerate()
            .for_each(|(i, step)| println!("  {:>2} {step}", i + 1));
        println!(
            "  breaks {}: {}",
            found.breaks.as_str(),
            found.breaks.description()
        );
    }
    ExitCode::SUCCESS
}
