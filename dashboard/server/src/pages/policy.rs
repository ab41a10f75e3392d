//! The editor of an agent's policy: validation, the preview, saving and versions.

use super::entries::DECISIONS;
use super::lists::{self, LONG_TIME};
use super::places::KnownWorkloads;
use super::policy_effects::describe_effects;
use super::policy_form::{
    describe_differences, from_form, name_of, to_change, to_choice, to_form, to_problem,
};
use crate::caller::Caller;
use crate::commands::submit;
use crate::failure::{Failure, Reply};
use crate::wire::{Change, CommandResult};
use crate::words;
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use picket_core::access::{Bindings, Permission, Target};
use picket_core::action::RemediationKind;
use picket_core::ids::{AgentKind, Principal};
use picket_core::manifest::AgentManifest;
use picket_core::policy::{
    self as rules, PREVIEW_DAYS_MAX, PREVIEW_DECISIONS_MAX, PastDecision, Policy, PolicyView,
    SaveError,
};
use picket_dashboard_api::policy::{
    FormMatches, Limits, PolicyForm, PolicyPage, PolicyRequest, PolicyVersion, Preview,
    PreviewChange, Problem, SettingSpec, Validation,
};
use picket_store::{Decision, PageQuery};
use serde::Deserialize;

const PREVIEW_DAYS: u32 = 14;
const LISTED_CHANGES_MAX: usize = 200;

/// The policy's caps, freezes and rules can name any workload.
fn readable_agent(caller: &Caller, name: &str) -> Result<AgentKind, Failure> {
    let agent = caller.agent(name)?;
    if caller.access.sees(&Target::mesh().of_agent(agent)) {
        return Ok(agent);
    }
    Err(Failure::forbidden(
        "Versions and previews of the policy need a role for all clusters and namespaces.",
    ))
}

async fn read_policy(
    caller: &Caller,
    agent: AgentKind,
) -> Result<(PolicyView, AgentManifest), Failure> {
    let mesh = &caller.server.mesh;
    let (policy, manifests) = tokio::try_join!(mesh.policy_view(), mesh.agents())?;
    let manifest = manifests
        .into_iter()
        .find(|manifest| manifest.name == agent);
    Ok((policy, manifest.ok_or_else(|| Failure::not_found("agent"))?))
}

/// A role for another agent must not widen what the caller reads about this one.
pub fn shown_for(caller: &Caller, agent: AgentKind, whole: PolicyView) -> PolicyView {
    let mut access = caller.access.clone();
    access
        .grants
        .retain(|one| one.scope.agents.is_empty() || one.scope.agents.contains(&agent));
    whole.shown_to(&access)
}

/// Until the manifest lists `change`, the coordinator refuses a policy that names it.
fn offered_remedies(manifest: &AgentManifest) -> Vec<RemediationKind> {
    let (own, all) = (manifest.remedies(), manifest.remedies_under_policy());
    let is_known = |kind: &RemediationKind| *kind != RemediationKind::Change || own.contains(kind);
    all.into_iter().filter(is_known).collect()
}

/// Returns the limits that apply to an agent without its own.
fn defaults(caller: &Caller, policy: &Policy, manifest: &AgentManifest) -> Limits {
    let (limits, gate) = (&policy.limits, &caller.server.settings.gate);
    let kinds = offered_remedies(manifest);
    Limits {
        min_confidence: Some(limits.min_confidence),
        min_confidence_irreversible: Some(limits.min_confidence_irreversible),
        cooldown_ms: Some(limits.cooldown_ms),
        max_actions_per_hour: Some(limits.max_actions_per_hour),
        approval_severities: policy.approval_severities.clone(),
        remedies: Some(kinds.iter().map(ToString::to_string).collect()),
        accuracy_threshold: Some(gate.accuracy_threshold),
        episodes_min: Some(gate.episodes_min),
    }
}

pub async fn show(caller: Caller, Path(name): Path<String>) -> Reply<PolicyPage> {
    let agent = caller.agent(&name)?;
    let (whole, manifest) = read_policy(&caller, agent).await?;
    let PolicyView {
        policy,
        is_partial,
        hidden_rules,
        ..
    } = shown_for(&caller, agent, whole);
    let setting = |spec: rules::SettingSpec| SettingSpec {
        name: spec.name.into_owned(),
        description: spec.description.into_owned(),
        choices: Vec::new(),
        range: Some((spec.min, spec.max)),
        default: spec.default.to_string(),
        is_per_namespace: true,
    };
    let mut shared = policy.differences_from(&Policy::default());
    shared.retain(|one| one.agent.is_none() && matches!(one.key.as_str(), "caps" | "freezes"));
    let refusal = caller
        .require(Permission::TightenPolicy, &Target::mesh().of_agent(agent))
        .err();
    Ok(Json(PolicyPage {
        agent: agent.to_string(),
        version: policy.version,
        form: to_form(policy.of_agent(agent)),
        mesh: defaults(&caller, &policy, &manifest),
        remedies: offered_remedies(&manifest)
            .into_iter()
            .map(to_choice)
            .collect(),
        settings: manifest.all_settings().into_iter().map(setting).collect(),
        inherited: shared.into_iter().filter_map(|one| one.after).collect(),
        is_partial,
        has_hidden_rules: hidden_rules.contains(&agent),
        read_only: match &policy.file {
            _ if is_partial => {
                "This is the part of the policy that concerns your role. Changing it \
                                needs a role for all clusters and namespaces."
                    .to_owned()
            }
            Some(file) => format!(
                "The policy comes from the file {file}. You can preview a change here, and must make it there."
            ),
            None => refusal.map(|failure| failure.message).unwrap_or_default(),
        },
    }))
}

/// A form applied to the policy in force.
struct Draft {
    agent: AgentKind,
    in_force: Policy,
    policy: Policy,
    problems: Vec<Problem>,
    loosens: bool,
    /// True if a restored version allows more outside the agent's part.
    loosens_elsewhere: bool,
    defaults: Limits,
    matches: FormMatches,
}

/// Cedar takes a while, so it must not run on a thread that serves requests.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        let message = format!("The policy could not be checked: {error}.");
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    })
}

/// Returns the policy that the form applies to: the one in force, or the version that it restores.
async fn base_of(
    caller: &Caller,
    in_force: &Policy,
    agent: AgentKind,
    form: &PolicyForm,
) -> Result<Policy, Failure> {
    let Some(number) = form.restores else {
        return Ok(in_force.clone());
    };
    let all = caller.server.mesh.policy_versions().await?;
    let found = all.into_iter().find(|saved| saved.policy.version == number);
    let earlier = Policy {
        version: in_force.version,
        file: in_force.file.clone(),
        comment: String::new(),
        ..found.ok_or_else(|| Failure::not_found("version"))?.policy
    };
    if target_of(in_force, &earlier, agent) == Target::mesh() && !caller.access.sees_everything() {
        return Err(Failure::forbidden(format!(
            "Version {number} also differs outside this agent's part, so restoring it needs a role \
             for all agents. To restore only this part, run `picket policy restore {number} --agent \
             {agent}`."
        )));
    }
    Ok(earlier)
}

/// Returns what a role must cover to change `old` into `new`.
fn target_of(old: &Policy, new: &Policy, agent: AgentKind) -> Target {
    let all = new.differences_from(old);
    if all.iter().all(|found| found.agent == Some(agent)) {
        Target::mesh().of_agent(agent)
    } else {
        Target::mesh()
    }
}

impl Draft {
    async fn new(caller: &Caller, name: &str, form: &PolicyForm) -> Result<Self, Failure> {
        let agent = readable_agent(caller, name)?;
        let (whole, manifest) = read_policy(caller, agent).await?;
        let base = base_of(caller, &whole.policy, agent, form).await?;
        let saved = base.of_agent(agent);
        let (own, mut problems) = from_form(form, &saved);
        let defaults = defaults(caller, &base, &manifest);
        let manifests = caller.server.mesh.agents().await?;
        let (view, form, turn) = (caller.view(), form.clone(), caller.take_turn().await?);
        run_blocking(move || {
            let matches = KnownWorkloads::new(&view).in_form(&form);
            let (in_force, now, _turn) = (whole.policy, view.now, turn);
            let mut policy = base.with_agent(agent, own);
            let found = picket_rules::check_draft(&in_force, &mut policy, &manifests, now);
            problems.extend(found.into_iter().map(to_problem));
            let elsewhere = policy.clone().with_agent(agent, in_force.of_agent(agent));
            Self {
                agent,
                loosens_elsewhere: elsewhere.is_looser_than(&in_force, now),
                loosens: policy.is_looser_than(&in_force, now),
                in_force,
                policy,
                problems,
                defaults,
                matches,
            }
        })
        .await
    }

    fn require_valid(self) -> Result<Self, Failure> {
        match self.problems.first() {
            None => Ok(self),
            Some(Problem { field, message, .. }) => {
                let message = format!("Correct the form first. {}: {message}", name_of(field));
                Err(Failure::new(StatusCode::UNPROCESSABLE_ENTITY, message))
            }
        }
    }
}

pub async fn validate(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<PolicyRequest>,
) -> Reply<Validation> {
    let draft = Draft::new(&caller, &name, &act.form).await?;
    let [old, new] =
        [&draft.in_force, &draft.policy].map(|policy| to_form(policy.of_agent(draft.agent)));
    let (mut allows, mut forbids) = describe_effects(&old, &new, &draft.defaults);
    let mut diff = Vec::new();
    for found in draft.policy.differences_from(&draft.in_force) {
        let is_elsewhere = found.agent != Some(draft.agent);
        let change = to_change(found, Some(draft.agent));
        if is_elsewhere {
            let list = if draft.loosens_elsewhere {
                &mut allows
            } else {
                &mut forbids
            };
            list.push(format!(
                "Restores {}: {} (now {})",
                change.field, change.after, change.before
            ));
        }
        diff.push(change);
    }
    let (mut matches, warnings) = (draft.matches, draft.policy.warnings());
    for (list, rows) in [
        ("places", &mut matches.places),
        ("playbooks", &mut matches.playbooks),
    ] {
        for (index, row) in rows.iter_mut().enumerate() {
            let key = format!("agents.{}.{list}.{index}", draft.agent);
            for one in warnings.iter().filter(|one| one.key == key) {
                if !row.warnings.contains(&one.why) {
                    row.warnings.push(one.why.clone());
                }
            }
        }
    }
    Ok(Json(Validation {
        matches,
        allows,
        forbids,
        diff,
        problems: draft.problems,
        loosens: draft.loosens,
    }))
}

fn to_past(decision: Decision) -> Option<PastDecision> {
    decision.undoes.is_none().then_some(PastDecision {
        id: decision.id,
        proposal: decision.proposal,
        asked: decision.asked,
        violations: decision.violations,
        history: decision.history,
    })
}

pub async fn preview(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<PolicyRequest>,
) -> Reply<Preview> {
    let days = act.days.unwrap_or(PREVIEW_DAYS);
    if !(1..=PREVIEW_DAYS_MAX).contains(&days) {
        return Err(lists::unknown_value(
            "days",
            &format!("between 1 and {PREVIEW_DAYS_MAX}"),
        ));
    }
    let draft = Draft::new(&caller, &name, &act.form)
        .await?
        .require_valid()?;
    let turn = caller.take_turn().await?;
    // The mesh's cooldown and rate count the decisions of all agents, also hidden ones.
    let everything = Bindings::default().access_of(&Principal::Dashboard);
    let query = PageQuery {
        since: (caller.server.clock)().plus_ms(-i64::from(days) * 86_400_000),
        ..PageQuery::new(everything, PREVIEW_DECISIONS_MAX as u32)
    };
    let page = DECISIONS.read(&caller, query, LONG_TIME).await?;
    let (cut_at, access) = (page.next.map(|(at, _)| at), caller.access.clone());
    let past: Vec<_> = page.items.into_iter().filter_map(to_past).collect();
    let mut found = run_blocking(move || {
        let _turn = turn;
        picket_rules::preview_draft(&draft.in_force, &draft.policy, &past, |past| {
            access
                .sees(&Target::service(&past.proposal.action.service).of_agent(past.proposal.agent))
        })
    })
    .await?;
    found.cut_at = found.cut_at.or(cut_at);
    Ok(Json(describe_preview(found, days)))
}

fn describe_preview(found: rules::Preview, days: u32) -> Preview {
    let sentence = found.sentence(&words::format_count(days as usize, "day", "days"));
    let not_replayed = found.caveats();
    let change = |change: rules::ChangedDecision| PreviewChange {
        entry: change.entry.0,
        incident: change.incident.0,
        at_ms: change.at.0,
        action: change.action.sentence(),
        before: change.before.text().to_owned(),
        after: change.after.text().to_owned(),
        why: change.why.join("; "),
    };
    Preview {
        sentence,
        decisions: found.replayed as u32,
        changes: found
            .changes
            .into_iter()
            .take(LISTED_CHANGES_MAX)
            .map(change)
            .collect(),
        not_replayed,
    }
}

pub fn not_saved(error: SaveError) -> Failure {
    let status = match error {
        SaveError::Comment => StatusCode::BAD_REQUEST,
        SaveError::ReadOnly(_) | SaveError::Outdated { .. } => StatusCode::CONFLICT,
    };
    Failure::new(status, format!("Not saved: {error}."))
}

pub async fn save(
    caller: Caller,
    Path(name): Path<String>,
    Json(act): Json<PolicyRequest>,
) -> Reply<CommandResult> {
    let draft = Draft::new(&caller, &name, &act.form)
        .await?
        .require_valid()?;
    let permission = if draft.loosens {
        Permission::LoosenPolicy
    } else {
        Permission::TightenPolicy
    };
    let target = target_of(&draft.in_force, &draft.policy, draft.agent);
    caller.require(permission, &target)?;
    let next = draft
        .in_force
        .next_version(draft.policy, act.version, &act.comment);
    let next = next.map_err(not_saved)?;
    submit(
        &caller,
        "policy",
        &act.request_id,
        next.into_command(&draft.in_force),
    )
    .await
}

/// Lists the versions that changed something for the agent, and the oldest that is kept.
pub async fn versions(caller: Caller, Path(name): Path<String>) -> Reply<Vec<PolicyVersion>> {
    let agent = readable_agent(&caller, &name)?;
    let all = caller.server.mesh.policy_versions().await?;
    let mut listed = Vec::new();
    for (index, version) in all.iter().enumerate().rev() {
        let before = index.checked_sub(1).map(|index| &all[index].policy);
        let diff = before.map(|before| describe_differences(before, &version.policy, Some(agent)));
        if diff.as_ref().is_none_or(|diff| !diff.is_empty()) {
            listed.push(PolicyVersion {
                version: version.policy.version,
                at_ms: version.at.unwrap_or_default().0,
                by: version.by.clone().unwrap_or_default(),
                comment: version.policy.comment.clone(),
                form: PolicyForm {
                    restores: Some(version.policy.version),
                    ..to_form(version.policy.of_agent(agent))
                },
                diff: diff.unwrap_or_default(),
            });
        }
    }
    Ok(Json(listed))
}

#[derive(Deserialize)]
pub struct Compared {
    from: u64,
    to: u64,
}

pub async fn compare(
    caller: Caller,
    Path(name): Path<String>,
    Query(compared): Query<Compared>,
) -> Reply<Vec<Change>> {
    let agent = readable_agent(&caller, &name)?;
    let all = caller.server.mesh.policy_versions().await?;
    let find = |number: u64| {
        let found = all
            .iter()
            .map(|one| &one.policy)
            .find(|one| one.version == number);
        found.ok_or_else(|| Failure::not_found("version"))
    };
    Ok(Json(describe_differences(
        find(compared.from)?,
        find(compared.to)?,
        Some(agent),
    )))
}
