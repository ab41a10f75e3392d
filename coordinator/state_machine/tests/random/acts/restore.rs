//! Random test steps for backup and restore.

use super::*;

impl CheckedWorld {
    pub(super) fn run_backup_or_restore_step(&mut self, act: &Move) {
        match act {
            Move::ChangeLeader { skew_ms } => {
                self.w.term += 1;
                self.w.skew_ms = *skew_ms;
                self.w.advance_ms(1_000);
            }
            Move::TickFromDeposedLeader { ms } if self.w.term > 1 => {
                // The current leader must have proposed a command before.
                self.w.advance_ms(0);
                let proposer = Proposer {
                    node: 2,
                    term: self.w.term - 1,
                };
                let request = Request {
                    request_id: "late".into(),
                    command: Command::Tick,
                };
                let said =
                    AttributedRequest::new(Principal::Node(2), request).proposed_by(proposer);
                let (mut after, at) = (
                    self.w.state.clone(),
                    self.w.now.plus_ms(self.w.skew_ms + ms),
                );
                let reply = crate::apply(&mut after, &said, at).answer;
                assert_eq!(refusal_rules(reply), [LimitRule::Deposed]);
                assert_eq!(after, self.w.state, "a deposed leader changed something");
            }
            Move::Snapshot => self.w.reload_second_replica_from_snapshot(),
            Move::Backup => self.backup = Some(self.w.state.clone()),
            // After the backup the permitted actions are claimed, and then the coordinator is lost.
            Move::RestoreAfterLostClaims => {
                self.backup = Some(self.w.state.clone());
                let permitted: Vec<_> = self
                    .w
                    .state
                    .entries(0)
                    .into_iter()
                    .filter(|e| e.state == EntryState::Permitted)
                    .collect();
                for entry in permitted {
                    self.claim(&entry.id, false);
                }
                self.run_backup_or_restore_step(&Move::Restore);
                self.run_backup_or_restore_step(&Move::CompleteRestore { waive: false });
            }
            Move::Restore => {
                let Some(backup) = self.backup.take() else {
                    return;
                };
                let restore_epoch = self.w.state.status().restore_epoch + 1;
                let json = serde_json::to_vec(&backup).unwrap();
                let backup: State = serde_json::from_slice(&json).unwrap();
                let state = backup
                    .restore(&RestoreParams {
                        by: human(),
                        restore_epoch,
                        at: self.w.now,
                    })
                    .unwrap();
                assert_eq!(crate::check_invariants(&state), vec![]);
                self.w.replace_state(state);
                self.w.term = 1;
                self.w.skew_ms = 0;
                // Leases from before the restore are invalid, because the targets reject their
                // fencing tokens.
                self.undos_withheld = true;
                (self.frozen_until, self.broken) = (None, false);
                self.released_at = Some(self.w.state.now());
                self.promised.clear();
                self.requests.clear();
                self.waits.clear();
                self.w.observer = self.w.register(&observer());
                self.w.actuator = self.w.register(&actuator());
            }
            Move::CompleteRestore { waive } => {
                if self.w.state.status().restore.is_none() {
                    return;
                }
                let (actuator_epoch, acts) = (
                    self.w.actuator,
                    self.claims
                        .iter()
                        .rev()
                        .take(64)
                        .cloned()
                        .collect::<Vec<_>>(),
                );
                if *waive {
                    self.w.send(
                        &human(),
                        Command::WaiveJournal {
                            cluster: CLUSTER.into(),
                            why: "lost".into(),
                        },
                    );
                    self.claims.clear();
                } else {
                    let said = Command::UploadJournal {
                        actuator_epoch,
                        acts: acts.clone(),
                        last: true,
                    };
                    assert_eq!(self.w.send(&actuator(), said), Reply::Done);
                    for act in acts
                        .iter()
                        .filter(|a| !matches!(a.report, Some(Report::NoEffect { .. })))
                    {
                        let known = self
                            .w
                            .state
                            .entry(&act.claim.entry)
                            .is_some_and(|e| e.claim.is_some());
                        assert!(
                            known,
                            "{} is claimed in the journal but does not page (I10)",
                            act.claim.entry
                        );
                    }
                }
                self.raise_fence();
                if self.w.state.roles().bindings.suspended_by.is_some() {
                    let confirm = picket_core::access::AccessChange::ConfirmRestoredAccess;
                    assert_eq!(self.w.send(&human(), confirm.into()), Reply::Done);
                }
                self.w.advance_ms(16 * 60_000);
                assert_eq!(self.w.resume(), Reply::Done);
                for agent in AgentKind::ALL {
                    self.w.set_phase(agent, Phase::Autonomous);
                }
                self.w.advance_and_post_facts();
            }
            _ => {}
        }
    }
}
