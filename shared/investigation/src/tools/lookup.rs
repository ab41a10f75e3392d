//! Has the observer look something up now.

use super::{Call, short_number};
use crate::period::Period;
use crate::{Reach, ToolError};
use picket_core::ids::ServiceId;
use picket_core::lookup::{Course, Findings, Lookup, LookupAnswer, Steps, Subject};
use picket_core::topics;

/// Another lookup takes the same topic once in 256 times.
const ATTEMPTS_MAX: usize = 3;
const NO_ANSWER: &str =
    "the observer did not answer: it is down, too busy, or belongs to an earlier release";
const NO_CONSENT: &str = "assistants and questions read logs only if an admin has set \
    `allow_suggestions: true` in the policy";

impl Call<'_> {
    pub(super) async fn look_up(
        &self,
        service: &ServiceId,
        subject: Subject,
    ) -> Result<Findings, ToolError> {
        if matches!(subject, Subject::Logs | Subject::AccessLogs) {
            let is_allowed = self.sources.may_read_logs().await;
            if !is_allowed.map_err(|error| ToolError::unreadable("the policy", &error))? {
                return Err(ToolError::Unavailable(NO_CONSENT.to_owned()));
            }
        }
        let lookup = Lookup {
            service: service.clone(),
            subject,
            asked_at: self.sources.now(),
        };
        let asked = topics::LOOKUP.at(lookup.slot()).name;
        let answered = topics::LOOKUP_ANSWER.at(lookup.slot()).name;
        for _ in 0..ATTEMPTS_MAX {
            let answer: Option<LookupAnswer> = self.query(&asked, &lookup, &answered).await?;
            let Some(answer) = answer else { break };
            if answer.lookup.service == lookup.service && answer.lookup.subject == lookup.subject {
                return answer.found.map_err(ToolError::Unavailable);
            }
        }
        Err(ToolError::Unavailable(NO_ANSWER.to_owned()))
    }

    /// Like [`Self::look_up`], for a tool that has more to show. A failure becomes a note.
    pub(super) async fn look_up_too(&self, service: &ServiceId, subject: Subject) -> Findings {
        if self.scope.reach < Reach::Present {
            return Findings::default();
        }
        let found = self.look_up(service, subject).await;
        found.unwrap_or_else(|error| Findings {
            notes: vec![format!("A part is missing: {error}.")],
            ..Findings::default()
        })
    }
}

/// Without `since`, the steps are minutes, so that a young fault shows.
pub(super) fn steps_of(call: &Call<'_>, period: Period) -> Steps {
    let mut steps = Steps::minutes_until(period.until);
    if call.text("since").is_some() {
        let seconds = period.until.since_ms(period.from) / 1000 / Steps::COUNT as i64;
        steps.step_ms = steps.step_ms.max(seconds * 1000);
    }
    steps
}

pub(super) fn describe_steps(steps: Steps) -> String {
    let (seconds, until) = (steps.step_ms / 1000, steps.until.to_rfc3339());
    format!(
        "{} steps of {seconds} s, of which the last ends at {until}",
        Steps::COUNT
    )
}

/// Returns the heading with the notes, which must never be cut off, and then the lines.
pub(super) fn with_notes(heading: &str, found: Findings) -> (String, Vec<String>) {
    let describe = |Course { name, values }: Course| {
        let values = values.map(|value| value.map_or("-".to_owned(), short_number));
        format!("{name}: {}", values.join(" "))
    };
    let lines = found.courses.into_iter().map(describe).chain(found.lines);
    let notes = String::from_iter(found.notes.iter().map(|note| format!(" {note}")));
    (format!("{heading}{notes}"), lines.collect())
}
