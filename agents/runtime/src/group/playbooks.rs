//! Hands the playbooks to the detection, the checks and the pager.

use super::AgentGroup;
use picket_core::playbook::{PlaybookRecord, Playbooks};
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, SafetyPolicyEngine};

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    /// Takes the playbooks of a status. A step reads one itself only while it has work.
    pub fn set_playbooks(&mut self, playbooks: &Playbooks) {
        let Some(agent) = self.agents.iter_mut().find(|one| one.runs_playbooks()) else {
            return;
        };
        let had_any = std::mem::replace(&mut self.has_playbooks, !playbooks.listed.is_empty());
        if !had_any && !self.has_playbooks {
            return;
        }
        let records = playbooks.records.iter();
        agent.announce_suspensions(
            records
                .clone()
                .filter(|one| self.clusters.contains_key(&one.service.cluster)),
        );
        for (cluster, view) in &mut self.clusters {
            view.detector.set_playbooks(playbooks);
            let own = records
                .clone()
                .filter(|one| one.service.cluster == *cluster);
            view.findings
                .supply::<Vec<PlaybookRecord>>(own.cloned().collect());
        }
    }
}
