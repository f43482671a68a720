//! Successful logins. gRPC and the protocols on HTTP authenticate each request, so a caller gets one line
//! for each protocol and host in a [`PERIOD`].

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use super::recent::{AuditEntry, EntryKind, cut};
use super::{Audit, LoginOrigin, OK, TARGET};

/// Not `log in`, which readers of the file take for a failure.
const LOGGED_IN: &str = "logged in";
const PERIOD: Duration = Duration::from_secs(600);
/// Logins that get a line in one [`PERIOD`].
const LINES_MAX: usize = 10_000;
/// Beyond these, a caller without a line in this period gets one, up to this many lines in all. So a caller
/// with many addresses hides no other.
const LINES_WITH_NEW_CALLERS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub(super) struct RecordedLogins {
    period_start: Option<Instant>,
    /// The sets have hashes, so that a repeated login allocates nothing.
    hasher: RandomState,
    logins: HashSet<u64>,
    callers: HashSet<u64>,
    /// Logins beyond the limits since the last line.
    silent_count: u64,
}

impl RecordedLogins {
    /// `Some` if the login is to be recorded, with the number of those before it that the limits left out.
    fn count(&mut self, subject: &str, origin: LoginOrigin) -> Option<u64> {
        if self.period_start.is_none_or(|since| since.elapsed() >= PERIOD) {
            self.period_start = Some(Instant::now());
            self.logins.clear();
            self.callers.clear();
        }
        let host = origin.address.map(|address| address.ip());
        let login = self.hasher.hash_one((subject, origin.protocol, host));
        if self.logins.contains(&login) {
            return None;
        }
        let caller = self.hasher.hash_one(subject);
        let lines_max = if self.callers.contains(&caller) { LINES_MAX } else { LINES_WITH_NEW_CALLERS_MAX };
        if self.logins.len() >= lines_max {
            self.silent_count += 1;
            return None;
        }
        self.logins.insert(login);
        self.callers.insert(caller);
        Some(std::mem::take(&mut self.silent_count))
    }
}

impl Audit {
    /// Records a caller that has proved its name. `subject` may have the roles of a token.
    pub(crate) fn record_login(&self, subject: &str, origin: LoginOrigin) {
        let Some(silent) = self.logins.lock().count(subject, origin) else { return };
        let LoginOrigin { protocol, address } = origin;
        let who = phalanx_proto::subject::name(subject);
        let roles: Vec<_> = phalanx_proto::subject::roles(subject).collect();
        let roles = (!roles.is_empty()).then(|| roles.join(" "));
        tracing::info!(
            target: TARGET,
            who = cut(who),
            action = LOGGED_IN,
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
            call: LOGGED_IN,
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
    async fn a_caller_with_many_addresses_hides_no_other() {
        let mut logins = RecordedLogins::default();
        let hosts = (0..).take(LINES_MAX + 7);
        let lines = hosts.filter_map(|host| logins.count("user:ann", origin("sqs", host, 1))).count();
        assert_eq!(lines, LINES_MAX);
        assert_eq!(logins.count("user:bob", origin("sqs", 1, 1)), Some(7));
    }
}
