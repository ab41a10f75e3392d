//! Reads the end of a container's log. No line leaves this module without redaction.

use super::{
    ApiObjects, CallKind, Kind, RequestError, display_name, percent_encode, port_error,
    validate_ref,
};
use axum::http::Request;
use picket_core::ports::{PortError, PortResult};
use picket_core::redact::Redacted;
use picket_core::shorten::shorten_middle;
use picket_inventory::{ContainerLog, last_messages, sanitised_first_line};

impl ApiObjects {
    /// Returns the last log lines of one run of a container, each redacted and then shortened.
    ///
    /// # Errors
    /// Returns an error if the credentials do not allow it or the log no longer exists.
    pub async fn last_log_lines(&self, log: &ContainerLog, lines: u32) -> PortResult<Vec<String>> {
        let text = self.log_tail(log, &format!("tailLines={lines}")).await?;
        let lines = Redacted::each_line(&text);
        let lines = lines.iter().map(|line| sanitised_first_line(line));
        Ok(lines.filter(|line| !line.is_empty()).collect())
    }

    /// Returns the last messages of a container that ended, which end with its error.
    pub(crate) async fn last_messages(&self, log: &ContainerLog) -> PortResult<Vec<Redacted>> {
        /// Enough to reach the error above a long stack trace.
        const LINES: u32 = 500;
        /// A trace has two errors, each with a class and a message.
        const MESSAGE_BYTES_MAX: usize = 800;
        let query = format!("tailLines={LINES}&timestamps=true");
        let messages = last_messages(&self.log_tail(log, &query).await?);
        let shorten =
            |message: &Redacted| Redacted::new(&shorten_middle(message, MESSAGE_BYTES_MAX));
        Ok(messages.iter().map(shorten).collect())
    }

    async fn log_tail(&self, log: &ContainerLog, query: &str) -> PortResult<String> {
        /// The kubelet sends these errors with the status 200, in place of the log.
        const LOG_ERRORS: [&str; 4] = [
            "unable to retrieve container logs for ",
            "failed to try resolving symlinks in path ",
            "failed to open log file ",
            "failed to create fsnotify watcher",
        ];
        let ContainerLog {
            namespace,
            pod,
            container,
            previous,
            ..
        } = log;
        let at = Kind::Pod.object_ref(namespace, pod);
        validate_ref(&at)?;
        let what = format!("log of {}", display_name(&at));
        let path = format!(
            "{}/{pod}/log?container={}&previous={previous}&{query}",
            Kind::Pod.collection_path(Some(namespace)),
            percent_encode(container)
        );
        let request = Request::builder().uri(&path).body(Vec::new());
        let request = request.map_err(|error| {
            PortError::refused(what.clone(), format!("{path} is not a valid path: {error}"))
        })?;
        let read = self.transport.send_authenticated(request, |request| async {
            Ok(self.transport.client.request_text(request).await?)
        });
        let text = tokio::time::timeout(self.transport.timeout, read)
            .await
            .unwrap_or(Err(RequestError::TimedOut));
        let text = text.map_err(|error| port_error(&what, CallKind::Read, error))?;
        Ok(text
            .lines()
            .filter(|line| !LOG_ERRORS.iter().any(|error| line.starts_with(error)))
            .flat_map(|line| [line, "\n"])
            .collect())
    }
}
