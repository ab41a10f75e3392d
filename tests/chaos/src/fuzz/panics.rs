//! Collects panics. A panic in a task ends only that task, so the process would not report it.

use std::panic;
use std::sync::{Arc, Mutex, PoisonError};

/// Records every panic of this process after [`PanicRecorder::install`].
#[derive(Clone, Debug, Default)]
pub struct PanicRecorder(Arc<Mutex<Vec<String>>>);

impl PanicRecorder {
    /// Installs the panic hook, replacing the existing one.
    #[must_use]
    pub fn install() -> Self {
        let panics = Self::default();
        let shared = panics.clone();
        panic::set_hook(Box::new(move |info| {
            shared
                .0
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(info.to_string());
        }));
        panics
    }

    /// Returns the panics recorded so far.
    #[must_use]
    pub fn recorded(&self) -> Vec<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}
