//! Maps Slack accounts to people and their roles.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// What a user may do from a chat.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChatRole {
    /// Approve and deny.
    Approver,
    /// May only view messages.
    #[default]
    Viewer,
}

/// A user's name without a prefix (`kim` for `user:kim`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PersonName(String);

impl PersonName {
    /// Accepts 1 to 64 letters, digits, `.`, `_`, `-` or `@`.
    ///
    /// # Errors
    /// Returns why the name is invalid.
    pub fn new(text: &str) -> Result<Self, String> {
        let good = (1..=64).contains(&text.len())
            && text
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"._-@".contains(&b));
        if good {
            Ok(Self(text.to_owned()))
        } else {
            Err("must be 1 to 64 letters, digits, `.`, `_`, `-` or `@`".to_owned())
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PersonName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A Slack member id (`U…` or `W…`). Slack includes it in every signed interaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlackUser(String);

impl SlackUser {
    /// Accepts `U` or `W`, followed by 2 to 31 capital letters or digits.
    ///
    /// # Errors
    /// Returns why the id is invalid.
    pub fn new(text: &str) -> Result<Self, String> {
        let good = (3..=32).contains(&text.len())
            && text.starts_with(['U', 'W'])
            && text
                .bytes()
                .all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
        if good {
            Ok(Self(text.to_owned()))
        } else {
            Err("is not a Slack member id such as U012AB3CD".to_owned())
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SlackUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The name of a user who may approve and deny. Only [`PeopleDirectory::approver`] creates one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApproverName(PersonName);

impl ApproverName {
    #[must_use]
    pub const fn person(&self) -> &PersonName {
        &self.0
    }
}

/// Why a Slack account may not approve or deny.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAnApprover {
    /// The account is not mapped to a person.
    #[error(
        "this Slack account is not mapped to a person; ask your Picket administrator to add it to \
         `slack.people`"
    )]
    Unknown,
    /// The person has the role `viewer`.
    #[error("{0} cannot approve or deny with the role `viewer`")]
    Viewer(PersonName),
}

/// Maps Slack accounts to people.
#[derive(Clone, Debug, Default)]
pub struct PeopleDirectory(BTreeMap<SlackUser, (PersonName, ChatRole)>);

impl PeopleDirectory {
    /// Creates the directory. If an account occurs twice, the last entry counts; validated
    /// settings contain no duplicates.
    #[must_use]
    pub fn new(people: impl IntoIterator<Item = (SlackUser, PersonName, ChatRole)>) -> Self {
        Self(
            people
                .into_iter()
                .map(|(user, person, role)| (user, (person, role)))
                .collect(),
        )
    }

    /// Returns the approver that this Slack account is mapped to.
    ///
    /// # Errors
    /// Returns an error if the account has no approver role.
    pub fn approver(&self, user: &SlackUser) -> Result<ApproverName, NotAnApprover> {
        match self.0.get(user) {
            Some((person, ChatRole::Approver)) => Ok(ApproverName(person.clone())),
            Some((person, ChatRole::Viewer)) => Err(NotAnApprover::Viewer(person.clone())),
            None => Err(NotAnApprover::Unknown),
        }
    }

    /// Returns all people with the approver role.
    #[must_use]
    pub fn approvers(&self) -> Vec<PersonName> {
        let mut names: Vec<_> = self
            .0
            .values()
            .filter(|(_, role)| *role == ChatRole::Approver)
            .map(|(name, _)| name.clone())
            .collect();
        names.sort();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mapped_approvers_may_approve_or_deny() {
        let user = |id: &str| SlackUser::new(id).unwrap();
        let person = |name: &str| PersonName::new(name).unwrap();
        let directory = PeopleDirectory::new([
            (user("U1AB"), person("kim"), ChatRole::Approver),
            (user("U2AB"), person("lee"), ChatRole::Viewer),
            (user("W3AB"), person("kim"), ChatRole::Approver),
        ]);
        assert_eq!(
            directory.approver(&user("U1AB")).unwrap().person().as_str(),
            "kim"
        );
        assert_eq!(
            directory.approver(&user("U2AB")),
            Err(NotAnApprover::Viewer(person("lee")))
        );
        assert_eq!(
            directory.approver(&user("U9AB")),
            Err(NotAnApprover::Unknown)
        );
        assert_eq!(directory.approvers(), [person("kim")]);
    }

    #[test]
    fn rejects_invalid_ids_and_names() {
        for bad in ["", "U", "B123", "U12ab", "U1\n2", "U<!here>"] {
            assert!(SlackUser::new(bad).is_err(), "{bad}");
        }
        for bad in ["", "a b", "a/b", "kim\n"] {
            assert!(PersonName::new(bad).is_err(), "{bad}");
        }
    }
}
