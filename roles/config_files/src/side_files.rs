//! Reads the files that the configuration refers to and that only some roles need: the settings for
//! GitOps, cloud providers, and chat and paging. They are separate files because they name secrets,
//! which no other role's machine should have.

use crate::config_file;
use crate::variables::UnsetVariable;
use anyhow::bail;
use picket_chatops::routing::routes::Routes;
use picket_chatops::routing::settings::DEFAULT_RECEIVER;
use picket_chatops::settings::ChatOpsSettings;
use picket_clouds::CloudSettings;
use picket_core::config::{Cluster, Config, GitOps, SeparableRole};
use picket_core::secret::Secret;
use picket_gitops::{GitOpsSettings, Route};
use std::path::Path;

/// Returns which namespaces of a cluster are changed by commits, and in which repositories. `None`
/// if none are configured.
///
/// # Errors
/// Returns an error if the file cannot be read, or if it contradicts the configuration.
pub fn read_gitops_settings(
    config: &Config,
    cluster: &Cluster,
) -> anyhow::Result<Option<GitOpsSettings>> {
    let fallback = config.safety.remediation.gitops_fallback;
    let file = cluster.gitops_file.as_str();
    if file.is_empty() {
        if fallback != GitOps::None {
            tracing::warn!(
                cluster = %cluster.name,
                "safety.remediation.gitops_fallback has no effect until mesh.clusters[].gitops_file names repositories (docs/guides/gitops.md)"
            );
        }
        return Ok(None);
    }
    let settings: GitOpsSettings = config_file::parse_referenced_file(Path::new(file))?;
    if let Some(problem) = settings.problems().first() {
        bail!("{file}: {problem}");
    }
    let falls_back = |entry: &&picket_gitops::GitOpsEntry| {
        entry.cluster == cluster.name && entry.route == Route::Fallback
    };
    if fallback == GitOps::None && settings.entries.iter().any(|entry| falls_back(&entry)) {
        bail!(
            "{file}: `route: fallback` needs safety.remediation.gitops_fallback (`argocd` or \
             `flux`); write `route: git` to always commit"
        );
    }
    // The actuator raises its own write timeout to that of a push. It must fit twice into the
    // deadline, with time to spare.
    let timing = &config.timing;
    let (needed_ms, have_ms) = (
        settings.write_timeout_ms(),
        timing
            .write_timeout
            .ms()
            .max(timing.act_deadline.ms() * 2 / 5),
    );
    if i64::try_from(needed_ms).unwrap_or(i64::MAX) > have_ms {
        bail!(
            "{file}: a push may take {needed_ms} ms: raise timing.act_deadline to {} s, or lower git_timeout_s",
            (needed_ms * 5).div_ceil(2000)
        );
    }
    Ok(Some(settings))
}

/// Returns which services of a cluster run on AWS or Azure. `None` if no file is configured.
///
/// # Errors
/// Returns an error if the file cannot be read, or if it contradicts the configuration.
pub fn read_cloud_settings(
    config: &Config,
    cluster: &Cluster,
) -> anyhow::Result<Option<CloudSettings>> {
    let file = cluster.clouds_file.as_str();
    if file.is_empty() {
        return Ok(None);
    }
    let settings: CloudSettings = config_file::parse_referenced_file(Path::new(file))?;
    if let Err(error) = settings.validate() {
        bail!("{file}: {error}");
    }
    let (needed_ms, have_ms) = (settings.write_timeout_ms, config.timing.write_timeout.ms());
    if i64::try_from(needed_ms).unwrap_or(i64::MAX) > have_ms {
        bail!(
            "{file}: write_timeout_ms is {needed_ms} ms, and timing.write_timeout is {have_ms} \
             ms: raise timing.write_timeout, or lower write_timeout_ms"
        );
    }
    Ok(Some(settings))
}

/// Keeps a mesh from going quiet because it has channels and no process that runs them.
///
/// # Errors
/// Returns the step that such a configuration needs.
pub fn require_notifier(config: &Config) -> anyhow::Result<()> {
    anyhow::ensure!(
        config.runs_separately(SeparableRole::Notifier) || read_chat_settings(config)?.is_off(),
        "orchestration.chatops has a channel, which only the notifier runs: add `notifier` to \
         mesh.separate_roles, run `picket role grant approver chat`, and start `picket notifier` \
         (docs/guides/chatops.md)"
    );
    Ok(())
}

/// Returns the channels for chat and paging. Without configuration, all of them are off.
///
/// # Errors
/// Returns an error if the file cannot be read, or if a value in it is wrong.
pub fn read_chat_settings(config: &Config) -> anyhow::Result<ChatOpsSettings> {
    let chatops = &config.orchestration.chatops;
    let file = chatops.channels_file.as_str();
    let (mut settings, unset) = if file.is_empty() {
        (ChatOpsSettings::default(), Vec::new())
    } else {
        config_file::parse_channels_file(Path::new(file))?
    };
    if !chatops.slack_webhook.is_empty() {
        if !settings.slack.webhook.is_empty() {
            bail!(
                "orchestration.chatops.slack_webhook: {file} also sets a Slack webhook; remove \
                 one of the two"
            );
        }
        settings.slack.webhook = Secret::new(chatops.slack_webhook.as_str());
    }
    settings.sharing = config.sharing();
    turn_off_dependants(&mut settings, &unset);
    let known = |cluster: &str| {
        config
            .mesh
            .clusters
            .iter()
            .any(|known| known.name == cluster)
    };
    if let Some(one) = settings
        .answers
        .silences
        .iter()
        .find(|one| !one.cluster.is_empty() && !known(&one.cluster))
    {
        bail!(
            "{file}: answers.silences: mesh.clusters has no cluster named `{}`",
            one.cluster
        );
    }
    if let Some(problem) = settings.find_problems("chatops").first() {
        bail!(
            "{}: {problem}",
            if file.is_empty() {
                "orchestration.chatops"
            } else {
                file
            }
        );
    }
    Ok(settings)
}

/// Turns off what cannot work without the value of an unset variable. Otherwise the settings would
/// contradict each other, and no channel would start.
fn turn_off_dependants(settings: &mut ChatOpsSettings, unset: &[UnsetVariable]) {
    let lacks = |part: &str| unset.iter().any(|variable| variable.key.contains(part));
    let ChatOpsSettings {
        slack,
        teams,
        receivers,
        answers,
        ..
    } = settings;
    let has_channel = receivers.iter().any(|team| !team.slack.channel.is_empty());
    if lacks("slack.channel") && slack.channel.is_empty() && !has_channel {
        slack.bot_token_file.clear();
    }
    if lacks("slack.") && slack.bot_token_file.is_empty() {
        receivers
            .iter_mut()
            .for_each(|team| team.slack.channel.clear());
        answers.thread_in.clear();
    }
    let has_messages = !slack.webhook.is_empty()
        || !slack.bot_token_file.is_empty()
        || receivers.iter().any(|team| !team.slack.webhook.is_empty());
    // The variable for Slack's webhook may be in the configuration, and so not in `unset`.
    if !slack.listen.is_empty() && (!has_messages || lacks("slack.signing_secret_file")) {
        tracing::warn!("slack.listen is off, because Slack's webhook, token or secret is missing");
        slack.listen.clear();
    }
    if lacks("dashboard_url") {
        *teams = Default::default();
        receivers
            .iter_mut()
            .for_each(|team| team.teams = Default::default());
    }
    if lacks("answers.grafana.") {
        answers.grafana.url.clear();
    }
    if lacks("answers.silences.") {
        answers
            .silences
            .retain(|silence| !silence.url.is_empty() && !silence.cluster.is_empty());
    }
    if lacks("pagerduty.url") {
        let of_teams = receivers.iter_mut().map(|team| &mut team.pagerduty);
        let all = of_teams.chain([&mut settings.pagerduty]);
        all.filter(|pagerduty| pagerduty.url.is_empty())
            .for_each(|pagerduty| *pagerduty = Default::default());
    }
}

/// Returns the problems in all of these files, for `picket config validate`. A file that does not
/// exist on this machine belongs to a role on another machine and is skipped.
#[must_use]
pub fn find_problems(config: &Config) -> Vec<String> {
    let here = |file: &str| !file.is_empty() && Path::new(file).exists();
    let mut found = Vec::new();
    for cluster in &config.mesh.clusters {
        if here(&cluster.gitops_file) {
            let is_known = |name: &str| config.mesh.clusters.iter().any(|known| known.name == name);
            match read_gitops_settings(config, cluster) {
                // Clusters of different meshes may share the file, so one match is enough.
                Ok(Some(GitOpsSettings { entries, .. }))
                    if !entries.iter().any(|one| is_known(&one.cluster)) =>
                {
                    let ignored = entries.first().map(|one| &one.cluster);
                    found.extend(ignored.map(|name| {
                        format!(
                            "{}: mesh.clusters has no cluster `{name}`, so no entry applies",
                            cluster.gitops_file
                        )
                    }));
                }
                Ok(_) => {}
                Err(error) => found.push(format!("{error:#}")),
            }
        }
        if here(&cluster.clouds_file) {
            found.extend(
                read_cloud_settings(config, cluster)
                    .err()
                    .map(|error| format!("{error:#}")),
            );
        }
    }
    if here(&config.orchestration.chatops.channels_file) {
        found.extend(
            read_chat_settings(config)
                .err()
                .map(|error| format!("{error:#}")),
        );
    }
    found
}

/// A receiver of the channels file that should get pages, and has no channel here.
pub struct MissingChannel {
    pub text: String,
    /// True if pages would reach nobody, whatever the variables are.
    pub is_mistake: bool,
}

/// Returns the receivers without a channel. `unset` are the unset variables of all files.
#[must_use]
pub fn find_missing_channels(
    config: &Config,
    unset: &[(String, UnsetVariable)],
) -> Vec<MissingChannel> {
    // Without receivers and routes, a file need not be meant for pages.
    let settings = read_chat_settings(config).unwrap_or_default();
    if settings.receivers.is_empty() && settings.routes.is_empty() {
        return Vec::new();
    }
    let mut receivers = settings.receivers.iter();
    let default = receivers.position(|receiver| receiver.name == DEFAULT_RECEIVER);
    let of_default = default.map(|index| format!("receivers.{index}."));
    let may_help = unset.iter().any(|(_, variable)| {
        let is_in = |section: &str| variable.key.starts_with(section);
        let is_apart = ["receivers.", "answers.", "mesh.heartbeat_url"];
        variable.is_channel
            && (!is_apart.into_iter().any(is_in) || of_default.as_deref().is_some_and(is_in))
    });
    let file = &config.orchestration.chatops.channels_file;
    let has_page_url = !config.mesh.page_url.is_empty();
    let gaps = Routes::of(&settings).gaps().into_iter();
    gaps.map(|gap| {
        let spot = gap.blind_spot(has_page_url);
        MissingChannel {
            text: format!("{file}: {} {}", spot.what, spot.fix),
            is_mistake: gap.receiver == DEFAULT_RECEIVER && !has_page_url && !may_help,
        }
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_need_a_default_channel_unless_it_is_declared_empty_or_may_be_a_variable() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("channels.yaml");
        let mut config = Config::default();
        config.orchestration.chatops.channels_file = file.display().to_string();
        let (set, unset) = ("{url: 'http://a.example'}", "{url: '${PICKET_TEST_UNSET}'}");
        for (shop, top, more, expected) in [
            (set, "{}", "", vec![true]),
            (unset, "{}", "", vec![true, false]),
            (unset, set, "", vec![false]),
            (set, unset, "", vec![false]),
            (set, "{}", ", {name: default}", vec![]),
            (set, set, "", vec![]),
        ] {
            let text = format!(
                "webhook: {top}\nreceivers: [{{name: shop, webhook: {shop}}}{more}]\n\
                 routes: [{{receiver: shop, namespaces: [shop]}}]"
            );
            std::fs::write(&file, &text).unwrap();
            let variables = config_file::find_unset_variables(Path::new(""), &config);
            let missing = find_missing_channels(&config, &variables).into_iter();
            let mistakes: Vec<_> = missing.map(|channel| channel.is_mistake).collect();
            assert_eq!(mistakes, expected, "{text}");
        }
    }

    #[test]
    fn gitops_fallback_without_repositories_has_no_effect() {
        let text = include_str!("../../../tests/fixtures/sre-agent-config.yaml");
        let config: Config = serde_saphyr::from_str(text).unwrap();
        assert_eq!(config.safety.remediation.gitops_fallback, GitOps::Argocd);
        assert!(
            read_gitops_settings(&config, &Cluster::default())
                .unwrap()
                .is_none()
        );
    }
}
