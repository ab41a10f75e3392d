//! Lets a process end between two actions instead of during one.

use std::sync::atomic::{AtomicBool, Ordering};

/// Shared by an actuator and the code that ends it.
#[derive(Debug, Default)]
pub struct WriteGate {
    is_closed: AtomicBool,
    is_busy: AtomicBool,
}

impl WriteGate {
    /// Lets no further action begin. Returns true while one is still in progress.
    pub fn close(&self) -> bool {
        self.is_closed.store(true, Ordering::SeqCst);
        self.is_busy.load(Ordering::SeqCst)
    }

    /// Runs an action from its claim to its report. Returns `None` if the gate is closed.
    pub(super) async fn pass<T>(&self, action: impl Future<Output = T>) -> Option<T> {
        self.is_busy.store(true, Ordering::SeqCst);
        let result = if self.is_closed.load(Ordering::SeqCst) {
            None
        } else {
            Some(action.await)
        };
        self.is_busy.store(false, Ordering::SeqCst);
        result
    }
}
