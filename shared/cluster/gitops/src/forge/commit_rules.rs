//! The rules by which a forge refuses commits (docs.gitlab.com/api/project_push_rules,
//! docs.github.com/rest/repos/rules). The doctor pushes no commit, so it reads them.

use super::ForgeClient;
use crate::git::Author;
use crate::http::{array_at, text_at};
use crate::settings::{ForgeKind, GitOpsSettings};
use picket_core::ports::{PortError, PortResult};
use reqwest::Method;
use serde_json::{Value, json};

#[derive(Default)]
struct CommitRules {
    needs_signature: bool,
    limits_addresses: bool,
    /// True if the forge does not show whether it limits addresses.
    hides_address_rules: bool,
}

impl ForgeClient {
    /// GitLab's REST API shows push rules only to those who may edit them. Its GraphQL API shows
    /// them to every reader of the project, although older versions have only the rule on signatures.
    async fn push_rules_for_reader(&self) -> PortResult<CommitRules> {
        let project = self.get_in_project(&[]).await?;
        // The settings may name the project by its number.
        let path = project["path_with_namespace"]
            .as_str()
            .unwrap_or(&self.project);
        let all = "rejectUnsignedCommits memberCheck commitCommitterCheck authorEmailRegex";
        let (rules, hides_address_rules) = match self.query_push_rules(path, all).await {
            Ok(rules) => (rules, false),
            Err(_) => (
                self.query_push_rules(path, "rejectUnsignedCommits").await?,
                true,
            ),
        };
        Ok(CommitRules {
            needs_signature: rules["rejectUnsignedCommits"] == true,
            limits_addresses: rules["memberCheck"] == true
                || rules["commitCommitterCheck"] == true
                || !text_at(&rules, "/authorEmailRegex").is_empty(),
            hides_address_rules,
        })
    }

    /// Returns `null` for a project without push rules.
    async fn query_push_rules(&self, path: &str, fields: &str) -> PortResult<Value> {
        let mut url = self.api.url_for(&[])?;
        // The address of the REST API ends in `/api/v4`.
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop().push("graphql");
        }
        let query = format!(
            "query($path: ID!) {{ project(fullPath: $path) {{ pushRules {{ {fields} }} }} }}"
        );
        let body = json!({"query": query, "variables": {"path": path}});
        let answer = self.api.send(Method::POST, url, &[], &body).await?;
        let rules = answer.pointer("/data/project/pushRules");
        rules
            .filter(|_| array_at(&answer, "/errors").is_empty())
            .cloned()
            .ok_or_else(|| {
                self.api
                    .refused_error("its GraphQL API does not show the push rules")
            })
    }

    async fn commit_rules(&self, branch: &str) -> PortResult<CommitRules> {
        let is_github = self.kind == ForgeKind::GitHub;
        let answer = match self.kind {
            ForgeKind::GitLab => self.get_in_project(&["push_rule"]).await,
            ForgeKind::GitHub => self.get_in_project(&["rules", "branches", branch]).await,
            _ => return Ok(CommitRules::default()),
        };
        let rules = match answer {
            // These are the answers of plans that have no such rules.
            Err(PortError::NotFound { .. }) => return Ok(CommitRules::default()),
            Err(error) if is_github && error.is_missing_permission() => {
                return Ok(CommitRules::default());
            }
            Err(error) if error.is_missing_permission() => {
                return self.push_rules_for_reader().await;
            }
            answer => answer?,
        };
        if is_github {
            let has = |kind: &str| array_at(&rules, "").iter().any(|rule| rule["type"] == kind);
            return Ok(CommitRules {
                needs_signature: has("required_signatures"),
                limits_addresses: has("commit_author_email_pattern")
                    || has("committer_email_pattern"),
                hides_address_rules: false,
            });
        }
        Ok(CommitRules {
            needs_signature: rules["reject_unsigned_commits"] == true,
            limits_addresses: rules["member_check"] == true
                || rules["commit_committer_check"] == true
                || !text_at(&rules, "/author_email_regex").is_empty(),
            hides_address_rules: false,
        })
    }

    /// Returns why the forge may refuse this author's commits to the branch.
    pub(crate) async fn objection_to(&self, author: &Author, branch: &str) -> Option<String> {
        let email = &author.email;
        // No account can have the default address, and a signature counts only for an account's.
        let is_unknown = *email == GitOpsSettings::default().author_email;
        match self.commit_rules(branch).await {
            Ok(rules) if rules.needs_signature && author.signing_key_file.is_none() => Some(
                "its rules ask for signed commits, and `signing_key_file` is not set".to_owned(),
            ),
            Ok(rules) if is_unknown && (rules.needs_signature || rules.limits_addresses) => {
                Some(format!(
                    "its rules check who makes a commit, and no account has the address {email}"
                ))
            }
            Ok(rules) if is_unknown && rules.hides_address_rules => Some(format!(
                "it does not show Picket its rules for addresses, and no account has the address {email}"
            )),
            Ok(_) => None,
            Err(error) => Some(format!(
                "its rules for commits cannot be read, and may refuse those of {email}: {error}"
            )),
        }
    }
}
