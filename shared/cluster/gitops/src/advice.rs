//! Describes an action before its approval, and opens the pull request that a person merges.

use crate::forge::{Fate, PullRequest};
use crate::plan::{self, RESTART_TIME, differing_fields};
use crate::planner::{Planned, Task, parts_of, refusal_error};
use crate::pointer::{value_at, values_at};
use crate::prepared::{Prepared, mask};
use crate::render::Key;
use crate::request::{self, Request};
use crate::routed::{DirectWrite, RoutingExecutor, Way, with_direct_obstacle};
use crate::settings::Merger;
use crate::{owners, suggested, trailer};
use picket_core::action::{Action, Digest, Remediation, RemediationKind};
use picket_core::coordination::LedgerEntry;
use picket_core::kinds::rollback::{describe_same_pods, without_marks};
use picket_core::masking::{MASKED, TEMPLATE};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::owner::ManagingTool;
use picket_core::ports::{
    PortError, PortResult, RemediationExecutor, TargetInspector, TargetSnapshot,
};
use picket_core::preview::{DIFF_BYTES_MAX, DryRun, Preview, PreviewUpdate, PullRequestPreview};
use serde_json::Value;

/// Returns true for fields that hold no secret.
fn is_figure(pointer: &str) -> bool {
    pointer.contains("/resources/") || pointer.ends_with("eplicas") || pointer.ends_with("/image")
}

/// Describes a direct write that a delivery controller may revert.
fn preview_without_access(task: &Task) -> Preview {
    let (action, live) = (
        task.work.action(),
        task.live.object.clone().unwrap_or_default(),
    );
    let (tool, heals) = match (
        task.owners.last(),
        ManagingTool::detect_gitops_controller(&live),
    ) {
        (Some(owner), _) => (Key::of(owner, "").to_string(), owners::heals(owner)),
        // An owner that Picket cannot read may heal too.
        (None, Some(tool)) => (tool.to_string(), true),
        (None, None) => return Preview::default(),
    };
    let named = task
        .owners
        .iter()
        .rev()
        .flat_map(|owner| owners::repositories(owner, &task.objects))
        .next();
    let place = named.map_or("git".to_owned(), |(url, path)| {
        format!("`{path}` of {}", url.rsplit('@').next().unwrap_or(url))
    });
    let wanted = match &task.live.revision {
        Some(template) => {
            let earlier = serde_json::json!({"spec": {"template": template}});
            values_at(
                &earlier,
                &differing_fields(&live["spec"]["template"], template, "/spec/template"),
            )
        }
        None => {
            plan::fields_for_action(&action.remediation, &live, RESTART_TIME).unwrap_or_default()
        }
    };
    let changed = wanted
        .iter()
        .filter(|(at, new)| value_at(&live, at) != *new);
    let line = |(at, new): (&String, &Value)| match is_figure(at) {
        true => format!("-{at}: {}\n+{at}: {new}\n", value_at(&live, at)),
        false => format!(" {at} changes\n"),
    };
    let when = if heals { "soon" } else { "at its next sync" };
    Preview {
        note: format!(
            "{tool} reverts a direct write {when}, and Picket has no access to its repository. Make this change in {place}."
        ),
        diff: changed.map(line).collect(),
        needs_approval: heals,
        ..Preview::default()
    }
}

/// Warns of what will take a direct step back.
fn revert_warning(part: &Action, write: &DirectWrite) -> Option<String> {
    let of_controller = write.task.as_ref().map(preview_without_access);
    if let Some(preview) = of_controller.filter(|preview| !preview.note.is_empty()) {
        return Some(preview.note);
    }
    match write.tool.as_ref()? {
        tool @ ManagingTool::Operator { .. } => {
            Some(format!("The change may be overwritten by {tool}."))
        }
        // Nearly every object was applied once, and whoever restores it knows its manifest.
        ManagingTool::Kubectl => None,
        tool => tool.revert_warning(part, None),
    }
}

/// Describes the direct writes of a restore. The claim of each step compares its dry run again.
fn preview_steps(action: &Action, writes: &[DirectWrite]) -> PortResult<Preview> {
    let refuse = |why| PortError::refused("the restore", why);
    let (mut diff, mut notes, mut digests) = (String::new(), Vec::new(), Vec::new());
    for (part, write) in action.parts().iter().zip(writes) {
        let run = DryRun::of(&write.before).ok_or_else(|| refuse("Picket cannot show it"))?;
        let ObjectRef { kind, name, .. } = &write.before.object;
        diff += &format!("--- {kind} {name}\n+++ {kind} {name}\n");
        diff += &suggested::diff(&run.before, &run.after);
        digests.push(run.digest);
        let warning = revert_warning(part, write);
        notes.extend(warning.filter(|warning| !notes.contains(warning)));
    }
    if diff.len() > DIFF_BYTES_MAX {
        return Err(refuse("the difference is too large to approve here"));
    }
    let digest = if digests.len() == 1 {
        digests.pop()
    } else {
        let all: String = digests.iter().map(|digest| digest.0.as_str()).collect();
        Some(Digest::of(all.as_bytes()))
    };
    Ok(Preview {
        needs_approval: !notes.is_empty(),
        note: notes.join(" "),
        diff,
        digest,
        step_digests: digests,
        ..Preview::default()
    })
}

/// Returns the pointers whose true values a receipt has.
fn shown_pointers(receipt: &Receipt) -> Vec<String> {
    let shown = receipt.after.keys().filter(|key| !key.starts_with(MASKED));
    shown.cloned().collect()
}

/// Returns the incident's title, with which the agent's text begins. The rest may quote a log, and
/// a forge acts on mentions and links, so only a plain title is used.
fn plain_title(text: &str) -> Option<&str> {
    let (title, _) = text.split_once(". ")?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " -./%,;'".contains(c);
    title.chars().all(is_plain).then_some(title)
}

/// Returns the text of a pull request.
fn describe_for_reviewer(entry: &LedgerEntry, prepared: &Prepared) -> String {
    let proposal = &entry.proposal;
    let symptoms: Vec<_> = proposal
        .symptoms
        .iter()
        .map(|one| one.to_string().replace('_', " "))
        .collect();
    let title = plain_title(&proposal.sentence).filter(|_| !proposal.is_suggested());
    let title = title.map(|title| format!("{title}.\n\nRepair: "));
    let mut text = format!(
        "{}{}.\n\n{}\n\n",
        title.unwrap_or_default(),
        trailer::describe_action_or_undo(&entry.work),
        prepared.reason
    );
    let mut closing = "";
    if proposal.is_suggested() {
        text += "- A language model suggested this change, and it was approved in Picket.\n";
    } else if proposal.is_requested() {
        text += "- A person asked Picket for this change.\n";
    } else if let Some(playbook) = &entry.playbook {
        closing = " Picket closes it when the incident ends.";
        text += &format!(
            "- The playbook `{}` calls for this change.\n",
            playbook.name
        );
    } else {
        closing = " Picket closes it when the incident ends.";
        text += &format!("- Symptoms: {}\n", symptoms.join(", "));
    }
    for (pointer, new) in prepared
        .after
        .iter()
        .filter(|(pointer, _)| is_figure(pointer))
    {
        let [old, new] =
            [&prepared.before[pointer], new].map(|value| value.to_string().replace('`', ""));
        text += &format!("- `{pointer}`: `{old}` → `{new}`\n");
    }
    for warning in entry
        .violations
        .iter()
        .filter(|warning| !warning.rule.is_wait_reason())
    {
        // As code, a path from the cluster can neither mention a person nor link anywhere.
        text += &format!(
            "- Warning: `{}`\n",
            warning.reason.replace(['`', '\n'], " ")
        );
    }
    format!("{text}\nMerge this request to apply the repair, or close it to reject it.{closing}\n")
}

/// Adds the fields that a suggestion's direct write changes. The claim compares them again.
fn with_dry_run(
    entry: &LedgerEntry,
    preview: Preview,
    before: &TargetSnapshot,
) -> PortResult<Preview> {
    let refuse = |why| PortError::refused(entry.work.action().service.to_string(), why);
    let run = DryRun::of(before).ok_or_else(|| refuse("Picket cannot show this change"))?;
    check_privileges(entry, run.before.get(TEMPLATE), run.after.get(TEMPLATE))?;
    if let Remediation::Rollback { to_revision } = entry.work.action().remediation
        && let Some((current, earlier)) = run.before.get(TEMPLATE).zip(run.after.get(TEMPLATE))
        && without_marks(current) == without_marks(earlier)
    {
        let service = entry.work.action().service.to_string();
        return Err(PortError::refused(service, describe_same_pods(to_revision)));
    }
    let diff = suggested::diff(&run.before, &run.after);
    if diff.len() > DIFF_BYTES_MAX {
        return Err(refuse("the difference is too large to approve here"));
    }
    Ok(Preview {
        diff,
        digest: Some(run.digest),
        ..preview
    })
}

/// Refuses a suggested rollback that adds privileges, or whose pod templates are not known.
fn check_privileges(
    entry: &LedgerEntry,
    current: Option<&Value>,
    earlier: Option<&Value>,
) -> PortResult<()> {
    let action = entry.work.action();
    if entry.suggestion.is_none() || action.kind() != RemediationKind::Rollback {
        return Ok(());
    }
    let why = match current.zip(earlier) {
        Some((current, earlier)) => suggested::privilege_refusal(current, earlier),
        None => Some("Picket cannot read the pod template of that revision".to_owned()),
    };
    why.map_or(Ok(()), |why| {
        Err(PortError::refused(action.service.to_string(), why))
    })
}

impl<D: RemediationExecutor + TargetInspector> RoutingExecutor<D> {
    /// Returns what an action would change. Opens its pull request if a person must merge it. `link`
    /// is the address of its incident.
    ///
    /// # Errors
    /// `Refused` if the action cannot work.
    pub async fn preview(&self, entry: &LedgerEntry, link: &str) -> PortResult<Preview> {
        let (work, cause) = (&entry.work, entry.proposal.describe_cause());
        let (task, obstacle) = match self.choose(work).await? {
            Way::Direct(writes) if !work.action().remediation.steps().is_empty() => {
                return preview_steps(work.action(), &writes);
            }
            Way::Direct(writes) => {
                let DirectWrite { before, task, .. } = &writes[0];
                let preview = task
                    .as_ref()
                    .map(preview_without_access)
                    .unwrap_or_default();
                return match entry.suggestion {
                    Some(_) => with_dry_run(entry, preview, before),
                    None => Ok(preview),
                };
            }
            Way::Git(task, obstacle) => (task, obstacle),
        };
        let current = task
            .live
            .object
            .as_ref()
            .and_then(|live| live.pointer(TEMPLATE));
        check_privileges(entry, current, task.live.revision.as_ref())?;
        self.git
            .remember_reason(work, format!("Cause: {cause}. Incident: {link}"));
        let planned = self
            .git
            .plan(task)
            .await
            .map_err(|error| with_direct_obstacle(error, obstacle));
        let (
            Planned {
                plan, branch, head, ..
            },
            mut prepared,
        ) = planned?;
        let at = plan::first_manifest(work.action());
        if plan.masked_diff.len() > DIFF_BYTES_MAX {
            return Err(refusal_error(
                &at,
                "the difference is too large to approve here: revert the commit yourself",
            ));
        }
        let mut notes = vec![format!("Picket commits it to {}.", prepared.branch)];
        let (mut opened, mut opens_request) = (None, false);
        let shown = entry
            .preview
            .as_ref()
            .and_then(|shown| shown.digest.as_ref());
        let is_as_shown = shown == Some(&plan.digest);
        let _guard = branch.mirror.lock().await;
        match (branch.repository.merged_by, &branch.forge) {
            (Merger::Picket, _) => branch.mirror.check_push_permission(&head).await?,
            (Merger::Person, None) => {
                return Err(refusal_error(
                    &at,
                    "a pull request needs `https_token_file` or `forge.token_file`",
                ));
            }
            // A bot may merge a pull request, so a model's needs an approval first.
            (Merger::Person, Some(_)) if entry.is_only_suggested() => {
                notes = vec![format!(
                    "After the approval, Picket opens a pull request for {}. A person merges it, so Picket cannot undo it.",
                    prepared.branch
                )];
                opens_request = true;
            }
            (Merger::Person, Some(_)) if entry.suggestion.is_some() && !is_as_shown => {
                let why = "the change in git is no longer the one that was approved";
                return Err(refusal_error(&at, why));
            }
            (Merger::Person, Some(forge)) => {
                let request = Request {
                    location: &branch,
                    forge,
                    work,
                    head: &head,
                    prepared: &prepared,
                    now: self.git.now(),
                };
                let (requested, PullRequest { number, url }, _) = request
                    .open(&describe_for_reviewer(entry, &prepared), false)
                    .await?;
                notes = vec![format!("A person must merge {url}.")];
                prepared.request = Some(requested);
                let receipt = Receipt {
                    object: at,
                    steps: prepared.step_receipts(self.git.now()),
                    before: prepared.before,
                    after: prepared.after,
                    ..Receipt::default()
                };
                let (repository, branch) = (prepared.repository, prepared.branch_name);
                opened = Some(PullRequestPreview {
                    url,
                    number,
                    repository,
                    branch,
                    receipt: mask(receipt, self.git.now()),
                    merged_by: None,
                });
            }
        }
        Ok(Preview {
            note: [notes, plan.notes].concat().join(" "),
            diff: plan.masked_diff,
            digest: Some(plan.digest),
            needs_approval: plan.needs_approval || opened.is_some(),
            request: opened,
            opens_request,
            ..Preview::default()
        })
    }

    /// Returns news of an entry's pull request. After a merge, it renders what was merged.
    ///
    /// # Errors
    /// Returns an error if the forge or the cluster does not answer.
    pub async fn follow_request(&self, entry: &LedgerEntry) -> PortResult<Option<PreviewUpdate>> {
        let Some(request) = entry.pull_request() else {
            return Ok(None);
        };
        let (work, url) = (&entry.work, &request.url);
        let branch =
            self.git
                .branch_of(&work.action().service, &request.repository, &request.branch)?;
        let forge = branch
            .forge
            .as_ref()
            .ok_or_else(|| PortError::refused(url, "its forge has no token any more"))?;
        let by = match forge
            .fate(&PullRequest {
                number: request.number,
                url: url.clone(),
            })
            .await?
        {
            Fate::Open => return Ok(None),
            Fate::Closed => {
                return Ok(Some(PreviewUpdate::Impossible {
                    why: format!("{url} was closed without merging"),
                }));
            }
            Fate::Merged { by } => by,
        };
        // For a restore, one step shows whether the branch has the commit.
        let mut steps = parts_of(work).into_iter().zip(&request.receipt.steps);
        let step = steps.find(|(_, receipt)| !shown_pointers(receipt).is_empty());
        let (part, proposed) = step.unwrap_or_else(|| (work.clone(), &request.receipt));
        let pointers = shown_pointers(proposed);
        let render = move |task: &Task, workspace: &mut _| {
            let found = task.locate(workspace)??;
            let objects = &found.levels[found.levels.len() - 1].objects;
            let object = objects.get(&plan::target_key(task.work.action()));
            Ok(values_at(
                object.map_or(&Value::Null, AsRef::as_ref),
                &pointers,
            ))
        };
        let task = self.task(&part, self.read_anchor(&part).await?).await?;
        let after = task.run(&self.git.sources, render).await?;
        let is_unchanged = !after.is_empty()
            && after
                .iter()
                .all(|(pointer, value)| proposed.before.get(pointer) == Some(value));
        let mut receipt = request.receipt.clone();
        if receipt.steps.is_empty() {
            receipt.after.extend(after);
        }
        Ok(Some(match is_unchanged {
            true => PreviewUpdate::Impossible {
                why: format!("{by} merged {url}, but the branch does not render the change"),
            },
            false => PreviewUpdate::Merged {
                by,
                after: receipt.masked().after,
                at: self.git.now(),
            },
        }))
    }

    /// Closes an entry's pull request if it is open, and deletes its branch.
    ///
    /// # Errors
    /// Returns an error if the forge does not answer.
    pub async fn close_request(&self, entry: &LedgerEntry) -> PortResult<()> {
        let Some(request) = entry.pull_request() else {
            return Ok(());
        };
        let branch = self.git.branch_of(
            &entry.work.action().service,
            &request.repository,
            &request.branch,
        )?;
        request::abandon_pull_request(&branch, &entry.work).await
    }
}
