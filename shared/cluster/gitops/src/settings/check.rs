//! Validates the settings and describes each problem with its solution.

use super::{
    ControllerKind, ControllerSettings, ForgeKind, ForgeSettings, GitOpsEntry, GitOpsSettings,
    GitTransport, Repository,
};
use json_patch::jsonptr::Pointer;
use std::collections::BTreeSet;
use std::fmt;

/// Maximum timeout in seconds for git and HTTP calls. A longer one would exceed
/// the deadline of an action.
const TIMEOUT_S_MAX: u64 = 120;
/// Maximum number of entries.
const ENTRIES_MAX: usize = 500;

/// A problem in the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitOpsSettingsProblem {
    /// The key, relative to the GitOps settings.
    pub key: String,
    /// The problem and what to write instead.
    pub why: String,
}

impl fmt::Display for GitOpsSettingsProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.why)
    }
}

#[derive(Default)]
struct ProblemCollector {
    problems: Vec<GitOpsSettingsProblem>,
}

impl ProblemCollector {
    fn report_if(&mut self, wrong: bool, key: &str, why: &str) {
        if wrong {
            self.problems.push(GitOpsSettingsProblem {
                key: key.to_owned(),
                why: why.to_owned(),
            });
        }
    }
}

impl GitOpsSettings {
    /// Returns all problems of the settings. Does not access any file.
    #[must_use]
    pub fn problems(&self) -> Vec<GitOpsSettingsProblem> {
        let mut check = ProblemCollector::default();
        let seconds = |s: u64| !(1..=TIMEOUT_S_MAX).contains(&s);
        check.report_if(
            seconds(self.git_timeout_s),
            "git_timeout_s",
            "must be between 1 and 120",
        );
        check.report_if(
            seconds(self.http_timeout_s),
            "http_timeout_s",
            "must be between 1 and 120",
        );
        check.report_if(
            !is_valid_name(&self.author_name),
            "author_name",
            "must be a name without `<`, `>` or line breaks",
        );
        let is_address = is_valid_name(&self.author_email)
            && self.author_email.contains('@')
            && !self.author_email.contains(' ');
        check.report_if(
            !is_address,
            "author_email",
            "must be an email address such as `picket@example.com`",
        );
        for (key, file) in [
            ("signing_key_file", &self.signing_key_file),
            ("allowed_signers_file", &self.allowed_signers_file),
        ] {
            check.report_if(
                !is_safe_file_path(file),
                key,
                "must be empty or an absolute path without quotes",
            );
        }
        check.report_if(
            self.entries.len() > ENTRIES_MAX,
            "entries",
            "must have at most 500 entries",
        );
        for (index, repository) in self.repositories.iter().enumerate() {
            let at = format!("repositories[{index}]");
            // A registry is reached over HTTPS.
            let url = repository.url.replacen("oci://", "https://", 1);
            Repository {
                url,
                ..repository.clone()
            }
            .collect_problems(&at, "url", &mut check);
            let forge = repository.derived_forge();
            if !forge.token_file.is_empty() {
                let at = format!("{at}.forge");
                check_api(
                    &at,
                    "api_url",
                    &forge.api_url,
                    &forge.token_file,
                    &forge.ca_file,
                    &mut check,
                );
            }
        }
        let ControllerSettings {
            kind,
            url,
            token_file,
            ca_file,
            ..
        } = &self.controller;
        if *kind != ControllerKind::None {
            check_api("controller", "url", url, token_file, ca_file, &mut check);
        }
        let mut taken = BTreeSet::new();
        for (index, entry) in self.entries.iter().enumerate().take(ENTRIES_MAX) {
            entry.collect_problems(&format!("entries[{index}]"), &mut taken, &mut check);
        }
        check.problems
    }
}

impl GitOpsEntry {
    fn collect_problems<'a>(
        &'a self,
        at: &str,
        taken: &mut BTreeSet<(&'a str, &'a str)>,
        check: &mut ProblemCollector,
    ) {
        let key = |name: &str| format!("{at}.{name}");
        check.report_if(
            self.cluster.is_empty(),
            &key("cluster"),
            "must name a cluster of `mesh.clusters`",
        );
        check.report_if(
            self.namespaces.is_empty(),
            &key("namespaces"),
            "must name at least one namespace",
        );
        for namespace in &self.namespaces {
            check.report_if(
                !is_valid_kubernetes_name(namespace),
                &key("namespaces"),
                &format!("`{namespace}` is not a valid namespace name"),
            );
            let first = taken.insert((&self.cluster, namespace));
            check.report_if(
                !first,
                &key("namespaces"),
                &format!(
                    "`{namespace}` of {} is already in an earlier entry",
                    self.cluster
                ),
            );
        }
        check.report_if(
            !is_valid_branch_name(&self.branch),
            &key("branch"),
            "must be a branch name such as `main`",
        );
        check.report_if(
            !is_valid_relative_path(&self.path),
            &key("path"),
            "must be a folder in the repository without `.` or `..`, such as `clusters/east`",
        );
        let repository = self.to_repository();
        repository.collect_problems(at, "repository", check);
        check.report_if(
            repository.transport() == Some(GitTransport::Https) && self.https_token_file.is_empty(),
            &key("https_token_file"),
            "is required for an https repository",
        );
        self.check_helm(at, check);
        self.forge.collect_problems(&format!("{at}.forge"), check);
        self.controller
            .collect_problems(&format!("{at}.controller"), check);
    }

    fn check_helm(&self, at: &str, check: &mut ProblemCollector) {
        for (workload, values) in &self.helm {
            let key = format!("{at}.helm.{workload}");
            let is_covered = workload.split_once('/').is_some_and(|(namespace, name)| {
                is_valid_kubernetes_name(name) && self.namespaces.iter().any(|own| own == namespace)
            });
            check.report_if(
                !is_covered,
                &key,
                "must be `NAMESPACE/NAME` with one of the entry's namespaces",
            );
            check.report_if(
                values.file.is_empty() || !is_valid_relative_path(&values.file),
                &format!("{key}.file"),
                "must be a file below `path`, such as `cart/values.yaml`",
            );
            let resources = values
                .containers
                .iter()
                .map(|container| &container.resources);
            for pointer in resources.chain([&values.replicas, &values.pod_annotations]) {
                check.report_if(
                    Pointer::parse(pointer).is_err(),
                    &key,
                    &format!("`{pointer}` must be a JSON pointer, such as `/cart/replicaCount`"),
                );
            }
        }
    }
}

impl Repository {
    fn collect_problems(&self, at: &str, url_key: &str, check: &mut ProblemCollector) {
        let key = |name: &str| format!("{at}.{name}");
        let url = &self.url;
        let plain = !url.is_empty()
            && url.len() <= 1000
            && url
                .chars()
                .all(|c| c.is_ascii_graphic() && !"'\"\\`$".contains(c));
        let rest = url.split_once("://").map_or("", |(_, rest)| rest);
        let host = rest.split('/').next().unwrap_or_default();
        check.report_if(
            !plain || self.transport().is_none(),
            &key(url_key),
            "must be `ssh://git@host/path`, `https://host/path` or `file:///path`",
        );
        let account = host.rsplit_once('@').map_or("", |(account, _)| account);
        let https = self.transport() == Some(GitTransport::Https);
        check.report_if(
            account.contains(':') || https && !account.is_empty(),
            &key(url_key),
            "the URL must not contain credentials: use `ssh_key_file`, or `https_user` and \
             `https_token_file`",
        );
        check.report_if(
            rest.starts_with('-') || host.contains("@-"),
            &key(url_key),
            "the host must not begin with `-`",
        );
        let files = [
            ("ssh_key_file", &self.ssh_key_file),
            ("known_hosts_file", &self.known_hosts_file),
            ("https_token_file", &self.https_token_file),
            ("https_ca_file", &self.https_ca_file),
        ];
        for (name, file) in files {
            check.report_if(
                !is_safe_file_path(file),
                &key(name),
                "must be empty or an absolute path without quotes",
            );
        }
        if self.transport() == Some(GitTransport::Ssh) {
            check.report_if(
                self.ssh_key_file.is_empty(),
                &key("ssh_key_file"),
                "is required for an ssh repository",
            );
            check.report_if(
                self.known_hosts_file.is_empty(),
                &key("known_hosts_file"),
                "is required for an ssh repository",
            );
        }
    }
}

impl ForgeSettings {
    fn collect_problems(&self, at: &str, check: &mut ProblemCollector) {
        if self.kind == ForgeKind::None {
            return;
        }
        check_api(
            at,
            "api_url",
            &self.api_url,
            &self.token_file,
            &self.ca_file,
            check,
        );
        let parts: Vec<&str> = self.project.split('/').collect();
        let whole = parts.iter().all(|part| {
            !part.is_empty() && !matches!(*part, "." | "..") && part.chars().all(is_name_char)
        });
        let counted = if self.kind != ForgeKind::GitLab {
            parts.len() == 2
        } else {
            parts.len() >= 2
        };
        check.report_if(
            !whole || !counted,
            &format!("{at}.project"),
            "must be `owner/name`",
        );
    }
}

impl ControllerSettings {
    fn collect_problems(&self, at: &str, check: &mut ProblemCollector) {
        if self.kind == ControllerKind::None {
            return;
        }
        check_api(at, "url", &self.url, &self.token_file, &self.ca_file, check);
        check.report_if(
            !is_valid_kubernetes_name(&self.application),
            &format!("{at}.application"),
            "must name the Application or Kustomization",
        );
        let named = is_valid_kubernetes_name(&self.namespace)
            || self.kind == ControllerKind::ArgoCd && self.namespace.is_empty();
        check.report_if(
            !named,
            &format!("{at}.namespace"),
            "must name the namespace of the Application or Kustomization",
        );
    }
}

fn check_api(
    at: &str,
    name: &str,
    url: &str,
    token_file: &str,
    ca_file: &str,
    check: &mut ProblemCollector,
) {
    let parsed = reqwest::Url::parse(url).ok();
    let here = parsed
        .as_ref()
        .is_some_and(|url| matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")));
    let good = parsed.is_some_and(|url| {
        (url.scheme() == "https" || url.scheme() == "http" && here)
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    });
    check.report_if(
        !good,
        &format!("{at}.{name}"),
        "must be an `https://` URL without credentials; `http://` is allowed only on loopback",
    );
    check.report_if(
        token_file.is_empty() || !is_safe_file_path(token_file),
        &format!("{at}.token_file"),
        "must be the absolute path of the token file",
    );
    check.report_if(
        !is_safe_file_path(ca_file),
        &format!("{at}.ca_file"),
        "must be empty or an absolute path",
    );
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

fn is_valid_name(text: &str) -> bool {
    !text.trim().is_empty()
        && text.len() <= 200
        && !text.contains(['<', '>'])
        && !text.chars().any(char::is_control)
}

/// Accepts an empty text, or an absolute path that is safe inside single quotes.
fn is_safe_file_path(text: &str) -> bool {
    text.is_empty()
        || text.starts_with('/')
            && !text.contains(['\'', '"'])
            && !text.chars().any(char::is_control)
}

/// Accepts a Kubernetes name (RFC 1123), including dots, which most kinds of objects allow.
pub(crate) fn is_valid_kubernetes_name(text: &str) -> bool {
    let ends = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.ends_with(|c: char| c.is_ascii_alphanumeric());
    ends && text.len() <= 253
        && text
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '.'))
}

/// Accepts a safe subset of the names that git allows (git-check-ref-format).
pub(crate) fn is_valid_branch_name(text: &str) -> bool {
    let part = |part: &str| {
        !part.is_empty()
            && !part.starts_with(['.', '-'])
            && !part.ends_with('.')
            && !part.ends_with(".lock")
            && part.chars().all(is_name_char)
    };
    text.len() <= 200 && text.split('/').all(part) && !text.contains("..")
}

fn is_valid_relative_path(text: &str) -> bool {
    let text = text.trim_matches('/');
    let part = |part: &str| {
        !part.is_empty()
            && !matches!(part, "." | ".." | ".git")
            && !part.chars().any(char::is_control)
    };
    text.is_empty() || text.len() <= 500 && text.split('/').all(part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn valid_settings() -> GitOpsSettings {
        let entry = GitOpsEntry {
            cluster: "east".into(),
            namespaces: vec!["shop".into()],
            repository: "ssh://git@git.example.com/team/deploy.git".into(),
            path: "clusters/east".into(),
            ssh_key_file: "/etc/picket/git.key".into(),
            known_hosts_file: "/etc/picket/known_hosts".into(),
            forge: ForgeSettings {
                kind: ForgeKind::GitHub,
                api_url: "https://api.github.com".into(),
                project: "team/deploy".into(),
                token_file: "/etc/picket/forge.token".into(),
                ..ForgeSettings::default()
            },
            controller: ControllerSettings {
                kind: ControllerKind::Flux,
                url: "https://10.0.0.1:6443".into(),
                token_file: "/etc/picket/flux.token".into(),
                application: "shop".into(),
                namespace: "flux-system".into(),
                ..ControllerSettings::default()
            },
            ..GitOpsEntry::default()
        };
        GitOpsSettings {
            entries: vec![entry],
            ..GitOpsSettings::default()
        }
    }

    fn invalid_keys_after(change: impl FnOnce(&mut GitOpsSettings)) -> Vec<String> {
        let mut settings = valid_settings();
        change(&mut settings);
        settings
            .problems()
            .into_iter()
            .map(|problem| problem.key)
            .collect()
    }

    fn invalid_keys_with(key: &str, value: &str) -> Vec<String> {
        let mut entry = json!(valid_settings().entries[0]);
        let pointer = format!("/{}", key.replace('.', "/"));
        *entry.pointer_mut(&pointer).unwrap() = json!(value);
        invalid_keys_after(|settings| settings.entries[0] = serde_json::from_value(entry).unwrap())
    }

    #[test]
    fn reports_each_invalid_key() {
        assert_eq!(valid_settings().problems(), []);
        for (key, value) in [
            ("repository", "git@host:team/deploy.git"),
            ("repository", "ssh://git:secret@host/r"),
            ("repository", "ssh://-oProxyCommand=x/r"),
            ("ssh_key_file", ""),
            ("ssh_key_file", "/a'; rm -rf /'"),
            ("branch", "--all"),
            ("branch", "a..b"),
            ("path", "a/../../etc"),
            ("forge.api_url", "http://api.github.com"),
            ("forge.project", "deploy"),
            ("controller.namespace", ""),
        ] {
            let invalid = invalid_keys_with(key, value);
            assert_eq!(invalid, [format!("entries[0].{key}")], "{value}");
        }
        assert_eq!(
            invalid_keys_with("repository", "https://me@host/r").len(),
            2,
            "both the user name in the URL and the missing token must be reported"
        );
        assert_eq!(
            invalid_keys_after(|s| s.author_email = "picket <x>".into()),
            ["author_email"]
        );
        assert_eq!(
            invalid_keys_after(|s| s.git_timeout_s = 0),
            ["git_timeout_s"]
        );
        assert_eq!(
            invalid_keys_after(|s| s.entries.push(s.entries[0].clone())),
            ["entries[1].namespaces"]
        );
    }

    #[test]
    fn an_unknown_key_is_refused() {
        let read = serde_json::from_str::<GitOpsSettings>(
            r#"{"entries": [{"cluster": "east", "branche": "main"}]}"#,
        );
        assert!(read.unwrap_err().to_string().contains("branche"));
        let read: GitOpsSettings = serde_json::from_str(
            r#"{"entries": [{"controller": {"kind": "argocd"}, "forge": {"kind": "gitlab"}}]}"#,
        )
        .unwrap();
        assert_eq!(
            (read.entries[0].controller.kind, read.entries[0].forge.kind),
            (ControllerKind::ArgoCd, ForgeKind::GitLab)
        );
        assert_eq!(read.entries[0].branch, "main");
    }
}
