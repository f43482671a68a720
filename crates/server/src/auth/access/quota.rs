//! Tracks how much of this node each caller with a quota is using.
//!
//! Each node counts independently: connections and calls where they arrive, and in-flight messages where
//! their queue is led. The quotas of namespaces are enforced by the catalog.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::command::Quota;
use phalanx_state_machine::ids::{Id128, QueueUid, Token};
use tokio::time::Instant;
use tonic::Status;

use crate::status;

/// The burst that a caller may send above its rate, expressed as time at that rate.
const BURST: Duration = Duration::from_secs(1);
/// The longest delay that the rate limit imposes. Bytes sent beyond that are not charged.
const DELAY_MAX: Duration = Duration::from_secs(20);
/// The retry delay of a call that exceeds a quota.
const RETRY: Duration = Duration::from_millis(200);

/// The accounts of all callers with a quota, by name.
#[derive(Debug, Default)]
pub struct Accounts(Mutex<HashMap<String, Arc<Account>>>);

impl Accounts {
    /// The account of a caller, with the rate of its current quota.
    pub fn account_of(&self, name: &str, quota: &Quota) -> Arc<Account> {
        let mut accounts = self.0.lock();
        let known = accounts.get(name).cloned();
        let account = known.unwrap_or_else(|| {
            // Evict idle accounts before the map grows. The users of an issuer have no entries, so nothing
            // else bounds their number.
            if accounts.len() == accounts.capacity() {
                accounts.retain(|_, account| account.is_in_use());
            }
            let account = Arc::new(Account { name: name.to_owned(), ..Account::default() });
            accounts.insert(name.to_owned(), Arc::clone(&account));
            account
        });
        account.bytes_per_second.store(quota.bytes_per_second, Ordering::Relaxed);
        account
    }

    /// Removes the accounts of callers that have no quota any more. Those in use stay, because their quota
    /// may come from the roles of a token.
    pub fn retain(&self, has_quota: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name, account| has_quota(name) || account.is_in_use());
    }
}

/// What one caller uses of this node.
#[derive(Debug, Default)]
pub struct Account {
    name: String,
    connections: AtomicU64,
    calls: AtomicU64,
    /// The rate limit in bytes per second. 0 means unlimited.
    bytes_per_second: AtomicU64,
    /// The time at which the bytes sent so far are back within the rate.
    within_rate_at: Mutex<Option<Instant>>,
    in_flight: Mutex<InFlightQuota>,
}

/// Messages in flight: the window of each stream, and what single receives got.
#[derive(Debug, Default)]
struct InFlightQuota {
    /// The reservations of streams, and of single receives in progress. A reconnecting consumer or a retried
    /// request replaces its own entry.
    reserved: BTreeMap<HolderKey, ReservedCount>,
    /// Deliveries of single receives. Each is released once, however often it is settled.
    received: BTreeMap<(QueueUid, Token), ReceivedMessage>,
    last_reservation_id: u64,
}

/// A queue, and the holder of some of its messages.
type HolderKey = (QueueUid, Holder);

/// Who holds messages. Clients choose both ids, so a consumer and a request may have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// The stream of a consumer.
    Consumer(Id128),
    /// A single receive, by the id of its request.
    Request(Id128),
}

#[derive(Debug)]
struct ReservedCount {
    /// Id of the [`InFlightReservation`] that made this entry.
    reservation_id: u64,
    count: u64,
}

#[derive(Debug)]
struct ReceivedMessage {
    /// The request that received the message.
    request: Holder,
    lease_ends_at: Instant,
}

/// What an account counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaKind {
    /// Open connections.
    Connections,
    /// Calls in progress.
    Calls,
}

/// Counts one connection or call until it is dropped.
#[derive(Debug)]
pub struct QuotaPermit {
    account: Arc<Account>,
    kind: QuotaKind,
}

impl Account {
    /// Name of the caller.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the account has any usage that would be lost if it were recreated.
    fn is_in_use(self: &Arc<Self>) -> bool {
        let now = Instant::now();
        Arc::strong_count(self) > 1
            || self.within_rate_at.lock().is_some_and(|end| end > now)
            || self.in_flight.lock().received.values().any(|message| message.lease_ends_at > now)
    }

    fn counter(&self, kind: QuotaKind) -> &AtomicU64 {
        match kind {
            QuotaKind::Connections => &self.connections,
            QuotaKind::Calls => &self.calls,
        }
    }

    /// Counts one more connection or call. A `max` of 0 means unlimited.
    ///
    /// # Errors
    /// `OVERLOADED` when there are `max` already.
    pub fn acquire(self: &Arc<Self>, kind: QuotaKind, max: u64) -> Result<QuotaPermit, Status> {
        let permit = QuotaPermit { account: Arc::clone(self), kind };
        if self.counter(kind).fetch_add(1, Ordering::Relaxed) < max || max == 0 {
            return Ok(permit);
        }
        let what = match kind {
            QuotaKind::Connections => "connections to this node",
            QuotaKind::Calls => "calls to this node at once",
        };
        Err(status::overloaded(format!("{} may have {max} {what}", self.name), RETRY))
    }

    /// Counts bytes that the caller sent.
    pub fn record_sent(&self, bytes: usize) {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        if rate == 0 {
            return;
        }
        let now = Instant::now();
        let cost = Duration::try_from_secs_f64(bytes as f64 / rate as f64).unwrap_or(DELAY_MAX);
        let mut within_rate_at = self.within_rate_at.lock();
        let end = within_rate_at.map_or(now, |paid_at| paid_at.max(now)) + cost.min(DELAY_MAX + BURST);
        *within_rate_at = Some(end.min(now + DELAY_MAX + BURST));
    }

    /// Time until the bytes that were sent are within the rate.
    #[must_use]
    pub fn rate_delay(&self) -> Duration {
        let within_rate_at = *self.within_rate_at.lock();
        within_rate_at
            .map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()).saturating_sub(BURST))
    }

    /// Checks that the caller may send in a unary call now.
    ///
    /// # Errors
    /// `OVERLOADED`, with the time to wait.
    pub fn check_rate(&self) -> Result<(), Status> {
        let delay = self.rate_delay();
        if delay.is_zero() {
            return Ok(());
        }
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        Err(status::overloaded(format!("{} may send {rate} bytes a second to this node", self.name), delay))
    }
}

impl QuotaPermit {
    /// The name of the caller that the permit is charged to.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.account.name
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        self.account.counter(self.kind).fetch_sub(1, Ordering::Relaxed);
    }
}

impl InFlightQuota {
    /// Messages in flight under all other keys.
    fn count_of_others(&mut self, key: HolderKey) -> u64 {
        let now = Instant::now();
        self.received.retain(|_, message| message.lease_ends_at > now);
        let received = self.received.iter().filter(|((uid, _), message)| (*uid, message.request) != key);
        let reserved = self.reserved.iter().filter(|(other, _)| **other != key);
        reserved.map(|(_, reserved)| reserved.count).sum::<u64>() + received.count() as u64
    }

    /// Ends a reservation. Returns `false` if another one has replaced it.
    fn end_reservation(&mut self, key: HolderKey, id: u64) -> bool {
        let is_current = self.reserved.get(&key).is_some_and(|reserved| reserved.reservation_id == id);
        is_current && self.reserved.remove(&key).is_some()
    }
}

/// One caller's quota of in-flight messages. Without a quota, every request is granted in full.
#[derive(Debug, Default)]
pub struct Allowance(Option<(Arc<Account>, u64)>);

impl Allowance {
    /// Allows `max` messages, over all queues that this node leads.
    #[must_use]
    pub fn new(account: Arc<Account>, max: u64) -> Self {
        Self(Some((account, max)))
    }

    /// Whether the caller has a quota of messages in flight.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Reserves messages for a consumer's stream, or for a request: `wanted`, or as many as the quota has
    /// left.
    ///
    /// # Errors
    /// `OVERLOADED` when it has none left.
    pub fn reserve(&self, key: HolderKey, wanted: u32) -> Result<InFlightReservation, Status> {
        let Some((account, max)) = &self.0 else {
            return Ok(InFlightReservation { entry: None, count: wanted });
        };
        let mut in_flight = account.in_flight.lock();
        let count = u64::from(wanted).min(max.saturating_sub(in_flight.count_of_others(key)));
        if count == 0 && wanted > 0 {
            return Err(over_quota(account, *max));
        }
        in_flight.last_reservation_id += 1;
        let reservation_id = in_flight.last_reservation_id;
        in_flight.reserved.insert(key, ReservedCount { reservation_id, count });
        Ok(InFlightReservation {
            entry: Some((Arc::clone(account), key, reservation_id)),
            count: count as u32,
        })
    }

    /// Counts leases that outlive their stream like those of single receives, until they end.
    pub fn keep_leases(&self, (uid, request): HolderKey, leases: impl Iterator<Item = (Token, Duration)>) {
        let Some((account, _)) = &self.0 else { return };
        let now = Instant::now();
        let kept = leases
            .map(|(token, left)| ((uid, token), ReceivedMessage { request, lease_ends_at: now + left }));
        account.in_flight.lock().received.extend(kept);
    }

    /// Counts deliveries of a queue until their new deadlines, if single receives got them.
    pub fn extend_leases(&self, uid: QueueUid, extended: impl Iterator<Item = (Token, Duration)>) {
        let Some((account, _)) = &self.0 else { return };
        let mut in_flight = account.in_flight.lock();
        let now = Instant::now();
        for (token, lease) in extended {
            if let Some(message) = in_flight.received.get_mut(&(uid, token)) {
                message.lease_ends_at = now + lease;
            }
        }
    }

    /// Releases deliveries of a queue that are settled, if single receives got them.
    pub fn release_settled(&self, uid: QueueUid, tokens: impl Iterator<Item = Token>) {
        let Some((account, _)) = &self.0 else { return };
        let mut in_flight = account.in_flight.lock();
        for token in tokens {
            in_flight.received.remove(&(uid, token));
        }
    }
}

/// Reserved messages, until this is dropped or another reservation replaces it.
#[derive(Debug, Default)]
pub struct InFlightReservation {
    entry: Option<(Arc<Account>, HolderKey, u64)>,
    /// Number of messages.
    pub count: u32,
}

impl InFlightReservation {
    /// Counts these deliveries instead, until they are settled or their leases end.
    pub fn keep_until_leases_end(self, tokens: impl Iterator<Item = Token>, lease: Duration) {
        let Some((account, key, id)) = &self.entry else { return };
        let mut in_flight = account.in_flight.lock();
        if in_flight.end_reservation(*key, *id) {
            let (uid, request) = *key;
            let lease_ends_at = Instant::now() + lease;
            let received = tokens.map(|token| ((uid, token), ReceivedMessage { request, lease_ends_at }));
            in_flight.received.extend(received);
        }
    }
}

impl Drop for InFlightReservation {
    fn drop(&mut self) {
        if let Some((account, key, id)) = &self.entry {
            account.in_flight.lock().end_reservation(*key, *id);
        }
    }
}

fn over_quota(account: &Account, max: u64) -> Status {
    let why = format!("{} may have {max} messages in hand of the queues that this node leads", account.name);
    status::overloaded(why, RETRY)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(rate: u64) -> Arc<Account> {
        Accounts::default().account_of("user:ann", &Quota { bytes_per_second: rate, ..Quota::default() })
    }

    #[test]
    fn s5_seats_are_taken_and_given_back() {
        let account = account(0);
        let one = account.acquire(QuotaKind::Calls, 2).unwrap();
        let _other = account.acquire(QuotaKind::Calls, 2).unwrap();
        let refused = account.acquire(QuotaKind::Calls, 2).unwrap_err();
        assert!(refused.message().contains("user:ann may have 2 calls"), "{refused}");
        assert!(
            account.acquire(QuotaKind::Connections, 1).is_ok()
                && account.acquire(QuotaKind::Calls, 0).is_ok()
        );
        drop(one);
        assert!(account.acquire(QuotaKind::Calls, 2).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn s5_who_sends_faster_than_their_rate_waits() {
        let account = account(1_000);
        account.record_sent(1_000);
        assert!(account.check_rate().is_ok(), "a second's worth at once");
        account.record_sent(500);
        assert_eq!(account.rate_delay(), Duration::from_millis(500));
        assert!(account.check_rate().is_err());
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(account.rate_delay(), Duration::ZERO);
        account.record_sent(usize::MAX);
        assert_eq!(account.rate_delay(), DELAY_MAX, "and nobody waits for ever");
        let free = crate::auth::access::quota::tests::account(0);
        free.record_sent(usize::MAX);
        assert_eq!(free.rate_delay(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn s5_streams_and_receives_share_what_may_be_in_hand() {
        let account = account(0);
        let allowance = Allowance::new(Arc::clone(&account), 10);
        let id = |lo| (7, Holder::Request(Id128 { hi: 1, lo }));
        let reserve = |key, wanted| allowance.reserve(id(key), wanted).map(|reserved| reserved.count).ok();
        let stream = allowance.reserve(id(1), 256).unwrap();
        assert_eq!((stream.count, reserve(2, 1)), (10, None));
        // The consumer attaches again, with another window, before its previous stream has ended.
        let again = allowance.reserve(id(1), 4).unwrap();
        drop(stream);
        assert_eq!((again.count, reserve(2, 100)), (4, Some(6)));
        let seconds = Duration::from_secs;
        allowance.reserve(id(3), 5).unwrap().keep_until_leases_end(1..6, seconds(30));
        allowance.reserve(id(4), 1).unwrap().keep_until_leases_end(6..7, seconds(10));
        assert_eq!((reserve(5, 1), reserve(3, 5)), (None, Some(5)), "an answer that was lost is had again");
        allowance.reserve(id(3), 5).unwrap().keep_until_leases_end(1..6, seconds(30));
        for _ in 0..2 {
            allowance.release_settled(7, 1..3);
            allowance.release_settled(8, 3..6);
            assert_eq!(reserve(5, 100), Some(2), "settled twice, released once");
        }
        tokio::time::advance(seconds(30)).await;
        assert_eq!(reserve(5, 100), Some(6), "their leases are over");
        drop(again);
        assert_eq!(reserve(5, 100), Some(10));
        allowance.reserve(id(6), 10).unwrap().keep_until_leases_end(10..20, seconds(10));
        allowance.extend_leases(7, (10..13).map(|token| (token, seconds(60))));
        tokio::time::advance(seconds(10)).await;
        assert_eq!(reserve(5, 100), Some(7), "extended leases count until their new deadlines");
        assert_eq!(Allowance::default().reserve(id(1), 7).unwrap().count, 7, "without a quota");
    }
}
