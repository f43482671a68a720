//! What RabbitMQ knows of a user, and an access entry cannot say (docs/adr/0056).
//!
//! Invariant: none of it gives a right. The cluster checks each password and decides by its rules, so a
//! record that has outlived its entry does no harm.

mod logins;
mod password;
mod records;

pub(crate) use logins::{LoggedIn, Logins};
pub(crate) use password::PasswordHash;
pub(crate) use records::{USER_RECORDS_LEVEL, UserRecord, UserRecords, WrittenPattern, WrittenPermission};
