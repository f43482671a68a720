//! Authentication, access rules, quotas, and the audit log.

pub mod access;
pub mod audit;
pub mod authorize;
pub mod caller;
pub mod denial;
pub mod guards;
