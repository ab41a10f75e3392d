//! A fault that tests can inject. Without the cargo feature `planted-faults` it is switched off at
//! compile time.

/// Returns true if permits are accepted without a check of their signature and digest.
#[cfg(not(feature = "planted-faults"))]
pub(crate) const fn permits_unverified() -> bool {
    false
}

#[cfg(feature = "planted-faults")]
pub(crate) use on::permits_unverified;
#[cfg(feature = "planted-faults")]
pub use on::skip_permit_verification;

#[cfg(feature = "planted-faults")]
mod on {
    use std::cell::Cell;

    thread_local! {
        static UNVERIFIED: Cell<bool> = const { Cell::new(false) };
    }

    /// Sets whether this thread accepts permits without checking their signature and digest.
    pub fn skip_permit_verification(planted: bool) {
        UNVERIFIED.set(planted);
    }

    pub(crate) fn permits_unverified() -> bool {
        UNVERIFIED.get()
    }
}
