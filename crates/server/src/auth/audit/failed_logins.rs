//! Rate-limits the audit lines of failed logins. Anybody who reaches a port can cause them, so they have a
//! separate limit: a flood hides neither denied calls nor failures from other addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::Instant;

/// Number of failed logins per [`PERIOD`] that all get a line.
const LINES_MAX: usize = 600;
/// Beyond `LINES_MAX`, only an address without a line in this period gets one, up to this total.
const LINES_WITH_NEW_ADDRESSES_MAX: usize = 1_000;
const PERIOD: Duration = Duration::from_secs(60);

/// Where a login comes from.
#[derive(Clone, Copy, Debug)]
pub struct LoginOrigin {
    /// The protocol, such as `grpc` or `amqp`.
    pub protocol: &'static str,
    /// The other end of the connection, if it has an address.
    pub address: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(super) struct FailedLogins {
    period_start: Option<Instant>,
    /// Lines of this period, and their addresses.
    line_count: usize,
    addresses: BTreeSet<Option<IpAddr>>,
    /// The number of failures that were suppressed since the last line.
    suppressed_count: u64,
}

impl FailedLogins {
    /// Counts a failure. If it is to be recorded, returns the number of earlier ones that were suppressed.
    pub(super) fn count(&mut self, address: Option<SocketAddr>) -> Option<u64> {
        if self.period_start.is_none_or(|since| since.elapsed() >= PERIOD) {
            self.period_start = Some(Instant::now());
            self.line_count = 0;
            self.addresses.clear();
        }
        let host = address.map(|address| address.ip());
        let lines_max = if self.addresses.contains(&host) { LINES_MAX } else { LINES_WITH_NEW_ADDRESSES_MAX };
        if self.line_count >= lines_max {
            self.suppressed_count += 1;
            return None;
        }
        self.line_count += 1;
        self.addresses.insert(host);
        Some(std::mem::take(&mut self.suppressed_count))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_counted_and_does_not_hide_other_addresses() {
        let mut logins = FailedLogins::default();
        let mut fail = |host: u32| logins.count(Some((Ipv4Addr::from(host), 1).into()));
        assert_eq!((0..LINES_MAX + 7).filter_map(|_| fail(0)).count(), LINES_MAX);
        assert_eq!([fail(1), fail(1)], [Some(7), None]);
        let others = (2..10_000).filter_map(&mut fail).count();
        assert_eq!(LINES_MAX + 1 + others, LINES_WITH_NEW_ADDRESSES_MAX);
        tokio::time::advance(PERIOD).await;
        assert!(fail(0).is_some_and(|silent| silent > 9_000));
    }
}
