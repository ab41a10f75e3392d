//! Tells an admin what a standing approval does not get past. The coordinator decides each run.

use super::{Playbook, PlaybookAction};
use crate::action::{Action, Remediation};
use crate::blocker::Blocker;
use crate::coordination::CoordinatorStatus;
use crate::facts::ServiceFacts;
use crate::guard::{Guard, check_guard};
use crate::ids::{AgentKind, ServiceId};
use crate::kept_data::check_data;
use crate::phase::Phase;
use crate::policy::PolicyView;

impl Playbook {
    /// Returns the known reasons why it would not run unattended now, as clauses. Without `facts`,
    /// it judges the workload by its kind alone.
    #[must_use]
    pub fn obstacles(
        &self,
        service: &ServiceId,
        facts: Option<&ServiceFacts>,
        status: &CoordinatorStatus,
        policy: &PolicyView,
    ) -> Vec<String> {
        let plain = ServiceFacts {
            guard: Guard::Free,
            ..ServiceFacts::default()
        };
        let (known, cluster) = (facts.unwrap_or(&plain), &service.cluster);
        let action = Action {
            service: service.clone(),
            remediation: match self.action {
                PlaybookAction::Restart => Remediation::RolloutRestart,
                // The revision is not known yet, and none has this number.
                PlaybookAction::Rollback => Remediation::Rollback { to_revision: -1 },
                PlaybookAction::Scale { replicas } => Remediation::Scale {
                    replicas,
                    from: known.desired,
                },
            },
        };
        let blocker = Blocker::find(AgentKind::Sre, &action, status, policy);
        let mut found = Vec::from_iter(blocker.map(|one| one.to_string()));
        if status.fleet.cap_of(cluster) == Phase::Assist {
            found.push(format!(
                "{cluster} is capped at Assist; an admin can lift that with `picket cluster cap`"
            ));
        }
        for one in policy.freezes_and_caps(status.now) {
            if one.cap_on(AgentKind::Sre, &action) == Some(Phase::Assist) {
                found.push(format!("cap {} keeps the agent in Assist here", one.id));
            }
        }
        let own = policy.policy.limits_of(AgentKind::Sre);
        for (applies, why) in [
            (
                status.holds.contains_key(service),
                "the workload is on hold",
            ),
            (known.protected, "Picket may not change this workload"),
            (
                !own.allows(action.kind()),
                "the policy does not allow this kind of action",
            ),
            (
                policy.policy.approval_severities.contains(&3)
                    || own.approval_severities.contains(&3),
                "the policy asks for approval at Sev-3",
            ),
        ] {
            found.extend(applies.then(|| why.to_owned()));
        }
        found.extend(
            check_data(&action, known)
                .into_iter()
                .chain(check_guard(&action, known))
                .map(|one| one.reason),
        );
        found
    }
}
