//! Commands with which an agent earns autonomy and gets it back. The random tests use them too.

use super::Reply;
use super::world::{World, human};
use picket_core::access::AccessChange;
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_core::outcome::Adjudication;

/// Returns the command that sets the SRE agent's requirements for promotion.
pub fn set_gate_command(
    w: &World,
    accuracy_threshold: Option<f64>,
    episodes_min: Option<u32>,
) -> Command {
    let mut own = w.state.policy().of_agent(AgentKind::Sre);
    own.promotion.accuracy_threshold = accuracy_threshold;
    own.promotion.episodes_min = episodes_min;
    let mut policy = Box::new(w.state.policy().with_agent(AgentKind::Sre, own));
    policy.version += 1;
    Command::SetPolicy { policy }
}

/// Judges one diagnosis of the SRE agent on each of several days.
pub fn judge_one_a_day(w: &mut World, days: u32, correct: bool) {
    for _ in 0..days {
        let adjudication = Adjudication {
            incident: "inc-daily".into(),
            opened_at: Some(w.now),
            agent: AgentKind::Sre,
            episode: "east/shop/s1|crash_loop".into(),
            correct,
            diagnosed: true,
            stated: None,
            by: String::new(),
            at: w.now,
        };
        let reply = w.send(&human(), Command::Adjudicate { adjudication });
        assert_eq!(reply, Reply::Done);
        w.advance_ms(24 * 3_600_000);
    }
}

pub fn restore_autonomy_command(stop_epoch: u64) -> Command {
    let why = "false alarm".to_owned();
    AccessChange::RestoreAutonomy { stop_epoch, why }.into()
}
