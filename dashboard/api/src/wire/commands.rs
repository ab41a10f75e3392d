//! What a command sends and gets back.

use serde::{Deserialize, Serialize};

/// The body of the POST request for an operator command: stop, resume, approve, deny or undo.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandRequest {
    /// The coordinator carries out each id only once; a retry uses the same id.
    pub request_id: String,
    /// The digest of the action that the operator saw. Used by approve, deny and undo.
    pub digest: String,
    /// The `version` of the entry that the operator saw. Unless it is empty, a command on an entry
    /// that has changed since is refused. An approval against a model's warning needs it.
    pub seen: String,
    /// The stop epoch that the operator saw. Used by approve, undo and resume.
    pub stop_epoch: u64,
    /// The operator's reason. Used by deny, and by the commands on agents and clusters.
    pub why: String,
    /// True if undo actions may continue while STOP is set. Used only by stop.
    pub keep_undos: bool,
    /// What became of the action: `settled`, `failed` or `undo`. Used only by resolve.
    pub resolution: String,
}

/// The response to every command, and the body of every error.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandResult {
    /// True if the command was carried out.
    pub done: bool,
    /// If the command failed: the reason, and what the operator should do next. If it is done:
    /// what has happened, or what it still waits for. That can be empty.
    pub message: String,
    /// Set if the user must prove again who they are: the path to which the browser goes for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirm_at: Option<String>,
}
