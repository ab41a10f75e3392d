//! Saves a history, and restores it.
