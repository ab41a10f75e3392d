//! Random test steps for clients that acquire, renew and release leases.

use super::*;

fn scopes_from_bits(bits: u8) -> Vec<Scope> {
    let namespace = |name: &str| Scope::Namespace(CLUSTER.into(), name.into());
    let all = [
        Scope::External("git".into(), "repo".into()),
        namespace("pay"),
        namespace("shop"),
    ];
    let mut scopes: Vec<Scope> = all
        .into_iter()
        .enumerate()
        .filter(|(n, _)| bits >> n & 1 == 1)
        .map(|(_, s)| s)
        .collect();
    scopes.sort();
    scopes
}

impl CheckedWorld {
    pub(super) fn run_lease_step(&mut self, act: &Move) {
        let n = self.asked;
        match act {
            Move::Lease { who, scopes } => {
                let command = acquire_command(scopes_from_bits(*scopes), 10_000);
                let who = human_principal(u8::from(*who));
                self.send_and_record(&who, format!("lease-{n}"), command);
            }
            Move::Queue {
                who,
                scopes,
                priority,
            } => {
                // The same client and scopes use the same request id until it is answered.
                let place = *self.waits.entry((*who, *scopes)).or_insert(n);
                let priority = [
                    LeasePriority::Containment,
                    LeasePriority::Repair,
                    LeasePriority::Savings,
                ][*priority as usize];
                let command = queue_command(scopes_from_bits(*scopes), 20_000, priority);
                let id = format!("queue-{scopes}-{place}");
                let reply = self.send_and_record(&human_principal(*who), id, command);
                if !matches!(reply, Reply::Waiting { .. }) {
                    self.waits.remove(&(*who, *scopes));
                }
            }
            Move::Renew { which } | Move::Release { which } => {
                let Some((scope, promise)) = self
                    .promised
                    .iter()
                    .nth(*which as usize % self.promised.len().max(1))
                else {
                    return;
                };
                let (scope, who, token) = (scope.clone(), promise.principal.clone(), promise.token);
                if matches!(act, Move::Renew { .. }) {
                    let command = renew_command(scope, token, 10_000);
                    self.send_and_record(&who, format!("renew-{n}"), command);
                } else {
                    let command = release_command(scope, token);
                    self.send_and_record(&who, format!("release-{n}"), command);
                    // All scopes of the lease are released together.
                    let state = &self.w.state;
                    self.promised.retain(|s, p| {
                        p.principal != who || state.lease(s).is_some_and(|l| l.token == p.token)
                    });
                }
            }
            Move::ForgetAnswers => {
                for answered in std::mem::take(&mut self.requests) {
                    let requests = vec![answered.request.request_id];
                    let forget = Command::ForgetAnswers { requests };
                    self.w.send(&answered.principal, forget);
                }
            }
            Move::Retry { back } => {
                let now = self.w.state.now();
                let recent: Vec<_> = self
                    .requests
                    .iter()
                    .rev()
                    .take(4)
                    .filter(|a| now.since_ms(a.at) <= ANSWER_RETENTION_MS)
                    .collect();
                if let Some(first) = recent
                    .get(*back as usize % recent.len().max(1))
                    .map(|a| (*a).clone())
                {
                    let again = self.w.send_request(&first.principal, first.request.clone());
                    assert_eq!(
                        (again.answer, again.changed),
                        (first.reply, vec![]),
                        "a retry of {:?} should get the first answer and change nothing",
                        first.request
                    );
                }
            }
            _ => {}
        }
    }
}
