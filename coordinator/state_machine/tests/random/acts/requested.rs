//! The random test step for a person's request, which the SRE agent first tries to forge.

use super::*;
use picket_core::action::Remediation;
use picket_core::requested::ActionRequest;

impl CheckedWorld {
    pub(super) fn run_request_step(&mut self, act: &Move) {
        let Move::Request {
            service: n,
            replicas,
            is_allowed,
            late,
        } = *act
        else {
            return;
        };
        let change = self
            .w
            .policy_change(|policy| policy.allow_requests = is_allowed);
        self.w.send(&human(), change);
        let mut action = restart_proposal(service("shop", usize::from(n))).action;
        if replicas != 4 {
            action.remediation = Remediation::Scale { replicas, from: 4 };
        }
        let request = ActionRequest {
            action,
            incident: None,
            why: String::new(),
        };
        let proposal = Box::new(request.to_proposal(self.w.state.now()));
        let shown = self.shown_stop_epoch(late);
        let command = request.into_command(shown);
        for forged in [Command::Propose { proposal }, command.clone()] {
            let reply = self.w.send(&SRE, forged);
            assert_eq!(refusal_rules(reply), [LimitRule::NotAllowed]);
        }
        self.send_authorisation(shown, command);
    }
}
