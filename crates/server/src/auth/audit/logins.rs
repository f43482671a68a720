//! Successful logins, and logouts. gRPC and the protocols on HTTP authenticate each request, so a caller gets
//! one line for each protocol and host in a [`PERIOD`], and another after each logout.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use super::recent::{AuditEntry, EntryKind, truncate};
use super::{Audit, LoginOrigin, OK, TARGET};

/// The action of a successful login. It differs from `log in`, which readers of the file treat as a failure.
const LOGGED_IN: &str = "logged in";
const LOGGED_OUT: &str = "logged out";
const PERIOD: Duration = Duration::from_secs(600);
/// Number of logins and logouts per [`PERIOD`] that all get a line.
const LINES_MAX: usize = 10_000;
/// Beyond `LINES_MAX`, only a caller without a line in this period gets one, up to this total. So a caller
/// with many addresses cannot hide others.
const LINES_WITH_NEW_CALLERS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub(super) struct RecordedLogins {
    period_start: Option<Instant>,
    /// The sets have hashes, so that a repeated login allocates nothing.
    hasher: RandomState,
    logins: HashSet<u64>,
    callers: HashSet<u64>,
    /// The recorded logouts of this period, by name and protocol.
    logout_counts: HashMap<u64, u32>,
    /// The number of logins that were suppressed by the limits since the last line.
    suppressed_count: u64,
}

impl RecordedLogins {
    /// Counts a login. If it is to be recorded, returns the number of earlier ones that the limits have
    /// suppressed.
    fn count(&mut self, subject: &str, origin: LoginOrigin) -> Option<u64> {
        self.count_action(LOGGED_IN, subject, origin)
    }

    /// Counts a logout, like a login. After a logout, the caller's next login is recorded again.
    fn count_logout(&mut self, name: &str, origin: LoginOrigin) -> Option<u64> {
        let silent = self.count_action(LOGGED_OUT, name, origin)?;
        let key = self.logout_key(name, origin);
        *self.logout_counts.entry(key).or_default() += 1;
        Some(silent)
    }

    fn logout_key(&self, subject: &str, origin: LoginOrigin) -> u64 {
        self.hasher.hash_one((phalanx_proto::subject::name(subject), origin.protocol))
    }

    fn count_action(&mut self, action: &str, subject: &str, origin: LoginOrigin) -> Option<u64> {
        if self.period_start.is_none_or(|since| since.elapsed() >= PERIOD) {
            self.period_start = Some(Instant::now());
            self.logins.clear();
            self.callers.clear();
            self.logout_counts.clear();
        }
        let host = origin.address.map(|address| address.ip());
        let logout_count = self.logout_counts.get(&self.logout_key(subject, origin));
        let login = self.hasher.hash_one((action, subject, origin.protocol, host, logout_count));
        if self.logins.contains(&login) {
            return None;
        }
        let caller = self.hasher.hash_one(subject);
        let lines_max = if self.callers.contains(&caller) { LINES_MAX } else { LINES_WITH_NEW_CALLERS_MAX };
        if self.logins.len() >= lines_max {
            self.suppressed_count += 1;
            return None;
        }
        self.logins.insert(login);
        self.callers.insert(caller);
        Some(std::mem::take(&mut self.suppressed_count))
    }
}

impl Audit {
    /// Records a successful login. `subject` may include the roles of a token.
    pub(crate) fn record_login(&self, subject: &str, origin: LoginOrigin) {
        let Some(silent) = self.logins.lock().count(subject, origin) else { return };
        self.record_session(LOGGED_IN, subject, origin, silent);
    }

    /// Records a caller that has ended its session.
    pub(crate) fn record_logout(&self, name: &str, origin: LoginOrigin) {
        let Some(silent) = self.logins.lock().count_logout(name, origin) else { return };
        self.record_session(LOGGED_OUT, name, origin, silent);
    }

    fn record_session(&self, action: &'static str, subject: &str, origin: LoginOrigin, silent: u64) {
        let LoginOrigin { protocol, address } = origin;
        let who = phalanx_proto::subject::name(subject);
        let roles: Vec<_> = phalanx_proto::subject::roles(subject).collect();
        let roles = (!roles.is_empty()).then(|| roles.join(" "));
        tracing::info!(
            target: TARGET,
            who = truncate(who),
            action,
            protocol,
            address = address.map(tracing::field::display),
            roles = roles.as_deref(),
            outcome = "allowed",
            silent
        );
        self.remember(AuditEntry {
            kind: EntryKind::Login,
            subject: who.to_owned(),
            address,
            call: action,
            detail: roles.map_or_else(|| protocol.to_owned(), |roles| format!("{protocol}, as {roles}")),
            outcome: OK,
            ..AuditEntry::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn origin(protocol: &'static str, host: u32, port: u16) -> LoginOrigin {
        LoginOrigin { protocol, address: Some((Ipv4Addr::from(host), port).into()) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_has_one_line_for_each_protocol_host_and_period() {
        let mut logins = RecordedLogins::default();
        assert_eq!((1..99).filter_map(|port| logins.count("user:ann", origin("sqs", 1, port))).count(), 1);
        assert_eq!(logins.count("user:ann", origin("kafka", 1, 1)), Some(0));
        assert_eq!(logins.count("user:ann", origin("sqs", 2, 1)), Some(0));
        tokio::time::advance(PERIOD).await;
        assert_eq!(logins.count("user:ann", origin("sqs", 1, 1)), Some(0));
    }

    #[tokio::test(start_paused = true)]
    async fn each_logout_and_the_login_after_it_have_a_line_within_the_limit() {
        let mut logins = RecordedLogins::default();
        let here = origin("console", 1, 1);
        for _ in 0..LINES_MAX / 2 {
            assert_eq!(logins.count("token:ann role:dev", here), Some(0));
            assert_eq!(logins.count_logout("token:ann", here), Some(0));
        }
        assert_eq!(logins.count_logout("token:ann", here), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_with_many_addresses_hides_no_other() {
        let mut logins = RecordedLogins::default();
        let hosts = (0..).take(LINES_MAX + 7);
        let lines = hosts.filter_map(|host| logins.count("user:ann", origin("sqs", host, 1))).count();
        assert_eq!(lines, LINES_MAX);
        assert_eq!(logins.count("user:bob", origin("sqs", 1, 1)), Some(7));
    }
}
