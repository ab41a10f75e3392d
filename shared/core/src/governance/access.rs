//! Who may see and do what (docs/guides/roles.md). The coordinator and the dashboard decide with the same
//! functions.

mod binding;
mod change;
mod decision;
mod names;
mod note;
mod role;
#[cfg(test)]
mod tests;
pub mod token;
mod user;

pub use binding::{AccessScope, Binding, Bindings, Subject, Target};
pub use change::{AccessChange, Activity, AdminRequest, CertificateUse, RolesView, SecondAdmin};
pub use decision::{Access, Grant};
pub use names::{HIDDEN_NAME, NameMask, sees_service};
pub use note::UserNote;
pub use role::{CallerKind, Permission, Role};
pub use user::{
    Confirmed, NAME_BYTES_MAX, User, UserKind, check_name, is_same_person, is_same_user_name,
};
