//! Keeps other teams' workloads out of the answer to an alert.

use super::answerer::DiagnosisSender;
use super::finding::AlertDiagnosis;
use crate::routing::confine::confine_answer;
use crate::routing::routes::Routes;
use picket_core::ports::PortResult;

/// Sends only what the readers of `sender` may know.
pub struct Confined<A> {
    pub sender: A,
    /// The receiver whose channel gets the answers; `None` if Picket cannot tell who reads them.
    pub receiver: Option<String>,
    pub routes: Routes,
}

impl<A: DiagnosisSender> DiagnosisSender for Confined<A> {
    const TO: &'static str = A::TO;

    async fn answer(&self, finding: &AlertDiagnosis) -> PortResult<()> {
        let receiver = self.receiver.as_deref();
        let shown = confine_answer(finding, receiver, &self.routes);
        let Some(shown) = shown else {
            let incident = &finding.incident.id;
            tracing::info!(%incident, receiver, "not answering an alert outside the receiver's routes");
            return Ok(());
        };
        self.sender.answer(&shown).await
    }
}
