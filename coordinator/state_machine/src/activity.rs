//! Records the commands of users under their names, and counts the use of certificates.

use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{restrictions, steering, taken};
use picket_core::access::{Access, AccessChange, Activity, CertificateUse, Target, UserNote};
use picket_core::config::Span;
use picket_core::coordination::{Command, LedgerEntry, Resolution};
use picket_core::fleet::FleetChange;
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use picket_core::phase::HeldAutonomy;
use picket_core::playbook::PlaybookStep;
use picket_core::policy::Restriction;
use picket_core::scope::FencingToken;
use picket_core::steering::{Mute, NOTE_CHARS_MAX, PAGE_NOT_NEEDED, SettingChange, SteeringStep};

/// Maximum number of commands that are kept. The store keeps the older ones.
const ACTIVITY_MAX: usize = 1000;
/// Maximum length of the subject and of the comment in a record, in characters.
const TEXT_CHARS_MAX: usize = 500;
/// One user's refusals must not displace other records before the store has them.
const REFUSALS_PER_MINUTE_MAX: usize = 20;
/// Maximum number of certificates whose use is kept. The one unused for longest gives way.
const CERTIFICATES_MAX: usize = 256;

impl State {
    /// Returns the commands of users after the one with this number, as far as the caller may see
    /// them.
    #[must_use]
    pub fn activity(&self, after: u64, access: &Access) -> Vec<Activity> {
        let all = self.access.activity.iter();
        all.filter(|one| one.number > after && access.sees(&one.target))
            .cloned()
            .collect()
    }
}

/// Returns the record of a command, without its number and result. `None` for leases, which
/// automation takes by the thousand, and for a user without a role.
pub(crate) fn describe(
    state: &State,
    who: &Principal,
    command: &Command,
    target: Option<&Target>,
) -> Option<Activity> {
    let none = String::new;
    let restriction = restrictions::named_by(state, who, command);
    let mute = steering::mute_named_by(state, who, command);
    let (kind, subject, comment) = match command {
        Command::Approve { entry, .. } => ("approve", entry.to_string(), none()),
        Command::Deny { entry, why } => ("deny", entry.to_string(), why.clone()),
        Command::Undo { entry, .. } => ("undo", entry.to_string(), none()),
        Command::Resolve { entry, resolution } => {
            let how = match resolution {
                Resolution::Settled => "settled",
                Resolution::Failed => "failed",
                Resolution::Undo { .. } => "undo",
            };
            ("resolve", entry.to_string(), how.to_owned())
        }
        Command::Adjudicate { adjudication: one } => {
            let verdict = if one.correct { "correct" } else { "incorrect" };
            ("adjudicate", one.incident.to_string(), verdict.to_owned())
        }
        Command::Stop { keep_undos: true } => ("stop", none(), "undos continue".to_owned()),
        Command::Stop { .. } => ("stop", none(), none()),
        Command::Resume { .. } => ("resume", none(), none()),
        Command::SetPhase {
            agent, phase, why, ..
        }
        | Command::ChangePhase {
            agent, phase, why, ..
        } => ("set_phase", agent.to_string(), format!("{phase}: {why}")),
        Command::RestartEvidence { agent, why } => {
            ("restart_evidence", agent.to_string(), why.clone())
        }
        Command::ReportViolation {
            invariant, detail, ..
        } => (
            "report_violation",
            invariant.as_str().to_owned(),
            detail.clone(),
        ),
        Command::Steer { step } => describe_step(state, who, step, mute.as_ref()),
        Command::RequestAction { request, .. } => (
            "request_action",
            request.action.service.to_string(),
            request.summary(),
        ),
        Command::Suggest { suggestion, .. } => {
            let request = &suggestion.request;
            let (action, why) = (&request.action, &request.why);
            (
                "suggest",
                action.service.to_string(),
                format!("{}; the model says: {why}", action.kind()),
            )
        }
        Command::ResumeSuggester { owner } => ("resume_suggester", owner.clone(), none()),
        Command::ControlPlaybook {
            playbook,
            service,
            step,
        } => {
            let kind = match **step {
                PlaybookStep::Approve { .. } => "approve_playbook",
                PlaybookStep::Revoke => "revoke_playbook",
                PlaybookStep::Resume => "resume_playbook",
            };
            (kind, playbook.clone(), step.summary(playbook, service))
        }
        Command::Restrict { rule } => {
            let id = restriction.as_ref().map_or_else(none, |one| one.id.clone());
            ("restrict", id, rule.to_string())
        }
        Command::EndRestriction { id } => {
            let rule = restriction.as_ref().map(|one| one.rule.to_string());
            ("end_restriction", id.clone(), rule.unwrap_or_default())
        }
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            let version = format!("version {}", policy.version);
            ("set_policy", version, policy.comment.clone())
        }
        Command::ResetBreaker { cluster, why } => {
            ("reset_breaker", cluster.to_string(), why.clone())
        }
        Command::Hold { service, why, .. } => ("hold", service.to_string(), why.clone()),
        Command::LiftHold { service } => ("lift_hold", service.to_string(), none()),
        Command::WaiveJournal { cluster, why } => {
            ("waive_journal", cluster.to_string(), why.clone())
        }
        Command::RetireCluster { cluster, why } => {
            ("retire_cluster", cluster.to_string(), why.clone())
        }
        Command::BackupTaken { revision } => ("backup_taken", revision.to_string(), none()),
        Command::ChangeMembers { change } => ("change_members", none(), change.to_string()),
        Command::RegisterAgent { manifest } => {
            ("register_agent", manifest.name.to_string(), none())
        }
        Command::ChangeAccess { change } => describe_access_change(state, change),
        Command::ChangeFleet { change } => {
            let kind = match **change {
                FleetChange::AddCluster { .. } => "add_cluster",
                FleetChange::JoinCluster { .. } => "join_cluster",
                FleetChange::RemoveCluster { .. } => "remove_cluster",
                FleetChange::CapCluster { .. } => "cap_cluster",
                FleetChange::LimitClusters { .. } => "limit_clusters",
            };
            let cluster = change.cluster().map(ToString::to_string);
            (kind, cluster.unwrap_or_default(), change.summary())
        }
        _ => return None,
    };
    // Everyone whom the provider knows can sign in, and must not displace the records of others.
    state.access_of(who).role()?;
    let chars_max = match command {
        Command::Steer { .. } | Command::RequestAction { .. } => NOTE_CHARS_MAX,
        _ => TEXT_CHARS_MAX,
    };
    let cut = |text: String| -> String { text.chars().take(chars_max).collect() };
    Some(Activity {
        number: 0,
        at: state.now(),
        by: who.to_string(),
        kind: kind.to_owned(),
        subject: cut(subject),
        target: restriction
            .as_ref()
            .map(Restriction::target)
            .or_else(|| mute.as_ref().map(Mute::target))
            .or_else(|| target.cloned())
            .unwrap_or_default(),
        comment: cut(comment),
        result: String::new(),
    })
}

fn describe_step(
    state: &State,
    who: &Principal,
    step: &SteeringStep,
    mute: Option<&Mute>,
) -> (&'static str, String, String) {
    let none = String::new;
    let setting = |id: &str| {
        steering::own_page_setting(state, who, id).map_or_else(none, ToString::to_string)
    };
    match step {
        SteeringStep::Acknowledge { incident } => ("acknowledge", incident.id.to_string(), none()),
        SteeringStep::Note { incident, text } => ("note", incident.id.to_string(), text.clone()),
        SteeringStep::AskAgain { incident } => ("ask_again", incident.id.to_string(), none()),
        SteeringStep::Mute(request) => {
            let span = Span::from_ms(request.duration_ms.max(0));
            let comment = format!("{} for {span}: {}", request.pages, request.why);
            (
                "mute",
                mute.map_or_else(none, |one| one.id.clone()),
                comment,
            )
        }
        SteeringStep::Unmute { id } => (
            "unmute",
            id.clone(),
            mute.map_or_else(none, |one| one.pages.to_string()),
        ),
        SteeringStep::JudgePage {
            incident,
            is_needed,
            change,
            why,
        } => {
            let kind = if *is_needed {
                "page_wanted"
            } else {
                PAGE_NOT_NEEDED
            };
            let what = match change {
                Some(SettingChange::Save(rule)) => rule.sentence(&incident.service),
                Some(SettingChange::End(id)) => format!("Take back \"{}\"", setting(id)),
                None => "No setting changes".to_owned(),
            };
            let comment = format!("{what}. {why}").trim_end().to_owned();
            (kind, incident.id.to_string(), comment)
        }
        SteeringStep::EndPageSetting { id } => ("end_page_setting", id.clone(), setting(id)),
    }
}

fn describe_access_change(state: &State, change: &AccessChange) -> (&'static str, String, String) {
    use AccessChange as C;
    let (kind, subject) = match change {
        C::GrantRole { binding } => ("grant_role", binding.subject.to_string()),
        C::RevokeRole { binding } => ("revoke_role", binding.subject.to_string()),
        C::GrantFirstAdmin { name } => ("grant_first_admin", format!("user:{name}")),
        C::SetSecondAdmin { .. } => ("set_second_admin", String::new()),
        C::ConfirmRequest { request, .. } => ("confirm_request", request.clone()),
        C::RejectRequest { request } => ("reject_request", request.clone()),
        C::GrantAssist { cluster, .. } => ("grant_assist", cluster.to_string()),
        C::RevokeAssist { cluster, .. } => ("revoke_assist", cluster.to_string()),
        C::ConfirmRestoredAccess => ("confirm_restored_access", String::new()),
        C::RestoreAutonomy { why, .. } => {
            let what = HeldAutonomy::list(&taken::still_missing(state));
            return ("restore_autonomy", String::new(), format!("{why} ({what})"));
        }
    };
    let is_answer = matches!(change, C::ConfirmRequest { .. } | C::RejectRequest { .. });
    let mut requests = state.access.requests.iter().map(|request| &request.view);
    let comment = match requests.find(|view| is_answer && view.id == subject) {
        Some(view) => format!("{} asked to {}", view.by, view.summary()),
        None => change.summary(),
    };
    (kind, subject, comment)
}

pub(crate) fn record(state: &mut State, mut described: Activity, reply: &Reply) {
    // The user goes on to prove who they are, and that approval is recorded.
    let is_unconfirmed = matches!(reply, Reply::Refused { violations }
        if violations.iter().any(|violation| violation.rule == LimitRule::Unconfirmed));
    if is_unconfirmed && state.rule_level() >= RuleLevel::QUIET_CONFIRMATIONS {
        return;
    }
    // A request has its entry only now.
    if let Reply::Decided { entry, .. } = reply {
        described.subject = entry.to_string();
    }
    let result = match reply {
        Reply::Refused { .. } => "refused",
        Reply::AwaitingSecondAdmin { .. } | Reply::AwaitsModel => "waiting",
        Reply::Decided { .. } if described.kind == "approve" => "waiting",
        _ => "done",
    };
    append(state, described, result);
}

pub(crate) fn record_note(state: &mut State, note: &UserNote) -> Reply {
    let described = Activity {
        number: 0,
        at: state.now(),
        by: note.by.clone(),
        kind: note.kind.clone(),
        subject: note.subject.clone(),
        target: note.target.clone(),
        comment: note.comment.clone(),
        result: String::new(),
    };
    append(
        state,
        described,
        if note.is_refused { "refused" } else { "done" },
    );
    Reply::Done
}

/// Records what the actuator has reported about the entry's pull request, if it has one.
pub(crate) fn record_pull_request(state: &mut State, entry: &LedgerEntry, kind: &str) {
    let is_recorded = state.rule_level() >= RuleLevel::STEERING;
    let Some(request) = entry.pull_request().filter(|_| is_recorded) else {
        return;
    };
    let actuator = Principal::Actuator(entry.work.action().service.cluster.clone());
    let described = Activity {
        number: 0,
        at: state.now(),
        by: entry.approver().unwrap_or_else(|| actuator.to_string()),
        kind: kind.to_owned(),
        subject: entry.id.to_string(),
        target: Target::entry(entry),
        comment: request.url.chars().take(TEXT_CHARS_MAX).collect(),
        result: String::new(),
    };
    append(state, described, "done");
}

fn append(state: &mut State, mut described: Activity, result: &str) {
    if result == "refused" && state.rule_level() >= RuleLevel::USER_NOTES {
        let newest_first = state.access.activity.iter().rev();
        let recent = newest_first.take_while(|one| described.at.since_ms(one.at) < 60_000);
        let count = recent
            .filter(|one| one.by == described.by && one.result == result)
            .count();
        if count >= REFUSALS_PER_MINUTE_MAX {
            return;
        } else if count + 1 == REFUSALS_PER_MINUTE_MAX {
            described.comment += " (further refusals in this minute are not recorded)";
        }
    }
    // The lost group may have used any number of its own restore epoch.
    let floor = FencingToken::new(state.tokens.restore_epoch(), 0).0;
    let activity = &mut state.access.activity;
    let last = activity.back().map_or(0, |last| last.number);
    activity.push_back(Activity {
        number: last.max(floor) + 1,
        result: result.to_owned(),
        ..described
    });
    if activity.len() > ACTIVITY_MAX {
        activity.pop_front();
    }
}

pub(crate) fn count_certificate_use(state: &mut State, who: &Principal) {
    let Principal::Human(name) = who else {
        return;
    };
    let last_at = state.now();
    let all = &mut state.access.certificates;
    if let Some(known) = all.get_mut(name) {
        known.commands += 1;
        known.last_at = last_at;
        return;
    }
    if all.len() >= CERTIFICATES_MAX {
        let oldest = all.iter().min_by_key(|(_, known)| known.last_at);
        if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
            all.remove(&oldest);
        }
    }
    let first = CertificateUse {
        commands: 1,
        last_at,
    };
    all.insert(name.clone(), first);
}
