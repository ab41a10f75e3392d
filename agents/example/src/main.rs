//! An agent that keeps enough replicas of the most important Deployments. It uses only Picket's
//! public interfaces; copy this folder to begin an agent of your own.

mod causes;
mod checks;

use picket_agent_runtime::AgentProfile;
use picket_core::anomaly::Symptom;
use picket_core::ids::AgentKind;
use picket_core::manifest::PriorityClass;
use std::process::ExitCode;

/// Two in each of two zones, so that one pod may fail while a zone is down.
const REPLICAS_MIN: u32 = 4;
/// Connects the check, which sees it, with the cause, which explains it.
const FEW_REPLICAS: Symptom = Symptom::named("few_replicas");

fn main() -> ExitCode {
    picket::agent_program::main(AgentProfile {
        checks: checks::ALL,
        causes: causes::ALL,
        runbooks: picket_agent_runtime::runbooks!["too-little-redundancy"],
        ..AgentProfile::new(AgentKind::named("example"), PriorityClass::Repair)
    })
}
