//! `picket policy freeze | cap | ls | end | thaw`: single freezes and caps, in the policy or beside
//! it.

use super::policy::{print_view, submit_policy};
use super::policy_matches::known_workloads;
use super::{print_json, refusal_error, submit_with_client, table, user_client};
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, bail, ensure};
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{Access, Grant, Permission, Target};
use picket_core::action::RemediationKind;
use picket_core::config::Span;
use picket_core::coordination::Command;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, PolicyView, Restriction, RestrictionRule};
use picket_core::ports::Coordinator as _;
use picket_core::selector::{Matched, Selector};
use picket_core::time::Timestamp;
use serde::Serialize;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct SelectorOptions {
    /// Only these clusters: names or patterns such as `prod-*`, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = parse_place)]
    cluster: Vec<String>,
    /// Only these namespaces: names or patterns such as `pay-*`, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = parse_place)]
    namespace: Vec<String>,
    /// Only these workloads: names or patterns such as `db` or `StatefulSet/*`, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = parse_workload)]
    workload: Vec<String>,
}

impl SelectorOptions {
    pub(super) fn selector(&self) -> Selector {
        Selector {
            clusters: self.cluster.clone(),
            namespaces: self.namespace.clone(),
            workloads: self.workload.clone(),
        }
    }
}

#[derive(Clone, Debug, clap::Args)]
pub struct FreezeOptions {
    /// Duration of the freeze, such as `90m`, `4h` or `2d`.
    #[arg(long = "for", value_name = "TIME")]
    lasts: Span,
    /// Freeze only this agent.
    #[arg(long)]
    pub(super) agent: Option<AgentKind>,
    #[command(flatten)]
    place: SelectorOptions,
    /// Kind of action to allow during the freeze, such as `quarantine`. Can be repeated.
    #[arg(long, value_name = "KIND", value_parser = parse_action_kind)]
    except: Vec<RemediationKind>,
    /// Reason to show when the freeze blocks an action.
    #[arg(long)]
    why: String,
    /// Print the resulting policy as JSON; for a team, its freeze.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct CapOptions {
    /// The highest phase: `assist` asks before each action, and `observe` allows none.
    #[arg(long, value_name = "PHASE", value_parser = parse_cap)]
    at_most: Phase,
    /// Cap only this agent.
    #[arg(long)]
    pub(super) agent: Option<AgentKind>,
    /// Cap only this kind of action, such as `quarantine`.
    #[arg(long, value_parser = parse_action_kind)]
    kind: Option<RemediationKind>,
    #[command(flatten)]
    place: SelectorOptions,
    /// Print the cap as JSON.
    #[arg(long)]
    json: bool,
}

fn parse_place(text: &str) -> Result<String, String> {
    parse_name(text, false)
}

fn parse_workload(text: &str) -> Result<String, String> {
    parse_name(text, true)
}

fn parse_name(text: &str, may_have_kind: bool) -> Result<String, String> {
    match picket_core::selector::advice_for(text.trim(), may_have_kind) {
        Some(how) => Err(format!(
            "it can match no name, so nothing was frozen, capped or muted: {how}"
        )),
        None => Ok(text.trim().to_owned()),
    }
}

fn parse_cap(text: &str) -> Result<Phase, &'static str> {
    [Phase::Observe, Phase::Assist]
        .into_iter()
        .find(|phase| phase.as_str().eq_ignore_ascii_case(text))
        .ok_or("expected observe or assist; `picket policy end` lifts a cap")
}

fn parse_action_kind(text: &str) -> Result<RemediationKind, String> {
    let known = || RemediationKind::ALL.map(RemediationKind::as_str).join(", ");
    RemediationKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == text)
        .ok_or_else(|| format!("unknown kind of action; expected one of: {}", known()))
}

/// A freeze or cap as `--json` prints it.
#[derive(Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    restriction: &'a Restriction,
    is_active: bool,
    may_end: bool,
    /// `None` if the workloads are not known.
    matches: Option<Matched>,
}

/// The user who runs the command, and what is in force for them.
struct Caller {
    client: CoordinatorClient,
    access: Access,
    view: PolicyView,
    now: Timestamp,
}

impl Caller {
    async fn read(wiring: &Wiring) -> anyhow::Result<Self> {
        let client = user_client(wiring)?;
        let (access, now) = (client.access().await?, client.status().await?.now);
        let view = client.policy_view().await?;
        Ok(Self {
            client,
            access,
            view,
            now,
        })
    }

    /// Returns true if the user may change the policy itself, for this agent or for all.
    fn operates_mesh(&self, agent: Option<AgentKind>) -> bool {
        let target = Target {
            agent,
            ..Target::mesh()
        };
        self.access.may(Permission::TightenPolicy, &target)
    }

    fn require_operator(&self) -> anyhow::Result<()> {
        ensure!(
            self.access.may_somewhere(Permission::TightenPolicy),
            "refused: {} needs the role operator; `picket role whoami` shows your roles",
            self.access.who
        );
        Ok(())
    }

    /// Returns true if the user, or someone with the same scope, has added it. An admin may end
    /// more, but must name it.
    fn owns(&self, one: &Restriction) -> bool {
        let is_peer = |owner: &Grant| {
            let mut grants = self.access.grants.iter();
            grants.any(|grant| grant.role >= owner.role && grant.scope == owner.scope)
        };
        one.permission_to_end(&self.access).is_some()
            && (one.by.as_ref() == Some(&self.access.who) || one.owners.iter().all(is_peer))
    }

    /// Also prints the warnings about it.
    fn show<'a>(&self, one: &'a Restriction, known: Option<&[ServiceId]>) -> Shown<'a> {
        let matches = known.map(|known| one.matched(known));
        for warning in matches.iter().flat_map(|found| &found.warnings) {
            eprintln!("warning: {}", on_one_line(warning));
        }
        Shown {
            restriction: one,
            is_active: match &one.rule {
                RestrictionRule::Freeze(freeze) => freeze.when.is_active(self.now),
                RestrictionRule::Cap(_) => true,
            },
            may_end: one.permission_to_end(&self.access).is_some(),
            matches,
        }
    }

    /// Adds a freeze or cap beside the policy.
    async fn restrict(&self, rule: RestrictionRule) -> anyhow::Result<Restriction> {
        self.require_operator()?;
        let added = Restriction::new(&self.access, rule.clone(), self.now)
            .map_err(|violation| refusal_error(&[violation]))?;
        let rule = Box::new(rule);
        submit_with_client(&self.client, Command::Restrict { rule }).await?;
        Ok(added)
    }

    async fn print_added(&self, added: &Restriction, done: &str, json: bool) -> anyhow::Result<()> {
        let known = known_workloads(&self.client).await;
        let shown = self.show(added, known.as_deref());
        if json {
            return match added.by {
                Some(_) => print_json(&shown),
                None => print_json(&self.client.policy().await?),
            };
        }
        let who = if shown.may_end { "you" } else { "an admin" };
        println!(
            "{done}; {who} can end that with `picket policy end {}`",
            added.id
        );
        println!("  {}", on_one_line(added));
        if let Some(matched) = &shown.matches {
            println!("  it now matches {}", matched.summary());
        }
        Ok(())
    }
}

/// Reasons and names come from other users, and must not control the terminal.
fn on_one_line(text: &impl ToString) -> String {
    picket_core::visible::line(&text.to_string())
}

/// Takes a single exact name out of a list. A policy without lists can be saved with `set_policy`.
fn take_exact_name(names: &mut Vec<String>) -> Option<String> {
    let is_exact = matches!(names.as_slice(), [only] if !only.contains('*'));
    if is_exact { names.pop() } else { None }
}

fn is_one_time(freeze: &Freeze) -> bool {
    matches!(freeze.when, FreezeTime::Between { .. })
}

pub(super) async fn freeze(wiring: &Wiring, options: &FreezeOptions) -> anyhow::Result<()> {
    let mut caller = Caller::read(wiring).await?;
    let (lasts, now) = (options.lasts, caller.now);
    let mut selector = options.place.selector();
    let freeze = Freeze {
        agent: options.agent,
        cluster: take_exact_name(&mut selector.clusters).map(ClusterName),
        namespace: take_exact_name(&mut selector.namespaces),
        selector,
        when: FreezeTime::Between {
            from: now,
            until: now.plus_ms(lasts.ms()),
        },
        except: options.except.clone(),
        why: options.why.clone(),
    };
    let rule = RestrictionRule::Freeze(freeze.clone());
    let added = if caller.operates_mesh(options.agent) {
        caller.view.policy.freezes.push(freeze);
        let mut listed = caller.view.freezes_and_caps(now).into_iter();
        let added = listed.find(|one| one.rule == rule);
        let added = added.context("nothing was frozen: --for must be longer than 0s")?;
        let mut policy = caller.view.policy.clone();
        policy
            .freezes
            .retain(|one| !(one.has_ended(now) && caller.operates_mesh(one.agent)));
        submit_policy(wiring, policy, &format!("froze changes for {lasts}"), false).await?;
        added
    } else {
        caller.restrict(rule).await?
    };
    let done = format!("changes are frozen for {lasts}");
    caller.print_added(&added, &done, options.json).await
}

/// An admin's cap also stands beside the policy, where Helm's next upgrade does not remove it.
pub(super) async fn cap(wiring: &Wiring, options: &CapOptions) -> anyhow::Result<()> {
    let caller = Caller::read(wiring).await?;
    let cap = PhaseCap {
        agent: options.agent,
        kind: options.kind,
        cluster: None,
        namespace: None,
        selector: options.place.selector(),
        at_most: options.at_most,
    };
    let added = caller.restrict(RestrictionRule::Cap(cap)).await?;
    let done = format!("actions are capped at {}", options.at_most);
    caller.print_added(&added, &done, options.json).await
}

pub(super) async fn list(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let caller = Caller::read(wiring).await?;
    let all = caller.view.freezes_and_caps(caller.now);
    let known = known_workloads(&caller.client).await;
    let shown = Vec::from_iter(all.iter().map(|one| caller.show(one, known.as_deref())));
    if json {
        return print_json(&shown);
    }
    let rows = Vec::from_iter(shown.iter().map(|shown| {
        let one = shown.restriction;
        // The id follows from the names, so an admin would not find that of a partly hidden entry.
        let has_id = one.by.is_some() || !caller.view.is_partial;
        let matches = shown.matches.as_ref();
        [
            String::from(if has_id { one.id.as_str() } else { "-" }),
            one.by.as_deref().unwrap_or("the policy").to_owned(),
            String::from(if shown.is_active { "now" } else { "later" }),
            matches.map_or_else(|| "not known".to_owned(), Matched::summary),
            on_one_line(one),
        ]
    }));
    let header = ["ID", "FROM", "ACTIVE", "MATCHES NOW", "RULE"];
    table::print(header, &rows, "no freezes or caps");
    Ok(())
}

pub(super) async fn end(wiring: &Wiring, id: &str, json: bool) -> anyhow::Result<()> {
    let caller = Caller::read(wiring).await?;
    let all = caller.view.freezes_and_caps(caller.now);
    let Some(one) = all.iter().find(|one| one.id == id) else {
        bail!("you can see no freeze or cap {id}; `picket policy ls` lists them");
    };
    let command = caller.view.command_to_end(one).with_context(|| {
        format!("refused: {id} is part of the policy, so ask an admin to end it")
    })?;
    submit_with_client(&caller.client, command).await?;
    if let (None, Some(file)) = (&one.by, &caller.view.policy.file) {
        eprintln!("note: the policy comes from {file}; if this entry is there, remove it too");
    }
    if json {
        return print_view(&caller.client.policy_view().await?);
    }
    println!("ended: {}", on_one_line(one));
    Ok(())
}

pub(super) async fn thaw(wiring: &Wiring, json: bool) -> anyhow::Result<()> {
    let caller = Caller::read(wiring).await?;
    caller.require_operator()?;
    let mut policy = caller.view.policy.clone();
    policy
        .freezes
        .retain(|one| !(is_one_time(one) && caller.operates_mesh(one.agent)));
    let mut ended = caller.view.policy.freezes.len() - policy.freezes.len();
    if ended > 0 {
        submit_policy(wiring, policy, "ended the one-time freezes", false).await?;
    }
    for one in &caller.view.restrictions {
        if let RestrictionRule::Freeze(freeze) = &one.rule
            && is_one_time(freeze)
            && !freeze.has_ended(caller.now)
            && caller.owns(one)
        {
            let id = one.id.clone();
            submit_with_client(&caller.client, Command::EndRestriction { id }).await?;
            ended += 1;
        }
    }
    let view = caller.client.policy_view().await?;
    for one in view.freezes_and_caps(caller.now) {
        if matches!(&one.rule, RestrictionRule::Freeze(freeze) if freeze.when.is_active(caller.now))
        {
            let by = one.by.as_deref().unwrap_or("the policy");
            eprintln!("note: a freeze from {by} stays: {}", on_one_line(&one));
        }
    }
    if json {
        return print_view(&view);
    }
    println!("freezes ended: {ended}");
    Ok(())
}
