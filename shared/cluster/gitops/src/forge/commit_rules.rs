//! The rules by which a forge refuses commits (docs.gitlab.com/api/project_push_rules,
//! docs.github.com/rest/repos/rules). The doctor pushes no commit, so it reads them.

use super::ForgeClient;
use crate::git::Author;
use crate::http::{array_at, text_at};
use crate::settings::{ForgeKind, GitOpsSettings};
use picket_core::ports::{PortError, PortResult};

#[derive(Default)]
struct CommitRules {
    needs_signature: bool,
    limits_addresses: bool,
}

impl ForgeClient {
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
            answer => answer?,
        };
        if is_github {
            let has = |kind: &str| array_at(&rules, "").iter().any(|rule| rule["type"] == kind);
            return Ok(CommitRules {
                needs_signature: has("required_signatures"),
                limits_addresses: has("commit_author_email_pattern")
                    || has("committer_email_pattern"),
            });
        }
        Ok(CommitRules {
            needs_signature: rules["reject_unsigned_commits"] == true,
            limits_addresses: rules["member_check"] == true
                || rules["commit_committer_check"] == true
                || !text_at(&rules, "/author_email_regex").is_empty(),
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
            Ok(_) => None,
            Err(error) => Some(format!(
                "its rules for commits cannot be read, and may refuse those of {email}: {error}"
            )),
        }
    }
}
