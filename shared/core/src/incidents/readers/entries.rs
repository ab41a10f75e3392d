//! Words the reasons for an agent's action for one reader.

use super::Reader;
use super::diagnosis::WITHHELD;
use super::view::{Role, View};
use crate::approval::ApprovalReason;
use crate::incident_record::IncidentRecord;
use crate::proposal::Proposal;
use crate::words::{IncidentWords, PageLines};

const UNKNOWN_REASON: &str = "The incident's page has the reason.";
const WITHHELD_RISK: &str = "There are doubts that involve another team's workload.";

impl Proposal {
    /// Keeps of its reasons what the team of its workload may read. `incident` is the newest record
    /// of its incident, if that is known.
    pub fn show_to(&mut self, reader: &Reader<'_>, incident: Option<&IncidentRecord>) {
        let workload = &self.action.service;
        // The author of a request has written its reason for this workload's approvers.
        if self.is_requested() || reader.reads_whole_incidents(&workload.cluster) {
            return;
        }
        let (mut why, mut reads_doubts) = (UNKNOWN_REASON.to_owned(), false);
        if let Some(record) = incident {
            let mut view = View::new(record, reader, workload.clone());
            // The sentence may be older than the record, and tell of a workload that has left it.
            if view.is_whole && reader.reads_all(&record.parties()) {
                return;
            }
            let mut broken = record.details().same_change.iter();
            if broken.any(|broken| broken.workload == *workload) {
                view.role = Role::OwnerOfChange;
            }
            let (lines, _) = PageLines::of(&view.record());
            why = PageLines::new(&lines.what, &lines.why).paragraph();
            reads_doubts = view.reads_changes();
        }
        // What the action costs is about its own workload.
        let [_, cost, mut risk] = IncidentWords::break_lines(&self.sentence);
        if !reads_doubts {
            if !risk.is_empty() {
                risk = WITHHELD_RISK;
            }
            let reasons = self.approval_reasons.iter_mut();
            for text in reasons.filter_map(ApprovalReason::text_mut) {
                WITHHELD.clone_into(text);
            }
        }
        self.sentence = IncidentWords::join_lines(&why, cost, risk);
    }
}
