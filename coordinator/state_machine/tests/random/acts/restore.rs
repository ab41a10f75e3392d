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
                let request = with_id("late", Command::Tick);
                let said =
                    AttributedRequest::new(Principal::Node(2), request).proposed_by(proposer);
                let mut after = self.w.state.clone();
                let at = self.w.now.plus_ms(self.w.skew_ms + ms);
                let reply = crate::apply(&mut after, &said, at).answer;
                assert_eq!(refusal_rules(reply), [LimitRule::Deposed]);
                assert_eq!(after, self.w.state, "a deposed leader changed something");
            }
            Move::Snapshot => self.w.reload_second_replica_from_snapshot(),
            Move::Backup => self.backup = Some(self.w.state.clone()),
            // After the backup the permitted actions are claimed, and then the coordinator is lost.
            Move::RestoreAfterLostClaims => {
                self.backup = Some(self.w.state.clone());
                for entry in self.entries_in(EntryState::Permitted) {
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
                let params = self.w.restore_params(restore_epoch);
                let state = snapshot_round_trip(&backup).restore(&params).unwrap();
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
                let acts: Vec<_> = self.claims.iter().rev().take(64).cloned().collect();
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
                    let upload = journal_command(self.w.actuator, acts.clone(), true);
                    self.w.expect_done(&actuator(), upload);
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
                self.w.raise_fence();
                if self.w.state.roles().bindings.suspended_by.is_some() {
                    let confirm = picket_core::access::AccessChange::ConfirmRestoredAccess;
                    self.w.expect_done(&human(), confirm.into());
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
