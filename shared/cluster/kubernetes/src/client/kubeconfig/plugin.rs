//! Asks a credential plugin for a client certificate. `kube` gets and renews the plugins' tokens.

use crate::client::certificates::ClientIdentity;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde_json::{Value, json};
use std::process::{Command, Stdio};

/// Returns `None` if the plugin answers with a token. There is no deadline, because a plugin may wait
/// for a person to sign in.
pub(super) fn ask_for_identity(plugin: &ExecConfig) -> Result<Option<ClientIdentity>, String> {
    let program = plugin.command.as_deref().unwrap_or_default();
    let is_interactive = plugin.interactive_mode != Some(ExecInteractiveMode::Never);
    let mut request = json!({
        "apiVersion": plugin.api_version,
        "kind": "ExecCredential",
        "spec": {"interactive": is_interactive},
    });
    if plugin.provide_cluster_info {
        request["spec"]["cluster"] = json!(plugin.cluster);
    }
    let variables = plugin.env.iter().flatten();
    let mut command = Command::new(program);
    command
        .args(plugin.args.iter().flatten())
        .envs(variables.filter_map(|variable| variable.get("name").zip(variable.get("value"))))
        .env("KUBERNETES_EXEC_INFO", request.to_string())
        .stderr(Stdio::inherit());
    if is_interactive {
        command.stdin(Stdio::inherit());
    }
    let output = command.output().map_err(|error| {
        let hint = plugin.install_hint.as_deref().unwrap_or("Install it");
        format!("the credential plugin `{program}` cannot be started: {error}. {hint}")
    })?;
    if !output.status.success() {
        return Err(format!(
            "the credential plugin `{program}` failed ({})",
            output.status
        ));
    }
    // The parser's message could quote a credential.
    let answer: Value = serde_saphyr::from_slice(&output.stdout)
        .map_err(|_| format!("the credential plugin `{program}` printed no ExecCredential"))?;
    let pem = |field: &str| {
        answer["status"][field]
            .as_str()
            .filter(|pem| !pem.is_empty())
    };
    let both = pem("clientCertificateData").zip(pem("clientKeyData"));
    Ok(both.map(|(certificate, key)| ClientIdentity {
        certificate: certificate.into(),
        key: key.into(),
    }))
}
