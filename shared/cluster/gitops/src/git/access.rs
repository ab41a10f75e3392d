//! Credentials for a repository. The secrets stay in their files, where git and ssh read them.

use crate::settings::{GitTransport, Repository};
use std::path::Path;

/// A script that answers git's prompts for the user name and the password. It reads the password
/// from the token's file and contains no secret itself.
const ASKPASS_SCRIPT: &str = "#!/bin/sh\ncase \"$1\" in\n  Username*) printf '%s\\n' \"$PICKET_GIT_USER\" ;;\n  *) cat \"$PICKET_GIT_TOKEN_FILE\" ;;\nesac\n";

/// Environment variables that give git access to one repository.
#[derive(Clone, Debug, Default)]
pub(crate) struct GitCredentialEnv {
    variables: Vec<(String, String)>,
}

impl GitCredentialEnv {
    /// Creates the variables from validated settings. Writes the password script to `folder`.
    pub(crate) fn from_settings(
        entry: &Repository,
        transport: GitTransport,
        folder: &Path,
    ) -> std::io::Result<Self> {
        let mut variables = vec![(
            "GIT_ALLOW_PROTOCOL".to_owned(),
            transport.as_str().to_owned(),
        )];
        variables.extend(super::account::nss_wrapper_env(folder)?);
        match transport {
            GitTransport::File => {}
            GitTransport::Ssh => {
                variables.push((
                    "GIT_SSH_COMMAND".to_owned(),
                    ssh_command(&entry.ssh_key_file, &entry.known_hosts_file),
                ));
                variables.push(("GIT_SSH_VARIANT".to_owned(), "ssh".to_owned()));
            }
            GitTransport::Https => {
                let program = folder.join("askpass");
                // A running script must not be modified.
                picket_files::write_atomically(&program, ASKPASS_SCRIPT.as_bytes(), 0o700)?;
                variables.push(("GIT_ASKPASS".to_owned(), program.display().to_string()));
                variables.push(("PICKET_GIT_USER".to_owned(), entry.https_user.clone()));
                variables.push((
                    "PICKET_GIT_TOKEN_FILE".to_owned(),
                    entry.https_token_file.clone(),
                ));
                if !entry.https_ca_file.is_empty() {
                    variables.push(("GIT_SSL_CAINFO".to_owned(), entry.https_ca_file.clone()));
                }
            }
        }
        Ok(Self { variables })
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.variables
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Builds the ssh command. Git passes it to a shell, so the paths are quoted. Validated
/// settings contain no quotes.
fn ssh_command(key: &str, known_hosts: &str) -> String {
    let options = [
        "IdentitiesOnly=yes",
        "IdentityAgent=none",
        "BatchMode=yes",
        "StrictHostKeyChecking=yes",
        "GlobalKnownHostsFile=/dev/null",
        "ConnectTimeout=5",
    ];
    let options: String = options
        .iter()
        .map(|option| format!(" -o {option}"))
        .collect();
    format!("ssh -F /dev/null -i '{key}'{options} -o UserKnownHostsFile='\"{known_hosts}\"'")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::git::{GitCommand, GitRunner};
    use std::time::Duration;

    #[tokio::test]
    #[ignore = "needs git"]
    async fn git_reads_token_only_from_file() {
        let folder = tempfile::tempdir().unwrap();
        let token_file = folder.path().join("the token");
        std::fs::write(&token_file, "s3cret\n").unwrap();
        let entry = Repository {
            https_user: "picket-bot".into(),
            https_token_file: token_file.display().to_string(),
            ..Repository::default()
        };
        let access =
            GitCredentialEnv::from_settings(&entry, GitTransport::Https, folder.path()).unwrap();
        assert!(!format!("{access:?}").contains("s3cret"));
        let git = GitRunner::new(folder.path().to_owned(), access, Duration::from_secs(10));
        let asked = b"protocol=https\nhost=git.example.com\n\n";
        let output = git
            .output(GitCommand {
                input: Some(asked),
                ..GitCommand::with_args(&["credential", "fill"])
            })
            .await
            .unwrap();
        let output = String::from_utf8(output).unwrap();
        assert!(
            output.contains("username=picket-bot\n") && output.contains("password=s3cret\n"),
            "{output}"
        );
    }
}
