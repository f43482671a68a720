//! What RabbitMQ knows of a user, and access rules cannot say (docs/adr/0056).
//!
//! Invariant: no record gives a right, so one that has outlived its access entry does no harm. Permissions
//! are in the entry itself.

mod expression;
mod logins;
mod password;
mod permission;
mod records;

pub(crate) use logins::{LoggedIn, Logins};
pub(crate) use password::PasswordHash;
pub use permission::permission_allows;
pub(crate) use permission::{NOTE_PREFIX, PERMISSIONS, Permission, WrittenPermission};
pub(crate) use records::{USER_RECORDS_LEVEL, UserRecord, UserRecords};
