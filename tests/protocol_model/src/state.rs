//! A state of the model: processes, network, targets and ground truth.

use crate::actuator::Actuator;
use crate::coordinator::Coordinator;
use crate::invariant::Violations;
use crate::message::Network;
use crate::observer::Observer;
use crate::setup::{ACTIONS_MAX, ACTUATORS, LEDGER_SLOTS, OBSERVERS, Setup, TARGET_COUNT};
use crate::sink::TargetObject;
use crate::truth::GroundTruth;

/// How often each bounded event has happened.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "named as the bounds are")]
pub struct EventCounts {
    pub crashes: u8,
    pub registrations: u8,
    pub foreign_writes: u8,
    pub status_writes: u8,
    pub fence_removals: u8,
    pub resolves: u8,
    pub undos: u8,
    pub withdrawals: u8,
    pub stops: u8,
    pub releases: u8,
    pub promotions: u8,
    pub readings: u8,
    pub observer_registrations: u8,
    pub grade_messages: u8,
    pub foreign_disruptions: u8,
    pub other_leases: u8,
    pub restores: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub coordinator: Coordinator,
    /// The backup of the coordinator, if there is one.
    pub backup: Option<Box<Coordinator>>,
    pub actuators: [Actuator; ACTUATORS],
    pub observers: [Observer; OBSERVERS],
    /// Coordinator times that agents obtained before reading their evidence,
    /// until the evidence is used.
    pub evidence: [Option<u8>; ACTIONS_MAX],
    pub sinks: [TargetObject; TARGET_COUNT],
    pub network: Network,
    pub truth: GroundTruth,
    pub counts: EventCounts,
    /// The invariants violated so far.
    pub broken: Violations,
}

impl State {
    /// The initial state: the first actuator and the first observer are registered, and
    /// there are no proposals.
    #[must_use]
    pub fn initial(setup: &Setup) -> Self {
        let severe = (0..setup.acts.len())
            .filter(|a| setup.acts[*a].severe)
            .fold(0, |bits, a| bits | 1 << a);
        let mut actuators = [Actuator::default(); ACTUATORS];
        actuators[0].epoch = 1;
        let mut observers = [Observer::default(); OBSERVERS];
        observers[0].epoch = 1;
        let standing = setup.acts.iter().any(|act| act.playbook.is_some());
        Self {
            coordinator: Coordinator {
                restore_epoch: 0,
                tokens: 0,
                actuator_epochs: 1,
                actuator_epoch: 1,
                observer_epoch: 1,
                entries: [None; LEDGER_SLOTS],
                leases: [None; crate::setup::SCOPES],
                stopped: false,
                keep_undos: false,
                stop_epoch: 0,
                phases: setup.phases,
                severe,
                guarded: 0,
                blind: false,
                standing,
                attested: true,
                clock: 0,
                facts: None,
                releases: 0,
                cooling: 0,
                gates: None,
            },
            backup: None,
            actuators,
            observers,
            evidence: [None; ACTIONS_MAX],
            sinks: [TargetObject::default(); TARGET_COUNT],
            network: Network::default(),
            truth: GroundTruth {
                standing,
                ..GroundTruth::INITIAL
            },
            counts: EventCounts::default(),
            broken: Violations::default(),
        }
    }
}
