//! Decides under which id a node starts, and lets a node with an empty data folder into its group.
//!
//! The configuration and the certificate name a *seat*. The first node in a seat has the seat's
//! number as its id. A node with an empty folder may have voted before and forgotten it, so it
//! draws a random id, its *ticket*, and asks the other seats:
//!
//! - If all of them are empty too, the first seat founds the group and records their tickets.
//!   A node with such a ticket has never voted, and gets the seat's number.
//! - Otherwise the ticket becomes the id, unless the group has never used the seat's number. The
//!   leader adds the node as a learner, and then gives it the vote of its predecessor.

pub(crate) mod answers;
mod calls;
mod folder;

use crate::backup::{self, Backup, NewGroupOptions, RestoreGroupError};
use crate::membership::members_view;
use crate::node::{NodeConfig, NodeError, NodeHandle, serve_on};
use crate::tls::TlsIdentity;
use calls::{Enquiry, SeatAnswer, SeatRequest};
use folder::SeatRecord;
use picket_core::ids::Principal;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::net::TcpListener;

/// The pause between two rounds of questions grows by this much, up to `PAUSE_MAX`.
const PAUSE_STEP: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A node before and while it becomes a voter.
pub struct Seat {
    config: NodeConfig,
    record: SeatRecord,
    /// The restore that the operator has ordered; 0 for none.
    ordered_epoch: u64,
}

/// Proof that every seat is empty, with the ticket of each.
#[derive(Debug, PartialEq, Eq)]
pub struct EmptySeats(BTreeMap<u64, u64>);

impl Seat {
    /// Reads the data folder. `config.id` is the seat. `config.bootstrap` is false for a node that
    /// an admin adds by hand. Data from before `restore_epoch` is moved to another folder.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be read or written.
    pub async fn open(config: NodeConfig, restore_epoch: u64) -> Result<Self, NodeError> {
        config.settings.validate()?;
        let record = folder::open(&config.data_dir, config.id, restore_epoch).await?;
        Ok(Self {
            config,
            record,
            ordered_epoch: restore_epoch,
        })
    }

    /// Returns the random number that stays the same as long as the data folder exists.
    #[must_use]
    pub const fn ticket(&self) -> u64 {
        self.record.ticket
    }

    fn identity(&self) -> Result<TlsIdentity, NodeError> {
        let own = Principal::Node(self.config.id);
        Ok(TlsIdentity::read(&self.config.pki_dir, &own)?)
    }

    /// Waits until this node has an id, or may found the group. Only then does it return `Some`.
    ///
    /// # Errors
    /// Returns an error if the certificates or the folder cannot be used.
    pub async fn wait_for_group(
        &mut self,
        listener: &TcpListener,
    ) -> Result<Option<EmptySeats>, NodeError> {
        if self.record.id.is_some() {
            return Ok(None);
        }
        let (identity, ticket) = (self.identity()?, self.record.ticket);
        let (restore_epoch, is_added_by_hand) = (self.ordered_epoch, !self.config.bootstrap);
        let request = SeatRequest::Id {
            ticket,
            restore_epoch,
            is_added_by_hand,
        };
        let enquiry = Enquiry::new(&self.config, &identity, &request)?;
        let asking = async {
            let mut patience = Patience::default();
            loop {
                let answers = enquiry.ask_other_seats().await;
                match decide_start(self.config.id, is_added_by_hand, restore_epoch, &answers) {
                    Some(start) => return start,
                    None => patience.wait("has no data and waits", &answers).await,
                }
            }
        };
        let empty = SeatAnswer::Empty {
            ticket,
            restore_epoch,
        };
        let tls = identity.server_config()?;
        let start = tokio::select! {
            start = asking => start,
            never = calls::answer_all(listener, tls, &empty) => match never {},
        };
        match start {
            Start::Found(mut tickets) => {
                tickets.insert(self.config.id, ticket);
                return Ok(Some(EmptySeats(tickets)));
            }
            Start::ByHand => self.record.id = Some(self.config.id),
            Start::Join(admission) => {
                folder::write_settings(&self.config.data_dir, &admission.settings).await?;
                self.record.id = Some(admission.id);
                self.record.restore_epoch = admission.restore_epoch;
            }
        }
        folder::write(&self.config.data_dir, &self.record).await?;
        Ok(None)
    }

    /// Builds the first state of the group from a backup, for [`Self::found`]. The permit key stays
    /// the same.
    ///
    /// # Errors
    /// Returns an error if the backup does not fit the CA or the restore epoch.
    pub fn prepare_restore(&self, backup: Backup, by: Principal) -> Result<(), RestoreGroupError> {
        let config = &self.config;
        let options = NewGroupOptions {
            id: self.record.ticket,
            address: config.peers.get(&config.id).cloned().unwrap_or_default(),
            data_dir: folder::clear_restored(&config.data_dir)?,
            pki_dir: config.pki_dir.clone(),
            settings: config.settings.clone(),
            by,
            restore_epoch: Some(self.ordered_epoch),
            from_cluster: None,
            keeps_permit_key: true,
            at: (config.clock)(),
        };
        backup::restore(backup, &options).map(drop)
    }

    /// Makes this node the founder. After a restore it begins alone, and no node gets the number of
    /// its seat, because a node of the lost group may still use it.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be written, or an ordered restore was not prepared.
    pub async fn found(&mut self, EmptySeats(tickets): EmptySeats) -> Result<(), NodeError> {
        let dir = &self.config.data_dir;
        if self.ordered_epoch > 0 {
            folder::adopt_restored(dir)?;
            self.record.id = Some(self.record.ticket);
        } else {
            self.record.id = Some(self.config.id);
            self.record.founders = tickets;
        }
        self.record.restore_epoch = self.ordered_epoch;
        Ok(folder::write(dir, &self.record).await?)
    }

    /// Starts the node.
    ///
    /// # Errors
    /// Returns an error if the node has no id yet, or cannot start.
    pub async fn serve_on(&self, listener: TcpListener) -> Result<NodeHandle, NodeError> {
        let id = self.record.id.ok_or_else(|| NodeError::Config {
            id: self.config.id,
            why: "it has neither joined nor founded a group".to_owned(),
        })?;
        let config = NodeConfig {
            id,
            bootstrap: !self.record.founders.is_empty(),
            ..self.config.clone()
        };
        let handle = serve_on(listener, config).await?;
        // Nothing else sets it.
        _ = handle.node().founders.set(self.record.founders.clone());
        Ok(handle)
    }

    /// Asks the leader for this seat's vote until the node has it. Returns at once for a node that
    /// an admin adds by hand.
    ///
    /// # Errors
    /// Returns an error if the certificates cannot be used.
    pub async fn ask_for_vote(&self, handle: &NodeHandle) -> Result<(), NodeError> {
        let (node, id) = (handle.node(), handle.id());
        if !self.config.bootstrap && id == self.config.id {
            return Ok(());
        }
        let own_epoch = node.machine.read(|state| state.status().restore_epoch);
        let request = SeatRequest::Vote {
            id,
            restore_epoch: self.record.restore_epoch.max(own_epoch),
        };
        let enquiry = Enquiry::new(&self.config, &self.identity()?, &request)?;
        let mut patience = Patience::default();
        loop {
            // In this order, because the change that gives the vote begins as a joint one.
            let (is_voter, view) = (handle.is_voter(), members_view(node));
            if is_voter && !view.is_joint {
                return Ok(());
            }
            let mut answers = enquiry.ask_other_seats().await;
            if view.leader == Some(id) {
                let own = answers::answer(node, self.config.id, request).await;
                answers.insert(self.config.id, own);
            }
            patience.wait("does not vote yet", &answers).await;
        }
    }
}

/// How a node without data starts.
#[derive(Debug, PartialEq, Eq)]
enum Start {
    /// It founds the group with the other seats, whose tickets these are.
    Found(BTreeMap<u64, u64>),
    Join(calls::Admission),
    /// No node can say whether the seat was used, so the admin's word counts.
    ByHand,
}

/// `answers` has one entry for every other seat. Returns `None` if the node has to wait.
fn decide_start(
    seat: u64,
    is_added_by_hand: bool,
    epoch: u64,
    answers: &BTreeMap<u64, SeatAnswer>,
) -> Option<Start> {
    let admissions = answers.values().filter_map(|answer| match answer {
        SeatAnswer::Admitted(admission) => Some(admission),
        _ => None,
    });
    // Only the founder knows who may have the seat's number, which is lower than any ticket.
    if let Some(admission) = admissions.min_by_key(|admission| admission.id) {
        return Some(Start::Join(admission.clone()));
    }
    if is_added_by_hand {
        return answers.is_empty().then_some(Start::ByHand);
    }
    // One silent seat is enough to wait: it may hold the only copy of the log.
    let tickets = answers.iter().map(|(other, answer)| match answer {
        SeatAnswer::Empty {
            ticket,
            restore_epoch,
        } if *other > seat && *restore_epoch == epoch => Some((*other, *ticket)),
        _ => None,
    });
    tickets.collect::<Option<_>>().map(Start::Found)
}

/// Pauses between rounds of questions, and logs their answers when they change.
#[derive(Default)]
struct Patience {
    pause: Duration,
    logged: String,
}

impl Patience {
    async fn wait(&mut self, state: &str, answers: &BTreeMap<u64, SeatAnswer>) {
        let lines: Vec<_> = answers
            .iter()
            .map(|(seat, answer)| format!("node {seat}: {answer}"))
            .collect();
        let text = lines.join("; ");
        self.pause = (self.pause + PAUSE_STEP).min(PAUSE_MAX);
        // A short wait is normal.
        if self.pause >= PAUSE_MAX / 2 && text != self.logged {
            tracing::warn!(
                answers = text,
                "this node {state}; start the other nodes, or restore a backup if most of them \
                 have lost their data"
            );
            self.logged = text;
        }
        tokio::time::sleep(self.pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_seat_founds_and_only_if_all_are_empty() {
        let empty = |ticket, restore_epoch| SeatAnswer::Empty {
            ticket,
            restore_epoch,
        };
        let first = |third| {
            let answers = BTreeMap::from([(2, empty(20, 0)), (3, third)]);
            decide_start(1, false, 0, &answers)
        };
        let tickets = BTreeMap::from([(2, 20), (3, 30)]);
        assert_eq!(first(empty(30, 0)), Some(Start::Found(tickets)));
        assert_eq!(first(empty(30, 1)), None);
        assert_eq!(first(SeatAnswer::Wait("no connection".into())), None);

        let others = BTreeMap::from([(1, empty(10, 0)), (3, empty(30, 0))]);
        assert_eq!(decide_start(2, false, 0, &others), None);
        let later = BTreeMap::from([(2, empty(20, 0)), (3, empty(30, 0))]);
        assert_eq!(decide_start(1, true, 0, &later), None);
    }
}
