//! Records metrics and spans for calls to the coordinator, the diagnosis engine and the pager. The
//! calling code records no telemetry itself.

use crate::process::own_telemetry::{self, OwnTelemetry};
use picket_core::action::Action;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::{EntryId, IncidentId, RequestId};
use picket_core::incident::Incident;
use picket_core::outcome::Report;
use picket_core::ports::{Coordinator, DiagnosisContext, DiagnosticEngine, Notifier, PortResult};
use picket_otlp::export::{FinishedSpan, TracePosition};
use std::time::SystemTime;

const INCIDENT_ATTRIBUTE: &str = "picket.incident";
const ENTRY_ATTRIBUTE: &str = "picket.entry";

/// Wraps an implementation of a port trait, such as `Coordinator`, and counts its calls.
#[derive(Clone, Debug)]
pub struct InstrumentedPort<P>(pub P);

impl<C: Coordinator> Coordinator for InstrumentedPort<C> {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        let (name, detail) = command_metric_labels(&command);
        let (subject, started) = (TraceSubject::from_command(&command), SystemTime::now());
        let answer = self.0.submit(request_id, command).await;
        let result = match &answer {
            Ok(Answer::Decided { decision, .. }) => decision.as_str(),
            Ok(Answer::Refused { .. }) => "refused",
            Ok(_) => "done",
            Err(_) => "failed",
        };
        let labels = [("command", name), ("detail", detail), ("answer", result)];
        metrics::counter!("picket_commands_total", &labels).increment(1);
        own_telemetry::record_span(|telemetry| {
            let (position, mut attributes) =
                subject?.span_position_and_attributes(&answer, telemetry);
            attributes.push(("picket.answer", result.to_owned()));
            attributes.extend((!detail.is_empty()).then(|| ("picket.detail", detail.to_owned())));
            Some(FinishedSpan {
                name,
                position,
                started,
                ended: SystemTime::now(),
                attributes,
                has_failed: answer.is_err(),
            })
        });
        answer
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        count_read("status");
        self.0.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        count_read("entries");
        self.0.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        count_read("watch");
        self.0.watch(revision, wait_ms).await
    }
}

/// The incident or ledger entry that a traced command refers to. Periodic commands, such as the
/// observer's reports of cluster state, are not traced.
enum TraceSubject {
    Proposal(IncidentId),
    Entry(EntryId),
}

impl TraceSubject {
    fn from_command(command: &Command) -> Option<Self> {
        Some(match command {
            Command::Propose { proposal } | Command::ProposeRuled { proposal, .. } => {
                Self::Proposal(proposal.incident.clone())
            }
            Command::Claim { claim } => Self::Entry(claim.entry.clone()),
            Command::Refresh { entry, .. }
            | Command::Withdraw { entry, .. }
            | Command::Preview { entry, .. }
            | Command::Report { entry, .. }
            | Command::Grade { entry, .. } => Self::Entry(entry.clone()),
            _ => return None,
        })
    }

    /// Returns the span's position in its trace, and its attributes. A proposal is the root of its
    /// entry's trace.
    fn span_position_and_attributes(
        self,
        answer: &PortResult<Answer>,
        telemetry: &OwnTelemetry,
    ) -> (TracePosition, Vec<(&'static str, String)>) {
        match (self, answer) {
            (Self::Proposal(incident), Ok(Answer::Decided { entry, .. })) => (
                TracePosition::Root {
                    key: telemetry.trace_key(entry),
                },
                vec![
                    (INCIDENT_ATTRIBUTE, incident.to_string()),
                    (ENTRY_ATTRIBUTE, entry.to_string()),
                ],
            ),
            (Self::Proposal(incident), _) => (
                TracePosition::Alone,
                vec![(INCIDENT_ATTRIBUTE, incident.to_string())],
            ),
            (Self::Entry(entry), _) => (
                TracePosition::Child {
                    key: telemetry.trace_key(&entry),
                },
                vec![(ENTRY_ATTRIBUTE, entry.to_string())],
            ),
        }
    }
}

fn count_read(call: &'static str) {
    metrics::counter!("picket_reads_total", "call" => call).increment(1);
}

/// Returns a command's metric labels: its name and, for some commands, the reported result.
/// Commands from users are labelled `other`, because the coordinator counts those itself.
fn command_metric_labels(command: &Command) -> (&'static str, &'static str) {
    match command {
        Command::Propose { .. }
        | Command::ProposeForModel { .. }
        | Command::ProposeWithReasons { .. }
        | Command::ProposeMitigation { .. }
        | Command::ProposeRuled { .. } => ("propose", ""),
        Command::Refresh { .. } => ("refresh", ""),
        Command::Withdraw { .. } => ("withdraw", ""),
        Command::Preview { .. } => ("preview", ""),
        Command::Note { .. } => ("note", ""),
        Command::Register => ("register", ""),
        Command::DeclareAbilities { .. } => ("declare_abilities", ""),
        Command::PostFacts { .. } => ("post_facts", ""),
        Command::PostChanges { .. } => ("post_changes", ""),
        Command::Claim { .. } => ("claim", ""),
        Command::Report {
            report: Report::Applied { .. },
            ..
        } => ("report", "applied"),
        Command::Report {
            report: Report::NoEffect { .. },
            ..
        } => ("report", "no_effect"),
        Command::Report {
            report: Report::CannotTell { .. },
            ..
        } => ("report", "cannot_tell"),
        Command::ForeignEvidence { evidence, .. } => (
            "foreign_evidence",
            if evidence.agrees {
                "agrees"
            } else {
                "contradicts"
            },
        ),
        Command::Grade { outcome, .. } => ("grade", outcome.as_str()),
        Command::FenceRaised { .. } => ("fence_raised", ""),
        _ => ("other", ""),
    }
}

impl<E: DiagnosticEngine> DiagnosticEngine for InstrumentedPort<E> {
    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let started = std::time::Instant::now();
        let diagnosis = self.0.diagnose(incident, context).await;
        metrics::histogram!("picket_diagnosis_seconds").record(started.elapsed().as_secs_f64());
        let named = diagnosis.as_ref().map(Diagnosis::named_cause);
        let verdict = match &named {
            Ok(Some((cause, _))) => cause.as_str(),
            Ok(None) => "abstained",
            Err(_) => "failed",
        };
        metrics::counter!("picket_diagnoses_total", "verdict" => verdict.to_owned()).increment(1);
        own_telemetry::record_span(|_| {
            let ended = SystemTime::now();
            Some(FinishedSpan {
                name: "diagnose",
                position: TracePosition::Alone,
                started: ended - started.elapsed(),
                ended,
                attributes: vec![
                    (INCIDENT_ATTRIBUTE, incident.id.to_string()),
                    ("picket.service", incident.service.to_string()),
                    ("picket.verdict", verdict.to_owned()),
                ],
                has_failed: diagnosis.is_err(),
            })
        });
        diagnosis
    }

    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        self.0.objections(action, incident, context)
    }
}

impl<N: Notifier> Notifier for InstrumentedPort<N> {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        let sent = self.0.notify(key, text).await;
        let result = if sent.is_ok() { "sent" } else { "failed" };
        metrics::counter!("picket_pages_total", "result" => result).increment(1);
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics_exporter_prometheus::PrometheusBuilder;
    use picket_core::ports::PortError;
    use picket_test_kit::ScriptedCoordinator;

    /// A pager that does not answer.
    struct UnavailablePager;

    impl Notifier for UnavailablePager {
        async fn notify(&self, _: &str, _: &str) -> PortResult<()> {
            Err(PortError::Unavailable {
                what: "the pager".into(),
                why: "away".into(),
            })
        }
    }

    #[test]
    fn counts_and_forwards_calls() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        metrics::with_local_recorder(&recorder, || {
            runtime.block_on(async {
                let outcome = picket_core::outcome::Outcome::Regressed {
                    why: "worse".into(),
                };
                let grade = Command::Grade {
                    entry: "e-1".into(),
                    observer_epoch: 1,
                    outcome,
                };
                let answer = InstrumentedPort(ScriptedCoordinator::default())
                    .submit("r-1".into(), grade)
                    .await;
                assert!(matches!(answer, Ok(Answer::Refused { .. })));
                assert!(
                    InstrumentedPort(UnavailablePager)
                        .notify("key", "text")
                        .await
                        .is_err()
                );
            });
        });
        let message = recorder.handle().render();
        let has = |line: &str| {
            assert!(
                message.lines().any(|l| l == line),
                "{line} is not in\n{message}"
            )
        };
        has("picket_commands_total{command=\"grade\",detail=\"regressed\",answer=\"refused\"} 1");
        has("picket_pages_total{result=\"failed\"} 1");
    }
}
