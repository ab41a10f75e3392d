//! Lasting problems, such as waste, and the advice about them.

pub mod advice;
pub mod finding;
pub mod finding_record;
pub mod saving;
