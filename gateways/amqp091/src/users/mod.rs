//! User data that RabbitMQ has and access rules cannot express (docs/adr/0056).
//!
//! Invariant: no record grants a permission, so a record that outlives its access entry is harmless.
//! Permissions are in the entry itself.

mod expression;
mod logins;
mod password;
mod permission;
mod records;

pub(crate) use logins::{LoggedIn, Logins};
pub(crate) use password::PasswordHash;
pub use permission::permission_allows;
pub(crate) use permission::{NOTE_PREFIX, PERMISSIONS, Permission, WrittenPermission};
pub(crate) use records::{UserRecord, UserRecords};
