//! Words for a reader who sees only its team's part of an incident.

use super::reading::Reading;
use super::title::Told;
use crate::ids::ServiceId;
use crate::ledger::EntryState;
use crate::readers::ForeignFault;

const NAMED_MAX: usize = 3;

fn short_name(workload: &ServiceId) -> String {
    format!("{}/{}", workload.namespace, workload.name)
}

impl Reading<'_> {
    /// Returns the fault from which the reader's workloads suffer.
    pub fn foreign_fault(&self) -> Option<&ForeignFault> {
        self.details.others.as_ref()?.fault.as_ref()
    }

    /// Says which workloads of other teams suffer from the reader's fault.
    pub fn harm_to_others(&self) -> Option<String> {
        let harmed = &self.details.others.as_ref()?.harmed;
        let named: Vec<_> = harmed.iter().take(NAMED_MAX).map(short_name).collect();
        let more = match harmed.len() - named.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let (name, affects) = (&self.place.name, self.tense("affects", "affected"));
        (!named.is_empty()).then(|| format!("{name} {affects} {}{more}", named.join(", ")))
    }

    pub fn tell_foreign_fault(&self, fault: &ForeignFault) -> Told {
        let name = &self.place.name;
        let harm = self
            .harm(self.place)
            .unwrap_or_else(|| format!("{name} {} affected", self.tense("is", "was")));
        if let Some(shared) = &fault.shared {
            return match shared.split_once(": ") {
                Some((state, message)) => {
                    (state.to_owned(), vec![Some(format!("{harm}: {message}"))])
                }
                None => (shared.clone(), vec![Some(harm)]),
            };
        }
        let lies = self.tense("lies", "lay");
        let why = match &fault.workload {
            Some(workload) if fault.is_down => format!(
                "The fault {lies} in {}, which {} down",
                short_name(workload),
                self.tense("is", "was")
            ),
            Some(workload) => format!("The fault probably {lies} in {}", short_name(workload)),
            None => format!("The fault probably {lies} in another team's workload"),
        };
        let meaning = self.assessed.and_then(|found| found.meaning.as_ref());
        let guess = meaning.map(|meaning| format!("Best guess: {meaning}"));
        (harm, vec![Some(why), guess])
    }

    /// Says who has been told, and how far their repair has got.
    pub fn response_of_others(&self, fault: &ForeignFault) -> String {
        let team = team_of(fault);
        let told = match fault.receivers.as_deref() {
            _ if self.is_over => return format!("It was left to {team}"),
            Some([]) => format!("Picket's page reaches nobody in {team}"),
            Some(receivers) => format!("Picket has paged {team} ({})", receivers.join(", ")),
            None if self.record.needs_person_since.is_some() => {
                format!("Picket's page goes to {team} too")
            }
            None => format!("The incident belongs to {team}"),
        };
        match fault.repair {
            Some(EntryState::AwaitingApproval) => format!("{told}. A repair waits for approval"),
            Some(EntryState::Permitted | EntryState::Claimed | EntryState::Observing) => {
                format!("{told}. A repair is under way")
            }
            _ => told,
        }
    }

    /// Returns the next step and its command, if the diagnosis is about another team's workload.
    pub fn next_step_among_teams(&self) -> Option<(String, Option<String>)> {
        if let Some(fault) = self.foreign_fault() {
            let (name, team) = (&self.place.name, team_of(fault));
            return Some((format!("Ask {team} before you change {name}"), None));
        }
        let mut broken = self.details.same_change.iter();
        let own = broken.find(|broken| broken.workload == *self.place)?;
        let command = format!("picket approve {}", own.offer.as_ref()?);
        Some(("Take the change back".to_owned(), Some(command)))
    }
}

fn team_of(fault: &ForeignFault) -> String {
    match &fault.workload {
        _ if fault.shared.is_some() => "the platform team".to_owned(),
        Some(workload) if workload.has_team() => {
            format!("the team of namespace {}", workload.namespace)
        }
        Some(_) => "the platform team".to_owned(),
        None => "the team of that workload".to_owned(),
    }
}
